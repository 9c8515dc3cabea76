//! Clusters restored from a backup: when their nodes take part, and what a repeated restore can do.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use billing_core::{
    Actor, Bootstrap, ClusterTime, Command, FinishUpgrade, Ledger, LedgerId, Stamp, WallTime,
};
use billing_env::Env;
use billing_proto::backup::{self, Composer};
use billing_proto::{convert, v1};
use billing_server::cli::{Cli, CliCommand};
use billing_server::config::Config;
use billing_server::node::Role;
use billing_server::restore;
use billing_testkit::harness::{TIMEOUT, wait_until};
use clap::Parser;

use super::commands::*;
use crate::harness::{Cluster, Fault};

/// A node that may stand for election would do so several times within this.
const QUIET: Duration = Duration::from_secs(4);
/// The restore ids of two attempts.
const FIRST: &str = "00000000000000f1";
const SECOND: &str = "00000000000000f2";

/// Machines for three nodes, and a backup. No node exists yet.
struct Site {
    cluster: Cluster,
    folder: tempfile::TempDir,
}

impl Site {
    fn new() -> Result<Site> {
        let cluster = Cluster::new(3)?;
        let folder = tempfile::tempdir()?;
        let site = Site { cluster, folder };
        write_backup(&site.backup(), None)?;
        Ok(site)
    }

    fn backup(&self) -> PathBuf {
        self.folder.path().join("ledger.backup")
    }

    /// Runs `billingd restore` with additional arguments.
    fn restore(&self, node: u64, more: &[&str]) -> Result<restore::Restored> {
        let peers: Vec<String> = self
            .cluster
            .members
            .iter()
            .map(|(id, peer)| format!("{id}={}/{}", peer.client, peer.raft))
            .collect();
        let file = self.backup();
        let data = self.cluster.folder(node);
        let file = file.display();
        let data = data.display();
        let peers = peers.join(",");
        let line =
            format!("billingd restore {file} --node-id={node} --data-dir={data} --peers={peers}");
        let words = line.split(' ').chain(more.iter().copied());
        let Some(CliCommand::Restore {
            restore: args,
            node: settings,
        }) = Cli::try_parse_from(words)?.command
        else {
            return Err(anyhow!("not a restore"));
        };
        let config = Config::load(*settings)?;
        // `restore::run` starts a runtime, so it needs a thread without one.
        let made = std::thread::spawn(move || restore::run(&args, &config, &Env::real()));
        Ok(made.join().map_err(|_| anyhow!("it panicked"))??)
    }

    fn restore_all(&self, id: &str) -> Result<()> {
        for node in 1..=3 {
            self.restore(node, &["--restore-id", id])?;
        }
        Ok(())
    }

    async fn start(&mut self, nodes: &[u64]) -> Result<()> {
        for &node in nodes {
            self.cluster.restart(node).await?;
        }
        Ok(())
    }

    /// Kills the node and deletes its data folder.
    async fn lose(&mut self, node: u64) -> Result<()> {
        self.cluster.kill(node).await?;
        Ok(fs::remove_dir_all(self.cluster.folder(node))?)
    }

    /// Waits until `node` gives this reason for having no leader.
    async fn says(&self, node: u64, said: &str) -> Result<()> {
        wait_until(&format!("node {node} says: {said}"), TIMEOUT, async || {
            let tick = self.cluster.node(node).propose(actor(), Command::Tick);
            Ok(tick
                .await
                .is_err_and(|error| error.to_string().contains(said)))
        })
        .await
    }

    /// Checks that no node leads, votes or stands for election for a while.
    async fn stays_quiet(&self) -> Result<()> {
        tokio::time::sleep(QUIET).await;
        for status in self.cluster.statuses() {
            let quiet = status.term == 1 && status.role == Role::Follower;
            ensure!(quiet, "{status:?}");
        }
        Ok(())
    }

    /// Replaces the backup by one whose ledger uses `release`.
    fn back_up_at(&self, release: u32) -> Result<()> {
        let config = self.cluster.config(1);
        let upgrade = FinishUpgrade {
            release,
            settled_kept: config.settled_kept,
            audit_kept: config.audit_kept,
        };
        write_backup(&self.backup(), Some(upgrade))
    }

    fn nobody_ended(&self) -> Result<()> {
        self.cluster.none_ended(&self.cluster.ids())
    }

    /// Checks that the cluster has a leader and a restored ledger.
    async fn serves(&self) -> Result<()> {
        let leader = self.cluster.leader().await?;
        open_session(self.cluster.node(leader)).await?;
        self.cluster.same_state().await?;
        self.nobody_ended()
    }
}

