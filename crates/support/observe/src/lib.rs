//! Probes and metrics over HTTP, and traces over OpenTelemetry.

mod body;
mod listener;
mod probes;
mod scrape;
pub mod traces;

pub use body::{BodyError, read_body};
pub use listener::{Connections, ExtraTime, HttpServer, plain_connections};
pub use probes::probes;
pub use scrape::Scrape;
