//! `billing-demo`: charge runs during which processes are killed.

mod own_charges;
mod probe;
mod run;

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Context, Result};
use clap::{Parser, Subcommand};
use run::{RunOptions, Source};
use tokio::signal::unix::{SignalKind, signal};

/// What a shell reports for a program that was stopped by Ctrl-C.
const INTERRUPTED: u8 = 130;

#[derive(Debug, Parser)]
#[command(
    name = "billing-demo",
    version = billing_env::VERSION,
    about = "Real nodes, real workers, a provider, and faults on purpose"
)]
struct Args {
    #[command(subcommand)]
    command: Demo,
}

#[derive(Debug, Subcommand)]
enum Demo {
    /// Charge invoices with four workers, kill the leader in the middle, stall a worker, compare
    /// the books.
    ///
    /// Starts three nodes and a payment provider on free ports of this machine. The last three
    /// lines on standard output are the result; everything else goes to standard error. Exit code 0
    /// only when every invoice ended, each charged exactly as often as it was paid, and every fault
    /// took place; 1 when something did not hold; 2 when the run itself failed.
    ChargeRun {
        /// How many invoices to generate
        #[arg(long, default_value_t = 10_000, conflicts_with = "file", value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
        invoices: u64,
        /// Invoices to charge instead: invoice_id,customer_id,amount_minor,currency,due_at,priority
        #[arg(long)]
        file: Option<PathBuf>,
        /// Worker processes
        #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u8).range(2..=32))]
        workers: u8,
        /// Keep logs and data here; otherwise a temporary folder, kept only when something did not
        /// hold
        #[arg(long)]
        folder: Option<PathBuf>,
    },
    /// Run three instances of the example application `charge_once`, kill one after its charge and
    /// then the leader, and compare the books.
    ///
    /// The exit codes are those of charge-run. `make example` builds the application.
    OwnCharges,
}

fn main() -> ExitCode {
    let args = Args::parse();
    // One thread: the kernel kills each child when the thread that started it ends.
    let runtime = match tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
    {
        Ok(runtime) => runtime,
        Err(error) => return failed(&error.into()),
    };
    let done = runtime.block_on(async {
        match args.command {
            Demo::ChargeRun {
                invoices,
                file,
                workers,
                folder,
            } => {
                let source = file.map_or(Source::Generate(invoices), Source::File);
                charge_run(source, usize::from(workers), folder).await
            }
            Demo::OwnCharges => own_charges().await,
        }
    });
    done.unwrap_or_else(|error| failed(&error))
}

fn failed(error: &anyhow::Error) -> ExitCode {
    eprintln!("billing-demo: {error:#}");
    ExitCode::from(2)
}

/// Completes at the first Ctrl-C or SIGTERM.
async fn asked_to_end() -> Result<()> {
    let mut terminated = signal(SignalKind::terminate()).context("cannot listen for SIGTERM")?;
    tokio::select! {
        ended = tokio::signal::ctrl_c() => ended.context("cannot listen for Ctrl-C"),
        _ = terminated.recv() => Ok(()),
    }
}

async fn charge_run(source: Source, workers: usize, folder: Option<PathBuf>) -> Result<ExitCode> {
    if let Source::File(path) = &source {
        std::fs::File::open(path).with_context(|| format!("cannot read {}", path.display()))?;
    }
    let temporary = tempfile::Builder::new().prefix("billing-demo-").tempdir()?;
    let options = RunOptions {
        source,
        workers,
        folder: folder.unwrap_or_else(|| temporary.path().to_owned()),
    };
    let run = async { Ok(print_report(&run::run(&options).await?)) };
    supervise(run, temporary, &options.folder).await
}

async fn own_charges() -> Result<ExitCode> {
    let temporary = tempfile::Builder::new().prefix("billing-demo-").tempdir()?;
    let folder = temporary.path().to_owned();
    supervise(own_charges::run(&folder), temporary, &folder).await
}

/// Awaits a run that says whether everything held, or Ctrl-C. Keeps the logs of a failed run.
async fn supervise(
    run: impl Future<Output = Result<bool>>,
    temporary: tempfile::TempDir,
    folder: &Path,
) -> Result<ExitCode> {
    let ran = tokio::select! {
        ran = run => ran,
        asked = asked_to_end() => {
            asked?;
            // Dropping the run kills and reaps every process.
            eprintln!("\ndemo: interrupted, all processes exited");
            return Ok(ExitCode::from(INTERRUPTED));
        }
    };
    match ran {
        Ok(true) => Ok(ExitCode::SUCCESS),
        Ok(false) => {
            eprintln!("demo: something does not hold");
            kept(temporary, folder);
            Ok(ExitCode::from(1))
        }
        Err(error) => {
            kept(temporary, folder);
            Err(error)
        }
    }
}

/// Prints the result of a charge run, and returns whether everything held.
fn print_report(report: &run::Report) -> bool {
    let seconds = report.took.as_secs_f64();
    let rate = report.comparison.paid as f64 / seconds;
    eprintln!("demo: the run took {seconds:.1} s, faults included: {rate:.0} invoices/s");
    for finding in report.comparison.findings.iter().take(20) {
        eprintln!("demo: {finding}");
    }
    for line in report.lines() {
        println!("{line}");
    }
    report.holds()
}

fn kept(temporary: tempfile::TempDir, folder: &Path) {
    if temporary.path() == folder {
        // Stops `temporary` from removing the folder.
        let _ = temporary.keep();
    }
    eprintln!("demo: logs and data are kept in {}", folder.display());
}
