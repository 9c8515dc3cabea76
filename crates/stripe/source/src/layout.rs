//! What each version of `billing.toml` implements.

use std::collections::BTreeMap;

use async_trait::async_trait;
use billing_types::FencingToken;

use crate::database::{Cells, Database, Origin, Sql};
use crate::doubts::DoubtColumns;
use crate::error::Error;
use crate::indexes::MissingIndex;
use crate::result::InvoiceResult;
use crate::row::{Debt, InvoiceColumns, Row};

const SOURCE_NAME_CHARS_MAX: usize = 128;

/// What became of a result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Written {
    Done,
    /// The row needs no result.
    Skipped,
    /// The application's data is as it was, and needs a person for this reason.
    Mismatch(String),
    /// The row is locked, has changed since it was read, or has the same or a newer token.
    Later,
    /// The database refuses the result, for this reason.
    Refused(String),
}

/// What would keep a worker from charging or booking any row.
#[derive(Debug, Default)]
pub struct Preflight {
    /// These stop a worker with any role.
    pub(crate) obstacles: Vec<String>,
    /// These stop a worker with this role or connection.
    pub(crate) denials: Vec<String>,
    /// The role may run a statement that writes, so it is meant for a worker.
    pub(crate) role_writes: bool,
    unchecked: Vec<String>,
}

impl Preflight {
    pub(crate) fn deny(&mut self, why: String) {
        if !self.denials.contains(&why) {
            self.denials.push(why);
        }
    }

    pub(crate) fn leave_unchecked(&mut self, subject: &str) {
        if self.unchecked.iter().all(|known| known != subject) {
            self.unchecked.push(subject.to_owned());
        }
    }

    /// Whether a worker can run the file. A role that only reads passes, because the worker has
    /// another one.
    pub fn passes(&self) -> bool {
        self.obstacles.is_empty() && (self.denials.is_empty() || !self.role_writes)
    }

    /// Returns the findings as lines for the operator. Of a role that only reads, one denial says
    /// enough.
    pub fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for why in &self.obstacles {
            lines.push(format!("a worker cannot run this file: {why}"));
        }
        let shown = if self.role_writes { usize::MAX } else { 1 };
        for why in self.denials.iter().take(shown) {
            lines.push(format!(
                "a worker with this access would charge nothing: {why}"
            ));
        }
        if !self.unchecked.is_empty() {
            lines.push(format!("not checked: {}", self.unchecked.join("; ")));
        }
        lines
    }
}

/// Reads invoices and writes results as one version of `billing.toml` describes. `Source` documents
/// the methods that it has under the same name.
#[async_trait]
pub(crate) trait Layout: Send + Sync {
    fn database(&self) -> &Database;

    /// Returns the SQL for each value of an invoice.
    fn invoice_columns(&self) -> &InvoiceColumns;

    /// Returns the columns that the file does not use, and that may change the amount owed.
    fn doubt_columns(&self) -> Option<&DoubtColumns>;

    /// The column that has the ids. `None`: the query computes them.
    fn origin(&self) -> Option<Origin>;

    fn name(&self) -> String {
        self.origin()
            .map_or("owed".to_owned(), |origin| origin.table)
    }

    fn mapping(&self) -> String;

    fn marks_failures(&self) -> bool;

    fn lists_bookings(&self) -> bool {
        false
    }

    /// Returns the query for the owed rows, in the order of their ids. `read_due` reads its result.
    fn owed_query(&self, only_due: bool) -> Sql;

    /// Turns a batch of the result of `owed_query` into rows.
    async fn read_due(&self, rows: Vec<Cells>) -> Result<Vec<Row>, Error>;

    /// Returns the query for the ids of the rows that a worker has marked as paid.
    fn paid_query(&self) -> Sql;

    async fn rows(&self, ids: &[&str]) -> Result<Vec<Row>, Error>;

    async fn notes(&self) -> Result<Vec<String>, Error>;

    async fn warnings(&self) -> Result<Vec<String>, Error> {
        Ok(Vec::new())
    }

    async fn missing_indexes(&self) -> Result<Vec<MissingIndex>, Error> {
        Ok(Vec::new())
    }

    async fn create_tables(&self) -> Result<(), Error>;

    async fn replace_lost_tables(&self) -> Result<(), Error> {
        Ok(())
    }

    /// Checks the statements that write, and the privileges for them.
    async fn check_statements(&self) -> Result<(), Error>;

    /// Returns why writing a result would miss this owed row or change other rows, or `None` if it
    /// would not.
    async fn write_obstacle(&self, _id: &str) -> Result<Option<&'static str>, Error> {
        Ok(None)
    }

    /// Whether row-level security forbids the update of this row. May lock it for a moment.
    async fn policies_refuse(&self, id: &str) -> Result<bool, Error>;

    /// Like `check_statements`, but goes on where the role or connection may not write.
    async fn preflight(&self, is_read_only: bool) -> Result<Preflight, Error>;

    /// Fails with [`Error::Refused`] if reads show that a payment of this owed row could not be
    /// booked. Sets [`Row::status`].
    async fn check_booking(&self, _row: &mut Row, _debt: &Debt) -> Result<(), Error> {
        Ok(())
    }

    /// Returns one of these ids that several rows of the invoices' table have.
    async fn shared_id(&self, _ids: &[&str]) -> Result<Option<String>, Error> {
        Ok(None)
    }

    async fn void_signs(
        &self,
        _closed: &[&str],
        _owed_id: &str,
    ) -> Result<BTreeMap<String, String>, Error> {
        Ok(BTreeMap::new())
    }

    async fn counted_payments(&self, id: &str) -> Result<Option<Vec<String>>, Error>;

    async fn prefetch_payments(&self, _rows: &mut [&mut Row]) -> Result<(), Error> {
        Ok(())
    }

    async fn add_counted(&self, row: &mut Row) -> Result<(), Error>;

    async fn read_books(&self, rows: &mut [&mut Row]) -> Result<(), Error> {
        for row in rows {
            self.add_counted(row).await?;
        }
        Ok(())
    }

    async fn announce_charge(&self, row: &Row) -> Result<(), Error>;

    async fn write(
        &self,
        token: FencingToken,
        results: &[(Row, InvoiceResult)],
    ) -> Result<Vec<Written>, Error>;
}

/// Returns the source's name: `name` of the file, or else the table of the ids in the form that the
/// ledger accepts.
pub(crate) fn source_name(name: Option<&str>, table: &str) -> String {
    let mut table = table
        .to_lowercase()
        .replace(|c: char| !c.is_ascii_graphic(), "_");
    table.truncate(SOURCE_NAME_CHARS_MAX);
    name.map_or(table, str::to_owned)
}

pub(crate) fn json(value: &impl serde::Serialize) -> String {
    serde_json::to_string(value).expect("texts, numbers and lists have a form in JSON")
}
