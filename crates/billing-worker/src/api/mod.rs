//! What the HTTP API does, without HTTP: state a debt, charge it, let its customer pay, and read.
//! `queue.rs` hands each call to the worker's runtime. docs/internals/orders.md has the design.

mod call;
mod charge;
mod debt;
mod error;
mod events;
mod exact;
mod next_step;
mod pay_now;
mod queue;
mod turns;

pub use error::{ApiError, NextStep, Reason};
pub use events::{Event, EventKind, Events, time};
pub use next_step::{ChargeCall, Charged, Debt, Mandate};
pub(crate) use queue::CallQueue;
pub use queue::{Api, CALLS_MAX};
