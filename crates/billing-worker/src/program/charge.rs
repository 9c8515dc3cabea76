//! Runs a worker, for `billing-worker` without a subcommand and for `charge-one`. Shows its
//! progress, and turns its ending into an exit code.
//!
//! With `calls_only`, a worker charges only for calls of the HTTP API, and claims no due invoice.

use std::io::{IsTerminal, Write};

use anyhow::Result;
use billing_env::Env;
use billing_explain::text::quoted;
use billing_observe::HttpServer;
use tokio::task::JoinSet;

use super::api::ApiMetrics;
use super::args::Args;
use super::progress::{self, Progress};
use super::signals::Signals;
use super::{DONE, FAILED, REFUSED_OR_UNFINISHED, systemd};
use crate::charger::PAYERS_ADVICE;
use crate::run::Ending;
use crate::stop::Stopper;
use crate::tally::Totals;
use crate::worker::{Handle, Worker};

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
    let code = work(worker, api.into_iter().chain(http).collect()).await?;
    print_sums(&handle);
    Ok(code)
}

/// Runs the worker to its end, and returns the exit code. Prints the counters for programs, unless
/// a terminal would show them.
pub async fn work(worker: Worker, servers: Vec<HttpServer>) -> Result<u8> {
    let handle = worker.handle();
    // Signals are not handled yet, so Ctrl-C ends the question about a new source.
    let worker = worker.open().await?;
    let lacks_payers = worker.lacks_payers();
    let (stopper, shutdown) = Stopper::new();
    let mut background = JoinSet::new();
    background.spawn(stop_on_signals(Signals::handle()?, stopper));
    background.spawn(Progress::new(handle.clone()).show());
    systemd::ready();
    let ending = worker.run(shutdown).await;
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
    let ending = ending.inspect_err(|_| print_sums(&handle))?;
    Ok(explain(ending, &totals))
}

/// Prints the run's last line, with its sums of money. It goes to stderr, because programs read the
/// counters from the last line of stdout.
pub fn print_sums(worker: &Handle) {
    let mut line = worker.sums.to_string();
    if let Some(invoice) = worker.sums.first_held_back() {
        let invoice = quoted(invoice.as_str());
        line += &format!("; for the reason, run: billingctl invoice explain {invoice}");
    }
    eprintln!("{line}");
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
                "some invoices are in doubt, and their next attempt is later than --patience allows: billingctl charge list --in-doubt"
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
async fn stop_on_signals(mut signals: Signals, stopper: Stopper) {
    signals.next().await;
    tracing::info!(
        "stopping: finishing the charges that have begun, and releasing all other leases; a second signal ends the worker at once"
    );
    systemd::stopping();
    stopper.stop();
    signals.next().await;
    eprintln!(
        "billing-worker: ended at once; another worker continues the charges that are in doubt"
    );
    std::process::exit(FAILED.into());
}
