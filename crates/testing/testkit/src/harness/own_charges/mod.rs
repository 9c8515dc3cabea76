//! Runs several instances of an application that charges the same invoices with its own call to a
//! provider. Injects faults, and keeps the provider's books.
//!
//! The application is any program. It gets the invoice ids as arguments, goes through them once and
//! exits, and is then started again. Each invoice is 49.00 EUR of the customer `cus_42`.
//!
//! | variable | content |
//! |---|---|
//! | `BILLINGD_ENDPOINTS` | the nodes' gRPC addresses, separated by commas |
//! | `BILLINGD_LEDGER` | the name of their ledger |
//! | `PROVIDER_URL` | the provider |
//! | `TTL_MS` | a short TTL for the lease, so that a run need not wait for the default |
//!
//! The provider has three calls:
//!
//! - `POST /charges` takes the JSON fields `invoice_id`, `amount_minor` and `reference`. It answers
//!   200 with the payment's `id`.
//! - `GET /payments?reference=TEXT` answers with the list `payments`. Each has `id` and `status`.
//! - `GET /payments?invoice_id=ID` does so too. Each also has `reference`, `amount_minor`, `currency`
//!   and `customer_id`, and `return_id` if its money has gone back.
//! - `GET /returns` answers with the list `returns`. Each has its `id` and `kind`, and the
//!   `payment_id`, `invoice_id`, `amount_minor` and `reference` of its payment.
//!
//! A test that breaks the cluster by itself takes [`OwnChargeLoad`] instead, which needs no
//! program.

mod books;
mod load;
mod load_instance;
pub mod provider;

use std::collections::BTreeMap;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, kill_process_group};
use serde_json::json;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::{Cluster, Output, Process, Signal, TIMEOUT, wait_until};
pub use books::{PaymentStatus, ProviderBooks, TOTAL_MINOR, Tally};
pub use load::{HeldCharge, OwnChargeLoad};
pub use load_instance::load_invoice;
use provider::{Action, Call};

const TTL_MS: &str = "4000";
/// How often the run restarts instances, and checks whether it is done.
const CHECK_EVERY: Duration = Duration::from_millis(250);
/// An instance starts no more often, as if a timer ran it.
const PASS_EVERY: Duration = Duration::from_secs(3);
/// Further requests wait in their connections.
const CALLS_QUEUED_MAX: usize = 64;

/// What happens at an invoice's first request to the provider.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The money moves, and the connection closes.
    LoseReply,
    /// The money moves, and the caller is killed.
    KillCaller,
    /// The money moves, and the leader is killed before the caller can report. It starts again.
    KillLeader,
    /// No money moves, and the provider answers 429.
    RateLimit,
}

/// The application, the provider and the faults of a run.
pub struct RunOptions {
    /// Returns the command of one instance, without the invoice ids.
    pub application: Box<dyn Fn() -> Command>,
    pub instances: usize,
    pub invoices: Vec<String>,
    /// By invoice id.
    pub faults: BTreeMap<String, Fault>,
}

/// A run of own charges. Its instances are killed when it is dropped.
pub struct OwnChargeRun {
    options: RunOptions,
    instances: Vec<Instance>,
    calls: mpsc::Receiver<Call>,
    _listeners: JoinSet<()>,
    pub books: ProviderBooks,
    /// The faults so far, each with its invoice.
    pub injected: Vec<(Fault, String)>,
}

struct Instance {
    provider_url: String,
    process: Option<Process>,
    /// When the newest process has started.
    started_at: Instant,
    /// When the newest process that has exited with 0 had started.
    whole_pass_at: Option<Instant>,
}

impl OwnChargeRun {
    /// Opens the provider's ports. The instances start with the first call that runs them.
    pub async fn new(options: RunOptions) -> Result<OwnChargeRun> {
        let (sender, calls) = mpsc::channel(CALLS_QUEUED_MAX);
        let mut listeners = JoinSet::new();
        let mut instances = Vec::new();
        for caller in 0..options.instances {
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            instances.push(Instance {
                provider_url: format!("http://{}", listener.local_addr()?),
                process: None,
                started_at: Instant::now(),
                whole_pass_at: None,
            });
            listeners.spawn(provider::serve(listener, caller, sender.clone()));
        }
        Ok(OwnChargeRun {
            options,
            instances,
            calls,
            _listeners: listeners,
            books: ProviderBooks::default(),
            injected: Vec::new(),
        })
    }

    /// Runs until each invoice is paid, listed or wrong. Each instance then makes one more
    /// whole pass, so that it has had the chance to charge twice.
    pub async fn settle(&mut self, cluster: &mut Cluster) -> Result<Tally> {
        let is_settled =
            async |run: &Self, cluster: &Cluster| Ok(run.tally(cluster).await?.open.is_empty());
        self.until(cluster, "no invoice is open", is_settled)
            .await?;
        let settled_at = Some(Instant::now());
        let is_done = async |run: &Self, cluster: &Cluster| {
            let mut instances = run.instances.iter();
            Ok(instances.all(|one| one.whole_pass_at > settled_at)
                && is_settled(run, cluster).await?)
        };
        self.until(cluster, "each instance has made a pass", is_done)
            .await?;
        self.tally(cluster).await
    }

