//! The values of metrics, read straight from a worker.

use anyhow::{Result, ensure};
use billing_testkit::harness::scrape::{value, wait_for_answer, wait_for_value};
use billing_testkit::harness::{free_ports, invoices};
use billing_testkit::http::Request;
use serde_json::json;

use crate::common::TestBed;

/// The critical alerts of `worker-alerts.yml` read these series.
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
