//! Handles the charges that an application requests from a worker. Their attempts follow the usual
//! rules.
//!
//! An *order* is what the ledger stores of an invoice's charge requests: the provider account, the
//! payment method and its declines. It is not an order in a shop. See
//! docs/stripe/internals/orders.md.
//!
//! - `requests.rs` stores a request, and decides when it gets an attempt.
//! - `declines.rs` has the retry schedule.
//! - `customer_attempts.rs` lets the customer pay in the browser.

pub(super) mod customer_attempts;
pub(super) mod declines;
pub(super) mod requests;
