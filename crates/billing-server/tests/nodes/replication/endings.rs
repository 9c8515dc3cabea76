//! A node that stops in order answers the commands that it took, and hands its leadership over. The
//! election timeouts are longer than any test, so a new leader can only come from a hand-over.

use std::assert_matches;
use std::pin::Pin;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use billing_server::node::bounds::{ENTRIES_IN_FLIGHT_MAX, FORWARDS_IN_FLIGHT_MAX};
use billing_server::node::{Answer, CallError, Consistency, Node, NodeConfig, Role};
use futures::FutureExt;
use futures::future::join_all;

use super::commands::*;
use crate::harness::{Cluster, Fault, settle, until};

/// Like [`patient`], but a successor must take over within seconds.
fn patient_with_successors(config: &mut NodeConfig) {
    patient(config);
    config.election_timeout_min = Duration::from_secs(8);
}

async fn leads(node: &Node) -> Result<()> {
    until("the heir leads", || node.status().role == Role::Leader).await
}

#[tokio::test]
#[ignore = "long"]
async fn a_stopping_leader_hands_over_to_a_live_voter() -> Result<()> {
    let mut cluster = Cluster::tuned(3, patient_with_successors).await?;
    let leader = cluster.leader().await?;
    // Among equally long logs, the leader chooses the follower that answered last.
    cluster.until_replicated(leader).await?;
    let others = cluster.others(leader);
    let live = others[0];
    let dead = others[1];
    cluster.kill(dead).await?;
    // After the kill, so that the live follower's answer is the more recent one.
    let read = cluster
        .node(leader)
        .read(Consistency::Linearizable, |ledger| ledger.now());
    read.await?;
    let term = cluster.node(leader).status().term;
    cluster.stop(leader).await?;
    // The other follower is dead, so only the stopped leader can have made this one the leader.
    leads(cluster.node(live)).await?;
    assert_eq!(cluster.node(live).status().term, term + 1, "one election");
    cluster.restart(dead).await?;
    open_session(cluster.node(dead)).await?;
    assert_eq!(cluster.leader().await?, live);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_successor_that_cannot_be_reached_is_passed_over() -> Result<()> {
    let mut cluster = Cluster::tuned(3, patient_with_successors).await?;
    let (leader, others) = cluster.leader_and_followers().await?;
    let lost = others[0];
    let able = others[1];
    cluster.until_replicated(leader).await?;
    // The leader does not learn how long the log of `able` is, so it asks `lost` first, which
    // cannot be reached by then.
    cluster.network.set(leader, able, Fault::AnswersLost);
    open_session(cluster.node(leader)).await?;
    let status = cluster.node(leader).status();
    let has_all = || cluster.node(able).status().last_log >= status.last_log;
    until("the able one has it all", has_all).await?;
    cluster.network.set(leader, lost, Fault::Cut);
    // `able` cannot win an election by itself.
    cluster.network.set(able, lost, Fault::Cut);
    cluster.stop(leader).await?;
    leads(cluster.node(able)).await?;
    cluster.network.mend();
    insist(cluster.node(able), keep_alive(1)).await??;
    assert_eq!(cluster.leader().await?, able);
    Ok(())
}

type Call<'a> = Pin<Box<dyn Future<Output = Answer> + 'a>>;

/// Queues a call. The ledger rejects it, because session 1 does not exist, and nothing stays
/// pending.
fn queued(node: &Node) -> Result<Call<'_>> {
    let mut call: Call = Box::pin(node.propose(actor(), keep_alive(1)));
    match call.as_mut().now_or_never() {
        None => Ok(call),
        Some(answer) => bail!("not queued: {answer:?}"),
    }
}

/// Three batches, so that some commands are still in the queue when the node stops.
const QUEUED: usize = 2_500;

/// Reaches the limit of entries in flight, queues more commands on one node, stops that node, and
/// only then lets the other nodes answer.
async fn all_is_answered(at_leader: bool) -> Result<()> {
    let mut cluster = Cluster::tuned(3, patient).await?;
    let (leader, followers) = cluster.leader_and_followers().await?;
    let (goes, in_flight_max) = if at_leader {
        (leader, ENTRIES_IN_FLIGHT_MAX)
    } else {
        (followers[0], FORWARDS_IN_FLIGHT_MAX)
    };
    cluster.until_replicated(leader).await?;
    for &follower in &followers {
        cluster.network.set(leader, follower, Fault::Cut);
    }
    let node = cluster.node(goes).clone();
    let leading = cluster.node(leader).clone();
    let mut calls = Vec::new();
    for _ in 0..in_flight_max {
        let before = leading.status().last_log;
        calls.push(queued(&node)?);
        // In the log before the next call, so that each call has an entry of its own.
        let is_logged = || leading.status().last_log > before;
        until("the entry is in flight", is_logged).await?;
    }
    for _ in 0..QUEUED {
        calls.push(queued(&node)?);
    }
    let gone = cluster.stop(goes);
    settle().await;
    let late = node.propose(actor(), keep_alive(1)).await;
    assert_matches!(late, Err(CallError::NotApplied { .. }));
    cluster.network.mend();
    for answer in join_all(calls).await {
        ensure!(answer.is_ok(), "{answer:?}");
    }
    drop((node, leading));
    gone.await?;
    cluster.leader().await?;
    cluster.same_state().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_stopping_leader_answers_its_queued_commands() -> Result<()> {
    all_is_answered(true).await
}

#[tokio::test]
#[ignore = "long"]
async fn a_stopping_follower_answers_its_queued_commands() -> Result<()> {
    all_is_answered(false).await
}
