//! A node without certificates or token hashes serves only its own Unix user and root.

use anyhow::Result;
use billing_client::{Client, Token};
use billing_testkit::harness::dev::{Dev, dev};
use billing_testkit::harness::{
    Cluster, ClusterOptions, TIMEOUT, binary, free_ports, invoices, wait_until,
};
use billing_testkit::http::Request;
use billing_testkit::require;
use rustix::process::geteuid;
use serde_json::json;
use tokio::io::AsyncReadExt;
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::shared::token_cluster::TokenCluster;
use crate::shared::unix_user::{OTHER_USER, as_user};

const WORKER_USER: u32 = 64_003;
const REFUSAL: &str = "serves only the Unix user who runs it, and root";
const GET_STATUS: &str = "/billing.v1.ClusterService/GetStatus";
const HELLO: &str = "/raft.v1.RaftService/Hello";

/// Calls a gRPC method with an empty message, and returns the status of the answer.
async fn call(address: &str, method: &'static str) -> Result<Status> {
    let endpoint = Channel::from_shared(format!("http://{address}"))?;
    let mut grpc = tonic::client::Grpc::new(endpoint.connect().await?);
    grpc.ready().await?;
    let codec = tonic_prost::ProstCodec::<(), ()>::default();
    let answer = grpc.unary(tonic::Request::new(()), method.parse()?, codec);
    Ok(answer.await.err().unwrap_or_else(|| Status::ok("")))
}

fn is_refusal(status: &Status) -> bool {
    status.code() == Code::Unauthenticated && status.message().contains(REFUSAL)
}

/// Expects that a node refuses this thread's user everything but probes and metrics.
async fn expect_refusals(clients: &str, http: &str) -> Result<()> {
    let status = call(clients, GET_STATUS).await?;
    assert!(is_refusal(&status), "{status}");
    for way_in in ["--token-hashes", "--insecure", "--http-listen"] {
        assert!(status.message().contains(way_in), "{status}");
    }
    let lease = json!({"id": "job", "holder": "ben", "ttl_ms": 60_000});
    for request in [
        Request::new("GET /"),
        Request::new("GET /invoices.csv"),
        Request::new("POST /action?do=pause")
            .header("Origin", &format!("http://{http}"))
            .form("reason=none"),
        Request::new("POST /v1/leases/acquire").json(&lease),
    ] {
        let response = request.send(http).await?;
        assert_eq!(response.status, 403, "{response}");
        assert!(response.body.contains(REFUSAL), "{response}");
    }
    let health = call(clients, "/grpc.health.v1.Health/Check").await?;
    assert_eq!(health.code(), Code::Ok, "{health}");
    for path in ["GET /livez", "GET /metrics"] {
        Request::new(path).send(http).await?.ok()?;
    }
    let is_ready = async || Ok(Request::new("GET /readyz").send(http).await?.status == 200);
    wait_until("the node is ready", TIMEOUT, is_ready).await
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_second_user_is_refused_on_each_port_of_make_cluster() -> Result<()> {
    if !require("root", geteuid().is_root()) {
        return Ok(());
    }
    let folder = tempfile::tempdir()?;
    let make_cluster = dev(&binary("billingctl")?, "--nodes-only --nodes 3");
    let cluster = Dev::start(folder.path(), make_cluster).await?;
    let client = Client::builder().endpoints(cluster.endpoints());
    let client = client.deadline(TIMEOUT).build()?;
    client.submit_invoices(invoices(1), |_| {}).await?;
    for node in 0..3 {
        let clients = cluster.address(&format!("nodes/{node}/clients"))?;
        let raft = cluster.address(&format!("nodes/{node}/raft"))?;
        let http = cluster.address(&format!("nodes/{node}/web_ui"))?;
        as_user(OTHER_USER, async || {
            let status = call(&raft, HELLO).await?;
            assert!(is_refusal(&status), "{status}");
            expect_refusals(&clients, &http).await
        })?;
        assert_eq!(call(&clients, GET_STATUS).await?.code(), Code::Ok);
        assert!(!is_refusal(&call(&raft, HELLO).await?));
        Request::new("GET /").send(&http).await?.ok()?;
    }
    cluster.stop().await
}

async fn start(folder: &tempfile::TempDir, flags: &[&str]) -> Result<Cluster> {
    Cluster::start(ClusterOptions {
        nodes: 1,
        http: true,
        flags: flags.iter().map(ToString::to_string).collect(),
        ..ClusterOptions::new(folder.path())
    })
    .await
}

/// These are the settings of the package without a bundle.
#[tokio::test]
#[ignore = "needs root"]
async fn the_operator_token_admits_nobody_and_the_workers_user_gets_one_port() -> Result<()> {
    if !require("root", geteuid().is_root()) {
        return Ok(());
    }
    let folder = tempfile::tempdir()?;
    let worker_user = format!("--worker-user={WORKER_USER}");
    let mut cluster = start(&folder, &["--operator-token", &worker_user]).await?;
    let clients = cluster.endpoint(1);
    let http = cluster.http_address(1);
    let raft_port = cluster.ports()[1];
    as_user(OTHER_USER, async || expect_refusals(&clients, &http).await)?;
    as_user(WORKER_USER, async || {
        assert_eq!(call(&clients, GET_STATUS).await?.code(), Code::Ok);
        assert_eq!(Request::new("GET /").send(&http).await?.status, 403);
        // An HTTP/2 server would begin with its settings.
        let mut raft = tokio::net::TcpStream::connect(("127.0.0.1", raft_port)).await?;
        assert_eq!(raft.read(&mut [0]).await?, 0);
        Ok(())
    })?;
    cluster.stop().await
}

#[tokio::test]
#[ignore = "needs root"]
async fn both_ways_in_that_the_refusal_names_work() -> Result<()> {
    if !require("root", geteuid().is_root()) {
        return Ok(());
    }
    let folder = tempfile::tempdir()?;
    let http = format!("127.0.0.1:{}", free_ports(1)?[0]);
    let mut cluster = start(&folder, &["--insecure", "--http-listen", &http]).await?;
    let clients = cluster.endpoint(1);
    as_user(OTHER_USER, async || {
        assert_eq!(call(&clients, GET_STATUS).await?.code(), Code::Ok);
        Request::new("GET /").send(&http).await?.ok()
    })?;
    cluster.stop().await?;

    let with_tokens = TokenCluster::start(1).await?;
    let token = Token::read(with_tokens.folder.path().join("reader"))?;
    let clients = with_tokens.cluster.endpoint(1);
    as_user(OTHER_USER, async || {
        let client = Client::builder().endpoints([clients]).token(token);
        assert_eq!(client.build()?.identity().await?.name, "reader");
        Ok(())
    })
}
