//! A node ends a session in time, although no command moves the ledger's clock.

use anyhow::Result;
use billing_client::v1;
use billing_proto::v1::lease_service_client::LeaseServiceClient;
use billing_testkit::harness::steps::start_cluster;
use billing_testkit::harness::{TIMEOUT, wait_until};

#[tokio::test]
async fn the_session_of_a_vanished_client_ends_without_another_command() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    // The Rust client would keep its session alive.
    let mut leases = LeaseServiceClient::connect(format!("http://{}", cluster.endpoint(1))).await?;
    let open = v1::OpenSessionRequest {
        session_id: vec![7; 16],
        holder: "ana".to_owned(),
        ttl_ms: 2_000,
    };
    leases.open_session(open).await?;
    wait_until("the session has ended", TIMEOUT, async || {
        Ok(cluster.view(1).await?.sessions == 0)
    })
    .await
}
