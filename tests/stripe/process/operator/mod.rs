//! What an operator sees of workers: `billingctl`, the web UI, metrics, traces, the manual and the
//! package.

mod dev;
mod doctor;
mod manual;
mod metrics;
mod month;
mod needs;
mod package;
mod page;
mod results;
mod sample;
mod traces;
mod wrong_ports;
