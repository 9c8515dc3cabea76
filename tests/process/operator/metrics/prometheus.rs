//! A real Prometheus runs the shipped configuration, alert rules and dashboard queries against
//! three nodes. A node of a second cluster has TLS and roles.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::Result;
use billing_client::{AttemptOutcome, Terms};
use billing_testkit::harness::scrape::{get, value, wait_for_answer};
use billing_testkit::harness::steps::{repository_path, run_in};
use billing_testkit::harness::{NodeSetup, Process, free_ports, invoice, invoices, run};
use billing_testkit::http::Request;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use crate::office::{Office, declined_for_good};
use crate::operator::broken_charging::cause_outage;
use crate::shared::prometheus::{
    MONITORING, Program, Prometheus, check_names, check_queries, is_missing, panel, shipped,
};
use crate::shared::tls::connect_tls;

/// Starts a node with TLS and roles. Its folder has the files that `prometheus.yml` names.
async fn secure_node(setup: &NodeSetup) -> Result<Process> {
    let init = "billingctl cluster init-tls --dir . --node 1=127.0.0.1";
    run_in(setup.folder(), init)?.expect(0, &[])?;
    let create = "billingctl token create --hashes hashes --name prometheus --roles reader";
    let token = run_in(setup.folder(), create)?.expect(0, &[])?;
    fs::write(setup.folder().join("prometheus.token"), token)?;
    let tls = "--cacert ca.crt --cert node-1.crt --key node-1.key";
    setup
        .serve(&format!("--bootstrap --token-hashes hashes {tls}"))
        .await
}

/// A job for that node: the shipped one, with its comments switched on.
fn secure_job(address: &str) -> Result<String> {
    let mut job =
        format!("  - job_name: secure\n    static_configs:\n      - targets: ['{address}']\n");
    job += "        labels: { ledger: secure, job: billingd }\n";
    for line in shipped("prometheus.yml")?.lines() {
        if line.starts_with("    # ") && !line.ends_with(':') {
            job += &(line.replace("# ", "") + "\n");
        }
    }
    Ok(job)
}

/// Stands in for the node exporter. Serves what the package's script writes after a backup that
/// succeeded, and another one that was killed. Returns the address.
async fn serve_task_metrics(folder: &Path) -> Result<String> {
    for result in ["success", "signal"] {
        let mut report = Command::new("crates/billing-server/packaging/systemd/report-task");
        report
            .env("TEXTFILE_DIRECTORY", folder)
            .env("SERVICE_RESULT", result);
        run(report.arg("backup"))?.expect(0, &[])?;
    }
    let metrics = fs::read_to_string(folder.join("billingd-backup.prom"))?;
    let response = format!("HTTP/1.0 200 OK\r\nContent-Type: text/plain\r\n\r\n{metrics}");
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?.to_string();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            // Prometheus repeats a scrape that fails.
            let _ = stream.read(&mut [0; 4096]).await;
            let _ = stream.write_all(response.as_bytes()).await;
        }
    });
    Ok(address)
}

#[test]
#[ignore = "long"]
fn each_alert_passes_its_unit_test() -> Result<()> {
    if is_missing("promtool") {
        return Ok(());
    }
    let mut promtool = Command::new("promtool");
    promtool.args(["test", "rules", "alerts.test.yml", "worker-alerts.test.yml"]);
    run(promtool.current_dir(repository_path(MONITORING)))?.expect(0, &["SUCCESS"])?;
    Ok(())
}

