//! A node above its memory limit refuses an invoice only if invoices take their share of the limit.

use anyhow::{Context, Result};
use billing_proto::v1;
use tonic::Code;

use super::calls::{
    acquire, acquire_waiting, assert_refused, failed, invoice, lease, renew, send, submit,
};
use crate::harness::Cluster;

/// Every process is above this limit. Its share for invoices is 100 open ones.
const MEMORY_MAX: u64 = 1_000_000;
/// More than that share.
const ROUNDS: usize = 120;

/// Takes a lease in a session of its own, and closes the session.
async fn end_a_session(cluster: &Cluster, id: &str) -> Result<()> {
    let session_id = cluster.new_session("ana").await?;
    let request = v1::AcquireLeaseRequest {
        invoice_id: id.into(),
        session_id: session_id.clone(),
        seq: 1,
        ..Default::default()
    };
    lease(cluster.leases(1).acquire_lease(request).await?)?;
    let close = v1::CloseSessionRequest { session_id };
    cluster.leases(1).close_session(close).await?;
    Ok(())
}

/// Takes, renews and releases a lease. Meanwhile one request is refused, and one waits in vain.
async fn end_a_contended_lease(cluster: &Cluster, id: &str) -> Result<()> {
    let held = cluster.leased(1, id, "ana").await?;
    let mut leases = cluster.leases(1);
    leases.renew_lease(renew(&held, 30_000)).await?;
    let at_once = leases.acquire_lease(acquire(id, "bob")).await;
    assert_refused!(at_once, Aborted, HeldByOther);
    let waiting = v1::AcquireLeaseRequest {
        wait_ms: 1,
        ..acquire_waiting(id, "bob")
    };
    let waited = leases.acquire_lease(waiting).await;
    waited.err().context("the wait ends without the lease")?;
    assert!(cluster.released(1, &held).await?);
    Ok(())
}

/// Submits 100 invoices, and checks that the node refuses the next one.
async fn fill_the_share(cluster: &Cluster, prefix: &str) -> Result<()> {
    for nth in 0..100 {
        submit(cluster, vec![invoice(&format!("{prefix}-{nth}"), 500)]).await?;
    }
    let refused = send(cluster, vec![invoice("one-more", 500)]).await;
    failed(refused, Code::ResourceExhausted, "memory");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn ended_leases_sessions_and_waits_keep_no_invoice_out() -> Result<()> {
    let cluster = Cluster::tuned(1, |config| config.memory_max = Some(MEMORY_MAX)).await?;
    for round in 0..ROUNDS {
        end_a_session(&cluster, &format!("lock-a{round}")).await?;
        end_a_contended_lease(&cluster, &format!("lock-b{round}")).await?;
    }
    fill_the_share(&cluster, "inv").await?;
    cluster.stop_all().await
}

#[tokio::test]
#[ignore = "long"]
async fn paid_invoices_make_room_for_new_ones() -> Result<()> {
    let cluster = Cluster::tuned(1, |config| config.memory_max = Some(MEMORY_MAX)).await?;
    fill_the_share(&cluster, "first").await?;
    for nth in 0..100 {
        let paid = v1::MarkInvoicePaidRequest {
            invoice_id: format!("first-{nth}"),
            reference: format!("transfer {nth}"),
        };
        cluster.invoices(1).mark_invoice_paid(paid).await?;
    }
    fill_the_share(&cluster, "second").await?;
    cluster.stop_all().await
}
