//! A program written against the first release of this library, which uses every function and type
//! of it. It must compile and run with each later release. Never change it; only add what a release
//! has added.

use crate::fake;

use std::{pin::pin, time::Duration};

use anyhow::{Context, Result, ensure};
use billing_client::{
    AcquireOptions, Backup, Begun, BuildError, Claimed, ClaimedInvoice, Client, ClientBuilder,
    Failure, FencingToken, LeaseGuard, Loss, Outcome, Rejection, Session, SessionOptions,
    Submitted, WatchOptions, Watched, v1,
};
use billing_env::{BootTime, Env};
use billing_types::{
    AmountMinor, Charged, Currency, DeclineCode, Detail, Finality, ObjectId, SessionId, WallTime,
};
use futures::{StreamExt, TryStreamExt};

const SECOND: Duration = Duration::from_secs(1);
const TTL: Duration = Duration::from_secs(10);

fn invoice(id: &str) -> v1::Invoice {
    v1::Invoice {
        invoice_id: id.to_owned(),
        customer_id: "cus-1".to_owned(),
        amount_minor: 1_250,
        currency: "EUR".to_owned(),
        due_at: None,
        priority: 0,
    }
}

fn client(addresses: &[String]) -> Result<Client, BuildError> {
    let builder: ClientBuilder = Client::builder();
    let client = builder
        .endpoints(addresses.to_vec())
        .env(Env::real())
        .drift(0.01)
        .margin(SECOND / 10)
        .deadline(3 * SECOND)
        .attempt(SECOND)
        .connect_timeout(SECOND)
        .unary_only(false)
        .connections(1)
        .build()?;
    assert_eq!(client.endpoints(), addresses);
    let _: Option<String> = client.leader();
    let _: &Env = client.env();
    Ok(client)
}

/// Programs move these to other tasks and threads.
#[test]
fn handles_and_errors_can_be_sent_to_other_threads() {
    fn shared<T: Send + Sync + 'static>() {}
    fn sent<T: Send + 'static>() {}
    shared::<(Client, Session, LeaseGuard)>();
    shared::<(SessionOptions, AcquireOptions, WatchOptions)>();
    shared::<(Claimed, Begun, Submitted, Watched)>();
    shared::<(BuildError, Failure, Loss, Rejection, Outcome)>();
    sent::<(ClientBuilder, Backup)>();
}

#[test]
fn every_outcome_can_be_made() -> Result<()> {
    let charged = Charged {
        reference: "ch_1".parse()?,
        amount: Some(AmountMinor::new(1_250)?),
        currency: Some(Currency::new("EUR")?),
    };
    let finalities = [
        Finality::None,
        Finality::Sticky,
        Finality::SoleSend,
        Finality::Object,
    ];
    for finality in finalities {
        let _ = Outcome::Declined {
            code: DeclineCode::new("card_declined")?,
            retryable: true,
            finality,
        };
    }
    let _ = [
        Outcome::Charged(charged.clone()),
        Outcome::LookedUp(Some(charged)),
        Outcome::LookedUp(None),
        Outcome::Cancelled {
            object: ObjectId::new("pi_1")?,
        },
        Outcome::Pending {
            expected_by: WallTime(1_800_000_000_000),
        },
        Outcome::Unknown {
            detail: Some(Detail::new("no answer")?),
        },
    ];
    Ok(())
}

#[test]
fn build_errors_can_be_matched() {
    let errors = [
        ClientBuilder::default().build(),
        Client::builder().endpoints(["node"]).build(),
        Client::builder().endpoints(["https://a:1"]).build(),
        Client::builder().endpoints(["a:1"]).drift(1.0).build(),
        Client::builder().endpoints(["a:1"]).connections(0).build(),
    ]
    .map(|built| match built {
        Ok(_) => "built",
        Err(BuildError::NoEndpoints) => "no endpoints",
        Err(BuildError::Endpoint { endpoint: _ }) => "endpoint",
        Err(BuildError::Tls { endpoint: _ }) => "tls",
        Err(BuildError::Drift { drift: _ }) => "drift",
        Err(BuildError::Connections { connections: _ }) => "connections",
    });
    assert_eq!(
        errors,
        ["no endpoints", "endpoint", "tls", "drift", "connections"]
    );
}

