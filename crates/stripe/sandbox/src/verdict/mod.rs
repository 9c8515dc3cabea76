//! `billing-sandbox verdict`: runs a charge job under faults, and reports the invoices that it
//! charged twice. See docs/stripe/reference/verdict.md.

mod billingd;
mod evidence;
mod job;
mod proxy;
mod report;
mod trial;

use std::ffi::OsString;
use std::io::{self, Write};
use std::process::ExitCode;
use std::time::Duration;

use evidence::InvoiceField;
use trial::Trial;

const AFTER_HELP: &str = "\
The job needs at least four open invoices. It will mark them as paid, so give it a copy of your database.

Stripe's libraries do not read the sandbox's address by themselves. Add one line to the job:
  Python  stripe.api_base = os.environ['STRIPE_API_BASE']
  Node    new Stripe(key, {host: '127.0.0.1',
              port: process.env.STRIPE_API_PORT, protocol: 'http'})
The key is in STRIPE_API_KEY and STRIPE_SECRET_KEY.

Exit codes: 0 no invoice was charged twice; 1 an invoice was charged twice; 2 no verdict.";

/// Test whether your charge job charges an invoice twice.
///
/// Runs COMMAND again and again against a private sandbox. Kills it after a charge, loses replies,
/// answers slowly, and lets two runs overlap.
#[derive(clap::Args)]
#[command(after_help = AFTER_HELP)]
#[group(skip)]
pub struct Args {
    /// Put billingd between the job and the sandbox. Injects the faults on both sides of its
    /// worker, kills the worker, and implies --expire-keys. Runs `billingctl dev`.
    #[arg(long)]
    through_billingd: bool,
    /// The worker's setting of this name: the job's own metadata key for its invoices, such as
    /// order_id [default: the key of --invoice-from metadata.KEY].
    #[arg(long, value_name = "KEY", requires = "through_billingd")]
    invoice_metadata_key: Option<String>,
    /// The worker's setting of this name: several metadata keys that together name an invoice, such
    /// as invoice_id,installment_id. They are also the default of --invoice-from.
    #[arg(
        long,
        value_name = "KEY,KEY",
        value_delimiter = ',',
        requires = "through_billingd",
        conflicts_with = "invoice_metadata_key"
    )]
    invoice_metadata_keys: Vec<String>,
    /// The fields of a payment that identify its invoice: metadata.KEY, description, customer,
    /// amount [default: metadata.invoice_id, or a similar key].
    #[arg(long, value_name = "FIELD,...", value_delimiter = ',')]
    invoice_from: Vec<InvoiceField>,
    /// Forget all idempotency keys after the kill, as if the next run began a day later.
    #[arg(long)]
    expire_keys: bool,
    /// Accept a job that never asks about a charge whose reply it missed, because an operator or a
    /// webhook resolves such invoices.
    #[arg(long)]
    allow_unresolved: bool,
    /// How long the slow reply waits before the overlapping run starts.
    #[arg(long, default_value = "2s", value_name = "TIME", value_parser = humantime::parse_duration)]
    slow: Duration,
    /// How long the slow reply then waits for the overlapping run to end. It must be longer than
    /// the job needs to start.
    #[arg(long, default_value = "30s", value_name = "TIME", value_parser = humantime::parse_duration)]
    overlap: Duration,
    /// How long to keep restarting the job after a fault. It must be longer than the job's locks
    /// last.
    #[arg(long, default_value = "1m", value_name = "TIME", value_parser = humantime::parse_duration)]
    patience: Duration,
    /// How long to wait for a run to end.
    #[arg(long, default_value = "2m", value_name = "TIME", value_parser = humantime::parse_duration)]
    timeout: Duration,
    /// How long search does not find a new payment. Lists find it at once.
    #[arg(long, default_value = "1m", value_name = "TIME", value_parser = humantime::parse_duration)]
    search_lag: Duration,
    /// Format of the verdict on stdout. The job's own output goes to stderr.
    #[arg(short, long, default_value = "text", value_name = "FORMAT")]
    output: Format,
    /// The job: a command that charges the open invoices and then ends. It must take Stripe's
    /// address and key from STRIPE_API_BASE and STRIPE_API_KEY. It will mark invoices as paid, so
    /// give it a copy of your database.
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

impl Args {
    /// The worker's flag and value for the keys that it reads beside `invoice_id`.
    fn worker_metadata_flag(&self) -> Option<(&'static str, String)> {
        if !self.invoice_metadata_keys.is_empty() {
            return Some((
                "--invoice-metadata-keys",
                self.invoice_metadata_keys.join(","),
            ));
        }
        match (&self.invoice_metadata_key, self.invoice_from.as_slice()) {
            (Some(key), _) | (None, [InvoiceField::Metadata(key)]) if key != "invoice_id" => {
                Some(("--invoice-metadata-key", key.clone()))
            }
            _ => None,
        }
    }

    /// The fields of a payment that identify its invoice. Empty: `invoice_id`, or a similar key.
    fn invoice_fields(&self) -> Vec<InvoiceField> {
        if !self.invoice_from.is_empty() {
            return self.invoice_from.clone();
        }
        let keys = self.invoice_metadata_keys.iter().cloned();
        keys.map(InvoiceField::Metadata).collect()
    }

    fn expires_keys(&self) -> bool {
        self.expire_keys || self.through_billingd
    }
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Format {
    Text,
    Json,
}

/// Tests the job, prints the verdict, and returns its exit code. Refuses a command that contains a
/// live key.
pub fn run(args: &Args) -> anyhow::Result<ExitCode> {
    anyhow::ensure!(
        !args.command.iter().any(|word| job::has_live_key(word)),
        "the command contains a live key, and was not started: let the job read STRIPE_API_KEY"
    );
    let report = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?
        .block_on(Trial::conduct(args))?;
    let text = match args.output {
        Format::Text => report.to_string(),
        Format::Json => serde_json::to_string_pretty(&report)?,
    };
    match writeln!(io::stdout(), "{text}") {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error.into()),
        Ok(()) | Err(_) => Ok(report.exit_code()),
    }
}
