//! The files of running nodes are damaged. An answer is right or refused, and the nodes repair
//! their files by themselves.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use billing_core::Ledger;
use billing_proto::v1::own_payment_service_client::OwnPaymentServiceClient;
use billing_proto::v1::report_payment_request::Status as NewsStatus;
use billing_proto::{backup, v1};
use billing_server::node::{Damage, NodeConfig};
use billing_server::raft::Offload;
use billing_store::{ArchivePosition, ArchiveRow, ArchiveTable, RepairObstacle};
use billing_testkit::clock::IdleClock;
use futures::future::try_join_all;
use tonic::{Code, Status};

use super::calls::{add_learner, assert_refused, failed, history, invoice, submit, until_ok};
use super::own_charge::{begin, charged, permission, refusal};
use super::report::fill_audit_log;
use crate::harness::{Cluster, Tune, until};
use crate::replication::restored::restored_from;

const INVOICES: usize = 100;
const BLOCK: usize = 4096;

fn id(nth: usize) -> String {
    format!("inv-{:06}", nth + 1)
}

fn unchecked(config: &mut NodeConfig) {
    config.settled_kept = 0;
    config.audit_kept = 2 * 1_024;
    config.log_kept = 0;
    config.scrub_every = None;
}

fn checked(config: &mut NodeConfig) {
    unchecked(config);
    config.scrub_every = Some(Duration::from_secs(1));
}

/// Nodes with archived invoices, archived audit records and a snapshot.
async fn archived(nodes: u64, tune: Tune) -> Result<Cluster> {
    with_archives(Cluster::tuned(nodes, tune).await?).await
}

async fn with_archives(cluster: Cluster) -> Result<Cluster> {
    let invoices = (0..INVOICES).map(|nth| v1::Invoice {
        customer_id: customer(nth),
        ..invoice(&id(nth), 500)
    });
    submit(&cluster, invoices.collect()).await?;
    fill_audit_log(&cluster).await?;
    let paid = (0..INVOICES).map(async |nth| {
        let paid = v1::MarkInvoicePaidRequest {
            invoice_id: id(nth),
            reference: reference(nth),
        };
        cluster.invoices(1).mark_invoice_paid(paid).await
    });
    try_join_all(paid).await?;
    for at in cluster.ids() {
        cluster.view(at, &id(0)).await?;
        cluster.node(at).take_snapshot().await?;
    }
    Ok(cluster)
}

fn reference(nth: usize) -> String {
    format!("transfer {nth:03}")
}

fn customer(nth: usize) -> String {
    format!("cus-{nth:03}")
}

/// What the node answers from each table of its archive, without asking the leader.
async fn answers(cluster: &Cluster, at: u64) -> Result<String, Status> {
    let mut lists = Vec::new();
    for customer_id in [String::new(), customer(7)] {
        let request = v1::ListInvoicesRequest {
            status: v1::InvoiceStatus::Paid.into(),
            customer_id,
            page_size: 1_000,
            stale_ok: true,
            ..Default::default()
        };
        let page = cluster.invoices(at).list_invoices(request).await?;
        let rows = page.into_inner().invoices.into_iter();
        lists.push(rows.map(|row| row.invoice).collect::<Vec<_>>());
    }
    let mut reports = cluster.reports(at);
    let request = v1::GetReportRequest {
        stale_ok: true,
        ..Default::default()
    };
    let report = reports.get_report(request).await?;
    let request = v1::ListCustomersRequest {
        prefix: "cus".into(),
        stale_ok: true,
        ..Default::default()
    };
    let customers = reports.list_customers(request).await?.into_inner();
    let request = v1::GetInvoiceHistoryRequest {
        stale_ok: true,
        ..history(&id(7))
    };
    let history = cluster.invoices(at).get_invoice_history(request).await?;
    let sums = report.into_inner().currencies;
    let history = history.into_inner();
    Ok(format!("{lists:?} {sums:?} {customers:?} {history:?}"))
}