#[tokio::test]
async fn a_session_holds_claims_and_releases_leases() -> Result<()> {
    let fake = fake::Fake::start(1).await?;
    let client = client(&fake.addresses)?;
    let options = SessionOptions {
        holder: "ana".to_owned(),
        ttl: TTL,
    };
    let session: Session = client.open_session(options.clone()).await?;
    let _: SessionId = session.id();
    let _: BootTime = session.valid_until();
    assert_eq!((session.holder(), session.is_valid()), ("ana", true));
    assert_eq!(session.client().endpoints(), fake.addresses);

    let wait = AcquireOptions::wait(SECOND).ttl(TTL);
    let guard: LeaseGuard = session.acquire("inv-1", wait).await?;
    assert_eq!((guard.invoice_id(), guard.holder()), ("inv-1", "ana"));
    assert!(guard.is_valid() && guard.loss().is_none() && guard.remaining() > SECOND);
    let _: Option<&v1::ChargeAttempt> = guard.open_attempt();
    assert_eq!(guard.session_id(), session.id());
    let renewed: BootTime = guard.renew(TTL).await?;
    assert_eq!(renewed, guard.valid_until());
    ensure!(guard.release().await?, "it was held");

    let options = AcquireOptions {
        wait: Duration::ZERO,
        ttl: None,
    };
    let mut guards = session.acquire_each(&["inv-2", "inv-3"], options).await?;
    let other = client.open_session(SessionOptions::new("ben", TTL)).await?;
    assert!(other.try_acquire("inv-2").await?.is_none());
    guards.pop().context("two results")??.settled();

    client.submit_invoices([invoice("inv-4")], |_| {}).await?;
    let Claimed {
        mut invoices,
        next_due_in: _,
    } = session.claim(1).await?;
    let ClaimedInvoice { guard, invoice } = invoices.pop().context("one is due")?;
    assert_eq!(guard.invoice_id(), invoice.invoice_id);
    ensure!(session.close().await?, "it was open");
    assert_eq!(session.lost().await, Loss::GivenUp);
    match guard.lost().await {
        Loss::GivenUp => Ok(()),
        Loss::Expired | Loss::Ended(_) => anyhow::bail!("the session was closed"),
    }
}

#[tokio::test]
async fn leases_can_be_held_without_a_session() -> Result<()> {
    let fake = fake::Fake::start(1).await?;
    let client = client(&fake.addresses)?;
    let guard = client
        .acquire("inv-1", "ana", AcquireOptions::default())
        .await?;
    let token: FencingToken = guard.token();
    let lease: v1::Lease = client.renew_lease("inv-1", token, TTL).await?;
    let found: Option<v1::Lease> = client.get_lease("inv-1", false).await?;
    assert_eq!(found.map(|found| found.token), Some(lease.token));
    let list = v1::ListLeasesRequest::default();
    assert_eq!(client.list_leases(list.clone()).await?.leases.len(), 1);
    let all: Vec<v1::Lease> = client.leases(list).try_collect().await?;
    assert_eq!(all.len(), 1);
    ensure!(client.release_lease("inv-1", token).await?, "it was held");
    drop(guard);
    ensure!(client.given_back(TTL).await, "the guard gives it back");

    let acquire = v1::AcquireLeaseRequest {
        invoice_id: "inv-2".to_owned(),
        holder: "ana".to_owned(),
        ttl_ms: 10_000,
        ..Default::default()
    };
    let granted = client.acquire_leases(vec![acquire]).await?.remove(0)?;
    let lease = granted.lease.context("a lease")?;
    let renew = v1::RenewLeaseRequest {
        invoice_id: lease.invoice_id.clone(),
        token: lease.token,
        ttl_ms: 10_000,
    };
    client.renew_leases(vec![renew]).await?.remove(0)?;
    let release = v1::ReleaseLeaseRequest {
        invoice_id: lease.invoice_id,
        token: lease.token,
        ..Default::default()
    };
    ensure!(client.release_leases(vec![release]).await?.remove(0)?);
    let session = SessionId::from_slice(&lease.session_id)?;
    client.withdraw(session, 1).await?;
    client.close_session(session).await?;
    Ok(())
}

