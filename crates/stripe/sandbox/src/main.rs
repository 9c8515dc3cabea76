//! `billing-sandbox`: reads the flags, starts the provider, prints its address, and ends on Ctrl-C
//! or SIGTERM. The subcommand `verdict` tests a charge job instead.

mod verdict;

use std::fs;
use std::io::{IsTerminal, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, ensure};
use billing_env::{Env, loopback_or_insecure};
use billing_sandbox::{
    CreatePayers, Defect, Faults, Limits, RequiredKey, Sandbox, Settings, Tls, WebhookEndpoint,
};
use clap::{CommandFactory, FromArgMatches, Parser};
use tokio::signal::unix::{SignalKind, signal};
use tracing_subscriber::EnvFilter;

const SECRET_VARIABLE: &str = "BILLING_WEBHOOK_SECRET";

const ABOUT: &str =
    "A payment provider for tests, with the part of Stripe's HTTP API that a charge needs.";

const LONG_ABOUT: &str = "\
A payment provider for tests. It has the part of Stripe's HTTP API that a charge needs (customers, payment methods, \
PaymentIntents, charges, Idempotency-Key), keeps books of every charge, and injects faults on request. No money moves. \
Without --state, all data is lost when the sandbox ends.";

const AFTER_HELP: &str = "\
Examples:
  billing-sandbox                         # at 127.0.0.1:7301, without faults
  billing-sandbox --lose-reply-every 7    # loses the response to every 7th POST
  billing-sandbox --stripe-limits         # 429 above Stripe's rate limits
  billing-sandbox --ignore-keys           # a repeated request charges again
  # Slow, with the same delays in each run:
  billing-sandbox --delay-ms 20..200 --seed 3053
  # HTTPS, and live keys:
  billing-sandbox --tls-cert cert.pem --tls-key key.pem --live
  # Does this job charge twice?
  billing-sandbox verdict -- python3 charge.py

  curl -u sk_test_sandbox: http://127.0.0.1:7301/v1/payment_intents \\
      -H 'Idempotency-Key: inv-1:create' -d amount=1500 -d currency=usd \\
      -d payment_method=pm_card_visa -d confirm=true \\
      -d 'metadata[invoice_id]=inv-1'
  curl http://127.0.0.1:7301/_config/books    # the charges of each invoice
  curl http://127.0.0.1:7301/                 # all requests that it supports

Declined cards: 4000000000000002 (always), ...9995 (insufficient funds), ...0341 (when charged, not when attached).
4000002760003184 needs authentication. pm_usBankAccount succeeds after --processing-ms; pm_usBankAccount_insufficientFunds, \
_accountClosed, _noAccount and _debitNotAuthorized fail after it. These are Stripe's test cards and accounts.
The sandbox adds pm_sandbox_detached (a removed card), _bankTransfer, _sepaDebit, _acssDebit, _paypal, _indianCard and _incorrectZip.";

const DAILY_FLAGS: &[(&str, &str)] = &[
    (
        "billing-sandbox",
        "--listen --state --webhooks-to --delay-ms --lose-reply-every --decline-share \
         --ignore-keys --stripe-limits",
    ),
    (
        "billing-sandbox verdict",
        "--through-billingd --invoice-from --expire-keys --timeout --output",
    ),
];

