//! The arguments of `billingctl source`.

use std::path::PathBuf;

use clap::Subcommand;

use super::SourceInit;

pub(super) const FILE_DEFAULT: &str = "billing.toml";

#[derive(Debug, Subcommand)]
pub enum Source {
    Init(Box<SourceInit>),
    /// Add up the due rows, and check the columns and privileges.
    ///
    /// Changes nothing, and needs no cluster. Ends with 1 if a due row is not a valid invoice.
    Check {
        /// The file that describes the table.
        #[arg(default_value = FILE_DEFAULT)]
        file: PathBuf,
    },
}
