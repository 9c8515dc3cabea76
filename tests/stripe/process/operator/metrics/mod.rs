//! Metrics of real workers.

mod prometheus;
mod values;
