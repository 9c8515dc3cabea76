//! When followers replace their leader, and when they must not. Their election timeouts are longer
//! than any test, so an election can only come from a refused connection or a missed probe.

use std::time::Duration;

use anyhow::Result;
use billing_server::node::{CallError, NodeConfig, Role};
use billing_server::settings::LEADER_TIMEOUT;

use super::commands::*;
use crate::harness::{Cluster, Fault, until};

/// Nothing may happen within this. A refused follower tries about ten times meanwhile.
const QUIET: Duration = Duration::from_secs(3);

#[tokio::test]
async fn a_killed_leader_is_replaced_before_its_lease_has_passed() -> Result<()> {
    let (mut cluster, first) = with_session(patient).await?;
    let before = grant(cluster.node(first), 1).await?.token;
    let term = cluster.node(first).status().term;
    cluster.kill(first).await?;
    let second = cluster.leader().await?;
    assert_ne!(first, second);
    let after = grant(cluster.node(second), 2).await?.token;
    assert!(before < after, "tokens grow: {before} then {after}");
    check_granted(cluster.node(second), 1).await?;
    // The killed leader comes back as a follower. The next leader's end is noticed as fast.
    cluster.restart(first).await?;
    assert_eq!(cluster.leader().await?, second, "nobody is disturbed");
    assert!(cluster.node(second).status().term > term);
    check_granted(cluster.node(first), 2).await?;
    cluster.same_state().await?;
    cluster.kill(second).await?;
    let third = cluster.leader().await?;
    assert!(after < grant(cluster.node(third), 3).await?.token);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_killed_follower_costs_nothing() -> Result<()> {
    let mut cluster = Cluster::tuned(3, patient).await?;
    let leader = cluster.leader().await?;
    let term = cluster.node(leader).status().term;
    let follower = cluster.follower().await?;
    cluster.kill(follower).await?;
    open_session(cluster.node(leader)).await?;
    cluster.restart(follower).await?;
    grant(cluster.node(follower), 1).await?;
    assert_eq!(cluster.leader().await?, leader);
    assert_eq!(cluster.node(leader).status().term, term);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_paused_leader_is_not_replaced_and_goes_on() -> Result<()> {
    let cluster = Cluster::tuned(3, patient).await?;
    let leader = cluster.leader().await?;
    let term = cluster.node(leader).status().term;
    cluster.freeze(leader);
    tokio::time::sleep(QUIET).await;
    for id in cluster.ids() {
        let status = cluster.node(id).status();
        assert_eq!(status.term, term, "node {id} has begun an election");
        assert_eq!(status.leader.map(|hint| hint.node), Some(leader));
    }
    cluster.network.mend();
    open_session(cluster.node(leader)).await?;
    assert_eq!(cluster.node(leader).status().term, term);
    Ok(())
}

/// As [`patient`], with probes.
fn probing(config: &mut NodeConfig) {
    patient(config);
    config.leader_timeout = Some(LEADER_TIMEOUT);
}

#[tokio::test]
#[ignore = "long"]
async fn a_frozen_leader_is_replaced_before_its_lease_has_passed() -> Result<()> {
    let (cluster, frozen) = with_session(probing).await?;
    let before = grant(cluster.node(frozen), 1).await?.token;
    cluster.freeze(frozen);
    cluster.leader_among(&cluster.others(frozen)).await?;
    cluster.network.mend();
    let follows = || cluster.node(frozen).status().role == Role::Follower;
    until("the old leader follows", follows).await?;
    assert!(before < grant(cluster.node(frozen), 2).await?.token);
    cluster.same_state().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_call_to_a_frozen_leader_ends_when_another_node_leads() -> Result<()> {
    let cluster = Cluster::tuned(3, probing).await?;
    let (frozen, others) = cluster.leader_and_followers().await?;
    // Opens the follower's stream. Without one, it would know that it has sent nothing.
    open_session(cluster.node(others[0])).await?;
    cluster.freeze(frozen);
    let answer = cluster
        .node(others[0])
        .propose(actor(), keep_alive(1))
        .await;
    assert!(
        matches!(&answer, Err(CallError::Unknown { reason }) if reason.contains("leads no more")),
        "it may have arrived: {answer:?}"
    );
    assert_ne!(cluster.leader_among(&others).await?, frozen);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_refusal_seen_by_one_follower_starts_no_election() -> Result<()> {
    let cluster = Cluster::tuned(3, patient).await?;
    let leader = cluster.leader().await?;
    let term = cluster.node(leader).status().term;
    let follower = cluster.follower().await?;
    cluster.network.set(follower, leader, Fault::Refused);
    tokio::time::sleep(QUIET).await;
    for id in cluster.ids() {
        assert_eq!(cluster.node(id).status().term, term, "node {id}");
    }
    open_session(cluster.node(leader)).await?;
    grant(cluster.node(leader), 1).await?;
    assert_eq!(cluster.leader().await?, leader);
    cluster.same_state().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_live_leader_that_refuses_all_followers_costs_one_election() -> Result<()> {
    let (cluster, first) = with_session(patient).await?;
    let mut granted = grant(cluster.node(first), 1).await?.token;
    for id in cluster.others(first) {
        cluster.network.set(id, first, Fault::Refused);
    }
    cluster.leader_among(&cluster.others(first)).await?;
    // Until here the new leader could not reach the old one.
    cluster.network.mend();
    let second = cluster.leader().await?;
    assert_ne!(first, second, "it was believed to be gone");
    for seq in 2..=20 {
        // Through the old leader, which forwards now.
        let token = grant(cluster.node(first), seq).await?.token;
        assert!(granted < token, "tokens grow: {granted} then {token}");
        granted = token;
    }
    assert_eq!(cluster.leader().await?, second);
    for id in cluster.ids() {
        assert_eq!(token_last(cluster.node(id)).await?, granted, "node {id}");
        check_granted(cluster.node(id), 1).await?;
    }
    cluster.same_state().await
}