#[derive(Parser)]
#[command(
    name = "billing-sandbox",
    version = billing_env::VERSION,
    about = ABOUT,
    long_about = LONG_ABOUT,
    after_help = AFTER_HELP
)]
#[command(args_conflicts_with_subcommands = true)]
struct Args {
    #[command(subcommand)]
    command: Option<Command>,
    /// Address to listen on. Port 0 selects a free port and prints it.
    #[arg(
        long,
        env = "BILLING_SANDBOX_LISTEN",
        default_value = "127.0.0.1:7301",
        value_name = "HOST:PORT"
    )]
    listen: String,
    /// Allow plain HTTP on an address that other machines can reach, and for webhooks to them.
    #[arg(long)]
    insecure: bool,
    /// Use HTTPS with this certificate (PEM, followed by any intermediate certificates).
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    tls_cert: Option<PathBuf>,
    /// The certificate's private key (PEM).
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    tls_key: Option<PathBuf>,
    /// Accept live keys (sk_live_..., rk_live_...), too. No real money moves.
    #[arg(long, requires = "tls_cert")]
    live: bool,
    /// Answer only requests with the test key in this file, also under /_config/. For a sandbox
    /// that other machines can reach.
    #[arg(long, value_name = "FILE", conflicts_with = "live")]
    key_file: Option<PathBuf>,
    /// Write the actual address (host:port) to this file once the sandbox listens.
    #[arg(long, value_name = "FILE")]
    port_file: Option<PathBuf>,
    /// Append each new or changed charge to this file, as a line of JSON.
    #[arg(long, value_name = "FILE")]
    books: Option<PathBuf>,
    /// Keep customers and payments in this file, and continue with them at the next start.
    /// Idempotency keys are not kept.
    #[arg(long, value_name = "FILE")]
    state: Option<PathBuf>,
    /// Send webhooks over plain HTTP to this address, such as a worker's --webhook-listen. Signs
    /// them with the variable BILLING_WEBHOOK_SECRET, and repeats each until it is accepted. With
    /// --state, the file STATE.delivered lists the accepted events.
    #[arg(long, value_name = "HOST:PORT")]
    webhooks_to: Option<String>,

    /// How long a bank debit stays `processing`.
    #[arg(long, default_value_t = 2_000, value_name = "MS")]
    processing_ms: u64,
    /// How long search does not find a new PaymentIntent or charge.
    #[arg(long, default_value_t = 0, value_name = "MS")]
    search_lag_ms: u64,
    /// The smallest accepted amount, in minor units; `stripe` for Stripe's own limits (50 for usd,
    /// 30 for gbp, ...).
    #[arg(long, default_value = "1", value_name = "AMOUNT", value_parser = amount_min)]
    amount_min: Limits,
    /// Which unknown customers and payment methods to create when a request names them, so that a
    /// copy of real data can be charged.
    #[arg(long, default_value = "stripe-ids", value_name = "WHICH")]
    create_payers: CreatePayers,
    /// Log level on stderr: error, warn, info, debug or trace. Levels of modules may follow, as in
    /// `info,hyper=debug`.
    #[arg(
        long,
        env = "BILLING_SANDBOX_LOG",
        default_value = "info",
        value_name = "FILTER",
        value_parser = billing_settings::log_filter
    )]
    log: String,

    #[command(flatten)]
    faults: Faults,
    /// Forget idempotency keys after this time.
    // In the help, it stands after `--decline-share`, which has the same order.
    #[arg(long, default_value = "24h", value_name = "TIME", value_parser = humantime::parse_duration, help_heading = "Faults", display_order = 23)]
    key_retention: Duration,
    /// Seed of ids and random faults.
    #[arg(long, value_name = "N", help_heading = "Faults")]
    seed: Option<u64>,
    /// Break a promise that Stripe keeps, to see `billing-worker check-provider` fail.
    #[arg(long, value_name = "NAME", help_heading = "Faults")]
    defect: Option<Defect>,
}

#[derive(clap::Subcommand)]
enum Command {
    Verdict(verdict::Args),
}

fn amount_min(text: &str) -> Result<Limits, String> {
    if text == "stripe" {
        return Ok(Limits::Stripe);
    }
    text.parse()
        .map(Limits::AtLeast)
        .map_err(|_| format!("`{text}` is neither a number of minor units nor `stripe`"))
}

fn required_key(args: &Args) -> anyhow::Result<Option<RequiredKey>> {
    let Some(path) = &args.key_file else {
        return Ok(None);
    };
    let text = billing_env::read_small_text(path)
        .with_context(|| format!("cannot read {}", path.display()))?;
    let key = RequiredKey::new(text.trim())
        .with_context(|| format!("{} holds no test key (sk_test_...)", path.display()))?;
    Ok(Some(key))
}

fn tls(args: &Args) -> anyhow::Result<Option<Tls>> {
    let (Some(certificate), Some(key)) = (&args.tls_cert, &args.tls_key) else {
        return Ok(None);
    };
    let read = |path: &PathBuf| {
        billing_env::read_small_file(path)
            .with_context(|| format!("cannot read {}", path.display()))
    };
    let tls = Tls::from_pem(&read(certificate)?, &read(key)?).with_context(|| {
        format!(
            "cannot use {} and {} for TLS",
            certificate.display(),
            key.display()
        )
    })?;
    Ok(Some(tls))
}

