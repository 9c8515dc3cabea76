//! InvoiceService over gRPC: each method, and its refusals with their details.

use anyhow::{Context, Result};
use billing_core::{
    Charged, Command, Evidence, IdempotencyKey, InvoiceId, Reference, Resolution, ResolveCharge,
};
use billing_proto::v1;
use billing_server::services::REFUSALS_LISTED_MAX;
use tonic::Code;

use super::calls::{
    WrongFields, assert_refused, check_bounds, failed, history, invoice, out_of_bounds, pages,
    refused, send, session, submit,
};
use crate::harness::{Cluster, NAME};

#[tokio::test]
async fn one_bad_invoice_is_refused_by_itself_and_the_stream_goes_on() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let mut wrong_currency = invoice("c", 100);
    wrong_currency.currency = "XXQ".into();
    let invoices = vec![
        invoice("a", 100),
        invoice("b", 0),
        wrong_currency,
        invoice("a", 100),
        invoice("a", 101),
        invoice("d", 100),
    ];
    let answer = send(&cluster, invoices).await?;
    // No charge was attempted yet, so another amount corrects the invoice.
    assert_eq!((answer.submitted, answer.unchanged), (3, 1));
    assert_eq!(answer.corrected, 1);
    assert_eq!(answer.corrected_invoice_ids, ["a"]);
    let expected = [(1, "b", "amount_minor"), (2, "c", "currency")];
    assert_eq!(answer.refused.len(), expected.len());
    for (refused, (position, id, field)) in answer.refused.iter().zip(expected) {
        assert_eq!(
            (refused.position, refused.invoice_id.as_str()),
            (position, id)
        );
        assert!(refused.rejection.is_some(), "{refused:?}");
        assert!(refused.reason.contains(field), "{refused:?}");
    }
    cluster.stop_all().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_stream_of_thousands_keeps_its_order_and_is_listed_in_pages() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let ids: Vec<String> = (0..2_500).map(|n| format!("inv-{n:04}")).collect();
    submit(&cluster, ids.iter().map(|id| invoice(id, 100)).collect()).await?;
    let any = v1::InvoiceStatus::Unspecified;
    assert_eq!(cluster.listed(any, 1_000).await?, ids);
    let mut invoices = cluster.invoices(1);
    let other = v1::ListInvoicesRequest {
        customer_id: "cus-2".into(),
        page_size: 10,
        ..Default::default()
    };
    let paid = v1::ListInvoicesRequest {
        status: v1::InvoiceStatus::Paid.into(),
        ..Default::default()
    };
    for filter in [other, paid] {
        let none = invoices.list_invoices(filter).await?.into_inner();
        assert!(none.invoices.is_empty(), "{none:?}");
    }
    cluster.stop_all().await
}

#[tokio::test]
async fn a_stream_with_too_many_refused_invoices_ends() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let bad = (0..=REFUSALS_LISTED_MAX)
        .map(|n| invoice(&format!("inv-{n}"), 0))
        .collect();
    failed(send(&cluster, bad).await, Code::ResourceExhausted, "4096");
    cluster.stop_all().await
}

#[tokio::test]
async fn a_claim_leases_due_invoices_by_priority_and_its_repeat_returns_the_same() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let mut leases = cluster.leases(1);
    let mut invoices = cluster.invoices(1);
    let due = Some(prost_types::Timestamp {
        seconds: 1_700_000_000,
        nanos: 0,
    });
    let with = |id: &str, priority| v1::Invoice {
        priority,
        due_at: due,
        ..invoice(id, 100)
    };
    let all = vec![with("low", -5), with("mid", 0), with("high", 5)];
    submit(&cluster, all).await?;
    leases.open_session(session(1, "ana")).await?;
    let claim = v1::ClaimInvoicesRequest {
        session_id: vec![1; 16],
        seq: 1,
        done_below: 0,
        max: 2,
    };
    let next = v1::ClaimInvoicesRequest {
        seq: 2,
        ..claim.clone()
    };
    for (claim, expected) in [
        (&claim, &["high", "mid"][..]),
        (&claim, &["high", "mid"]),
        (&next, &["low"]),
    ] {
        let answer = invoices.claim_invoices(claim.clone()).await?.into_inner();
        let ids: Vec<String> = answer
            .claimed
            .into_iter()
            .filter_map(|one| one.lease)
            .map(|lease| lease.invoice_id)
            .collect();
        assert_eq!(ids, expected);
    }
    let held = cluster.view(1, "mid").await?;
    assert_eq!(held.status(), v1::InvoiceStatus::Processing);
    assert_eq!(held.lease.context("leased")?.holder, "ana");
    check_bounds(
        &claim,
        &[
            ("max", |c| c.max = 0),
            ("max", |c| c.max = 1_001),
            ("session_id", |c| c.session_id.clear()),
        ],
        async |request| invoices.claim_invoices(request).await,
    )
    .await;
    cluster.stop_all().await
}

