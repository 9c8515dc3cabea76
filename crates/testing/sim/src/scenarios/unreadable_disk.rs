//! A node needs a snapshot, and the leader cannot read its own. The leader exits at once, and
//! another one sends the snapshot. The node with the unreadable disk does not start before the
//! repair, and says why.

use std::time::Duration;

use anyhow::Result;
use billing_store::sim::Fault;

use super::snapshot_install::{has_purged, purge_beyond};
use super::steps::{
    all_but, finish_run, nothing_is_under_way, pick, rest_callers, submit, wait_for_advice,
};
use crate::properties::missed;
use crate::world::World;

/// Counted from when a node needs the snapshot.
const ENDS_WITHIN: Duration = Duration::from_secs(10);
/// The callers' last calls and sessions have ended by then.
const QUIET_AFTER: Duration = Duration::from_secs(12);

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    let leader = world.wait_for_leader(&world.node_ids())?;
    let away = pick(world, &all_but(world, &[leader]))?;
    let down = world.random.below(2) == 0;
    let had = world.status(away).and_then(|status| status.last_log);
    if down {
        world.crash(away)?;
    } else {
        world.isolate(away);
    }
    submit(world, 5)?;
    purge_beyond(world, had)?;
    // Under load another read would fail first, and end the leader before it needs its snapshot.
    rest_callers(world);
    world.wait_until("no invoice is under way", nothing_is_under_way)?;
    world.run_for(QUIET_AFTER)?;
    let unread = world.current_leader().unwrap_or(leader);
    let host = world.hosts[&unread].clone();
    host.disk.set_fault(Fault::Unreadable);
    world.may_end.insert(unread);
    world.note(format_args!("the disk of node {unread} cannot be read"));
    if down {
        world.restart(away);
    } else {
        world.reconnect(away);
    }
    world
        .wait_until_within(
            ENDS_WITHIN,
            "the node whose disk cannot be read ends",
            |_| host.ended().is_some(),
        )
        .map_err(|error| missed("leader_exits", error))?;
    wait_for_advice(world, unread, "reading")?;
    world.wait_until("the node that was away is given a snapshot", |world| {
        // No leader has the missing entries in its log.
        has_purged(world) > had
            && world
                .status(away)
                .is_some_and(|status| status.snapshot > had && status.applied >= status.snapshot)
    })?;
    world.note(format_args!("node {away} was given a snapshot"));
    submit(world, 3)?;
    world.restart(unread);
    wait_for_advice(world, unread, "reading")?;
    host.disk.set_fault(Fault::None);
    world.may_end.remove(&unread);
    world.restart(unread);
    finish_run(world)
}