fn webhook_endpoint(args: &Args) -> anyhow::Result<Option<WebhookEndpoint>> {
    let Some(address) = &args.webhooks_to else {
        return Ok(None);
    };
    let has_port = address
        .parse::<http::uri::Authority>()
        .is_ok_and(|authority| authority.port().is_some());
    ensure!(
        has_port,
        "--webhooks-to needs HOST:PORT, such as 127.0.0.1:7401"
    );
    ensure!(
        loopback_or_insecure(address, args.insecure).is_ok(),
        "--webhooks-to {address} would send events in plain text to another machine: name 127.0.0.1, or pass --insecure"
    );
    let secret = std::env::var(SECRET_VARIABLE).unwrap_or_default();
    let secret = secret.trim();
    ensure!(
        !secret.is_empty(),
        "--webhooks-to needs a signing secret: set {SECRET_VARIABLE}=whsec_..."
    );
    Ok(Some(WebhookEndpoint::new(address, secret)))
}

fn settings(args: &Args) -> anyhow::Result<Settings> {
    Ok(Settings {
        faults: args.faults.clone(),
        defect: args.defect,
        key_retention: args.key_retention,
        processing: Duration::from_millis(args.processing_ms),
        search_lag: Duration::from_millis(args.search_lag_ms),
        amount_limits: args.amount_min,
        seed: args.seed.unwrap_or_else(|| Env::real().random.next_u64()),
        journal: args.books.clone(),
        state_file: args.state.clone(),
        tls: tls(args)?,
        live: args.live,
        required_key: required_key(args)?,
        create_payers: args.create_payers,
    })
}

fn main() -> ExitCode {
    let matches = billing_settings::with_short_help(Args::command(), DAILY_FLAGS).get_matches();
    let args = Args::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    let result = match &args.command {
        Some(Command::Verdict(args)) => verdict::run(args),
        None => start(args).map(|()| ExitCode::SUCCESS),
    };
    match result {
        Ok(code) => code,
        Err(error) => {
            eprintln!("billing-sandbox: {error:#}");
            ExitCode::from(2)
        }
    }
}

fn start(args: Args) -> anyhow::Result<()> {
    let filter = EnvFilter::try_new(&args.log).context("--log is not a valid filter")?;
    let log = tracing_subscriber::fmt().with_env_filter(filter);
    log.with_ansi(std::io::stderr().is_terminal())
        .with_writer(std::io::stderr)
        .init();
    let protected = args.insecure || args.tls_cert.is_some();
    loopback_or_insecure(&args.listen, protected).map_err(anyhow::Error::msg)?;
    // One thread is enough: every request locks the same state.
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?
        .block_on(run(args))
}

async fn run(args: Args) -> anyhow::Result<()> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let settings = settings(&args)?;
    let endpoint = webhook_endpoint(&args)?;
    let scheme = if settings.tls.is_some() {
        "https"
    } else {
        "http"
    };
    tracing::info!(seed = settings.seed, faults = ?settings.faults, "behaviour");
    let sandbox = Sandbox::start(Env::real(), settings, &args.listen).await?;
    if let Some(endpoint) = endpoint {
        let sender = sandbox
            .sandbox_handle()
            .webhook_sender(endpoint)
            .context("cannot open the list of delivered webhooks beside --state")?;
        tokio::spawn(sender.run());
    }
    let address = sandbox.local_addr();
    writeln!(std::io::stdout(), "listening on {scheme}://{address}")?;
    if let Some(path) = &args.port_file {
        write_atomically(path, &address.to_string())
            .with_context(|| format!("cannot write {}", path.display()))?;
    }
    tokio::select! {
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
    let totals = sandbox.sandbox_handle().books()["totals"].to_string();
    sandbox.stop().await;
    tracing::info!(%totals, "ended");
    Ok(())
}

/// Renames a complete file into place, so that a reader never sees half of it.
fn write_atomically(path: &PathBuf, text: &str) -> std::io::Result<()> {
    let mut temporary = path.clone().into_os_string();
    temporary.push(".tmp");
    fs::write(&temporary, text)?;
    fs::rename(&temporary, path)
}
