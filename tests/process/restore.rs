//! Disaster recovery with real processes: all nodes and their disks are lost during a charge run,
//! and the cluster is restored from a backup that is older than the last charges. The provider's
//! books show the charges.

use std::{fs, path::Path, process::Command, time::Duration};

use anyhow::{Context, Result, ensure};
use billing_client::{AcquireOptions, Client, Failure, Rejection};
use billing_testkit::harness::{
    Cluster, ClusterOptions, Finished, Provider, TIMEOUT, binary, invoices, run, wait_for,
};

const INVOICES: usize = 60;
/// The ledger's longest TTL, which is also the workers' TTL. A restored cluster grants no lease for
/// this time.
const TTL: Duration = Duration::from_secs(2);
const WORKER_FLAGS: [&str; 3] = ["--session-ttl", "2s", "--until-empty"];
/// The restore id of nodes that are restored one by one.
const RESTORE_ID: &str = "00000000000000f1";
/// Longer than the leader lease and an election timeout together.
const ELECTED_WITHIN: Duration = Duration::from_secs(3);

fn billingctl(arguments: &[&str]) -> Result<Finished> {
    run(Command::new(binary("billingctl")?).args(arguments))
}

/// Starts a cluster of three nodes in the folder `first`, with `count` invoices.
async fn start_cluster(folder: &Path, count: usize) -> Result<Cluster> {
    let mut options = ClusterOptions::new(folder.join("first"));
    options.founding_flags = vec!["--ttl-max".to_owned(), "2s".to_owned()];
    let mut cluster = Cluster::start(options).await?;
    submit_to_all_nodes(&mut cluster, count).await?;
    Ok(cluster)
}

/// Submits `count` invoices and waits until every node has them, because a follower may serve the
/// next backup or snapshot.
async fn submit_to_all_nodes(cluster: &mut Cluster, count: usize) -> Result<()> {
    cluster.submit(invoices(count)).await?;
    for node in 1..=3 {
        cluster.wait_until_caught_up(node).await?;
    }
    Ok(())
}

/// Writes a backup to `file`, and returns its path.
async fn back_up(cluster: &Cluster, file: &Path) -> Result<String> {
    let file = file.display().to_string();
    let backup = ["cluster", "backup", "--out", &file];
    cluster.billingctl(&backup).await?.expect(0, &[])?;
    Ok(file)
}

/// Runs `billingd restore` for one node.
fn restore_node(
    node: usize,
    backup: &str,
    peers: &str,
    data: &Path,
    flags: &[&str],
) -> Result<Finished> {
    let mut command = Command::new(binary("billingd")?);
    command
        .args(["restore", backup, "--node-id", &node.to_string()])
        .args(["--peers", peers, "--data-dir"])
        .arg(data)
        .args(flags);
    run(&mut command)
}

/// Kills all nodes and deletes their data.
fn destroy(cluster: &mut Cluster) -> Result<()> {
    for node in 1..=3 {
        cluster.kill(node)?;
        fs::remove_dir_all(cluster.data(node))?;
    }
    Ok(())
}

/// The options of a cluster at the addresses of a lost one, with a new folder.
fn in_place_of(lost: &Cluster, folder: &Path) -> Result<ClusterOptions> {
    fs::create_dir_all(folder)?;
    let mut options = ClusterOptions::new(folder);
    options.ports = lost.ports();
    Ok(options)
}

/// Restores `backup` to new data folders, starts the nodes, and waits for a leader.
async fn restore_all(lost: &Cluster, backup: &str, folder: &Path) -> Result<Cluster> {
    let options = in_place_of(lost, folder)?;
    let mut command = Command::new(binary("billingctl")?);
    command.args(["cluster", "restore", backup, "--peers", &lost.peers()]);
    for node in 1..=3 {
        // The path ends in `/`, as a shell completes it.
        let data = folder.join(format!("node-{node}/"));
        command.args(["--node", &format!("{node}={}", data.display())]);
    }
    // A new file system has this folder, and the restore must accept it.
    fs::create_dir_all(folder.join("node-1/lost+found"))?;
    run(&mut command)?.expect(0, &[])?;
    Cluster::start(options).await
}

async fn acquire_and_release(client: &Client) -> Result<u64, Failure> {
    let guard = client
        .acquire("probe", "drill", AcquireOptions::default().ttl(TTL))
        .await?;
    let token = guard.token();
    guard.release().await?;
    Ok(token.0)
}

/// Waits until the cluster grants a lease, and returns its token.
async fn next_token(client: &Client) -> Result<u64> {
    let granted = async || match acquire_and_release(client).await {
        Ok(token) => Ok(Some(token)),
        Err(Failure::Rejected(Rejection::GrantsNotYet { in_ms })) => {
            ensure!(in_ms <= TTL.as_millis() as u64, "waits for {in_ms} ms");
            Ok(None)
        }
        // The client repeated its request after a stall, and the TTL had passed by then.
        Err(Failure::Rejected(Rejection::LeaseEnded { .. } | Rejection::SessionEnded { .. })) => {
            Ok(None)
        }
        Err(other) => Err(other.into()),
    };
    wait_for("a lease is granted", TIMEOUT, granted).await
}

