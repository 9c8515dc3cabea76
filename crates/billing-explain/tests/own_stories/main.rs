//! Random stories of one invoice that its application charges, on a bare ledger. The judge has its
//! own provider, bank and books, and a clerk answers billingd's advice from those. `judge.rs` has the
//! demands. See docs/internals/testing.md.
//!
//! Environment variables: `OWN_STORIES` is the number of stories, and `OWN_FIRST_SEED` the first seed.
//! A failure prints the shrunk stories, each with the command that repeats it.

#![allow(
    clippy::expect_used,
    reason = "a test: the stories draw values in bounds"
)]
#![allow(
    clippy::disallowed_macros,
    clippy::disallowed_methods,
    reason = "a test: it reads its settings, runs threads, and prints its tally"
)]

mod application;
mod books;
mod clerk;
mod judge;
mod node;
mod provider;
mod restore;
mod slips;
mod story;
mod table;
mod world;

use std::collections::{BTreeMap, BTreeSet};

use billing_core::limits::RELEASE;
use billing_core::release::ONE_SUM;
use judge::Demand;
use story::{Network, Outcome, Setup, Story};
use world::World;

const STORIES: u64 = 300;
/// These have found faults that few stories reach.
const KEPT_SEEDS: [u64; 15] = [
    10_267, 12_262, 13_463, 13_730, 24_947, 35_768, 36_284, 333_714, 707_719, 708_749, 708_781,
    723_217, 726_349, 727_857, 729_000,
];
/// These have too, with the rare steps.
const KEPT_ROUGH_SEEDS: [u64; 9] = [
    5_035_435, 6_011_170, 7_002_062, 7_004_299, 7_011_263, 7_011_816, 7_015_022, 7_015_602,
    7_017_291,
];
const THREADS_MAX: usize = 4;
/// For each demand.
const SHRUNK_MAX: usize = 12;

/// What a story has shown.
struct Played {
    seed: u64,
    needs: BTreeSet<String>,
    permissions: u64,
    broken: Option<Demand>,
}

fn env_number(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    match text.parse() {
        Ok(number) => Some(number),
        Err(_) => panic!("{name} must be a number, not {text:?}"),
    }
}

#[test]
fn the_money_is_right_or_listed_and_the_advice_empties_the_list() {
    let first = env_number("OWN_FIRST_SEED").unwrap_or(1);
    let seeds = first..first + env_number("OWN_STORIES").unwrap_or(STORIES);
    let threads = std::thread::available_parallelism()
        .map_or(1, usize::from)
        .min(THREADS_MAX);
    let played: Vec<Played> = std::thread::scope(|scope| {
        let players: Vec<_> = (0..threads)
            .map(|nth| seeds.clone().skip(nth).step_by(threads))
            .map(|seeds| scope.spawn(|| seeds.map(play).collect::<Vec<_>>()))
            .collect();
        players
            .into_iter()
            .flat_map(|player| player.join().expect("no panic"))
            .collect()
    });
    print_needs(&played);

    let mut failures: BTreeMap<Demand, Vec<u64>> = BTreeMap::new();
    for story in &played {
        if let Some(demand) = story.broken {
            failures.entry(demand).or_default().push(story.seed);
        }
    }
    for (demand, seeds) in &failures {
        println!("\n{demand:?} fails in {} stories", seeds.len());
        print_shrunk(*demand, seeds);
    }
    assert!(failures.is_empty(), "seeds that fail: {failures:?}");
    println!("every demand holds for the seeds {seeds:?}");
}

#[test]
fn the_stories_that_have_found_rare_faults_hold() {
    let plain = KEPT_SEEDS.map(|seed| (seed, Story::draw_without_rare_steps(seed)));
    let rough = KEPT_ROUGH_SEEDS.map(|seed| (seed, Story::draw(seed)));
    for (seed, story) in plain.into_iter().chain(rough) {
        if let Some(demand) = broken_by(&story, RELEASE) {
            print_failure(
                demand,
                seed,
                &story.shrink(|story| broken_by(story, RELEASE) == Some(demand)),
            );
            panic!("seed {seed} breaks {demand:?}");
        }
    }
}

