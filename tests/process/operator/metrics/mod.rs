//! Probes and metrics of real nodes.

mod port;
mod prometheus;
mod values;
