//! The machine of a worker: charge run, gate and client, put together as in `billing-worker`. After
//! a crash it starts with a new gate.

use std::sync::Arc;
use std::time::Duration;

use billing_client::Client;
use billing_gate::{EventRecorder, Gate, GateConfig, WebhookSecrets};
use billing_worker::{Run, RunOptions, Stopper, Tally, Totals, serve_webhooks};
use parking_lot::Mutex;

use super::{Machine, endpoints};

pub const WEBHOOK_PORT: u16 = 7401;
pub const WEBHOOK_SECRET: &str = "whsec_simulated";
/// Pause before the next process, when one ended by itself.
const RESTART_AFTER: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub struct WorkerSettings {
    pub nodes: u64,
    pub session_ttl: Duration,
    pub concurrency: usize,
    pub gate: GateConfig,
    pub webhooks: bool,
    /// The drift of clocks that the client allows for.
    pub drift: f64,
}

/// The machine of a worker.
pub struct Worker {
    pub machine: Machine,
    settings: WorkerSettings,
    /// The gate's configuration for the next process.
    gate: Mutex<GateConfig>,
    /// Counts of all processes, the newest last.
    tallies: Mutex<Vec<Arc<Tally>>>,
}

impl Worker {
    pub fn new(machine: Machine, settings: WorkerSettings) -> Worker {
        Worker {
            machine,
            gate: Mutex::new(settings.gate.clone()),
            settings,
            tallies: Mutex::default(),
        }
    }

    /// Sets the gate's configuration for the next process.
    pub fn reconfigure(&self, gate: GateConfig) {
        *self.gate.lock() = gate;
    }

    /// The counts of each process.
    pub fn totals(&self) -> Vec<Totals> {
        let tallies = self.tallies.lock();
        tallies.iter().map(|tally| tally.totals()).collect()
    }

    pub async fn run(self: Arc<Worker>) -> turmoil::Result {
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
        let client = Client::builder()
            .endpoints(endpoints(self.settings.nodes))
            .env(env.clone())
            .drift(self.settings.drift)
            .build()?;
        let gate = Arc::new(Gate::new(env.clone(), self.gate.lock().clone())?);
        let tally = Arc::new(Tally::default());
        self.tallies.lock().push(tally.clone());
        let options = RunOptions {
            holder: self.machine.name.clone(),
            session_ttl: self.settings.session_ttl,
            concurrency: self.settings.concurrency,
            until_empty: false,
            patience: Duration::from_secs(600),
            grace: Duration::from_secs(5),
            limit: None,
        };
        let (stopper, stop) = Stopper::new();
        let mut webhooks = None;
        if self.settings.webhooks {
            let recorder = EventRecorder {
                gate: gate.clone(),
                client: client.clone(),
                secrets: WebhookSecrets::new(WEBHOOK_SECRET)?,
                holder: options.holder.clone(),
                lease_ttl: options.session_ttl,
            };
            let listener = env.net.listen(&format!("0.0.0.0:{WEBHOOK_PORT}")).await?;
            webhooks = Some(tokio::spawn(serve_webhooks(
                listener,
                recorder,
                stop.clone(),
            )));
        }
        let run = Run::new(client, gate, tally, Arc::default(), options);
        let ending = run.run(stop).await;
        if let Some(webhooks) = webhooks {
            stopper.stop();
            webhooks.await?;
        }
        Ok(match ending {
            Ok(ending) => format!("{ending:?}"),
            Err(failure) => failure.to_string(),
        })
    }
}
