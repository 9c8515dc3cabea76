//! Which data folder may use which node id.

use anyhow::Result;

use super::commands::*;
use crate::harness::{Cluster, peer};

#[tokio::test]
#[ignore = "long"]
async fn a_node_that_lost_its_disk_never_votes_again() -> Result<()> {
    let mut cluster = Cluster::start(3).await?;
    let lost = cluster.follower().await?;
    cluster.same_state().await?;
    cluster.kill(lost).await?;
    std::fs::remove_dir_all(cluster.folder(lost))?;
    // Like a unit file that always passes --bootstrap.
    cluster
        .launch(lost, cluster.bootstrap_config(lost)?)
        .await?;
    let reason = cluster.why_ended(lost).await?;
    assert!(reason.contains("data folder"), "{reason}");
    assert!(
        reason.contains("never reused"),
        "it says what to do: {reason}"
    );
    assert_eq!(
        cluster.node(lost).status().last_log,
        None,
        "nothing was founded anew"
    );
    cluster.kill(lost).await?;
    let leader = cluster.leader().await?;
    open_session(cluster.node(leader)).await?;
    // With the last node it would be a majority, so its vote could elect a leader.
    cluster.kill(leader).await?;
    cluster.restart(lost).await?;
    let reason = cluster.why_ended(lost).await?;
    assert!(reason.contains("never reused"), "{reason}");
    assert_eq!(cluster.node(lost).status().last_log, None);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn initial_members_must_agree_who_they_are() -> Result<()> {
    let mut cluster = Cluster::new(3)?;
    for id in 1..=3 {
        let mut config = cluster.bootstrap_config(id)?;
        if let Some(own) = config.members.get_mut(&id).filter(|_| id == 3) {
            own.client = peer(9).client;
        }
        cluster.launch(id, config).await?;
    }
    // Node 3 sends a hello to the others and is refused. No node bootstraps the cluster, so there
    // is no election.
    let quiet = tokio::time::timeout(std::time::Duration::from_secs(3), cluster.leader()).await;
    assert!(
        quiet.is_err(),
        "it was founded with different lists of peers"
    );
    for id in cluster.ids() {
        assert_eq!(cluster.node(id).status().last_log, None, "node {id}");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_second_node_with_the_same_id_is_refused() -> Result<()> {
    let mut cluster = Cluster::start(3).await?;
    let twin_of = cluster.follower().await?;
    // Another machine with the id of a running node: the same list of peers, but an address of its
    // own.
    let elsewhere = 9;
    let mut config = cluster.bootstrap_config(twin_of)?;
    config.members.insert(twin_of, peer(elsewhere));
    cluster.launch(elsewhere, config).await?;
    let reason = cluster.why_ended(elsewhere).await?;
    assert!(
        reason.contains("share an id") || reason.contains("data folder"),
        "{reason}"
    );
    cluster.none_ended(&cluster.others(elsewhere))
}
