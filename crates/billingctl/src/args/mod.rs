//! The command line: names, defaults and help texts.

mod audit;
mod bench;
mod certificates;
mod charge;
mod charge_due;
mod charge_run;
mod cluster;
mod dev;
mod doctor;
mod events;
mod help;
mod invoice;
mod lease;
mod movements;
mod selection;
mod setup;
mod shared;
mod sheet;
mod source;
mod source_init;
mod suggestions;
mod token;

use std::{ffi::OsString, path::PathBuf, time::Duration};

use billing_tls::{ClientFlags, ClientVariables};
use clap::{Arg, Args, Command, CommandFactory, Parser, Subcommand, ValueEnum, error::ErrorKind};
use clap_complete::Shell;

use shared::{endpoint, timeout};

pub use audit::Audit;
pub use bench::{Bench, Mode};
pub use certificates::{InitTls, IssueCert, NodeHosts, address_host};
pub use charge::{Charge, ExportFile, Resolve};
pub use charge_due::Due;
pub use charge_run::Run;
pub use cluster::{Add, Backup, Cluster, PauseProvider, Promote, Remove, Restore};
pub use dev::Dev;
pub use doctor::Doctor;
pub use events::Events;
pub use invoice::{
    Answer, Cancel, Correct, Credit, Defer, Entry, Find, Generate, Invoice, List, Paid, Preview,
    Refunded, Retry, Returned, Split, Submit, Undo,
};
pub use lease::{Acquire, Lease, Watch};
pub use movements::Movements;
pub use selection::{Filter, Selection};
pub use setup::Setup;
pub use shared::{Limit, Zone};
pub use sheet::{Amounts, Dates, InvoiceSheet, ItemAmounts, PaymentSheet, Sheet};
pub use source::Source;
pub use source_init::{SourceFileVersion, SourceInit, SourceUnit};
pub use suggestions::with_suggestions;
pub use token::Token;

/// The three nodes that `make cluster` starts.
pub const ENDPOINTS_DEFAULT: &str = "127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103";
/// No cluster is as large: a longer list is a mistake in the quoting.
pub const ENDPOINTS_MAX: usize = 64;

const EXIT_CODES: &str = "\
Exit codes:
  0  done
  1  refused by the cluster or by billingctl; nothing changed (in a batch, the other invoices did)
  2  failed: the change was not made, no node was reached, or the command line was wrong
  3  unknown: the answer was lost, or the outcome is not known yet; read the invoice before acting on it
  4  pending: only from `charge run`, while the provider has not decided about the payment

Data goes to stdout, messages go to stderr.";

const LEARN_MORE: &str = "\
Examples:
  billingctl invoice submit invoices.csv --dry-run    # check a file
  billingctl invoice list --unpaid                    # who has not paid
  billingctl invoice explain inv-7                    # what happened, and why
  billingctl invoice paid inv-7 --reference \"bank transfer 4711\"
  billingctl invoice list --needs-person              # what waits for you
  billingctl invoice undo inv-7                       # take something back
  billingctl doctor
  billingctl charge run inv-8 --total 49.00 --currency EUR --provider acme \\
      --customer cus_42 -- ./charge.sh                # your own charge, once
  billingctl lease acquire report -- ./report.sh      # one machine at a time

JSON fields are named as in proto/billing/v1. Tokens are strings, since they do not fit a double; bytes \
are hex, times are RFC 3339, spans are milliseconds.";

const DOCTOR_EXAMPLES: &str = "\
Examples:
  billingctl doctor
  billingctl doctor -o name    # only the checks that are not ok
  billingctl doctor -o json | jq -r '.checks[] | select(.level==\"FAIL\").said'
  billingctl doctor --go-live --total '81,220.50 EUR'";

const COMPLETION_EXAMPLES: &str = r#"Examples:
  source <(billingctl completion bash)
  billingctl completion zsh > "${fpath[1]}/_billingctl"
  billingctl completion fish | source"#;

