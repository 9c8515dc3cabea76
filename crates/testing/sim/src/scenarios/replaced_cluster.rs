//! All nodes lose their power during a charge run, and one machine is restored as a cluster of its
//! own. The other two come back, and elect a leader. They must grant no lease and begin no charge,
//! also after a restart at which the restored node is down. The operator then gives the restore up
//! and lifts the stop. At the end no invoice was charged twice.
//!
//! The checks follow only the old cluster, so the restored node has no clients.

use std::collections::BTreeMap;
use std::io::Cursor;
use std::time::Duration;

use anyhow::{Context as _, Error, Result, ensure};
use billing_client::{AcquireOptions, Failure};
use billing_core::AuditEvent;
use billing_proto::restore::RestoreId;
use billing_server::address::Peer;
use billing_server::node::{FailStop, Node, NodeConfig};
use billing_server::raft::Offload;
use billing_server::restore::Source;
use billing_store::sim::Image;

pub use super::restore::settings;
use super::restore::{check_until_charges_allowed, greatest_token, take_backup};
use super::steps::{finish_run, insist, submit, submit_again};
use crate::machines::{RAFT_PORT, node::peer};
use crate::properties::broken;
use crate::world::World;

const EVIDENCE: &str = "the restore was a mistake";

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    submit(world, 8)?;
    world.run_between_ms(0, 1_500)?;
    let file = insist(world, "take a backup", take_backup)?;
    // Some of these are unpaid or in doubt when the power fails.
    submit(world, 8)?;
    world.run_between_ms(0, 300)?;
    let mut old = world.node_ids();
    for id in &old {
        world.crash(*id)?;
    }
    let restored = world.random.one_of(&old);
    old.retain(|id| *id != restored);
    let old_disk = world.hosts[&restored].disk.image();
    restore_alone(world, restored, file);
    world.run_between_ms(5_000, 20_000)?;

    let returned_ms = world.true_wall_ms();
    check_stops(world, &old, returned_ms)?;
    let lift = world.start_as_operator(async |client| client.lift_stop(EVIDENCE).await)?;
    let lifted = world.done("the operator has an answer", lift)?;
    ensure!(lifted.is_err(), "the stop was lifted beside the restore");
    for id in world.node_ids() {
        world.crash(id)?;
    }
    world.hosts[&restored].disk.put_back(&old_disk);
    check_stops(world, &world.node_ids(), returned_ms)?;

    let greatest = greatest_token(world);
    insist(world, "lift the stop", async |client| {
        client.lift_stop(EVIDENCE).await
    })?;
    check_until_charges_allowed(world, greatest, submit_again)?;
    finish_run(world)
}

/// Starts these nodes. Fails if their cluster has granted a lease or begun a charge since
/// `returned_ms`, although workers and a script try.
fn check_stops(world: &mut World, nodes: &[u64], returned_ms: u64) -> Result<()> {
    for id in nodes {
        world.restart(*id);
        world.run_between_ms(0, 3_000)?;
    }
    world.wait_for_leader(nodes)?;
    let script = world.start_as_operator(async |client| {
        let options = AcquireOptions::default().ttl(Duration::from_secs(5));
        let lease = client.acquire("nightly", "script", options).await?;
        lease.release().await?;
        Ok::<_, Failure>(())
    })?;
    // The audit log shows whether the script has got its lease.
    let _ = world.done("the script ends", script)?;
    let mut records = world.records().iter().map(|seen| &seen.record);
    if let Some(record) = records.find(|record| {
        record.wall.0 >= returned_ms
            && matches!(record.what, AuditEvent::Acquired { .. } | AuditEvent::Begun)
    }) {
        let what = format!("record {}: a replaced cluster works on", record.index);
        return Err(broken("one_holder", None, what));
    }
    let ledger = insist(world, "read the ledger", async |client| {
        client.ledger(false).await
    })?;
    ledger.replaced_by.map(drop).context("it names no restore")
}

/// Wipes the machine's disk, and runs a cluster of one node from `file` there until the next crash.
fn restore_alone(world: &mut World, id: u64, file: Vec<u8>) {
    let host = world.hosts[&id].clone();
    host.disk.put_back(&Image::default());
    let env = host.machine.env();
    host.prepare(Box::new(move |disk| {
        Box::pin(async move {
            let billing_server::raft::Peer { client, raft } = peer(id);
            let peers = [Peer { id, client, raft }];
            let restore_id = RestoreId([0; RestoreId::BYTES]);
            let source = Source::read(Cursor::new(file), restore_id, &env).map_err(Error::msg)?;
            let made = disk.create(&source.identity(id, &peers, &env))?;
            source.fill(&made, id, &peers, &env).await?;
            drop(made);
            let config = NodeConfig {
                offload: Offload::Inline,
                scrub_every: None,
                ..NodeConfig::new(id, BTreeMap::from([(id, peer(id))]))
            };
            let listener = env.net.listen(&format!("0.0.0.0:{RAFT_PORT}")).await?;
            let fail_stop = FailStop::new(|reason| panic!("the restored node ends: {reason}"));
            let _node = Node::start(config, env, disk.open(id, None)?, listener, fail_stop).await?;
            std::future::pending().await
        })
    }));
    world.restart(id);
}