/// A cluster whose ledger uses `release`. The nodes 1 and 2 have a leader, and cannot finish the
/// upgrade until node 3 is restarted.
pub async fn without_node_3_at_release(release: u32) -> Result<Cluster> {
    let mut site = Site::new()?;
    site.back_up_at(release)?;
    site.restore_all(FIRST)?;
    // Both meet node 3 before they meet each other, so no node leads while node 3 runs.
    site.cluster.network.set(1, 2, Fault::Cut);
    site.cluster.network.set(2, 1, Fault::Cut);
    site.start(&[1, 2, 3]).await?;
    site.says(1, "has not met node 2 yet").await?;
    site.says(2, "has not met node 1 yet").await?;
    site.cluster.kill(3).await?;
    site.cluster.network.mend();
    site.cluster.leader().await?;
    Ok(site.cluster)
}

/// Three nodes that serve the ledger of this backup.
pub async fn restored_from(backup: &[u8]) -> Result<Cluster> {
    let mut site = Site::new()?;
    fs::write(site.backup(), backup)?;
    site.restore_all(FIRST)?;
    site.start(&[1, 2, 3]).await?;
    site.serves().await?;
    Ok(site.cluster)
}

/// A backup of a ledger with nothing but its bootstrap, and this upgrade.
fn write_backup(path: &std::path::Path, upgrade: Option<FinishUpgrade>) -> Result<()> {
    let mut ledger = Ledger::new(billing_core::Config::default());
    let stamp = Stamp {
        base: ClusterTime(0),
        elapsed_ms: 0,
        wall: WallTime(1_700_000_000_000),
        wall_jumped_ms: 0,
    };
    let bootstrap = Command::Bootstrap(Bootstrap {
        ledger_id: LedgerId::new("demo")?,
        no_prior_charges: true,
    });
    ledger.apply(stamp, &[(Actor::ledger(), bootstrap)]);
    if let Some(upgrade) = upgrade {
        let applied = ledger.apply(stamp, &[(Actor::ledger(), Command::StartRelease(upgrade))]);
        ensure!(applied.results.iter().all(Result::is_ok));
    }
    Ok(fs::write(path, backup_of(&ledger, stamp.wall)?)?)
}

/// The bytes of a backup of this ledger, whose id is `demo`.
pub fn backup_of(ledger: &Ledger, wall: WallTime) -> Result<Vec<u8>> {
    let (mut composer, first) = Composer::begin(v1::BackupHeader {
        ledger_format: u32::from(Ledger::FORMAT),
        ledger_id: "demo".to_owned(),
        applied_index: 7,
        wall_time: Some(convert::timestamp(wall)),
        state_hash: ledger.state_hash().to_vec(),
        ..Default::default()
    });
    let mut bytes = Vec::new();
    ledger.write_to(&mut bytes)?;
    let mut file = Vec::new();
    backup::write(&mut file, &first)?;
    for piece in bytes.chunks(backup::CHUNK_BYTES_MAX) {
        backup::write(&mut file, &composer.chunk(piece.to_vec()))?;
    }
    backup::write(&mut file, &composer.end())?;
    Ok(file)
}

#[tokio::test]
#[ignore = "long"]
async fn restored_nodes_take_part_once_all_have_met() -> Result<()> {
    let mut site = Site::new()?;
    site.restore_all(FIRST)?;
    site.start(&[1, 2]).await?;
    site.says(1, "node 1 has not met node 3 yet").await?;
    site.says(2, "node 2 has not met node 3 yet").await?;
    site.stays_quiet().await?;
    // A restarted node meets the others again.
    site.cluster.kill(2).await?;
    site.start(&[2]).await?;
    site.says(2, "node 2 has not met node 3 yet").await?;
    site.stays_quiet().await?;
    site.start(&[3]).await?;
    site.serves().await
}

