//! The scenarios, one file each. `ALL` lists them.

mod batches;
mod broken_disk;
mod committed_ahead;
mod copies;
mod cut_off_holder;
mod cut_off_worker;
mod damaged_archive;
mod duplicates;
mod faulty_phase;
mod half_cut;
mod interrupted_join;
mod late_completion;
mod lease_beliefs;
mod long_outage;
mod lost_writes;
mod own_charges;
mod pace;
mod power_loss;
mod proposals;
mod provider_changed;
mod queue;
mod raw;
mod refusing_provider;
mod repeated_claims;
mod replaced_cluster;
mod restore;
mod restored_decline;
mod shop;
mod shop_payment;
mod signed_webhooks;
mod smoke;
mod snapshot_install;
mod sole_send;
mod stale_words;
mod stalled_leader;
mod standstill;
mod steps;
mod swarm;
mod swarm_changes;
mod swarm_restores;
mod truncation;
mod tunnel;
mod two_ledgers;
mod unheard_settlement;
mod unreadable_disk;
mod vote_then_power_loss;
mod waits;
mod wall_jump;
mod wall_split;

use std::sync::LazyLock;

use anyhow::Result;

use crate::random::SeededRandom;
use crate::world::{World, WorldSettings};

pub use shop::{FailedStories, FailedStory, Nuisance, print_shrunk, story_count};

/// What a simulated operator must do for a run to pass. A canary hides each from the operator.
pub static CHOICES: LazyLock<Vec<&str>> =
    LazyLock::new(|| [shop::CHOICES, own_charges::restores::STEPS].concat());

/// A scenario and its world.
pub struct Scenario {
    pub name: &'static str,
    pub settings: fn(&SeededRandom) -> WorldSettings,
    /// Called when every node has applied the bootstrap.
    pub run: fn(&mut World) -> Result<()>,
}

/// The scenario in the module of this name. The settings are the module's own, unless they are
/// given here.
macro_rules! scenario {
    ($module:ident) => {
        scenario!($module, $module::settings)
    };
    ($module:ident, $settings:expr) => {
        Scenario {
            name: stringify!($module),
            settings: $settings,
            run: $module::run,
        }
    };
}

/// Three nodes without workers, and clients that compete for leases.
fn callers(count: u64) -> WorldSettings {
    WorldSettings {
        callers: count,
        ..WorldSettings::default()
    }
}

const fn in_fast_shop(name: &'static str, run: fn(&mut World) -> Result<()>) -> Scenario {
    Scenario {
        name,
        settings: |_| shop::fast_settings(),
        run,
    }
}

pub const ALL: [Scenario; 54] = [
    scenario!(swarm),
    scenario!(swarm_changes),
    scenario!(swarm_restores),
    scenario!(shop),
    in_fast_shop("fast_shop", shop::run_fast),
    in_fast_shop("shop_stories", shop::run_fixed),
    scenario!(smoke, |_| callers(0)),
    scenario!(broken_disk, |_| callers(0)),
    scenario!(unreadable_disk, snapshot_install::settings),
    scenario!(snapshot_install),
    scenario!(duplicates),
    scenario!(truncation, |_| callers(1)),
    scenario!(stalled_leader, |_| callers(2)),
    scenario!(standstill, |_| callers(0)),
    scenario!(pace, |_| callers(1)),
    scenario!(long_outage),
    scenario!(provider_changed),
    scenario!(restore),
    scenario!(sole_send),
    scenario!(cut_off_worker),
    scenario!(cut_off_holder, |_| callers(0)),
    scenario!(vote_then_power_loss, |_| callers(0)),
    scenario!(power_loss),
    scenario!(lost_writes, |_| callers(2)),
    scenario!(stale_words),
    scenario!(copies, |_| callers(0)),
    scenario!(half_cut),
    scenario!(repeated_claims, |_| callers(1)),
    scenario!(unheard_settlement),
    scenario!(two_ledgers),
    scenario!(late_completion),
    scenario!(refusing_provider, long_outage::settings),
    scenario!(signed_webhooks),
    scenario!(shop_payment),
    scenario!(wall_jump),
    scenario!(wall_split, wall_jump::settings),
    scenario!(restored_decline),
    scenario!(replaced_cluster),
    scenario!(committed_ahead, |_| callers(0)),
    scenario!(interrupted_join),
    scenario!(damaged_archive),
    scenario!(lease_beliefs, |_| callers(0)),
    scenario!(waits, |_| callers(0)),
    scenario!(tunnel, |_| callers(0)),
    scenario!(own_charges),
    Scenario {
        name: "own_charges_short",
        settings: own_charges::settings,
        run: own_charges::run_short,
    },
    Scenario {
        name: "own_charges_changes",
        settings: own_charges::changes::settings,
        run: own_charges::changes::run,
    },
    Scenario {
        name: "own_charges_restores",
        settings: own_charges::restores::settings,
        run: own_charges::restores::run,
    },
    Scenario {
        name: "own_rollback",
        settings: own_charges::rollback::settings,
        run: own_charges::rollback::run,
    },
    Scenario {
        name: "own_outage",
        settings: own_charges::outage::settings,
        run: own_charges::outage::run,
    },
    Scenario {
        name: "own_outage_failover",
        settings: own_charges::outage::settings,
        run: own_charges::outage::run_with_failover,
    },
    Scenario {
        name: "own_stories",
        settings: |_| callers(0),
        run: own_charges::stories::run,
    },
    Scenario {
        name: "own_slow_look_up",
        settings: |_| callers(0),
        run: own_charges::stories::run_slow_look_up,
    },
    scenario!(batches, |_| callers(1)),
];
