//! Snapshots replace old log entries, and a node that lags behind the log gets a snapshot.

use anyhow::Result;
use billing_server::node::NodeConfig;

use super::commands::*;
use crate::harness::Cluster;

#[tokio::test]
async fn a_node_behind_the_log_gets_a_snapshot() -> Result<()> {
    let mut cluster = Cluster::tuned(3, short_log).await?;
    let lagging = cluster.follower().await?;
    cluster.same_state().await?;
    let left_at = cluster.node(lagging).status().last_log;
    cluster.kill(lagging).await?;
    let leader = cluster.leader().await?;
    let node = cluster.node(leader);
    open_session(node).await?;
    // One entry each, because each call waits for its answer.
    let mut seq = 0;
    while node.status().purged <= left_at.map(|index| index + 20) {
        seq += 1;
        grant(node, seq).await?;
        assert!(seq < 5_000, "nothing is purged: {:?}", node.status());
    }
    assert!(node.status().snapshot.is_some());
    cluster.restart(lagging).await?;
    check_granted(cluster.node(lagging), seq).await?;
    assert!(
        cluster.node(lagging).status().snapshot > left_at,
        "it came by snapshot: {:?}",
        cluster.node(lagging).status()
    );
    cluster.same_state().await?;
    // The node starts again from the snapshot that it received.
    cluster.kill(lagging).await?;
    cluster.restart(lagging).await?;
    check_granted(cluster.node(lagging), 1).await?;
    cluster.same_state().await
}

/// Flips a bit in the middle of a node's newest snapshot, or of all its snapshots.
fn damage(folder: &std::path::Path, all: bool) -> Result<usize> {
    let mut files: Vec<_> = std::fs::read_dir(folder.join("snapshots"))?
        .map(|entry| entry.map(|entry| entry.path()))
        .collect::<Result<_, _>>()?;
    files.retain(|path| path.extension().is_some_and(|ending| ending == "snap"));
    files.sort();
    let from = if all { 0 } else { files.len() - 1 };
    for path in &files[from..] {
        let mut bytes = std::fs::read(path)?;
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        std::fs::write(path, bytes)?;
    }
    Ok(files.len())
}

fn all_kept(config: &mut NodeConfig) {
    config.snapshot_every = 1_000_000;
    config.log_kept = 1_000_000;
}

#[tokio::test]
#[ignore = "long"]
async fn a_damaged_snapshot_is_replaced_while_the_log_reaches_the_one_before() -> Result<()> {
    let (mut cluster, leader) = with_session(all_kept).await?;
    let hurt = cluster.follower().await?;
    for seqs in [1..21, 21..41] {
        grant_each(cluster.node(leader), seqs).await?;
        cluster.same_state().await?;
        let before = cluster.node(hurt).status().applied;
        let taken = cluster.node(hurt).take_snapshot().await?;
        assert!(Some(taken.index) >= before, "{taken:?}, applied {before:?}");
        assert!(taken.bytes > 0);
    }
    cluster.kill(hurt).await?;
    assert_eq!(damage(&cluster.folder(hurt), false)?, 2);
    cluster.restart(hurt).await?;
    check_granted(cluster.node(hurt), 40).await?;
    cluster.none_ended(&[hurt])?;
    cluster.same_state().await
}

/// A cluster that has leased `inv-1`, and its stopped node without an intact snapshot.
async fn without_snapshots() -> Result<(Cluster, u64)> {
    let mut cluster = Cluster::tuned(3, short_log).await?;
    let hurt = cluster.follower().await?;
    open_session(cluster.node(hurt)).await?;
    grant(cluster.node(hurt), 1).await?;
    cluster.purge_log(hurt).await?;
    cluster.kill(hurt).await?;
    damage(&cluster.folder(hurt), true)?;
    Ok((cluster, hurt))
}

#[tokio::test]
#[ignore = "long"]
async fn a_node_whose_snapshots_are_damaged_behind_its_log_fetches_one() -> Result<()> {
    let (mut cluster, hurt) = without_snapshots().await?;
    let leader = cluster.leader().await?;
    cluster.node(leader).take_snapshot().await?;
    cluster.restart(hurt).await?;
    check_granted(cluster.node(hurt), 1).await?;
    assert!(cluster.node(hurt).damage().found > 0);
    cluster.none_ended(&[hurt])?;
    cluster.same_state().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_node_that_gets_no_snapshot_from_the_others_ends_and_says_what_to_do() -> Result<()> {
    let (mut cluster, hurt) = without_snapshots().await?;
    cluster.tune = |config| config.lost_snapshot_patience = std::time::Duration::ZERO;
    let started = cluster.restart(hurt).await;
    let refused = started
        .err()
        .map(|error| error.to_string())
        .unwrap_or_default();
    assert!(refused.contains("no whole snapshot reaches"), "{refused}");
    assert!(
        refused.contains("never reused"),
        "it says what to do: {refused}"
    );
    // The other nodes go on.
    let leader = cluster.leader().await?;
    grant_each(cluster.node(leader), 2..3).await
}
