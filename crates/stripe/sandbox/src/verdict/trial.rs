//! Starts the runs of the job and injects the faults. A charge triggers each fault, never a clock,
//! so the same job meets the same faults every time.
//!
//! With billingd, each fault hits twice: at the provider's reply to the worker, and then at the
//! worker's reply that tells the job of that charge.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::io::{self, Write};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use axum::response::Response;
use billing_env::Env;
use billing_sandbox::{CreatePayers, SandboxHandle, Settings};
use http::StatusCode;
use humantime::format_duration;
use serde_json::Value;
use tokio::net::TcpListener;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use super::Args;
use super::billingd::Billingd;
use super::evidence::{Payment, refusal};
use super::job::Job;
use super::proxy::{self, JsonResponse, PendingRequest};
use super::report::{
    Caller, Fault, History, InjectedFault, Report, RequestRecord, TrialVerdict, printable,
};

/// The n-th fault hits the first charge of the n-th invoice. The kill is first, so that it does not
/// cut the job's retries short. The slow reply is last, because the overlapping run may charge all
/// remaining invoices.
const PLAN: [Fault; 4] = [
    Fault::Kill,
    Fault::LostReply,
    Fault::Outage,
    Fault::SlowReply,
];
/// An outage also loses the replies to this many retries: the default of Stripe's libraries.
const OUTAGE_RETRIES: usize = 2;
/// The pause after a run that met no new fault.
const RESTART_PAUSE: Duration = Duration::from_secs(1);
/// A connection that stays open for this long after the kill belongs to a surviving process.
const KILL_WAIT_MAX: Duration = Duration::from_secs(5);
/// The report names this many refused requests, and omits further ones.
const REFUSALS_MAX: usize = 5;

/// A response that its caller has not received yet.
struct PendingResponse {
    to: oneshot::Sender<Response>,
    response: Response,
    /// The invoices that it shows as charged.
    resolves: Vec<String>,
}

/// The reply to the worker that is held until the overlapping run asks for the same invoice.
struct SlowCharge {
    /// The payment's `metadata[invoice_id]`.
    invoice_id: String,
    is_requested_again: bool,
    reply: PendingResponse,
}

/// The test of one job. The provider serves one request at a time.
pub struct Trial<'a> {
    args: &'a Args,
    provider: SandboxHandle,
    requests: mpsc::Receiver<PendingRequest>,
    request_sender: mpsc::Sender<PendingRequest>,
    proxies: JoinSet<io::Result<()>>,
    billingd: Option<Billingd>,
    /// The address of the worker's HTTP API, once billingd is ready.
    worker_address: Option<String>,
    /// Unlike `proxies`, it lasts for all runs.
    worker_proxy: JoinSet<io::Result<()>>,
    /// The job's requests that wait for the worker, at most one for each connection.
    forwarded: JoinSet<Option<(PendingRequest, JsonResponse)>>,
    child_ended: Signal,
    /// The current run and the overlapping run, by their numbers from 1.
    jobs: BTreeMap<usize, Job>,
    runs: usize,
    contacted: bool,
    faults: Vec<InjectedFault>,
    /// How many faults of `PLAN` have begun.
    planned: usize,
    /// By invoice: the fault that has hit the worker, and not yet the job.
    due_for_job: BTreeMap<String, Fault>,
    slow_charge: Option<SlowCharge>,
    /// The run whose replies wait in `held`, at most one for each connection.
    slow_run: Option<usize>,
    held: Vec<PendingResponse>,
    charges: HashSet<String>,
    invoices: BTreeMap<String, History>,
    /// The invoices that were charged, while no reply has told the job so.
    unresolved: BTreeSet<String>,
    /// By customer and sum: the invoices that the worker has charged.
    same_debt: BTreeMap<String, BTreeSet<String>>,
    refusals: BTreeSet<String>,
}

