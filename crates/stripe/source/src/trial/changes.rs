//! Finds the rows that a transaction has changed in any table, also through triggers. Only reads.
//!
//! A checksum of each table shows which tables have changed. Those are read in the transaction and
//! again after its rollback, so the other tables cost no memory.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use super::sample::{TABLE_ROWS_MAX, read_rows, select_rows};
use crate::database::{Cells, Session, Sql};
use crate::error::Error;
use crate::schema::TableSchema;

/// The rows of a table that are compared before and after the transaction.
pub struct WatchedTable<'a> {
    pub table: &'a TableSchema,
    /// The table has too many rows to compare them all.
    pub is_large: bool,
    /// SQL: the row is watched.
    scope: String,
    checksum: u64,
}

/// What the transaction has done to one table.
pub struct TableChange<'a> {
    pub table: &'a TableSchema,
    pub added: Vec<Cells>,
    /// Each row before and after.
    pub updated: Vec<(Cells, Cells)>,
    pub removed: Vec<Cells>,
    /// The watched rows that have not changed.
    pub others: Vec<Cells>,
    /// The rollback has not restored the table.
    pub is_permanent: bool,
}

impl<'a> WatchedTable<'a> {
    /// Takes the checksum of all rows. In a large table it covers only the rows that satisfy one of
    /// the conditions `related`, and the rows beyond today's highest id.
    pub async fn new(
        session: &mut Session<'_>,
        table: &'a TableSchema,
        mut related: Vec<String>,
    ) -> Result<WatchedTable<'a>, Error> {
        let dialect = table.dialect;
        let name = table.quoted();
        // Half of the limit stays free for new rows.
        let beyond = format!(
            "SELECT '' FROM {name} LIMIT 1 OFFSET {}",
            TABLE_ROWS_MAX / 2
        );
        let is_large = session.count(&Sql::plain(beyond)).await? > 0;
        let mut columns = table.columns.iter();
        let id = columns.find(|column| column.unique && column.readable && column.is_integer());
        if !is_large {
            related = vec!["1 = 1".to_owned()];
        } else if let Some(id) = id {
            let id = dialect.quoted(&id.name);
            let select = format!("SELECT {} FROM {name}", dialect.text(&format!("max({id})")));
            let rows = session.rows(&Sql::plain(select)).await?;
            let mut cells = rows.into_iter().flatten().flatten();
            let highest = cells.find_map(|text| text.parse::<i128>().ok());
            related.extend(highest.map(|highest| format!("{id} > {highest}")));
        }
        related.push("1 = 0".to_owned());
        let mut watched = WatchedTable {
            table,
            is_large,
            scope: related.join(" OR "),
            checksum: 0,
        };
        watched.checksum = watched.read_checksum(session).await?;
        Ok(watched)
    }

    /// Returns the watched rows if any of them has changed.
    pub async fn changed_rows(
        &self,
        session: &mut Session<'_>,
    ) -> Result<Option<Vec<Cells>>, Error> {
        if self.read_checksum(session).await? == self.checksum {
            return Ok(None);
        }
        read_rows(session, self.table, &self.scope).await.map(Some)
    }

    /// Compares `after`, the rows as the transaction saw them, with the rows after its rollback.
    pub async fn compare(
        &self,
        session: &mut Session<'_>,
        after: Vec<Cells>,
    ) -> Result<TableChange<'a>, Error> {
        let before = read_rows(session, self.table, &self.scope).await?;
        let checksum = before.iter().fold(0, add_row);
        let mut change = TableChange::between(self.table, before, after);
        change.is_permanent = checksum != self.checksum;
        Ok(change)
    }

    async fn read_checksum(&self, session: &mut Session<'_>) -> Result<u64, Error> {
        let mut checksum = 0;
        let mut add = |row| {
            checksum = add_row(checksum, &row);
            Ok(())
        };
        let select = select_rows(self.table, &self.scope);
        session.scan(&select, &mut add).await?;
        Ok(checksum)
    }
}

/// Adds a row to a checksum that does not depend on the order of the rows.
fn add_row(checksum: u64, row: &Cells) -> u64 {
    let mut hasher = DefaultHasher::new();
    row.hash(&mut hasher);
    checksum.wrapping_add(hasher.finish())
}

impl<'a> TableChange<'a> {
    fn between(table: &'a TableSchema, before: Vec<Cells>, after: Vec<Cells>) -> TableChange<'a> {
        let mut change = TableChange {
            table,
            added: Vec::new(),
            updated: Vec::new(),
            removed: Vec::new(),
            others: Vec::new(),
            is_permanent: false,
        };
        let mut unmatched = BTreeMap::<&Cells, usize>::new();
        for row in &before {
            *unmatched.entry(row).or_default() += 1;
        }
        let mut new_rows = Vec::new();
        for row in after {
            match unmatched.get_mut(&row).filter(|count| **count > 0) {
                Some(count) => {
                    *count -= 1;
                    change.others.push(row);
                }
                None => new_rows.push(row),
            }
        }
        for (row, count) in unmatched {
            change.removed.extend(vec![row.clone(); count]);
        }
        for row in new_rows {
            let mut removed = change.removed.iter();
            match removed.position(|old| is_same_row(table, old, &row)) {
                Some(at) => change.updated.push((change.removed.remove(at), row)),
                None => change.added.push(row),
            }
        }
        change
    }
}

/// Whether `old` and `new` are two versions of one row. They have the same value in a unique
/// column, or without such a column in the first one.
fn is_same_row(table: &TableSchema, old: &Cells, new: &Cells) -> bool {
    let key = table.columns.iter().position(|column| column.unique);
    let key = key.unwrap_or(0);
    old[key] == new[key]
}
