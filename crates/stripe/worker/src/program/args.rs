//! The flags and environment variables of `billing-worker`. The provider's key is never a flag:
//! other users of the machine can read a process's arguments.
//!
//! A flag with a variable is also a key of the `--config` file. A flag that confirms a risk or ends
//! one run must have no variable, so that only the command line can give it.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, anyhow, bail};
use billing_client::{Client, ClientBuilder};
use billing_env::loopback_or_insecure;
use billing_gate::{
    Api, Endpoint, GateConfig, LookSettings, MetadataKey, MetadataKeys, Payer, Payers, Profile,
    SHIPPED, SecretKey,
};
use billing_sheets::{Encoding, Mapping, Options};
use billing_tls::{ClientFlags, ClientVariables};
use billing_types::LedgerId;

use super::api::ApiArgs;
use super::http::HttpArgs;
use super::secret_files;
use super::source_args::SourceArgs;
use super::webhook_args::WebhookArgs;
use crate::payers::PayersFile;
use crate::run::RunOptions;
use crate::worker::Config;

/// The value of `--payers` that names no file.
pub const PAYERS_AT_PROVIDER: &str = "stripe";

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Addresses of some or all nodes of the cluster, separated by commas.
    #[arg(
        long,
        env = "BILLING_WORKER_ENDPOINTS",
        value_delimiter = ',',
        value_name = "HOST:PORT,...",
        default_value = "127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103"
    )]
    pub endpoints: Vec<String>,
    /// Work only in the ledger with this id. The worker waits for it at its start, and exits if the
    /// nodes start another ledger later.
    #[arg(long, env = "BILLING_WORKER_LEDGER_ID", value_name = "NAME", value_parser = |name: &str| LedgerId::new(name))]
    pub ledger_id: Option<LedgerId>,
    /// The worker's name, for operators and other workers [default: worker-<pid>].
    #[arg(long, env = "BILLING_WORKER_HOLDER", value_name = "NAME")]
    holder: Option<String>,
    /// How long the worker's leases stand after its last keep-alive: 1s to 5m.
    #[arg(long, env = "BILLING_WORKER_SESSION_TTL", default_value = "10s", value_name = "TIME", value_parser = humantime::parse_duration)]
    session_ttl: Duration,
    /// The most concurrent charges. The worker begins fewer if they use up the provider's rate limit.
    #[arg(
        long,
        env = "BILLING_WORKER_CONCURRENCY",
        default_value_t = 64,
        value_name = "N"
    )]
    concurrency: u16,
    /// Exit when no submitted invoice is due, has an unknown outcome, or is leased by another
    /// worker.
    #[arg(long)]
    until_empty: bool,
    /// Charge only for calls of the HTTP API. Due invoices and scheduled retries wait.
    #[arg(long, conflicts_with_all = ["until_empty", "limit"])]
    calls_only: bool,
    /// Try a declined invoice again when its row, the payers file or the customer's default at the
    /// provider names another payment method, for 30 days after the decline. Covers only the
    /// declines of workers with this setting, so give it to all.
    #[arg(long, env = "BILLING_WORKER_RETRY_NEW_METHOD")]
    retry_new_method: bool,
    /// With --until-empty: wait for invoices that become due within this time, and as long for a
    /// cluster or a provider that does not answer.
    #[arg(long, env = "BILLING_WORKER_PATIENCE", default_value = "10m", value_name = "TIME", value_parser = humantime::parse_duration)]
    patience: Duration,
    /// After a signal: how long the charges that have begun may take to finish. The next worker
    /// continues the slower ones.
    #[arg(long, env = "BILLING_WORKER_GRACE", default_value = "5s", value_name = "TIME", value_parser = humantime::parse_duration)]
    grace: Duration,
    /// Log level on stderr: error, warn, info, debug or trace. Levels of modules may follow, as in
    /// `info,hyper=debug`.
    #[arg(
        long,
        env = "BILLING_WORKER_LOG",
        default_value = "info",
        value_name = "FILTER",
        value_parser = billing_settings::log_filter
    )]
    pub log: String,
    /// Send traces to this OpenTelemetry collector over gRPC, such as http://127.0.0.1:4317.
    #[arg(long, value_name = "URL", env = "BILLING_WORKER_OTLP_ENDPOINT")]
    pub otlp_endpoint: Option<String>,

    #[command(flatten)]
    pub provider: ProviderArgs,

    #[command(flatten)]
    credentials: ClientFlags<Variables>,

    #[command(flatten)]
    pub source: SourceArgs,

    #[command(flatten)]
    webhooks: WebhookArgs,

    #[command(flatten)]
    pub http: HttpArgs,

    #[command(flatten)]
    pub api: ApiArgs,
}

