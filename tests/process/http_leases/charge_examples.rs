//! Runs the examples for Node and Java against a provider that loses an answer and redirects, and
//! through a proxy that loses every second answer of the node.

use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use anyhow::{Context, Result};
use billing_testkit::harness::{free_ports, run};
use billing_testkit::http::Request;
use billing_testkit::require_command;
use futures::future::BoxFuture;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use super::start;

/// Each invoice, and its state after the example. A lost answer follows a good one, because HTTP
/// clients are most ready to send again on a connection that they have used before.
const INVOICES: [(&str, &str); 5] = [
    (r#"RE "7"\a/b"#, "paid"),
    ("lost", "outcome_unknown"),
    ("poor", "not_before"),
    ("moved", "outcome_unknown"),
    ("misdirected", "outcome_unknown"),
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
        let head = head.to_ascii_lowercase();
        let path = head.split(' ').nth(1).context("no path")?;
        let length = head
            .lines()
            .find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.context("no length")?.parse()?];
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

/// Answers by the invoice's id, and appends each request to `requests`.
fn provider(requests: Arc<Mutex<Vec<Value>>>) -> Handler {
    Arc::new(move |_, body| {
        let answer = match body["invoice_id"].as_str() {
            Some("lost") => None,
            Some("poor") => Some((402, json!({"code": "no_funds"}))),
            Some("moved") => Some((307, json!({}))),
            Some("misdirected") => Some((421, json!({}))),
            _ => Some((200, json!({"id": "pay_1"}))),
        };
        requests.lock().expect("no panic").push(body);
        Box::pin(async move { answer })
    })
}

async fn sends_each_charge_once(program: &str, file: &str) -> Result<()> {
    if !require_command(program, &["--version"]) {
        return Ok(());
    }
    let (_folder, cluster) = start(1, &[]).await?;
    let requests = Arc::new(Mutex::new(Vec::new()));
    let provider = serve(provider(requests.clone())).await?;
    let proxy = serve(lossy_proxy(cluster.http_address(1))).await?;
    let dead_node = format!("http://127.0.0.1:{}", free_ports(1)?[0]);

    let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("crates/billing-server/examples");
    let ids = INVOICES.map(|(id, _)| id);
    let mut command = Command::new(program);
    command.arg(examples.join(file)).args(ids).args(&ids[..2]);
    command.env("BILLINGD_URLS", format!("{dead_node},{proxy}"));
    command.env("PROVIDER_URL", provider);
    let finished = tokio::task::spawn_blocking(move || run(&mut command)).await??;
    let printed = finished.expect(0, &[])?;

    let lines = printed.lines().filter_map(|line| line.split(':').next());
    let expected = INVOICES.iter().chain(&INVOICES[..2]);
    let expected = expected.map(|(id, reason)| format!("{id} {reason}"));
    assert!(lines.eq(expected), "{printed}");
    let requests = requests.lock().expect("no panic");
    let sent: Vec<_> = requests.iter().map(|sent| &sent["invoice_id"]).collect();
    assert_eq!(sent, ids);
    assert!(requests.iter().all(|sent| sent["amount_minor"] == 4_900));
    Ok(())
}

#[tokio::test]
#[ignore = "needs Node"]
async fn the_node_example_sends_each_charge_once() -> Result<()> {
    sends_each_charge_once("node", "charge_once.mjs").await
}

#[tokio::test]
#[ignore = "long"]
async fn the_java_example_sends_each_charge_once() -> Result<()> {
    sends_each_charge_once("java", "ChargeOnce.java").await
}
