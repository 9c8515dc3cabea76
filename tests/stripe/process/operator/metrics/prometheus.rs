//! A real Prometheus runs the shipped configuration, alert rules and dashboard queries against two
//! workers.

use anyhow::Result;
use billing_testkit::harness::scrape::{ask, get};
use billing_testkit::harness::{Process, free_ports, invoice, invoices};

use crate::common::TestBed;
use crate::shared::prometheus::{
    Program, Prometheus, check_names, check_queries, is_missing, panel, shipped,
};

/// A worker with a database, on a cluster of its own. Returns them, and the job that scrapes it.
async fn source_worker(address: &str) -> Result<(TestBed, Process, String)> {
    let shop = TestBed::with_http(1, &[]).await?;
    shop.write("shop.db", "")?;
    let config = "version = 2\namounts = 'minor'\ndatabase.sqlite = 'shop.db'\n\
        owed = \"SELECT 1 AS id, 'ana' AS customer, 0 AS amount, 'EUR' AS currency\"";
    let file = shop.write("billing.toml", config)?;
    let flags = ["--http-listen", address, "--source", &file, "--yes"];
    let worker = shop.start_worker("source", &flags)?;
    let job =
        format!("\n  - job_name: source\n    static_configs: [{{ targets: ['{address}'] }}]\n");
    Ok((shop, worker, job))
}

#[tokio::test]
#[ignore = "long"]
async fn prometheus_follows_the_charge_run_of_a_worker() -> Result<()> {
    if is_missing("prometheus") || is_missing("promtool") {
        return Ok(());
    }
    let test = TestBed::with_http(1, &["--delay-ms", "25"]).await?;
    let cluster = &test.cluster;
    let ports = free_ports(4)?;
    let [worker, webhooks, source, api] =
        [0, 1, 2, 3].map(|nth| format!("127.0.0.1:{}", ports[nth]));
    let (_shop, _source_worker, job) = source_worker(&source).await?;
    let config = shipped("prometheus.yml")?
        .replace("# - worker-alerts.yml", "- worker-alerts.yml")
        .replace("targets: []", &format!("targets: ['{worker}']"))
        .replace(r#", "127.0.0.1:8102", "127.0.0.1:8103""#, "")
        .replace("127.0.0.1:8101", &cluster.http_address(1))
        .replace(r#""127.0.0.1:9100""#, "");
    let mut prometheus = Prometheus::start(test.folder.path(), &(config + &job)).await?;

    let declined = "ben,,pm_card_chargeDeclinedExpiredCard";
    let payers = test.write_payers(&["cus-1,,pm_card_visa", declined])?;
    let secret = test.write("secret", "whsec_test")?;
    let flags = [
        ["--http-listen", &worker],
        ["--api-listen", &api],
        ["--payers", &payers],
        ["--rate", "200"],
        ["--webhook-listen", &webhooks],
        ["--webhook-secret-file", &secret],
    ];
    let _worker = test.start_worker("w", flags.as_flattened())?;
    prometheus
        .expect("billingd_worker_ready{job='billing-worker'} == 1")
        .await?;
    cluster
        .submit(invoices(20).chain([invoice("declined", "ben", 100)]))
        .await?;
    ask(&webhooks, "POST /unsigned").await?;
    get(&api, "/v1/events").await?;
    for query in [
        "billingd_invoices{status='PAID'} == 20",
        "billingd_invoices_awaiting_customer{reason='failed'} == 1",
        "count(1e6 < process_resident_memory_bytes < 1e9) == 3",
        "billingd_worker_outcomes_total{outcome='charged'} == 20",
        "billingd_worker_outcomes_total{outcome='declined'} == 1",
        "billingd_gate_requests_total{answer='charged'} == 20",
        "billingd_gate_requests_total{answer='declined'} == 1",
        "sum(billingd_gate_requests_total) == sum(billingd_gate_request_duration_seconds_count)",
        "billingd_gate_rate_limit_per_second == 200",
        "billingd_gate_webhooks_total{result='bad_signature'} == 1",
        &(panel("Latency of the provider", "local")? + "> 0.02 < 10"),
        "absent(ALERTS{alertstate='firing'})",
    ] {
        prometheus.expect(query).await?;
    }
    check_queries(&mut prometheus, Program::Worker).await?;
    check_names(test.folder.path(), &worker).await
}
