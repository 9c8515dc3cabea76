//! `billingctl` says so when an endpoint is the port of a worker's HTTP API.

use anyhow::Result;
use billing_testkit::harness::dev::Dev;
use billing_testkit::harness::steps::command;

use crate::shared::http_port::{create_certificates, expect_http_port};

#[tokio::test]
async fn the_port_of_a_workers_api_is_named_as_an_http_port() -> Result<()> {
    let folder = tempfile::tempdir()?;
    create_certificates(folder.path())?;
    let dev = Dev::start(folder.path(), command("billingctl dev")?).await?;
    expect_http_port(folder.path(), &dev.address("api")?)?;
    dev.stop().await
}
