//! `billing-worker`: starts one charge run, shows its progress, and turns its ending into an exit
//! code.

mod args;
mod commands;
mod http;
mod identity;
mod payers;
mod progress;
mod reconcile;
mod source;
mod statement;
mod systemd;
mod webhook_args;

use std::io::{IsTerminal, Write};
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::Context;
use billing_env::Env;
use billing_gate::Gate;
use billing_observe::traces::Traces;
use billing_worker::{Ending, InvoicesWithoutPayer, Run, Stopper, Tally};
use tokio::signal::unix::{SignalKind, signal};
use tracing_subscriber::{EnvFilter, prelude::*};

use crate::args::Args;
use crate::progress::Progress;

const DONE: u8 = 0;
const REFUSED_OR_UNFINISHED: u8 = 1;
const FAILED: u8 = 2;

fn main() -> ExitCode {
    match commands::parse_args()
        .with_source_payers()
        .and_then(|args| start(&args))
    {
        Ok(code) => ExitCode::from(code),
        Err(error) => {
            eprintln!("billing-worker: {error:#}");
            ExitCode::from(FAILED)
        }
    }
}

/// Starts the log. Traces are exported until the result is dropped.
fn start_telemetry(args: &Args) -> anyhow::Result<Option<Traces>> {
    let filter = EnvFilter::try_new(&args.log).context("--log is not a valid filter")?;
    let traces = args
        .otlp_endpoint
        .as_deref()
        .map(|to| Traces::start(to, "billing-worker", args.holder()))
        .transpose()
        .map_err(anyhow::Error::from_boxed)?;
    let log = tracing_subscriber::fmt::layer()
        .with_ansi(std::io::stderr().is_terminal())
        .with_writer(progress::stderr);
    let mut layers = vec![log.with_filter(filter).boxed()];
    layers.extend(traces.as_ref().map(Traces::layer));
    tracing_subscriber::registry().with(layers).init();
    Ok(traces)
}

fn start(args: &Args) -> anyhow::Result<u8> {
    let _traces = start_telemetry(args)?;
    if let Some(command) = &args.command {
        return command.run(args);
    }
    let gate = Arc::new(Gate::new(Env::real(), args.gate()?)?);
    let client = args.client()?;
    let options = args.run_options()?;
    // One thread is enough: the worker mostly waits for the network.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let tally = Arc::new(Tally::default());
        let health = args.source.health();
        let http = args.http.start(&client, &gate, &tally, health.clone()).await?;
        let source = source::Source::open(args, &client, &gate, health).await?;
        let (stopper, stop) = Stopper::new();
        let without_payer = Arc::new(InvoicesWithoutPayer::default());
        if gate.is_live() {
            tracing::warn!("LIVE MODE: this run charges real money");
        }
        let webhooks = args.webhooks.start(&client, &gate, &options, args.insecure).await?;
        let progress = Progress::new(tally.clone(), gate.clone(), client.clone()).show();
        let mut background = vec![
            tokio::spawn(stop_on_signals(stopper)?),
            tokio::spawn(progress),
        ];
        if let Some(path) = args.payers_file() {
            let (client, gate, without_payer) =
                (client.clone(), gate.clone(), without_payer.clone());
            let follow = payers::follow(path, args.payers_sheet.options(), client, gate, without_payer);
            background.push(tokio::spawn(follow));
        }
        let run = Run::new(client, gate, tally.clone(), without_payer, options);
        systemd::ready();
        let ending = match source {
            Some(source) => source.run(run, stop).await,
            None => run.run(stop).await.map_err(Into::into),
        };
        if let Some(webhooks) = webhooks {
            webhooks.stop().await;
        }
        if let Some(http) = http {
            http.finish().await;
        }
        background.iter().for_each(tokio::task::JoinHandle::abort);
        progress::clear();
        let totals = tally.totals();
        writeln!(std::io::stdout(), "{totals}")?;
        match ending? {
            Ending::Empty | Ending::Stopped | Ending::LimitReached => {}
            Ending::Unfinished { in_doubt: false } => {
                tracing::info!("the remaining invoices are not due yet");
            }
            Ending::Unfinished { in_doubt: true } => {
                tracing::warn!(
                    "some invoices are in doubt, and their next attempt is later than --patience allows: billingctl charge list --in-doubt"
                );
                return Ok(REFUSED_OR_UNFINISHED);
            }
            Ending::Refused(why) => {
                eprintln!("billing-worker: refused: {why}");
                return Ok(REFUSED_OR_UNFINISHED);
            }
        }
        Ok(if totals.refused == 0 {
            DONE
        } else {
            REFUSED_OR_UNFINISHED
        })
    })
}

/// The first signal stops the run, the second ends the process.
fn stop_on_signals(stopper: Stopper) -> std::io::Result<impl Future<Output = ()>> {
    let (mut interrupt, mut terminate) = (
        signal(SignalKind::interrupt())?,
        signal(SignalKind::terminate())?,
    );
    Ok(async move {
        for signals in 1.. {
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
            }
            if signals > 1 {
                eprintln!(
                    "billing-worker: ended at once; another worker continues the charges that are in doubt"
                );
                std::process::exit(FAILED.into());
            }
            tracing::info!(
                "stopping: finishing the charges that have begun, and releasing all other leases; a second signal ends the worker at once"
            );
            systemd::stopping();
            stopper.stop();
        }
    })
}
