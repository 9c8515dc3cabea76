//! Leases and own charges over HTTP and JSON, against real nodes.

mod batches;
mod calls;
mod charges;
mod description;
mod examples;
mod full;
mod guards;
mod invoices;
mod look_ups;
mod payments;
mod waits;

use anyhow::{Context, Result, ensure};
use billing_env::Env;
use billing_testkit::harness::{Cluster, ClusterOptions};
use billing_testkit::http::{Request, Response};
use serde_json::{Value, json};
use tempfile::TempDir;

/// Starts nodes that serve HTTP. The folder must live as long as the cluster.
async fn start(nodes: usize, flags: &[&str]) -> Result<(TempDir, Cluster)> {
    let folder = tempfile::tempdir()?;
    let mut options = ClusterOptions::new(folder.path());
    options.nodes = nodes;
    options.http = true;
    options.flags = flags.iter().map(ToString::to_string).collect();
    let mut cluster = Cluster::start(options).await?;
    cluster.wait_for_agreement().await?;
    Ok((folder, cluster))
}

fn request(route: &str, body: &Value) -> Request {
    Request::new(&format!("POST /v1/leases/{route}")).json(body)
}

async fn post(node: &str, route: &str, body: &Value) -> Result<Response> {
    request(route, body).send(node).await
}

/// The JSON of a response with status 200.
async fn call(node: &str, route: &str, body: &Value) -> Result<Value> {
    post(node, route, body).await?.ok()?.json()
}

/// The body of an acquire whose TTL no stall uses up.
fn acquire(id: &str, holder: &str) -> Value {
    json!({"id": id, "holder": holder, "ttl_ms": 300_000})
}

fn charge_request(route: &str, body: &Value) -> Request {
    Request::new(&format!("POST /v1/charges/{route}")).json(body)
}

/// The body of a Begin with a new random id, and with a TTL that no stall uses up.
fn begin(invoice_id: &str, holder: &str) -> Value {
    let hex = hex::encode(Env::real().random.id());
    let parts = [0..8, 8..12, 13..16, 17..20, 20..32].map(|range| &hex[range]);
    let [a, b, c, d, e] = parts;
    json!({
        "invoice_id": invoice_id,
        "total_minor": 4_900,
        "currency": "EUR",
        "customer_id": "cus_42",
        "holder": holder,
        "request_id": format!("{a}-{b}-4{c}-8{d}-{e}"),
        "ttl_ms": 300_000,
    })
}

fn with(mut body: Value, field: &str, value: impl Into<Value>) -> Value {
    body[field] = value.into();
    body
}

/// The body that renews or releases `lease`.
fn held(lease: &Value) -> Value {
    json!({"id": lease["id"], "token": lease["token"]})
}

/// The lease on `id`, or null.
async fn lease_on(node: &str, id: &str) -> Result<Value> {
    Ok(call(node, "get", &json!({"id": id})).await?["lease"].take())
}

/// Checks that `response` is the error with this status and code, and returns its `detail`.
fn problem(response: &Response, status: u16, code: &str) -> Result<String> {
    let body = response.json()?;
    ensure!(
        response.status == status
            && body["status"] == status
            && body["code"] == code
            && response.header("content-type") == Some("application/problem+json"),
        "expected {status} {code}, got {response}"
    );
    Ok(body["detail"].as_str().context("no detail")?.to_owned())
}
