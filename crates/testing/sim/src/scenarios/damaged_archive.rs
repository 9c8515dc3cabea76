//! During a charge run, a different archived record is damaged on each node. Sometimes a node
//! crashes during its repair, and sometimes one is replaced. No node exits, each repairs its
//! archive, and all have the same records in the end.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use billing_server::node::Damage;
use billing_store::ArchiveTable;

use super::steps::{finish_run, nothing_is_under_way, pick, rejoin, submit, submit_again};
use crate::machines::node::NodeSettings;
use crate::random::SeededRandom;
use crate::world::{World, WorldSettings};

/// Longer than a node gathers records before it writes them to its archive.
const WRITTEN_WITHIN: Duration = Duration::from_secs(3);

/// The settings of the simulated world for this scenario.
pub fn settings(random: &SeededRandom) -> WorldSettings {
    WorldSettings {
        workers: 2,
        node: NodeSettings {
            snapshot_every: 30 + random.below(30),
            log_kept: 3 + random.below(10),
        },
        ..WorldSettings::default()
    }
}

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    let all = world.node_ids();
    for &id in &all {
        *world.hosts[&id].scrub_every.lock() = Some(world.random.between_ms(200, 2_000));
        world.crash(id)?;
        world.restart(id);
    }
    submit(world, 20)?;
    let mut records = Vec::new();
    world.wait_until("each node has archived the same three records", |world| {
        records = stored(world, all[0]);
        records.retain(|record| all.iter().all(|id| stored(world, *id).contains(record)));
        records.len() >= all.len()
    })?;
    submit(world, 10)?;
    ensure!(!nothing_is_under_way(world), "the charge run is over");
    for &id in &all {
        let nth = usize::try_from(world.random.below(records.len() as u64))?;
        let record = records.remove(nth);
        let bit = usize::try_from(world.random.below(8 * record.len() as u64))?;
        world.hosts[&id].disk.damage_archive(|bytes| {
            for at in 0..bytes.len() {
                if bytes[at..].starts_with(&record) {
                    bytes[at + bit / 8] ^= 1 << (bit % 8);
                }
            }
        });
        world.note(format_args!("a bit flips in the archive of node {id}"));
    }
    // The leader reads the record of each invoice that is submitted again.
    if world.random.below(2) == 0 {
        submit_again(world)?;
    }
    let victim = pick(world, &all)?;
    let found = |world: &World, id| damage(world, id).is_some_and(|damage| damage.found > 0);
    match world.random.below(3) {
        0 => {
            world.wait_until("the damage is found", |world| found(world, victim))?;
            world.crash(victim)?;
            world.restart(victim);
        }
        1 => {
            world.crash(victim)?;
            rejoin(world, victim)?;
        }
        _ => world.wait_until("each node finds its damage", |world| {
            all.iter().all(|id| found(world, *id))
        })?,
    }
    finish_run(world)?;
    let members = world.node_ids();
    for &id in &members {
        let damage = damage(world, id).context("a node has ended")?;
        ensure!(!damage.repairing, "node {id} is not repaired: {damage:?}");
    }
    world.wait_until_within(WRITTEN_WITHIN, "the archives are equal", |world| {
        let first = stored(world, members[0]);
        !first.is_empty() && members.iter().all(|id| stored(world, *id) == first)
    })
}

fn damage(world: &World, id: u64) -> Option<Damage> {
    Some(world.hosts[&id].node()?.damage())
}

/// The invoice records in the node's archive. Empty if it cannot read all of them.
fn stored(world: &World, id: u64) -> Vec<Vec<u8>> {
    let rows = world.hosts[&id]
        .node()
        .map(|node| node.archive().clone())
        .and_then(|archive| {
            archive
                .scan(ArchiveTable::Invoices, 1, u64::MAX, usize::MAX)
                .ok()
        });
    rows.into_iter().flatten().map(|(_, row)| row).collect()
}
