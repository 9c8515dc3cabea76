//! Nodes that are slow elect a leader, and keep it.

use std::time::Duration;

use anyhow::Result;
use tokio::time::sleep;

use super::commands::*;
use crate::harness::{Cluster, Fault};

/// Several times as long as an election on the slowest disks of these tests.
const QUIET: Duration = Duration::from_secs(20);

/// Checks that a leader is elected within three terms after `term`, grants a lease, and stays.
/// Returns the leader and its term.
async fn lasting_leader(cluster: &Cluster, term: u64, seq: u64) -> Result<(u64, u64)> {
    let leader = cluster.leader().await?;
    let elected_in = cluster.node(leader).status().term;
    assert!(elected_in <= term + 3, "from term {term} to {elected_in}");
    grant(cluster.node(leader), seq).await?;
    sleep(QUIET).await;
    assert_eq!(cluster.leader().await?, leader);
    assert_eq!(cluster.node(leader).status().term, elected_in);
    Ok((leader, elected_in))
}

async fn elects_after_a_restart_and_a_kill(vote_takes: Duration) -> Result<()> {
    let (mut cluster, first) = with_session(defaults).await?;
    let term = cluster.node(first).status().term;
    cluster.vote_takes = vote_takes;
    cluster.restart_all().await?;
    let (second, term) = lasting_leader(&cluster, term, 1).await?;
    cluster.kill(second).await?;
    lasting_leader(&cluster, term, 2).await?;
    Ok(())
}

/// A vote needs two syncs.
#[tokio::test]
async fn idle_disks_whose_syncs_take_500_ms_elect_a_leader() -> Result<()> {
    elects_after_a_restart_and_a_kill(Duration::from_secs(1)).await
}

/// The vote first waits for the two syncs of an append.
#[tokio::test]
async fn busy_disks_whose_syncs_take_500_ms_elect_a_leader() -> Result<()> {
    elects_after_a_restart_and_a_kill(Duration::from_secs(2)).await
}

#[tokio::test]
async fn a_leader_stays_while_its_heartbeats_are_answered_late() -> Result<()> {
    let (cluster, leader) = with_session(defaults).await?;
    let term = cluster.node(leader).status().term;
    for follower in cluster.others(leader) {
        cluster.network.set(leader, follower, Fault::Late);
    }
    sleep(QUIET).await;
    assert_eq!(cluster.leader().await?, leader);
    assert_eq!(cluster.node(leader).status().term, term);
    grant(cluster.node(leader), 1).await?;
    Ok(())
}
