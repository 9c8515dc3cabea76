//! Reads invoices from a table in the user's PostgreSQL or SQLite database, and writes results
//! back. Knows neither the cluster nor the payment provider. See docs/operate/database.md.

mod config;
mod database;
mod error;
mod postgres;
mod proposal;
mod row;
mod schema;
mod setup;
mod signs;
mod sqlite;
mod statements;
mod summary;
mod table;

pub use config::{Columns, Config, Location, Results, StatusValues, Unit};
pub use database::Database;
pub use error::Error;
pub use proposal::{Choices, Proposal};
pub use row::{Debt, Row, RowChange, RowState};
pub use summary::Summary;
pub use table::{BATCH_ROWS, Table};