#[tokio::test]
async fn a_cancelled_invoice_can_be_requeued_and_its_history_has_both() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let mut invoices = cluster.invoices(1);
    submit(&cluster, vec![invoice("inv-7", 4_200)]).await?;
    let cancel = v1::CancelInvoiceRequest {
        invoice_id: "inv-7".into(),
        reason: "sent twice".into(),
    };
    let cancelled = invoices.cancel_invoice(cancel).await?.into_inner();
    assert_eq!(cancelled.status(), v1::InvoiceStatus::Cancelled);
    let leased = cluster.try_lease(1, "inv-7", "ana").await;
    assert_refused!(leased, FailedPrecondition, NotLeasable);
    let requeue = v1::RequeueInvoiceRequest {
        invoice_id: "inv-7".into(),
        reason: "it was not".into(),
    };
    let requeued = invoices.requeue_invoice(requeue.clone()).await?;
    assert_eq!(requeued.get_ref().status(), v1::InvoiceStatus::Pending);
    let again = invoices.requeue_invoice(requeue).await;
    assert_refused!(again, FailedPrecondition, WrongStatus);

    let read = invoices.get_invoice_history(history("inv-7")).await?;
    let records = read.into_inner().records;
    let words: Vec<&str> = records.iter().map(|record| record.what.as_str()).collect();
    assert_eq!(words, ["submitted", "cancelled", "requeued"]);
    assert_eq!(records[1].detail, "sent twice");
    assert_eq!(records[1].actor, "operator@127.0.0.100");

    assert_refused!(cluster.view(1, "inv-8").await, NotFound, NotFound);
    let unknown = invoices.get_invoice_history(history("inv-8")).await;
    refused(unknown, Code::NotFound);
    let long = v1::CancelInvoiceRequest {
        invoice_id: "inv-7".into(),
        reason: "x".repeat(1_025),
    };
    out_of_bounds(invoices.cancel_invoice(long).await, "reason");
    cluster.stop_all().await
}

#[tokio::test]
async fn every_bound_of_an_invoice_is_refused_by_field() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let changes: &WrongFields<v1::Invoice> = &[
        ("invoice_id", |i| i.invoice_id = "x".repeat(129)),
        ("customer_id", |i| i.customer_id.clear()),
        ("customer_id", |i| i.customer_id = "a b".into()),
        ("amount_minor", |i| i.amount_minor = -1),
        ("amount_minor", |i| i.amount_minor = 1_000_000_000_001),
        ("currency", |i| i.currency = "XXX".into()),
        ("currency", |i| i.currency = "EURO".into()),
        ("priority", |i| i.priority = 1_001),
        ("priority", |i| i.priority = -1_001),
        ("due_at", |i| i.due_at.get_or_insert_default().seconds = -1),
    ];
    let wrong = changes.iter().map(|(_, change)| {
        let mut wrong = invoice("inv-1", 100);
        change(&mut wrong);
        wrong
    });
    let answer = send(&cluster, wrong.collect()).await?;
    assert_eq!(answer.submitted + answer.unchanged, 0);
    assert_eq!(answer.refused.len(), changes.len());
    for ((field, _), refused) in changes.iter().zip(&answer.refused) {
        assert!(refused.reason.starts_with(field), "{field}: {refused:?}");
    }
    cluster.stop_all().await
}

/// Resolves an invoice as charged `times` times. Each time leaves a record of about 2 KB.
async fn fill_history(cluster: &Cluster, invoice: &str, times: usize) -> Result<()> {
    let resolve = Command::ResolveCharge(Box::new(ResolveCharge {
        invoice: InvoiceId::new(invoice)?,
        key: IdempotencyKey::parse(&format!("{NAME}.1.{invoice}"))?,
        verdict: Resolution::Charged(Charged {
            reference: Reference::new("pi_1")?,
            amount: None,
            currency: None,
        }),
        evidence: Evidence::new(&"x".repeat(1_024))?,
    }));
    cluster
        .apply_all(1, std::iter::repeat_n(resolve, times))
        .await
}

#[tokio::test]
#[ignore = "long"]
async fn a_history_of_any_length_is_read_in_pages_and_the_first_has_the_newest_records()
-> Result<()> {
    let cluster = Cluster::start(1).await?;
    submit(&cluster, vec![invoice("inv-7", 100), invoice("inv-8", 100)]).await?;
    // More than the 4 MiB that a client accepts by default.
    fill_history(&cluster, "inv-7", 2_200).await?;
    fill_history(&cluster, "inv-8", 1).await?;

    // A client that follows no pages reads only this response.
    let mut invoices = cluster.invoices(1);
    let first = invoices
        .get_invoice_history(history("inv-7"))
        .await?
        .into_inner()
        .records;
    assert!(first.len() > 1_000, "only {} records", first.len());
    assert_eq!(first.last().context("a record")?.what, "resolved");

    for (page_size, pages_wanted) in [(0, 2), (1_000, 3), (100, 23)] {
        // The newest page comes first.
        let pages = pages(async |page_token| {
            let request = v1::GetInvoiceHistoryRequest {
                page_size,
                page_token,
                ..history("inv-7")
            };
            let page = invoices.get_invoice_history(request).await?.into_inner();
            Ok((page.records, page.next_page_token))
        })
        .await?;
        assert_eq!(pages.len(), pages_wanted, "pages of {page_size}");
        let records: Vec<_> = pages.into_iter().rev().flatten().collect();
        let resolved = records.iter().filter(|record| record.what == "resolved");
        assert_eq!(resolved.count(), 2_200);
        assert_eq!(records[0].what, "submitted");
        assert!(records.is_sorted_by(|one, next| one.index < next.index));
        assert!(records.iter().all(|record| record.invoice_id == "inv-7"));
    }
    check_bounds(
        &history("inv-7"),
        &[
            ("page_size", |r| r.page_size = 1_001),
            ("page_token", |r| r.page_token = "7".into()),
        ],
        async |request| invoices.get_invoice_history(request).await,
    )
    .await;
    cluster.stop_all().await
}