/// Checks that no charge can begin before an operator allows charges.
async fn expect_charges_refused(client: &Client) -> Result<()> {
    let mut tried = 0;
    for number in 0..INVOICES {
        let invoice = format!("inv-{number}");
        // An invoice cannot be leased if it was paid or waits for its next attempt.
        let Ok(guard) = client
            .acquire(&invoice, "hasty", AcquireOptions::default().ttl(TTL))
            .await
        else {
            continue;
        };
        let refused = client
            .begin_charge(&invoice, guard.token(), None)
            .await
            .err();
        // A stall has outlasted the lease, and the ledger may refuse for that reason.
        if refused.is_some() && !guard.is_valid() {
            continue;
        }
        ensure!(
            matches!(
                &refused,
                Some(Failure::Rejected(Rejection::ChargesNotAllowed))
            ),
            "{invoice}: {refused:?}"
        );
        guard.release().await?;
        tried += 1;
    }
    ensure!(tried > INVOICES / 2, "only {tried} could be tried");
    Ok(())
}

/// Allows charges as an operator does, with the provider's books as the evidence.
async fn allow_charges(cluster: &Cluster, provider: &Provider) -> Result<()> {
    let charged = provider.charged().await?;
    ensure!(
        !cluster.client.status().await?.charges_allowed,
        "charges were allowed without an operator"
    );
    let evidence = format!("the provider's books show {charged} charges");
    let allow = ["cluster", "allow-charges", "--evidence", &evidence];
    cluster.billingctl(&allow).await?.expect(0, &[])?;
    Ok(())
}

#[tokio::test]
async fn a_cluster_that_lost_every_disk_twice_charges_each_invoice_once() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let provider = Provider::start(folder.path(), &["--delay-ms", "20..80"]).await?;
    let mut cluster = start_cluster(folder.path(), INVOICES).await?;
    let endpoints = cluster.endpoints();
    // However slow the test is, most invoices are unpaid in the backup, and the two workers of the
    // first cluster leave 20 for the restored ones. They are slow, so that the backup and the loss
    // meet open attempts.
    let limited = [&WORKER_FLAGS[..], &["--limit", "20", "--concurrency", "2"]].concat();
    let mut worker = provider.worker("before-backup", &endpoints, &limited)?;
    provider.wait_for_charges(4).await?;

    let backup = back_up(&cluster, &folder.path().join("ledger.backup")).await?;
    worker.kill()?;
    // The backup does not overwrite a file.
    let again = ["cluster", "backup", "--out", &backup];
    cluster.billingctl(&again).await?.expect(2, &[])?;
    billingctl(&["cluster", "verify", &backup, "-o", "json"])?
        .expect(0, &["\"ledger_id\": \"local\""])?;

    let charged = provider.charged().await?;
    let mut worker = provider.worker("after-backup", &endpoints, &limited)?;
    provider.wait_for_charges(charged + 8).await?;
    // The workers are lost with the site.
    worker.kill()?;
    let mut highest_token = next_token(&cluster.client).await?;
    destroy(&mut cluster)?;
    let lost = cluster;

    // Restores twice from the same backup. Each restored ledger knows nothing of the leases and
    // charges since the backup.
    for name in ["second", "third"] {
        let mut cluster = restore_all(&lost, &backup, &folder.path().join(name)).await?;
        let token = next_token(&cluster.client).await?;
        ensure!(
            token > highest_token,
            "token {token} was granted after {highest_token}"
        );
        expect_charges_refused(&cluster.client).await?;
        allow_charges(&cluster, &provider).await?;
        let charged = provider.charged().await?;
        let mut worker = provider.worker(name, &endpoints, &WORKER_FLAGS)?;
        if name == "second" {
            provider.wait_for_charges(charged + 5).await?;
            worker.kill()?;
            highest_token = next_token(&cluster.client).await?;
            destroy(&mut cluster)?;
            continue;
        }
        worker.expect_exit(0, &[]).await?;
        provider.expect_paid(&cluster.client, INVOICES).await?;
        ensure!(
            cluster.client.status().await?.charge_alarms == 0,
            "a charge raised an alarm"
        );
        cluster.stop().await?;
    }
    Ok(())
}

