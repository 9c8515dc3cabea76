//! Keeps the rules of a safe charge for an application that calls its payment provider itself. Such
//! a charge is an *own charge*. See docs/internals/own-charge.md.
//!
//! An own attempt is sent once. Only if the provider honours idempotency keys may the next holder
//! send it again. A *holder* is a caller that has got a permission for the attempt.
//!
//! - `permission/` gives permissions, and takes the outcome of each.
//! - `payment/` follows a payment after its request.
//! - `invoice/` lets the application change its invoice.
//!
//! All three use these files:
//!
//! - `state.rs` says why a caller gets no permission, and `next_call.rs` when it is to ask again.
//! - `attempt_end.rs` ends an attempt that has not charged.
//! - `additions.rs` has what releases 6 and 7 do differently.

mod additions;
mod attempt_end;
pub(super) mod invoice;
pub(super) mod next_call;
pub(super) mod payment;
pub(super) mod permission;
pub(super) mod state;