#[test]
fn the_judge_finds_wrong_money_and_wrong_refunds_in_release_7() {
    let mut unseen = BTreeSet::from([Demand::WrongMoneyIsListed, Demand::RefundsOnlyTheExcess]);
    for seed in 1..=STORIES {
        if let Some(demand) = broken_by(&Story::draw_without_rare_steps(seed), ONE_SUM - 1) {
            unseen.remove(&demand);
        }
        if unseen.is_empty() {
            return;
        }
    }
    panic!("release 7 has never broken {unseen:?}");
}

#[test]
fn the_silence_of_an_application_and_its_end_have_events() {
    let story = Story {
        setup: Setup::default(),
        steps: Vec::new(),
    };
    let mut world = World::new(&story, RELEASE);
    assert!(world.charge(Outcome::Declined, Network::Fine).is_ok());
    let declined_at = world.node.ledger.audit_last_index();
    world.node.wait(30 * 24 * node::HOUR_MS);
    assert!(world.charge(Outcome::Succeeds, Network::Fine).is_ok());

    let events = table::events_after(declined_at, &world.node.ledger, &node::invoice_id());
    let kinds: Vec<&str> = events.iter().map(|event| event.kind.as_str()).collect();
    assert_eq!(
        kinds.join(", "),
        "person_needed, person_not_needed, charging, payment, paid"
    );
    assert_eq!(events[0].reason, "application_silent");
    assert_eq!(world.node.table.fault, None);
}

fn play(seed: u64) -> Played {
    let story = Story::draw(seed);
    let mut world = World::new(&story, RELEASE);
    let verdict = world.play(&story.steps);
    Played {
        seed,
        needs: world.needs,
        permissions: world.permissions,
        broken: verdict.err().map(|violation| violation.demand),
    }
}

fn broken_by(story: &Story, release: u32) -> Option<Demand> {
    let verdict = World::new(story, release).play(&story.steps);
    verdict.err().map(|violation| violation.demand)
}

fn print_needs(played: &[Played]) {
    let permissions: u64 = played.iter().map(|story| story.permissions).sum();
    let with_person = played.iter().filter(|story| !story.needs.is_empty());
    println!(
        "{} stories got {permissions} permissions, and {} needed a person:",
        played.len(),
        with_person.count()
    );
    let mut by_cause: BTreeMap<&str, usize> = BTreeMap::new();
    for need in played.iter().flat_map(|story| &story.needs) {
        *by_cause.entry(need).or_default() += 1;
    }
    for (cause, stories) in by_cause {
        println!("{stories:>7}  {cause}");
    }
}

/// Shrinks the first failures, and prints them, the shortest first.
fn print_shrunk(demand: Demand, seeds: &[u64]) {
    let fails = |story: &Story| broken_by(story, RELEASE) == Some(demand);
    let mut shrunk: Vec<(u64, Story)> = seeds
        .iter()
        .take(SHRUNK_MAX)
        .map(|seed| (*seed, Story::draw(*seed).shrink(fails)))
        .collect();
    shrunk.sort_by_key(|(_, story)| story.steps.len());
    for (seed, story) in shrunk {
        print_failure(demand, seed, &story);
    }
}

fn print_failure(demand: Demand, seed: u64, story: &Story) {
    let mut world = World::new(story, RELEASE);
    world.transcript = Some(Vec::new());
    let violation = world.play(&story.steps).expect_err("the same story");
    println!("\n{story:?}");
    println!("{}", world.transcript.unwrap_or_default().join("\n"));
    println!("{demand:?}: {}", violation.detail);
    println!(
        "repeat with: OWN_FIRST_SEED={seed} OWN_STORIES=1 cargo test -p billing-explain --test own_stories"
    );
}
