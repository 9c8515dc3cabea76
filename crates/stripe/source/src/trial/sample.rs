//! Reads some invoices with the rows that belong to them in other tables. Only reads.

use crate::config::QueryConfig;
use crate::database::{Cells, Database, Dialect, IdType, Origin, Session, Sql};
use crate::draft::constraints::mentions;
use crate::draft::inspector::{CELL_CHARS_MAX, cell, position};
use crate::draft::references::Reference;
use crate::error::Error;
use crate::schema::{Column, TableSchema};

/// The rows that are read from one table at once.
pub const TABLE_ROWS_MAX: usize = 50_000;

/// The table of invoices, and how an id finds its row.
pub struct InvoiceTable<'a> {
    pub table: &'a TableSchema,
    /// The column from which the id is made.
    pub key: &'a Column,
    /// SQL: the id as text.
    id: String,
    /// SQL: the row is an invoice, in a table that has other documents too.
    filter: String,
}

/// An invoice's row, and the rows that refer to it.
#[derive(Clone)]
pub struct SampledRow {
    pub id: String,
    pub cells: Cells,
    /// The rows of each reference, in the order of the references.
    pub related: Vec<Vec<Cells>>,
}

impl<'a> InvoiceTable<'a> {
    /// Finds the table that has exactly one row for the invoice `id`. That is the table of the
    /// file's `lock`, the origin of the ids, or behind a view a table that `on_paid` names.
    pub async fn find(
        database: &Database,
        tables: &'a [TableSchema],
        config: &QueryConfig,
        origin: Option<Origin>,
        id: &str,
    ) -> Result<Option<InvoiceTable<'a>>, Error> {
        let key_name = origin.as_ref().map_or("id", |origin| &origin.column);
        let is_origin = |table: &&TableSchema| {
            origin.as_ref().is_some_and(|origin| {
                let schemas = origin.schema.as_ref().zip(table.schema.as_ref());
                origin.table == table.name && schemas.is_none_or(|(a, b)| a == b)
            })
        };
        let mut candidates = Vec::new();
        if let Some(lock) = &config.lock {
            let named = tables.iter().filter(|table| mentions(lock, &table.name));
            candidates.extend(named.filter_map(|table| InvoiceTable::of_lock(table, lock)));
            candidates.sort_by_key(|candidate| !is_origin(&candidate.table));
        }
        let updated = config.on_paid.iter().filter_map(|sql| {
            let (head, _) = split_once_in_any_case(&one_line(sql), " set ")?;
            tables.iter().find(|table| mentions(&head, &table.name))
        });
        for table in tables.iter().filter(is_origin).chain(updated) {
            let key = table.column(key_name).ok();
            candidates.extend(key.map(|key| InvoiceTable::of_column(table, key)));
        }
        let mut session = database.session().await?;
        for candidate in candidates {
            match session.rows(&candidate.select(&[id])).await {
                Ok(rows) if rows.len() == 1 => return Ok(Some(candidate)),
                Ok(_) | Err(Error::Refused(_) | Error::Denied(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    fn of_column(table: &'a TableSchema, key: &'a Column) -> InvoiceTable<'a> {
        let dialect = table.dialect;
        let id_type = IdType::named(dialect, &key.sql_type).unwrap_or(IdType::Text);
        InvoiceTable {
            table,
            key,
            id: id_type.text(dialect, &dialect.quoted(&key.name)),
            filter: "1 = 1".to_owned(),
        }
    }

    /// Reads a lock of the form `... WHERE EXPRESSION = :id`, with any further conditions.
    fn of_lock(table: &'a TableSchema, lock: &str) -> Option<InvoiceTable<'a>> {
        let (_, mut rest) = split_once_in_any_case(&one_line(lock), " where ")?;
        let mut conditions = Vec::new();
        while let Some((condition, others)) = split_once_in_any_case(&rest, " and ") {
            conditions.push(condition);
            rest = others;
        }
        conditions.push(rest);
        let at = conditions.iter().position(|sql| sql.ends_with(":id"))?;
        let has_id = std::mem::replace(&mut conditions[at], "1 = 1".to_owned());
        let id = has_id.strip_suffix(":id")?.trim().strip_suffix('=')?;
        let mut columns = table.columns.iter();
        let key = columns.find(|column| mentions(id, &column.name))?;
        Some(InvoiceTable {
            table,
            key,
            id: table.dialect.text(id),
            filter: conditions.join(" AND "),
        })
    }

    /// Returns the query for up to `limit` ids, the highest first.
    pub fn newest_ids(&self, limit: usize) -> Sql {
        let name = self.table.quoted();
        let key = self.table.dialect.quoted(&self.key.name);
        Sql::plain(format!(
            "SELECT {} FROM {name} WHERE {} ORDER BY {name}.{key} DESC LIMIT {limit}",
            self.id, self.filter
        ))
    }

    /// SQL: the row is one of these invoices.
    pub fn is_one_of(&self, ids: &[&str]) -> String {
        let listed = is_listed(self.table.dialect, &self.id, ids.iter().copied());
        format!("({}) AND {listed}", self.filter)
    }

    /// The id follows the cells of each row.
    fn select(&self, ids: &[&str]) -> Sql {
        Sql::plain(format!(
            "SELECT {}, {} FROM {} WHERE {}",
            cells(self.table),
            self.id,
            self.table.quoted(),
            self.is_one_of(ids)
        ))
    }

    /// Reads the invoices in the order of `ids`, and leaves out an id that the table lacks. Each
    /// of `references` costs one query.
    pub async fn read(
        &self,
        session: &mut Session<'_>,
        references: &[Reference<'_>],
        ids: &[&str],
    ) -> Result<Vec<SampledRow>, Error> {
        let mut invoices = Vec::new();
        for mut cells in session.rows(&self.select(ids)).await? {
            invoices.push(SampledRow {
                id: cells.pop().flatten().unwrap_or_default(),
                cells,
                related: Vec::new(),
            });
        }
        invoices.sort_by_key(|invoice| ids.iter().position(|id| *id == invoice.id));
        for reference in references {
            let key = position(self.table, reference.key);
            let own = position(reference.table, reference.column);
            let keys = invoices
                .iter()
                .filter_map(|invoice| invoice.cells[key].as_deref());
            let condition = has_value(reference.table, reference.column, keys);
            let rows = read_rows(session, reference.table, &condition).await?;
            for invoice in &mut invoices {
                let refers = |row: &&Cells| row[own].is_some() && row[own] == invoice.cells[key];
                let related = rows.iter().filter(refers).cloned().collect();
                invoice.related.push(related);
            }
        }
        Ok(invoices)
    }
}

/// Returns the rows of `table` that satisfy `condition`, at most [`TABLE_ROWS_MAX`].
pub async fn read_rows(
    session: &mut Session<'_>,
    table: &TableSchema,
    condition: &str,
) -> Result<Vec<Cells>, Error> {
    let mut rows = Vec::new();
    let mut keep = |row| {
        rows.push(row);
        Ok(())
    };
    let select = select_rows(table, condition);
    session.scan(&select, &mut keep).await?;
    Ok(rows)
}

/// Returns the query of [`read_rows`]. A column that the role may not read is NULL.
pub fn select_rows(table: &TableSchema, condition: &str) -> Sql {
    Sql::plain(format!(
        "SELECT {} FROM {} WHERE {condition} LIMIT {TABLE_ROWS_MAX}",
        cells(table),
        table.quoted()
    ))
}

/// SQL: `column`, as text, has one of `values`.
pub fn has_value<'v>(
    table: &TableSchema,
    column: &Column,
    values: impl Iterator<Item = &'v str>,
) -> String {
    is_listed(table.dialect, &cell(table.dialect, column), values)
}

fn is_listed<'v>(dialect: Dialect, text: &str, values: impl Iterator<Item = &'v str>) -> String {
    let mut literals: Vec<_> = values.map(|value| dialect.literal(value)).collect();
    // An empty list is no valid SQL.
    literals.push("NULL".to_owned());
    format!("{text} IN ({})", literals.join(", "))
}

fn cells(table: &TableSchema) -> String {
    let dialect = table.dialect;
    let cells = table.columns.iter().map(|column| {
        if column.readable {
            format!("substr({}, 1, {CELL_CHARS_MAX})", cell(dialect, column))
        } else {
            dialect.text("NULL")
        }
    });
    cells.collect::<Vec<_>>().join(", ")
}

fn one_line(sql: &str) -> String {
    sql.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// The text before and after `keyword`, which is given in lower case.
fn split_once_in_any_case(text: &str, keyword: &str) -> Option<(String, String)> {
    let at = text.to_ascii_lowercase().find(keyword)?;
    Some((text[..at].to_owned(), text[at + keyword.len()..].to_owned()))
}
