//! Runs the Rust client's examples. `charge/own_charge/` runs `charge_once`.

use std::process::Command;

use anyhow::{Result, ensure};
use billing_client::Client;
use billing_client::v1::{GetInvoiceResponse, InvoiceStatus, ListInvoicesRequest};
use billing_testkit::harness::steps::{start_cluster, start_in};
use billing_testkit::harness::{Cluster, Process, binary};
use futures::TryStreamExt;

fn start_example(name: &str, cluster: &Cluster) -> Result<Process> {
    let mut command = Command::new(binary(&format!("examples/{name}"))?);
    command.arg(cluster.endpoint(1));
    start_in(cluster.folder(), name, command)
}

/// Runs an example to its end, which must print `words`. Returns all that it has printed.
async fn run_example(name: &str, cluster: &Cluster, words: &str) -> Result<String> {
    let mut example = start_example(name, cluster)?;
    example.expect_exit(0, &[words]).await?;
    Ok(example.printed())
}

/// The invoices of the customer that the examples charge.
async fn invoices(client: &Client) -> Result<Vec<GetInvoiceResponse>> {
    let request = ListInvoicesRequest {
        customer_id: "cus-1".to_owned(),
        ..Default::default()
    };
    Ok(client.invoices(request).try_collect().await?)
}

#[tokio::test]
async fn every_example_does_what_it_says() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    let client = cluster.client.clone();

    let mut watch = start_example("watch", &cluster)?;
    watch.wait_for_words("watching from index").await?;

    run_example("lease", &cluster, "done\n").await?;
    watch
        .wait_for_words(
            "report-2026-12: acquired by lease-example\nreport-2026-12: released by lease-example",
        )
        .await?;
    let lease = client.get_lease("report-2026-12", false).await?;
    ensure!(lease.is_none(), "{lease:?}");

    run_example("submit", &cluster, "19 new, 0 known\nsubmit-01: ").await?;
    run_example("submit", &cluster, "0 new, 19 known").await?;
    let submitted = invoices(&client).await?;
    let pending = |invoice: &GetInvoiceResponse| invoice.status() == InvoiceStatus::Pending;
    ensure!(
        submitted.len() == 19 && submitted.iter().all(pending),
        "{submitted:?}"
    );

    let printed = run_example("claim_loop", &cluster, "").await?;
    ensure!(printed.matches(": charged").count() == 19, "{printed}");
    let charged = client.get_invoice("submit-20", false).await?;
    ensure!(
        charged.charge_references == ["1900-EUR-local.1.submit-20"],
        "{charged:?}"
    );
    let paid_once = |invoice: &GetInvoiceResponse| {
        invoice.status() == InvoiceStatus::Paid
            && invoice.attempts == 1
            && invoice.charge_references.len() == 1
            && invoice.lease.is_none()
    };
    let charged = invoices(&client).await?;
    ensure!(
        charged.len() == 19 && charged.iter().all(paid_once),
        "{charged:?}"
    );
    cluster.stop().await
}
