//! `billingctl doctor` on real clusters that answer, but need an operator.

use anyhow::Result;
use billing_testkit::harness::{Cluster, ClusterOptions, Provider, TIMEOUT, invoices, wait_until};

use crate::common::one_node;

/// Waits until `doctor` prints `line`, however wide its columns are.
async fn check(cluster: &Cluster, line: &str) -> Result<()> {
    wait_until(line, TIMEOUT, async || {
        let printed = cluster.billingctl(&["doctor"]).await?.stdout;
        let words: Vec<&str> = printed.split_whitespace().collect();
        Ok(words.join(" ").contains(line))
    })
    .await
}

#[tokio::test]
async fn only_voters_that_work_count_as_votes() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = Cluster::start(ClusterOptions::new(folder.path())).await?;
    check(&cluster, "ok votes 3 voters, 1 may fail").await?;
    cluster.kill(3)?;
    check(
        &cluster,
        "WARN votes 2 of 3 voters work, no further one may fail",
    )
    .await?;
    // A leader without followers would report itself as leading until it notices their absence.
    let leader = cluster.wait_for_leader().await?;
    cluster.kill(leader)?;
    check(&cluster, "FAIL votes 1 of 3 voters work").await
}

#[tokio::test]
async fn a_restored_cluster_says_that_it_grants_no_lease_yet() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut lost = Cluster::start(one_node(folder.path().join("lost"))).await?;
    let backup = folder.path().join("backup").display().to_string();
    let back_up = ["cluster", "backup", "--out", &backup];
    lost.billingctl(&back_up).await?.expect(0, &[])?;
    lost.stop().await?;

    let peers = lost.peers();
    let node = format!("--node=1={}/node-1", folder.path().display());
    let restore = ["cluster", "restore", &backup, "--peers", &peers, &node];
    lost.billingctl(&restore).await?.expect(0, &[])?;
    let mut options = one_node(folder.path());
    options.ports = lost.ports();
    let mut cluster = Cluster::start(options).await?;
    check(&cluster, "WARN leases no lease is granted for another").await?;
    cluster.stop().await
}

#[tokio::test]
async fn an_invoice_that_failed_before_a_bank_saw_it_is_named() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = Cluster::start(one_node(folder.path())).await?;
    let provider = Provider::start(folder.path(), &[]).await?;
    let mut bills: Vec<_> = invoices(3).collect();
    bills[1].amount_minor = 100_000_000_000;
    cluster.submit(bills).await?;
    let flags = [
        "--until-empty",
        "--payment-method",
        "pm_card_visa_chargeDeclinedStolenCard",
    ];
    let mut worker = provider.worker("worker", &cluster.endpoints(), &flags)?;
    worker.expect_exit(0, &["declined=3"]).await?;
    check(
        &cluster,
        "WARN failed 1 invoice FAILED without a bank's decline: inv-1 (amount_",
    )
    .await?;
    cluster
        .client
        .cancel_invoice("inv-1", "wrong amount")
        .await?;
    check(&cluster, "ok failed 2 FAILED after a decline").await?;

    // The earlier decline does not hide a refund.
    let client = &cluster.client;
    client.mark_invoice_paid("inv-2", "transfer").await?;
    client
        .strike_payment("inv-2", "transfer", "refunded")
        .await?;
    check(&cluster, "inv-2 (its payment was struck)").await?;
    cluster.stop().await
}
