//! Shows for random stories that order, repetition, and a mistake with its remedy change no sum in
//! silence. `story.rs` draws what happens in the world, `oracle.rs` says what the customer then
//! owes, `delivery.rs` tells it to a ledger in four ways, and `properties.rs` compares the two.
//!
//! Environment variables: `JOURNAL_STORIES` is the number of stories, which `TEST_SIZE=full` makes
//! 3,000. `JOURNAL_SEED` runs one story. A failure prints the shortest stories, each with the command
//! that repeats it.

#![allow(clippy::expect_used, reason = "a test: what is drawn is in bounds")]
#![allow(
    clippy::disallowed_macros,
    clippy::disallowed_methods,
    reason = "a test: it reads its settings, runs threads, and prints its tally"
)]

mod commands;
mod delivery;
#[path = "../model/dice.rs"]
mod dice;
mod mistakes;
mod office;
mod oracle;
mod properties;
mod story;
mod tally;
mod transcript;

use billing_core::InvoiceStatus;
use billing_testkit::by_size;
use delivery::{Courier, Delivery, Outcome};
use dice::Dice;
use mistakes::RemedyKind;
use office::Office;
use properties::{Property, Violation};
use story::Story;
use tally::{FailedStory, Tally};

const STORIES: u64 = 3_000;
const STORIES_SMALL: u64 = 40;
const THREADS_MAX: usize = 4;
/// For each property.
const FAILURES_PRINTED_MAX: usize = 4;
const DELIVERIES: [Delivery; 4] = [
    Delivery::InOrder,
    Delivery::Late,
    Delivery::Repeated,
    Delivery::Mistaken,
];

/// A story in which a property does not hold.
struct Failure {
    delivery: Delivery,
    violation: Violation,
    /// The ledger at that moment.
    office: Office,
}

fn env_number(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    match text.parse() {
        Ok(number) => Some(number),
        Err(_) => panic!("{name} must be a number, not {text:?}"),
    }
}

#[test]
fn order_repetition_and_mended_mistakes_change_no_sum_in_silence() {
    let stories = env_number("JOURNAL_STORIES").unwrap_or(by_size(STORIES_SMALL, STORIES));
    let only_seed = env_number("JOURNAL_SEED");
    let seeds = only_seed.map_or(1..=stories, |seed| seed..=seed);
    let threads = std::thread::available_parallelism()
        .map_or(1, usize::from)
        .min(THREADS_MAX);
    let mut tally = Tally::default();
    std::thread::scope(|scope| {
        let players: Vec<_> = (0..threads)
            .map(|first| seeds.clone().skip(first).step_by(threads))
            .map(|seeds| scope.spawn(|| play_all(seeds)))
            .collect();
        for player in players {
            tally.merge(player.join().expect("no panic"));
        }
    });
    tally.print();
    tally.failures.sort_unstable();
    for failed in tally
        .failures
        .chunk_by(|one, other| one.property == other.property)
    {
        println!(
            "\n{:?} fails in {} stories",
            failed[0].property,
            failed.len()
        );
        for story in failed.iter().take(FAILURES_PRINTED_MAX) {
            print_failure(story.seed);
        }
    }
    assert_eq!(tally.failures.len(), 0, "stories that fail");
    println!("every property holds in all {} stories", seeds.count());
    if only_seed.is_none() && stories >= STORIES {
        tally.assert_coverage(stories);
    }
}

fn play_all(seeds: impl Iterator<Item = u64>) -> Tally {
    let empty = Office::new();
    let mut tally = Tally::default();
    for seed in seeds {
        if let Err(failure) = play(seed, &empty, &mut tally) {
            tally.failures.push(FailedStory {
                property: failure.violation.property,
                audit_records: failure.office.ledger.audit_last_index(),
                seed,
            });
        }
    }
    tally
}

/// Delivers one story in each way, to copies of the `empty` ledger.
fn play(seed: u64, empty: &Office, tally: &mut Tally) -> Result<(), Box<Failure>> {
    let mut dice = Dice::new(seed);
    let story = Story::draw(&mut dice);
    tally.add_story(&story);
    let mut in_order = Outcome::default();
    for delivery in DELIVERIES {
        let dice = Dice::new(dice.below(u64::MAX));
        let mut courier = Courier::new(empty.clone(), &story, delivery, dice);
        let outcome = courier
            .deliver_story()
            .and_then(|outcome| check_no_trace(&outcome, &in_order).map(|()| outcome))
            .map_err(|violation| Failure {
                delivery,
                violation,
                office: courier.office,
            })?;
        tally.add_outcome(delivery, &outcome);
        if delivery == Delivery::InOrder {
            in_order = outcome;
        }
    }
    Ok(())
}

/// Compares a story whose mistake was mended with the same story without it. A strike gives the
/// sums of an undo, but starts no charge, so its status and schedule may differ.
///
/// An invoice that is stated while a lost dispute is struck does not fail by that loss. If a win
/// then replaces the strike, nothing is left to undo, and the win is no reason to stop workers.
fn check_no_trace(mended: &Outcome, faultless: &Outcome) -> Result<(), Violation> {
    let Some(remedy) = &mended.remedy else {
        return Ok(());
    };
    let balances = |outcome: &Outcome| outcome.standings.map(|standing| Some(standing?.balance));
    let is_equal = match remedy.kind {
        RemedyKind::Strike => balances(mended) == balances(faultless),
        RemedyKind::Undo | RemedyKind::Correction => mended
            .standings
            .iter()
            .zip(&faultless.standings)
            .all(|pair| match pair {
                (Some(one), Some(other)) if mended.is_strike_replaced && one != other => {
                    (one.status, other.status) == (InvoiceStatus::Pending, InvoiceStatus::Failed)
                        && one.balance == other.balance
                }
                (one, other) => one == other,
            }),
    };
    Property::MistakeLeavesNoTrace.require(is_equal, || {
        format!(
            "{:?}\nwithout the mistake: {:?}",
            mended.standings, faultless.standings
        )
    })
}

/// Plays a failed story again, and prints it.
fn print_failure(seed: u64) {
    let mut empty = Office::new();
    empty.transcript = Some(Vec::new());
    let Err(failure) = play(seed, &empty, &mut Tally::default()) else {
        panic!("seed {seed} has failed only once");
    };
    let Failure {
        delivery,
        violation,
        office,
    } = *failure;
    println!("\n{delivery:?}:");
    println!("{}", office.transcript.unwrap_or_default().join("\n"));
    println!("{}", violation.detail);
    println!("repeat with: JOURNAL_SEED={seed} cargo test -p billing-core --test journal");
}