// The flags for the provider and the payers.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Provider")]
pub struct ProviderArgs {
    /// Profile of the payment provider. Built in: stripe (PaymentIntents) and stripe-charges
    /// (idempotency keys only).
    #[arg(
        long,
        env = "BILLING_WORKER_PROVIDER",
        default_value = "stripe",
        value_name = "NAME"
    )]
    provider: String,
    /// The provider's URL, such as https://api.stripe.com. The default is billing-sandbox on this
    /// machine.
    #[arg(
        long,
        env = "BILLING_WORKER_PROVIDER_URL",
        default_value = "http://127.0.0.1:7301",
        value_name = "URL"
    )]
    provider_url: String,
    /// Allow plain HTTP to a provider on another machine, and for webhooks and API calls from other
    /// machines. Without tokens, let every user of this machine call the API.
    #[arg(long)]
    pub insecure: bool,
    /// Trust the certificates in this PEM file instead of the public CAs.
    #[arg(long, env = "BILLING_WORKER_PROVIDER_CA", value_name = "FILE")]
    provider_ca: Option<PathBuf>,
    /// Charge real money. A live key needs it, a test key refuses it, and the URL must be https.
    #[arg(long)]
    live: bool,
    /// Exit after charging N invoices. If fewer are due, the worker waits for more, unless you pass
    /// --until-empty.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    limit: Option<u64>,
    /// The most requests per second to the provider. The limit for each operation changes in
    /// proportion. Workers on one account share its limit by themselves [default: from the
    /// provider's profile; no limit over plain HTTP].
    #[arg(
        long,
        env = "BILLING_WORKER_RATE",
        value_name = "N",
        value_parser = clap::value_parser!(u32).range(1..)
    )]
    rate: Option<u32>,
    /// Do not ask the provider whether an invoice was already paid outside this ledger: by hand, or
    /// through another ledger on the same account.
    #[arg(long)]
    skip_earlier_payments: bool,
    /// Do not use Stripe's search before a charge. The worker then misses a payment of the invoice
    /// by a guest or by another customer.
    #[arg(long)]
    skip_search: bool,
    /// Do not look for payments through Stripe's older Charges API before a charge. Safe if no
    /// program of yours has called POST /v1/charges in the last year.
    #[arg(long)]
    skip_charges_api: bool,
    /// One more key of Stripe's metadata that names the invoice, such as order_id. invoice_id is
    /// read first. Give all workers, reconcile and recover the same key.
    #[arg(long, env = "BILLING_WORKER_INVOICE_METADATA_KEY", value_name = "KEY")]
    invoice_metadata_key: Option<MetadataKey>,
    /// Several keys of Stripe's metadata that together name an invoice, such as
    /// invoice_id,installment_id. Put first the key that has named it so far. Give all workers,
    /// reconcile and recover the same keys.
    #[arg(
        long,
        env = "BILLING_WORKER_INVOICE_METADATA_KEYS",
        value_name = "KEY,KEY",
        conflicts_with = "invoice_metadata_key"
    )]
    invoice_metadata_keys: Option<MetadataKeys>,
    /// File with the provider's secret key. The worker reads it again when it changes [default: the
    /// variable BILLING_PROVIDER_KEY].
    #[arg(long, env = "BILLING_WORKER_PROVIDER_KEY_FILE", value_name = "FILE")]
    provider_key_file: Option<PathBuf>,
    /// Name of the provider account in the ledger. All workers that charge through the same account
    /// must use the same name.
    #[arg(
        long,
        env = "BILLING_WORKER_ACCOUNT",
        default_value = "default",
        value_name = "NAME"
    )]
    account: String,
    /// TOML file with provider profiles, instead of the built-in ones.
    #[arg(long, env = "BILLING_WORKER_PROFILES", value_name = "FILE")]
    profiles: Option<PathBuf>,
    /// How each customer pays: a CSV file with the columns
    /// customer_id,provider_customer,payment_method.
    ///
    /// The worker reads it again when it changes.
    /// If payment_method is empty, the customer's default method at the provider is charged. The
    /// word `stripe` instead of a file means that the ledger's customer ids are Stripe's, and all
    /// customers pay with their default method.
    #[arg(
        long,
        env = "BILLING_WORKER_PAYERS",
        value_name = "FILE|stripe",
        conflicts_with = "payment_method"
    )]
    payers: Option<PathBuf>,
    #[command(flatten)]
    payers_sheet: PayersSheet,
    /// Without --payers: the test card of all customers. With --live it is never sent: the worker
    /// holds those invoices back.
    #[arg(
        long,
        env = "BILLING_WORKER_PAYMENT_METHOD",
        default_value = "pm_card_visa",
        value_name = "ID"
    )]
    payment_method: String,
}