#[tokio::test]
async fn a_cluster_restored_as_a_single_node_starts_at_once() -> Result<()> {
    let mut site = Site::new()?;
    site.cluster.members.retain(|&id, _| id == 2);
    let made = site.restore(2, &[])?;
    ensure!(made.next.is_none(), "nobody else needs the id: {made:?}");
    site.start(&[2]).await?;
    site.serves().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_folder_restored_in_place_of_one_that_others_met_never_votes() -> Result<()> {
    let mut site = Site::new()?;
    site.restore_all(FIRST)?;
    site.start(&[1, 2]).await?;
    site.says(1, "has not met node 3 yet").await?;
    site.says(2, "has not met node 3 yet").await?;
    site.lose(2).await?;
    site.restore(2, &["--restore-id", FIRST])?;
    site.start(&[2]).await?;
    let reason = site.cluster.why_ended(2).await?;
    ensure!(
        reason.contains("node 2 is known with data folder"),
        "{reason}"
    );
    ensure!(reason.contains("restore every node anew"), "{reason}");
    site.stays_quiet().await?;
    site.lose(2).await?;
    site.nobody_ended()?;
    // Restore everything again, as the error advised.
    site.lose(1).await?;
    fs::remove_dir_all(site.cluster.folder(3))?;
    site.restore_all(SECOND)?;
    site.start(&[1, 2, 3]).await?;
    site.serves().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_node_restored_without_the_id_is_refused_and_ends_no_node() -> Result<()> {
    let mut site = Site::new()?;
    let first = site.restore(1, &[])?;
    let id = first
        .summary
        .lines()
        .find_map(|line| line.strip_prefix("restore id: "))
        .context("an id")?;
    let next = first.next.context("what to do")?;
    ensure!(next.contains(&format!("--restore-id {id}")), "{next}");
    for node in 2..=3 {
        let made = site.restore(node, &["--restore-id", id])?;
        ensure!(made.next.is_none(), "{made:?}");
    }
    site.start(&[1, 2]).await?;
    site.says(1, "has not met node 3 yet").await?;
    site.says(2, "has not met node 3 yet").await?;
    site.lose(2).await?;
    let other = site.restore(2, &[])?;
    ensure!(!other.summary.contains(id), "{other:?}");
    site.start(&[2, 3]).await?;
    site.says(2, "has not met nodes 1, 3 yet").await?;
    site.says(3, "has not met node 2 yet").await?;
    site.stays_quiet().await?;
    site.nobody_ended()
}

#[tokio::test]
#[ignore = "long"]
async fn a_node_of_an_earlier_restore_ends_no_node() -> Result<()> {
    let mut site = Site::new()?;
    site.restore_all(FIRST)?;
    site.start(&[1, 2, 3]).await?;
    site.serves().await?;
    // Two nodes are restored again. The operator forgets the third one, which still knows the old
    // folders.
    site.lose(1).await?;
    site.lose(2).await?;
    for node in [1, 2] {
        site.restore(node, &["--restore-id", SECOND])?;
    }
    site.start(&[1, 2]).await?;
    site.says(1, "has not met node 3 yet").await?;
    site.says(2, "has not met node 3 yet").await?;
    tokio::time::sleep(QUIET).await;
    site.nobody_ended()?;
    site.lose(3).await?;
    site.restore(3, &["--restore-id", SECOND])?;
    site.start(&[3]).await?;
    site.serves().await
}

#[tokio::test]
#[ignore = "long"]
async fn an_outdated_folder_under_the_same_id_ends_only_itself() -> Result<()> {
    let mut site = Site::new()?;
    site.restore_all(FIRST)?;
    site.start(&[1, 2, 3]).await?;
    site.serves().await?;
    let stale = site.folder.path().join("stale");
    site.cluster.kill(3).await?;
    fs::rename(site.cluster.folder(3), &stale)?;
    site.lose(1).await?;
    site.lose(2).await?;
    site.restore_all(FIRST)?;
    site.start(&[1, 2, 3]).await?;
    site.serves().await?;
    site.lose(3).await?;
    fs::rename(&stale, site.cluster.folder(3))?;
    site.start(&[3]).await?;
    let reason = site.cluster.why_ended(3).await?;
    ensure!(reason.contains("data folder"), "{reason}");
    tokio::time::sleep(QUIET).await;
    site.cluster.kill(3).await?;
    site.nobody_ended()?;
    site.cluster.leader().await?;
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_member_that_is_lost_after_the_meeting_holds_up_no_node() -> Result<()> {
    let mut site = Site::new()?;
    // An older ledger would wait for the upgrade of all members.
    site.back_up_at(billing_core::limits::RELEASE)?;
    site.cluster.tune = patient;
    site.restore_all(FIRST)?;
    site.start(&[1, 2, 3]).await?;
    for node in 1..=3 {
        site.says(node, "knows no leader").await?;
    }
    // The nodes have met, but there was no election and no restore yet.
    site.stays_quiet().await?;
    site.lose(3).await?;
    for node in [1, 2] {
        site.cluster.kill(node).await?;
    }
    site.cluster.tune = |_| {};
    site.start(&[1, 2]).await?;
    site.serves().await
}