impl<'a> Trial<'a> {
    /// Runs the job again and again against a private sandbox, and injects the faults of `PLAN`.
    /// Returns the report once the job has recovered from all of them, the test cannot go on, or a
    /// signal arrives. Leaves no run of the job alive.
    pub async fn conduct(args: &'a Args) -> Result<Report> {
        let mut stop_signals = [
            signal(SignalKind::interrupt())?,
            signal(SignalKind::terminate())?,
            signal(SignalKind::hangup())?,
            signal(SignalKind::quit())?,
        ];
        let stopped = stop_signals.iter_mut().map(|stop| Box::pin(stop.recv()));
        let env = Env::real();
        let settings = Settings {
            create_payers: CreatePayers::All,
            search_lag: args.search_lag,
            // The job's database may still hold the payment ids of an earlier test.
            seed: env.random.next_u64(),
            ..Settings::default()
        };
        // While the channel is full, connections wait.
        let (request_sender, requests) = mpsc::channel(1);
        let mut trial = Trial {
            args,
            provider: SandboxHandle::new(env, settings)?,
            requests,
            request_sender,
            proxies: JoinSet::new(),
            billingd: None,
            worker_address: None,
            worker_proxy: JoinSet::new(),
            forwarded: JoinSet::new(),
            child_ended: signal(SignalKind::child())?,
            jobs: BTreeMap::new(),
            runs: 0,
            contacted: false,
            faults: Vec::new(),
            planned: 0,
            due_for_job: BTreeMap::new(),
            slow_charge: None,
            slow_run: None,
            held: Vec::new(),
            charges: HashSet::new(),
            invoices: BTreeMap::new(),
            unresolved: BTreeSet::new(),
            same_debt: BTreeMap::new(),
            refusals: BTreeSet::new(),
        };
        let problem = tokio::select! {
            result = trial.repeat_job() => result.err().map(|error| format!("{error:#}")),
            _ = futures::future::select_all(stopped) => Some("a signal stopped the test".to_owned()),
        };
        trial.jobs.clear();
        trial.billingd = None;
        Ok(trial.report(problem))
    }

    /// Restarts the job, as a scheduler would, until it has recovered from all faults.
    async fn repeat_job(&mut self) -> Result<()> {
        if self.args.through_billingd {
            self.start_billingd().await?;
        }
        let mut last_fault = Instant::now();
        let mut announced = String::new();
        loop {
            let faults_before = self.faults.len();
            let run = self.run_job().await?;
            if self.faults.len() > faults_before {
                last_fault = Instant::now();
                continue;
            }
            let out_of_patience = last_fault.elapsed() >= self.args.patience;
            let Err(problem) = self.check_complete(run, out_of_patience) else {
                return Ok(());
            };
            // A job that charged nothing here may be talking to Stripe, so it must not run again.
            if out_of_patience || self.faults.is_empty() {
                return Err(problem);
            }
            if announced != problem.to_string() {
                announced = problem.to_string();
                let patience = format_duration(self.args.patience);
                progress(
                    Caller::Job,
                    run,
                    &format!("restarting for up to {patience}, because {problem}"),
                );
            }
            self.serve_until(RESTART_PAUSE, |_| false).await?;
        }
    }