#[tokio::test]
async fn an_invoice_is_submitted_charged_and_read() -> Result<()> {
    let fake = fake::Fake::start(1).await?;
    let client = client(&fake.addresses)?;
    let mut progress = Vec::new();
    let Submitted {
        submitted,
        unchanged,
        refused,
    } = client
        .submit_invoices([invoice("inv-1")], |sum| progress.push(sum.acknowledged()))
        .await?;
    assert_eq!((submitted, unchanged, refused.len()), (1, 0, 0));
    assert_eq!(progress, [1]);

    let guard = client
        .acquire("inv-1", "ana", AcquireOptions::default())
        .await?;
    let Begun { attempt, sent_at } = client.begin_charge("inv-1", guard.token(), None).await?;
    let _: BootTime = sent_at + Duration::from_millis(attempt.send_within_ms);
    let object = client
        .attach_provider_object("inv-1", guard.token(), "pi_1")
        .await?;
    let outcome = Outcome::Charged(Charged {
        reference: object.parse()?,
        amount: None,
        currency: None,
    });
    let key = &attempt.idempotency_key;
    let status: v1::InvoiceStatus = client
        .settle_charge("inv-1", guard.token(), key, &outcome)
        .await?;
    assert_eq!(status, v1::InvoiceStatus::Paid);
    guard.settled();
    let read: v1::GetInvoiceResponse = client.get_invoice("inv-1", false).await?;
    assert_eq!(read.charge_reference, "pi_1");
    match client
        .acquire("inv-1", "ana", AcquireOptions::default())
        .await
    {
        Err(Failure::Rejected(Rejection::AlreadyPaid { .. })) => Ok(()),
        Err(Failure::NotApplied(status) | Failure::Unknown(status)) => Err(status.into()),
        other => anyhow::bail!("{other:?}"),
    }
}

#[tokio::test]
async fn leases_are_watched_and_the_audit_log_is_read() -> Result<()> {
    let fake = fake::Fake::start(1).await?;
    let client = client(&fake.addresses)?;
    for options in [WatchOptions::all(), WatchOptions::invoice("inv-1").from(0)] {
        let mut watch = pin!(client.watch_leases(options));
        let first: Watched = watch.next().await.context("an item")??;
        match first {
            Watched::Progress { next_index } => assert_eq!(first.next_index(), next_index),
            Watched::Event(event) => anyhow::bail!("{event:?} before the watch began"),
        }
    }
    let records: Vec<v1::AuditRecord> = client.read_audit_log(1, 2).try_collect().await?;
    assert_eq!(records.len(), 2);
    client.status().await?;
    client.status_of(&fake.addresses[0]).await?;
    Ok(())
}

/// The test's cluster has none of these calls, and says so.
#[tokio::test]
async fn operators_calls_return_the_released_types() -> Result<()> {
    fn refused<T>(called: Result<T, Failure>) {
        assert!(matches!(called, Err(Failure::NotApplied(_))));
    }
    let fake = fake::Fake::start(1).await?;
    let client = client(&fake.addresses)?;
    let address = &fake.addresses[0];
    let list = v1::ListInvoicesRequest::default();
    let charged = v1::resolve_charge_request::Charged::default();
    refused::<v1::ListInvoicesResponse>(client.list_invoices(list.clone()).await);
    refused::<Vec<v1::GetInvoiceResponse>>(client.invoices(list).try_collect().await);
    refused::<Vec<v1::AuditRecord>>(client.get_invoice_history("inv-1", false).await);
    refused::<v1::InvoiceStatus>(client.cancel_invoice("inv-1", "why").await);
    refused::<v1::InvoiceStatus>(client.requeue_invoice("inv-1", "why").await);
    refused::<v1::InvoiceStatus>(
        client
            .resolve_charge("inv-1", "key", Some(charged), "")
            .await,
    );
    refused::<v1::ForceReleaseResponse>(client.force_release("inv-1", "why").await);
    refused::<()>(client.pause_provider("stripe", true, "why").await);
    refused::<()>(client.allow_charges("compared").await);
    refused::<u64>(client.add_learner(4, "127.0.0.1:1", "127.0.0.1:2").await);
    refused::<Vec<v1::Member>>(client.promote_member(4, Some(1), false).await);
    refused::<Vec<v1::Member>>(client.remove_member(4, false).await);
    refused::<u64>(client.transfer_leader(None).await);
    refused::<v1::TakeSnapshotResponse>(client.take_snapshot_of(address, SECOND).await);
    let backup: Result<Backup, Failure> = client.backup().await;
    if let Ok(mut backup) = backup {
        let _: Option<v1::BackupResponse> = backup.next().await?;
    }
    Ok(())
}
