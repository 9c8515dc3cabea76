//! Follows the invoices that a worker reads from the rows of a user's table. See
//! docs/stripe/internals/source.md and docs/stripe/internals/totals.md.
//!
//! These files compute for the account, and change nothing:
//! - `debt_with_total.rs`, `debt_without_total.rs`: what is owed on each kind of row.
//! - `missing_total.rs` says when a row needs a total, and `accepted_amount.rs` what stands in for
//!   it.
//!
//! These files take a worker's reports:
//! - `readings.rs` follows a row with a total, and `remainders.rs` one that gives only what is
//!   open.
//! - `rises.rs` asks about a row that has risen, and `void_rows.rs` about a void row with money.

pub(super) mod missing_total;
pub(super) mod readings;
pub(super) mod remainders;
pub(super) mod rises;
