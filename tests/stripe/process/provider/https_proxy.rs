//! The worker reaches the provider through the proxy in `HTTPS_PROXY`.

use anyhow::{Result, ensure};
use billing_testkit::harness::steps::{start_cluster, start_in};
use billing_testkit::harness::{Provider, invoice};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};

use super::front::TlsProxy;
use crate::common::worker_command;

/// Only the test's proxy knows this name.
const PROVIDER_HOST: &str = "provider.invalid";
/// `ana:hidden@1` in Base64.
const CREDENTIALS: &str = "YW5hOmhpZGRlbkAx";

/// Opens a tunnel to `target` for a client that asks for the provider with the right password.
async fn tunnel(mut client: TcpStream, target: String) -> Result<()> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(client.read_u8().await?.into());
    }
    let connect = format!("CONNECT {PROVIDER_HOST}:443 HTTP/1.1\r\n");
    ensure!(head.starts_with(&connect) && !head.contains("sk_test"));
    if !head.contains(&format!("Proxy-Authorization: Basic {CREDENTIALS}\r\n")) {
        return Ok(client.write_all(b"HTTP/1.1 407 Log in\r\n\r\n").await?);
    }
    let mut provider = TcpStream::connect(target).await?;
    client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
    copy_bidirectional(&mut client, &mut provider).await?;
    Ok(())
}

/// Returns the proxy's address.
async fn start_proxy(front: &TlsProxy) -> Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?.to_string();
    let target = front.url.replace("https://localhost", "127.0.0.1");
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(tunnel(client, target.clone()));
        }
    });
    Ok(address)
}

#[tokio::test]
async fn a_worker_charges_through_the_proxy_and_never_shows_its_password() -> Result<()> {
    let (folder, mut cluster) = start_cluster(1, &[]).await?;
    cluster.submit([invoice("inv-1", "ana", 1_500)]).await?;
    let provider = Provider::start(folder.path(), &[]).await?;
    let right = TlsProxy::start(provider.address(), folder.path(), PROVIDER_HOST, false).await?;
    let other = TlsProxy::start(provider.address(), folder.path(), "localhost", false).await?;

    for (front, password, code, text, charged) in [
        (&right, "hidden2", 1, "proxy authorization required", 0),
        (&other, "hidden%401", 1, "not valid for", 0),
        (&right, "hidden%401", 0, "charged=1", 1),
    ] {
        let proxy = start_proxy(front).await?;
        let url = format!("https://{PROVIDER_HOST}");
        let mut command =
            worker_command(&cluster, &url, "--until-empty --patience 0s --log trace")?;
        command
            .args(["--provider-ca", &front.authority])
            .env("BILLING_PROVIDER_KEY", "sk_test_hidden")
            .env("HTTPS_PROXY", format!("http://ana:{password}@{proxy}"))
            .env("NO_PROXY", "other.invalid");
        let mut worker = start_in(&folder, "worker", command)?;
        worker.expect_exit(code, &[text, &proxy]).await?;
        let printed = worker.printed();
        ensure!(
            !printed.contains("hidden") && !printed.contains(CREDENTIALS),
            "{printed}"
        );
        assert_eq!(provider.charged().await?, charged);
    }
    cluster.stop().await
}
