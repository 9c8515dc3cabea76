//! Answers reads. Nothing here changes the replicated state.
//!
//! - `reads.rs` returns single invoices, pages of invoices, counts and the audit log.
//! - `listing.rs` has an invoice's search keys and amounts, which `derive_listing.rs` derives.
//! - `listings.rs` indexes them, and `report.rs` reads the sums.
//! - `own_names.rs` finds an application's invoice by a reference or a payment's id.
//! - `newest.rs` lists the invoices in the order of their submission, the newest first.
//! - `period.rs` finds the movements of money in a period.
//! - `ages.rs` says how long invoices have waited, for monitoring.
//! - `workload.rs` counts the invoices on which a worker can act now, for the web UI.

pub(super) mod ages;
mod derive_listing;
pub(super) mod listing;
pub(super) mod listings;
mod newest;
mod own_names;
pub(super) mod period;
pub(super) mod reads;
mod report;
mod workload;
