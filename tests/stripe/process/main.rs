//! Tests of the Stripe worker with real processes. Build the programs first (`make debug-stripe`).
//! The tests run side by side, so none may change the state of this process, such as its umask.

mod api;
mod charge_one;
mod charge_run;
mod findings;
mod idle;
mod manual;
mod needs;
mod new_methods;
mod open_amounts;
mod other_customers;
mod own_advice;
mod page;
mod payers;
mod provider;
mod reconcile;
mod recover;
mod roles;
mod sample;
mod secrets;
mod source;
mod stated_totals;
mod stop_and_start;
mod traces;
mod unnamed_payments;
mod verdict;
mod webhooks;

#[path = "../../process/common.rs"]
mod common;
#[path = "../../process/shared/mod.rs"]
mod shared;
