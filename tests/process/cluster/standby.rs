//! A standby with real processes: the cluster does not wait for it, it catches up by itself, and a
//! surviving node becomes the cluster with all that it has. `first_start/standby.rs` tests the
//! package's scripts.

use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use billing_testkit::harness::steps::{
    back_up, billingctl, command, run_in, start_cluster, start_in,
};
use billing_testkit::harness::{
    Cluster, ClusterOptions, Finished, Signal, TIMEOUT, faketime, free_ports, invoice, invoices,
    run, wait_until,
};

const EXIT_DAMAGED: i32 = 4;
const EXIT_CONTRADICTED: i32 = 7;

async fn add_standby(cluster: &mut Cluster) -> Result<usize> {
    let standby = cluster.join(None, &["--standby"])?;
    cluster.wait_until_caught_up(standby).await?;
    Ok(standby)
}

/// Waits until node 1, the leader, gives its only standby a lag that `holds`.
async fn wait_for_lag(cluster: &Cluster, holds: impl Fn(Duration) -> bool) -> Result<()> {
    wait_until("the standby's lag", TIMEOUT, async || {
        let answer = cluster.client.replication_of(&cluster.endpoint(1)).await?;
        let lag = answer.standbys.first().map(|standby| standby.lag_ms);
        Ok(lag.is_some_and(|ms| holds(Duration::from_millis(ms))))
    })
    .await
}

/// Runs `billingd restore --alone` for a stopped node, from its folder into `new/node-ID`.
fn restore_alone(lost: &Cluster, id: usize, more: &str) -> Result<Finished> {
    let addresses = addresses(lost, id);
    let folders = format!("--old-data-dir node-{id} --data-dir new/node-{id}");
    let line = format!("billingd restore --alone {folders} {addresses} {more}");
    run_in(lost.folder(), &line)
}

fn addresses(cluster: &Cluster, id: usize) -> String {
    let listen = cluster.endpoint(id);
    format!("--node-id {id} --listen {listen} --raft-listen 127.0.0.1:0")
}

#[tokio::test]
#[ignore = "long"]
async fn a_single_voter_goes_on_without_its_standby_which_catches_up_by_itself() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &["--snapshot-every", "100"]).await?;
    let standby = add_standby(&mut cluster).await?;
    wait_for_lag(&cluster, |lag| lag < Duration::from_secs(1)).await?;
    billingctl(&cluster, "doctor", 0, &["standby  node 2 is"]).await?;
    let promote = "cluster promote 2 --allow-even";
    billingctl(&cluster, promote, 1, &["it is a standby"]).await?;

    // The cluster is idle, so the standby lacks no entry.
    cluster.node(standby)?.signal(Signal::STOP)?;
    wait_for_lag(&cluster, |lag| lag > Duration::from_secs(3)).await?;
    cluster.kill(standby)?;
    for number in 0..300 {
        let id = format!("inv-{number}");
        cluster.submit([invoice(id, "cus-1", 100)]).await?;
    }
    ensure!(cluster.view(1).await?.snapshot_index > 0);
    billingctl(&cluster, "doctor", 0, &["WARN  reach"]).await?;

    cluster.join(Some(standby), &["--standby"])?;
    cluster.wait_until_caught_up(standby).await?;
    wait_for_lag(&cluster, |lag| lag < Duration::from_secs(1)).await?;
    cluster.stop().await
}

#[tokio::test]
#[ignore = "needs libfaketime"]
async fn a_restore_refuses_a_clock_that_is_behind_its_backup_or_its_old_folder() -> Result<()> {
    let library = faketime();
    let is_present = billing_testkit::require("libfaketime", library.is_some());
    let (true, Some(library)) = (is_present, library) else {
        return Ok(());
    };
    let (folder, mut lost) = start_cluster(3, &[]).await?;
    back_up(&lost).await?;
    lost.wait_until_caught_up(1).await?;
    lost.stop().await?;
    for source in ["backup", "--old-data-dir node-1"] {
        let node = addresses(&lost, 1);
        let mut restore = command(&format!(
            "billingd restore --alone {source} --data-dir new/node-1 {node}"
        ))?;
        restore
            .current_dir(&folder)
            .env("LD_PRELOAD", &library)
            .env("FAKETIME", "-1h")
            .env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
        run(&mut restore)?.expect(2, &["later than this machine's clock"])?;
    }
    restore_alone(&lost, 1, "")?.expect(0, &["node 1 of 1"])?;
    Ok(())
}