#[tokio::test]
async fn metrics_need_a_reader_and_probes_do_not() -> Result<()> {
    let setup = NodeSetup::new()?;
    let _node = secure_node(&setup).await?;
    let issue = "billingctl cluster issue-cert --dir . --name ana --roles reader";
    run_in(setup.folder(), issue)?.expect(0, &[])?;
    // More unfinished handshakes than the port takes connections.
    let _silent = (0..300)
        .map(|_| std::net::TcpStream::connect(&setup.http))
        .collect::<Result<Vec<_>, _>>()?;
    let metrics = || Request::new("GET /metrics");
    for (request, caller, status) in [
        (Request::new("GET /livez"), None, 200),
        (Request::new("GET /readyz"), None, 200),
        (metrics(), None, 401),
        (metrics().bearer("unknown"), None, 401),
        (metrics(), Some("ana"), 200),
    ] {
        let stream = connect_tls(&setup.http, setup.folder(), caller).await?;
        let response = request.send_over(stream).await?;
        assert_eq!(response.status, status, "{request:?} {caller:?}");
    }
    assert!(get(&setup.http, "/livez").await.is_err(), "plain text");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn prometheus_follows_a_charge_run_a_second_payment_and_an_outage() -> Result<()> {
    if is_missing("prometheus") || is_missing("promtool") {
        return Ok(());
    }
    let mut test = Office::with_options(|options| {
        options.nodes = 3;
        options.http = true;
        options.flags.push("--silence-max=26h".to_owned());
    })
    .await?;
    let cluster = &test.cluster;
    let folder = &test.folder;
    let secure = NodeSetup::new()?;
    let _secure_node = secure_node(&secure).await?;
    let mut config = shipped("prometheus.yml")?;
    for id in 1..=3 {
        config = config.replace(&format!("127.0.0.1:810{id}"), &cluster.http_address(id));
    }
    config = config.replace("127.0.0.1:9100", &serve_task_metrics(folder.path()).await?);
    config += &secure_job(&secure.http)?;
    let mut prometheus = Prometheus::start(secure.folder(), &config).await?;

    cluster.submit([invoice("twice", "ana", 100)]).await?;
    let session = cluster.client.session("careless").await?;
    let lease = session.acquire("twice").await?;
    let attempt = lease.begin_charge(Terms::default()).await?;
    attempt.settle(AttemptOutcome::charged("first")?).await?;

    prometheus
        .expect("sum(billingd_ready offset 2s) == 4")
        .await?;
    cluster
        .submit(invoices(20).chain([invoice("declined", "ben", 100)]))
        .await?;
    test.charge_all(&[("ben", declined_for_good("expired_card"))])
        .await?;
    assert_eq!(test.app.amounts().len(), 20);
    // The second request waits until the lease of the first expires.
    let lock = json!({"id": "lock", "holder": "ana", "ttl_ms": 2_000, "wait_ms": 60_000});
    for _ in 0..2 {
        let acquire = Request::new("POST /v1/leases/acquire").json(&lock);
        acquire.send(&cluster.http_address(1)).await?.ok()?;
    }
    for query in [
        "count(billingd_invoices{status='PAID'} == 21) == 3",
        "count(billingd_invoices{status='FAILED'} == 1) == 3",
        "count(billingd_invoices_needing_person{reason='failed'} == 1) == 3",
        "count(billingd_invoices_awaiting_customer{reason='failed'} == 1) == 3",
        "absent(ALERTS{alertname='BillingdInvoicesNeedPerson', reason='failed'})",
        "count(0 < billingd_invoice_oldest_age_seconds{status='FAILED'} < 600) == 3",
        "count(billingd_member_lag_entries{ledger='local'} == 0) == 3",
        "count(billingd_fsync_duration_seconds_sum > 0) == 4",
        "count(1e6 < process_resident_memory_bytes < 1e9) == 4",
        "count(billingd_certificate_expiry_timestamp_seconds > time() < 1e10) == 2",
        "sum(billingd_is_leader) == 2",
        "sum(billingd_leases_expired_total{ledger='local'}) >= 2",
        "billingd_task_failed{task='backup'} == 1",
        "time() - billingd_task_success_timestamp_seconds{task='backup'} < 3600",
        "sum(billingd_commands_total) > 3 * 21",
        "0 < billingd_grants_in_seconds{ledger='secure'} <= 330",
        "absent(ALERTS{alertstate='firing'})",
        &(panel("Voters that may fail", "local")? + "== 1"),
        &(panel("Charges", "local")? + "== 2"),
        &(panel("Charges", "secure")? + "== 0"),
    ] {
        prometheus.expect(query).await?;
    }
    cause_outage(cluster, "adyen").await?;
    for query in [
        "count(ALERTS{alertname='BillingdPermissionsWithheld', alertstate='firing'}) == 1",
        "count(ALERTS{alertname='BillingdChargesFailing', provider='adyen'}) == 1",
        "absent(ALERTS{alertname='BillingdChargesFailing', provider='unnamed'})",
        "count(billingd_application_silence_max_seconds == 26 * 3600) == 3",
        "billingd_invoices_needing_person{reason='begin_refused'} == 0",
    ] {
        prometheus.expect(query).await?;
    }
    // No node runs at these addresses.
    let ports = free_ports(2)?;
    let [client, raft] = [ports[0], ports[1]].map(|port| format!("127.0.0.1:{port}"));
    cluster.client.add_learner(9, &client, &raft).await?;
    prometheus
        .expect("billingd_standby_lag_seconds{member='9'} > 1")
        .await?;
    check_queries(&mut prometheus, Program::Node).await?;
    let cluster = &mut test.cluster;
    let leader = cluster.wait_for_leader().await?;
    check_names(folder.path(), &cluster.http_address(leader)).await?;

    attempt.settle(AttemptOutcome::charged("second")?).await?;
    for query in [
        "ALERTS{alertname='BillingdUnexpectedPayment', alertstate='firing', ledger='local'}",
        "ALERTS{alertname='BillingdInvoicesNeedPerson', ledger='local', reason='question'}",
        "absent(ALERTS{alertstate='firing', ledger='secure'})",
        &(panel("Need a person", "local")? + "== 2"),
        &(panel("Need a person", "secure")? + "== 0"),
    ] {
        prometheus.expect(query).await?;
    }

    cluster.kill(leader)?;
    prometheus
        .expect(&(panel("Voters that may fail", "local")? + "== 0"))
        .await?;
    prometheus
        .expect("billingd_leader_changes_total >= 2")
        .await?;
    let next = cluster.wait_for_leader().await?;
    cluster.kill(next)?;
    let last = cluster.http_address(1 + 2 + 3 - leader - next);
    wait_for_answer(&last, "/readyz", "503 not ready: ").await?;
    assert_eq!(value(&last, r#"invoices{status="PAID"}"#).await?, 20.0);
    prometheus
        .expect("ALERTS{alertname='BillingdUnavailable', ledger='local'}")
        .await?;
    prometheus
        .expect(&(panel("Need a person", "local")? + "== 2"))
        .await
}
