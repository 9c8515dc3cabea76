//! Users have copied the examples for Node and Java in `examples/`, so they must keep working. Runs
//! them against a provider that loses requests and answers, redirects and debits, and through a proxy
//! that loses every second answer of the node.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use anyhow::{Context, Result};
use billing_client::v1::{ChargeReason, ChargeState};
use billing_testkit::harness::{Cluster, ClusterOptions, TIMEOUT, free_ports, run, wait_until};
use billing_testkit::http::Request;
use billing_testkit::require_command;
use futures::future::BoxFuture;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

/// Each invoice, its state after the first pass of the example, and after the second, which looks
/// payments up. A lost answer follows a good one, because HTTP clients are most ready to send again
/// on a connection that they have used before.
const INVOICES: [(&str, &str, &str); 8] = [
    (r#"RE "7"\a/b"#, "paid", "paid"),
    ("lost", "outcome_unknown", "paid"),
    ("poor", "not_before", "not_before"),
    ("moved", "outcome_unknown", "paid"),
    ("misdirected", "outcome_unknown", "error"),
    ("debit", "pending", "pending"),
    ("bounced", "pending", "not_before"),
    ("unsearchable", "outcome_unknown", "error"),
];

/// A status and a body. None: the server closes the connection without an answer.
type Answer = Option<(u16, Value)>;
/// Answers a path and a body.
type Handler = Arc<dyn Fn(String, Value) -> BoxFuture<'static, Answer> + Send + Sync>;

/// Serves HTTP on a port of its own until the test ends, and returns its URL.
async fn serve(handler: Handler) -> Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}", listener.local_addr()?);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(answer_requests(BufReader::new(stream), handler.clone()));
        }
    });
    Ok(url)
}

async fn answer_requests(mut stream: BufReader<TcpStream>, handler: Handler) -> Result<()> {
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if stream.read_line(&mut head).await? == 0 {
                return Ok(());
            }
        }
        let path = head.split(' ').nth(1).context("no path")?;
        let headers = head.to_ascii_lowercase();
        let length = headers
            .lines()
            .find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.unwrap_or("0").parse()?];
        stream.read_exact(&mut body).await?;
        // A request without JSON counts too.
        let body = serde_json::from_slice(&body).unwrap_or_default();
        let answer = handler(path.to_owned(), body);
        let Some((status, body)) = answer.await else {
            return Ok(());
        };
        let body = body.to_string();
        let head = format!("HTTP/1.1 {status} Mock\r\nlocation: {path}");
        let response = format!("{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        stream.write_all(response.as_bytes()).await?;
    }
}

/// Passes each request on to `node`, and loses every second answer, beginning with the first.
fn lossy_proxy(node: String) -> Handler {
    let has_lost = AtomicBool::new(false);
    Arc::new(move |path, body| {
        let node = node.clone();
        let passes = has_lost.fetch_not(Ordering::Relaxed);
        Box::pin(async move {
            let request = Request::new(&format!("POST {path}")).json(&body);
            let response = request.send(&node).await.ok()?;
            passes.then_some((response.status, response.json().ok()?))
        })
    })
}

/// Loses each answer that has a permission, so that the first to pass comes after its lease has ended.
fn late_proxy(node: String) -> Handler {
    Arc::new(move |path, body| {
        let node = node.clone();
        Box::pin(async move {
            let request = Request::new(&format!("POST {path}")).json(&body);
            let response = request.send(&node).await.ok()?;
            let answer = response.json().ok()?;
            answer["token"]
                .is_null()
                .then_some((response.status, answer))
        })
    })
}

/// Answers by the invoice's id, and appends each request for a charge to `requests`.
fn provider(requests: Arc<Mutex<Vec<Value>>>) -> Handler {
    Arc::new(move |path, body| {
        let mut requests = requests.lock().expect("no panic");
        let answer = if let Some(reference) = path.strip_prefix("/payments?reference=") {
            let sent = requests.iter().find(|sent| sent["reference"] == reference);
            search(sent.and_then(|sent| sent["invoice_id"].as_str()))
        } else {
            let id = body["invoice_id"].as_str().unwrap_or_default();
            let is_first = requests.iter().all(|sent| sent["invoice_id"] != id);
            let answer = match id {
                "lost" | "unsearchable" => None,
                "poor" => Some((402, json!({"code": "no_funds"}))),
                "moved" if is_first => Some((307, json!({}))),
                "misdirected" => Some((421, json!({}))),
                "debit" | "bounced" => Some((202, json!({"id": format!("pay_{id}")}))),
                _ => Some((200, json!({"id": format!("pay_{}", requests.len())}))),
            };
            requests.push(body);
            answer
        };
        Box::pin(async move { answer })
    })
}

/// Answers the search for the reference that this invoice was sent with.
fn search(invoice_id: Option<&str>) -> Answer {
    let failed = json!({"id": "pay_bounced", "status": "failed", "code": "AM04"});
    let payments = match invoice_id? {
        "lost" => json!([failed, {"id": "pay_lost", "status": "succeeded"}]),
        "debit" => json!([{"id": "pay_debit", "status": "pending"}]),
        "bounced" => json!([failed]),
        "misdirected" => return Some((503, json!({"payments": []}))),
        "unsearchable" => return Some((200, json!({"error": "slow down"}))),
        _ => json!([]),
    };
    Some((200, json!({"payments": payments})))
}

