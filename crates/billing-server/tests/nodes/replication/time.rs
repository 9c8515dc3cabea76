//! Cluster time never counts time twice. A wall clock that is off is neither stamped nor moves
//! cluster time.

use std::time::Duration;

use anyhow::{Result, ensure};
use billing_core::Ledger;
use billing_server::node::Consistency;
use tokio::time::Instant;

use super::commands::*;
use super::membership::transferred;
use crate::harness::{Cluster, until};

#[tokio::test]
#[ignore = "long"]
async fn leader_changes_never_count_time_twice() -> Result<()> {
    let mut cluster = Cluster::start(3).await?;
    let first = cluster.leader().await?;
    let begun = Instant::now();
    open_session(cluster.node(first)).await?;
    let before = cluster.node(first).status().cluster_time;
    for _ in 0..3 {
        let leader = cluster.leader().await?;
        insist(cluster.node(leader), keep_alive(1)).await??;
        cluster.stop(leader).await?;
        cluster.leader().await?;
        cluster.restart(leader).await?;
    }
    let leader = cluster.leader().await?;
    insist(cluster.node(leader), keep_alive(1)).await??;
    let true_time = begun.elapsed();
    let counted =
        Duration::from_millis(before.ms_until(cluster.node(leader).status().cluster_time));
    assert!(counted <= true_time, "counted {counted:?} in {true_time:?}");
    assert!(counted > Duration::ZERO, "time goes on with each leader");
    cluster.same_state().await
}

const HOUR_MS: u64 = 3_600_000;

#[tokio::test]
#[ignore = "long"]
async fn a_leader_whose_wall_clock_is_off_stamps_the_majority_s() -> Result<()> {
    let ahead = 3;
    let mut cluster = Cluster::new(3)?;
    cluster.wall_ahead_ms.insert(ahead, HOUR_MS);
    let cluster = cluster.bootstrap().await?;
    let leader = cluster.leader().await?;
    let begun = Instant::now();
    open_session(cluster.node(leader)).await?;
    let token = grant(cluster.node(leader), 1).await?.token;
    let before = cluster.node(leader).status().cluster_time;
    assert_eq!(transferred(cluster.node(leader), Some(ahead)).await?, ahead);
    assert_eq!(cluster.leader().await?, ahead);
    let node = cluster.node(ahead).clone();
    let corrects = || node.status().wall_correction_ms != 0;
    until("the node that is ahead knows it, and says so", corrects).await?;
    let correction = node.status().wall_correction_ms;
    ensure!(
        (correction + HOUR_MS as i64).abs() < 5_000,
        "corrected by {correction} ms"
    );
    insist(&node, keep_alive(1)).await??;
    let true_ms = cluster.client_env().clock.wall_ms();
    let read = |ledger: &billing_core::Ledger| (ledger.wall(), ledger.now());
    let ((stamped, now), _) = node.read(Consistency::Stale, read).await?;
    ensure!(
        stamped.0.abs_diff(true_ms) < 30_000,
        "{stamped:?} was stamped at {true_ms}"
    );
    let (backup, _) =
        billing_proto::backup::verify::<Ledger>(&mut cluster.backup(ahead).await?, |_| {})?;
    let made_s = backup.header.wall_time.unwrap_or_default().seconds;
    ensure!(
        (made_s.unsigned_abs() * 1_000).abs_diff(true_ms) < 30_000,
        "a backup is dated {made_s} s at {true_ms} ms"
    );
    // The jump of the wall clock by an hour must not end a lease of five minutes.
    let counted = Duration::from_millis(before.ms_until(now));
    ensure!(counted <= begun.elapsed(), "{counted:?}");
    assert_eq!(check_granted(&node, 1).await?, token);
    for id in [1, 2] {
        let correction = cluster.node(id).status().wall_correction_ms;
        ensure!(correction == 0, "node {id} is right: {correction}");
    }
    cluster.same_state().await
}
