//! Disaster recovery with real processes: all nodes and their disks are lost during a charge run,
//! and the cluster is restored from a backup that is older than the last charges. The provider's
//! books show the charges.

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use billing_client::v1::{self, ChargeReason};
use billing_client::{AcquireOptions, ChargeOutcome, Client, Failure, Rejection};
use billing_testkit::books::ledger;
use billing_testkit::harness::own_charges::{OwnChargeLoad, load_invoice};
use billing_testkit::harness::steps::{
    back_up, billingctl, restore, run_in, start_cluster as start_nodes,
};
use billing_testkit::harness::{
    Cluster, ClusterOptions, Finished, TIMEOUT, binary, invoices, run, wait_until,
};
use futures::TryStreamExt;

use crate::shared::disaster::{TTL, destroy, next_token, start_cluster, submit_to_all_nodes};

const INVOICES: usize = 60;
/// The restore id of nodes that are restored one by one.
const RESTORE_ID: &str = "00000000000000f1";
/// Longer than the leader lease and an election timeout together.
const ELECTED_WITHIN: Duration = Duration::from_secs(3);

/// Runs `billingd restore ARGUMENTS` for a node of the lost cluster, into its usual data folder.
fn restore_node(lost: &Cluster, id: usize, arguments: &str) -> Result<Finished> {
    let node = format!(
        "--node-id {id} --data-dir node-{id} --peers {}",
        lost.peers()
    );
    run_in(
        lost.folder(),
        &format!("billingd restore {arguments} {node}"),
    )
}

