//! Probes and metrics of real nodes and workers. Build the binaries first (`make test`).

pub mod http;
mod port;
mod prometheus;
mod values;
