//! The suite that every client must pass: one table of cases on three real nodes, judged by the
//! provider's books. Its manual is docs/reference/client-suite.md.

mod adapters;
mod burst;
mod case;
mod cases;
mod instance;
mod month;
mod nodes;
mod outage;
mod play;
mod provider;
mod proxy;

use std::num::NonZeroUsize;
use std::path::Path;
use std::process::ExitCode;
use std::time::Instant;

use anyhow::{Result, anyhow, bail, ensure};
use clap::Parser;
use futures::{StreamExt, future::join_all, stream};

use adapters::{Adapter, CLIENTS, MISTAKES};
use case::Case;
use cases::CASES;
use nodes::{LeaderFault, Nodes};
use play::play;

/// Runs the cases for billingd's five clients, and checks that faulty clients fail them.
#[derive(Parser)]
#[command(bin_name = "clients")]
struct Args {
    /// Only the cases whose name contains one of these words
    words: Vec<String>,
    /// Only this client
    #[arg(long, value_parser = CLIENTS)]
    client: Option<String>,
    /// Only the adapter that this shell command starts
    #[arg(long, conflicts_with = "client")]
    program: Option<String>,
    /// Also run the optional cases for that adapter, which must have the optional commands
    #[arg(long, requires = "program")]
    optional: bool,
    /// Also run the full month, and the bursts on slow disks and at a frozen leader, which take minutes
    #[arg(long)]
    long: bool,
    /// How many cases run at once. Most of their time is waiting
    #[arg(long, default_value = "6")]
    jobs: NonZeroUsize,
    /// Print the cases with their steps, and run none
    #[arg(long)]
    list: bool,
    #[arg(long, hide = true)]
    rust_adapter: bool,
}

impl Args {
    /// Returns the flag without which the case does not run, if that flag is missing.
    fn missing_flag(&self, case: &Case) -> Option<&'static str> {
        if case.is_optional() && self.program.is_some() && !self.optional {
            Some("--optional")
        } else if case.is_long() && !self.long {
            Some("--long")
        } else {
            None
        }
    }

    fn adapters_for(&self, case: &Case) -> Vec<Adapter<'_>> {
        if let Some(program) = &self.program {
            return vec![Adapter::Program(program)];
        }
        let mut clients = match &self.client {
            Some(client) => vec![client.as_str()],
            None => CLIENTS.to_vec(),
        };
        if case.has_huge_id() {
            // Linux starts no program with such an argument.
            clients.retain(|client| *client != "shell");
        }
        if case.month().is_some() {
            return clients.into_iter().flat_map(Adapter::with_run).collect();
        }
        let faulty = MISTAKES
            .iter()
            .filter(|mistake| self.client.is_none() && mistake.case == case.name)
            .map(Adapter::Faulty);
        clients
            .into_iter()
            .map(Adapter::Client)
            .chain(faulty)
            .collect()
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    if let Err(error) = run(Args::parse()).await {
        eprintln!("{error:#}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

async fn run(args: Args) -> Result<()> {
    if args.rust_adapter {
        return adapters::rust::serve().await;
    }
    let cases = choose_cases(&args.words)?;
    if args.list {
        for case in cases {
            println!("{}: {:?}", case.name, case.steps);
        }
        return Ok(());
    }
    let folder = tempfile::tempdir()?;
    let result = tokio::select! {
        result = run_all(&args, &cases, folder.path()) => result,
        _ = tokio::signal::ctrl_c() => bail!("interrupted"),
    };
    result.map_err(|error| anyhow!("{error:#}; the logs are in {}", folder.keep().display()))
}

fn choose_cases(words: &[String]) -> Result<Vec<&'static Case>> {
    for mistake in MISTAKES {
        ensure!(
            CASES.iter().any(|case| case.name == mistake.case),
            "{} has no case",
            mistake.name
        );
    }
    for word in words {
        ensure!(
            CASES.iter().any(|case| case.name.contains(word)),
            "no case has {word:?} in its name: see --list"
        );
    }
    let is_chosen =
        |case: &&Case| words.is_empty() || words.iter().any(|word| case.name.contains(word));
    Ok(CASES.iter().filter(is_chosen).collect())
}

async fn run_all(args: &Args, cases: &[&Case], folder: &Path) -> Result<()> {
    let started = Instant::now();
    let nodes = Nodes::start(folder, args.long).await?;
    let (mut alone, mut together) = (Vec::new(), Vec::new());
    let mut not_run = 0;
    for &case in cases {
        if let Some(flag) = args.missing_flag(case) {
            println!("{}: not run without {flag}", case.name);
            not_run += args.adapters_for(case).len();
        } else if case.runs_alone() {
            alone.push(case);
        } else {
            together.push(case);
        }
    }
    let runs_of = |case| {
        let fault = LeaderFault::new();
        args.adapters_for(case)
            .into_iter()
            .map(|adapter| passes(case, adapter, &nodes, fault.clone(), folder))
            .collect::<Vec<_>>()
    };
    let mut results: Vec<bool> = stream::iter(together.into_iter().flat_map(runs_of))
        .buffer_unordered(args.jobs.get())
        .collect()
        .await;
    for case in alone {
        if case.loads_machine() {
            // The clients take turns, because each of them alone keeps the machine busy.
            for adapter in args.adapters_for(case) {
                results.push(passes(case, adapter, &nodes, LeaderFault::new(), folder).await);
                nodes.repair().await?;
            }
        } else {
            results.extend(join_all(runs_of(case)).await);
            nodes.repair().await?;
        }
    }
    let passed = results.iter().filter(|has_passed| **has_passed).count();
    let failed = results.len() - passed;
    println!(
        "passed {passed}, failed {failed}, in {} s",
        started.elapsed().as_secs()
    );
    if not_run > 0 {
        println!("not run: {not_run}");
    }
    ensure!(failed == 0, "the suite has failed");
    Ok(())
}

/// Runs one case, and prints its result.
async fn passes(
    case: &Case,
    adapter: Adapter<'_>,
    nodes: &Nodes,
    leader_fault: LeaderFault,
    folder: &Path,
) -> bool {
    let started = Instant::now();
    let result = match (
        adapter,
        play(case, adapter, nodes, leader_fault, folder).await,
    ) {
        (Adapter::Faulty(_), Ok(_)) => Err(anyhow!("this faulty client has passed")),
        (Adapter::Faulty(mistake), Err(error)) if error.to_string().contains(mistake.failure) => {
            Ok(format!("ok, it fails as it must: {}", mistake.failure))
        }
        (_, Ok(Some(figures))) => Ok(format!("ok: {figures}")),
        (_, result) => result.map(|_| "ok".to_owned()),
    };
    let seconds = started.elapsed().as_secs_f64();
    let title = format!("{} {} ({seconds:.1} s)", adapter.name(), case.name);
    match &result {
        Ok(verdict) => println!("{title}: {verdict}"),
        Err(error) => println!("{title}: FAILED: {error:#}"),
    }
    result.is_ok()
}
