//! All nodes stand still at once for a little longer than the leader's lease, as on a single
//! machine that is paused. The leader must not be replaced, and the term stays the same. (After a
//! longer pause openraft's own time-outs start an election, which is harmless.)

use std::time::Duration;

use anyhow::{Result, ensure};

use super::steps::{finish_run, highest_term, writes};
use crate::machines::node_name;
use crate::world::World;

const ROUNDS: u64 = 5;
/// From about the length of the lease to the first time-out of openraft. That comes 2.3 s after
/// the last heartbeat, which may be a third of a second older than the standstill.
const LASTS_MS: (u64, u64) = (1_000, 1_900);

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    let all = world.node_ids();
    let leader = world.wait_for_leader(&all)?;
    let before = highest_term(world)?;
    for _ in 0..ROUNDS {
        world.run_between_ms(0, 1_000)?;
        for &id in &all {
            world.stop_machine(&node_name(id), false);
        }
        let lasts = world.random.between_ms(LASTS_MS.0, LASTS_MS.1);
        world.run_for(lasts)?;
        for &id in &all {
            world.resume_machine(&node_name(id));
        }
        writes(world, 1)?;
        world.run_for(Duration::from_secs(3))?;
        let after = highest_term(world)?;
        ensure!(
            world.current_leader() == Some(leader) && after == before,
            "node {leader} led in term {before}, and after {lasts:?} of standstill {:?} leads in term {after}",
            world.current_leader()
        );
    }
    finish_run(world)
}
