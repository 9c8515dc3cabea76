//! A month at each kind of provider, and an outage. Only a customer who does not pay may need a
//! person. `month.py` plays the run, and judges it by the provider's books.

use std::time::Duration;

use anyhow::Result;
use billing_testkit::by_size;
use billing_testkit::harness::binary;
use billing_testkit::harness::steps::{python_with_client, start_cluster, start_in};

use super::HERE;

/// Longer than the patience of `month.py`, which names the invoices that are left.
const RUN_TIME_MAX: Duration = Duration::from_secs(600);

async fn check(run: &str, invoices: usize) -> Result<()> {
    let Some(mut python) = python_with_client() else {
        return Ok(());
    };
    let (folder, mut cluster) = start_cluster(1, &[]).await?;
    python
        .arg(format!("{HERE}/month.py"))
        .args([run, &invoices.to_string()])
        .env("no_proxy", "127.0.0.1")
        .env("BILLINGCTL", binary("billingctl")?)
        .env("BILLINGCTL_ENDPOINTS", cluster.endpoints().join(","));
    let mut month = start_in(folder.path(), "month", python)?;
    month.ended(RUN_TIME_MAX).await?;
    month.expect_exit(0, &["the books agree"]).await?;
    cluster.stop().await
}

async fn check_month(run: &str) -> Result<()> {
    check(run, by_size(100, 1_000)).await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn cards_with_keys() -> Result<()> {
    check_month("cards-with-keys").await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn cards_without_keys() -> Result<()> {
    check_month("cards-without-keys").await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn debits_that_are_looked_up() -> Result<()> {
    check_month("debits-by-look-up").await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn debits_with_repeated_and_disordered_webhooks() -> Result<()> {
    check_month("debits-by-webhook").await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn debits_with_keys() -> Result<()> {
    check_month("debits-with-keys").await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn an_outage_pauses_a_run_of_200_invoices_and_needs_no_person() -> Result<()> {
    check("outage", 200).await
}
