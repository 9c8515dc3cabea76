//! Clients wait for a lease while their connection breaks, their node is cut off from the other
//! nodes, or the waiters before them vanish with their node. Reports `calls_end_without_majority`,
//! `waiters_in_order` or `expiry_in_time`.

use std::time::Duration;

use anyhow::Result;
use billing_client::v1;
use billing_core::Rejection;
use tokio::sync::oneshot;

use super::queue::{hold_silently, leader_waiters};
use super::raw;
use super::steps::{all_but, cut_off_from_nodes, finish_run, pick, release};
use crate::properties::{broken, missed};
use crate::world::World;

const SECOND: Duration = Duration::from_secs(1);
const WAIT: Duration = Duration::from_secs(60);
const TTL: Duration = Duration::from_secs(3);
/// Two election timeouts, and a little for the response.
const CUT_OFF_NOTICED_WITHIN: Duration = Duration::from_millis(3_200);
const GONE_WAITERS: u64 = 4;

/// Resolves with the answer to one call, or with `None` if its outcome is open.
type Call = oneshot::Receiver<Option<Result<u64, Rejection>>>;

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    repeat_after_broken_connection(world)?;
    let leader = world.wait_for_leader(&world.node_ids())?;
    wait_at_cut_off_node(world, leader, "at-leader")?;
    let leader = world.wait_for_leader(&world.node_ids())?;
    let follower = pick(world, &all_but(world, &[leader]))?;
    wait_at_cut_off_node(world, follower, "at-follower")?;
    wait_behind_gone_waiters(world)?;
    finish_run(world)
}

/// Sends the request once, and closes the connection after `patience`.
fn call(
    world: &World,
    node: u64,
    request: &v1::AcquireLeaseRequest,
    patience: Duration,
) -> Result<Call> {
    let request = request.clone();
    world.start_as_operator(async move |client| {
        let send = async |channel| raw::acquire(channel, request).await;
        raw::once(client.env(), node, patience, send).await
    })
}

fn wait_for_waiters(world: &mut World, count: u64) -> Result<()> {
    world.wait_until("the queue has its length", |world| {
        leader_waiters(world) == Some(count)
    })
}

/// The token that this waiter is granted within `patience`. Else `property` is broken.
fn granted(world: &mut World, waiter: Call, patience: Duration, property: &str) -> Result<u64> {
    let answer = world.done_within(patience, "the waiter is granted the lease", waiter);
    match answer.map_err(|error| missed(property, error))? {
        Some(Ok(token)) => Ok(token),
        other => Err(broken(property, None, format!("a waiter heard {other:?}"))),
    }
}

/// The first waiter repeats its request, before or after its first node notices the broken
/// connection.
fn repeat_after_broken_connection(world: &mut World) -> Result<()> {
    const INVOICE: &str = "repeated";
    let all = world.node_ids();
    let held = hold_silently(world, INVOICE.to_owned(), WAIT)?;
    let [first, second] = [(); 2].map(|()| raw::plain_request(world, INVOICE, TTL, WAIT));
    let breaks = call(world, pick(world, &all)?, &first, SECOND)?;
    wait_for_waiters(world, 1)?;
    let behind = call(world, pick(world, &all)?, &second, WAIT)?;
    wait_for_waiters(world, 2)?;
    if world.random.below(2) == 0 {
        world.done("the connection breaks", breaks)?;
        wait_for_waiters(world, 1)?;
    }
    let repeat = call(world, pick(world, &all)?, &first, WAIT)?;
    // Longer than the TTL, so that the nodes must keep both waiters in the queue.
    world.run_for(TTL + SECOND)?;
    let mut token = held.0;
    for waiter in [repeat, behind] {
        release(world, INVOICE, token)?;
        token = granted(world, waiter, SECOND, "waiters_in_order")?;
    }
    release(world, INVOICE, token)
}

/// The node ends a wait and a call that has just arrived. The waiter goes on at another node.
fn wait_at_cut_off_node(world: &mut World, node: u64, invoice: &'static str) -> Result<()> {
    let held = hold_silently(world, invoice.to_owned(), WAIT)?;
    let request = raw::plain_request(world, invoice, TTL, WAIT);
    let waiter = call(world, node, &request, WAIT)?;
    wait_for_waiters(world, 1)?;
    world.run_for(SECOND / 10)?;
    cut_off_from_nodes(world, node);
    let deadline = world.elapsed() + CUT_OFF_NOTICED_WITHIN;
    let other = raw::plain_request(world, "other", SECOND, Duration::ZERO);
    for open in [waiter, call(world, node, &other, WAIT)?] {
        let left = deadline.saturating_sub(world.elapsed());
        let ended = world.done_within(left, "the cut-off node ends the call", open);
        ended.map_err(|error| missed("calls_end_without_majority", error))?;
    }
    let leader = world.wait_for_leader(&all_but(world, &[node]))?;
    let repeat = call(world, leader, &request, WAIT)?;
    release(world, invoice, held.0)?;
    let token = granted(world, repeat, SECOND, "waiters_in_order")?;
    world.reconnect(node);
    release(world, invoice, token)
}

/// A node crashes, and its waiters never return. The next waiter gets the lease after one TTL.
fn wait_behind_gone_waiters(world: &mut World) -> Result<()> {
    const INVOICE: &str = "gone";
    let leader = world.wait_for_leader(&world.node_ids())?;
    let follower = pick(world, &all_but(world, &[leader]))?;
    let held = hold_silently(world, INVOICE.to_owned(), WAIT)?;
    let request = |world: &World| raw::plain_request(world, INVOICE, TTL, WAIT);
    for _ in 0..GONE_WAITERS {
        drop(call(world, follower, &request(world), WAIT)?);
    }
    wait_for_waiters(world, GONE_WAITERS)?;
    let last = call(world, leader, &request(world), WAIT)?;
    wait_for_waiters(world, GONE_WAITERS + 1)?;
    world.crash(follower)?;
    release(world, INVOICE, held.0)?;
    granted(world, last, TTL + SECOND, "expiry_in_time")?;
    world.restart(follower);
    Ok(())
}