#[tokio::test]
async fn an_unusable_backup_is_refused_and_no_file_is_changed() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = start_cluster(folder.path(), 20).await?;
    let good = back_up(&cluster, &folder.path().join("good")).await?;
    let snapshot = ["cluster", "snapshot", "-o", "json"];
    let snapshots = cluster.billingctl(&snapshot).await?.expect(0, &[])?;
    ensure!(snapshots.matches("\"index\"").count() == 3, "{snapshots}");
    let (peers, data) = (cluster.peers(), cluster.data(1));
    cluster.stop().await?;

    let bytes = fs::read(&good)?;
    let mut flipped = bytes.clone();
    flipped[bytes.len() / 2] ^= 1;
    let mut newer = bytes.clone();
    // The header's format is the first field of the first message's first field.
    let format = newer
        .windows(2)
        .position(|pair| pair == [8, 1])
        .context("the format")?;
    newer[format + 1] = 9;
    let new = folder.path().join("new");
    let node = format!("1={}", new.display());
    for (name, contents, message) in [
        ("flipped", &flipped[..], "damaged"),
        ("cut", &bytes[..bytes.len() - 3], "cut short"),
        ("newer", &newer[..], "use a newer version"),
        ("foreign", b"#!/bin/sh\nexit 0\n", "not a backup"),
        ("empty", b"", "not a backup"),
    ] {
        let file = folder.path().join(name).display().to_string();
        fs::write(&file, contents)?;
        for refused in [
            billingctl(&["cluster", "verify", &file])?,
            billingctl(&[
                "cluster", "restore", &file, "--peers", &peers, "--node", &node,
            ])?,
            restore_node(1, &file, &peers, &new, &[])?,
        ] {
            let stdout = refused.expect(2, &[message])?;
            ensure!(stdout.is_empty(), "{name}: unexpected output");
        }
        ensure!(!new.exists(), "{name}: a folder was made");
        ensure!(fs::read(&file)? == contents, "{name} was changed");
    }
    // A valid backup does not overwrite an existing node.
    let before = fs::read(data.join("identity"))?;
    restore_node(1, &good, &peers, &data, &[])?.expect(3, &["never overwrites"])?;
    ensure!(fs::read(data.join("identity"))? == before);
    Ok(())
}

#[tokio::test]
async fn nodes_restored_from_different_backups_do_not_form_a_cluster() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = start_cluster(folder.path(), 1).await?;
    let right = back_up(&cluster, &folder.path().join("right")).await?;
    submit_to_all_nodes(&mut cluster, 2).await?;
    let other = back_up(&cluster, &folder.path().join("other")).await?;
    destroy(&mut cluster)?;
    // Nodes 1 and 2 come from one backup, node 3 from the other, all with the same restore id. Node
    // 3 reports the mismatch, and the other two wait for their third node.
    let options = in_place_of(&cluster, &folder.path().join("mixed"))?;
    let (nodes, peers) = (options.folder.clone(), cluster.peers());
    let restore = |node: usize, backup: &str| {
        let node = format!("{node}={}", nodes.join(format!("node-{node}")).display());
        let mut command = Command::new(binary("billingctl")?);
        command
            .args(["cluster", "restore", backup, "--peers", &peers])
            .args(["--restore-id", RESTORE_ID, "--node", &node]);
        run(&mut command)?.expect(0, &[RESTORE_ID])
    };
    for (node, backup) in [(1, &right), (2, &right), (3, &other)] {
        restore(node, backup)?;
    }
    let mut cluster = Cluster::spawn(options)?;
    cluster
        .node(3)?
        .wait_for_words("belongs to cluster")
        .await?;
    tokio::time::sleep(ELECTED_WITHIN).await;
    for node in 1..=3 {
        let status = cluster.view(node).await?;
        ensure!(status.leader_id == 0 && status.term == 1, "{status:?}");
    }
    // The wrong node 3 never joined, so the right one may use its id.
    cluster.kill(3)?;
    fs::remove_dir_all(cluster.data(3))?;
    restore(3, &right)?;
    cluster.start_node(3)?;
    cluster.wait_for_leader().await?;
    next_token(&cluster.client).await?;
    cluster.stop().await
}

#[tokio::test]
async fn restoring_the_first_node_prints_the_restore_id_for_the_others() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = start_cluster(folder.path(), 3).await?;
    let backup = back_up(&cluster, &folder.path().join("ledger.backup")).await?;
    destroy(&mut cluster)?;
    let options = in_place_of(&cluster, &folder.path().join("second"))?;
    let restore = |node: usize, flags: &[&str]| {
        let data = options.folder.join(format!("node-{node}"));
        restore_node(node, &backup, &cluster.peers(), &data, flags)
    };

    let wrong = restore(1, &["--restore-id", "the first one"])?;
    let message = "`the first one` is not a restore id: 16 of 0-9 and a-f";
    wrong.expect(2, &[message])?;
    ensure!(!options.folder.join("node-1").exists(), "a folder was made");

    let first = restore(1, &[])?;
    let id = first
        .stdout
        .lines()
        .find_map(|line| line.strip_prefix("restore id: "))
        .context("an id")?
        .to_owned();
    first.expect(0, &[&format!("with --restore-id {id}")])?;
    for node in 2..=3 {
        let other = restore(node, &["--restore-id", &id])?;
        ensure!(
            other.stderr.is_empty(),
            "unexpected message on standard error"
        );
        other.expect(0, &[&format!("restore id: {id}")])?;
    }
    let mut cluster = Cluster::start(options).await?;
    next_token(&cluster.client).await?;
    cluster.stop().await
}
