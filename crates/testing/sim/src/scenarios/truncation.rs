//! A leader that was cut off has entries that no other node has. The next leader makes it drop
//! them, and it crashes during that truncation, in each round at another moment. It must start
//! again every time, because it lowers the log's high-water mark, in its `high` file, first.

use std::time::Duration;

use anyhow::{Result, ensure};
use billing_core::{Actor, Command};

use super::steps::{all_but, finish_run, writes};
use crate::faults::draw_crash;
use crate::properties::broken;
use crate::world::World;

const ROUNDS: u64 = 6;
/// The truncation has happened by then, or will not happen.
const OVER_WITHIN: Duration = Duration::from_secs(10);

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    let mut truncated = 0;
    for round in 0..ROUNDS {
        truncated += u64::from(one_round(world, round)?);
    }
    ensure!(
        truncated > 0,
        "no crash came during or after a truncation: this run proves nothing"
    );
    finish_run(world)
}

/// Returns whether the node had begun to drop entries when it crashed.
fn one_round(world: &mut World, round: u64) -> Result<bool> {
    let old = world.wait_for_leader(&world.node_ids())?;
    let others = all_but(world, &[old]);
    writes(world, 1)?;
    world.isolate(old);
    // It still considers itself the leader and writes these entries, but cannot commit them.
    drop(world.start_on_node(old, |node| async move {
        let ticks = (0..6).map(|_| async {
            let answer = node.propose(Actor::ledger(), Command::Tick).await;
            // Gives each command an entry of its own.
            tokio::time::sleep(Duration::from_millis(1)).await;
            answer.is_ok()
        });
        futures::future::join_all(ticks).await
    })?);
    world.run_between_ms(100, 600)?;
    let new = world.wait_for_leader(&others)?;
    ensure!(new != old, "the one that was cut off still leads");
    writes(world, 1)?;
    let (had, term) = tail(world, old);
    world.reconnect(old);
    let mut dropped = false;
    let deadline = world.elapsed() + OVER_WITHIN;
    // From the first contact with the new leader on, advances by syncs of the disk, and by a few
    // steps more.
    while world.elapsed() < deadline && tail(world, old).1 <= term {
        world.step()?;
    }
    let begun = world.hosts[&old].disk.syncs();
    let steps = round + world.random.below(2);
    let after = world.random.below(4);
    while world.elapsed() < deadline && world.hosts[&old].disk.syncs() < begun + steps {
        world.step()?;
        // New entries replace only those that differ.
        dropped |= tail(world, old).0 != had;
    }
    for _ in 0..after {
        world.step()?;
    }
    let (has, _) = tail(world, old);
    dropped |= has != had;
    let crash = draw_crash(world, old, 2);
    world.note(format_args!(
        "node {old} had {had:?}, has {has:?} and crashes as {crash:?}"
    ));
    world.crash_as(old, crash)?;
    world.run_between_ms(0, 500)?;
    world.restart(old);
    world.wait_until("the node starts again", |world| {
        world.hosts[&old].node().is_some() || world.hosts[&old].ended().is_some()
    })?;
    if let Some(why) = world.hosts[&old].ended() {
        let what = format!("node {old} does not start again: {why}");
        return Err(broken("no_end_without_reason", None, what));
    }
    Ok(dropped)
}

/// The last index of a node's log, and its term.
fn tail(world: &World, id: u64) -> (Option<u64>, u64) {
    let status = world.status(id);
    status.map_or((None, 0), |status| (status.last_log, status.term))
}