/// Controls a billingd cluster, which makes sure that an invoice is charged once.
#[derive(Debug, Parser)]
#[command(
    name = "billingctl",
    version = billing_env::VERSION,
    disable_help_subcommand = true,
    max_term_width = 100
)]
#[command(after_long_help = format!("{EXIT_CODES}\n\n{LEARN_MORE}"))]
pub struct Cli {
    #[command(flatten)]
    pub global: Global,
    #[command(subcommand)]
    pub noun: Noun,
}

/// Builds the clap command for [`Cli`]. The help of a subcommand only names the global options, and
/// does not describe them.
pub fn command() -> Command {
    let root = Cli::command();
    let hidden: Vec<Arg> = root
        .get_arguments()
        .filter(|flag| flag.is_global_set())
        .map(|flag| flag.clone().hide(true))
        .collect();
    let names = hidden
        .iter()
        .filter_map(Arg::get_long)
        .collect::<Vec<_>>()
        .join(", --");
    let note = format!("Global options (see `billingctl --help`): --{names}");
    help::arrange(root.mut_subcommands(|noun| with_note(noun.args(&hidden), &note)))
}

/// Turns `--id=-7` into `-- -7` at the end. Suggested commands use that form for an id that begins
/// with `-`, so that further flags can follow it. Any other value stays, because `token revoke` has
/// a flag `--id`.
pub fn with_id_last(mut args: Vec<OsString>) -> Vec<OsString> {
    if args.iter().any(|word| word == "--") {
        return args;
    }
    let named = args.iter().enumerate().find_map(|(at, word)| {
        let id = word.to_str()?.strip_prefix("--id=")?;
        id.starts_with('-').then(|| (at, OsString::from(id)))
    });
    if let Some((at, id)) = named {
        args.remove(at);
        args.extend(["--".into(), id]);
    }
    args
}

#[test]
fn only_an_id_that_begins_with_a_dash_moves_to_the_end() {
    let words = |line: &str| line.split(' ').map(OsString::from).collect::<Vec<_>>();
    let moved = with_id_last(words("invoice get --id=-7 --stale"));
    assert_eq!(moved, words("invoice get --stale -- -7"));
    let revoke = words("token revoke --id=abc");
    assert_eq!(with_id_last(revoke.clone()), revoke);
}

/// Refuses `lease acquire ID -- $EMPTY`, which clap takes for the form without a command. That form
/// would exit with 0 as if a command had run, and leave a lease behind.
pub fn refuse_empty_command(cli: Cli, args: &[OsString]) -> Result<Cli, clap::Error> {
    if let Noun::Lease(Lease::Acquire(acquire)) = &cli.noun
        && acquire.command.is_empty()
        && args.last().is_some_and(|last| last == "--")
    {
        let kind = ErrorKind::MissingRequiredArgument;
        return Err(clap::Error::raw(kind, "no command follows --"));
    }
    Ok(cli)
}

/// Refuses `--key` before `charge resolve`. clap would take it for the private key there, and for
/// the idempotency key after those words.
pub fn refuse_key_before_resolve(cli: Cli, args: &[OsString]) -> Result<Cli, clap::Error> {
    let is_key =
        |word: &OsString| word == "--key" || word.as_encoded_bytes().starts_with(b"--key=");
    let mut before = args.iter().take_while(|word| *word != "resolve");
    if matches!(cli.noun, Noun::Charge(Charge::Resolve(_))) && before.any(is_key) {
        return Err(clap::Error::raw(
            ErrorKind::ArgumentConflict,
            "with charge resolve, --key is the idempotency key, and stands after those words; pass \
             the private key of --cert as --tls-key",
        ));
    }
    Ok(cli)
}

fn with_note(command: Command, note: &str) -> Command {
    let mut text = match command.get_name() {
        "resolve" => note.replace("--key,", "--tls-key,"),
        _ => note.to_owned(),
    };
    if let Some(own) = command.get_after_help() {
        text = format!("{text}\n\n{own}");
    }
    let command = command.after_help(text);
    command.mut_subcommands(|verb| with_note(verb, note))
}

