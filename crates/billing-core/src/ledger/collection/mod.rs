//! Makes sure that each debt is collected, or that a person is told. See
//! docs/internals/collection.md.
//!
//! - `case.rs` has the one function that says how an invoice gets paid, or why it needs a person.
//!   `reads.rs` gives readers its results.
//! - `causes.rs` stores why a worker has left an invoice unpaid, and `workers.rs` which workers run.
//! - `announce.rs` writes to the audit log that an invoice needs a person.
//! - `deferrals.rs` keeps an invoice from being charged before a day.
//! - `failed_refunds.rs` tells a person that a customer has not got a refund.
//! - `late_returns.rs` tells a person that money has gone back from a cancelled invoice.
//! - `findings.rs` keeps the differences that reconciliations have found.
//! - `new_method.rs` restarts a declined invoice when its customer has another payment method.
//! - `refused_begins.rs` tells a person that an application calls in vain.
//! - `repeats.rs` asks an operator about a job's calls that got the payment of another call.

mod announce;
pub(super) mod case;
pub(super) mod causes;
pub(super) mod deferrals;
pub(super) mod failed_refunds;
mod findings;
pub(super) mod late_returns;
pub(super) mod new_method;
pub(super) mod reads;
pub(super) mod refused_begins;
pub(super) mod repeats;
pub(super) mod workers;
