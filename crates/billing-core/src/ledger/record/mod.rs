//! Defines what every rule gets: one invoice, and the context. Decides no command.
//!
//! - `state.rs` defines the record of an invoice. Its lease and attempts are a `Slot`.
//! - `invoice_handle.rs` is how a rule changes it, and `context.rs` is all else that a rule has.
//! - `debt.rs`, `attempts.rs`, `account.rs`, `payments.rs`, `order.rs`, `row.rs`, `shares.rs` and
//!   `lane.rs` have the methods that several folders share. No other folder adds one.
//! - `audit_log.rs` keeps the audit records, and `account_cache.rs` an account during a change.
//! - `older/` reads the records of earlier releases.

mod account;
mod account_cache;
mod attempts;
pub(super) mod audit_log;
pub(super) mod context;
pub(super) mod debt;
pub(super) mod invoice_handle;
mod lane;
pub(super) mod older;
mod order;
pub(super) mod payments;
pub(super) mod row;
pub(super) mod shares;
pub(super) mod state;
