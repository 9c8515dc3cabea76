//! One new node after the other joins by snapshot. The first one crashes after the first sync of
//! its disk, the second one after the second, until a join is done before its crash. Each must
//! catch up after its restart. The last one replaces a dead voter, and crashes after each sync
//! meanwhile.
//!
//! The seed decides whether the cluster is idle or busy, and whether it was restored. The leader of
//! a restored cluster still sends the snapshot of the restore.

use anyhow::{Result, ensure};
use billing_store::sim::Crash;

use super::restore::{backup_length, lose_all, restore, take_backup};
use super::snapshot_install::purge_beyond;
use super::steps::{
    begin_add, begin_promote, begin_remove, finish_run, insist, rest_callers, wait_until_idle,
};
use crate::machines::node::NodeSettings;
use crate::random::SeededRandom;
use crate::world::{World, WorldSettings};

const DEAD_VOTER: u64 = 3;
/// A join with fewer syncs has not been interrupted at each of its steps.
const SYNCS_MIN: u64 = 3;
/// A node purges no fewer entries at a time.
const ENTRIES_PURGED_MIN: u64 = 256;

/// The settings of the simulated world for this scenario.
pub fn settings(_: &SeededRandom) -> WorldSettings {
    WorldSettings {
        callers: 1,
        node: NodeSettings {
            snapshot_every: 1_000_000,
            log_kept: 1,
        },
        ..WorldSettings::default()
    }
}

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    let is_idle = world.seed & 1 == 0;
    let is_restored = world.seed & 2 == 0;
    world.note(format_args!("idle: {is_idle}, restored: {is_restored}"));
    if is_idle {
        rest_callers(world);
    }
    if is_restored {
        restore_all(world)?
    } else {
        purge_all(world)?
    }
    world.retire(DEAD_VOTER);

    let mut syncs = 1;
    let fresh = loop {
        let (fresh, has_crashed) = join(world, syncs)?;
        if !has_crashed {
            break fresh;
        }
        world.retire(fresh);
        let job = begin_remove(world, fresh)?;
        world.done("remove a learner", job)?;
        syncs += 1;
    };
    ensure!(syncs > SYNCS_MIN, "a join took fewer than {syncs} syncs");

    let job = begin_promote(world, fresh, Some(DEAD_VOTER))?;
    let votes = |world: &World| {
        let members = world.status(fresh).map(|status| status.members);
        members.is_some_and(|members| members.iter().all(|member| member.node != DEAD_VOTER))
    };
    for syncs in 1.. {
        if !crash_after(world, fresh, syncs, votes)? {
            break;
        }
    }
    world.done("replace the dead voter", job)?;
    finish_run(world)
}

fn restore_all(world: &mut World) -> Result<()> {
    let file = insist(world, "take a backup", take_backup)?;
    wait_until_idle(world)?;
    lose_all(world)?;
    world.run_between_ms(2_000, 5_000)?;
    restore(world, &file, backup_length(&file)?, 0)?;
    world.wait_for_leader(&world.node_ids())?;
    world.wait_until_applied()
}

/// Lets each node replace the start of its log by a snapshot.
fn purge_all(world: &mut World) -> Result<()> {
    for _ in 0..ENTRIES_PURGED_MIN {
        insist(world, "write an entry", async |client| {
            client.pause_charges(false, "a log entry").await
        })?;
    }
    for id in world.node_ids() {
        world.run_on_node(id, |node| async move { node.take_snapshot().await.is_ok() })?;
    }
    purge_beyond(world, None)
}

/// Adds a learner that crashes after `syncs`, and waits until it has caught up. Returns its id, and
/// whether it has crashed.
fn join(world: &mut World, syncs: u64) -> Result<(u64, bool)> {
    let fresh = world.new_node_id();
    let job = begin_add(world, fresh)?;
    world.done("add a learner", job)?;
    let added_at = world
        .statuses()
        .values()
        .map(|status| status.last_log)
        .max();
    let caught_up = |world: &World| {
        let status = world.status(fresh);
        status.is_some_and(|status| Some(status.applied) >= added_at && status.snapshot.is_some())
    };
    world.add_node(fresh);
    let has_crashed = crash_after(world, fresh, syncs, caught_up)?;
    world.wait_until("the new node catches up", caught_up)?;
    Ok((fresh, has_crashed))
}

/// Crashes and restarts the node after `syncs` more syncs. False: `done` came first.
fn crash_after(
    world: &mut World,
    id: u64,
    syncs: u64,
    done: impl Fn(&World) -> bool,
) -> Result<bool> {
    let disk = world.hosts[&id].disk.clone();
    let last = disk.syncs() + syncs;
    world.wait_until("the next step", |world| disk.syncs() >= last || done(world))?;
    if done(world) {
        return Ok(false);
    }
    let crash = Crash {
        batches_kept: usize::from(world.random.below(2) == 0),
        ..Crash::default()
    };
    world.crash_as(id, crash)?;
    world.restart(id);
    Ok(true)
}
