//! A node whose state differs from the other nodes' ends, and no other node does.

use std::time::Duration;

use anyhow::{Result, ensure};
use billing_server::node::NodeConfig;

use super::commands::*;
use super::forge::forge;
use crate::harness::{Cluster, until};

/// Frequent snapshots, and nothing purged: a node that was away gets the missed entries one by one,
/// and applies them to its own state.
fn snapshots_early(config: &mut NodeConfig) {
    config.snapshot_every = 20;
    config.log_kept = 100_000;
}

/// Applies at least `commands` entries through a running node.
async fn go_on(cluster: &Cluster, commands: usize) -> Result<()> {
    let leader = cluster.leader().await?;
    for _ in 0..commands {
        insist(cluster.node(leader), keep_alive(1)).await??;
    }
    Ok(())
}

/// A cluster in which every node has a snapshot.
async fn with_snapshots() -> Result<Cluster> {
    let (cluster, _) = with_session(snapshots_early).await?;
    go_on(&cluster, 20).await?;
    let all_have_one = || cluster.statuses().all(|status| status.snapshot.is_some());
    until("every node has a snapshot", all_have_one).await?;
    Ok(cluster)
}

async fn ends_for_its_state(cluster: &Cluster, node: u64) -> Result<()> {
    let reason = cluster.why_ended(node).await?;
    let begins = format!("the state of node {node} after index ");
    ensure!(reason.starts_with(&begins), "{reason}");
    ensure!(reason.contains("that of a majority (nodes "), "{reason}");
    ensure!(reason.ends_with(billing_store::REJOIN), "{reason}");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn two_that_differ_end_nobody_until_the_third_is_back() -> Result<()> {
    let mut cluster = with_snapshots().await?;
    let odd = cluster.follower().await?;
    cluster.stop(odd).await?;
    forge(&cluster.folder(odd), odd, "prov-x").await?;
    let away = cluster.follower().await?;
    cluster.kill(away).await?;
    cluster.restart(odd).await?;
    // Two of three nodes are a majority, but their states differ. They go on, past several samples.
    go_on(&cluster, 50).await?;
    // They compare once a second.
    tokio::time::sleep(Duration::from_secs(3)).await;
    cluster.none_ended(&cluster.ids())?;
    cluster.restart(away).await?;
    ends_for_its_state(&cluster, odd).await?;
    cluster.none_ended(&cluster.others(odd))
}
