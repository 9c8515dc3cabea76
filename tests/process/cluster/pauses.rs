//! Suspends a real leader for longer than its leader lease. After it resumes, it must not act on
//! its old state.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use billing_client::{AcquireOptions, SessionOptions, v1};
use billing_proto::v1::lease_service_client::LeaseServiceClient;
use billing_testkit::harness::steps::{start_cluster, suspend};
use billing_testkit::harness::{Signal, TIMEOUT, check_lease};
use tonic::transport::{Channel, Endpoint};

/// No lease expires while the leader is suspended.
const LONG_TTL: Duration = Duration::from_secs(300);
const ROUNDS: usize = 2;
/// Longer than the leader lease and an election timeout together. A node that disturbs the others
/// starts an election within this time.
const STABLE_FOR: Duration = Duration::from_secs(3);

async fn connect(address: &str) -> Result<LeaseServiceClient<Channel>> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?;
    Ok(LeaseServiceClient::new(endpoint.connect().await?))
}

#[tokio::test]
#[ignore = "long"]
async fn a_leader_suspended_past_its_leader_lease_answers_no_stale_read_and_grants_nothing()
-> Result<()> {
    let (_folder, mut cluster) = start_cluster(3, &[]).await?;
    let client = cluster.client.clone();
    let ana = client
        .open_session(SessionOptions::new("ana", LONG_TTL))
        .await?;
    let ben = client
        .open_session(SessionOptions::new("ben", LONG_TTL))
        .await?;
    let (_, mut term) = cluster.wait_for_agreement().await?;
    for round in 0..ROUNDS {
        let invoice = format!("inv-{round}");
        let held = ana.acquire(&invoice, AcquireOptions::default()).await?;
        let (old_leader, before) = cluster.wait_for_agreement().await?;
        ensure!(before >= term, "the term went back");
        // Connects before the leader is suspended: afterwards it accepts no connection.
        let mut reader = connect(&cluster.endpoint(old_leader)).await?;
        let mut taker = connect(&cluster.endpoint(old_leader)).await?;
        suspend(cluster.node(old_leader)?).await?;

        // These requests reach the leader as soon as it resumes, while it still believes that it
        // leads.
        let read_request = v1::GetLeaseRequest {
            invoice_id: invoice.clone(),
            stale_ok: false,
        };
        let read = tokio::spawn(async move { reader.get_lease(read_request).await });
        let acquire_request = v1::AcquireLeaseRequest {
            invoice_id: invoice.clone(),
            holder: "cem".to_owned(),
            ttl_ms: 60_000,
            request_id: vec![round as u8 + 1; 16],
            ..Default::default()
        };
        let take = tokio::spawn(async move { taker.acquire_lease(acquire_request).await });

        // Meanwhile the other nodes elect a leader, and the lease changes hands.
        check_lease(&client, &held).await?;
        held.release()
            .await
            .context("release while the old leader is suspended")?;
        let ben_lease = ben
            .acquire(&invoice, AcquireOptions::wait(TIMEOUT))
            .await
            .context("acquire while the old leader is suspended")?;
        let new_leader = cluster.wait_for_leader().await?;
        ensure!(new_leader != old_leader, "{old_leader} leads again");
        ensure!(
            !read.is_finished() && !take.is_finished(),
            "the suspended leader answered"
        );
        cluster.node(old_leader)?.signal(Signal::CONT)?;

        // The old leader may refuse the read or answer with the new holder, but not with the old
        // one.
        match tokio::time::timeout(TIMEOUT, read).await?? {
            Ok(answer) => {
                let holder = answer.into_inner().lease.map(|lease| lease.holder);
                ensure!(
                    holder.as_deref() == Some("ben"),
                    "the old leader answered with holder {holder:?}"
                );
            }
            Err(status) => ensure!(!status.message().is_empty(), "{status}"),
        }
        if let Ok(granted) = tokio::time::timeout(TIMEOUT, take).await?? {
            bail!("the old leader granted the lease that ben holds: {granted:?}");
        }
        ensure!(ben_lease.is_valid(), "ben lost the lease");
        check_lease(&client, &ben_lease).await?;
        ben_lease.release().await?;

        // The old leader becomes a follower, and no further election starts.
        let (_, term_after) = cluster.wait_for_agreement().await?;
        ensure!(term_after > before, "no leader was elected: {term_after}");
        tokio::time::sleep(STABLE_FOR).await;
        (_, term) = cluster.wait_for_agreement().await?;
        // A busy machine may cause one more election. A node that disturbs the others causes
        // several.
        ensure!(
            term <= term_after + 1,
            "elections do not stop: term {term_after}, then {term}"
        );
    }
    cluster.stop().await
}
