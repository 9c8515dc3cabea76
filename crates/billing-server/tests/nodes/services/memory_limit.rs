//! A node above its memory limit refuses an invoice only if invoices take their share of the limit.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use billing_client::{Failure, OwnEntry, PaymentNews};
use billing_proto::status::is_refusal;
use billing_proto::v1::own_charge_stream_service_client::OwnChargeStreamServiceClient;
use billing_proto::v1::own_invoice_service_client::OwnInvoiceServiceClient;
use billing_proto::v1::{self, ChargeReason, charge_stream_request, charge_stream_response};
use futures::stream;
use tokio::time::Instant;
use tonic::Code;

use super::calls::{
    acquire, acquire_waiting, assert_refused, failed, invoice, lease, renew, send, submit,
};
use super::own_charge::{begin, charged, permission, refusal};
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

/// Returns a node with the archived invoice `inv-1`, which Begins have then filled, and the
/// permission for the open invoice `inv-3`.
async fn filled_by_own_charges() -> Result<(Cluster, v1::Permission)> {
    let cluster = Cluster::tuned(1, |config| {
        config.memory_max = Some(MEMORY_MAX);
        config.settled_kept = 1;
    })
    .await?;
    let permit = async |id: u8| {
        let request = begin(&format!("inv-{id}"), "ana", id);
        permission(cluster.begin_own(1, request).await?)
    };
    for id in 1..=2 {
        let granted = permit(id).await?;
        let report = charged(&granted.key, granted.token, &format!("pay_{id}"));
        cluster.finish_own(1, report).await?;
    }
    assert_eq!(cluster.archived(1).await?, 1);
    let open = permit(3).await?;
    for id in 4..=102 {
        permit(id).await?;
    }
    Ok((cluster, open))
}

fn assert_is_full<T: std::fmt::Debug>(answer: Result<T, tonic::Status>) {
    let refused = failed(answer, Code::ResourceExhausted, "memory");
    assert!(refused.message().contains("nothing was charged"));
    assert!(is_refusal(&refused));
}

#[tokio::test]
async fn the_client_gives_a_new_invoice_up_at_once_and_repeats_a_submission() -> Result<()> {
    let (cluster, _) = filled_by_own_charges().await?;
    let client = cluster.client()?;
    let began = Instant::now();
    let refused = client.cancel_own_invoice("new", "a mistake").await;
    let Err(Failure::NotApplied(status)) = refused else {
        bail!("{refused:?}");
    };
    assert_is_full::<()>(Err(status));
    assert!(began.elapsed() < Duration::from_millis(100));

    let refused = send(&cluster, vec![invoice("one-more", 500)]).await;
    let refused = failed(refused, Code::ResourceExhausted, "memory");
    assert!(!is_refusal(&refused));
    assert!(matches!(Failure::from(refused), Failure::NotApplied(_)));
    cluster.stop_all().await
}

#[tokio::test]
async fn a_full_node_refuses_new_invoices_of_an_application_on_every_route() -> Result<()> {
    let (cluster, _) = filled_by_own_charges().await?;
    cluster.leased(1, "only-leased", "ana").await?;
    let mut with_reference = begin("new", "ana", 200);
    with_reference.sends_reference = true;
    let others = [begin("new", "ana", 201), begin("only-leased", "ana", 202)];
    for request in others.into_iter().chain([with_reference]) {
        assert_is_full(cluster.own_charges(1).begin(request).await);
    }

    let tagged = v1::ChargeStreamRequest {
        request: Some(charge_stream_request::Request::Begin(begin(
            "new", "ana", 203,
        ))),
        ..Default::default()
    };
    let mut streams = OwnChargeStreamServiceClient::new(cluster.channel(1));
    let mut responses = streams.charge_stream(stream::iter([tagged])).await?;
    let response = responses.get_mut().message().await?.context("a response")?;
    let Some(charge_stream_response::Result::Error(error)) = response.result else {
        bail!("{response:?}");
    };
    assert_is_full::<()>(Err(error.into()));

    let mut invoices = OwnInvoiceServiceClient::new(cluster.channel(1));
    let cancel = v1::CancelOwnInvoiceRequest {
        invoice_id: "new".into(),
        ..Default::default()
    };
    assert_is_full(invoices.cancel_own_invoice(cancel).await);
    let mut note = v1::RecordOwnCreditNoteRequest {
        invoice_id: "new".into(),
        ..Default::default()
    };
    note.id = "note-1".into();
    note.amount_minor = 100;
    note.currency = "EUR".into();
    assert_is_full(invoices.record_own_credit_note(note).await);
    cluster.stop_all().await
}

#[tokio::test]
async fn a_full_node_serves_known_invoices_and_takes_all_news_of_money() -> Result<()> {
    let (cluster, open) = filled_by_own_charges().await?;
    let client = cluster.client()?;
    // These come first and stay open, so the node remains full when `inv-3` is paid.
    for id in ["early-1", "early-2", "early-3"] {
        let transfer = OwnEntry::new(id, 100, "EUR");
        client.record_own_transfer(id, transfer).await?;
    }
    for (id, reason) in [("inv-1", ChargeReason::Paid), ("inv-3", ChargeReason::Held)] {
        let state = refusal(cluster.begin_own(1, begin(id, "ben", 200)).await?)?;
        assert_eq!(state.reason(), reason, "{id}");
    }
    let report = charged(&open.key, open.token, "pay_3");
    let state = cluster.finish_own(1, report).await?;
    assert_eq!(state.reason(), ChargeReason::Paid);

    // A restore may have lost the invoices of a report and of a webhook.
    let report = charged(&open.key.replace("inv-3", "lost-1"), open.token, "pay_4");
    cluster.finish_own(1, report).await?;
    let recorded = format!("{:?}", cluster.view(1, "lost-1").await?);
    assert!(recorded.contains("pay_4"), "{recorded}");
    // The ledger takes this news, and shows it only once the invoice is stated.
    let news = PaymentNews::succeeded("lost-2", "pay_5", Some(4_900));
    client.report_payment(news).await?;

    assert_is_full(cluster.own_charges(1).begin(begin("new", "ana", 201)).await);
    cluster.stop_all().await
}
