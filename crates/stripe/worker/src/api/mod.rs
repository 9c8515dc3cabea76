//! The calls of the HTTP API, without HTTP: state a debt, charge it, let its customer pay, cancel
//! it, and read. [`Api`] is the entry point. docs/stripe/internals/orders.md has the design.
//!
//! A *debt* is an invoice's total, and to *state* it is to submit or correct it. An *order* is a
//! charge request that the ledger has stored with the invoice. The *gate* is the worker's adapter
//! for the payment provider, and an *object* is the provider's PaymentIntent.

mod call;
mod charge;
mod charge_call;
mod charge_slots;
mod charge_state;
mod checks;
mod debits;
mod debt;
mod error;
mod events;
mod exact;
mod higher_call;
mod instalments;
mod job_answer;
mod job_reads;
mod next_step;
mod pay_now;
mod queue;

pub use charge_call::{ChargeCall, Charged, Debt, Mandate};
pub use error::{ApiError, CallerAdvice, Reason};
pub use events::{CurrentInvoice, EntryAmount, Event, EventKind, Events, time};
pub use job_reads::AnswerForm;
pub(crate) use queue::CallQueue;
pub use queue::{Api, CALLS_MAX};
