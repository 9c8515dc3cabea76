//! Finds the columns of any table that refer to invoices: by a foreign key, by their names, or by
//! their values alone. Runs one query for each table.

use std::collections::BTreeSet;

use super::constraints::mentions;
use super::inspector::{CELL_CHARS_MAX, ROWS_MAX, TableInspector, cell, position};
use super::profile::{day, is_set};
use crate::database::Cells;
use crate::error::Error;
use crate::schema::{Column, TableSchema};
use crate::signs::{is_key, words};

/// The newest rows of a table, whose values are compared with the keys of the invoices.
const SAMPLE_ROWS: usize = 200;
/// Columns of the invoice to which other tables may refer.
const KEYS_MAX: usize = 6;

/// `column` of `table` holds the `key` of an invoice. `table` may be that of the invoices, as when
/// a credit note names the invoice that it cancels.
#[derive(Clone, Copy)]
pub struct Reference<'a> {
    pub table: &'a TableSchema,
    pub column: &'a Column,
    pub key: &'a Column,
    /// The only evidence is that small numbers match ids, as a quantity would by chance. The
    /// table's amounts must confirm the reference.
    pub is_weak: bool,
}

/// The sum of a column over the rows that refer to an invoice.
pub struct TableSum<'a> {
    pub reference: Reference<'a>,
    pub amount: &'a Column,
    /// SQL: the row counts.
    pub condition: Option<String>,
    /// False: the invoice's own columns count it.
    pub is_deducted: bool,
    pub is_negative: bool,
}

impl Reference<'_> {
    /// A subquery over the rows that refer to the invoice and satisfy `condition`.
    pub fn subquery(
        self,
        inspector: &TableInspector<'_>,
        value: &str,
        condition: Option<&str>,
    ) -> String {
        inspector.subquery(value, self.table, self.column, self.key, condition)
    }
}

impl TableSum<'_> {
    /// Whether its condition reads this column of its table.
    pub fn selects_by(&self, column: &Column) -> bool {
        let condition = self.condition.as_ref();
        condition.is_some_and(|sql| mentions(sql, &column.name))
    }

    /// Whether the sum already covers the rows of `other`: both have the same table, and `other`
    /// has the same column or is weak.
    pub fn follows(&self, other: &Reference<'_>) -> bool {
        self.reference.table.name == other.table.name
            && (other.is_weak || self.reference.column.name == other.column.name)
    }
}

impl<'a> TableInspector<'a> {
    /// Finds the columns of all tables that refer to invoices, by a foreign key, their names or
    /// their values. `id` is the invoices' id column. The references that are
    /// [`Reference::is_weak`] come last.
    pub async fn references(&self, id: &'a Column) -> Result<Vec<Reference<'a>>, Error> {
        let invoices = self.newest(self.table).await?;
        let mut keys = Vec::new();
        for (at, key) in self.table.columns.iter().enumerate() {
            let values: BTreeSet<_> = set_values(&invoices, at).collect();
            let is_serial = values.len() == set_values(&invoices, at).count()
                && 2 * values.len() > invoices.len()
                && (key.is_text() || is_key(&key.name))
                && values
                    .iter()
                    .all(|value| value.contains(char::is_numeric) && day(value).is_none());
            if key.readable && (key.name == id.name || key.unique || is_serial) {
                keys.push((key, BTreeSet::new()));
            }
        }
        keys.sort_by_key(|(key, _)| (key.name != id.name, !key.unique));
        keys.truncate(KEYS_MAX);
        // Compare with the keys of all invoices, not only the newest: the only credit note may
        // belong to the oldest invoice.
        for (key, values) in &mut keys {
            let dialect = self.table.dialect;
            let table = self.table.quoted();
            let value = cell(dialect, key);
            let id = dialect.quoted(&id.name);
            let sql = format!(
                "SELECT substr({value}, 1, {CELL_CHARS_MAX}) FROM {table} ORDER BY {table}.{id} DESC LIMIT {ROWS_MAX}"
            );
            *values = self
                .database
                .values(&sql, &[])
                .await?
                .into_iter()
                .collect::<BTreeSet<_>>();
        }
        let mut references = Vec::new();
        for table in self.other_tables().into_iter().chain([self.table]) {
            // With a schema for each tenant, the table refers to the invoices beside it.
            let has_own =
                |other: &TableSchema| other.name == self.table.name && other.schema == table.schema;
            if table.schema != self.table.schema && self.tables.iter().any(has_own) {
                continue;
            }
            let rows = self.newest(table).await?;
            let (weak, mut strong): (Vec<_>, Vec<_>) = table
                .columns
                .iter()
                .enumerate()
                .filter_map(|(at, column)| {
                    let values: Vec<_> = set_values(&rows, at).collect();
                    let reference = self.reference(table, column, &values, &keys)?;
                    // Most invoices refer to no other invoice.
                    let is_rare = !values.is_empty() && 2 * values.len() <= rows.len();
                    (table.name != self.table.name || is_rare && column.name != reference.key.name)
                        .then_some(reference)
                })
                .partition(|reference| reference.is_weak);
            // Where each row has the invoice's id, the invoice's number beside it adds nothing.
            let is_by_id = |reference: &Reference<'_>| reference.key.name == id.name;
            let is_filled = |reference: &Reference<'_>| {
                set_values(&rows, position(table, reference.column)).count() == rows.len()
            };
            if strong
                .iter()
                .any(|reference| is_by_id(reference) && is_filled(reference))
            {
                strong.retain(is_by_id);
            }
            references.extend(if strong.is_empty() { weak } else { strong });
        }
        references.sort_by_key(|reference| reference.is_weak);
        Ok(references)
    }

