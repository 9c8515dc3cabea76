//! What tests, demo and benchmarks share. `harness` starts, stops and kills real processes, `books`
//! compares the ledger with the provider's own records, and `fuzz` tries decoders with bad input.
//! Each is behind the feature of its name, `books` behind `harness`. [`require`] needs none.

#[cfg(feature = "harness")]
pub mod books;
#[cfg(feature = "fuzz")]
pub mod fuzz;
#[cfg(feature = "harness")]
pub mod harness;
mod require;

pub use require::{require, require_command};
