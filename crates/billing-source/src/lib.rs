//! Reads what is owed from the user's PostgreSQL, MySQL or SQLite database, and writes results
//! back. Knows neither the cluster nor the payment provider. Start at [`Source`], and see
//! docs/internals/source.md.

mod columns;
mod config;
mod database;
mod doubts;
mod draft;
mod error;
mod indexes;
mod layout;
mod queries;
mod result;
mod row;
mod schema;
mod signs;
mod source;
mod spool;
mod summary;

pub use config::{ColumnConfig, Config, Location, Unit};
pub use database::Database;
pub use draft::{Choices, ConfigDraft, FileVersion, GUESS_MARK, Unread, option};
pub use error::Error;
pub use indexes::MissingIndex;
pub use layout::Written;
pub use result::{Dispute, InvoiceResult, MadeBy, Payment, Stage};
pub use row::{Debt, Row, RowState};
pub use source::{Batches, Source};
pub use spool::BATCH_ROWS;
pub use summary::{Charge, Named, Summary, Survey};
