//! Keeps the rules of a safe charge for an application that calls its payment provider itself. Such
//! a charge is an *own charge*. See docs/internals/own-charge.md.
//!
//! An own attempt is sent once. Only if the provider honours idempotency keys may the next holder
//! send it again. A *holder* is a caller that has got a permission for the attempt.
//!
//! - `begin.rs` gives permissions.
//! - `state.rs` says why a caller gets none.
//! - `finish.rs` records outcomes, and ends attempts that have not charged.
//! - `payment.rs` makes one payment of all reports that an attempt has charged.
//! - `reopen.rs` asks again where a holder's late report contradicts a person.

mod begin;
mod finish;
mod payment;
mod reopen;
mod state;
