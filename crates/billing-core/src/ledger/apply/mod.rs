//! Finds each command's invoice and lends it to its rule, and does what must follow a command.
//!
//! - `dispatch.rs` has one arm for each command, and `acts.rs` one for each action of an operator.
//! - `own_charge.rs` has the steps of Begin and of an application's change.
//! - `host.rs` lends the ledger to `billing-leases`, `claims.rs` leases due invoices to a worker,
//!   and `time.rs` ends what has expired.
//! - `self_check.rs`, `announce.rs` and `events.rs` run after each command.
//! - `cluster.rs`, `replacement.rs` and `findings.rs` have the commands for the whole ledger.

mod acts;
mod announce;
mod claims;
mod cluster;
mod dispatch;
mod events;
mod findings;
mod host;
mod own_charge;
mod replacement;
mod self_check;
mod time;

pub(super) use announce::has_news;
pub(super) use events::InvoiceBefore;
pub(super) use time::advance;
