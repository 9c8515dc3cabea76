//! Decides when the holder of a lease may charge an invoice, and what an outcome proves.
//!
//! An attempt is one try to charge an invoice, with one idempotency key. It is unresolved until the
//! ledger has proof that it did or did not charge the customer. An invoice has at most one
//! unresolved attempt. That attempt outlives its lease, and the next holder continues it with the
//! same key. A gate is the client library that calls the payment provider. A provider object is the
//! provider's single-use object for a payment, such as Stripe's PaymentIntent.
//!
//! - `attempts.rs` begins and continues attempts, and records their provider object.
//! - `self_check.rs` checks each attempt that has begun, before the gate hears of it.
//! - `settle.rs` records outcomes, and ends attempts.
//! - `payments.rs` ties a reported payment to its attempt and object.
//! - `invoices.rs` stores and closes invoices.
//! - `corrections.rs` has the commands with which workers and operators intervene.

pub(super) mod attempts;
pub(super) mod corrections;
pub(super) mod invoices;
pub(super) mod payments;
mod self_check;
pub(super) mod settle;
