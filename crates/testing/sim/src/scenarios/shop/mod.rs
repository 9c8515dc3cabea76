//! Weeks in the life of a shop, with the real worker, source, webhooks and reconciliation. Each
//! customer has a story, which is drawn beforehand or stored. The provider's books and the shop's
//! true debts judge the result. See docs/stripe/internals/shop.md.
//!
//! An *act* is something that a customer, the shop, a bank or an operator does. A *debt* is passed
//! as its index in `Shop::debts`, and a *customer* as its index in `Shop::customers`.

mod acts;
mod advice;
mod application;
mod books;
mod charges;
mod closing;
mod collection;
mod customer;
mod debt;
mod deferrals;
mod exemptions;
mod findings;
mod generate;
mod judge;
mod methods;
mod mistakes;
mod new_methods;
mod observe;
mod operator;
mod play;
mod recovery;
mod shrink;
mod state;
mod storage;
mod stored;
mod story;
mod table;
mod time;
mod webhooks;
mod worker_setup;
mod workers;

use std::time::Duration;

use anyhow::Result;

pub use self::advice::CHOICES;
pub use self::exemptions::Nuisance;
use self::generate::Upsets;
pub use self::play::FailedStories;
use self::play::{Impossible, play};
pub use self::shrink::print_shrunk;
pub use self::story::FailedStory;
use self::story::Story;
use self::time::LONG_BEAT;
use crate::faults::Kind;
use crate::machines::node::NodeSettings;
use crate::random::SeededRandom;
use crate::world::{World, WorldSettings};

/// The customers of one world with faults.
const CUSTOMERS: usize = 8;
/// The customers of one fast world without a restore.
const FAST_CUSTOMERS: usize = 99;

/// The full mode: three nodes, and faults.
pub fn settings(_: &SeededRandom) -> WorldSettings {
    WorldSettings {
        workers: 2,
        webhooks: true,
        live: true,
        ..WorldSettings::default()
    }
}

/// The fast mode: one node, no faults, and no idle waiting.
pub fn fast_settings() -> WorldSettings {
    WorldSettings {
        nodes: 1,
        workers: 2,
        webhooks: true,
        live: true,
        fast: true,
        worker_ttl: 4 * LONG_BEAT,
        // High enough that a stall holds the charge of every due invoice.
        concurrency: 3 * FAST_CUSTOMERS,
        scan_every: LONG_BEAT - Duration::from_secs(1),
        node: NodeSettings {
            snapshot_every: 2_000,
            log_kept: 50,
        },
        ..WorldSettings::default()
    }
}

/// `shop`: a few stories under faults.
pub fn run(world: &mut World) -> Result<()> {
    let random = SeededRandom::new(world.seed, "faults of the shop");
    let sixths = random.one_of(&[1, 1, 3]);
    let mut faults = Kind::ALL.to_vec();
    faults.retain(|_| random.below(6) < sixths);
    let upsets = random.one_of(&[Upsets::None, Upsets::Restore]);
    let stories = generate::stories(world.seed, CUSTOMERS, upsets);
    play(world, &stories, Impossible::Skipped, &faults)
}

/// `fast_shop`: the search.
pub fn run_fast(world: &mut World) -> Result<()> {
    let stories = fast_stories(world.seed);
    play(world, &stories, Impossible::Skipped, &[])
}

/// `shop_stories`: the fixed story whose number is the seed.
pub fn run_fixed(world: &mut World) -> Result<()> {
    let story = stored::by_seed(stored::fixed()?, world.seed)?;
    play(world, &[story], Impossible::Fails, &[])
}

/// The number of stored stories, if the scenario plays the one whose number is the seed.
pub fn story_count(scenario: &str) -> Result<Option<u64>> {
    Ok(match scenario {
        "shop_stories" => Some(stored::fixed()?.len() as u64),
        _ => None,
    })
}

/// Two seeds have a hundred stories. The even one has a single story with a restore.
fn fast_stories(seed: u64) -> Vec<Story> {
    if seed.is_multiple_of(2) {
        generate::stories(seed, 1, Upsets::Restore)
    } else {
        generate::stories(seed, FAST_CUSTOMERS, Upsets::None)
    }
}
