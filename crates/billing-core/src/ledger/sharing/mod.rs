//! Has the rules that change several invoices. See docs/internals/debts.md.
//!
//! - `candidates.rs` records money, and finds the invoices that a payment may be meant for.
//! - `splits.rs` moves a part of a payment to another invoice.
//! - `undo.rs` carries an undo, a correction or a strike to the invoices that share a payment.
//! - `void_rows.rs` moves the money of a void row to its copy.

mod candidates;
mod splits;
mod undo;
mod void_rows;