#[test]
fn a_standby_neither_bootstraps_nor_asks_for_a_vote() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let node = "--standby --node-id 9 --data-dir data";
    for (line, words) in [
        ("--bootstrap", "bootstraps no cluster"),
        ("join --cluster 127.0.0.1:1 --voter", "gets no vote"),
        ("join --cluster 127.0.0.1:1 --replaces 1", "gets no vote"),
    ] {
        run_in(&folder, &format!("billingd {line} {node}"))?.expect(2, &[words])?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_single_node_takes_its_new_address_into_the_cluster_with_its_standby() -> Result<()> {
    let (folder, mut old) = start_cluster(1, &[]).await?;
    old.stop().await?;
    let mut options = ClusterOptions::new(folder.path());
    options.nodes = 1;
    options.ports = free_ports(2)?;
    let mut moved = Cluster::start(options).await?;
    let standby = add_standby(&mut moved).await?;
    let known = moved.view(standby).await?.members;
    assert_eq!(known[0].client_address, moved.endpoint(1));
    moved.stop().await
}

#[tokio::test]
async fn only_the_newest_survivor_of_a_lost_cluster_is_restored() -> Result<()> {
    let (folder, mut lost) = start_cluster(3, &[]).await?;
    let standby = add_standby(&mut lost).await?;
    back_up(&lost).await?;
    // A killed node may lack its commit position, and then knows no ledger after its restart. So
    // the node ends cleanly, and `kill` only frees its place.
    lost.node(standby)?.terminate(&[]).await?;
    lost.kill(standby)?;
    let refused = |lost: &Cluster, id, more, words| {
        restore_alone(lost, id, more)?.expect(EXIT_CONTRADICTED, &[words])?;
        ensure!(!folder.path().join("new").exists(), "a folder was made");
        Ok(())
    };
    lost.submit(invoices(40)).await?;
    refused(&lost, standby, "--even-if-older", "in a running cluster")?;
    for voter in 1..=3 {
        lost.wait_until_caught_up(voter).await?;
    }

    lost.kill(2)?;
    lost.kill(3)?;
    wait_until("node 1 has no majority", TIMEOUT, async || {
        Ok(!lost.view(1).await?.not_ready.is_empty())
    })
    .await?;
    billingctl(&lost, "doctor", 1, &["if those machines are gone for good"]).await?;
    refused(&lost, 2, "", "2 of 3 voters are left")?;
    refused(&lost, standby, "", "has newer log entries")?;
    lost.kill(1)?;
    refused(&lost, 1, "backup", "newer data than the backup")?;

    lost.join(Some(standby), &["--standby"])?;
    lost.node(standby)?.wait_for_words(" started ").await?;
    let words = [
        "could not ask node 2",
        "node 4 at",
        "still runs",
        "node 1 of 1",
    ];
    restore_alone(&lost, 1, "")?.expect(0, &words)?;
    let line = format!("billingd --data-dir new/node-1 {}", addresses(&lost, 1));
    let mut node = start_in(&folder, "restored", command(&line)?)?;
    node.wait_for_words("serving=true").await?;
    let words = ["ledger local has 2 clusters", "charges are not allowed"];
    billingctl(&lost, "doctor", 1, &words).await?;
    assert_eq!(lost.view(1).await?.invoices[0].count, 40);
    lost.kill(standby)?;
    let again = restore_alone(&lost, standby, "--even-if-older")?;
    again.expect(EXIT_CONTRADICTED, &["node 1 at", "in a running cluster"])?;
    Ok(())
}

/// A leader without a majority has entries that it cannot apply. A follower has such entries too,
/// for a moment after each commit.
#[tokio::test]
#[ignore = "long"]
async fn a_restore_keeps_the_entries_that_the_survivor_has_not_applied() -> Result<()> {
    let flags = ["--election-timeout-max", "5s"];
    let (folder, mut lost) = start_cluster(3, &flags).await?;
    lost.submit(invoices(3)).await?;
    let leader = lost.wait_for_leader().await?;
    billingctl(&lost, "cluster snapshot", 0, &[]).await?;
    for follower in (1..=3).filter(|id| *id != leader) {
        lost.kill(follower)?;
    }
    let endpoint = lost.endpoint(leader);
    let pause = "cluster pause-charges --reason unapplied --timeout 1s";
    let pause = format!("billingctl --endpoints {endpoint} {pause}");
    // On a busy machine, the command may time out before it has reached the leader.
    wait_until("the leader has an unapplied entry", TIMEOUT, async || {
        let unanswered = run_in(&folder, &pause)?;
        ensure!(unanswered.code != Some(0), "{unanswered:?}");
        let view = lost.view(leader).await?;
        ensure!(view.paused_providers.is_empty());
        Ok(view.last_log_index > view.applied_index)
    })
    .await?;
    lost.kill(leader)?;

    restore_alone(&lost, leader, "")?.expect(0, &[])?;
    let addresses = addresses(&lost, leader);
    let line = format!("billingd --data-dir new/node-{leader} {addresses}");
    let mut node = start_in(&folder, "restored", command(&line)?)?;
    node.wait_for_words("serving=true").await?;
    let status = lost.client.status_of(&endpoint).await?;
    assert_eq!(status.paused_providers, ["*"]);
    assert_eq!(status.invoices[0].count, 3);
    Ok(())
}

/// The ledger archives its audit records beyond 50,000: some before the survivor's snapshot, and
/// some in the log after it.
#[tokio::test]
#[ignore = "long"]
async fn a_restore_has_the_whole_archive_or_is_refused() -> Result<()> {
    let (folder, mut lost) = start_cluster(1, &[]).await?;
    let standby = add_standby(&mut lost).await?;
    lost.submit(invoices(55_000).take(52_000)).await?;
    lost.wait_until_caught_up(standby).await?;
    billingctl(&lost, "cluster snapshot", 0, &[]).await?;
    lost.submit(invoices(55_000).skip(52_000)).await?;
    lost.wait_until_caught_up(standby).await?;
    let view = lost.view(standby).await?;
    ensure!(view.snapshot_index < view.applied_index, "{view:?}");
    lost.kill(1)?;
    lost.kill(standby)?;

    restore_alone(&lost, standby, "")?.expect(0, &[])?;
    let line = format!("billingd --data-dir new/node-2 {}", addresses(&lost, 2));
    let mut node = start_in(&folder, "restored", command(&line)?)?;
    node.wait_for_words("serving=true").await?;
    billingctl(&lost, "audit verify -o json", 0, &[r#""first_index": 1,"#]).await?;
    node.kill()?;

    fs::remove_dir_all(folder.path().join("new"))?;
    fs::write(lost.data(standby).join("archive"), "no archive")?;
    restore_alone(&lost, standby, "")?.expect(EXIT_DAMAGED, &["data is incomplete"])?;
    Ok(())
}