/// Starts the restored nodes in the folder and at the addresses of the lost ones.
fn spawn_in_place_of(lost: &Cluster) -> Result<Cluster> {
    let mut options = ClusterOptions::new(lost.folder());
    options.ports = lost.ports();
    Cluster::spawn(options)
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

/// Backs up in the middle of own charges, charges `more` invoices, and loses all nodes and
/// instances. The backup and the loss each meet a payment that is not reported yet. The backup also
/// meets an attempt whose request is lost, and whose invoice a later attempt pays.
async fn back_up_and_lose(
    cluster: &mut Cluster,
    load: &mut OwnChargeLoad,
    more: usize,
) -> Result<()> {
    load.wait_for_charges(more).await?;
    let open_in_backup = load.hold_reply().await?;
    let lost = load.hold_request().await?;
    let paid_later = lost.invoice_id.clone();
    // A follower may serve the backup.
    for node in 1..=3 {
        cluster.wait_until_caught_up(node).await?;
    }
    billingctl(cluster, "cluster backup --compress --out backup", 0, &[]).await?;
    billingctl(cluster, "cluster verify backup", 0, &["PAID"]).await?;
    drop(open_in_backup);
    lost.lose();
    wait_until("a later attempt pays", TIMEOUT, async || {
        Ok(!load.books().await.amounts(&paid_later).is_empty())
    })
    .await?;
    load.wait_for_charges(more).await?;
    let _open_at_loss = load.hold_reply().await?;
    destroy(cluster)?;
    load.kill_instances();
    Ok(())
}

/// Follows "Before you allow charges" of docs/operate/backup.md. Returns the number of attempts
/// that were open in the backup, because only those may be left for a person.
async fn bring_up_to_date(cluster: &Cluster, load: &mut OwnChargeLoad) -> Result<usize> {
    let client = &cluster.client;
    // Step 1: the instances are dead, and this provider shows each payment at once.
    let books = load.books().await;
    let mut charged = load.invoices();
    charged.retain(|id| !books.amounts(id).is_empty());
    let restored = ledger(client).await?;
    ensure!(
        charged.iter().any(|id| !restored.contains_key(id)),
        "the backup lacks no charge"
    );
    let all = client.invoices(v1::ListInvoicesRequest::default());
    let all: Vec<_> = all.try_collect().await?;
    let open: Vec<String> = all
        .into_iter()
        .filter(|state| state.open_attempt.is_some())
        .filter_map(|state| Some(state.invoice?.invoice_id))
        .collect();
    ensure!(!open.is_empty(), "the backup has no open attempt");

    // Step 2: the application states its invoices.
    for id in load.invoices() {
        let send = |_| async { Ok(ChargeOutcome::not_sent("a restore")) };
        let result = client
            .charge_once(&load_invoice(&id), "restore", send)
            .await?;
        ensure!(result.outcome.is_none(), "{id} has got a permission");
        if !restored.contains_key(&id) {
            assert_eq!(result.state.reason(), ChargeReason::Paused, "{id}");
        }
    }

    // Step 3: the provider's export.
    let today = jiff::Timestamp::now().strftime("%Y-%m-%d").to_string();
    fs::write(cluster.folder().join("export.csv"), books.export(&today))?;
    let resolve = "charge resolve --file export.csv --time-zone UTC --yes";
    billingctl(cluster, resolve, 0, &[]).await?;

    // Step 4: no invoice that will be charged has a payment. An attempt of the backup that has no
    // payment stays open and blocks its invoice, also if a later attempt has paid that.
    charged.retain(|id| !open.contains(id));
    let unpaid = billingctl(cluster, "invoice list --unpaid --limit 0", 0, &[]).await?;
    let mut words = unpaid.split_whitespace();
    ensure!(
        !words.any(|word| charged.iter().any(|id| id == word)),
        "{unpaid}"
    );

    // Step 5.
    billingctl(cluster, "cluster allow-charges --evidence export", 0, &[]).await?;
    load.start_instances()?;
    Ok(open.len())
}

/// Loses and restores the cluster `losses` times, with `more` own charges between any two events.
async fn restore_during_own_charges(losses: usize, more: usize) -> Result<()> {
    let (_folder, mut cluster) = start_cluster(0).await?;
    let mut load = OwnChargeLoad::start(&cluster.client).await?;
    let mut open_in_backup = 0;
    for _ in 0..losses {
        back_up_and_lose(&mut cluster, &mut load, more).await?;
        cluster = restore(&cluster, "restored").await?;
        open_in_backup = bring_up_to_date(&cluster, &mut load).await?;
    }
    load.wait_for_charges(more).await?;
    // The export has settled the attempt whose reply was held.
    let tally = load
        .stop_and_tally(&cluster.client, open_in_backup - 1)
        .await?;
    println!("{tally:?}");
    cluster.stop().await
}

#[tokio::test]
async fn a_restore_by_the_manual_repeats_no_own_charge() -> Result<()> {
    restore_during_own_charges(1, 5).await
}

#[tokio::test]
#[ignore = "long"]
async fn a_restored_cluster_that_is_lost_again_repeats_no_own_charge() -> Result<()> {
    restore_during_own_charges(3, 15).await
}

#[tokio::test]
#[ignore = "long"]
async fn each_restore_of_one_backup_grants_higher_tokens_and_refuses_charges() -> Result<()> {
    let (folder, mut cluster) = start_cluster(INVOICES).await?;
    back_up(&cluster).await?;
    // The backup does not overwrite a file.
    billingctl(&cluster, "cluster backup --out backup", 2, &[]).await?;
    let ours = [r#""ledger_id": "local""#];
    billingctl(&cluster, "cluster verify backup -o json", 0, &ours).await?;
    let mut highest_token = next_token(&cluster.client).await?;
    destroy(&mut cluster)?;
    let lost = cluster;

    for name in ["second", "third"] {
        // A new file system has this folder, and the restore must accept it.
        fs::create_dir_all(folder.path().join(name).join("node-1/lost+found"))?;
        let mut cluster = restore(&lost, name).await?;
        let token = next_token(&cluster.client).await?;
        ensure!(
            token > highest_token,
            "token {token} was granted after {highest_token}"
        );
        expect_charges_refused(&cluster.client).await?;
        assert!(!cluster.client.status().await?.charges_allowed);
        highest_token = next_token(&cluster.client).await?;
        destroy(&mut cluster)?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn an_unusable_backup_is_refused_and_no_file_is_changed() -> Result<()> {
    let (folder, mut cluster) = start_cluster(20).await?;
    back_up(&cluster).await?;
    billingctl(&cluster, "cluster backup --compress --out gzip", 0, &[]).await?;
    let snapshots = billingctl(&cluster, "cluster snapshot -o json", 0, &[]).await?;
    ensure!(snapshots.matches("\"index\"").count() == 3, "{snapshots}");
    cluster.stop().await?;

    // A valid backup does not overwrite an existing node.
    let identity = cluster.data(1).join("identity");
    let before = fs::read(&identity)?;
    restore_node(&cluster, 1, "backup")?.expect(3, &["never overwrites"])?;
    ensure!(fs::read(&identity)? == before);
    fs::remove_dir_all(cluster.data(1))?;

    let bytes = fs::read(folder.path().join("backup"))?;
    let mut flipped = bytes.clone();
    flipped[bytes.len() / 2] ^= 1;
    let mut newer = bytes.clone();
    // The header's format is the first field of the first message's first field.
    let format = newer
        .windows(2)
        .position(|pair| pair == [8, 1])
        .context("the format")?;
    newer[format + 1] = 9;
    let gzip = fs::read(folder.path().join("gzip"))?;
    let mut gzip_flipped = gzip.clone();
    gzip_flipped[gzip.len() / 2] ^= 1;
    let gzip_and_more = [&gzip[..], b"and some more bytes"].concat();
    let node = format!("--peers {} --node 1=node-1", cluster.peers());
    for (name, contents, message) in [
        ("flipped", &flipped[..], "damaged"),
        ("cut", &bytes[..bytes.len() - 3], "cut short"),
        ("gzip-flipped", &gzip_flipped[..], "damaged"),
        ("gzip-cut", &gzip[..gzip.len() / 2], "cut short"),
        ("gzip-without-crc", &gzip[..gzip.len() - 8], "cut short"),
        ("gzip-and-more", &gzip_and_more[..], "damaged"),
        ("newer", &newer[..], "use a newer version"),
        ("foreign", b"#!/bin/sh\nexit 0\n", "not a backup"),
        ("empty", b"", "not a backup"),
    ] {
        let file = folder.path().join(name);
        fs::write(&file, contents)?;
        for stdout in [
            billingctl(&cluster, &format!("cluster verify {name}"), 2, &[message]).await?,
            billingctl(
                &cluster,
                &format!("cluster restore {name} {node}"),
                2,
                &[message],
            )
            .await?,
            restore_node(&cluster, 1, name)?.expect(2, &[message])?,
        ] {
            assert_eq!(stdout, "", "{name}");
        }
        ensure!(!cluster.data(1).exists(), "{name}: a folder was made");
        ensure!(fs::read(&file)? == contents, "{name} was changed");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn nodes_restored_from_different_backups_do_not_form_a_cluster() -> Result<()> {
    let (_folder, mut lost) = start_cluster(1).await?;
    back_up(&lost).await?;
    submit_to_all_nodes(&mut lost, 2).await?;
    billingctl(&lost, "cluster backup --out other", 0, &[]).await?;
    destroy(&mut lost)?;
    // Nodes 1 and 2 come from one backup, node 3 from the other, all with the same restore id. Node
    // 3 reports the mismatch, and the other two wait for their third node.
    let same = format!("--peers {} --restore-id {RESTORE_ID}", lost.peers());
    let restore = async |id: usize, backup: &str| {
        let line = format!("cluster restore {backup} {same} --node {id}=node-{id}");
        billingctl(&lost, &line, 0, &[RESTORE_ID]).await
    };
    for (node, backup) in [(1, "backup"), (2, "backup"), (3, "other")] {
        restore(node, backup).await?;
    }
    let mut cluster = spawn_in_place_of(&lost)?;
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
    restore(3, "backup").await?;
    cluster.start_node(3)?;
    cluster.wait_for_leader().await?;
    next_token(&cluster.client).await?;
    cluster.stop().await
}

#[tokio::test]
async fn restoring_the_first_node_prints_the_restore_id_for_the_others() -> Result<()> {
    let (_folder, mut lost) = start_cluster(3).await?;
    back_up(&lost).await?;
    destroy(&mut lost)?;
    let message = "`first` is not a restore id: 16 of 0-9 and a-f";
    restore_node(&lost, 1, "backup --restore-id first")?.expect(2, &[message])?;
    ensure!(!lost.data(1).exists(), "a folder was made");

    let first = restore_node(&lost, 1, "backup")?;
    let id = first
        .stdout
        .lines()
        .find_map(|line| line.strip_prefix("restore id: "))
        .context("an id")?
        .to_owned();
    first.expect(0, &[&format!("with --restore-id {id}")])?;
    for node in 2..=3 {
        let other = restore_node(&lost, node, &format!("backup --restore-id {id}"))?;
        assert_eq!(other.stderr, "");
        other.expect(0, &[&format!("restore id: {id}")])?;
    }
    let mut cluster = spawn_in_place_of(&lost)?;
    cluster.wait_for_leader().await?;
    next_token(&cluster.client).await?;
    cluster.stop().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_compressed_backup_is_known_by_its_content() -> Result<()> {
    let (folder, mut cluster) = start_nodes(1, &[]).await?;
    cluster.submit(invoices(500)).await?;
    let script = r#"
        "$0" cluster backup --out plain
        "$0" cluster backup --out - | gzip >piped
        "$0" cluster backup --out - --compress >flag
        gzip -d <flag >unpacked.gz
        test $((2 * $(wc -c <flag))) -lt $(wc -c <plain)
        mkdir daily
        touch daily/local-20200101T020000Z.backup.gz daily/local-20200102T020000Z.backup
        BILLINGCTL_BACKUP_COMPRESS=true "$0" cluster backup --dir daily --keep 2
        test "$(ls daily | head -n 1)" = local-20200102T020000Z.backup
        gzip --test daily/*.gz"#;
    let mut shell = Command::new("sh");
    shell.args(["-ec", script]).arg(binary("billingctl")?);
    shell.env("BILLINGCTL_ENDPOINTS", cluster.endpoint(1));
    run(shell.current_dir(&folder))?.expect(0, &[])?;
    let peers = cluster.peers();
    for name in ["piped", "flag", "unpacked.gz"] {
        let verify = format!("cluster verify {name}");
        billingctl(&cluster, &verify, 0, &["500 PENDING"]).await?;
        let restore = format!("cluster restore {name} --peers {peers} --node 1=from-{name}");
        billingctl(&cluster, &restore, 0, &[]).await?;
    }
    cluster.stop().await
}

#[tokio::test]
async fn a_node_that_has_joined_restores_itself_alone_only_on_request() -> Result<()> {
    let (folder, mut lost) = start_nodes(1, &[]).await?;
    back_up(&lost).await?;
    lost.stop().await?;
    let restore = |flags: &str| run_in(&folder, &format!("billingd restore backup {flags}"));
    let joined = "--node-id 4 --data-dir new --listen 127.0.0.1:7104 --raft-listen 127.0.0.1:7204";
    for flags in [
        format!("{joined} --restore-id {RESTORE_ID}"),
        format!("{joined} --peers {}", lost.peers()),
        joined.to_owned(),
        "--node-id 4 --data-dir new".to_owned(),
        format!("--node-id 1 --data-dir new --restore-id {RESTORE_ID}"),
    ] {
        restore(&flags)?.expect(2, &["a cluster of its own", "--alone"])?;
        ensure!(!folder.path().join("new").exists(), "{flags}");
    }
    restore(&format!("{joined} --alone"))?.expect(0, &["node 4 of 1", "none was asked"])?;
    restore("--node-id 1 --data-dir single")?.expect(0, &["node 1 of 1"])?;
    Ok(())
}
