//! Starts the runs of the job and injects the faults. A charge triggers each fault, never a clock,
//! so the same job meets the same faults every time.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::io::{self, Write};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use axum::response::Response;
use billing_env::Env;
use billing_sandbox::{CreatePayers, Settings, Witness};
use http::StatusCode;
use humantime::format_duration;
use serde_json::Value;
use tokio::net::TcpListener;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use super::Args;
use super::evidence::{Payment, refusal};
use super::job::Job;
use super::proxy::{self, JobRequest};
use super::report::{Fault, History, InjectedFault, Report, RequestRecord, Verdict, printable};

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

/// A response that the job has not received yet.
struct Reply {
    to: oneshot::Sender<Response>,
    response: Response,
    /// The invoices that it shows as charged.
    resolves: Vec<String>,
}

/// The test of one job. It serves one request at a time.
pub struct Trial<'a> {
    args: &'a Args,
    provider: Witness,
    requests: mpsc::Receiver<JobRequest>,
    request_sender: mpsc::Sender<JobRequest>,
    proxies: JoinSet<io::Result<()>>,
    child_ended: Signal,
    /// The current run and the overlapping run, by their numbers from 1.
    jobs: BTreeMap<usize, Job>,
    runs: usize,
    contacted: bool,
    faults: Vec<InjectedFault>,
    /// The run whose replies wait in `held`, at most one for each connection.
    slow_run: Option<usize>,
    held: Vec<Reply>,
    charges: HashSet<String>,
    invoices: BTreeMap<String, History>,
    /// The invoices that were charged, while no reply has told the job so.
    unresolved: BTreeSet<String>,
    refusals: BTreeSet<String>,
}