    /// Decides whether `column`, with these sample `values`, refers to one of the invoice's `keys`.
    fn reference(
        &self,
        table: &'a TableSchema,
        column: &'a Column,
        values: &[&str],
        keys: &[(&'a Column, BTreeSet<String>)],
    ) -> Option<Reference<'a>> {
        let to = |key, is_weak| Reference {
            table,
            column,
            key,
            is_weak,
        };
        let declared = self.foreign_key(table, column);
        if declared.is_some_and(|key| key.ends_at(self.table)) {
            return Some(to(self.referred_by(table, column)?, false));
        }
        let can_refer = column.is_integer()
            || !(column.is_number() || column.is_time())
            || column.sql_type.is_empty();
        if !can_refer || column.is_boolean() {
            return None;
        }
        let is_named = declared.is_none()
            && [&*self.table.name, "invoice", "payable"]
                .iter()
                .any(|name| points_at(&column.name, name));
        let Some((found, key)) = keys
            .iter()
            .filter_map(|(key, known)| {
                // Invoices and payments may both refer to an order.
                let is_shared = key.name == column.name && !column.unique;
                let is_own = key.unique || key.is_text() || key.name == keys[0].0.name;
                let found = values
                    .iter()
                    .filter(|value| known.contains(**value))
                    .count();
                (found > 0 && (is_shared || is_own && declared.is_none())).then_some((found, *key))
            })
            .rev()
            .max_by_key(|(found, _)| *found)
        else {
            return keys
                .first()
                .filter(|_| is_named)
                .map(|(id, _)| to(*id, false));
        };
        let has_small_numbers = values.iter().all(|value| value.parse::<i32>().is_ok());
        if is_named || !has_small_numbers && (key.unique || !is_key(&key.name)) {
            return Some(to(key, false));
        }
        let is_primary = table
            .columns
            .iter()
            .find(|other| other.unique)
            .is_some_and(|other| other.name == column.name);
        // Only small numbers match. That is a weak reference if at least a quarter of the values
        // are keys of invoices, unless the column is the table's own id or a code: on average, each
        // of its values occurs more than 20 times.
        let is_code = 20 * values.iter().collect::<BTreeSet<_>>().len() < values.len();
        (!is_primary && !is_code && 4 * found >= values.len()).then(|| to(key, true))
    }

    async fn newest(&self, table: &TableSchema) -> Result<Vec<Cells>, Error> {
        let mut rows = Vec::new();
        self.scan(table, "1 = 1", SAMPLE_ROWS, |cells| rows.push(cells))
            .await?;
        Ok(rows)
    }
}

fn set_values(rows: &[Cells], at: usize) -> impl Iterator<Item = &str> {
    rows.iter()
        .filter_map(move |row| row[at].as_deref().filter(|text| is_set(text)))
}

/// Whether the column's name suggests that it refers to `table`: their last words differ only in
/// their endings. True for `order_id` and `spree_orders`, `fk_facture` and `llx_facture`,
/// `id_fattura` and `fatture`.
pub fn points_at(column: &str, table: &str) -> bool {
    let mut own = words(column);
    own.retain(|word| !["id", "fk", "uuid", "no", "nr", "number"].contains(&&**word));
    let (Some(own), Some(table)) = (own.pop(), words(table).pop()) else {
        return false;
    };
    let own = own.trim_start_matches("id").trim_end_matches("id");
    let table = table.trim_start_matches("tbl");
    let shared = own
        .chars()
        .zip(table.chars())
        .take_while(|(a, b)| a == b)
        .count();
    shared >= 3 && shared + 2 >= own.chars().count() && shared + 3 >= table.chars().count()
}
