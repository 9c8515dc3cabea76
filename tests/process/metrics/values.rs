//! The values of metrics, read straight from nodes and workers.

use std::ops::Range;
use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use billing_client::{AcquireOptions, AttemptOutcome, SessionOptions, Terms};
use billing_testkit::harness::scrape::{get, value, wait_for_answer, wait_for_value};
use billing_testkit::harness::{TIMEOUT, free_ports, invoice, invoices};
use billing_testkit::http::Request;
use serde_json::json;

use crate::common::TestBed;
use crate::office::Office;

const HOUR: Duration = Duration::from_secs(3_600);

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

/// The critical alerts of `alerts.yml` read these series.
#[tokio::test]
#[ignore = "long"]
async fn the_refusal_of_a_payer_counts_as_no_failure_of_provider_account_or_api() -> Result<()> {
    let test = TestBed::with_http(1, &[]).await?;
    for customer in ["cus_ana", "cus_deleted"] {
        let form = format!("id={customer}");
        test.provider.call("POST /_config/customers", &form).await?;
    }
    let delete = "DELETE /v1/customers/cus_deleted";
    test.provider.call(delete, "").await?;
    let ports = free_ports(2)?;
    let [http, api] = [0, 1].map(|nth| format!("127.0.0.1:{}", ports[nth]));
    let flags = ["--http-listen", &http, "--api-listen", &api];
    let _worker = test.start_worker("w", &flags)?;
    wait_for_answer(&http, "/readyz", "200 ok").await?;
    let payers = [
        ("cus_ana", None),
        ("cus_ana", Some("pm_sandbox_detached")),
        ("cus_ana", Some("pm_unknown")),
        ("cus_deleted", None),
        ("cus_deleted", Some("pm_card_visa")),
        ("cus_unknown", None),
        ("cus_unknown", Some("pm_card_visa")),
    ];
    for (nth, (customer, method)) in payers.into_iter().enumerate() {
        let body = json!({"amount_minor": 100, "currency": "EUR", "customer": customer, "payment_method": method});
        let request = Request::new(&format!("POST /v1/invoices/inv-{nth}/charge")).json(&body);
        let response = request.send(&api).await?;
        ensure!(response.status == 400, "{body}: {response}");
    }
    let answers = |kind| format!("gate_requests_total{{answer=\"{kind}\"}}");
    assert!(value(&http, &answers("rejected")).await? > 0.0);
    for kind in ["unclear", "no_response", "not_connected", "key_refused"] {
        assert_eq!(value(&http, &answers(kind)).await?, 0.0, "{kind}");
    }
    assert_eq!(value(&http, "worker_account_errors_total").await?, 0.0);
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

#[tokio::test]
#[ignore = "long"]
async fn a_worker_reports_its_troubles_with_provider_and_cluster() -> Result<()> {
    let faults = ["--rate", "4", "--lose-reply-every", "2"];
    let mut test = TestBed::with_http(1, &faults).await?;
    test.cluster.submit(invoices(100)).await?;
    let http = format!("127.0.0.1:{}", free_ports(1)?[0]);
    let flags = ["--http-listen", &http, "--session-ttl", "3s"];
    let _worker = test.start_worker("w", &flags)?;
    wait_for_answer(&http, "/readyz", "200 ok").await?;
    let mut second = test.start_worker("second", &flags)?;
    second.expect_exit(2, &["give a free HOST:PORT"]).await?;

    let answers = |kind| format!("gate_requests_total{{answer=\"{kind}\"}}");
    wait_for_value(&http, &answers("rate_limited"), 1.0).await?;
    wait_for_value(&http, &answers("no_response"), 1.0).await?;
    // A shorter `Retry-After` may only lower the gate's rate.
    let refusing = "refuse_all=429&retry_after_s=2";
    test.provider.call("POST /_config/faults", refusing).await?;
    wait_for_value(&http, "gate_pause_seconds", 0.1).await?;
    test.provider.process().kill()?;
    wait_for_value(&http, &answers("not_connected"), 1.0).await?;
    wait_for_value(&http, "gate_wait_seconds_total", 0.1).await?;
    test.cluster.kill(1)?;
    wait_for_answer(&http, "/readyz", "503 not ready: the worker has no session").await?;
    wait_for_value(&http, "worker_sessions_lost_total", 1.0).await
}
