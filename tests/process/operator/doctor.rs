//! `billingctl doctor` on real clusters that answer, but need an operator.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use anyhow::Result;
use billing_testkit::harness::invoices;
use billing_testkit::harness::steps::{back_up, restore, start_cluster, wait_for_doctor};

use crate::office::{Office, declined_for_good};

#[tokio::test]
#[ignore = "long"]
async fn only_voters_that_work_count_as_votes() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(3, &[]).await?;
    wait_for_doctor(&cluster, "ok votes 3 voters, 1 may fail").await?;
    cluster.kill(3)?;
    wait_for_doctor(
        &cluster,
        "WARN votes 2 of 3 voters work, no further one may fail",
    )
    .await?;
    // A leader without followers would report itself as leading until it notices their absence.
    let leader = cluster.wait_for_leader().await?;
    cluster.kill(leader)?;
    wait_for_doctor(&cluster, "FAIL votes 1 of 3 voters work").await
}

#[tokio::test]
async fn a_restored_cluster_says_that_it_grants_no_lease_yet() -> Result<()> {
    let (_folder, mut lost) = start_cluster(1, &[]).await?;
    back_up(&lost).await?;
    lost.stop().await?;
    let mut cluster = restore(&lost, "restored").await?;
    wait_for_doctor(&cluster, "WARN leases no lease is granted for another").await?;
    cluster.stop().await
}

#[tokio::test]
#[ignore = "long"]
async fn failed_invoices_are_named_with_their_own_step() -> Result<()> {
    let mut test = Office::start().await?;
    let cluster = &test.cluster;
    let mut bills: Vec<_> = invoices(3).collect();
    bills[1].amount_minor = 100_000_000_000;
    cluster.submit(bills).await?;
    test.charge_all(&[("cus-1", declined_for_good("stolen_card"))])
        .await?;
    wait_for_doctor(cluster, "WARN failed 3 invoices, 1,000,000,020.02 EUR open").await?;
    cluster
        .client
        .cancel_invoice("inv-1", "wrong amount")
        .await?;
    wait_for_doctor(cluster, "WARN failed 2 invoices, 20.02 EUR open").await?;

    // The earlier decline does not hide a refund.
    let client = &cluster.client;
    client.mark_invoice_paid("inv-2", "transfer").await?;
    client
        .strike_payment("inv-2", "transfer", "refunded")
        .await?;
    wait_for_doctor(cluster, "WARN money_returned 1 invoice, 10.02 EUR open").await?;
    wait_for_doctor(cluster, "inv-2: first look at your provider").await?;
    test.cluster.stop().await
}

#[tokio::test]
#[ignore = "long"]
async fn damage_to_the_log_is_found_while_the_nodes_run() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(3, &[]).await?;
    cluster.submit(invoices(10)).await?;
    let damage = |path: PathBuf| -> Result<()> {
        let file = fs::File::options().write(true).open(path)?;
        Ok(file.write_all_at(b"damage", 30)?)
    };
    for id in 1..=3 {
        damage(cluster.data(id).join("identity"))?;
        wait_for_doctor(&cluster, &format!("node {id} has repaired damage")).await?;
        cluster.kill(id)?;
        cluster.start_node(id)?;
        cluster.wait_until_caught_up(id).await?;
    }
    damage(cluster.data(2).join("log/db"))?;
    wait_for_doctor(&cluster, "FAIL damage node 2 has a damaged file").await?;
    wait_for_doctor(&cluster, "the log of node 2 is damaged: do not restart").await?;
    // The `doctor` of version 0.3 fails only if both are set.
    let answer = cluster.client.damage_of(&cluster.endpoint(2)).await?;
    assert!(answer.repairing && !answer.obstacle.is_empty());
    cluster.all_running()
}
