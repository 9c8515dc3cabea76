//! Compares a ledger of the newest release with a simple model, over a million random commands, and
//! ledgers of older releases over fewer. The model has the lease and attempt rules, and shares no
//! code with the ledger. `balances` and `today` judge the other rules about money. A failure prints
//! the command that repeats it.
//!
//! Environment variables: `MODEL_COMMANDS` is the number of commands, and `MODEL_STORIES` the number
//! of stories. `TEST_SIZE=full` makes them 1,000,000 and 3,000. `MODEL_SEED` runs one seed.

#![allow(clippy::expect_used, reason = "a test: what is drawn is in bounds")]
#![allow(
    clippy::disallowed_macros,
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "a test: it reads its settings, runs threads, and prints its progress and time"
)]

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

use billing_core::limits::RELEASE;
use billing_testkit::by_size;

use run::{Checks, run};
use tally::Tally;

const COMMANDS: u64 = 1_000_000;
/// One seed for each test.
const COMMANDS_SMALL: u64 = COMMANDS_PER_SEED;
const STORIES: u64 = 3_000;
const STORIES_SMALL: u64 = 10;
const COMMANDS_PER_SEED: u64 = 10_000;
/// How often each expected command, answer and rule must occur in a million commands.
const TIMES_MIN: u64 = 20;
const PROGRESS_EVERY: u64 = 200_000;
const THREADS_MAX: usize = 4;

fn env_number(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    match text.parse() {
        Ok(number) => Some(number),
        Err(_) => panic!("{name} must be a number, not {text:?}"),
    }
}

/// How many random stories a test plays.
fn stories() -> u64 {
    env_number("MODEL_STORIES").unwrap_or(by_size(STORIES_SMALL, STORIES))
}

#[test]
fn the_ledger_does_what_a_naive_model_says() {
    run_seeds("naive_model_says", Checks::Everything, RELEASE, 1);
}

/// Nodes replay old log entries under the rules of their release.
#[test]
fn releases_1_and_2_keep_their_rules() {
    run_seeds("releases_1_and_2", Checks::Everything, 2, 5);
}

#[test]
fn release_3_keeps_its_rules() {
    run_seeds("release_3", Checks::Everything, 3, 20);
}

#[test]
fn release_4_keeps_its_rules() {
    run_seeds("release_4", Checks::Everything, 4, 20);
}

#[test]
fn the_providers_books_show_one_charge_under_the_newest_release() {
    run_seeds("books", Checks::BooksAlone, RELEASE, 5);
}

/// Runs the commands of a full run, divided by `divisor`. `test` selects the calling test.
fn run_seeds(test: &str, checks: Checks, release: u32, divisor: u64) {
    let commands =
        env_number("MODEL_COMMANDS").unwrap_or(by_size(COMMANDS_SMALL, COMMANDS)) / divisor;
    let seeds = match env_number("MODEL_SEED") {
        Some(seed) => seed..=seed,
        None => 1..=commands.div_ceil(COMMANDS_PER_SEED),
    };
    let began = Instant::now();
    let mut done = 0;
    let mut tally = Tally::default();
    let threads = std::thread::available_parallelism()
        .map_or(1, usize::from)
        .min(THREADS_MAX);
    std::thread::scope(|scope| {
        let (sender, results) = mpsc::channel();
        for first in 0..threads {
            let sender = sender.clone();
            let mut seeds = seeds.clone().skip(first).step_by(threads);
            // A failure drops the receiver, and so stops the threads.
            let play =
                move |seed| sender.send((seed, run(seed, COMMANDS_PER_SEED, checks, release)));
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
    if env_number("MODEL_SEED").is_none() {
        assert!(done >= commands, "only {done} commands were tried");
        // Releases 3 and 4 have no lease or attempt rule that the newest one lacks.
        let has_own_rules = release <= 2 || release == RELEASE;
        if checks == Checks::Everything && has_own_rules && commands >= COMMANDS / divisor {
            let missed = tally.missed(release, TIMES_MIN / divisor);
            assert!(
                missed.is_empty(),
                "these occurred too seldom to be tested: {missed:?}"
            );
        }
    }
}
