//! A worker's charge run: what it charges, how it starts and stops, and the faults that it
//! outlasts.

mod badinput;
mod charge_one;
mod charge_run;
mod idle;
mod kills;
mod new_methods;
mod pauses;
mod payers;
mod restore;
mod roles;
mod secrets;
mod stop_and_start;
mod tls;
