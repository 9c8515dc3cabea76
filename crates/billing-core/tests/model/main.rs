//! Compares the ledger with a simple model, over a million random commands. The model has the
//! rules of releases 1 and 2, and shares no code with the ledger. Newer rules are judged by the
//! provider's books, in `balances` and in `today`. A failure prints the command that repeats it.
//!
//! Environment variables: `MODEL_COMMANDS` is the number of commands (1,000,000). `MODEL_STORIES` is
//! the number of stories in `balances` (3,000). `MODEL_SEED` runs one seed.

#![allow(clippy::expect_used, reason = "a test: what is drawn is in bounds")]

mod balances;
#[allow(dead_code, reason = "the random stories use only its player")]
#[path = "../stories/check.rs"]
mod check;
mod clock;
mod deck;
mod dice;
mod gates;
mod naive;
mod provider;
mod run;
mod tally;
mod today;

use std::sync::mpsc;
use std::time::Instant;

use run::{Watch, run};
use tally::Tally;

const COMMANDS: u64 = 1_000_000;
const COMMANDS_PER_SEED: u64 = 10_000;
const PROGRESS_EVERY: u64 = 200_000;
const THREADS_MAX: usize = 4;

fn knob(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    match text.parse() {
        Ok(number) => Some(number),
        Err(_) => panic!("{name} must be a number, not {text:?}"),
    }
}

#[test]
fn the_ledger_does_what_a_naive_model_says() {
    run_seeds(
        Watch::Everything,
        knob("MODEL_COMMANDS").unwrap_or(COMMANDS),
    );
}

#[test]
fn the_providers_books_show_one_charge_under_the_newest_release() {
    run_seeds(
        Watch::BooksAlone,
        knob("MODEL_COMMANDS").unwrap_or(COMMANDS) / 5,
    );
}

fn run_seeds(watch: Watch, commands: u64) {
    let seeds = match knob("MODEL_SEED") {
        Some(seed) => seed..=seed,
        None => 1..=commands.div_ceil(COMMANDS_PER_SEED),
    };
    let began = Instant::now();
    let (mut done, mut tally) = (0, Tally::default());
    let threads = std::thread::available_parallelism()
        .map_or(1, usize::from)
        .min(THREADS_MAX);
    let test = match watch {
        Watch::Everything => "naive",
        Watch::BooksAlone => "books",
    };
    std::thread::scope(|scope| {
        let (sender, results) = mpsc::channel();
        for first in 0..threads {
            let (sender, mut seeds) = (sender.clone(), seeds.clone().skip(first).step_by(threads));
            // A failure drops the receiver, and so stops the threads.
            let play = move |seed| sender.send((seed, run(seed, COMMANDS_PER_SEED, watch)));
            scope.spawn(move || seeds.all(|seed| play(seed).is_ok()));
        }
        drop(sender);
        for (seed, result) in results {
            let (many, counted) = result.unwrap_or_else(|failure| {
                let repeat = format!("MODEL_SEED={seed} cargo test -p billing-core --test model");
                panic!("{failure}\n\nrepeat with: {repeat} {test}")
            });
            tally.merge(&counted);
            done += many;
            if (done - many) / PROGRESS_EVERY != done / PROGRESS_EVERY {
                let seconds = began.elapsed().as_secs_f64();
                println!("model: {done} commands, {seconds:.1} s");
            }
        }
    });
    tally.print();
    println!(
        "model: {done} commands agree, {:.1} s",
        began.elapsed().as_secs_f64()
    );
    if knob("MODEL_SEED").is_none() {
        assert!(done >= commands, "only {done} commands were tried");
        if watch == Watch::Everything && commands >= COMMANDS {
            let missed = tally.missed();
            assert!(
                missed.is_empty(),
                "these occurred too seldom to be tested: {missed:?}"
            );
        }
    }
}
