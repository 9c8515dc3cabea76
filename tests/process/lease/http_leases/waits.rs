//! Requests that wait for a lease: their limit, callers that hang up, and the metrics.

use std::time::Instant;

use anyhow::Result;
use billing_client::{AcquireOptions, SessionOptions};
use billing_testkit::harness::scrape::{get, value};
use billing_testkit::harness::{TIMEOUT, wait_until};
use billing_testkit::http::Response;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::task::JoinHandle;

use super::{acquire, begin, call, charges, held, lease_on, post, problem, request, start, with};

fn waiting(holder: &str) -> Value {
    with(acquire("job", holder), "wait_ms", 300_000)
}

/// Sends an acquire in the background. Aborting the task closes its connection.
fn spawn_acquire(node: &str, body: &Value) -> JoinHandle<Result<Response>> {
    let request = request("acquire", body);
    let node = node.to_owned();
    tokio::spawn(async move { request.send(&node).await })
}

async fn wait_for_metric(node: &str, series: &str, expected: u32) -> Result<()> {
    let reached = async || Ok(value(node, series).await? == f64::from(expected));
    wait_until(&format!("{series} is {expected}"), TIMEOUT, reached).await
}

fn waits(part: &str, result: &str) -> String {
    format!("lease_wait_duration_seconds_{part}{{result=\"{result}\"}}")
}

#[tokio::test]
#[ignore = "long"]
async fn a_caller_that_hangs_up_gets_no_lease_and_its_repeat_keeps_its_place() -> Result<()> {
    let (_folder, cluster) = start(3, &[]).await?;
    let [one, two] = [1, 2].map(|id| cluster.http_address(id));
    let lease = call(&one, "acquire", &acquire("job", "ana")).await?;
    let repeatable = |holder| with(waiting(holder), "request_id", "sixteen-letters!");
    let bodies = [waiting("gone"), repeatable("gone too"), repeatable("back")];
    let mut leaving = Vec::new();
    for (count, body) in (1..).zip(&bodies) {
        leaving.push(spawn_acquire(&two, body));
        wait_for_metric(&one, "lease_waiters", count).await?;
    }
    let last = spawn_acquire(&one, &waiting("last"));
    wait_for_metric(&one, "lease_waiters", 4).await?;
    leaving.iter().for_each(JoinHandle::abort);
    wait_for_metric(&one, "lease_waiters", 1).await?;
    let back = spawn_acquire(&one, &repeatable("back"));
    wait_for_metric(&one, "lease_waiters", 2).await?;

    call(&one, "release", &held(&lease)).await?;
    assert_eq!(lease_on(&two, "job").await?["holder"], "back");
    call(&one, "release", &held(&back.await??.ok()?.json()?)).await?;
    call(&one, "release", &held(&last.await??.ok()?.json()?)).await?;
    assert_eq!(lease_on(&two, "job").await?, Value::Null);
    Ok(())
}

/// Opens `count` connections that stall before their request, in its head or in its body.
async fn stalled_connections(node: &str, count: usize) -> Result<Vec<TcpStream>> {
    let in_body = "POST /v1/leases/acquire HTTP/1.1\r\nHost: localhost\r\n\
        Content-Type: application/json\r\nContent-Length: 99\r\n\r\n{";
    let mut connections = Vec::new();
    for sent in ["", "POST /v1", in_body].into_iter().cycle().take(count) {
        let mut connection = TcpStream::connect(node).await?;
        connection.write_all(sent.as_bytes()).await?;
        connections.push(connection);
    }
    Ok(connections)
}

/// Sends `count` waits to a node that takes `max` of them, and fills its other connections.
async fn check_limit(flags: &[&str], count: u32, max: u32) -> Result<()> {
    let (_folder, cluster) = start(1, flags).await?;
    let node = &cluster.http_address(1);
    let is_ready = async || Ok(get(node, "/readyz").await.is_ok());
    wait_until("the node is ready", TIMEOUT, is_ready).await?;
    let lease = call(node, "acquire", &acquire("job", "ana")).await?;
    let waiters: Vec<_> = (0..max)
        .map(|_| spawn_acquire(node, &waiting("ben")))
        .collect();
    wait_for_metric(node, "lease_waiters", max).await?;
    let further: Vec<_> = (max..count)
        .map(|_| spawn_acquire(node, &waiting("eve")))
        .collect();
    for refused in further {
        let refused = refused.await??;
        problem(&refused, 429, "too_many_waits")?;
        assert_eq!(refused.header("retry-after"), Some("1"));
    }
    let _stalled = stalled_connections(node, count as usize).await?;

    for path in ["/livez", "/readyz", "/"] {
        get(node, path).await?;
    }
    get(node, "/v1/events?wait_ms=1").await?;
    let due = json!({"wait_ms": 1});
    charges::post(node, "get-due-invoices", &due).await?.ok()?;
    charges::permission(node, &begin("inv-1", "ana")).await?;
    call(node, "renew", &held(&lease)).await?;
    call(node, "acquire", &acquire("other", "ana")).await?;
    call(node, "release", &held(&lease)).await?;
    assert_eq!(lease_on(node, "job").await?["holder"], "ben");

    waiters.iter().for_each(JoinHandle::abort);
    wait_for_metric(node, "lease_waiters", 0).await?;
    call(node, "acquire", &with(waiting("eve"), "id", "free")).await?;
    Ok(())
}

