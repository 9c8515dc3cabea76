//! `billing-model` runs the searches and compares their verdicts with the expected ones. Exit code
//! 0: all as expected; 1: at least one differs; 2: nothing was run.

use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::{collections::BTreeMap, thread};

use anyhow::{Context, Result, bail};
use billing_model::catalogue::{self, searches};
use billing_model::config::{SearchConfig, SearchResult};
use billing_model::search::{SearchOutcome, search};
use clap::{Parser, Subcommand};

/// Searches every order of events around one invoice for a second charge.
///
/// In the searches named `own`, three instances of an application call their provider between Begin
/// and Finish. Leases end at any moment, instances crash or stall, and replies are lost. `look-up`,
/// `news`, `reversal`, `second-id`, `early-news` and `give-back` add payments that take time, come
/// back or get lost. `ask-first`, `not-sent`, `rollback` and `check` add blind look-ups, false
/// reports and a ledger that is rolled back. The other searches are of the Stripe worker, and
/// `balance` adds its amounts and the customer.
///
/// A search with all rules in place must find no double charge. A search with a rule missing must
/// find one, unless the catalogue says that the rule protects something else.
#[derive(Debug, Parser)]
#[command(
    name = "billing-model",
    version = billing_env::VERSION,
    after_help = "\
Examples:
  billing-model                         all searches; exit code 0 if every verdict is the expected one
  billing-model run own look-up         those whose names begin so
  billing-model show own/second-holder  the shortest way to two charges when that rule is missing
  billing-model list                    names, and what each search assumes"
)]
struct Args {
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run searches, and compare their verdicts with the expected ones (the default)
    Run {
        /// Run only searches whose names begin like this; without names, all
        names: Vec<String>,
        /// Searches to run at the same time; each takes up to 6 GB of memory
        #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=16))]
        jobs: u8,
    },
    /// Run one search and print each step to the double charge or the wrong money
    Show { name: String },
    /// List names, expected verdicts, and what each search assumes
    List,
}

fn main() -> ExitCode {
    match run(Args::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("billing-model: {error:#}");
            ExitCode::from(2)
        }
    }
}

fn run(args: Args) -> Result<bool> {
    let everything = Command::Run {
        names: Vec::new(),
        jobs: 2,
    };
    match args.command.unwrap_or(everything) {
        Command::Run { names, jobs } => run_all(&names, usize::from(jobs)),
        Command::Show { name } => {
            let config = catalogue::named(&name).with_context(|| {
                format!("there is no search {name}; `billing-model list` names them")
            })?;
            Ok(show(config))
        }
        Command::List => {
            for config in searches() {
                println!(
                    "{:<42} {:<8} {}",
                    config.name,
                    expected(config),
                    config.what
                );
            }
            Ok(true)
        }
    }
}

/// Runs the searches and prints one line for each, in the catalogue's order.
fn run_all(names: &[String], jobs: usize) -> Result<bool> {
    let begins = |config: &&SearchConfig| {
        names.is_empty()
            || names
                .iter()
                .any(|name| config.name.starts_with(name.as_str()))
    };
    let chosen: Vec<&SearchConfig> = searches().filter(begins).collect();
    if chosen.is_empty() {
        bail!(
            "no search begins with {}; `billing-model list` names them",
            names.join(" or ")
        );
    }
    println!(
        "{:<42} {:>9} {:>5} {:>8}  {:<32} expected",
        "search", "states", "depth", "seconds", "verdict"
    );
    let next = AtomicUsize::new(0);
    let (done, results) = mpsc::sync_channel(chosen.len());
    let mut wrong = 0;
    let mut states = 0;
    thread::scope(|scope| {
        for _ in 0..jobs {
            let done = done.clone();
            let next = &next;
            let chosen = &chosen;
            scope.spawn(move || {
                loop {
                    let at = next.fetch_add(1, Ordering::Relaxed);
                    let Some(config) = chosen.get(at) else {
                        break;
                    };
                    // The receiver is gone only if the main thread panicked.
                    if done.send((at, search(config))).is_err() {
                        break;
                    }
                }
            });
        }
        drop(done);
        let mut early = BTreeMap::new();
        let mut shown = 0;
        for (at, outcome) in results {
            early.insert(at, outcome);
            while let Some(outcome) = early.remove(&shown) {
                states += outcome.states;
                wrong += usize::from(!line(chosen[shown], &outcome));
                shown += 1;
            }
        }
        wrong += chosen.len() - shown; // A search that panicked has printed its reason to stderr.
    });
    println!(
        "{} searches, {states} states, {wrong} with another verdict than the expected one",
        chosen.len()
    );
    Ok(wrong == 0)
}

fn line(config: &SearchConfig, outcome: &SearchOutcome) -> bool {
    let right = outcome.as_expected(config.expected);
    println!(
        "{:<42} {:>9} {:>5} {:>8.1}  {:<32} {}{}",
        config.name,
        outcome.states,
        outcome.depth,
        outcome.seconds,
        verdict(outcome),
        expected(config),
        if right { "" } else { "  WRONG" }
    );
    if !right {
        steps(outcome);
    }
    right
}

fn verdict(outcome: &SearchOutcome) -> String {
    match &outcome.finding {
        Ok((SearchResult::Safe, _)) => "safe".to_owned(),
        Ok((SearchResult::Double, steps)) => {
            format!("double charge found in {} steps", steps.len())
        }
        Ok((SearchResult::TwoOpen, steps)) => format!("two open attempts in {} steps", steps.len()),
        Ok((SearchResult::WrongMoney, steps)) => {
            format!("wrong money found in {} steps", steps.len())
        }
        Err(_) => "broken model".to_owned(),
    }
}

fn expected(config: &SearchConfig) -> &'static str {
    match config.expected {
        SearchResult::Safe => "safe",
        SearchResult::Double => "double",
        SearchResult::TwoOpen => "two open",
        SearchResult::WrongMoney => "wrong",
    }
}

fn steps(outcome: &SearchOutcome) {
    match &outcome.finding {
        Ok((SearchResult::Safe, _)) => println!("  every reachable state keeps every property"),
        Ok((_, steps)) => {
            for (at, step) in steps.iter().enumerate() {
                println!("  {:>2}  {step}", at + 1);
            }
        }
        Err(what) => println!("  {what}"),
    }
}

fn show(config: &SearchConfig) -> bool {
    let outcome = search(config);
    println!("{}: {}", config.name, config.what);
    println!(
        "{} ({} states, {:.1} s)",
        verdict(&outcome),
        outcome.states,
        outcome.seconds
    );
    steps(&outcome);
    outcome.as_expected(config.expected)
}