impl<'a> Trial<'a> {
    /// Tests the job until there is a verdict or a signal. Leaves no run alive.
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
            provider: Witness::new(env, settings)?,
            requests,
            request_sender,
            proxies: JoinSet::new(),
            child_ended: signal(SignalKind::child())?,
            jobs: BTreeMap::new(),
            runs: 0,
            contacted: false,
            faults: Vec::new(),
            slow_run: None,
            held: Vec::new(),
            charges: HashSet::new(),
            invoices: BTreeMap::new(),
            unresolved: BTreeSet::new(),
            refusals: BTreeSet::new(),
        };
        let problem = tokio::select! {
            result = trial.repeat_job() => result.err().map(|error| format!("{error:#}")),
            _ = futures::future::select_all(stopped) => Some("a signal stopped the test".to_owned()),
        };
        trial.jobs.clear();
        Ok(trial.report(problem))
    }

    /// Restarts the job, as a scheduler would, until it has recovered from all faults.
    async fn repeat_job(&mut self) -> Result<()> {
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
                    run,
                    &format!("restarting for up to {patience}, because {problem}"),
                );
            }
            self.serve_until(RESTART_PAUSE, |_| false).await?;
        }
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
            self.faults.len() == PLAN.len(),
            "the job charged {} of the {} invoices that the test needs: it has too few open \
             invoices, or waits for a lock (--patience)",
            self.faults.len(),
            PLAN.len()
        );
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
            progress(second, &format!("starts while run {run} waits"));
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

    async fn start_run(&mut self) -> Result<usize> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let job = Job::start(&self.args.command, listener.local_addr()?.port())?;
        self.runs += 1;
        self.jobs.insert(self.runs, job);
        let proxy = proxy::accept(listener, self.runs, self.request_sender.clone());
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
                Some(request) = self.requests.recv() => self.serve(request).await?,
                _ = self.child_ended.recv() => self.jobs.values_mut().try_for_each(Job::reap)?,
                Some(ended) = self.proxies.join_next() => ended?.context("cannot accept")?,
                () = &mut time_out => return Ok(false),
            }
        }
        Ok(true)
    }

    async fn serve(
        &mut self,
        JobRequest {
            run,
            request,
            reply_to,
        }: JobRequest,
    ) -> Result<()> {
        // Otherwise the queued requests of a killed run would use up the other faults.
        if self.has_ended(run) {
            return Ok(());
        }
        self.contacted = true;
        let (response, body) = proxy::forward(&self.provider, &request).await?;
        let (method, path) = (request.method(), request.uri().path());
        ensure!(
            response.status() != StatusCode::UNAUTHORIZED,
            "the job sent a live key, or no test key: let it read STRIPE_API_KEY"
        );
        if let Some(message) = refusal(&body).filter(|_| self.refusals.len() < REFUSALS_MAX) {
            self.refusals
                .insert(format!("the sandbox refused {method} {path}: {message}"));
        }
        let key = request.headers().get("idempotency-key");
        let mut alive = self.jobs.keys().filter(|run| !self.has_ended(**run));
        let record = RequestRecord {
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
        let mut reply = Reply {
            to: reply_to,
            response,
            resolves: Vec::new(),
        };
        let mut fault = None;
        for payment in Payment::all_in(&body) {
            let Some(invoice) = payment.invoice(&self.args.invoice_from) else {
                ensure!(
                    payment.charge().is_none(),
                    "a charge names no invoice: choose its fields with --invoice-from. It has {}",
                    payment.fields()
                );
                continue;
            };
            fault = fault.or(self.record(&invoice, payment.charge(), record.clone()));
            reply.resolves.extend(payment.charge().map(|_| invoice));
        }
        match fault {
            None => self.deliver(reply),
            Some(Fault::Kill) => self.kill(run, reply).await?,
            Some(Fault::LostReply | Fault::Outage) => drop(reply),
            Some(Fault::SlowReply) => {
                self.slow_run = Some(run);
                self.held.retain(|reply| !reply.to.is_closed());
                self.held.push(reply);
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
        let first_charge = request.charge.is_some() && history.charges.is_empty();
        if first_charge {
            self.unresolved.insert(invoice.to_owned());
        }
        let lost_in_outage = history
            .requests
            .iter()
            .rev()
            .take_while(|earlier| earlier.run == run && earlier.fault == Some(Fault::Outage))
            .count();
        let fault = if first_charge && let Some(&fault) = PLAN.get(self.faults.len()) {
            progress(run, &format!("charged {invoice}, {fault}"));
            let invoice = invoice.to_owned();
            self.faults.push(InjectedFault {
                fault,
                run,
                invoice,
            });
            Some(fault)
        } else if request.method != "POST" {
            None
        } else if (1..=OUTAGE_RETRIES).contains(&lost_in_outage) {
            Some(Fault::Outage)
        } else {
            (self.slow_run == Some(run)).then_some(Fault::SlowReply)
        };
        history.charges.extend(request.charge.clone());
        history.requests.push(RequestRecord { fault, ..request });
        fault
    }

    fn deliver(&mut self, reply: Reply) {
        if reply.to.send(reply.response).is_ok() {
            for invoice in reply.resolves {
                self.unresolved.remove(&invoice);
            }
        }
    }

    async fn kill(&mut self, run: usize, mut reply: Reply) -> Result<()> {
        if let Some(job) = self.jobs.get_mut(&run) {
            job.kill().context("cannot kill the job")?;
        }
        let closed = tokio::time::timeout(KILL_WAIT_MAX, reply.to.closed()).await;
        ensure!(
            closed.is_ok(),
            "a process outside the job's process group survived the kill, and may still run: \
             start the job without docker, setsid or timeout"
        );
        if self.args.expire_keys {
            self.provider.forget_keys();
            progress(run, "idempotency keys expired");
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
                (false, _) => Verdict::ChargedTwice,
                (true, false) => Verdict::Inconclusive,
                (true, true) => Verdict::ChargedOnce,
            },
            runs: self.runs,
            invoices_charged,
            expire_keys: self.args.expire_keys,
            faults: self.faults,
            charged_twice: invoices,
            problems,
        }
    }
}

/// The ids of all failed charges in the books. A bank debit can fail after its response.
fn failed_charges(books: &Value) -> HashSet<&str> {
    let invoices = books["invoices"].as_object().into_iter().flatten();
    let rows = invoices.filter_map(|(_, rows)| rows.as_array()).flatten();
    rows.filter(|row| row[3] == "failed")
        .filter_map(|row| row[0].as_str())
        .collect()
}

fn progress(run: usize, text: &str) {
    // A closed stderr must not end the test.
    let _ = writeln!(io::stderr(), "[run {run}] {}", printable(text));
}