// The flags that say how to read the payers file.
#[derive(Debug, clap::Args)]
struct PayersSheet {
    /// The payers file's headings, such as 'customer_id=Name,provider_customer=Stripe ID'. Nothing
    /// after the = means that the file has no such column.
    #[arg(
        long,
        env = "BILLING_WORKER_PAYERS_COLUMNS",
        value_name = "COLUMN=HEADING,...",
        requires = "payers"
    )]
    payers_columns: Option<Mapping>,
    /// The encoding of a payers file without a byte order mark, such as windows-1252. Default:
    /// UTF-8.
    #[arg(
        long,
        env = "BILLING_WORKER_PAYERS_ENCODING",
        value_name = "NAME",
        requires = "payers"
    )]
    payers_encoding: Option<Encoding>,
    /// The sheet to read, if the payers file is a workbook with several.
    #[arg(
        long,
        env = "BILLING_WORKER_PAYERS_SHEET",
        value_name = "NAME",
        requires = "payers"
    )]
    payers_sheet: Option<String>,
}

impl PayersSheet {
    fn options(&self) -> Options {
        Options {
            columns: self.payers_columns.clone().unwrap_or_default(),
            encoding: self.payers_encoding,
            sheet: self.payers_sheet.clone(),
            flag_prefix: "payers-",
        }
    }
}

/// The environment variables of the flags for TLS and identity.
#[derive(Clone, Debug)]
pub struct Variables;

impl ClientVariables for Variables {
    const CACERT: &str = "BILLING_WORKER_CACERT";
    const CERT: &str = "BILLING_WORKER_CERT";
    const KEY: &str = "BILLING_WORKER_KEY";
    const TOKEN_FILE: &str = "BILLING_WORKER_TOKEN_FILE";
}

impl Args {
    /// Builds the worker's configuration from the flags. Reads the files and the secrets that they
    /// name.
    pub fn config(&self) -> anyhow::Result<Config> {
        let source = self.source.options()?;
        let of_source = source.as_ref().and_then(|source| source.config.payers());
        let (payers, payers_file) = self.provider.payers(of_source)?;
        let key_file = self.provider.provider_key_file.as_deref();
        Ok(Config {
            looks: self.provider.looks(),
            gate: self.provider.gate(payers)?,
            cluster: self.cluster()?,
            run: self.run_options(),
            key_file: secret_files::to_follow("--provider-key-file", key_file),
            payers_file,
            source,
            webhooks: self.webhooks.options(self.provider.insecure)?,
            api: self.api.is_on(),
            ledger_id: self.ledger_id.clone(),
            calls_only: self.calls_only,
            only_invoice: None,
            retry_new_method: self.retry_new_method,
        })
    }

    /// Returns the builder of a client for the cluster, with the credentials of the flags.
    pub fn cluster(&self) -> anyhow::Result<ClientBuilder> {
        let mut builder = Client::builder().endpoints(self.endpoints.iter().cloned());
        if self.otlp_endpoint.is_some() {
            builder = builder.trace_parent(billing_observe::traces::trace_parent);
        }
        Ok(builder.credentials(self.credentials.load()?))
    }

    /// The worker's name in leases and traces: `--holder`, or else `worker-<pid>`.
    pub fn holder(&self) -> String {
        self.holder
            .clone()
            .unwrap_or_else(|| format!("worker-{}", std::process::id()))
    }

    fn run_options(&self) -> RunOptions {
        RunOptions {
            holder: self.holder(),
            session_ttl: self.session_ttl,
            concurrency: self.concurrency.into(),
            until_empty: self.until_empty,
            patience: self.patience,
            grace: self.grace,
            limit: self.provider.limit,
        }
    }
}

impl ProviderArgs {
    fn payers(&self, of_source: Option<&Path>) -> anyhow::Result<(Payers, Option<PayersFile>)> {
        Ok(match self.payers.as_deref().or(of_source) {
            Some(path) if path.as_os_str() == PAYERS_AT_PROVIDER => (Payers::AtProvider, None),
            Some(path) => {
                let file = PayersFile::new(path, self.payers_sheet.options());
                let payers = file.read().map_err(|error| {
                    anyhow!("{error:#}\n--payers names this file, or BILLING_WORKER_PAYERS in the service's worker.env, or `payers` in the file of --source")
                })?;
                (payers, Some(file))
            }
            None => (self.same_payer_for_all(), None),
        })
    }

