//! Joins the ledger to the lease table, whose rules are in the crate `billing-leases`.
//!
//! - `host.rs` is all that those rules see of the ledger.
//! - `holders.rs` is how the other rules read and end a lease, and what follows its end.
//! - `claims.rs` chooses the next due invoices for a worker.
//! - `time.rs` advances the cluster time, and ends what has expired.

pub(super) mod claims;
pub(super) mod holders;
mod host;
pub(super) mod time;
