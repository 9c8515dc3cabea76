//! A worker without work adds only its keep-alives to the log, and still notices each due invoice.

use std::time::{Duration, SystemTime};

use anyhow::Result;
use billing_client::{AcquireOptions, Client, Session, SessionOptions, v1};
use billing_testkit::harness::steps::start_cluster;
use billing_testkit::harness::{Cluster, TIMEOUT, invoice, wait_for, wait_until};

use crate::common::TestBed;
use crate::source::shop::{Billing, Shop};

const HOUR: Duration = Duration::from_hours(1);
/// An idle worker with the default TTL sends a keep-alive every 5 s. A busy one does every 3.3 s.
const ENTRY_DISTANCE_MS_MIN: u64 = 4_000;

/// The newest applied entry of the only node.
#[derive(Clone, Copy, Debug)]
struct LastEntry {
    index: u64,
    time_ms: u64,
}

async fn last_entry(cluster: &mut Cluster) -> Result<LastEntry> {
    let view = cluster.view(1).await?;
    Ok(LastEntry {
        index: view.applied_index,
        time_ms: view.cluster_time_ms,
    })
}

/// Submits an invoice that waits for an hour, as one does after a decline.
async fn submit_postponed(cluster: &Cluster, id: &str) -> Result<()> {
    cluster.submit([invoice(id, "cus-1", 500)]).await?;
    let client = &cluster.client;
    let lease = client.acquire(id, "ana", AcquireOptions::default()).await?;
    client
        .postpone_invoice(id, lease.token(), "a test", HOUR)
        .await?;
    lease.settled();
    Ok(())
}

fn due_in(id: &str, time: Duration) -> v1::Invoice {
    v1::Invoice {
        due_at: Some((SystemTime::now() + time).into()),
        ..invoice(id, "cus-1", 500)
    }
}

#[tokio::test]
#[ignore = "long"]
async fn an_idle_worker_adds_only_its_keep_alives_to_the_log() -> Result<()> {
    let mut test = TestBed::start(&[]).await?;
    submit_postponed(&test.cluster, "postponed").await?;
    test.cluster.submit([due_in("later", HOUR)]).await?;
    let mut worker = test.start_worker("worker", &[])?;
    worker.wait_for_words("session opened").await?;

    let mut before = last_entry(&mut test.cluster).await?;
    let first = wait_for("the log has a pause", TIMEOUT, async || {
        let now = last_entry(&mut test.cluster).await?;
        let earlier = std::mem::replace(&mut before, now);
        let is_pause = now.index == earlier.index + 1
            && now.time_ms - earlier.time_ms >= ENTRY_DISTANCE_MS_MIN;
        Ok(is_pause.then_some(now))
    })
    .await?;
    let last = wait_for("two more keep-alives are due", TIMEOUT, async || {
        let now = last_entry(&mut test.cluster).await?;
        Ok((now.time_ms - first.time_ms >= 2 * ENTRY_DISTANCE_MS_MIN).then_some(now))
    })
    .await?;
    let entries_max = (last.time_ms - first.time_ms) / ENTRY_DISTANCE_MS_MIN;
    assert!(
        last.index - first.index <= entries_max,
        "{first:?} {last:?}"
    );

    test.cluster.submit([invoice("now", "cus-1", 500)]).await?;
    test.provider.wait_for_charges(1).await?;
    assert!(!worker.printed().contains("session lost"));
    Ok(())
}

#[tokio::test]
async fn the_session_of_a_killed_idle_worker_ends_without_another_command() -> Result<()> {
    let mut test = TestBed::start(&[]).await?;
    let mut worker = test.start_worker("worker", &["--session-ttl", "2s"])?;
    worker.wait_for_words("session opened").await?;
    worker.kill()?;
    wait_until("the session has ended", TIMEOUT, async || {
        Ok(test.cluster.view(1).await?.sessions == 0)
    })
    .await
}

#[tokio::test]
#[ignore = "long"]
async fn an_idle_worker_logs_nothing() -> Result<()> {
    /// Two periods of the progress line.
    const WATCHED_MS: u64 = 20_000;
    let shop = Shop::sqlite()?.with_invoices(1).await?;
    let mut billing = Billing::start(&shop).await?;
    billing.charge_all(0, &["charged=1 "]).await?;
    let mut worker = billing.worker("--source billing.toml --api-listen 127.0.0.1:0")?;
    worker.wait_for_words("session opened").await?;
    let printed = worker.printed();
    let since_ms = last_entry(&mut billing.cluster).await?.time_ms;
    wait_until("the worker has idled", TIMEOUT, async || {
        Ok(last_entry(&mut billing.cluster).await?.time_ms >= since_ms + WATCHED_MS)
    })
    .await?;
    assert_eq!(worker.printed(), printed);
    Ok(())
}

fn account() -> v1::ProviderAccount {
    let mut account = v1::ProviderAccount::default();
    "stripe".clone_into(&mut account.provider);
    "default".clone_into(&mut account.account);
    account
}

async fn peek(client: &Client, session: &Session) -> Result<v1::PeekWorkResponse> {
    Ok(client.peek_work(session.id(), &account(), None).await?)
}

#[tokio::test]
#[ignore = "long"]
async fn a_peek_says_when_a_claim_has_an_effect_and_writes_no_entry() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    let client = cluster.client.clone();
    // No keep-alive moves the ledger's time during this test.
    let options = SessionOptions::new("ana", Duration::from_secs(300));
    let session = client.open_session(options.clone()).await?;
    assert!(peek(&client, &session).await?.should_claim, "a new worker");
    session.claim_work(1, &account(), None).await?;
    let peeked = peek(&client, &session).await?;
    assert_eq!((peeked.should_claim, peeked.next_due_in_ms), (false, 0));

    let ended = client.open_session(options).await?;
    ended.claim_work(1, &account(), None).await?;
    ended.close().await?;
    assert!(peek(&client, &ended).await?.should_claim, "no session");

    cluster.submit([due_in("later", HOUR)]).await?;
    let peeked = peek(&client, &session).await?;
    assert!(!peeked.should_claim);
    assert!((3_000_000..=3_600_000).contains(&peeked.next_due_in_ms));

    let soon = due_in("soon", Duration::from_secs(1));
    cluster.submit([soon]).await?;
    let before = last_entry(&mut cluster).await?;
    wait_until("the invoice is due", TIMEOUT, async || {
        Ok(peek(&client, &session).await?.should_claim)
    })
    .await?;
    assert_eq!(last_entry(&mut cluster).await?.index, before.index);
    Ok(())
}
