//! Probes and metrics over HTTP, and traces over OpenTelemetry.

mod listener;
mod probes;

pub use listener::{Connections, HttpServer, plain_connections};
pub use probes::probes;
