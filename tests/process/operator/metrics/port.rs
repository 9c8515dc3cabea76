//! Where a node serves HTTP, what its probes say, and the limits of the port.

use std::process::Command;

use anyhow::{Context, Result};
use billing_client::Client;
use billing_testkit::harness::scrape::{ask, get, wait_for_answer};
use billing_testkit::harness::steps::{command, start_in};
use billing_testkit::harness::{NodeSetup, SERVING, Signal, TIMEOUT, is_free, run, wait_until};
use billing_testkit::http::Request;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

#[tokio::test]
async fn a_node_starts_without_its_default_port_but_not_without_a_named_one() -> Result<()> {
    let mut setup = NodeSetup::new()?;
    let _taken = TcpListener::bind(&setup.http).await?;
    let log = setup.serve("--bootstrap").await?.printed();
    assert!(log.contains("serves no probes"), "{log}");
    for (address, code, words) in [
        (&*setup.http, 5, "(--http-listen)"),
        ("8101", 2, "neither `off` nor HOST:PORT"),
    ] {
        let mut node = setup.start(&format!("--http-listen {address}"))?;
        node.expect_exit(code, &[words]).await?;
    }
    let high = (64_536..=u16::MAX).find(|port| is_free(*port).is_ok_and(|free| free));
    setup = NodeSetup {
        client: format!("127.0.0.1:{}", high.context("no free port")?),
        ..NodeSetup::new()?
    };
    let log = setup.serve("--bootstrap").await?.printed();
    assert!(log.contains("above 65535"), "{log}");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn the_default_port_is_left_to_a_member() -> Result<()> {
    let one = NodeSetup::new()?;
    let mut two = NodeSetup::new()?;
    two.client.clone_from(&one.http);
    let peers = format!(
        "1={}/{},2={}/{}",
        one.client, one.raft, two.client, two.raft
    );
    let bootstrap = format!("--bootstrap --ledger-id test --peers {peers}");
    let mut first = one.start(&bootstrap)?;
    first.wait_for_words("belongs to the member").await?;
    let second = command(&format!("billingd {bootstrap} --node-id 2 --data-dir data"))?;
    let second = start_in(two.folder(), "billingd", second)?;
    first.wait_for_words(SERVING).await?;
    drop((first, second));
    // Without --peers, only the stored membership names node 2.
    one.start("")?.wait_for_words("belongs to the member").await
}

#[tokio::test]
async fn an_insecure_node_serves_the_page_only_at_a_named_address() -> Result<()> {
    let setup = NodeSetup::new()?;
    let node = setup.serve("--bootstrap --insecure").await?;
    get(&setup.http, "/metrics").await?;
    for request in ["GET /", "POST /invoices"] {
        let answer = ask(&setup.http, request).await?;
        assert!(answer.starts_with("404") && answer.contains("--http-listen"));
    }
    drop(node);
    let named = format!("--insecure --http-listen {}", setup.http);
    let _node = setup.serve(&named).await?;
    assert!(get(&setup.http, "/").await?.contains("<html"));
    Ok(())
}

#[tokio::test]
async fn a_node_is_alive_and_not_ready_while_it_ends_and_while_it_loads() -> Result<()> {
    let setup = NodeSetup::new()?;
    let mut node = setup.serve("--bootstrap --shutdown-grace 2m").await?;
    // The node waits for this client. Its first byte shows that it has accepted the connection.
    let mut client = TcpStream::connect(&setup.client).await?;
    client
        .write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        .await?;
    client.read_u8().await?;
    assert_eq!(get(&setup.http, "/readyz").await?, "ok\n");
    node.signal(Signal::TERM)?;
    let ending = "503 not ready: the node is shutting down";
    wait_for_answer(&setup.http, "/readyz", ending).await?;
    get(&setup.http, "/livez").await?;
    drop(client);
    node.expect_exit(0, &[]).await?;

    // A pipe in place of a file blocks the main thread, as a slow disk would.
    let identity = setup.folder().join("data/identity");
    std::fs::remove_file(&identity)?;
    run(Command::new("mkfifo").arg(identity))?.expect(0, &[])?;
    let mut node = setup.start("")?;
    wait_for_answer(&setup.http, "/livez", "200 ok").await?;
    let readiness = ask(&setup.http, "GET /readyz").await?;
    assert_eq!(readiness, "503 not ready: the node is starting\n");
    assert!(ask(&setup.http, "GET /metrics").await?.starts_with("503"));
    node.check_running()
}

#[tokio::test]
#[ignore = "long"]
async fn connections_their_silence_and_their_headers_are_bounded() -> Result<()> {
    let setup = NodeSetup::new()?;
    let _node = setup.serve("--bootstrap --connections-max 200").await?;
    let requests = [
        "",
        "GET /livez HTTP/1.1\r\nHost: unfinished",
        "GET /livez HTTP/1.1\r\nHost: idle\r\n\r\n",
    ];
    let mut silent = Vec::new();
    for request in requests.iter().cycle().take(300) {
        let mut stream = TcpStream::connect(&setup.http).await?;
        stream.write_all(request.as_bytes()).await?;
        silent.push(stream);
    }
    get(&setup.http, "/livez").await?;
    for mut stream in silent {
        // The node may reset a connection that it replaces.
        let _ = tokio::time::timeout(TIMEOUT, stream.read_to_end(&mut Vec::new())).await?;
    }

    let long = Request::new("GET /livez").header("X", &"x".repeat(64 * 1024));
    assert_eq!(long.send(&setup.http).await?.status, 431);
    Ok(())
}

#[tokio::test]
async fn an_overloaded_node_answers_a_scrape() -> Result<()> {
    let setup = NodeSetup::new()?;
    let _node = setup.serve("--bootstrap --calls-max 1").await?;
    let watch = format!("billingctl --endpoints {} lease watch", setup.client);
    let mut watch = start_in(setup.folder(), "billingctl", command(&watch)?)?;
    let client = Client::builder()
        .endpoints([setup.client.clone()])
        .build()?;
    wait_until("the watch is the one call", TIMEOUT, async || {
        watch.check_running()?;
        Ok(client.status_of(&setup.client).await.is_err())
    })
    .await?;
    get(&setup.http, "/metrics").await.map(drop)
}