#[tokio::test]
async fn waits_leave_connections_for_probes_renewals_and_releases() -> Result<()> {
    check_limit(&["--connections-max", "300"], 250, 128).await
}

#[tokio::test]
async fn waits_leave_calls_for_charges_readers_renewals_and_releases() -> Result<()> {
    check_limit(&["--calls-max", "8"], 12, 4).await
}

#[tokio::test]
async fn the_metrics_count_the_time_waited_over_http_and_grpc() -> Result<()> {
    let (_folder, cluster) = start(1, &[]).await?;
    let node = &cluster.http_address(1);
    let began = Instant::now();
    // This one finds the lease free, so it does not count.
    let lease = call(node, "acquire", &waiting("ana")).await?;
    let session = cluster
        .client
        .open_session(SessionOptions::new("grpc", TIMEOUT))
        .await?;
    let over_grpc = session.acquire("job", AcquireOptions::wait(TIMEOUT));
    let others = async {
        wait_for_metric(node, "lease_waiters", 1).await?;
        let gone = spawn_acquire(node, &waiting("gone"));
        wait_for_metric(node, "lease_waiters", 2).await?;
        let brief = post(node, "acquire", &with(waiting("ben"), "wait_ms", 500)).await?;
        problem(&brief, 409, "held_by_other")?;
        gone.abort();
        wait_for_metric(node, "lease_waiters", 1).await?;
        call(node, "release", &held(&lease)).await
    };
    let _granted = tokio::try_join!(async { Ok(over_grpc.await?) }, others)?;

    for result in ["granted", "refused", "abandoned"] {
        assert_eq!(value(node, &waits("count", result)).await?, 1.0, "{result}");
        let seconds = value(node, &waits("sum", result)).await?;
        let expected = 0.49..began.elapsed().as_secs_f64();
        assert!(expected.contains(&seconds), "{result}: {seconds}");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn the_metrics_count_each_expired_lease_once() -> Result<()> {
    const EXPIRED: &str = "leases_expired_total";
    let (_folder, mut cluster) = start(3, &[]).await?;
    let nodes = [1, 2, 3].map(|id| cluster.http_address(id));
    let node = &nodes[0];
    let client = cluster.client.clone();
    let open = async || {
        client
            .open_session(SessionOptions::new("grpc", TIMEOUT))
            .await
    };

    let released = call(node, "acquire", &acquire("released", "ana")).await?;
    call(node, "release", &held(&released)).await?;
    call(node, "acquire", &acquire("forced", "ana")).await?;
    client.force_release("forced", "test").await?;
    let closed = open().await?;
    let _lease = closed.acquire("closed", AcquireOptions::default()).await?;
    client.close_session(closed.id()).await?;

    let alone = call(node, "acquire", &acquire("alone", "ana")).await?;
    call(node, "renew", &with(held(&alone), "ttl_ms", 1_000)).await?;
    // The session goes on, and does not renew a TTL that its lease has got over HTTP.
    let session = open().await?;
    let _lease = session.acquire("own", AcquireOptions::default()).await?;
    let own = held(&lease_on(node, "own").await?);
    call(node, "renew", &with(own, "ttl_ms", 1_000)).await?;
    wait_for_metric(node, "leases", 0).await?;

    let sum = async || {
        let mut sum = 0.0;
        for node in &nodes {
            wait_for_metric(node, "leases", 0).await?;
            sum += value(node, EXPIRED).await?;
        }
        anyhow::Ok(sum)
    };
    assert_eq!(sum().await?, 2.0);

    let (leader, _) = cluster.wait_for_agreement().await?;
    cluster.kill(leader)?;
    cluster.start_node(leader)?;
    cluster.wait_until_caught_up(leader).await?;
    let replayed = value(&nodes[leader - 1], EXPIRED).await?;
    assert_eq!(replayed, 0.0);
    Ok(())
}
