//! A node whose state differs from the majority's stops by itself, with the documented exit code
//! and a message that says how to replace it. The test changes the node's files, so it also works
//! with release binaries. Build the binary first (`make test`).

#[path = "../../../crates/billing-server/tests/nodes/replication/forge.rs"]
mod forge;

use std::time::Duration;

use anyhow::Result;
use billing_client::{AcquireOptions, Client, SessionOptions};
use billing_testkit::harness::{Cluster, ClusterOptions, Signal, TIMEOUT};

/// The exit code of `billingd` when another node contradicts it.
const EXIT_CONTRADICTED: i32 = 7;

async fn lease_and_release(client: &Client, invoice: &str) -> Result<()> {
    let session = client
        .open_session(SessionOptions::new("ana", Duration::from_secs(30)))
        .await?;
    let guard = session.acquire(invoice, AcquireOptions::default()).await?;
    guard.release().await?;
    session.close().await?;
    Ok(())
}

#[tokio::test]
async fn a_node_with_a_diverged_state_stops_and_says_how_to_replace_it() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut options = ClusterOptions::new(folder.path());
    // `make test-release` names the optimized binary.
    options.billingd = std::env::var_os("TESTED_BILLINGD").map(Into::into);
    let mut cluster = Cluster::start(options).await?;
    let client = cluster.client.clone();
    lease_and_release(&client, "inv-1").await?;
    let diverged = cluster.wait_for_leader().await? % 3 + 1;
    // A follower may not have applied the first lease yet, and its snapshot must contain it.
    cluster.wait_until_caught_up(diverged).await?;
    client
        .take_snapshot_of(&cluster.endpoint(diverged), TIMEOUT)
        .await?;
    cluster.node(diverged)?.signal(Signal::TERM)?;
    cluster.expect_exit(diverged, 0, &[]).await?;
    // The node misses this entry and applies it on the wrong state when it restarts.
    lease_and_release(&client, "inv-2").await?;
    forge::forge(&cluster.data(diverged), diverged as u64, "prov-x").await?;

    cluster.start_node(diverged)?;
    let words = [
        &format!("the state of node {diverged} after index"),
        "that of a majority (nodes",
        billing_store::REJOIN,
    ];
    cluster
        .expect_exit(diverged, EXIT_CONTRADICTED, &words)
        .await?;
    // The other two nodes are a majority and continue.
    lease_and_release(&client, "inv-3").await?;
    cluster.all_running()?;
    cluster.stop().await
}
