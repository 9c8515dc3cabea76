//! A cluster of three nodes that a test destroys and restores.

use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use billing_client::{AcquireOptions, Client, Failure, Rejection};
use billing_testkit::harness::{Cluster, ClusterOptions, TIMEOUT, invoices, wait_for};
use tempfile::TempDir;

/// The ledger's longest TTL. A restored cluster grants no lease for
/// this time.
pub const TTL: Duration = Duration::from_secs(2);

/// Starts a cluster of three nodes with `count` invoices.
pub async fn start_cluster(count: usize) -> Result<(TempDir, Cluster)> {
    let folder = tempfile::tempdir()?;
    let mut options = ClusterOptions::new(folder.path());
    options.bootstrap_flags = vec!["--ttl-max=2s".to_owned()];
    let mut cluster = Cluster::start(options).await?;
    submit_to_all_nodes(&mut cluster, count).await?;
    Ok((folder, cluster))
}

/// Submits `count` invoices and waits until every node has them, because a follower may serve the
/// next backup or snapshot.
pub async fn submit_to_all_nodes(cluster: &mut Cluster, count: usize) -> Result<()> {
    cluster.submit(invoices(count)).await?;
    for node in 1..=3 {
        cluster.wait_until_caught_up(node).await?;
    }
    Ok(())
}

/// Kills all nodes and deletes their data.
pub fn destroy(cluster: &mut Cluster) -> Result<()> {
    for node in 1..=3 {
        cluster.kill(node)?;
        fs::remove_dir_all(cluster.data(node))?;
    }
    Ok(())
}

async fn acquire_and_release(client: &Client) -> Result<u64, Failure> {
    let guard = client
        .acquire("probe", "drill", AcquireOptions::default().ttl(TTL))
        .await?;
    let token = guard.token();
    guard.release().await?;
    Ok(token.0)
}

/// Waits until the cluster grants a lease, and returns its token.
pub async fn next_token(client: &Client) -> Result<u64> {
    let granted = async || match acquire_and_release(client).await {
        Ok(token) => Ok(Some(token)),
        Err(Failure::Rejected(Rejection::GrantsNotYet { in_ms })) => {
            ensure!(in_ms <= TTL.as_millis() as u64, "waits for {in_ms} ms");
            Ok(None)
        }
        // The client repeated its request after a stall, and the TTL had passed by then.
        Err(Failure::Rejected(Rejection::LeaseEnded { .. } | Rejection::SessionEnded { .. })) => {
            Ok(None)
        }
        Err(other) => Err(other.into()),
    };
    wait_for("a lease is granted", TIMEOUT, granted).await
}
