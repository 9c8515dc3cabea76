//! Runs against the sandbox as the manual describes them.

use anyhow::Result;
use billing_testkit::harness::{Cluster, Provider, invoice};

use crate::common::one_node;

#[tokio::test]
async fn a_rehearsal_charges_payers_with_real_ids_and_not_one_with_a_typing_error() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = Cluster::start(one_node(folder.path().join("cluster"))).await?;
    let customers = ["ana", "ben", "cleo"];
    cluster
        .submit(customers.map(|name| invoice(format!("inv-{name}"), name, 1_500)))
        .await?;
    let payers = folder.path().join("payers.csv");
    std::fs::write(
        &payers,
        "customer_id,provider_customer,payment_method\n\
         ana,cus_NffrFeUfNV2Hib,pm_1MqLiJLkdIwHu7ixUEgbFdYF\n\
         ben,cus_NeZwdNtLEOXuvB,\n\
         cleo,cus_NeZw,\n",
    )?;
    let provider = Provider::start(folder.path(), &["--stripe-limits"]).await?;
    let payers = payers.display().to_string();
    let flags = [
        "--payers",
        &payers,
        "--rate=25",
        "--until-empty",
        "--patience=5s",
    ];
    let mut worker = provider.worker("worker", &cluster.endpoints(), &flags)?;
    worker
        .expect_exit(0, &["charged=2", "knows no customer cus_NeZw"])
        .await?;
    assert_eq!(provider.charged().await?, 2);
    cluster.stop().await
}

#[tokio::test]
async fn a_worker_below_its_limit_says_that_it_waits_or_ends_with_until_empty() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = Cluster::start(one_node(folder.path().join("cluster"))).await?;
    cluster.submit([invoice("inv-1", "ana", 1_500)]).await?;
    let provider = Provider::start(folder.path(), &[]).await?;
    let endpoints = cluster.endpoints();
    let mut waiting = provider.worker("waiting", &endpoints, &["--limit", "2"])?;
    waiting
        .wait_for_words("no invoice is due after 1 of --limit 2")
        .await?;
    let mut ending = provider.worker("ending", &endpoints, &["--limit", "1", "--until-empty"])?;
    ending.expect_exit(0, &["charged=0"]).await?;
    cluster.submit([invoice("inv-2", "ana", 1_500)]).await?;
    waiting.expect_exit(0, &["charged=2"]).await?;
    cluster.stop().await
}
