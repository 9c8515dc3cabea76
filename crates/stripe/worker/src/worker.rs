//! Puts a whole worker together: client, gate (the payment provider's adapter), charge run, payers
//! file, source (the user's table of invoices) and webhooks. Runs on the caller's runtime, and
//! reads no flag and no terminal.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use billing_client::{Client, ClientBuilder};
use billing_env::{Env, Listener};
use billing_gate::{
    EventRecorder, Gate, GateConfig, LookSettings, Payers, RowPayers, WebhookSecrets,
};
use billing_types::{InvoiceId, LedgerId};
use tokio::task::JoinSet;

use crate::admission::wait_for_ledger;
use crate::api::{Api, CallQueue};
use crate::charger::{Charger, PAYERS_ADVICE};
use crate::check::ChargeCheck;
use crate::key_proof::warn_of_test_key;
use crate::payers::PayersFile;
use crate::run::{Ending, Run, RunOptions};
use crate::secrets::{KeyFollower, SecretsHealth, follow_webhook_secrets};
use crate::source::start::{SourceOpener, SourceSlot, StartedSource};
use crate::source::{Health, SourceOptions};
use crate::stop::{StopSignal, Stopper};
use crate::sums::RunSums;
use crate::tally::Tally;
use crate::webhooks::serve_webhooks;

/// After a stop signal and `grace`, how long the worker may take for its last results, its session
/// and the webhooks that have arrived. Each of these is safe to give up.
const WRAP_UP: Duration = Duration::from_secs(3);

/// All that a worker needs to know.
pub struct Config {
    /// How to reach the cluster. The worker sets the builder's [`Env`].
    pub cluster: ClientBuilder,
    pub gate: GateConfig,
    /// How the gate finds payments that were made outside this ledger.
    pub looks: LookSettings,
    pub run: RunOptions,
    /// The file from which `gate.key` was read. The worker reads it again when it changes.
    pub key_file: Option<PathBuf>,
    /// The file from which `gate.payers` was read. The worker reads it again when it changes.
    pub payers_file: Option<PayersFile>,
    pub source: Option<SourceOptions>,
    pub webhooks: Option<WebhookOptions>,
    /// Answer the calls of [`Handle::api`].
    pub api: bool,
    /// The only ledger in which the worker may work. `None`: any.
    pub ledger_id: Option<LedgerId>,
    /// Claim no due invoice. The worker then charges only for calls.
    pub calls_only: bool,
    /// Charge only this invoice, and then end. `None`: any due invoice.
    pub only_invoice: Option<InvoiceId>,
    /// Try a declined invoice again when its row, the payers or the provider's default names
    /// another payment method.
    pub retry_new_method: bool,
}

impl Config {
    /// Returns the configuration of a worker that only charges the submitted invoices.
    pub fn new(cluster: ClientBuilder, gate: GateConfig, run: RunOptions) -> Config {
        Config {
            cluster,
            gate,
            looks: LookSettings::default(),
            run,
            key_file: None,
            payers_file: None,
            source: None,
            webhooks: None,
            api: false,
            ledger_id: None,
            calls_only: false,
            only_invoice: None,
            retry_new_method: false,
        }
    }
}

/// Where the worker receives the provider's events.
#[derive(Clone, Debug)]
pub struct WebhookOptions {
    /// `HOST:PORT` for plain HTTP. The caller decides whether other machines may reach it.
    pub listen: String,
    pub secrets: WebhookSecrets,
    /// The file from which `secrets` was read. The worker reads it again when it changes.
    pub secrets_file: Option<PathBuf>,
}

impl WebhookOptions {
    pub fn new(listen: impl Into<String>, secrets: WebhookSecrets) -> WebhookOptions {
        WebhookOptions {
            listen: listen.into(),
            secrets,
            secrets_file: None,
        }
    }
}

/// Runs a worker until its work, its limit or `shutdown` ends it. Dropping the future stops all of
/// its tasks, and charges that have begun stay in doubt.
///
/// The worker takes time, random numbers and its connections to cluster and provider from `env`.
/// The database drivers use their own sockets and threads. The future is not `Send`: await it in
/// `block_on` or on a `LocalSet`. To watch the worker, take the steps of [`Worker`] yourself.
pub async fn start(config: Config, env: Env, mut shutdown: StopSignal) -> Result<Ending> {
    let worker = Worker::new(config, env)?;
    let worker = tokio::select! {
        biased;
        () = shutdown.received() => return Ok(Ending::Stopped),
        worker = worker.open() => worker?,
    };
    worker.run(shutdown).await
}

