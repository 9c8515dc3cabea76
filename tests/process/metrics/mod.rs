//! Probes and metrics of real nodes and workers. Build the binaries first (`make test`).

mod port;
mod prometheus;
mod values;
