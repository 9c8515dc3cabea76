//! A node that is full: of connections, of calls or of invoices.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use billing_testkit::harness::scrape::get;
use billing_testkit::harness::{Cluster, ClusterOptions, FaultyDisks, TIMEOUT, invoice, wait_for};
use billing_testkit::http::Request;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::charges::{finish, permission, post, report};
use super::{begin, problem, start};

/// Stalls the disk of a node that takes `max` Begins, and sends it 200 more. A report then gets
/// `report_status`.
async fn check_full_node(flag: &str, max: usize, report_status: u16) -> Result<()> {
    const FURTHER: usize = 200;
    let folder = tempfile::tempdir()?;
    let mut options = ClusterOptions::new(folder.path());
    options.nodes = 1;
    options.http = true;
    options.flags.push(flag.to_owned());
    let disks = FaultyDisks::install(&mut options)?;
    let mut cluster = Cluster::start(options).await?;
    cluster.wait_for_agreement().await?;
    let ledger = cluster.client.ledger(false).await?.ledger_name;
    let node = &cluster.http_address(1);
    disks.set(1, "slow 600000")?;

    let send = async |number| post(node, "begin", &begin(&format!("inv-{number}"), "ana")).await;
    let mut calls: FuturesUnordered<_> = (0..max + FURTHER).map(send).collect();
    for _ in 0..FURTHER {
        let refused = calls.next().await.context("a call")??;
        let detail = problem(&refused, 503, "unavailable")?;
        assert!(detail.contains(&format!("more than {max} ")), "{detail}");
        assert_eq!(refused.header("retry-after"), Some("1"));
        assert_eq!(refused.header("billing-ledger"), Some(&*ledger));
    }
    // Only the service checks a key, and it needs no disk for that.
    let wrong_key = json!({"key": "wrong", "outcome": "unknown"});
    let reported = post(node, "finish", &wrong_key).await?;
    assert_eq!(reported.status, report_status, "{}", reported.body);
    get(node, "/livez").await?;
    get(node, "/metrics").await?;
    // A node with a stalled disk need not be ready.
    let readiness = Request::new("GET /readyz").send(node).await?;
    assert!(readiness.status == 200 || readiness.body.starts_with("not ready"));
    Ok(())
}

#[tokio::test]
async fn a_node_without_room_for_begins_says_so_and_answers_reports_and_probes() -> Result<()> {
    check_full_node("--connections-max=100", 75, 400).await
}

#[tokio::test]
async fn a_node_without_free_calls_says_so_and_answers_its_probes() -> Result<()> {
    check_full_node("--calls-max=8", 8, 503).await
}

/// Sends a probe, and returns whether the node keeps the connection alive.
async fn probe(connection: &mut TcpStream) -> Result<bool> {
    let request = b"GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n";
    connection.write_all(request).await?;
    let mut response = Vec::new();
    while !response.ends_with(b"ok\n") {
        let read = connection.read_buf(&mut response).await?;
        ensure!(read > 0, "the node has closed the connection unanswered");
    }
    Ok(!String::from_utf8(response)?.contains("connection: close"))
}

/// Connects 600 callers, and lets those send again whose connection the node has kept alive.
async fn connections_kept_of_600(flags: &[&str]) -> Result<usize> {
    let (_folder, cluster) = start(1, flags).await?;
    let mut kept = Vec::new();
    for _ in 0..600 {
        let mut connection = TcpStream::connect(cluster.http_address(1)).await?;
        if probe(&mut connection).await? {
            kept.push(connection);
        }
    }
    for connection in &mut kept {
        probe(connection).await?;
    }
    Ok(kept.len())
}

#[tokio::test]
async fn a_node_keeps_hundreds_of_connections_alive() -> Result<()> {
    assert_eq!(connections_kept_of_600(&[]).await?, 600);
    Ok(())
}

#[tokio::test]
async fn idle_connections_keep_no_caller_out_and_lose_no_request() -> Result<()> {
    let kept = connections_kept_of_600(&["--connections-max=16"]).await?;
    assert!((16..80).contains(&kept), "{kept}");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_node_at_its_memory_limit_refuses_a_new_invoice_and_takes_a_report() -> Result<()> {
    let (_folder, cluster) = start(1, &["--memory-max=64"]).await?;
    let node = &cluster.http_address(1);
    let granted = permission(node, &begin("first", "ana")).await?;
    // A client repeats a refused batch until its deadline.
    let hurried = billing_client::Client::builder()
        .endpoints(cluster.endpoints())
        .deadline(Duration::from_secs(2))
        .build()?;
    let mut ids = (0_u64..).map(|number| format!("inv-{number:0>100}"));
    let refused = wait_for("a new invoice is refused", TIMEOUT, async || {
        let id = ids.next().context("an id")?;
        let response = post(node, "begin", &begin(&id, "ana")).await?;
        if response.status != 200 {
            return Ok(Some(response));
        }
        let batch = ids.by_ref().take(1_000).map(|id| invoice(&id, &id, 1_000));
        // The node may reach its limit in the middle of the batch.
        let _ = hurried
            .submit_invoices(batch.collect::<Vec<_>>(), |_| {})
            .await;
        Ok(None)
    })
    .await?;
    let detail = problem(&refused, 409, "refused")?;
    assert!(detail.contains("memory") && detail.contains("nothing was charged"));
    finish(node, &report(&granted, "unknown")).await?;
    let transfer =
        json!({"invoice_id": "new", "id": "bank-1", "amount_minor": 100, "currency": "EUR"});
    post(node, "record-own-transfer", &transfer).await?.ok()?;
    Ok(())
}
