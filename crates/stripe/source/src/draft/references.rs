//! Finds the columns of any table that refer to invoices: by a foreign key, by their names, or by
//! their values alone. Runs one query for each table. Also finds the rows that an invoice points to
//! or shares its id with.

use std::collections::BTreeSet;

use super::constraints::mentions;
use super::hints::{Hint, names_invoices};
use super::inspector::{CELL_CHARS_MAX, Link, ROWS_MAX, TableInspector, cell, position};
use super::profile::{day, is_set};
use crate::database::Cells;
use crate::error::Error;
use crate::schema::{Column, TableSchema};
use crate::signs::{is_key, words};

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

/// The tables that are related to the invoices.
#[derive(Default)]
pub struct Relations<'a> {
    /// Their rows refer to an invoice.
    pub children: Vec<Reference<'a>>,
    /// An invoice points to one of their rows, or shares its id with one. `column` is the unique
    /// key of that row, and `key` the invoice's column.
    pub parents: Vec<Reference<'a>>,
    /// The invoice's columns, which may have the name of a table.
    own_names: Vec<&'a str>,
}

impl<'a> Relations<'a> {
    /// Returns the name that tells `reference` from the others of its table, as in `BY COLUMN`.
    pub fn by(&self, reference: Reference<'a>) -> &'a str {
        if self.parents.iter().any(|parent| parent.is(&reference)) {
            &reference.key.name
        } else {
            &reference.column.name
        }
    }

    /// Returns the references of a table that have this `by`. Without one, the weak references
    /// count only if the table has no other.
    pub fn find(
        &self,
        is_table: impl Fn(&TableSchema) -> bool,
        by: Option<&str>,
    ) -> Vec<Reference<'a>> {
        let mut found: Vec<_> = self.parents.iter().chain(&self.children).copied().collect();
        found.retain(|found| is_table(found.table) && by.is_none_or(|by| self.by(*found) == by));
        if found.iter().any(|found| !found.is_weak) {
            found.retain(|found| !found.is_weak);
        }
        found
    }

    /// Returns `TABLE` or `TABLE.COLUMN` as the options take it, with `BY COLUMN` where needed.
    pub fn selector(&self, reference: Reference<'a>, column: Option<&Column>) -> String {
        let table = &reference.table.name;
        let name = column.map_or(table.clone(), |column| format!("{table}.{}", column.name));
        match &self.find(|other| other.name == *table, None)[..] {
            [only] if only.is(&reference) && !self.own_names.contains(&&*name) => name,
            _ => format!("{name} BY {}", self.by(reference)),
        }
    }
}

/// The sum of a column over the rows that refer to an invoice.
pub struct TableSum<'a> {
    pub reference: Reference<'a>,
    pub amount: &'a Column,
    /// The amount of each row is multiplied by it.
    pub quantity: Option<&'a Column>,
    /// SQL: the row counts.
    pub condition: Option<String>,
    /// False: the invoice's own columns count it.
    pub is_deducted: bool,
    pub is_negative: bool,
}

impl<'a> From<Link<'a>> for Reference<'a> {
    fn from(link: Link<'a>) -> Reference<'a> {
        Reference {
            table: link.table,
            column: link.key,
            key: link.from,
            is_weak: false,
        }
    }
}

