//! Gives an application the permission to send one request, and takes the outcome.
//!
//! - `request.rs` is a Begin as one value. `apply/own_charge.rs` passes it through `debt.rs`, which
//!   compares its debt, and `begin.rs`, which permits it. `refusals.rs` checks its lease, and
//!   builds its reply.
//! - `unsent.rs` sends the key of a request again that was not sent.
//! - `finish.rs` records the holder's outcome, and `charged.rs` its payment.
//! - `tickets.rs` asks for a look-up, `search.rs` takes its answer, and `found.rs` records each
//!   status in it. `look_up.rs` decides what "no payment" proves, and `proof.rs` which look-up is
//!   believed. See docs/internals/look-ups.md.
//! - `due_call.rs` says when the next Begin would be of use.

pub(super) mod begin;
mod charged;
pub(super) mod debt;
pub(super) mod due_call;
pub(super) mod finish;
mod found;
pub(super) mod look_up;
pub(super) mod proof;
mod refusals;
pub(super) mod request;
pub(super) mod search;
mod tickets;
pub(super) mod unsent;
