//! The process of `billing-worker`: flags, log, runtime and exit codes.

mod announce;
mod api;
mod args;
mod charge;
mod charge_one;
mod check_provider;
mod commands;
mod comparison;
mod config_file;
mod http;
mod live_key;
mod output;
mod progress;
mod reconcile;
mod recover;
#[cfg(test)]
mod released_settings;
mod secret_files;
mod signals;
mod source_args;
mod statement;
mod systemd;
mod webhook_args;

use std::io::IsTerminal;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result};
use billing_observe::traces::Traces;
use tokio::runtime::Runtime;
use tracing_subscriber::{EnvFilter, prelude::*};

use self::args::Args;
use self::commands::{Cli, Command};
use self::config_file::ArgsError;

const DONE: u8 = 0;
const REFUSED_OR_UNFINISHED: u8 = 1;
const FAILED: u8 = 2;

/// Enough for an idle thread to end, or for SQLite to finish a commit.
const THREADS_END_WITHIN: Duration = Duration::from_millis(500);

/// Parses this process's arguments and the file of `--config`, runs the command, and returns the
/// exit code. Prints an error to stderr.
pub fn main() -> ExitCode {
    let words = std::env::args_os().collect();
    let result = match config_file::parse(commands::command(), words) {
        Ok((cli, from_file)) => run(cli).map_err(|error| from_file.explain(&format!("{error:#}"))),
        Err(ArgsError::Usage(usage)) => usage.exit(),
        Err(ArgsError::File(error)) => Err(error),
    };
    ExitCode::from(result.unwrap_or_else(|error| {
        eprintln!("billing-worker: {error:#}");
        FAILED
    }))
}

/// Runs the subcommand, or else a charge run. Returns the exit code.
fn run(Cli { command, args, .. }: Cli) -> Result<u8> {
    let _traces = start_telemetry(&args)?;
    match command {
        None => run_worker(charge::run(&args)),
        Some(Command::ChargeOne(one)) => run_worker(one.run(&args)),
        Some(Command::CheckProvider(check)) => check.run(&args),
        Some(Command::Reconcile(reconcile)) => reconcile.run(&args),
        Some(Command::Recover(recover)) => recover.run(&args),
        Some(Command::Statement(statement)) => statement.run(),
    }
}

/// Runs a worker on a new runtime. Does not wait for the threads that it leaves behind, because one
/// may hang in a statement of SQLite or in a name look-up.
fn run_worker(worker: impl Future<Output = Result<u8>>) -> Result<u8> {
    let runtime = runtime()?;
    let code = runtime.block_on(worker);
    runtime.shutdown_timeout(THREADS_END_WITHIN);
    code
}

/// Builds a runtime with one thread. That is enough: the worker mostly waits for the network.
fn runtime() -> std::io::Result<Runtime> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
}

/// Starts the log. Traces are exported until the result is dropped.
fn start_telemetry(args: &Args) -> Result<Option<Traces>> {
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