/// The parts of a worker that any thread may use while it runs. Cheap to clone.
#[derive(Clone)]
pub struct Handle {
    pub client: Client,
    pub gate: Arc<Gate>,
    pub tally: Arc<Tally>,
    pub sums: Arc<RunSums>,
    pub secrets: Arc<SecretsHealth>,
    /// `None`: the worker has no source.
    pub source: Option<Arc<Health>>,
    /// `None`: the configuration does not ask for it.
    pub api: Option<Api>,
}

/// A worker with a valid configuration. It has connected to nothing yet.
pub struct Worker {
    handle: Handle,
    options: RunOptions,
    /// The configuration names each customer's payment method, not one for all.
    has_payers: bool,
    /// As [`Charger::lacks_payers`].
    lacks_payers: bool,
    key_file: Option<PathBuf>,
    payers_file: Option<PayersFile>,
    source: Option<SourceOptions>,
    webhooks: Option<WebhookOptions>,
    calls: Option<CallQueue>,
    ledger_id: Option<LedgerId>,
    calls_only: bool,
    only_invoice: Option<InvoiceId>,
    retry_new_method: bool,
}

impl Worker {
    /// Checks the configuration, and builds the gate and the client. Connects to nothing.
    ///
    /// A live worker never uses one payment method for all customers. That is a test card, or the
    /// card of one customer, who would pay the invoices of all others. Its gate gets no payers.
    pub fn new(mut config: Config, env: Env) -> Result<Worker> {
        let has_payers = !matches!(config.gate.payers, Payers::Everyone(_));
        let lacks_payers = config.gate.live && !has_payers && sends_payment_method(&config.gate);
        if lacks_payers {
            config.gate.payers = Payers::Listed(BTreeMap::new());
        }
        let mut gate = Gate::with_looks(env.clone(), config.gate, config.looks)?;
        if config.retry_new_method {
            gate = gate.retrying_new_methods();
        }
        let gate = Arc::new(gate);
        let client = config.cluster.env(env).build()?;
        ensure!(
            config.run.concurrency > 0,
            "--concurrency must be 1 or more"
        );
        ensure!(
            config.webhooks.is_none() || gate.webhook_sender().is_some(),
            "--webhook-listen reads Stripe's events, and --provider names another API"
        );
        ensure!(
            !config.api || gate.takes_orders(),
            "--api-listen needs Stripe's PaymentIntents, and --provider names another API"
        );
        let (api, calls) = config
            .api
            .then(|| Api::new(client.env().clock.clone()))
            .unzip();
        Ok(Worker {
            calls,
            handle: Handle {
                api,
                client,
                gate,
                tally: Arc::default(),
                sums: Arc::default(),
                secrets: Arc::default(),
                source: config.source.as_ref().map(|_| Arc::default()),
            },
            options: config.run,
            has_payers,
            lacks_payers,
            key_file: config.key_file,
            payers_file: config.payers_file,
            source: config.source,
            webhooks: config.webhooks,
            ledger_id: config.ledger_id,
            calls_only: config.calls_only,
            only_invoice: config.only_invoice,
            retry_new_method: config.retry_new_method,
        })
    }

    /// Returns the parts of the worker that other threads may use while it runs.
    pub fn handle(&self) -> Handle {
        self.handle.clone()
    }

