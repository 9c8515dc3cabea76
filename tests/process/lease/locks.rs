//! What clients and operators learn about a lease on an id that has no invoice.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use billing_client::{Client, Failure, FencingToken, v1};
use billing_testkit::harness::steps::{billingctl, start_cluster};
use billing_testkit::harness::{Cluster, TIMEOUT, wait_until};
use serde_json::Value;
use v1::lease_service_client::LeaseServiceClient;

/// Acquires a lease that no task renews or releases.
async fn acquire(cluster: &Cluster, id: &str, ttl_ms: u64) -> Result<FencingToken> {
    let mut node = LeaseServiceClient::connect(format!("http://{}", cluster.endpoint(1))).await?;
    let request = v1::AcquireLeaseRequest {
        invoice_id: id.to_owned(),
        holder: "ana".to_owned(),
        ttl_ms,
        ..Default::default()
    };
    let lease = node.acquire_lease(request).await?.into_inner().lease;
    Ok(FencingToken(lease.context("no lease")?.token))
}

fn reason(renewed: Result<v1::Lease, Failure>) -> Option<&'static str> {
    Some(renewed.err()?.rejection()?.reason())
}

#[tokio::test]
#[ignore = "long"]
async fn only_an_expired_lock_says_that_it_has_expired() -> Result<()> {
    let (_folder, cluster) = start_cluster(3, &[]).await?;
    let client = &cluster.client;
    let expired = acquire(&cluster, "expired", 3_000).await?;
    let released = acquire(&cluster, "released", 300_000).await?;
    client.release_lease("released", released).await?;
    let session = client.session("ana").await?;
    let closed = session.acquire("closed").await?;
    session.close().await?;
    wait_until("the lock is free", TIMEOUT, async || {
        Ok(client.get_lease("expired", false).await?.is_none())
    })
    .await?;

    for (id, token, expected) in [
        ("expired", expired, "LEASE_EXPIRED"),
        ("released", released, "LEASE_ENDED"),
        ("closed", closed.token(), "LEASE_ENDED"),
    ] {
        let request = v1::RenewLeaseRequest {
            invoice_id: id.to_owned(),
            token: token.0,
            ttl_ms: 0,
        };
        for address in cluster.endpoints() {
            let mut node = LeaseServiceClient::connect(format!("http://{address}")).await?;
            let status = node
                .renew_lease(request.clone())
                .await
                .expect_err("it has ended");
            assert_eq!(reason(Err(status.into())), Some(expected), "{id}");
        }
        let pipelined = Client::builder().endpoints(cluster.endpoints()).build()?;
        let single = pipelined.renew_lease(id, token, Duration::ZERO).await;
        assert_eq!(reason(single), Some(expected), "{id}");
        let item = client.renew_leases(vec![request]).await?.remove(0);
        assert_eq!(reason(item), Some(expected), "{id}");
    }
    Ok(())
}

#[tokio::test]
async fn the_list_shows_the_time_since_the_grant_also_after_a_renewal() -> Result<()> {
    let (_folder, cluster) = start_cluster(1, &[]).await?;
    let asked_at = Instant::now();
    let token = acquire(&cluster, "report", 300_000).await?;
    let age_ms = async || {
        let listed = billingctl(&cluster, "lease list -o jsonl", 0, &[]).await?;
        serde_json::from_str::<Value>(&listed)?["age_ms"]
            .as_u64()
            .context("no age")
    };
    wait_until("the lease ages", TIMEOUT, async || {
        Ok(age_ms().await? >= 1_000)
    })
    .await?;
    cluster
        .client
        .renew_lease("report", token, Duration::ZERO)
        .await?;
    let age_ms = u128::from(age_ms().await?);
    assert!(
        (1_000..=asked_at.elapsed().as_millis()).contains(&age_ms),
        "{age_ms}"
    );
    Ok(())
}