/// The number of records and audit chunks in a verified backup from this node.
async fn back_up(cluster: &Cluster, at: u64) -> Result<usize> {
    let mut file = cluster.backup(at).await?;
    let mut count = 0;
    backup::verify_with::<Ledger>(&mut file, |_| {}, &mut |_| {
        count += 1;
        Ok(())
    })?;
    Ok(count)
}

fn damage(cluster: &Cluster, at: u64) -> Damage {
    cluster.node(at).damage()
}

/// Waits until each node has checked its files as they are now, and has repaired them.
async fn until_healed(cluster: &Cluster) -> Result<()> {
    let before: Vec<_> = cluster
        .ids()
        .into_iter()
        .map(|at| (at, damage(cluster, at)))
        .collect();
    for (at, before) in before {
        let healed = |now: &Damage| now.checks >= before.checks + 2 && !now.repairing;
        until_damage(cluster, at, healed).await?;
    }
    Ok(())
}

async fn until_repaired(cluster: &Cluster, at: u64) -> Result<()> {
    until_damage(cluster, at, |now| !now.repairing).await
}

async fn until_obstacle(cluster: &Cluster, at: u64, obstacle: RepairObstacle) -> Result<()> {
    until_damage(cluster, at, |now| now.obstacle.as_ref() == Some(&obstacle)).await
}

async fn until_damage(cluster: &Cluster, at: u64, holds: impl Fn(&Damage) -> bool) -> Result<()> {
    let seen = until("the repair gets that far", || holds(&damage(cluster, at))).await;
    seen.with_context(|| format!("node {at}: {:?}", damage(cluster, at)))
}

fn overwrite(path: &Path, at: usize, bytes: &[u8]) -> Result<()> {
    let file = File::options().write(true).open(path)?;
    Ok(file.write_all_at(bytes, at as u64)?)
}

/// Flips a bit in each copy of the invoice's record.
fn damage_record(cluster: &Cluster, at: u64, nth: usize) -> Result<()> {
    let path = cluster.folder(at).join("archive");
    let bytes = fs::read(&path)?;
    let text = reference(nth);
    // In the index an `r` comes before the reference.
    let places: Vec<_> = (0..bytes.len())
        .filter(|at| bytes[*at..].starts_with(text.as_bytes()))
        .filter(|at| bytes[at - 1] != b'r')
        .collect();
    ensure!(!places.is_empty(), "the record is not archived");
    let flip = |at: usize| overwrite(&path, at, &[bytes[at] ^ 1]);
    places.into_iter().try_for_each(flip)
}

