//! The arguments of `billingctl bench`.

use clap::{Args, ValueEnum};

const EXAMPLES: &str = "\
Examples:
  billingctl bench
  billingctl bench --callers 1    # a single client: two durable writes a pair
  billingctl bench --callers 256 --mode unary
  billingctl bench --seconds 30 --mode batch -o json";

#[derive(Clone, Copy, Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct Bench {
    /// How long to measure.
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    pub seconds: u64,
    /// How many callers work at the same time. Each waits for its answer before it sends the next
    /// request.
    #[arg(long, value_name = "N", default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..=1_000))]
    pub callers: u16,
    /// How the requests are sent.
    #[arg(long, value_enum, value_name = "MODE", default_value_t = Mode::Pipeline)]
    pub mode: Mode,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Mode {
    /// One call for each request.
    Unary,
    /// All requests on one stream, as the Rust client sends them.
    Pipeline,
    /// A hundred leases in one command, and their release in another.
    Batch,
}
