//! Gives an application the permission to send one request, and takes the outcome.
//!
//! - `request.rs` is a Begin as one value. `apply/own_charge.rs` passes it through `debt.rs`, which
//!   compares its debt, and `begin.rs`, which permits it. `refusals.rs` checks its lease, and
//!   builds its reply.
//! - `unsent.rs` sends the key of a request again that was not sent.
//! - `finish.rs` records the holder's outcome, and `charged.rs` its payment.
//! - `look_up.rs` asks for a look-up, and decides what its answer proves.

pub(super) mod begin;
mod charged;
pub(super) mod debt;
pub(super) mod finish;
pub(super) mod look_up;
mod refusals;
pub(super) mod request;
pub(super) mod unsent;
