//! One node or all nodes lose power under load, right after a snapshot was taken and the log was
//! purged. Each node can start: its last valid snapshot is complete, and the log follows it without
//! a gap.

use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::Result;

use super::proposals::start_ticking;
use super::steps::{finish_run, pick, writes};
use crate::faults::draw_crash;
use crate::machines::node::NodeSettings;
use crate::random::SeededRandom;
use crate::world::{World, WorldSettings};

const ROUNDS: u64 = 3;
/// Tasks that write one entry after the other, so that the log grows while a snapshot is written.
const WRITERS: u64 = 8;

/// The settings of the simulated world for this scenario.
pub fn settings(random: &SeededRandom) -> WorldSettings {
    WorldSettings {
        callers: 2,
        node: NodeSettings {
            snapshot_every: 30 + random.below(30),
            log_kept: 1 + random.below(10),
        },
        ..WorldSettings::default()
    }
}

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    let all = world.node_ids();
    for _ in 0..ROUNDS {
        world.wait_for_leader(&all)?;
        let watched_node = pick(world, &all)?;
        let purged = |world: &World| world.status(watched_node).and_then(|status| status.purged);
        let before = purged(world);
        let leader = world.wait_for_leader(&all)?;
        let stop = start_ticking(world, leader, WRITERS)?;
        world.wait_until("the log is purged", |world| purged(world) > before)?;
        world.run_between_ms(0, 400)?;
        stop.store(true, Ordering::Relaxed);
        let victims = match world.random.below(3) {
            0 => vec![watched_node],
            _ => all.clone(),
        };
        for &id in &victims {
            let crash = draw_crash(world, id, 2);
            world.crash_as(id, crash)?;
        }
        world.run_between_ms(100, 3_000)?;
        for &id in &victims {
            world.restart(id);
        }
        world.wait_for_leader(&all)?;
        writes(world, 2)?;
        world.run_for(Duration::from_secs(1))?;
    }
    finish_run(world)
}
