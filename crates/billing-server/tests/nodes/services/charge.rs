//! ChargeService over gRPC: a charge from its begin to its settlement, and the refusals on the way.

use anyhow::{Context, Result};
use billing_proto::v1::charge_service_client::ChargeServiceClient;
use billing_proto::v1::{self, settle_charge_request as settle};
use tonic::transport::Channel;

use super::calls::{
    assert_refused, attach, begin, charged, check_bounds, invoice, out_of_bounds, settle, submit,
};
use crate::harness::Cluster;

fn terms(provider: &str) -> v1::ChargeTerms {
    v1::ChargeTerms {
        provider: provider.into(),
        account: "acct-1".into(),
        live: false,
        fingerprint: vec![1; 32],
        valid_for_ms: 60_000,
        in_flight_max_ms: 1_000,
        can_look_up: true,
        sticky: false,
    }
}

fn begin_at(provider: &str, lease: &v1::Lease) -> v1::BeginChargeRequest {
    begin(lease, Some(terms(provider)))
}

/// A node that knows invoice inv-7, which ana has leased.
async fn with_leased_invoice() -> Result<(Cluster, ChargeServiceClient<Channel>, v1::Lease)> {
    let cluster = Cluster::start(1).await?;
    submit(&cluster, vec![invoice("inv-7", 4_200)]).await?;
    let held = cluster.leased(1, "inv-7", "ana").await?;
    let charges = cluster.charges(1);
    Ok((cluster, charges, held))
}

#[tokio::test]
async fn a_charge_is_begun_attached_settled_and_never_begun_again() -> Result<()> {
    let (cluster, mut charges, held) = with_leased_invoice().await?;
    let attempt = cluster.begun(begin_at("stripe", &held)).await?;
    assert_eq!(attempt.number, 1);
    assert_eq!(attempt.idempotency_key, "tests.1.inv-7");
    assert!(attempt.send_within_ms > 0 && attempt.send_within_ms <= 60_000);
    assert!(!attempt.taken_over);
    // A client that lost the reply begins again and gets the same attempt. It has only lost the
    // proof of a sole send.
    let again = cluster.begun(begin_at("stripe", &held)).await?;
    assert_eq!((again.number, again.taken_over), (1, true));

    let other_terms = charges.begin_charge(begin_at("adyen", &held)).await;
    assert_refused!(other_terms, FailedPrecondition, WrongTerms { field, recorded, presented, .. }
        if [&**field, &**recorded, &**presented] == ["provider", "stripe", "adyen"]);
    let stale = v1::BeginChargeRequest {
        token: cluster.leased(1, "inv-8", "ben").await?.token,
        ..begin_at("stripe", &held)
    };
    let stale = charges.begin_charge(stale).await;
    assert_refused!(stale, FailedPrecondition, StaleToken);

    // The first object wins.
    for object in ["pi_1", "pi_2"] {
        let attach = attach(&held, object);
        let attached = charges.attach_provider_object(attach).await?;
        assert_eq!(attached.get_ref().object, "pi_1");
    }
    // A reference that is recorded already changes nothing.
    for _ in 0..2 {
        let settle = settle(&held, &attempt, charged("pi_1"));
        let settled = charges.settle_charge(settle).await?;
        assert_eq!(settled.get_ref().status(), v1::InvoiceStatus::Paid);
    }
    let late = cluster.try_lease(1, "inv-7", "ben").await;
    assert_refused!(late, AlreadyExists, AlreadyPaid { reference, .. } if reference.as_str() == "pi_1");
    let view = cluster.view(1, "inv-7").await?;
    assert_eq!((view.charge_reference.as_str(), view.attempts), ("pi_1", 1));
    cluster.stop_all().await
}

#[tokio::test]
async fn a_charge_without_terms_uses_the_manual_profile_and_an_operator_resolves_it() -> Result<()>
{
    let (cluster, mut charges, held) = with_leased_invoice().await?;
    let attempt = cluster.begun(begin(&held, None)).await?;
    assert_eq!(attempt.terms.as_ref().context("terms")?.provider, "manual");
    let unknown = settle::Outcome::Unknown(settle::Unknown {
        detail: "timeout".into(),
    });
    let doubtful = charges
        .settle_charge(settle(&held, &attempt, unknown))
        .await?
        .into_inner();
    assert_eq!(doubtful.status(), v1::InvoiceStatus::InDoubt);

    let resolve = |word| v1::ResolveChargeRequest {
        invoice_id: "inv-7".into(),
        idempotency_key: attempt.idempotency_key.clone(),
        word,
        evidence: "seen on the bank statement".into(),
    };
    use v1::resolve_charge_request::{Charged, NotCharged, Word};
    let no = resolve(Some(Word::NotCharged(NotCharged {})));
    let no = charges.resolve_charge(no).await;
    assert_refused!(no, FailedPrecondition, TooEarly);
    let yes = Charged {
        reference: "slip-1".into(),
        ..Default::default()
    };
    let paid = charges.resolve_charge(resolve(Some(Word::Charged(yes))));
    assert_eq!(paid.await?.get_ref().status(), v1::InvoiceStatus::Paid);
    out_of_bounds(charges.resolve_charge(resolve(None)).await, "word");
    cluster.stop_all().await
}

#[tokio::test]
async fn every_bound_of_a_charge_is_refused_by_field() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let mut charges = cluster.charges(1);
    let plain = cluster.leased(1, "never-submitted", "ana").await?;
    let not_submitted = charges.begin_charge(begin_at("stripe", &plain)).await;
    assert_refused!(not_submitted, FailedPrecondition, NotSubmitted);

    check_bounds(
        &terms("stripe"),
        &[
            ("provider", |t| t.provider.clear()),
            ("provider", |t| t.provider = "x".repeat(65)),
            ("account", |t| t.account = "a b".into()),
            ("terms.fingerprint", |t| t.fingerprint.clear()),
            ("terms.fingerprint", |t| t.fingerprint = vec![0; 65]),
            ("terms.valid_for_ms", |t| t.valid_for_ms = 999),
            ("terms.in_flight_max_ms", |t| {
                t.in_flight_max_ms = 604_800_001
            }),
        ],
        async |terms| charges.begin_charge(begin(&plain, Some(terms))).await,
    )
    .await;
    let object = attach(&plain, "");
    out_of_bounds(charges.attach_provider_object(object).await, "object");
    let good = v1::SettleChargeRequest {
        invoice_id: "inv-7".into(),
        token: 1,
        idempotency_key: "tests.1.inv-7".into(),
        outcome: Some(charged("pi_1")),
    };
    check_bounds(
        &good,
        &[
            ("outcome", |s| s.outcome = None),
            ("idempotency_key", |s| s.idempotency_key = "key".into()),
            ("reference", |s| s.outcome = Some(charged(""))),
        ],
        async |request| charges.settle_charge(request).await,
    )
    .await;
    let foreign = v1::SettleChargeRequest {
        idempotency_key: "others.1.inv-7".into(),
        ..good
    };
    let foreign = charges.settle_charge(foreign).await;
    assert_refused!(foreign, FailedPrecondition, ForeignKey);
    cluster.stop_all().await
}
