//! `billing-worker check-provider`: its flags, signals and exit code.

use std::cell::Cell;

use anyhow::{Result, bail};
use billing_env::Env;
use billing_gate::{AssumptionVerdict, CheckOptions, check_assumptions};
use billing_types::Currency;

use super::args::Args;
use super::output::OutputFormat;
use super::signals::Signals;
use super::{DONE, FAILED, REFUSED_OR_UNFINISHED, runtime};

const AFTER_HELP: &str = "\
Examples:
  billing-worker check-provider --provider-url https://api.stripe.com \\
    --provider-key-file stripe-test.key
  billing-worker check-provider --config acme-worker.toml \\
    --good-method good-card --declined-method declined-card

It needs a test key and no cluster. At Stripe it creates a customer and about twenty test payments, then cancels or refunds \
them and deletes the customer. After Ctrl-C it ends its current experiment and cleans up; after a second one it exits at once.

Exit codes: 0 every assumption that applies holds; 1 one does not; 2 the check is incomplete.";

const OTHER_PROVIDERS: &str = "Test data of a keyed_http provider";

/// The flags of `billing-worker check-provider`.
#[derive(Debug, clap::Args)]
#[command(after_help = AFTER_HELP)]
pub struct CheckProviderArgs {
    /// The currency of the test payments.
    #[arg(long, default_value = "USD", value_name = "CODE", value_parser = Currency::new)]
    currency: Currency,
    /// The form of the result.
    #[arg(short, long, default_value = "text", value_name = "FORMAT")]
    output: OutputFormat,
    /// A payment method that the provider charges.
    #[arg(long, value_name = "ID", help_heading = OTHER_PROVIDERS)]
    good_method: Option<String>,
    /// A payment method that the provider declines.
    #[arg(long, value_name = "ID", help_heading = OTHER_PROVIDERS)]
    declined_method: Option<String>,
    /// The provider's customer who owns these methods.
    #[arg(long, value_name = "ID", help_heading = OTHER_PROVIDERS)]
    customer: Option<String>,
}

impl CheckProviderArgs {
    /// Checks the provider that `worker` names, and prints the report. Returns the exit code.
    ///
    /// The check makes test payments. After a first signal it cleans up, and at a second it fails
    /// at once.
    pub fn run(self, worker: &Args) -> Result<u8> {
        let config = worker.provider.reading_gate()?;
        let mut options = CheckOptions::new(self.currency);
        options.good_method = self.good_method;
        options.declined_method = self.declined_method;
        options.customer = self.customer;
        let stopped = Cell::new(false);
        let report = runtime()?.block_on(async {
            let mut signals = Signals::handle()?;
            let second_signal = async {
                let signal = signals.next().await;
                tracing::info!("{signal}: cleaning up after the current experiment");
                stopped.set(true);
                signals.next().await
            };
            tokio::select! {
                report = check_assumptions(Env::real(), config, options, || stopped.get()) => Ok(report?),
                signal = second_signal => bail!("{signal}: test objects may be left at the provider"),
            }
        })?;
        self.output.write(&mut std::io::stdout(), &report)?;
        Ok(if report.count(AssumptionVerdict::Fail) > 0 {
            REFUSED_OR_UNFINISHED
        } else if report.count(AssumptionVerdict::Unknown) > 0 {
            FAILED
        } else {
            DONE
        })
    }
}