#[tokio::test]
#[ignore = "long"]
async fn three_nodes_with_different_damaged_records_repair_each_other() -> Result<()> {
    let cluster = archived(3, checked).await?;
    let right = answers(&cluster, 1).await?;
    let records = back_up(&cluster, 1).await?;
    ensure!(records > INVOICES, "no audit records are archived");
    (1..=3).try_for_each(|at| damage_record(&cluster, at, 6 + at as usize))?;
    until_healed(&cluster).await?;
    for at in 1..=3 {
        assert_eq!(damage(&cluster, at).found, 1);
        assert_eq!(answers(&cluster, at).await?, right);
        assert_eq!(back_up(&cluster, at).await?, records);
    }
    cluster.stop_all().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_single_node_names_the_restore_and_serves_its_other_records() -> Result<()> {
    lose_a_record_everywhere(1).await
}

#[tokio::test]
#[ignore = "long"]
async fn nodes_that_all_lose_a_record_name_the_restore_and_serve_the_others() -> Result<()> {
    lose_a_record_everywhere(3).await
}

async fn lose_a_record_everywhere(nodes: u64) -> Result<()> {
    let cluster = archived(nodes, unchecked).await?;
    for at in cluster.ids() {
        damage_record(&cluster, at, 7)?;
        cluster.node(at).archive().drop_caches()?;
    }
    // The read asks every node, so each one meets its damage.
    assert!(cluster.view(1, &id(7)).await.is_err());
    for at in cluster.ids() {
        until_obstacle(&cluster, at, RepairObstacle::NoCopy(1)).await?;
        let backup = v1::BackupRequest::default();
        for answer in [
            answers(&cluster, at).await.map(drop),
            cluster.view(at, &id(7)).await.map(drop),
            cluster.operators(at).backup(backup).await.map(drop),
            cluster.try_lease(at, &id(7), "ana").await.map(drop),
        ] {
            failed(answer, Code::Unavailable, "cluster restore");
        }
    }
    let again = cluster.try_lease(1, &id(8), "ana").await;
    assert_refused!(again, AlreadyExists, AlreadyPaid);
    cluster.leased(1, "new", "ana").await?;
    cluster.stop_all().await
}

/// Replaces the value of an invoice's record, under a valid checksum. Returns the old value.
fn replace_record(cluster: &Cluster, at: u64, nth: usize, value: Vec<u8>) -> Result<Vec<u8>> {
    let archive = cluster.node(at).archive();
    let table = ArchiveTable::Invoices;
    let names = archive.names(None, b"", None, INVOICES)?.found;
    let found = names
        .into_iter()
        .find(|(name, _)| name == id(nth).as_bytes());
    let (name, number) = found.context("the invoice is not archived")?;
    let old = archive.get(table, number)?.context("no record")?;
    let row = ArchiveRow {
        table,
        number,
        name,
        tag: billing_core::InvoiceStatus::Paid as u8,
        value,
        known_fields: None,
    };
    archive.append(&[row], ArchivePosition::default())?;
    Ok(old)
}

#[tokio::test]
#[ignore = "long"]
async fn neither_an_undecodable_copy_nor_a_silent_node_holds_up_a_repair() -> Result<()> {
    let cluster = archived(3, unchecked).await?;
    let right = answers(&cluster, 1).await?;
    let lose_record = |cluster: &Cluster| {
        damage_record(cluster, 1, 7)?;
        anyhow::Ok(cluster.node(1).archive().drop_caches()?)
    };
    // The first node asks the second before the third.
    let good = replace_record(&cluster, 2, 7, vec![0xff])?;
    lose_record(&cluster)?;
    let view = cluster.view(1, &id(7)).await?;
    assert_eq!(view.status(), v1::InvoiceStatus::Paid);
    until_repaired(&cluster, 1).await?;

    cluster.freeze(3);
    lose_record(&cluster)?;
    assert!(answers(&cluster, 1).await.is_err());
    until_obstacle(&cluster, 1, RepairObstacle::NoAnswer).await?;
    replace_record(&cluster, 2, 7, good)?;
    until_repaired(&cluster, 1).await?;
    assert_eq!(answers(&cluster, 1).await?, right);
    cluster.stop_all().await
}

#[tokio::test]
async fn the_oldest_audit_records_are_given_up_and_their_file_is_kept() -> Result<()> {
    let cluster = Cluster::tuned(1, checked).await?;
    fill_audit_log(&cluster).await?;
    ensure!(back_up(&cluster, 1).await? > 0, "nothing is archived");
    let file = |name| cluster.folder(1).join(name);
    let zeroes = vec![0; fs::read(file("archive"))?.len()];
    overwrite(&file("archive"), 0, &zeroes)?;
    until_healed(&cluster).await?;
    assert!(file("archive.kept.1").exists() && !file("archive.damaged").exists());
    assert_eq!(back_up(&cluster, 1).await?, 0);
    cluster.stop_all().await
}

#[tokio::test]
#[ignore = "long"]
async fn reads_backups_and_joins_that_meet_damage_use_another_copy() -> Result<()> {
    // As in billingd, threads of their own read the archive. Paused time would not wait for them.
    let mut cluster = Cluster::new(2)?;
    cluster.tune = |config| {
        unchecked(config);
        config.offload = Offload::Thread;
        // No stall of such a thread replaces the leader.
        config.leader_timeout = None;
        config.election_timeout_min = Duration::from_secs(5);
        config.election_timeout_max = Duration::from_secs(6);
    };
    tokio::time::resume();
    IdleClock::current();
    let mut cluster = with_archives(cluster.bootstrap().await?).await?;
    let leader = cluster.leader().await?;
    cluster.purge_log(leader).await?;
    let right = answers(&cluster, leader).await?;
    let records = back_up(&cluster, leader).await?;
    let mut found = 0;
    let mut damage_leader = async |cluster: &Cluster| {
        until_repaired(cluster, leader).await?;
        assert_eq!(damage(cluster, leader).found, found);
        found += 1;
        damage_record(cluster, leader, 7)?;
        // In a debug build redb reads every page when it reopens, so this call finds the damage.
        anyhow::Ok(cluster.node(leader).archive().drop_caches()?)
    };
    damage_leader(&cluster).await?;
    let view = cluster.view(leader, &id(7)).await?;
    assert_eq!(view.status(), v1::InvoiceStatus::Paid);
    damage_leader(&cluster).await?;
    let again = cluster.try_lease(leader, &id(7), "ana").await;
    assert_refused!(again, AlreadyExists, AlreadyPaid);
    damage_leader(&cluster).await?;
    assert_eq!(back_up(&cluster, leader).await?, records);
    damage_leader(&cluster).await?;
    cluster.launch_empty(3).await?;
    cluster
        .operators(leader)
        .add_learner(add_learner(3))
        .await?;
    let view = async || cluster.view(3, &id(7)).await;
    until_ok("node 3 has caught up", view).await?;
    let has_archive = async || answers(&cluster, 3).await;
    until_ok("node 3 has the archive", has_archive).await?;
    assert_eq!(answers(&cluster, 3).await?, right);
    assert_eq!(damage(&cluster, leader).found, 4);
    cluster.stop_all().await
}

/// Changes a random place of the node's archive, of its checksums or of its newest snapshot.
fn damage_randomly(folder: &Path, below: &mut impl FnMut(usize) -> usize) -> Result<String> {
    let snapshots = fs::read_dir(folder.join("snapshots"))?
        .map(|entry| Ok(entry?.path()))
        .collect::<Result<Vec<_>>>()?
        .into_iter()
        .filter(|path| {
            path.extension()
                .is_some_and(|extension| extension == "snap")
        });
    let path = match below(8) {
        0 => snapshots.max().context("the snapshot was not replaced")?,
        1 => folder.join("archive.sums"),
        _ => folder.join("archive"),
    };
    let bytes = fs::read(&path)?;
    let used: Vec<_> = (0..bytes.len()).filter(|at| bytes[*at] != 0).collect();
    let [at, other] = [(); 2].map(|()| used[below(used.len())]);
    let block = |at: usize| at - at % BLOCK..bytes.len().min(at - at % BLOCK + BLOCK);
    let (how, from, new) = match below(5) {
        0 => ("zeroes", block(at).start, vec![0; block(at).len()]),
        1 => (
            "noise",
            at,
            (at..block(at).end).map(|_| below(256) as u8).collect(),
        ),
        2 => (
            "another block",
            block(at).start,
            bytes[block(other)].to_vec(),
        ),
        _ => ("a flipped bit", at, vec![bytes[at] ^ 1 << below(8)]),
    };
    overwrite(&path, from, &new)?;
    Ok(format!("{how} at byte {from} of {}", path.display()))
}

/// `DAMAGES=200` makes a longer run.
#[tokio::test]
#[ignore = "long"]
async fn random_damage_changes_no_answer() -> Result<()> {
    let damages: u64 = std::env::var("DAMAGES").map_or(Ok(8), |count| count.parse())?;
    let mut drawn = blake3::Hasher::new().finalize_xof();
    let mut below = |end: usize| {
        let mut bytes = [0; 4];
        drawn.fill(&mut bytes);
        u32::from_le_bytes(bytes) as usize % end
    };
    let cluster = archived(3, checked).await?;
    let right = answers(&cluster, 1).await?;
    let records = back_up(&cluster, 1).await?;
    // Two nodes at a time, so that the third has every record.
    for round in 0..damages / 2 {
        let nodes = [round % 3 + 1, (round + 1) % 3 + 1];
        for at in nodes {
            println!("{}", damage_randomly(&cluster.folder(at), &mut below)?);
        }
        for at in nodes {
            match answers(&cluster, at).await {
                Ok(answers) => assert_eq!(answers, right),
                Err(refused) => assert_eq!(refused.code(), Code::Unavailable, "{refused}"),
            }
        }
        until_healed(&cluster).await?;
        for at in nodes {
            assert_eq!(answers(&cluster, at).await?, right);
            assert_eq!(back_up(&cluster, at).await?, records);
        }
    }
    let found = [1, 2, 3].map(|at| damage(&cluster, at).found);
    println!("{damages} damages, found by each node: {found:?}");
    ensure!(found != [0; 3], "only unused bytes were damaged");
    cluster.stop_all().await
}

#[tokio::test]
#[ignore = "long"]
async fn the_background_check_repairs_small_files_and_reports_a_damaged_log() -> Result<()> {
    let mut cluster = Cluster::tuned(3, checked).await?;
    for (at, name) in [(1, "identity"), (2, "log/conf"), (3, "journal")] {
        overwrite(&cluster.folder(at).join(name), 3, b"damage")?;
        until_damage(&cluster, at, |now| now.found == 1 && !now.log_damaged).await?;
    }
    cluster.restart_all().await?;
    overwrite(&cluster.folder(2).join("log/db"), 30, b"damage")?;
    until_damage(&cluster, 2, |now| now.log_damaged).await?;
    cluster.until_ready().await
}

/// Checks that lists and counts have only the `shown` invoices, and that the first Begin of `early`
/// sees its debit.
async fn expect_kept_news(cluster: &Cluster, early: &str, shown: &[&str]) -> Result<()> {
    let any = v1::InvoiceStatus::Unspecified;
    assert_eq!(cluster.listed(any, 10).await?, shown);
    let pending = cluster.listed(v1::InvoiceStatus::Pending, 10).await?;
    assert_eq!(pending, [""; 0]);
    let counts = cluster.status(1).await?.invoices;
    let count: u64 = counts.iter().map(|of_status| of_status.count).sum();
    assert_eq!(count, shown.len() as u64);
    let request = begin(early, "ana", 1 + shown.len() as u8);
    let state = refusal(cluster.begin_own(1, request).await?)?;
    assert_eq!(state.reason(), v1::ChargeReason::Pending);
    assert_eq!(state.payment_id, format!("dd_{early}"));
    Ok(())
}

#[tokio::test]
async fn early_news_stays_hidden_in_the_archive_until_its_first_begin() -> Result<()> {
    let mut cluster = Cluster::tuned(1, checked).await?;
    // A request's id is also that of its session, and `restored_from` opens session 1.
    let granted = permission(cluster.begin_own(1, begin("a", "ana", 9)).await?)?;
    let report = charged(&granted.key, granted.token, "pay_a");
    cluster.finish_own(1, report).await?;
    for id in ["b", "c", "d"] {
        let news = v1::ReportPaymentRequest {
            invoice_id: id.to_owned(),
            payment_id: format!("dd_{id}"),
            status: Some(NewsStatus::Pending(Default::default())),
            ..Default::default()
        };
        let mut payments = OwnPaymentServiceClient::new(cluster.channel(1));
        payments.report_payment(news).await?;
    }
    assert_eq!(cluster.archived(1).await?, 4);
    cluster.node(1).take_snapshot().await?;
    cluster.stop(1).await?;
    cluster.restart(1).await?;
    cluster.leader().await?;
    expect_kept_news(&cluster, "b", &["a"]).await?;

    let path = cluster.folder(1).join("archive");
    let bytes = fs::read(&path)?;
    // The entry of `b` in the list of all ids, with the number of its record.
    let entry = [b"b\0".as_slice(), &2_u64.to_be_bytes()].concat();
    for at in (0..bytes.len()).filter(|at| bytes[*at..].starts_with(&entry)) {
        overwrite(&path, at, b"?")?;
    }
    until_healed(&cluster).await?;
    assert_eq!(damage(&cluster, 1).found, 1);
    expect_kept_news(&cluster, "c", &["a", "b"]).await?;

    let backup = cluster.backup(1).await?.into_inner();
    cluster.stop_all().await?;
    // The second cluster pauses the clock again.
    tokio::time::resume();
    let restored = restored_from(&backup).await?;
    expect_kept_news(&restored, "d", &["a", "b", "c"]).await?;
    restored.stop_all().await
}