    /// Serves the provider and keeps the instances running until `is_done` says so. Fails after
    /// [`TIMEOUT`], with an error that names `what`.
    pub async fn until(
        &mut self,
        cluster: &mut Cluster,
        what: &str,
        is_done: impl AsyncFn(&Self, &Cluster) -> Result<bool>,
    ) -> Result<()> {
        let ledger = cluster.client.ledger(false).await?.ledger_name;
        let began = Instant::now();
        let mut checks = tokio::time::interval(CHECK_EVERY);
        checks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                Some(call) = self.calls.recv() => self.serve(call, cluster).await?,
                _ = checks.tick() => {
                    if is_done(self, cluster).await? {
                        return Ok(());
                    }
                    ensure!(began.elapsed() < TIMEOUT, "time-out until {what}:\n{}", self.logs(cluster));
                    self.restart_instances(cluster, &ledger)?;
                }
            }
        }
    }

    /// Runs until the provider has taken `count` payments, and returns at once. The instances are
    /// then in the middle of their passes, and their next requests wait for the provider.
    pub async fn until_payments(&mut self, cluster: &mut Cluster, count: usize) -> Result<()> {
        let ledger = cluster.client.ledger(false).await?.ledger_name;
        let began = Instant::now();
        while self.books.kept().len() < count {
            ensure!(
                began.elapsed() < TIMEOUT,
                "time-out until {count} payments:\n{}",
                self.logs(cluster)
            );
            self.restart_instances(cluster, &ledger)?;
            if let Ok(Some(call)) = tokio::time::timeout(CHECK_EVERY, self.calls.recv()).await {
                self.serve(call, cluster).await?;
            }
        }
        Ok(())
    }

    async fn tally(&self, cluster: &Cluster) -> Result<Tally> {
        self.books
            .tally(&cluster.client, &self.options.invoices)
            .await
    }

    /// Answers one request to the provider. A charge gets the fault of its invoice.
    async fn serve(&mut self, call: Call, cluster: &mut Cluster) -> Result<()> {
        let charge = match call.action {
            Action::Charge(charge) => charge,
            // Here and below, the caller may have given up.
            Action::Search(reference) => {
                let _ = call.answer.send((200, self.books.search(&reference)));
                return Ok(());
            }
            Action::SearchInvoice(id) => {
                let _ = call.answer.send((200, self.books.search_invoice(&id)));
                return Ok(());
            }
            Action::ListReturns => {
                let _ = call.answer.send((200, self.books.returns()));
                return Ok(());
            }
        };
        let id = charge.invoice_id.clone();
        let fault = self.options.faults.remove(&id);
        self.injected.extend(fault.map(|fault| (fault, id)));
        let response = if fault == Some(Fault::RateLimit) {
            (429, json!({}))
        } else {
            let payment = self.books.charge(charge, false);
            (200, json!({"id": payment, "status": "succeeded"}))
        };
        let answer = || drop(call.answer.send(response));
        match fault {
            None | Some(Fault::RateLimit) => answer(),
            Some(Fault::LoseReply) => {}
            Some(Fault::KillCaller) => self.instances[call.caller].kill()?,
            Some(Fault::KillLeader) => {
                let leader = cluster.wait_for_leader().await?;
                cluster.kill(leader)?;
                answer();
                wait_for_successor(cluster, leader).await?;
                cluster.start_node(leader)?;
            }
        }
        Ok(())
    }

    /// Starts each instance that does not run.
    fn restart_instances(&mut self, cluster: &Cluster, ledger: &str) -> Result<()> {
        let endpoints = cluster.endpoints();
        for (number, instance) in self.instances.iter_mut().enumerate() {
            if let Some(process) = &mut instance.process {
                let Some(status) = process.exited()? else {
                    continue;
                };
                if status.success() {
                    instance.whole_pass_at = Some(instance.started_at);
                }
                if instance.started_at.elapsed() < PASS_EVERY {
                    continue;
                }
            }
            let mut command = (self.options.application)();
            command
                .args(&self.options.invoices)
                .current_dir(cluster.folder())
                .env("BILLINGD_ENDPOINTS", endpoints.join(","))
                .env("BILLINGD_LEDGER", ledger)
                .env("PROVIDER_URL", &instance.provider_url)
                .env("TTL_MS", TTL_MS)
                .env("no_proxy", "127.0.0.1");
            let name = instance_name(number);
            let log = Output::File(cluster.folder().join(format!("{name}.log")));
            instance.started_at = Instant::now();
            instance.process = Some(Process::start(name, command, &log)?);
        }
        Ok(())
    }

    /// Returns the last lines of each instance's log, over all of its passes.
    fn logs(&self, cluster: &Cluster) -> String {
        let mut shown = Vec::new();
        for name in (0..self.instances.len()).map(instance_name) {
            let log = std::fs::read_to_string(cluster.folder().join(format!("{name}.log")));
            let log = log.unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            let last = &lines[lines.len().saturating_sub(15)..];
            shown.push(format!("{name}:\n{}", last.join("\n")));
        }
        shown.join("\n")
    }
}

impl Instance {
    /// Kills the instance with all processes of its group, as the crash of its machine would.
    fn kill(&mut self) -> Result<()> {
        let Some(mut process) = self.process.take() else {
            return Ok(());
        };
        if process.exited()?.is_none() {
            let group = Pid::from_raw(i32::try_from(process.pid())?).context("no process id")?;
            kill_process_group(group, Signal::KILL)?;
        }
        Ok(())
    }
}

impl Drop for Instance {
    fn drop(&mut self) {
        // Fails only if the group has ended already.
        let _ = self.kill();
    }
}

fn instance_name(number: usize) -> String {
    format!("instance-{}", number + 1)
}

async fn wait_for_successor(cluster: &Cluster, leader: usize) -> Result<()> {
    wait_until("another node leads", TIMEOUT, async || {
        let leading = cluster.leader().await;
        Ok(leading.is_some_and(|view| view.node_id != leader as u64))
    })
    .await
}
