//! Own charges while nodes and instances of an application are killed, and the start of a killed
//! node. The ledger must agree with the provider's books.

use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use billing_testkit::harness::own_charges::{
    Fault, OwnChargeLoad, OwnChargeRun, RunOptions, Tally,
};
use billing_testkit::harness::steps::start_cluster;
use billing_testkit::harness::{TIMEOUT, binary, invoices, wait_until};

use crate::shared::random::{NODES, random_below, random_nodes};

#[tokio::test]
async fn own_charges_go_on_after_a_follower_the_leader_and_all_nodes_are_killed() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(NODES, &[]).await?;
    let load = OwnChargeLoad::start(&cluster.client).await?;
    for is_leader in [false, true] {
        let (leader, _) = cluster.wait_for_agreement().await?;
        let killed = if is_leader {
            leader
        } else {
            leader % NODES + 1
        };
        let held = load.hold_reply().await?;
        cluster.kill(killed)?;
        load.wait_for_charges(3).await?;
        drop(held);
        cluster.start_node(killed)?;
    }
    let held = load.hold_reply().await?;
    (1..=NODES).try_for_each(|id| cluster.kill(id))?;
    (1..=NODES).try_for_each(|id| cluster.start_node(id))?;
    load.wait_for_charges(3).await?;
    drop(held);
    load.stop_and_check(&cluster.client).await?;
    cluster.stop().await
}

#[tokio::test]
async fn killed_instances_leave_each_own_charge_paid_once_or_listed() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    let mut load = OwnChargeLoad::start(&cluster.client).await?;
    let taken = load.hold_reply().await?;
    let unsent = load.hold_request().await?;
    let killed = load.kill_instances();
    load.start_instances()?;
    load.wait_for_charges(3).await?;
    let tally = load.stop_and_tally(&cluster.client, killed).await?;
    // A look-up finds the payment. It cannot prove that a dead instance has sent nothing.
    ensure!(!tally.listed.contains(&taken.invoice_id), "{tally:?}");
    ensure!(tally.listed.contains(&unsent.invoice_id), "{tally:?}");
    cluster.stop().await
}

#[tokio::test]
#[ignore = "long"]
async fn own_charges_are_made_once_while_nodes_and_instances_are_killed_at_random() -> Result<()> {
    const ROUNDS: usize = 8;
    // So often that some nodes are killed between a snapshot and the purge of the log.
    let (_folder, mut cluster) = start_cluster(NODES, &["--snapshot-every", "150"]).await?;
    let mut load = OwnChargeLoad::start(&cluster.client).await?;
    let mut killed_instances = 0;
    for round in 0..ROUNDS {
        let held = load.hold_reply().await?;
        // The random pauses put each kill at another moment of the other instances' charges.
        tokio::time::sleep(Duration::from_millis(random_below(400))).await;
        let killed = random_nodes();
        println!(
            "round {round}: kills nodes {killed:?}, holds {}",
            held.invoice_id
        );
        killed.iter().try_for_each(|&id| cluster.kill(id))?;
        if round % 3 == 1 {
            killed_instances += load.kill_instances();
            load.start_instances()?;
        }
        tokio::time::sleep(Duration::from_millis(random_below(600))).await;
        killed.iter().try_for_each(|&id| cluster.start_node(id))?;
        load.wait_for_charges(10).await?;
    }
    cluster.all_running()?;
    let tally = load
        .stop_and_tally(&cluster.client, killed_instances)
        .await?;
    println!("{tally:?}");
    let alarms = cluster.client.status().await?.charge_alarms;
    ensure!(alarms == 0, "a charge raised an alarm");
    cluster.stop().await
}

#[tokio::test]
#[ignore = "long"]
async fn the_rust_example_charges_once_while_its_processes_and_nodes_are_killed() -> Result<()> {
    const INVOICES: usize = 60;
    let example = binary("examples/charge_once")?;
    let (_folder, mut cluster) = start_cluster(NODES, &[]).await?;
    let ids: Vec<String> = (0..INVOICES)
        .map(|number| format!("inv-{number}"))
        .collect();
    let faults = ids
        .iter()
        .step_by(10)
        .map(|id| (id.clone(), Fault::KillCaller));
    let mut run = OwnChargeRun::new(RunOptions {
        application: Box::new(move || Command::new(&example)),
        instances: 3,
        faults: faults.collect(),
        invoices: ids,
    })
    .await?;
    for goal in [15, 30, 45] {
        run.until_payments(&mut cluster, goal).await?;
        let killed = random_nodes();
        println!("kills nodes {killed:?} after {goal} payments");
        killed.iter().try_for_each(|&id| cluster.kill(id))?;
        killed.iter().try_for_each(|&id| cluster.start_node(id))?;
    }
    let paid = Tally {
        paid: INVOICES,
        ..Tally::default()
    };
    assert_eq!(run.settle(&mut cluster).await?, paid);
    assert_eq!(run.injected.len(), INVOICES / 10);
    cluster.stop().await
}

#[tokio::test]
#[ignore = "long"]
async fn few_entries_with_much_work_show_progress_at_a_start_and_then_get_a_snapshot() -> Result<()>
{
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    let mut all = invoices(70_000);
    let first: Vec<_> = all.by_ref().take(45_000).collect();
    cluster.submit(first).await?;
    cluster.kill(1)?;
    cluster.start_node(1)?;
    cluster.node(1)?.wait_for_words("replaying the log").await?;
    cluster.node(1)?.wait_for_words("percent=90").await?;
    ensure!(cluster.view(1).await?.snapshot_index == 0, "not due yet");
    cluster.submit(all).await?;
    wait_until("a snapshot is written", TIMEOUT, async || {
        Ok(cluster.view(1).await?.snapshot_index > 0)
    })
    .await?;
    cluster.stop().await
}
