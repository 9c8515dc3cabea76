//! The ledger: decides what is owed on an invoice, and what the outcome of a charge proves. It is
//! the host of `billing-leases`, and re-exports `billing-types`. Reads no clock, does no I/O and
//! uses no randomness, so the same log gives the same state on every replica, byte for byte. See
//! docs/internals/ledger.md.

pub mod due_call;
pub mod due_queue;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod key_set;
pub mod ledger;
pub mod payment_check;
pub mod providers;
mod recent;
pub mod reply;

use billing_leases::storage::{cow, digest, table};
pub use billing_types::*;
pub use ledger::{
    ARCHIVED_PER_ENTRY_MAX, Archived, Config, Group, InvoiceFilter, Ledger, ListPlace, Listing,
    SearchKey, SumKind, Sums, Total, archived_movements, movement_keys, reads_record,
};
pub use reply::{Applied, ArchivedAudit, ArchivedInvoice, AttemptViolation, FailedSelfCheck};