    /// Waits for the ledger that the configuration names, opens the database, and binds the port
    /// for webhooks. If the mapping from rows to invoices is new, it reads all due rows, and asks
    /// the operator to confirm their totals. With [`SourceOptions::confirm_later`], it leaves both
    /// to the run if the database is away.
    ///
    /// Fails if the source, the API or the webhooks need a token that the worker lacks. Submits and
    /// charges nothing, so it is safe to cancel.
    pub async fn open(mut self) -> Result<OpenWorker> {
        let Handle { client, gate, .. } = &self.handle;
        if let Some(expected) = &self.ledger_id {
            let patience = self.options.until_empty.then_some(self.options.patience);
            wait_for_ledger(client, expected, patience).await?;
        }
        let mut source = None;
        if let Some((options, health)) = self.source.take().zip(self.handle.source.clone()) {
            let opener = SourceOpener {
                client: client.clone(),
                gate: gate.clone(),
                run: self.options.clone(),
                ledger_id: self.ledger_id.clone(),
                has_payers: self.has_payers,
                health,
                only_row: self.only_invoice.clone(),
                has_callers: self.calls.is_some() || self.webhooks.is_some(),
            };
            source = Some(opener.start(options).await?);
        }
        if let Some(StartedSource::Open(source)) = &source {
            self.lacks_payers &= !source.payers_only_in_rows;
        }
        if gate.is_live() {
            tracing::warn!("LIVE MODE: this run charges real money");
        }
        if self.lacks_payers && !is_away(source.as_ref()) {
            tracing::warn!(
                "no payers: invoices from files and tables are held back, and only calls of the HTTP API are charged. To charge them, {PAYERS_ADVICE}"
            );
        }
        if self.calls_only {
            tracing::warn!("--calls-only: due invoices and retries wait");
        }
        if self.calls.is_some() {
            crate::identity::require_for("--api-listen", client).await?;
        }
        let mut webhooks = None;
        if let Some(options) = self.webhooks.take() {
            webhooks = Some(Webhooks::bind(options, &self.handle, &self.options).await?);
        }
        Ok(OpenWorker {
            worker: self,
            source,
            webhooks,
        })
    }
}

/// Whether the worker waits for its database, and so cannot tell yet whether the rows name payers.
fn is_away(source: Option<&StartedSource>) -> bool {
    matches!(source, Some(StartedSource::Away(_)))
}

/// Whether a charge names a payment method. A `keyed_http` provider may need only the customer.
fn sends_payment_method(gate: &GateConfig) -> bool {
    let api = gate.profile.http.as_ref();
    api.is_none_or(|api| api.body.to_string().contains("{payment_method}"))
}

/// A worker that is ready to charge.
pub struct OpenWorker {
    worker: Worker,
    source: Option<StartedSource>,
    webhooks: Option<Webhooks>,
}

impl OpenWorker {
    /// The address for webhooks, with the real port.
    pub fn webhook_address(&self) -> Option<SocketAddr> {
        self.webhooks.as_ref().map(|webhooks| webhooks.address)
    }

    /// Whether the worker is live, and has no payers for the invoices from files and tables.
    pub fn lacks_payers(&self) -> bool {
        self.worker.lacks_payers && !is_away(self.source.as_ref())
    }

    /// Charges until the work, the limit or `shutdown` ends the run. Meanwhile it serves webhooks
    /// and API calls, watches the files with the secrets and the payers, and keeps the source in
    /// step with the ledger, as far as they are configured. At the end it answers the webhooks and
    /// calls that have arrived.
    ///
    /// After `shutdown` it returns within the run's `grace` and a few seconds, even if the provider,
    /// the database or the cluster hangs.
    pub async fn run(self, shutdown: StopSignal) -> Result<Ending> {
        let clock = self.worker.handle.client.env().clock.clone();
        let time = self.worker.options.grace.saturating_add(WRAP_UP);
        let work = Box::pin(self.work(shutdown.clone()));
        let ending = shutdown.limit(&*clock, time, work).await;
        ending.unwrap_or_else(|| {
            tracing::warn!("not done {time:?} after the signal; the next worker does the rest");
            Ok(Ending::Stopped)
        })
    }

    async fn work(mut self, shutdown: StopSignal) -> Result<Ending> {
        let slot = self.source.as_ref().map(|_| Arc::<SourceSlot>::default());
        let handle = self.worker.handle.clone();
        let charger = Charger {
            client: handle.client,
            gate: handle.gate,
            without_payer: Arc::default(),
            lacks_payers: self.worker.lacks_payers,
            sums: handle.sums,
            check: slot.clone().map(|slot| slot as Arc<dyn ChargeCheck>),
        };
        // A panic in a task of its own interrupts no charge. A dropped set aborts its tasks.
        let _followers = self.follow_files(&charger);
        let mut webhooks = JoinSet::new();
        let (webhook_stopper, webhook_stop) = Stopper::new();
        if let Some(Webhooks {
            listener, recorder, ..
        }) = self.webhooks
        {
            let rows = slot.clone().map(|slot| slot as Arc<dyn RowPayers>);
            webhooks.spawn(serve_webhooks(listener, recorder, rows, webhook_stop));
        }
        let mut worker = self.worker;
        let mut calls = JoinSet::new();
        let (call_stopper, run_ended) = Stopper::new();
        if let Some(queue) = worker.calls.take() {
            let options = worker.options.clone();
            let shutdown = shutdown.clone();
            calls.spawn(queue.serve(charger.clone(), handle.tally, options, shutdown, run_ended));
        }
        let ending = match self.source.zip(slot) {
            Some((source, slot)) => worker.run_source(source, &slot, charger, shutdown).await,
            None => {
                let run = worker.charge_run(charger);
                run.run(shutdown).await.map_err(Into::into)
            }
        };
        call_stopper.stop();
        join_server(calls).await;
        webhook_stopper.stop();
        join_server(webhooks).await;
        ending
    }

