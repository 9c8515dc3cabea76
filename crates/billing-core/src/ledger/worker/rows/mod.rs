//! Follows the invoices that a worker reads from the rows of a user's table. See
//! docs/stripe/internals/source.md and docs/stripe/internals/totals.md.
//!
//! - `readings.rs` follows a row with a total, and `remainders.rs` one that gives only what is
//!   open. `remainders.rs` also registers the tables.
//! - `rises.rs` asks about a row that has risen.
//! - `missing_total.rs` says when a row needs a total.
//!
//! `billing-account` computes what is owed on each kind of row.

pub(super) mod missing_total;
pub(super) mod readings;
pub(super) mod remainders;
pub(super) mod rises;
