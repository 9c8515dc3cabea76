//! The values of metrics, read straight from nodes.

use std::ops::Range;
use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use billing_client::{AcquireOptions, AttemptOutcome, SessionOptions, Terms};
use billing_testkit::harness::scrape::{get, value, wait_for_value};
use billing_testkit::harness::{TIMEOUT, invoice, invoices};

use crate::office::Office;

const HOUR: Duration = Duration::from_hours(1);

fn age(status: &str) -> String {
    format!("invoice_oldest_age_seconds{{status=\"{status}\"}}")
}

/// Checks that the age counts from a moment within `since`. Then waits until it has grown.
async fn check_age(node: &str, status: &str, since: &Range<SystemTime>) -> Result<()> {
    // The node counts whole milliseconds.
    let least = since.end.elapsed()?.as_secs_f64() - 0.002;
    let found = value(node, &age(status)).await?;
    let expected = least..since.start.elapsed()?.as_secs_f64() + 0.002;
    ensure!(
        expected.contains(&found),
        "{status}: {found}, not {expected:?}"
    );
    wait_for_value(node, &age(status), found + 0.1).await
}

async fn timed<T>(work: impl Future<Output = T>) -> (T, Range<SystemTime>) {
    let start = SystemTime::now();
    (work.await, start..SystemTime::now())
}

#[tokio::test]
async fn ages_count_from_the_due_date_the_lease_and_the_attempt() -> Result<()> {
    let test = Office::with_http(1).await?;
    let cluster = &test.cluster;
    let node = &cluster.http_address(1);
    let client = &cluster.client;
    let due = |id, time: SystemTime| {
        let mut bill = invoice(id, "ana", 100);
        bill.due_at = Some(time.into());
        [bill]
    };
    cluster
        .submit(due("later", SystemTime::now() + HOUR))
        .await?;
    assert_eq!(value(node, &age("PENDING")).await?, 0.0);
    let overdue = SystemTime::now() - HOUR;
    cluster.submit(due("z", overdue)).await?;
    // The cluster is idle, so the ledger's time stands still.
    check_age(node, "PENDING", &(overdue..overdue)).await?;

    let session = client
        .open_session(SessionOptions::new("w", TIMEOUT))
        .await?;
    let (lease, granted) = timed(session.acquire("z", AcquireOptions::default())).await;
    check_age(node, "PROCESSING", &granted).await?;
    assert_eq!(value(node, &age("PENDING")).await?, 0.0);
    // Younger leases fill the first page.
    let ids: Vec<_> = invoices(1_000).map(|bill| bill.invoice_id).collect();
    let _younger = session
        .acquire_each(&ids, AcquireOptions::default())
        .await?;
    check_age(node, "PROCESSING", &granted).await?;
    assert_eq!(value(node, "leases").await?, 1_001.0);
    assert_eq!(value(node, "sessions").await?, 1.0);

    let lease = lease?;
    let (attempt, begun) = timed(lease.begin_charge(Terms::default())).await;
    let attempt = attempt?;
    check_age(node, "CHARGING", &begun).await?;
    attempt
        .settle(AttemptOutcome::Unknown { detail: None })
        .await?;
    check_age(node, "IN_DOUBT", &begun).await?;
    attempt.settle(AttemptOutcome::charged("first")?).await?;
    assert_eq!(value(node, &age("IN_DOUBT")).await?, 0.0);
    attempt.settle(AttemptOutcome::charged("second")?).await?;
    check_age(node, "REVIEW", &begun).await
}

#[tokio::test]
async fn unfinished_invoices_are_counted_by_case_and_reason() -> Result<()> {
    let test = Office::with_http(1).await?;
    let cluster = &test.cluster;
    let node = &cluster.http_address(1);
    let case = |case: &str| format!("invoices_unfinished{{case=\"{case}\"}}");
    let reason = |reason: &str| format!("invoices_needing_person{{reason=\"{reason}\"}}");
    let mut later = invoice("later", "ana", 100);
    later.due_at = Some((SystemTime::now() + HOUR).into());
    cluster.submit(invoices(2).chain([later])).await?;
    for (series, expected) in [
        (case("not_due"), 1.0),
        (case("scheduled"), 0.0),
        (case("needs_person"), 2.0),
        (reason("no_worker"), 2.0),
        (reason("charges_paused"), 0.0),
    ] {
        assert_eq!(value(node, &series).await?, expected, "{series}");
    }
    cluster.client.pause_charges(true, "test").await?;
    assert_eq!(value(node, &reason("charges_paused")).await?, 2.0);
    assert_eq!(value(node, &reason("no_worker")).await?, 0.0);
    Ok(())
}

#[tokio::test]
async fn pauses_and_snapshots_are_reported() -> Result<()> {
    let test = Office::with_http(1).await?;
    let cluster = &test.cluster;
    let node = &cluster.http_address(1);
    let client = &cluster.client;
    let all = r#"provider_paused{provider="*"}"#;
    client.pause_provider("acme", true, "test").await?;
    assert_eq!(value(node, &all.replace('*', "acme")).await?, 1.0);
    assert_eq!(value(node, all).await?, 0.0);
    client.pause_provider("acme", false, "test").await?;
    client.pause_charges(true, "test").await?;
    assert!(!get(node, "/metrics").await?.contains("acme"));
    assert_eq!(value(node, all).await?, 1.0);

    assert_eq!(value(node, "snapshots_total").await?, 0.0);
    let taken = client
        .take_snapshot_of(&cluster.endpoint(1), TIMEOUT)
        .await?;
    // The node lists a snapshot before it counts it.
    for (series, expected) in [("snapshots_total", 1), ("snapshot_size_bytes", taken.bytes)] {
        wait_for_value(node, series, expected as f64).await?;
        assert_eq!(value(node, series).await?, expected as f64, "{series}");
    }
    Ok(())
}
