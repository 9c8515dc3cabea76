//! Runs a worker, for `billing-worker` without a subcommand and for `charge-one`. Shows its
//! progress, and turns its ending into an exit code.
//!
//! With `calls_only`, a worker charges only for calls of the HTTP API, and claims no due invoice.

use std::io::{IsTerminal, Write};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use billing_client::v1;
use billing_env::{Env, within};
use billing_explain::collection::{needs, reason_label};
use billing_explain::text::id_argument;
use billing_observe::HttpServer;
use billing_types::money::grouped;
use tokio::task::JoinSet;

use super::announce::Announcer;
use super::api::ApiMetrics;
use super::args::Args;
use super::progress::{self, Progress};
use super::signals::Signals;
use super::{DONE, FAILED, REFUSED_OR_UNFINISHED, live_key, systemd};
use crate::charger::PAYERS_ADVICE;
use crate::run::Ending;
use crate::stop::Stopper;
use crate::tally::Totals;
use crate::worker::{Handle, Worker};

/// How long the last line waits for the cluster's count of the invoices that need a person.
const REPORT_WITHIN: Duration = Duration::from_secs(3);
const LIST_COMMAND: &str = "billingctl invoice list --needs-person";

/// Runs a worker with its HTTP ports until it ends or gets a signal. Shows its progress, reports to
/// systemd, and prints its totals. Returns the exit code.
pub async fn run(args: &Args) -> Result<u8> {
    let worker = Worker::new(args.config()?, Env::real())?;
    let handle = worker.handle();
    let calls = ApiMetrics::new();
    // The probes must answer while a new source is read, which may take long.
    let http = args.http.start(handle.clone(), calls.clone()).await?;
    let insecure = args.provider.insecure;
    let api = args.api.start(handle.clone(), calls, insecure).await?;
    if args.ledger_id.is_some() {
        // The worker may wait for nodes that the operator starts only after this service.
        systemd::ready();
    }
    let callers = api.as_ref().and_then(|api| api.callers.clone());
    let announcer = Announcer::new(handle.clone(), args.holder(), callers);
    let servers = api.map(|api| api.server).into_iter().chain(http).collect();
    let code = announcer.during(Box::pin(work(worker, servers))).await?;
    print_last_line(&handle).await;
    Ok(code)
}

/// Runs the worker to its end, and returns the exit code. Prints the counters for programs, unless
/// a terminal would show them.
pub async fn work(worker: Worker, servers: Vec<HttpServer>) -> Result<u8> {
    let handle = worker.handle();
    let key_refusal = live_key::hold_until_proved(&handle.client, &handle.gate);
    // Signals are not handled yet, so Ctrl-C ends the question about a new source.
    let worker = worker.open().await?;
    let lacks_payers = worker.lacks_payers();
    let (stopper, shutdown) = Stopper::new();
    let stopper = Arc::new(stopper);
    let mut background = JoinSet::new();
    background.spawn(stop_on_signals(Signals::handle()?, stopper.clone()));
    background.spawn(Progress::new(handle.clone()).show());
    systemd::ready();
    let mut run = Box::pin(worker.run(shutdown));
    let ending = tokio::select! {
        biased;
        why = key_refusal => {
            stopper.stop();
            run.await.map(|_| Ending::Refused(why))
        }
        ending = &mut run => ending,
    };
    for server in servers {
        server.finish().await;
    }
    drop(background);
    progress::clear();
    let totals = handle.tally.totals();
    if !std::io::stdout().is_terminal() {
        writeln!(std::io::stdout(), "{totals}")?;
    }
    if lacks_payers && handle.sums.first_held_back().is_some() {
        eprintln!("billing-worker: a live worker sends no test card: {PAYERS_ADVICE}");
    }
    if ending.is_err() {
        print_last_line(&handle).await;
    }
    Ok(explain(ending?, &totals))
}

/// Prints the run's last line, with its sums of money and the invoices that need a person. It goes
/// to stderr, because programs read the counters from the last line of stdout.
pub async fn print_last_line(worker: &Handle) {
    let mut line = worker.sums.to_string();
    if let Some(invoice) = worker.sums.first_held_back() {
        let invoice = id_argument(invoice.as_str());
        line += &format!("; for the reason, run: billingctl invoice explain {invoice}");
    }
    let clock = &*worker.client.env().clock;
    let people = match within(clock, REPORT_WITHIN, worker.client.collection_report(false)).await {
        Some(Ok(report)) => describe_needs(&report),
        Some(Err(_)) | None => Some("the cluster has not said which invoices need a person".into()),
    };
    if let Some(people) = people {
        line += &format!("; {people}; to list them, run: {LIST_COMMAND}");
    }
    eprintln!("{line}");
}

/// Counts the ledger's invoices that need a person, by reason. Returns `None` if there is none.
///
/// The run's session has ended. So unless another worker runs, the due invoices that it has left
/// need a person too, as `billingctl` shows from now on.
fn describe_needs(report: &v1::GetCollectionReportResponse) -> Option<String> {
    let invoices = match needs(report).map(|group| group.count).sum::<u64>() {
        0 => return None,
        1 => "1 invoice needs".to_owned(),
        count => format!("{} invoices need", grouped(count)),
    };
    let reasons: Vec<_> = needs(report)
        .map(|group| {
            let label = reason_label(group.reason()).to_lowercase();
            format!("{label}: {}", grouped(group.count))
        })
        .collect();
    Some(format!("{invoices} a person ({})", reasons.join(", ")))
}

/// Says why the run has ended with work left. Returns the exit code.
fn explain(ending: Ending, totals: &Totals) -> u8 {
    match ending {
        Ending::Empty | Ending::Stopped | Ending::LimitReached => {}
        Ending::Unfinished { in_doubt: false } => {
            tracing::info!("the remaining invoices are not due yet, or are held back");
        }
        Ending::Unfinished { in_doubt: true } => {
            tracing::warn!(
                "some invoices have an unknown outcome, and their next attempt is later than --patience allows: billingctl charge list --in-doubt"
            );
            return REFUSED_OR_UNFINISHED;
        }
        Ending::Refused(why) => {
            eprintln!("billing-worker: refused: {why}");
            return REFUSED_OR_UNFINISHED;
        }
    }
    if totals.refused == 0 {
        DONE
    } else {
        REFUSED_OR_UNFINISHED
    }
}

/// The first signal stops the run. At the second, the process exits.
async fn stop_on_signals(mut signals: Signals, stopper: Arc<Stopper>) {
    signals.next().await;
    tracing::info!(
        "stopping: finishing the charges that have begun, and releasing all other leases; a second signal ends the worker at once"
    );
    systemd::stopping();
    stopper.stop();
    signals.next().await;
    eprintln!(
        "billing-worker: ended at once; another worker continues the charges with an unknown outcome"
    );
    std::process::exit(FAILED.into());
}
