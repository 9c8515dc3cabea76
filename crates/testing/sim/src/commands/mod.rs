//! The commands of both binaries: run one seed, many seeds, each seed twice, and the canaries (runs
//! with one safety rule switched off, which must fail). Every seed runs in a process of its own.

#[cfg(feature = "sabotage")]
mod canary;
mod logs;
mod sweep;
mod timeline;
mod twice;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

use anyhow::Context;
use billing_core::AuditEvent;
use clap::{Parser, Subcommand};

use crate::ledger_log::LogRecorder;
use crate::properties::BrokenProperty;
use crate::random::SeededRandom;
use crate::scenarios::{self, CHOICES, FailedStories, Scenario};
use crate::system_clocks;
use crate::world::World;

/// How the name of a hidden choice begins, where that of a safety rule can stand.
const CHOICE_PREFIX: &str = "choice.";

const AFTER: &str = "\
Examples:
  billing-sim run own_charges --seed 7         one run; the last line names the hash of its trace
  billing-sim run own_charges --seed 7 -v      the same, every event as it happens
  billing-sim sweep --seeds 200 --first-seed 1 many runs, two at a time, with progress
  billing-sim sweep --scenario fast_shop --seeds 200
                                               10,000 stories of the shop; failures are shrunk
  billing-sim twice --seeds 8                  each seed in two processes: the same trace, byte by byte?
  billing-sim-sabotaged canary                 each safety rule switched off: does a property fail?

Exit codes: 0 everything held; 1 something was broken, and the output says how to repeat it; 2 the run could not be made.";

/// The simulation of billingd: real nodes, clients, workers and gates over a network, disks and
/// clocks that a seed decides.
#[derive(Parser)]
#[command(name = "billing-sim", after_help = AFTER)]
struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// One scenario under one seed.
    Run(Run),
    /// A scenario under many seeds, each in a process of its own.
    Sweep(sweep::Sweep),
    /// Seeds in two processes each, under real clocks that differ: are the traces equal?
    Twice(twice::Twice),
    /// Switch off each safety rule in turn, and check that a named property fails.
    #[cfg(feature = "sabotage")]
    Canary(canary::Canary),
    /// Record the log entries of some runs, for later releases to replay.
    Logs(logs::Logs),
    /// The names of the scenarios.
    List,
}

#[derive(clap::Args)]
struct Run {
    /// Which scenario.
    #[arg(value_parser = scenarios::ALL.map(|scenario| scenario.name))]
    scenario: String,
    /// Decides every random number of the run.
    #[arg(long)]
    seed: u64,
    /// Write each event to stderr as it happens.
    #[arg(long, short)]
    verbose: bool,
    /// Write the whole trace there, one event a line.
    #[arg(long, value_name = "FILE")]
    trace: Option<PathBuf>,
    /// Write the log entries that the nodes applied there, with state hashes and digests of replies.
    #[arg(long, value_name = "FILE")]
    log: Option<PathBuf>,
    /// Ask no property but this one.
    #[arg(long, value_name = "PROPERTY")]
    only: Option<String>,
    /// Switch this safety rule off, which needs a build with --features sabotage. Or hide a choice
    /// from the shop's operator, as in choice.Refund.
    #[arg(long, value_name = "RULE")]
    without: Option<String>,
    /// Print the shop's failed stories for a sweep, and leave it to shrink them.
    #[arg(long, hide = true)]
    in_sweep: bool,
    /// Give the real clocks another date and another speed, for `twice`.
    #[arg(long, hide = true)]
    skew_real_clocks: bool,
    /// Do not hide the real clocks from the run, for `twice`.
    #[arg(long, hide = true)]
    let_real_clocks_in: bool,
}

/// Reads the arguments, runs the command, and returns the exit code that `--help` explains.
pub fn main() -> ExitCode {
    let done = match Args::parse().command {
        Command::Run(run) => run_seed(&run),
        Command::Sweep(sweep) => sweep.run(),
        Command::Twice(twice) => twice.run(),
        #[cfg(feature = "sabotage")]
        Command::Canary(canary) => canary.run(),
        Command::Logs(logs) => logs.run(),
        Command::List => {
            for scenario in &scenarios::ALL {
                println!("{}", scenario.name);
            }
            Ok(true)
        }
    };
    match done {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("billing-sim: {error:#}");
            ExitCode::from(2)
        }
    }
}

/// Switches the rule off in this process.
#[cfg(feature = "sabotage")]
fn switch_off(rule: &str) -> anyhow::Result<()> {
    billing_core::rules::switch_off(rule.parse()?);
    Ok(())
}

#[cfg(not(feature = "sabotage"))]
fn switch_off(_rule: &str) -> anyhow::Result<()> {
    anyhow::bail!("only billing-sim-sabotaged can switch rules off: `make sim-canary` builds it")
}

