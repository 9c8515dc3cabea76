//! Tests of the Stripe worker with real processes. Build the programs first (`make debug-stripe`).
//! The tests run side by side, so none may change the state of this process, such as its umask.

mod api;
mod badinput;
mod charge_one;
mod charge_run;
mod common;
mod dev;
mod doctor;
mod entries;
mod findings;
mod go_live;
mod idle;
mod kills;
mod manual;
mod metrics;
mod month;
mod needs;
mod new_methods;
mod open_amounts;
mod other_customers;
mod own_advice;
mod package;
mod page;
mod pauses;
mod payers;
mod provider;
mod reconcile;
mod recover;
mod restore;
mod results;
mod roles;
mod sample;
mod secrets;
mod source;
mod stated_totals;
mod stop_and_start;
mod tls;
mod traces;
mod transfer_files;
mod unnamed_payments;
mod verdict;
mod webhooks;
mod wrong_ports;

#[path = "../../process/shared/mod.rs"]
mod shared;