impl Reference<'_> {
    /// Whether both join the same columns.
    pub fn is(&self, other: &Reference<'_>) -> bool {
        std::ptr::eq(self.column, other.column) && std::ptr::eq(self.key, other.key)
    }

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
    /// SQL: the sum over the rows of a subquery.
    pub fn value(&self, inspector: &TableInspector<'_>) -> String {
        format!("sum({})", inspector.product(self.amount, self.quantity))
    }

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
    /// Finds all related tables. `id` is the invoices' id column.
    pub async fn relations(&self, id: &'a Column) -> Result<Relations<'a>, Error> {
        let children = self.references(id).await?;
        let columns = self.table.columns.iter();
        let mut parents: Vec<Reference<'a>> = columns
            .clone()
            .filter(|column| column.readable)
            .filter_map(|column| self.link(column))
            .filter(|link| link.is_declared || link.from.name != id.name)
            .map(Reference::from)
            .collect();
        for table in self.other_tables() {
            let mut known = parents.iter().chain(&children);
            if !known.any(|known| known.table.name == table.name && !known.is_weak) {
                parents.extend(self.shared_id(table, id).await?);
            }
        }
        Ok(Relations {
            children,
            parents,
            own_names: columns.map(|column| &*column.name).collect(),
        })
    }

    /// Finds out whether `table` has a row with the id of each invoice, and a mark such as
    /// `deleted`. Small numbers match by chance, so the table must also be named after the
    /// invoices, or tell them from its other rows, or have as many other rows between them.
    async fn shared_id(
        &self,
        table: &'a TableSchema,
        id: &'a Column,
    ) -> Result<Option<Reference<'a>>, Error> {
        let is_mark = |column: &Column| {
            matches!(
                Hint::of(column),
                Some(Hint::Removal | Hint::Hold | Hint::Status | Hint::OtherPayment)
            )
        };
        let key = table.columns.iter().find(|column| column.unique);
        let ids: BTreeSet<i64> = set_values(&self.sample, position(self.table, id))
            .filter_map(|text| text.parse().ok())
            .collect();
        let (Some(key), Some(first), Some(last)) = (key, ids.first(), ids.last()) else {
            return Ok(None);
        };
        if !(key.is_integer() && key.readable && id.unique && table.columns.iter().any(is_mark)) {
            return Ok(None);
        }
        let name = table.dialect.quoted(&key.name);
        let list = ids
            .iter()
            .map(i64::to_string)
            .collect::<Vec<_>>()
            .join(", ");
        let own = self.newest(table, &format!("{name} IN ({list})")).await?;
        if own.len() < ids.len() {
            return Ok(None);
        }
        let between = format!("{name} BETWEEN {first} AND {last} AND {name} NOT IN ({list})");
        let others = self.newest(table, &between).await?;
        let names_them = |text: &str| names_invoices(text) || points_at(text, &self.table.name);
        let tells_apart = |at: usize| {
            let kind = &own[0][at];
            own.iter().all(|row| row[at] == *kind)
                && (kind.as_deref().is_some_and(names_them)
                    || !others.is_empty() && others.iter().all(|row| row[at] != *kind))
        };
        let is_shared = names_invoices(&table.name)
            || others.len() >= own.len()
            || (0..table.columns.len()).any(tells_apart);
        Ok(is_shared.then_some(Reference {
            table,
            column: key,
            key: id,
            is_weak: false,
        }))
    }

    /// Finds the columns of all tables that refer to invoices, by a foreign key, their names or
    /// their values. `id` is the invoices' id column. The references that are
    /// [`Reference::is_weak`] come last.
    pub async fn references(&self, id: &'a Column) -> Result<Vec<Reference<'a>>, Error> {
        let invoices = &self.sample;
        let mut keys = Vec::new();
        for (at, key) in self.table.columns.iter().enumerate() {
            let values: BTreeSet<_> = set_values(invoices, at).collect();
            let is_serial = values.len() == set_values(invoices, at).count()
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
            let rows = self.newest(table, "1 = 1").await?;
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
        let Some((found, key, known)) = keys
            .iter()
            .filter_map(|(key, known)| {
                // Invoices and payments may both refer to an order.
                let is_shared = key.name == column.name && !column.unique;
                let is_own = key.unique || key.is_text() || key.name == keys[0].0.name;
                let found = values
                    .iter()
                    .filter(|value| known.contains(**value))
                    .count();
                (found > 0 && (is_shared || is_own && declared.is_none()))
                    .then_some((found, *key, known))
            })
            .rev()
            .max_by_key(|(found, ..)| *found)
        else {
            return keys
                .first()
                .filter(|_| is_named)
                .map(|(id, _)| to(*id, false));
        };
        let has_small_numbers = values.iter().all(|value| value.parse::<i32>().is_ok());
        let marks_rows = is_key(&column.name)
            && Hint::of_table(&table.name) == Some(Hint::Removal)
            && !column.unique
            && found == values.len();
        // Ids with many gaps do not match ten times in a row by chance.
        let fills_no_gap = is_key(&column.name)
            && found == values.len()
            && values.iter().collect::<BTreeSet<_>>().len() >= 10
            && is_sparse(known);
        if is_named
            || marks_rows
            || fills_no_gap
            || !has_small_numbers && (key.unique || !is_key(&key.name))
        {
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
}

/// Whether the `ids` are whole numbers that fill at most 60 % of their range.
fn is_sparse(ids: &BTreeSet<String>) -> bool {
    let numbers = || ids.iter().filter_map(|id| id.parse::<i64>().ok());
    let range = numbers().max().zip(numbers().min());
    range.is_some_and(|(last, first)| 5 * ids.len() as u64 / 3 <= last.abs_diff(first))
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

/// Returns the text before and after `keyword`, which may be in any case.
pub fn split<'t>(text: &'t str, keyword: &str) -> (&'t str, Option<&'t str>) {
    match text.to_ascii_lowercase().find(keyword) {
        Some(at) => (text[..at].trim(), Some(text[at + keyword.len()..].trim())),
        None => (text, None),
    }
}
