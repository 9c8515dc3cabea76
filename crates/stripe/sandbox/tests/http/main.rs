//! The sandbox over HTTP: Stripe's behaviour, and the injected faults.

mod browser;
mod charges;
mod customers;
mod declines;
mod details;
mod lists;
mod misbehaviour;
mod refusals;
mod state_file;
mod stripe;
mod support;
mod tls;
