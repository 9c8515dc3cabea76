//! Runs the worker's write-back in a transaction that the caller rolls back. Commits nothing.

use billing_types::FencingToken;

use super::Queries;
use super::write::ResultTransaction;
use crate::database::{Dialect, Session, Sql};
use crate::error::Error;
use crate::layout::Written;
use crate::result::InvoiceResult;
use crate::row::Row;

/// The rows of SQLite that violate a foreign key, by table.
const SQLITE_VIOLATIONS: &str = "SELECT \"table\" FROM pragma_foreign_key_check";

impl Queries {
    /// Begins a transaction in which billingd's tables exist. If the database lacks them, they
    /// vanish with the transaction, or in MySQL with the connection.
    pub async fn begin_with_tables(&self, session: &mut Session<'_>) -> Result<(), Error> {
        let missing = if self.has_tables() {
            Vec::new()
        } else {
            self.tables.create()
        };
        if session.dialect() == Dialect::MySql {
            // MySQL commits each CREATE TABLE, unless the table is temporary.
            for statement in missing {
                let temporary = statement.replacen("CREATE TABLE", "CREATE TEMPORARY TABLE", 1);
                session.script(&temporary).await?;
            }
            return session.begin().await;
        }
        session.begin().await?;
        for statement in missing {
            session.script(&statement).await?;
        }
        Ok(())
    }

    /// Writes `result` as a worker does. Then runs the checks and triggers that the database defers
    /// until a commit.
    pub async fn write_uncommitted(
        &self,
        session: &mut Session<'_>,
        row: &Row,
        result: &InvoiceResult,
    ) -> Result<Written, Error> {
        let violations = sqlite_violations(session).await?;
        let token = row.fence.map_or(1, |fence| fence.0.saturating_add(1));
        let mut transaction = ResultTransaction {
            session,
            reader: self.reader(),
            tables: &self.tables,
            id: &row.id,
            result,
        };
        let written = transaction.write(FencingToken(token)).await?;
        if session.dialect() == Dialect::Postgres {
            session.script("SET CONSTRAINTS ALL IMMEDIATE").await?;
        }
        if sqlite_violations(session).await? > violations {
            return Err(Error::Refused("FOREIGN KEY constraint failed".to_owned()));
        }
        Ok(written)
    }

    /// Reads a row as the transaction of `session` sees it. [`Row::counted`] has the references
    /// that the query `payments` lists, and [`Row::sums`] lacks the bookings.
    pub async fn uncommitted_row(&self, session: &mut Session<'_>, id: &str) -> Result<Row, Error> {
        let mut row = self.reader().row(session, id).await?;
        let rows = std::slice::from_mut(&mut row);
        self.reader().add_sums(session, rows).await?;
        row.counted = row.raw.payments.take().unwrap_or_default();
        Ok(row)
    }
}

/// Counts the violated foreign keys of SQLite, which cannot check deferred keys before a commit.
/// Returns 0 for the other databases, and if SQLite cannot evaluate one of the schema's keys.
async fn sqlite_violations(session: &mut Session<'_>) -> Result<u64, Error> {
    if session.dialect() != Dialect::Sqlite {
        return Ok(0);
    }
    match session.count(&Sql::plain(SQLITE_VIOLATIONS)).await {
        Err(Error::Refused(_)) => Ok(0),
        counted => counted,
    }
}