/// Runs the example, and returns each line of its output up to the colon.
async fn run_example(
    (program, file): (&str, &str),
    variables: &[(&str, &str)],
    arguments: &[&str],
) -> Result<Vec<String>> {
    let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/releases/examples");
    let mut command = Command::new(program);
    command.arg(examples.join(file)).args(arguments);
    command.envs(variables.iter().copied());
    let finished = tokio::task::spawn_blocking(move || run(&mut command)).await??;
    let printed = finished.expect(0, &[])?;
    let lines = printed.lines().filter_map(|line| line.split(':').next());
    Ok(lines.map(str::to_owned).collect())
}

async fn start_node() -> Result<(TempDir, Cluster)> {
    let folder = tempfile::tempdir()?;
    let mut options = ClusterOptions::new(folder.path());
    options.nodes = 1;
    options.http = true;
    Ok((folder, Cluster::start(options).await?))
}

async fn state_of(cluster: &Cluster, invoice_id: &str) -> Result<ChargeState> {
    let invoice = cluster.client.get_own_invoice(invoice_id).await?;
    invoice.state.context("no state")
}

async fn sends_each_charge_once(program: &str, file: &str) -> Result<()> {
    if !require_command(program, &["--version"]) {
        return Ok(());
    }
    let example = (program, file);
    let (_folder, cluster) = start_node().await?;
    let node = &cluster.http_address(1);
    let requests = Arc::new(Mutex::new(Vec::new()));
    let provider = serve(provider(requests.clone())).await?;
    let proxy = serve(lossy_proxy(node.clone())).await?;
    let urls = format!("http://127.0.0.1:{},{proxy}", free_ports(1)?[0]);
    let variables = [
        ("BILLINGD_URLS", urls.as_str()),
        ("PROVIDER_URL", &provider),
        ("SEND_WINDOW_MS", "10000"),
        ("IN_FLIGHT_MS", "1"),
    ];
    let ids = INVOICES.map(|(id, _, _)| id);
    let first = INVOICES.map(|(id, reason, _)| format!("{id} {reason}"));
    assert_eq!(run_example(example, &variables, &ids).await?, first);

    wait_until("the time in flight is over", TIMEOUT, async || {
        Ok(state_of(&cluster, "unsearchable").await?.wait_ms == 0)
    })
    .await?;
    let second = INVOICES.map(|(id, _, reason)| format!("{id} {reason}"));
    assert_eq!(run_example(example, &variables, &ids).await?, second);

    let succeeded = json!({"invoice_id": "debit", "payment_id": "pay_debit", "status": "succeeded",
        "amount_minor": 4_900, "at_unix_ms": 1_790_000_000_000_i64});
    let returned = json!({"invoice_id": "debit", "payment_id": "pay_debit", "status": "returned",
        "id": "rt_1", "amount_minor": 4_900, "at_unix_ms": 1_790_000_001_000_i64});
    for (event, reason) in [(succeeded, "paid"), (returned, "needs_person")] {
        let arguments = ["--webhook", &event.to_string()];
        assert_eq!(
            run_example(example, &variables, &arguments).await?,
            [reason]
        );
    }

    // Neither another ledger nor an answer without a name may say that this invoice is free.
    let (_staging_folder, staging) = start_node().await?;
    let unnamed = serve(Arc::new(|_, _| Box::pin(async { Some((200, json!({}))) }))).await?;
    let urls = format!("http://{},{unnamed},http://{node}", staging.http_address(1));
    let ledger = cluster.client.ledger(false).await?.ledger_name;
    let variables = [
        ("BILLINGD_URLS", urls.as_str()),
        ("BILLINGD_LEDGER", &ledger),
        ("PROVIDER_URL", &provider),
    ];
    let printed = run_example(example, &variables, &["lost"]).await?;
    assert_eq!(printed, ["lost paid"]);

    let late = serve(late_proxy(node.clone())).await?;
    let variables = [
        ("BILLINGD_URLS", late.as_str()),
        ("PROVIDER_URL", &provider),
        ("TTL_MS", "1000"),
    ];
    run_example(example, &variables, &["unreceived"]).await?;
    wait_until("the permission is given back", TIMEOUT, async || {
        let state = state_of(&cluster, "unreceived").await?;
        Ok(state.reason() == ChargeReason::NotBefore && state.wait_ms == 0)
    })
    .await?;

    let mut sent = BTreeMap::new();
    for request in requests.lock().expect("no panic").iter() {
        assert_eq!(request["amount_minor"], 4_900);
        *sent.entry(request["invoice_id"].to_string()).or_insert(0) += 1;
    }
    // Only the search for `moved` has shown that its first request made no payment.
    let expected = ids.map(|id| (json!(id).to_string(), if id == "moved" { 2 } else { 1 }));
    assert_eq!(sent, BTreeMap::from(expected));
    Ok(())
}

#[tokio::test]
#[ignore = "needs Node"]
async fn the_node_example_sends_each_charge_once() -> Result<()> {
    sends_each_charge_once("node", "charge_once.mjs").await
}

#[tokio::test]
#[ignore = "needs Java"]
async fn the_java_example_sends_each_charge_once() -> Result<()> {
    sends_each_charge_once("java", "ChargeOnce.java").await
}
