//! Defines what every rule gets: one invoice, and the context. Decides no command.
//!
//! - `state.rs` defines the record of an invoice. Its lease and attempts are a `Slot`.
//! - `invoice_handle.rs` is how a rule changes it, and `context.rs` is all else that a rule has.
//! - `debt.rs`, `attempts.rs`, `account.rs`, `payments.rs`, `order.rs`, `row.rs`, `shares.rs` and
//!   `lane.rs` have the methods that several folders share. No other folder adds one.
//! - `audit_log.rs` keeps the audit records, and `account_cache.rs` an account during a change.
//! - `older/` reads the records of earlier releases, and computes their sums.

mod account;
mod account_cache;
mod attempts;
mod audit_log;
pub(super) mod context;
mod debt;
mod invoice_handle;
mod lane;
mod older;
mod order;
mod payments;
mod row;
mod shares;
mod state;

pub(super) use audit_log::AuditLog;
pub(super) use context::{ActContext, Config, Context, Scalars, ToldChange};
pub(super) use debt::submission_of;
pub(super) use invoice_handle::{InvoiceHandle, UNCHANGED, not_found};
pub(super) use older::balance::BalanceSums;
pub(super) use payments::repeated_id;
pub(super) use row::highest_accepted;
pub(super) use shares::RecordedPayment;
pub(super) use state::{
    Charge, DueKey, IndexEntries, Invoice, Lane, LastSettlement, Notes, Phase, ProviderObject,
    Submission, backoff_ms,
};
