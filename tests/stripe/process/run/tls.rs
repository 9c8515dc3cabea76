//! Workers with certificates.

use std::process::Command;

use anyhow::Result;
use billing_testkit::harness::{Cluster, Process, Provider, TIMEOUT, invoices, run, wait_until};

use crate::shared::tls::{RELOADED, Site};

/// Starts a worker with the certificate `name`.
fn start_worker(
    site: &Site,
    name: &str,
    cluster: &Cluster,
    provider: &Provider,
) -> Result<Process> {
    let [cacert, cert, key] = site.files(name);
    let flags = ["--cacert", &cacert, "--cert", &cert, "--key", &key];
    provider.worker(name, &cluster.endpoints(), &flags)
}

#[tokio::test]
#[ignore = "long"]
async fn charges_continue_while_the_authority_is_replaced_without_a_restart() -> Result<()> {
    let site = Site::new()?;
    let mut cluster = site.start(site.options("data", 3)).await?;
    let provider = Provider::start(&site.path("provider"), &[]).await?;
    let mut worker = start_worker(&site, "worker", &cluster, &provider)?;
    cluster.submit(invoices(5)).await?;
    provider.wait_for_charges(5).await?;
    site.create_certificates("new")?;
    let steps = [
        "cat new/ca.crt >> tls/ca.crt",
        "mv new/node-* new/ana.* new/worker.* tls",
        "mv new/ca.crt tls",
    ];
    for (done, step) in (1..).zip(steps) {
        cluster.submit(invoices(5 + 5 * done)).await?;
        run(Command::new("sh").args(["-ec", step]).current_dir(&site.0))?.expect(0, &[])?;
        wait_until("all have reloaded", TIMEOUT, async || {
            let mut printed = worker.printed();
            for id in 1..=3 {
                printed += &cluster.node(id)?.printed();
            }
            // Either end may be the first to close a connection of the old authority.
            let closed = printed.contains("closing a connection");
            Ok(printed.matches(RELOADED).count() >= 4 * done && closed == (done == steps.len()))
        })
        .await?;
        cluster.client = site.operator(cluster.endpoints())?.build()?;
    }
    cluster.submit(invoices(25)).await?;
    provider.wait_for_charges(25).await?;
    worker.stop(TIMEOUT).await?;
    provider.expect_paid(&cluster.client, 25).await
}

#[tokio::test]
#[ignore = "long"]
async fn a_worker_without_its_roles_is_refused_and_charges_nothing() -> Result<()> {
    let site = Site::new()?;
    let cluster = site.start(site.options("data", 1)).await?;
    cluster.submit(invoices(1)).await?;
    let provider = Provider::start(&site.path("provider"), &[]).await?;
    for (role, missing) in [("reader", "role worker"), ("worker", "role gate")] {
        let issue = format!("--dir tls --name {role} --roles {role} --renew => 0");
        site.check("billingctl cluster issue-cert", &issue)?;
        let mut worker = start_worker(&site, role, &cluster, &provider)?;
        worker.expect_exit(1, &["refused", missing]).await?;
    }
    assert_eq!(provider.charged().await?, 0);
    Ok(())
}
