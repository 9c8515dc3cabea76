//! Opens and continues an invoice's attempts, and closes the invoice. Decides nothing about a balance.
//!
//! An attempt is one try to charge an invoice, with one idempotency key. It is unresolved until the
//! ledger has proof that it did or did not charge the customer. An invoice has at most one
//! unresolved attempt. That attempt outlives its lease, and the next holder continues it with the
//! same key.
//!
//! - `attempts.rs` opens and continues attempts.
//! - `ends.rs` records declines, and withdraws an attempt.
//! - `causes.rs` reads a decline that names no cause.
//! - `unsent.rs` keeps the key of an own attempt that was not sent.
//! - `payments.rs` ties a reported payment to its attempt and its provider object.
//! - `invoices.rs` stores and closes invoices.

pub(super) mod attempts;
pub(super) mod causes;
pub(super) mod ends;
pub(super) mod invoices;
pub(super) mod payments;
pub(super) mod unsent;
