//! The rules that only the Stripe worker needs. A *gate* is its library that calls the provider. A
//! *provider object* is the provider's single-use object for a payment, such as a PaymentIntent.
//!
//! - `begin.rs` begins and continues a gate's attempts, and `terms.rs` checks their terms.
//! - `settle.rs` records their outcomes.
//! - `corrections.rs` postpones an invoice, and forgets a lost provider object.
//! - `disputes.rs`, `payers.rs` and `lost_changes.rs` record what a worker finds at the provider.
//! - `new_method.rs` and `repeats.rs` follow a new payment method and a repeated call.
//! - `orders/` serves the worker's HTTP API, and `rows/` a user's table.

pub(super) mod begin;
pub(super) mod corrections;
pub(super) mod disputes;
pub(super) mod lost_changes;
pub(super) mod new_method;
pub(super) mod orders;
pub(super) mod payers;
pub(super) mod repeats;
pub(super) mod rows;
pub(super) mod settle;
pub(super) mod terms;
