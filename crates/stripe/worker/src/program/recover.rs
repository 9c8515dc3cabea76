//! `billing-worker recover`: its flags.

use std::path::PathBuf;

use anyhow::Result;
use billing_source::Config;

use super::args::Args;
use super::comparison::Comparison;
use super::output::OutputFormat;
use crate::recover::{Options, recover};

const AFTER_HELP: &str = "\
Examples:
  sudo billingd-run recover  # with the settings of the package's service
  billing-worker recover --source billing.toml --allow-charges

It finds the time of the backup, and records every payment, refund and lost dispute since then, also for invoices that the backup \
lacks. It cancels the unpaid objects of the lost cluster, and moves no money. It cannot know the transfers, credit notes and \
cancellations that were recorded by hand since the backup. If the provider shows a sign of one, the invoice waits for a person. It is safe to repeat.

It does not know the payments of applications that charge by themselves. Record those before you allow charges: see \
`billingctl cluster allow-charges --help`.

Exit codes: 0 charges may be allowed; 1 not yet, or they were allowed before this run; 2 the comparison is incomplete.";

/// The flags of `billing-worker recover`.
#[derive(Debug, clap::Args)]
#[command(after_help = AFTER_HELP)]
pub struct RecoverArgs {
    /// The file that describes the workers' database. Needs only read access to it [default: the
    /// source in --config].
    #[arg(long, value_name = "FILE")]
    source: Option<PathBuf>,
    /// Allow charges if the ledger is ready. Needs the role operator. Pass it only when you have
    /// repeated what people recorded by hand since the backup, and only for the last provider account.
    #[arg(long)]
    allow_charges: bool,
    /// Accept that the ledger's payments all went through other accounts than --account.
    #[arg(long)]
    allow_idle_account: bool,
    /// The form of the result.
    #[arg(short, long, default_value = "text", value_name = "FORMAT")]
    output: OutputFormat,
}

impl RecoverArgs {
    /// Runs the recovery with the cluster and the provider that `worker` names, and prints its
    /// result. Returns the exit code.
    pub fn run(self, worker: &Args) -> Result<u8> {
        let source = match &self.source {
            Some(file) => Some(Config::read(file)?),
            None => worker.source.options()?.map(|source| source.config),
        };
        let comparison = Comparison::new(worker, source.as_ref())?;
        let options = Options {
            source,
            allow_charges: self.allow_charges,
            allow_idle_account: self.allow_idle_account,
        };
        let work = recover(
            &comparison.client,
            &comparison.gate,
            options,
            &comparison.steps,
        );
        comparison.run(work, self.output, |recovery| recovery.ready)
    }
}