    /// Where the gate searches for earlier payments of an invoice.
    pub fn looks(&self) -> LookSettings {
        let mut looks = LookSettings::default();
        looks.invoice_key.clone_from(&self.invoice_metadata_key);
        if let Some(keys) = &self.invoice_metadata_keys {
            looks.invoice_key.clone_from(&keys.invoice);
            looks.instalment_keys.clone_from(&keys.instalment);
        }
        looks.skip_search = self.skip_search;
        looks.read_newest_payments = true;
        looks.skip_charges_api = self.skip_charges_api;
        looks
    }

    /// Returns the gate's settings for a command that matches payments with invoices. It reads the
    /// payers for their Stripe customer ids, and goes on without them if that fails.
    pub fn comparing_gate(&self, payers_of_source: Option<&Path>) -> anyhow::Result<GateConfig> {
        match self.payers(payers_of_source) {
            Ok((payers, _)) => self.gate(payers),
            Err(error) => {
                tracing::warn!("going on without the payers: {error:#}");
                self.reading_gate()
            }
        }
    }

    /// Returns the gate's settings for a command that charges no customer, and so needs no payers.
    pub fn reading_gate(&self) -> anyhow::Result<GateConfig> {
        self.gate(self.same_payer_for_all())
    }

    fn same_payer_for_all(&self) -> Payers {
        Payers::Everyone(Payer {
            provider_customer: None,
            payment_method: self.payment_method.clone(),
        })
    }

    fn gate(&self, payers: Payers) -> anyhow::Result<GateConfig> {
        let table = match &self.profiles {
            None => SHIPPED.to_owned(),
            Some(path) => billing_env::read_small_text(path)
                .with_context(|| format!("cannot read profiles {}", path.display()))?,
        };
        let profile = Profile::named(&self.provider, &table)?;
        Ok(GateConfig {
            endpoint: self.endpoint()?,
            authority: self.provider_ca.clone(),
            account: self.account.clone(),
            key: self.key(&profile)?,
            live: self.live,
            rate: self.rate.map(f64::from),
            look_for_earlier_payments: !self.skip_earlier_payments,
            payers,
            provider: self.provider.clone(),
            profile,
        })
    }

    fn key(&self, profile: &Profile) -> anyhow::Result<SecretKey> {
        let (text, source) = match &self.provider_key_file {
            Some(path) => (SecretKey::read(path)?, path.display().to_string()),
            None => match std::env::var("BILLING_PROVIDER_KEY") {
                Ok(text) => (text, "BILLING_PROVIDER_KEY".to_owned()),
                Err(_) => bail!(
                    "no provider key: set BILLING_PROVIDER_KEY (the sandbox accepts any sk_test_...) or pass --provider-key-file"
                ),
            },
        };
        let key = match profile.api {
            Api::KeyedHttp => SecretKey::of_any_provider(&text),
            Api::PaymentIntents | Api::Charges | Api::None => SecretKey::new(&text),
        };
        key.with_context(|| format!("the key from {source}"))
    }

    /// Refuses to send the key in plain text over a network, unless the operator passed
    /// `--insecure`.
    fn endpoint(&self) -> anyhow::Result<Endpoint> {
        let url = &self.provider_url;
        let endpoint: Endpoint = url.parse().context("--provider-url")?;
        if !endpoint.tls && loopback_or_insecure(&endpoint.address(), self.insecure).is_err() {
            bail!(
                "--provider-url {url} is on another machine, and the key would be sent in plain text: use https://, or pass --insecure if you trust the network"
            );
        }
        Ok(endpoint)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args(words: &[&str]) -> Args {
        let command = billing_settings::command::<Args>().no_binary_name(true);
        let matches = command.try_get_matches_from(words).expect("flags");
        clap::FromArgMatches::from_arg_matches(&matches).expect("flags")
    }

    #[test]
    fn endpoints_are_separated_by_commas() {
        assert_eq!(args(&["--endpoints", "a:1,b:2"]).endpoints, ["a:1", "b:2"]);
    }

    #[test]
    fn plain_http_to_another_machine_needs_insecure() {
        let endpoint = |words: &[&str]| {
            args(words)
                .provider
                .endpoint()
                .map(|endpoint| endpoint.address())
                .map_err(|error| error.to_string())
        };
        for (words, address) in [
            (
                &["--provider-url", "http://127.0.0.1:9/"][..],
                "127.0.0.1:9",
            ),
            (
                &["--provider-url", "https://api.stripe.com"],
                "api.stripe.com:443",
            ),
            (
                &["--provider-url", "http://pay.example:80", "--insecure"],
                "pay.example:80",
            ),
        ] {
            assert_eq!(endpoint(words), Ok(address.to_owned()));
        }
        for wrong in ["http://pay.example:80", "127.0.0.1:9", "api.stripe.com"] {
            assert!(endpoint(&["--provider-url", wrong]).is_err(), "{wrong}");
        }
    }
}
