//! `billingctl` says so when an endpoint is the port of the web UI or of a worker's HTTP API.

use std::path::Path;

use anyhow::Result;
use billing_testkit::harness::{TIMEOUT, free_ports, wait_until};
use tokio::net::TcpStream;

use crate::common::{command, run_in, start_in};
use crate::dev::Dev;

/// Creates the certificates in `tls`. The node's is also valid for 127.0.0.1.
fn create_certificates(folder: &Path) -> Result<()> {
    let line = "billingctl cluster init-tls --dir tls --node 1=127.0.0.1";
    run_in(folder, line)?.expect(0, &[])?;
    Ok(())
}

/// Tries each way in which billingctl connects, with and without TLS.
fn expect_http_port(folder: &Path, address: &str) -> Result<()> {
    for flags in ["", "--cacert tls/ca.crt"] {
        for words in ["invoice list", "cluster status", "doctor"] {
            let line = format!("billingctl --endpoints {address} {flags} {words}");
            run_in(folder, &line)?.expect(2, &["this is an HTTP port", "next: name a node's"])?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_plain_http_port_is_named_as_such() -> Result<()> {
    let folder = tempfile::tempdir()?;
    create_certificates(folder.path())?;
    let dev = Dev::start(folder.path(), command("billingctl dev")?).await?;
    for port in ["api", "nodes/0/web_ui"] {
        expect_http_port(folder.path(), &dev.address(port)?)?;
    }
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