    async fn start_billingd(&mut self) -> Result<()> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let metadata_flag = self.args.worker_metadata_flag();
        if let Some((flag, keys)) = &metadata_flag {
            progress(Caller::Worker, 0, &format!("runs with {flag} {keys}"));
        }
        let (billingd, address) = Billingd::start(listener.local_addr()?.port(), metadata_flag)?;
        self.billingd = Some(billingd);
        let proxy = proxy::accept(listener, None, self.request_sender.clone());
        self.worker_proxy.spawn(proxy);
        // The worker may call the provider before it is ready.
        let address = tokio::select! {
            address = address => address?,
            served = self.serve_until(Duration::MAX, |_| false) => return served.map(drop),
        };
        self.worker_address = Some(address);
        Ok(())
    }

    /// Fails with the reason why the test cannot end after this run.
    fn check_complete(&self, run: usize, out_of_patience: bool) -> Result<()> {
        let failure = self.jobs[&run].status().filter(|status| !status.success());
        if let Some(status) = failure {
            let hint = if self.contacted {
                ""
            } else {
                " before any request reached the sandbox"
            };
            bail!("the job failed ({status}){hint}");
        }
        ensure!(
            self.contacted,
            "the job sent no request to the sandbox: it must use STRIPE_API_BASE (see --help), \
             and it needs open invoices"
        );
        ensure!(
            self.planned == PLAN.len(),
            "the job charged {} of the {} invoices that the test needs: it has too few open \
             invoices, or waits for a lock (--patience)",
            self.planned,
            PLAN.len()
        );
        self.check_stable_ids()?;
        // A lock on one invoice can hide the second charge until the lock expires.
        if let Some(invoice) = self.unresolved.first() {
            ensure!(
                out_of_patience && self.args.allow_unresolved,
                "the job missed the reply for {invoice} and has not asked again: it waits for a \
                 lock (--patience), or leaves the invoice to an operator (--allow-unresolved)"
            );
        }
        Ok(())
    }

    /// Fails if the job seems to give one debt a new invoice id in each run. For example, the job
    /// misses the reply for 49 from Ana under the id A, never asks for A again, and charges her 49
    /// under B. Counted by id, each invoice was charged once.
    fn check_stable_ids(&self) -> Result<()> {
        for (debt, ids) in &self.same_debt {
            if let Some(missed) = ids.intersection(&self.unresolved).next()
                && let Some(other) = ids.iter().find(|id| *id != missed)
            {
                bail!(
                    "the job took {debt} as {missed}, missed the reply, and took the same as \
                     {other}. An id that changes with each run protects nothing: \
                     --invoice-from customer,amount counts the double charges. If these are two \
                     debts, test with different amounts"
                );
            }
        }
        Ok(())
    }

    /// Runs the job to its end, with an overlapping run if it meets the slow reply.
    async fn run_job(&mut self) -> Result<usize> {
        self.jobs.clear();
        self.proxies.shutdown().await;
        let run = self.start_run().await?;
        self.wait_for_job(|trial| trial.has_ended(run) || trial.slow_run.is_some())
            .await?;
        if self.slow_run.is_some() {
            let gave_up = self
                .serve_until(self.args.slow, |trial| trial.has_ended(run))
                .await?;
            ensure!(
                !gave_up,
                "the job ended during the slow reply, so no runs overlapped: lower --slow"
            );
            let second = self.start_run().await?;
            progress(
                Caller::Job,
                second,
                &format!("starts while run {run} waits"),
            );
            self.release_slow_charge(second).await?;
            // A run that blocks on a lock cannot end before the slow reply arrives.
            self.serve_until(self.args.overlap, |trial| trial.has_ended(second))
                .await?;
            self.slow_run = None;
            for reply in std::mem::take(&mut self.held) {
                self.deliver(reply);
            }
            self.wait_for_job(|trial| trial.has_ended(run) && trial.has_ended(second))
                .await?;
        }
        Ok(run)
    }

    /// Lets the worker finish its charge once the overlapping run has asked for the same invoice.
    /// That run then waits for the charge, so it cannot end first.
    async fn release_slow_charge(&mut self, second: usize) -> Result<()> {
        if self.slow_charge.is_none() {
            return Ok(());
        }
        let has_asked = |trial: &Self| trial.slow_charge.iter().any(|slow| slow.is_requested_again);
        let has_ended = |trial: &Self| trial.has_ended(second);
        self.serve_until(self.args.overlap, |trial| {
            has_asked(trial) || has_ended(trial)
        })
        .await?;
        self.serve_until(self.args.slow, has_ended).await?;
        if let Some(slow) = self.slow_charge.take() {
            self.deliver(slow.reply);
        }
        Ok(())
    }

    async fn start_run(&mut self) -> Result<usize> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let job = Job::start(&self.args.command, listener.local_addr()?.port())?;
        self.runs += 1;
        self.jobs.insert(self.runs, job);
        let proxy = proxy::accept(listener, Some(self.runs), self.request_sender.clone());
        self.proxies.spawn(proxy);
        Ok(self.runs)
    }

    fn has_ended(&self, run: usize) -> bool {
        self.jobs.get(&run).is_none_or(|job| job.status().is_some())
    }

    async fn wait_for_job(&mut self, done: impl Fn(&Self) -> bool) -> Result<()> {
        ensure!(
            self.serve_until(self.args.timeout, done).await?,
            "the job did not end within {} (--timeout), and was killed",
            format_duration(self.args.timeout)
        );
        Ok(())
    }

    /// Serves requests until `done` holds. Returns false if the time runs out first.
    async fn serve_until(&mut self, limit: Duration, done: impl Fn(&Self) -> bool) -> Result<bool> {
        let mut time_out = std::pin::pin!(tokio::time::sleep(limit));
        while !done(self) {
            tokio::select! {
                Some(call) = self.requests.recv() => self.serve(call).await?,
                Some(forwarded) = self.forwarded.join_next() => {
                    if let Some((call, answer)) = forwarded? {
                        self.reply(call, answer).await?;
                    }
                }
                _ = self.child_ended.recv() => {
                    self.jobs.values_mut().try_for_each(Job::reap)?;
                    self.billingd.iter_mut().try_for_each(Billingd::check_running)?;
                }
                Some(ended) = self.proxies.join_next() => ended?.context("cannot accept")?,
                Some(ended) = self.worker_proxy.join_next() => ended?.context("cannot accept")?,
                () = &mut time_out => return Ok(false),
            }
        }
        Ok(true)
    }

    /// Passes a request to the server that its caller uses.
    async fn serve(&mut self, mut call: PendingRequest) -> Result<()> {
        // Otherwise the queued requests of a killed caller would use up the other faults.
        if self.is_gone(&call) {
            return Ok(());
        }
        self.contacted |= call.run.is_some();
        let Some(address) = call.run.and(self.worker_address.clone()) else {
            let answer = proxy::ask_provider(&self.provider, &call.request).await?;
            return self.reply(call, answer).await;
        };
        if let Some(slow) = self
            .slow_charge
            .as_mut()
            .filter(|_| call.run != self.slow_run)
        {
            let mut form = form_urlencoded::parse(call.request.body());
            slow.is_requested_again |= form.any(|(_, value)| value == slow.invoice_id);
        }
        // If the worker or the job hangs up, so does the proxy on its other connection.
        self.forwarded.spawn(async move {
            let answer = tokio::select! {
                answer = proxy::ask_worker(&address, &call.request) => answer.ok()?,
                () = call.reply_to.closed() => return None,
            };
            Some((call, answer))
        });
        Ok(())
    }

    fn is_gone(&self, call: &PendingRequest) -> bool {
        call.run
            .map_or(call.reply_to.is_closed(), |run| self.has_ended(run))
    }

    /// Records the payments in an answer. Then delivers it, or injects a fault.
    async fn reply(&mut self, call: PendingRequest, (response, body): JsonResponse) -> Result<()> {
        let (caller, run) = match call.run {
            Some(run) => (Caller::Job, run),
            None => (Caller::Worker, self.runs),
        };
        let from_billingd = caller == Caller::Job && self.billingd.is_some();
        if from_billingd && self.is_gone(&call) {
            return Ok(());
        }
        let method = call.request.method();
        let path = call.request.uri().path();
        ensure!(
            response.status() != StatusCode::UNAUTHORIZED,
            "the job sent a live key, or no test key: let it read STRIPE_API_KEY"
        );
        if let Some(message) = refusal(&body).filter(|_| self.refusals.len() < REFUSALS_MAX) {
            let server = if from_billingd {
                "billingd"
            } else {
                "the sandbox"
            };
            self.refusals
                .insert(format!("{server} refused {method} {path}: {message}"));
        }
        let key = call.request.headers().get("idempotency-key");
        let mut alive = self.jobs.keys().filter(|run| !self.has_ended(**run));
        let record = RequestRecord {
            caller,
            run,
            overlaps_run: alive.find(|other| **other != run).copied(),
            method: method.to_string(),
            path: path.to_owned(),
            idempotency_key: key.and_then(|key| key.to_str().ok()).map(str::to_owned),
            status: response.status().as_u16(),
            replayed: response.headers().contains_key("idempotent-replayed"),
            charge: None,
            fault: None,
        };
        let mut reply = PendingResponse {
            to: call.reply_to,
            response,
            resolves: Vec::new(),
        };
        let mut fault = None;
        // The worker's search for earlier payments would fill the histories of other invoices.
        let is_search = caller == Caller::Worker && body["data"].is_array();
        for payment in Payment::all_in(&body).filter(|_| !is_search) {
            let Some(invoice) = payment.invoice(&self.args.invoice_fields()) else {
                ensure!(
                    payment.charge().is_none(),
                    "a charge names no invoice: choose its fields with --invoice-from. It has {}",
                    payment.fields()
                );
                continue;
            };
            ensure!(
                !from_billingd || payment.charge().is_none_or(|id| self.charges.contains(id)),
                "billingd reported a charge of {invoice} that the sandbox has not made"
            );
            fault = fault.or(self.record(&invoice, payment.charge(), record.clone()));
            if caller == Caller::Job {
                reply.resolves.extend(payment.charge().map(|_| invoice));
            } else if payment.charge().is_some() {
                self.same_debt
                    .entry(payment.debt())
                    .or_default()
                    .insert(invoice);
            }
        }
        match (fault, caller) {
            (None, _) => self.deliver(reply),
            (Some(Fault::Kill), _) => self.kill(caller, run, reply).await?,
            (Some(Fault::LostReply | Fault::Outage), _) => drop(reply),
            (Some(Fault::SlowReply), Caller::Job) => {
                self.slow_run = Some(run);
                self.held.retain(|reply| !reply.to.is_closed());
                self.held.push(reply);
            }
            (Some(Fault::SlowReply), Caller::Worker) => {
                let invoice_id = Payment::all_in(&body).find_map(|payment| payment.invoice(&[]));
                self.slow_run = Some(run);
                self.slow_charge = Some(SlowCharge {
                    invoice_id: invoice_id.unwrap_or_default(),
                    is_requested_again: false,
                    reply,
                });
            }
        }
        Ok(())
    }

    /// Adds a request to the history of an invoice, and chooses its fault.
    fn record(
        &mut self,
        invoice: &str,
        charge: Option<&str>,
        mut request: RequestRecord,
    ) -> Option<Fault> {
        let caller = request.caller;
        let run = request.run;
        let history = self
            .invoices
            .entry(invoice.to_owned())
            .or_insert_with(|| History {
                invoice: invoice.to_owned(),
                ..History::default()
            });
        request.charge = charge
            .map(str::to_owned)
            .filter(|charge| self.charges.insert(charge.clone()));
        let new_fault = if request.charge.is_some() && history.charges.is_empty() {
            self.unresolved.insert(invoice.to_owned());
            let fault = PLAN.get(self.planned).copied();
            self.planned += usize::from(fault.is_some());
            // The slow reply reaches the job through `slow_run`.
            if let Some(fault) = fault.filter(|fault| *fault != Fault::SlowReply)
                && caller == Caller::Worker
            {
                self.due_for_job.insert(invoice.to_owned(), fault);
            }
            fault
        } else if caller == Caller::Job && charge.is_some() {
            self.due_for_job.remove(invoice)
        } else {
            None
        };
        let lost_in_outage = history
            .requests
            .iter()
            .rev()
            .filter(|earlier| earlier.caller == caller)
            .take_while(|earlier| earlier.run == run && earlier.fault == Some(Fault::Outage))
            .count();
        let fault = if let Some(fault) = new_fault {
            let text = format!("charged {invoice}, {}", fault.describe(caller));
            progress(caller, run, &text);
            self.faults.push(InjectedFault {
                fault,
                caller,
                run,
                invoice: invoice.to_owned(),
            });
            Some(fault)
        } else if request.method != "POST" && caller == Caller::Job {
            // An outage hits the worker's reads too, because it looks up an unanswered charge.
            None
        } else if (1..=OUTAGE_RETRIES).contains(&lost_in_outage) {
            Some(Fault::Outage)
        } else {
            (caller == Caller::Job && self.slow_run == Some(run)).then_some(Fault::SlowReply)
        };
        history.charges.extend(request.charge.clone());
        history.requests.push(RequestRecord { fault, ..request });
        fault
    }

    fn deliver(&mut self, reply: PendingResponse) {
        if reply.to.send(reply.response).is_ok() {
            for invoice in reply.resolves {
                self.unresolved.remove(&invoice);
            }
        }
    }

    async fn kill(&mut self, caller: Caller, run: usize, mut reply: PendingResponse) -> Result<()> {
        match (caller, self.jobs.get_mut(&run), &self.billingd) {
            (Caller::Job, Some(job), _) => job.kill().context("cannot kill the job")?,
            (Caller::Worker, _, Some(billingd)) => {
                billingd.kill_worker().context("cannot kill the worker")?;
            }
            (Caller::Job, None, _) | (Caller::Worker, _, None) => {}
        }
        let closed = tokio::time::timeout(KILL_WAIT_MAX, reply.to.closed()).await;
        ensure!(
            closed.is_ok(),
            "a process outside the job's process group survived the kill, and may still run: \
             start the job without docker, setsid or timeout"
        );
        if self.args.expires_keys() {
            self.provider.forget_keys();
            progress(caller, run, "idempotency keys expired");
        }
        Ok(())
    }

    fn report(self, problem: Option<String>) -> Report {
        let books = self.provider.books();
        let failed = failed_charges(&books);
        let mut invoices: Vec<History> = self.invoices.into_values().collect();
        invoices.retain_mut(|history| {
            history.charges.retain(|id| !failed.contains(id.as_str()));
            !history.charges.is_empty()
        });
        let invoices_charged = invoices.len();
        invoices.retain(|history| history.charges.len() > 1);
        let problems: Vec<String> = self.refusals.into_iter().chain(problem).collect();
        Report {
            verdict: match (invoices.is_empty(), problems.is_empty()) {
                (false, _) => TrialVerdict::ChargedTwice,
                (true, false) => TrialVerdict::Inconclusive,
                (true, true) => TrialVerdict::ChargedOnce,
            },
            runs: self.runs,
            invoices_charged,
            expire_keys: self.args.expires_keys(),
            through_billingd: self.args.through_billingd,
            faults: self.faults,
            charged_twice: invoices,
            problems,
        }
    }
}

/// The ids of all failed charges in the books. A bank debit can fail after its response.
fn failed_charges(books: &Value) -> HashSet<&str> {
    books["invoices"]
        .as_object()
        .into_iter()
        .flatten()
        .filter_map(|(_, rows)| rows.as_array())
        .flatten()
        .filter(|row| row[3] == "failed")
        .filter_map(|row| row[0].as_str())
        .collect()
}

fn progress(caller: Caller, run: usize, text: &str) {
    // A closed stderr must not end the test.
    let _ = writeln!(io::stderr(), "[{}] {}", caller.name(run), printable(text));
}