    /// Spawns a task for each file that the worker reads again when it changes.
    fn follow_files(&mut self, charger: &Charger) -> JoinSet<()> {
        let worker = &mut self.worker;
        let handle = &worker.handle;
        let mut followers = JoinSet::new();
        if let Some(file) = worker.payers_file.take() {
            followers.spawn(file.follow(charger.clone()));
        }
        if let Some(path) = worker.key_file.take() {
            let follower = KeyFollower {
                client: handle.client.clone(),
                gate: handle.gate.clone(),
                tally: handle.tally.clone(),
                health: handle.secrets.clone(),
            };
            followers.spawn(follower.follow(path));
            if !handle.gate.is_live() {
                followers.spawn(warn_of_test_key(handle.client.clone(), handle.gate.clone()));
            }
        }
        if let Some(webhooks) = &mut self.webhooks
            && let Some(path) = webhooks.secrets_file.take()
        {
            followers.spawn(follow_webhook_secrets(
                path,
                webhooks.recorder.secrets.clone(),
                handle.client.env().clock.clone(),
                handle.secrets.clone(),
            ));
        }
        followers
    }
}

impl Worker {
    /// Returns the run that the configuration asks for.
    fn charge_run(&self, charger: Charger) -> Run {
        let run = self
            .plain_run(charger, self.calls_only)
            .only(self.only_invoice.clone());
        let claims_invoices = !self.calls_only && self.only_invoice.is_none();
        if self.retry_new_method && claims_invoices {
            run.retrying_new_methods(self.has_payers)
        } else {
            run
        }
    }

    fn plain_run(&self, charger: Charger, calls_only: bool) -> Run {
        let tally = self.handle.tally.clone();
        let options = self.options.clone();
        Run::new(charger, tally, options, self.ledger_id.clone(), calls_only)
    }

    /// Runs the charges beside the source. While its database is away, the worker claims no
    /// invoice, because any of them may have a row.
    async fn run_source(
        &self,
        source: StartedSource,
        slot: &SourceSlot,
        mut charger: Charger,
        shutdown: StopSignal,
    ) -> Result<Ending> {
        let source = match source {
            StartedSource::Open(source) => source,
            StartedSource::Away(awaited) => {
                let calls_only = self.plain_run(charger.clone(), true);
                tokio::select! {
                    biased;
                    ending = Box::pin(calls_only.run(shutdown.clone())) => return Ok(ending?),
                    source = Box::pin(awaited.open()) => source?,
                }
            }
        };
        slot.fill(&source, shutdown.clone());
        charger.lacks_payers &= !source.payers_only_in_rows;
        source.run(self.charge_run(charger), shutdown).await
    }
}

async fn join_server(mut server: JoinSet<()>) {
    if let Some(Err(error)) = server.join_next().await {
        tracing::error!(%error, "the server for webhooks or calls panicked");
    }
}

/// The bound port for webhooks.
struct Webhooks {
    listener: Box<dyn Listener>,
    address: SocketAddr,
    recorder: EventRecorder,
    secrets_file: Option<PathBuf>,
}

impl Webhooks {
    async fn bind(options: WebhookOptions, worker: &Handle, run: &RunOptions) -> Result<Webhooks> {
        let WebhookOptions {
            listen,
            secrets,
            secrets_file,
        } = options;
        crate::identity::require_for("--webhook-listen", &worker.client).await?;
        let listener = worker
            .client
            .env()
            .net
            .listen(&listen)
            .await
            .with_context(|| format!("--webhook-listen {listen}"))?;
        let address = listener.local_addr()?;
        tracing::info!("receiving webhooks at http://{address}");
        let recorder = EventRecorder {
            gate: worker.gate.clone(),
            client: worker.client.clone(),
            secrets,
            holder: run.holder.clone(),
            lease_ttl: run.session_ttl,
        };
        Ok(Webhooks {
            listener,
            address,
            recorder,
            secrets_file,
        })
    }
}
