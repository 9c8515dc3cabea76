//! Answers reads. Nothing here changes the replicated state.
//!
//! - `reads.rs` returns single invoices, pages of invoices, counts and the audit log.
//!   `newest.rs` lists the newest invoices.
//! - `own_charge.rs` returns what an application and the leader ask about own charges, and `due.rs`
//!   when each needs a call.
//! - `money.rs` and `next_step.rs` say what readers see of an invoice's money, and what a person
//!   must do. `older.rs` does so for a record of releases 1 to 4.
//! - `collection.rs` lists the invoices by who must act next.
//! - `report.rs`, `period.rs`, `ages.rs` and `workload.rs` return the sums of the whole ledger.

mod ages;
mod collection;
mod due;
mod money;
mod newest;
mod next_step;
mod older;
mod own_charge;
pub(super) mod period;
pub(super) mod reads;
mod report;
mod workload;

pub(super) use reads::{bill_to_charge, findings_of};
