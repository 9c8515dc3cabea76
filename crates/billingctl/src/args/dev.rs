//! The arguments of `billingctl dev`.

use std::path::PathBuf;

use clap::Args;

const AFTER_HELP: &str = "\
Examples:
  billingctl dev
  billingctl dev --sample --data sample   # a month of invoices to look at
  billingctl dev --nodes 3 --data three
  billingctl dev --source billing.toml
  billingctl dev --nodes-only --nodes 3 --data data
  billingctl dev --free-ports -o jsonl    # for tests: a JSON line when ready

Ports: HTTP API 7300, sandbox 7301, nodes from 7101 and from 7201, web UI from
8101. The worker gets the sandbox's webhooks on a free port.";

/// Run all of billingd on this machine: a node, a worker with the HTTP API, and the sandbox.
///
/// Prints the addresses when it can charge, and runs until Ctrl-C. It starts a killed process
/// again. Without --nodes-only, no real money moves: it refuses a live key, and ignores the
/// variables that configure nodes and workers. The data folder then has a log for each process.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub struct Dev {
    /// The folder for the ledger, the sandbox's payments and the logs. The next start continues
    /// with it. Default: billingd-dev, or a temporary folder with --source.
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// How many nodes to run, up to 7. Default: as many as the data folder has, or 1.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=7))]
    pub nodes: Option<u16>,
    /// Fill a new data folder with a month of a small business: 300 invoices, with declines, a
    /// running debit, transfers, a dispute and an overpayment. The sandbox makes all its charges
    /// today. The next start continues with that month.
    #[arg(long, conflicts_with_all = ["nodes_only", "source", "provider_url"])]
    pub sample: bool,
    /// Run no worker and no sandbox. The nodes log to stderr, and take their settings from the
    /// BILLINGD_ variables, such as BILLINGD_OPERATOR_TOKEN=true.
    #[arg(long, conflicts_with_all = ["source", "provider_url"])]
    pub nodes_only: bool,
    /// Rehearse with the database that this file describes: charge the rows that are due now to a
    /// test card. Reads the database once, and never writes to it.
    #[arg(long, value_name = "FILE")]
    pub source: Option<PathBuf>,
    /// Give a new data folder free ports instead of the default ones. It keeps them.
    #[arg(long)]
    pub free_ports: bool,
    /// Start no sandbox, and charge through this provider, such as https://api.stripe.com. Needs a
    /// test key in BILLING_PROVIDER_KEY.
    #[arg(long, value_name = "URL")]
    pub provider_url: Option<String>,
    /// Pass this setting to the worker: one more metadata key that names an invoice, such as
    /// order_id.
    #[arg(long, value_name = "KEY", conflicts_with = "nodes_only")]
    pub invoice_metadata_key: Option<String>,
    /// Pass this setting to the worker: several metadata keys that together name an invoice, such
    /// as invoice_id,installment_id.
    #[arg(long, value_name = "KEY,KEY", conflicts_with_all = ["nodes_only", "invoice_metadata_key"])]
    pub invoice_metadata_keys: Option<String>,
    /// Also end when the process that started billingctl ends.
    #[arg(long)]
    pub exit_with_parent: bool,
}
