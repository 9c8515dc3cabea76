//! A disk loses writes that it had reported as synced. The leader is down, and the third node never
//! had these entries, so both remaining nodes would be a majority without acknowledged changes. The
//! node with the damaged disk finds out from its `high` file (the log's high-water mark), and exits
//! before it votes. A new node replaces it.

use anyhow::{Result, bail};
use billing_store::REJOIN;

use super::steps::{all_but, finish_run, leads, pick, rejoin, wait_for_advice, writes};
use crate::world::World;

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    world.run_between_ms(1_000, 4_000)?;
    let leader = world.wait_for_leader(&world.node_ids())?;
    let away = pick(world, &all_but(world, &[leader]))?;
    let victim = all_but(world, &[leader, away])[0];
    world.isolate(away);
    writes(world, 1)?;
    let image = world.hosts[&victim].disk.image();
    // Acknowledged by the leader and the victim, and long enough ago to be in the `high` file.
    world.run_between_ms(1_000, 4_000)?;
    writes(world, 3)?;
    world.run_between_ms(500, 1_000)?;
    let led = world.current_leader();
    for id in [leader, victim] {
        world.crash(id)?;
    }
    world.hosts[&victim].disk.put_back_log(&image);
    world.note(format_args!(
        "the disk of node {victim} lost its latest writes; node {led:?} led, node {away} has none of them"
    ));
    world.may_end.insert(victim);
    world.reconnect(away);
    world.restart(victim);
    let left = [away, victim];
    world.wait_until("the node ends, or the two that are left elect", |world| {
        let elected = left.iter().any(|&id| leads(world, id));
        world.hosts[&victim].ended().is_some() || elected
    })?;
    if world.hosts[&victim].ended().is_none() {
        // These entries replace acknowledged ones.
        writes(world, 10)?;
        bail!("node {victim} took part in an election with a log that had lost its end");
    }
    wait_for_advice(world, victim, REJOIN)?;
    world.restart(leader);
    let others = all_but(world, &[victim]);
    world.wait_for_leader(&others)?;
    writes(world, 2)?;
    rejoin(world, victim)?;
    writes(world, 3)?;
    finish_run(world)
}
