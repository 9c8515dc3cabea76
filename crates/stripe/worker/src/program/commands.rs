//! The command line of `billing-worker`: its subcommands, and the flags that they share with a
//! charge run.

use std::path::PathBuf;

use clap::{Arg, CommandFactory};

use super::args::Args;
use super::charge_one::ChargeOneArgs;
use super::check_provider::CheckProviderArgs;
use super::reconcile::ReconcileArgs;
use super::recover::RecoverArgs;
use super::statement::StatementCommand;

const ABOUT: &str = "Charges the due invoices of a cluster through a payment provider.";

const LONG_ABOUT: &str = "\
Charges the due invoices of a cluster through a payment provider. It claims invoices, charges them, and releases their leases. \
Run as many workers as you like, on any machines: the cluster makes sure that each invoice is charged once. If the outcome of a \
charge is unknown, this worker or another one continues it with the same idempotency key.";

const AFTER_HELP: &str = "\
Examples:
  # Charge the due invoices at the sandbox, then exit
  BILLING_PROVIDER_KEY=sk_test_sandbox billing-worker --until-empty

  # Keep running, with the key or all settings in a file
  billing-worker --provider-key-file /run/secrets/stripe
  billing-worker --config worker.toml

  # Charge each customer's own payment method
  billing-worker --payers payers.csv --until-empty

  # Make one real charge
  billing-worker --live --provider-url https://api.stripe.com \\
    --provider-key-file stripe-live.key --payers payers.csv \\
    charge-one --invoice inv-7

Signals: after SIGTERM or Ctrl-C the worker claims nothing more, finishes the charges that have begun (--grace), and releases \
its other leases. Its API answers reads until the end. After a second signal it exits at once.

Exit codes: 0 done, or stopped by a signal; 1 some invoices need an operator, or have an unknown outcome for longer than --patience, or the \
cluster denies the worker; 2 failed.";

/// The fields of `Args` that may also follow a subcommand.
const SHARED_FLAGS: &[&str] = &[
    "endpoints",
    "ledger_id",
    "log",
    "provider",
    "provider_url",
    "insecure",
    "provider_ca",
    "live",
    "rate",
    "provider_key_file",
    "account",
    "profiles",
    "invoice_metadata_key",
    "invoice_metadata_keys",
];

/// `--help` lists these flags first.
const DAILY_FLAGS_OF_RUN: &str = "--config --endpoints --until-empty --provider-url --live \
    --provider-key-file --payers --source --api-listen";
const DAILY_FLAGS: &[(&str, &str)] = &[
    ("billing-worker", DAILY_FLAGS_OF_RUN),
    (
        "billing-worker reconcile",
        "--since --until --fix --source --dismiss --output",
    ),
];

#[derive(Debug, clap::Parser)]
#[command(
    name = "billing-worker",
    version = billing_env::VERSION,
    about = ABOUT,
    long_about = LONG_ABOUT,
    after_help = AFTER_HELP
)]
pub struct Cli {
    #[command(subcommand)]
    pub command: Option<Command>,
    /// Settings as TOML.
    ///
    /// Each of the worker's own flags with a variable has a key: the flag with underscores. Flags
    /// and variables win over the file. Paths in it are relative to its folder.
    #[arg(
        long,
        global = true,
        env = "BILLING_WORKER_CONFIG",
        value_name = "FILE"
    )]
    pub config: Option<PathBuf>,
    #[command(flatten)]
    pub args: Args,
}

/// What to do instead of a charge run.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Charge one due invoice, and exit.
    ///
    /// Opens no port, so it can run beside a worker with the same settings.
    ChargeOne(ChargeOneArgs),
    /// Compare the provider's charges with the ledger.
    Reconcile(ReconcileArgs),
    /// After a restore: record what has happened at the provider since the backup.
    Recover(RecoverArgs),
    /// With a test key: check that the provider does what the guarantee assumes.
    CheckProvider(CheckProviderArgs),
    /// Create the key that signs statements, or verify statements offline.
    #[command(subcommand)]
    Statement(StatementCommand),
}

/// Returns the clap command of [`Cli`], with the flags in `SHARED_FLAGS` made global and the help
/// sorted under headings. The help of a subcommand only names the global flags.
pub fn command() -> clap::Command {
    let command = Cli::command().mut_args(|flag| {
        let is_global = flag.is_global_set() || SHARED_FLAGS.contains(&flag.get_id().as_str());
        let is_daily = DAILY_FLAGS_OF_RUN
            .split(' ')
            .any(|daily| daily.strip_prefix("--") == flag.get_long());
        let flag = match (is_daily, flag.get_help_heading()) {
            (true, _) => flag.help_heading(None),
            (false, None) => flag.help_heading("The run"),
            (false, Some(_)) => flag,
        };
        flag.global(is_global)
    });
    let hidden: Vec<Arg> = command
        .get_arguments()
        .filter(|flag| flag.is_global_set())
        .map(|flag| flag.clone().hide(true))
        .collect();
    let names = hidden
        .iter()
        .filter_map(Arg::get_long)
        .collect::<Vec<_>>()
        .join(", --");
    let note = format!("Global options (see `billing-worker --help`): --{names}");
    let command = command.mut_subcommands(|subcommand| {
        let subcommand = subcommand.args(&hidden);
        let text = match (subcommand.get_name(), subcommand.get_after_help()) {
            // It connects to nothing.
            ("statement", _) => return subcommand,
            (_, Some(own)) => format!("{note}\n\n{own}"),
            (_, None) => note.clone(),
        };
        subcommand.after_help(text)
    });
    billing_settings::with_short_help(command, DAILY_FLAGS)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_flags_are_consistent() {
        super::command().debug_assert();
    }
}
