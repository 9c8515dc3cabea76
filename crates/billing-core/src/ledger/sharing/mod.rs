//! Allocates one payment to several invoices. See docs/internals/debts.md.
//!
//! - `candidates.rs` finds the invoices that a payment may be meant for.
//! - `splits.rs` moves a share, as an operator has decided.

pub(super) mod candidates;
pub(super) mod splits;
