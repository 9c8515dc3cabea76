//! What tests, demo and benchmarks share. `harness` starts, stops and kills real processes, `books`
//! compares the ledger with the provider's own records, `fuzz` tries decoders with bad input, `http`
//! sends requests, `fake` is a gRPC server with injected faults, and `clock` hides a machine's
//! stalls from a test. Each is behind the feature of its name, `books` behind `harness`.
//! [`require`] and [`by_size`] need none.

#[cfg(feature = "harness")]
pub mod books;
#[cfg(feature = "clock")]
pub mod clock;
#[cfg(feature = "fake")]
pub mod fake;
#[cfg(feature = "fuzz")]
pub mod fuzz;
#[cfg(feature = "harness")]
pub mod harness;
#[cfg(feature = "http")]
pub mod http;
mod require;
mod size;

pub use require::{python_with, report_skipped, require, require_command};
pub use size::by_size;
