//! `billingctl` says so when an endpoint is the port of the web UI.

use anyhow::Result;
use billing_testkit::harness::dev::Dev;
use billing_testkit::harness::steps::{command, run_in, start_in};
use billing_testkit::harness::{TIMEOUT, free_ports, wait_until};
use tokio::net::TcpStream;

use crate::shared::http_port::{create_certificates, expect_http_port};

#[tokio::test]
async fn a_plain_http_port_is_named_as_such() -> Result<()> {
    let folder = tempfile::tempdir()?;
    create_certificates(folder.path())?;
    let dev = Dev::start(folder.path(), command("billingctl dev --nodes-only")?).await?;
    expect_http_port(folder.path(), &dev.address("nodes/0/web_ui")?)?;
    let node = dev.address("nodes/0/clients")?;
    let line = format!("billingctl --endpoints {node} --cacert tls/ca.crt invoice list");
    run_in(&folder, &line)?.expect(2, &["the node does not speak TLS"])?;
    dev.stop().await
}

#[tokio::test]
async fn an_http_port_with_tls_is_named_as_such() -> Result<()> {
    let folder = tempfile::tempdir()?;
    create_certificates(folder.path())?;
    let ports = free_ports(3)?;
    let line = format!(
        "billingd --node-id 1 --data-dir data --bootstrap --ledger-id demo \
         --peers 1=127.0.0.1:{}/127.0.0.1:{} --http-listen 127.0.0.1:{} \
         --cacert tls/ca.crt --cert tls/node-1.crt --key tls/node-1.key",
        ports[0], ports[1], ports[2]
    );
    let mut node = start_in(&folder, "node", command(&line)?)?;
    let address = format!("127.0.0.1:{}", ports[2]);
    let listens = async || Ok(TcpStream::connect(&address).await.is_ok());
    wait_until("the node serves HTTP", TIMEOUT, listens).await?;
    expect_http_port(folder.path(), &address)?;
    node.kill()
}
