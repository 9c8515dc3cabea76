//! A node starts with a saved committed index beyond the end of its log. A crash can leave that,
//! because the other nodes may commit an entry before this disk has it. The node must ignore the
//! index, start, and catch up.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use billing_store::sim::SimDisk;

use super::steps::{all_but, finish_run, pick, writes};
use crate::machines::node::SYNC_TAKES;
use crate::world::World;

/// Longer than a node waits before it saves its committed index.
const SAVED_WITHIN: Duration = Duration::from_secs(1);

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    let leader = world.wait_for_leader(&world.node_ids())?;
    let behind = pick(world, &all_but(world, &[leader]))?;
    writes(world, 1)?;
    world.crash(behind)?;
    writes(world, 2)?;
    world.run_for(SAVED_WITHIN)?;
    // The next sync makes the saved index durable.
    writes(world, 1)?;

    // The moment for such a crash is hard to hit, so the node is given the leader's index.
    let host = world.hosts[&behind].clone();
    let copy = SimDisk::new(Arc::new(host.machine.clock.clone()), SYNC_TAKES);
    copy.put_back(&world.hosts[&leader].disk.image());
    host.prepare(Box::new(move |disk| {
        Box::pin(async move {
            let saved = copy.open(leader, None)?.log.state()?.committed;
            let committed = saved.context("the leader has saved no committed index")?;
            let log = disk.open(behind, None)?.log;
            log.save_committed(committed).await?;
            // The index is written with the next vote.
            let vote = log.state()?.vote.context("the node has no vote")?;
            Ok(log.save_vote(vote).await?)
        })
    }));
    world.restart(behind);
    writes(world, 1)?;
    finish_run(world)
}
