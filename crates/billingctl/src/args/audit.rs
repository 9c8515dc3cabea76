//! The arguments of `billingctl audit ...`.

use clap::Subcommand;

use super::shared::Limit;

#[derive(Debug, Subcommand)]
pub enum Audit {
    /// Print audit records, oldest first.
    Read {
        /// The index of the first record to print. 0: the oldest record that is kept.
        #[arg(long, value_name = "INDEX", default_value_t = 0)]
        from: u64,
        #[command(flatten)]
        limit: Limit,
    },
    /// Read the audit log and recompute its hash chain.
    ///
    /// Exits with 2 if a record was changed, removed or inserted, and names the first such record.
    Verify {
        /// The hash that the last record must have, such as one that an earlier verify printed.
        #[arg(long, value_name = "HEX")]
        expect: Option<String>,
    },
}
