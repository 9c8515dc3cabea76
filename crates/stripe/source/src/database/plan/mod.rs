//! Asks the database how it would run a statement. Runs no statement.

mod comparison;
mod mysql;
mod postgres;
mod read;
mod sqlite;

pub use self::comparison::{Comparison, Term};
pub use self::read::{Access, MANY_ROWS, TableRead};
use super::{Dialect, Session, Sql};
use crate::error::Error;

impl Session<'_> {
    /// Returns the reads in the statement's plan that may visit many rows. The statement's
    /// parameters must name an existing row, or MySQL plans nothing.
    pub async fn table_reads(&mut self, sql: &Sql) -> Result<Vec<TableRead>, Error> {
        let dialect = self.dialect();
        if dialect == Dialect::Sqlite {
            return sqlite::table_reads(self, sql).await;
        }
        // The rollback ends PostgreSQL's settings. MySQL may call a stored function while it plans.
        self.begin().await?;
        let reads = if dialect == Dialect::Postgres {
            postgres::table_reads(self, sql).await
        } else {
            mysql::table_reads(self, sql).await
        };
        let ended = self.script("ROLLBACK").await;
        self.in_transaction = ended.is_err();
        reads.and_then(|reads| ended.map(|()| reads))
    }

    /// Returns the cost that PostgreSQL estimates for a query, in the units of its planner.
    pub async fn cost(&mut self, sql: &Sql) -> Result<f64, Error> {
        postgres::cost(self, sql).await
    }
}
