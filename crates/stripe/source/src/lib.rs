//! Reads what is owed from the user's PostgreSQL, MySQL or SQLite database, and writes results
//! back. Knows neither the cluster nor the payment provider. Start at [`Source`], and see
//! docs/stripe/internals/source.md.

mod columns;
mod config;
mod database;
mod doubts;
mod draft;
mod error;
mod indexes;
mod layout;
mod payers;
mod probe;
mod queries;
mod result;
mod row;
mod sample;
mod schema;
mod signs;
mod source;
mod spool;
mod summary;
mod sums;
mod total_check;
mod trial;

pub use config::{ColumnConfig, Config, Location, Unit};
pub use database::Database;
pub use draft::{
    Answer, Choices, ConfigDraft, FileVersion, Gap, QUESTIONS_MAX, Question, QuestionRank, Round,
    Setting, Unread,
};
pub use error::Error;
pub use indexes::MissingIndex;
pub use layout::{Preflight, Written};
pub use payers::PayerCheck;
pub use result::{Dispute, InvoiceResult, MadeBy, Payment, Stage};
pub use row::{Debt, Row, RowState};
pub use sample::{Sample, SampleRow};
pub use source::{Batches, Source};
pub use spool::BATCH_ROWS;
pub use summary::{Charge, Named, Summary, Survey};
pub use sums::RowSums;
pub use total_check::TotalCheck;
pub use trial::{Difference, DifferenceKind, RowRole, Trial, TrialTable};