#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Global options")]
pub struct Global {
    /// The nodes, as `host:port` separated by commas. Each of them answers any request.
    #[arg(
        long, global = true, value_name = "LIST", value_delimiter = ',', value_parser = endpoint,
        env = "BILLINGCTL_ENDPOINTS", hide_env_values = true, default_value = ENDPOINTS_DEFAULT
    )]
    pub endpoints: Vec<String>,

    /// Use only nodes of the ledger with this name, which `cluster status` shows. Default: the
    /// ledger that most endpoints have.
    #[arg(
        long,
        global = true,
        value_name = "NAME",
        env = "BILLINGCTL_LEDGER",
        hide_env_values = true
    )]
    pub ledger: Option<String>,

    /// The format of the answer.
    #[arg(short, long, global = true, value_enum, value_name = "FORMAT", default_value_t = Format::Table)]
    pub output: Format,

    /// How long to retry one call (`500ms`, `10s`, `2m`).
    #[arg(long, global = true, value_name = "SPAN", value_parser = timeout, default_value = "10s")]
    pub timeout: Duration,

    #[command(flatten)]
    pub credentials: ClientFlags<Variables>,
}

/// The environment variables of the flags for TLS and identity.
#[derive(Clone, Debug)]
pub struct Variables;

impl ClientVariables for Variables {
    const CACERT: &str = "BILLINGCTL_CACERT";
    const CERT: &str = "BILLINGCTL_CERT";
    const KEY: &str = "BILLINGCTL_KEY";
    const TOKEN_FILE: &str = "BILLINGCTL_TOKEN_FILE";
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// For people. On a narrow terminal, one block per row.
    Table,
    /// One JSON document.
    Json,
    /// One JSON object per line and row.
    Jsonl,
    /// Only the ids, one per line.
    Name,
    /// For spreadsheets: a header, and one line per row.
    Csv,
}

// The help has this order: the everyday commands come first.
#[derive(Debug, Subcommand)]
pub enum Noun {
    Dev(Dev),
    /// Invoices, each of which is charged at most once.
    #[command(subcommand)]
    Invoice(Invoice),
    /// Charge with your own script, and decide on charges that need an operator.
    #[command(subcommand)]
    Charge(Charge),
    /// Check the whole cluster, one line per check.
    ///
    /// Asks every endpoint and every member twice, and changes nothing. Each line says ok, WARN or
    /// FAIL, with the next step below it.
    ///
    /// Exits with 0 if no check fails (warnings do not count), with 1 if one fails, and with 2 if
    /// no node answers.
    #[command(after_help = DOCTOR_EXAMPLES)]
    Doctor(Doctor),
    /// Nodes, backups, and the switches that stop charges.
    #[command(subcommand)]
    Cluster(Cluster),
    /// Your own database as the source of invoices.
    #[command(subcommand)]
    Source(Source),
    /// Leases: the exclusive right to work on an invoice.
    #[command(subcommand)]
    Lease(Lease),
    Events(Events),
    /// The audit log: every change, in a hash chain.
    #[command(subcommand)]
    Audit(Audit),
    /// Bearer tokens, each with a name and roles. These commands work on a file, and call no node.
    #[command(subcommand)]
    Token(Token),
    /// Show your name and your roles, as a node sees them.
    Whoami,
    /// Measure how many leases a second the cluster grants and takes back.
    ///
    /// Each caller acquires and releases the lease on an invoice id of its own in a loop, or a
    /// hundred of them with --mode batch. The ids start with a random prefix, which is printed, and
    /// were never submitted. Only audit records stay behind. The cluster is as busy as under real
    /// work, so other clients become slower. Ctrl-C ends the measurement early and prints its
    /// result.
    ///
    /// The figure is a rough one, from one core of this machine. `make bench` measures over several
    /// rounds, and compares with the disk.
    Bench(Bench),
    /// Print a completion script for a shell.
    #[command(after_help = COMPLETION_EXAMPLES)]
    Completion {
        #[arg(value_enum)]
        shell: Shell,
    },
    /// Write the manual pages of billingctl, billingd, billing-worker and billing-sandbox.
    Manual {
        /// The folder for the pages, such as ~/.local/share/man/man1.
        #[arg(value_name = "DIR")]
        folder: PathBuf,
    },
}
