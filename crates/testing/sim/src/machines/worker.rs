//! The machine of a worker: the library of `billing-worker`. After a crash it starts with a new
//! gate.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use billing_client::Client;
use billing_env::Env;
use billing_gate::{Gate, GateConfig, Payers, WebhookSecrets};
use billing_worker::api::Api;
use billing_worker::source::SourceOptions;
use billing_worker::{Config, RunOptions, Stopper, WebhookOptions};
use parking_lot::Mutex;

use super::{DRIFT_DECLARED, Machine, endpoints};

pub const WEBHOOK_PORT: u16 = 7401;
pub const WEBHOOK_SECRET: &str = "whsec_simulated";
/// Pause before the next process, when one ended by itself.
const RESTART_AFTER: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub struct WorkerSettings {
    pub nodes: u64,
    pub session_ttl: Duration,
    pub webhooks: bool,
    pub concurrency: usize,
    pub scan_every: Duration,
}

/// What `--source` names.
#[derive(Clone)]
pub struct SourceFiles {
    /// The text of `billing.toml`.
    pub mapping: String,
    pub state_file: PathBuf,
}

impl SourceFiles {
    /// Parses `billing.toml` into the configuration of a source that runs in the simulation.
    pub fn config(&self, env: &Env) -> anyhow::Result<billing_source::Config> {
        Ok(billing_source::Config::parse(&self.mapping)?.in_simulation(env.clone())?)
    }
}

/// The machine of a worker.
pub struct Worker {
    pub machine: Machine,
    settings: WorkerSettings,
    /// The gate's configuration for the next process.
    gate: Mutex<GateConfig>,
    /// The source of the next process.
    source: Mutex<Option<SourceFiles>>,
    /// Whether the next process answers calls, and the API of the newest one.
    api: Mutex<(bool, Option<Api>)>,
    /// The gate of the newest process.
    running_gate: Mutex<Option<Arc<Gate>>>,
    /// The next process runs with `--retry-new-method`.
    retry_new_method: AtomicBool,
    /// The next process runs with `--trust-row-ids`.
    trust_row_ids: AtomicBool,
    /// No next process starts.
    is_disabled: AtomicBool,
}

impl Worker {
    pub fn new(machine: Machine, settings: WorkerSettings, gate: GateConfig) -> Worker {
        Worker {
            machine,
            gate: Mutex::new(gate),
            source: Mutex::default(),
            api: Mutex::default(),
            running_gate: Mutex::default(),
            retry_new_method: AtomicBool::new(false),
            trust_row_ids: AtomicBool::new(false),
            is_disabled: AtomicBool::new(false),
            settings,
        }
    }

    /// Sets the gate's configuration for the next process.
    pub fn reconfigure(&self, gate: GateConfig) {
        *self.gate.lock() = gate;
    }

    /// Gives the running process and the next one these payers, as a changed payers file does.
    pub fn set_payers(&self, payers: Payers) {
        if let Some(gate) = &*self.running_gate.lock() {
            gate.set_payers(payers.clone());
        }
        self.gate.lock().payers = payers;
    }

    /// Sets the source of the next process.
    pub fn set_source(&self, source: Option<SourceFiles>) {
        *self.source.lock() = source;
    }

    /// Sets `--retry-new-method` for the next process.
    pub fn set_retry_new_method(&self, is_on: bool) {
        self.retry_new_method.store(is_on, Ordering::Relaxed);
    }

    /// Sets `--trust-row-ids` for the next process.
    pub fn set_trust_row_ids(&self, is_on: bool) {
        self.trust_row_ids.store(is_on, Ordering::Relaxed);
    }

    /// Sets whether the machine runs no worker after its next restart.
    pub fn set_disabled(&self, is_disabled: bool) {
        self.is_disabled.store(is_disabled, Ordering::Relaxed);
    }

    /// Enables the API for applications, from the next process on.
    pub fn serve_api(&self) {
        self.api.lock().0 = true;
    }

    /// The API of the newest process, if it serves one. The calls bypass the network, and fail once
    /// that process has exited.
    pub fn api(&self) -> Option<Api> {
        self.api.lock().1.clone()
    }

    /// Runs the worker, and restarts it after [`RESTART_AFTER`] whenever it exits.
    pub async fn run(self: Arc<Worker>) -> turmoil::Result {
        if self.is_disabled.load(Ordering::Relaxed) {
            self.api.lock().1 = None;
            return std::future::pending().await;
        }
        loop {
            let ended = self.live().await?;
            self.machine
                .record
                .note(format_args!("{} ended: {ended}", self.machine.name));
            tokio::time::sleep(RESTART_AFTER).await;
        }
    }

    async fn live(&self) -> Result<String, Box<dyn std::error::Error>> {
        let env = self.machine.env();
        let cluster = Client::builder()
            .endpoints(endpoints(self.settings.nodes))
            .drift(DRIFT_DECLARED);
        let options = RunOptions {
            holder: self.machine.name.clone(),
            session_ttl: self.settings.session_ttl,
            concurrency: self.settings.concurrency,
            until_empty: false,
            patience: Duration::from_secs(600),
            grace: Duration::from_secs(5),
            limit: None,
        };
        let mut config = Config::new(cluster, self.gate.lock().clone(), options);
        if self.settings.webhooks {
            let listen = format!("0.0.0.0:{WEBHOOK_PORT}");
            let secrets = WEBHOOK_SECRET;
            config.webhooks = Some(WebhookOptions::new(listen, WebhookSecrets::new(secrets)?));
        }
        if let Some(files) = self.source.lock().clone() {
            let confirm = Box::new(|_: &str| Ok(()));
            let mut source = SourceOptions::new(files.config(&env)?, files.state_file, confirm);
            source.poll = self.settings.scan_every;
            source.trust_row_ids = self.trust_row_ids.load(Ordering::Relaxed);
            config.source = Some(source);
        }
        config.retry_new_method = self.retry_new_method.load(Ordering::Relaxed);
        // Only the shop is live, and only it has guests.
        config.looks.read_newest_payments = config.gate.live;
        config.api = self.api.lock().0;
        let worker = billing_worker::Worker::new(config, env)?;
        self.api.lock().1 = worker.handle().api;
        *self.running_gate.lock() = Some(worker.handle().gate);
        let (_stopper, stop) = Stopper::new();
        let ending = async { worker.open().await?.run(stop).await };
        Ok(match ending.await {
            Ok(ending) => format!("{ending:?}"),
            Err(failure) => format!("{failure:#}"),
        })
    }
}
