//! A node is cut off until the log is purged beyond its last entry, while sessions expire and a
//! queue forms. Then it gets a snapshot, which contains waiters, answers, tokens, time and the
//! audit log. In half of the runs it becomes the leader. Then it must serve the queue in order, and
//! repeat an answer that another leader gave.

use std::time::Duration;

use anyhow::{Result, ensure};
use billing_core::RequestId;
use billing_proto::v1;

use super::queue::{Queue, hold_silently, leader_waiters, waiters};
use super::raw::{self, Answer};
use super::steps::{all_but, finish_run, make_leader, pick, rest_callers, submit, writes};
use crate::machines::node::NodeSettings;
use crate::properties::broken;
use crate::random::SeededRandom;
use crate::world::{World, WorldSettings};

const QUEUE: &str = "order-1";
const WAITERS: u64 = 3;
/// Rounds of writes until the log must have been purged.
const LOAD_MAX: u64 = 100;
const ANSWERED: &str = "answered-1";
const ANSWERED_TTL: Duration = Duration::from_secs(280);

/// The settings of the simulated world for this scenario.
pub fn settings(random: &SeededRandom) -> WorldSettings {
    WorldSettings {
        nodes: if random.below(4) == 0 { 5 } else { 3 },
        workers: 2,
        callers: 2,
        node: NodeSettings {
            snapshot_every: 30 + random.below(30),
            log_kept: 3 + random.below(10),
        },
        ..WorldSettings::default()
    }
}

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    let leader = world.wait_for_leader(&world.node_ids())?;
    let away = pick(world, &all_but(world, &[leader]))?;
    world.isolate(away);
    let had = world.status(away).and_then(|status| status.last_log);
    submit(world, 5)?;

    let request = answered_request(world)?;
    let answer = one_copy(world, leader, request.clone())?;
    let Answer::Granted(token) = answer else {
        let what = format!("a free lease was not granted: {answer:?}");
        return Err(broken("same_request_same_answer", Some(ANSWERED), what));
    };
    // Their sessions expire before, during and after the snapshot.
    for number in 1..=12 {
        let ttl = world.random.between_ms(1_000, 20_000);
        hold_silently(world, format!("silent-{number}"), ttl)?;
    }
    purge_beyond(world, had)?;
    // Stops the callers, so that only the queue has waiters.
    rest_callers(world);
    world.wait_until("no caller waits", |world| leader_waiters(world) == Some(0))?;
    let ttl = world.random.between_ms(12_000, 18_000);
    let queue = Queue::form(world, QUEUE, ttl, WAITERS)?;
    let leader = world.current_leader().unwrap_or(leader);
    world.run_on_node(
        leader,
        |node| async move { node.take_snapshot().await.is_ok() },
    )?;
    world.run_between_ms(0, 2_000)?;
    let before = world.status(away).and_then(|status| status.snapshot);
    world.reconnect(away);
    world.wait_until("the node that was away is given a snapshot", |world| {
        world.status(away).is_some_and(|status| {
            status.snapshot > before && status.applied >= status.snapshot && status.purged > had
        })
    })?;
    world.note(format_args!("node {away} was given a snapshot"));
    ensure!(
        queue.stands(world),
        "the queue was served before the snapshot came: this run proves nothing"
    );
    let there = world.hosts[&away].node().map_or(0, |node| waiters(&node));
    if there != WAITERS {
        let what = format!("{there} wait on node {away} after the snapshot, not {WAITERS}");
        return Err(broken("waiters_in_order", Some(QUEUE), what));
    }

    let moved = world.random.below(2) == 0;
    if moved {
        world.note(format_args!("node {away} shall lead"));
        make_leader(world, away)?;
    }
    // The answer was given while the node was away.
    let again = one_copy(world, away, request)?;
    if again != Answer::Granted(token) {
        let what = format!("granted with token {token}, and then {again:?}");
        return Err(broken("same_request_same_answer", Some(ANSWERED), what));
    }
    // ClusterTime stands still while there is no leader.
    let patience = Duration::from_millis(if moved { 6_000 } else { 2_500 });
    queue.served(world, patience)?;
    ensure!(
        world.status(away).is_some(),
        "the node that was away is gone"
    );
    finish_run(world)
}

/// Writes log entries until the leader has purged its log beyond index `had`, so that a node with
/// only that much needs a snapshot. Fails after [`LOAD_MAX`] rounds.
pub(super) fn purge_beyond(world: &mut World, had: Option<u64>) -> Result<()> {
    for _ in 0..LOAD_MAX {
        if has_purged(world) > had {
            break;
        }
        writes(world, 5)?;
    }
    ensure!(has_purged(world) > had, "the log was never purged");
    Ok(())
}

/// The index up to which the leader's log is purged.
pub(super) fn has_purged(world: &World) -> Option<u64> {
    let leader = world.current_leader().and_then(|id| world.status(id));
    leader.and_then(|status| status.purged)
}

fn answered_request(world: &World) -> Result<v1::AcquireLeaseRequest> {
    let request = raw::plain_request(world, ANSWERED, ANSWERED_TTL, Duration::ZERO);
    let id = RequestId::new(request.request_id.as_slice().try_into()?);
    world.record.one_request(id.session(), 1);
    Ok(request)
}

fn one_copy(world: &mut World, first: u64, request: v1::AcquireLeaseRequest) -> Result<Answer> {
    let nodes = world.settings.nodes;
    world.run_as_operator("send one request", async move |client| {
        raw::insist_on_lease(client.env(), nodes, first, request).await
    })
}