/// Returns the scenario and its world before the first step.
fn prepare(run: &Run) -> anyhow::Result<(Scenario, World)> {
    let scenario = scenarios::ALL
        .into_iter()
        .find(|scenario| scenario.name == run.scenario)
        .context("no such scenario")?;
    let mut settings = (scenario.settings)(&SeededRandom::new(run.seed, "setting"));
    if let Some(rule) = &run.without {
        match rule.strip_prefix(CHOICE_PREFIX) {
            Some(choice) if CHOICES.contains(&choice) => {
                settings.hidden_choice = Some(choice.to_owned());
            }
            Some(_) => anyhow::bail!("the choices are {}", CHOICES.join(", ")),
            None => switch_off(rule)?,
        }
    }
    if run.skew_real_clocks {
        system_clocks::skew_real_clocks()?;
    }
    if run.let_real_clocks_in {
        system_clocks::let_real_clocks_in();
    }
    let mut world = World::new(run.seed, settings)?;
    if let Some(property) = &run.only {
        world.check_only(property)?;
    }
    Ok((scenario, world))
}

/// The command line that repeats a run.
fn repeat_line(scenario: &str, seed: u64, without: Option<&str>) -> String {
    let without = without.map_or(String::new(), |rule| format!(" WITHOUT={rule}"));
    format!("repeat with: make sim-one SCENARIO={scenario} SEED={seed}{without}")
}

/// Returns true when every property held.
fn run_seed(run: &Run) -> anyhow::Result<bool> {
    if let Ok(filter) = tracing_subscriber::EnvFilter::try_from_default_env() {
        tracing_subscriber::fmt()
            .with_env_filter(filter)
            .with_writer(std::io::stderr)
            .init();
    }
    let repeat = repeat_line(&run.scenario, run.seed, run.without.as_deref());
    let line = repeat.clone();
    let usual = std::panic::take_hook();
    // A panic in a simulated host can abort the process, so the command is printed first.
    std::panic::set_hook(Box::new(move |info| {
        eprintln!("broken: assertion\n{line}");
        usual(info);
    }));
    let (scenario, mut world) = prepare(run).context("the run cannot be made")?;
    if run.verbose {
        world.record.set_loud();
    }
    let recorder = run.log.as_ref().map(|path| (path, LogRecorder::start()));
    let started = Instant::now();
    let ended = world
        .wait_until_bootstrapped()
        .and_then(|()| (scenario.run)(&mut world));
    // Real clocks change only some runs. With this line, `twice` notices them under every seed.
    world.note(format_args!(
        "the system's clocks have run for {:?}, until {}",
        started.elapsed(),
        jiff::Timestamp::now()
    ));
    if let Some(path) = &run.trace {
        std::fs::write(path, world.record.text())
            .with_context(|| format!("the trace cannot be written to {}", path.display()))?;
    }
    if let (Some((path, recorder)), Ok(())) = (recorder, &ended) {
        let log = recorder.finish(format!("{} {}", scenario.name, run.seed))?;
        std::fs::write(path, postcard::to_vec(&log)?)
            .with_context(|| format!("the log cannot be written to {}", path.display()))?;
    }
    if let Err(error) = &ended {
        let broken = error.downcast_ref::<BrokenProperty>();
        let property = broken.map_or("liveness", |broken| broken.property.as_str());
        let name = scenario.name;
        let at = world.elapsed();
        eprintln!("scenario {name} failed at {at:?}: {error:#}");
        let stories = error.downcast_ref::<FailedStories>();
        // A search has many failures, and each has hundreds of events.
        let is_in_search = run.in_sweep && name.starts_with("fast_shop");
        if let Some(invoice) = broken.and_then(|broken| broken.invoice.as_deref())
            && !is_in_search
        {
            eprint!("{}", timeline::describe(&world, invoice));
        }
        eprintln!("broken: {property}\n{repeat}");
        match stories {
            Some(FailedStories(stories)) if run.in_sweep => {
                stories.iter().for_each(|story| println!("{story}"));
            }
            Some(FailedStories(stories)) => {
                let hidden_choice = world.settings.hidden_choice.as_deref();
                scenarios::print_shrunk(stories.clone(), hidden_choice)?;
            }
            None => {}
        }
    }
    for (_, line) in world.record.lines() {
        if line.starts_with(scenarios::Nuisance::PREFIX) {
            eprintln!("{line}");
        }
    }
    count_segments(&world);
    let undos = world
        .records()
        .iter()
        .filter(|seen| matches!(seen.record.what, AuditEvent::Undone { .. }))
        .count();
    println!(
        "scenario={} seed={} simulated_ms={} events={} undos={undos}{} trace={}",
        scenario.name,
        run.seed,
        world.elapsed().as_millis(),
        world.record.events(),
        sweep::total_pairs(&world.record.totals()),
        world.record.hash()
    );
    Ok(ended.is_ok())
}

/// Adds the segments of each archive's index to the run's totals. It leaves out a node that is down
/// at the end, or cannot read its archive.
fn count_segments(world: &World) {
    for node in world.hosts.values().filter_map(|host| host.node()) {
        if let Ok((sealed, merged)) = node.archive().sealed_and_merged_segments() {
            world.record.add_to_total("segments.sealed", sealed);
            world.record.add_to_total("segments.merged", merged);
        }
    }
}
