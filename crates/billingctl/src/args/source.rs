//! The arguments of `billingctl source`.

use std::path::PathBuf;

use billing_types::Money;
use clap::Subcommand;

use super::source_init::{FILE_DEFAULT, SourceInit};

#[derive(Debug, Subcommand)]
pub enum Source {
    Init(Box<SourceInit>),
    /// Show the rows and amounts that a worker would charge, and name the doubtful ones.
    ///
    /// Also shows the columns and tables that the file does not read and that may change what is
    /// owed. Changes nothing, and needs only read access and no cluster. Exits with 1 if a due row
    /// is held or is not a valid invoice, if the file has open questions, if the sum is not that of
    /// --expect, or on a replica.
    Check {
        /// The file that describes the database.
        #[arg(default_value = FILE_DEFAULT)]
        file: PathBuf,
        /// List all rows that would be charged instead of the summary, for example with -o csv.
        #[arg(long)]
        rows: bool,
        /// What your application shows as owed, such as '412.50 EUR': either due now, or in all.
        /// Repeat it for each currency.
        #[arg(long, value_name = "SUM", value_parser = crate::expected::sum)]
        expect: Vec<Money>,
        /// Instead, run on_paid for one due row in a copy of the database, compare the result with
        /// rows that your application has paid, and roll back. Exits with 1 if they differ. COPY is
        /// an SQLite file, a URL without a password, or `env:NAME` for a variable with the URL.
        #[arg(long, value_name = "COPY", conflicts_with_all = ["rows", "expect"])]
        try_on_copy: Option<String>,
    },
    /// Say that the open amount of a row already counts a payment, which ends that REVIEW.
    ///
    /// A worker then charges the row's whole amount, so book the payment in your application first.
    /// For a billing.toml without `payments`: that query overrules this command.
    Counted {
        /// The id of the invoice and its row.
        invoice_id: String,
        /// The payment or transfer that the REVIEW asks about.
        #[arg(long)]
        reference: String,
    },
}
