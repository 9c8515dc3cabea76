//! Tests of the Stripe worker with real processes. Build the programs first (`make debug`).
//! The tests run side by side, so none may change the state of this process, such as its umask.

mod api;
mod common;
mod go_live;
mod money;
mod operator;
mod provider;
mod run;
mod source;
mod verdict;

#[path = "../../process/shared/mod.rs"]
mod shared;
