//! The steps of an upgrade from a released version, in a cluster of three nodes.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, ensure};
use billing_core::release::{Formats, RELEASE};
use billing_testkit::harness::{Cluster, Finished, Signal, TIMEOUT, binary, run, wait_for};
use serde_json::Value;

use super::features::Release;

/// This node is killed, so the new version opens a folder that was not closed.
const KILLED: usize = 1;
/// An unoptimized node needs seconds for a backup of this ledger.
pub const CTL_TIMEOUT: &str = "--timeout=2m";

/// Stops node `id`, and starts it with this `billingd`. `None`: today's.
pub async fn restart_node(cluster: &mut Cluster, id: usize, billingd: Option<&Path>) -> Result<()> {
    if id == KILLED {
        cluster.kill(id)?;
    } else {
        cluster.node(id)?.signal(Signal::TERM)?;
        cluster.expect_exit(id, 0, &[]).await?;
    }
    cluster.run_from_now_on(billingd.map(Path::to_path_buf));
    cluster.start_node(id)?;
    cluster.wait_until_caught_up(id).await?;
    cluster.all_running()
}

/// Writes a backup of each node to `folder` until all have applied the same entries. Then their
/// ledgers must be the same. Returns one of the files.
pub async fn compare_nodes(cluster: &Cluster, folder: &Path) -> Result<PathBuf> {
    wait_for("all nodes have the same entries", TIMEOUT, async || {
        // All backups start together. Each takes seconds, in which the leader may add an entry.
        let mut backups = Vec::new();
        for id in 1..=3 {
            let mut backup = Command::new(binary("billingctl")?);
            backup.args(["--endpoints", &cluster.endpoint(id), "-o", "json"]);
            backup.args([CTL_TIMEOUT, "cluster", "backup", "--force", "--out"]);
            backup.arg(folder.join(format!("{id}.backup")));
            backups.push(tokio::task::spawn_blocking(move || run(&mut backup)));
        }
        let mut states = Vec::new();
        for backup in backups {
            let printed: Value = serde_json::from_str(&backup.await??.expect(0, &[])?)?;
            states.push((
                printed["applied_index"].clone(),
                printed["state_hash"].clone(),
            ));
        }
        if states.iter().any(|(index, _)| *index != states[0].0) {
            return Ok(None);
        }
        ensure!(
            states.iter().all(|state| *state == states[0]),
            "the nodes have different ledgers: {states:?}"
        );
        Ok(Some(folder.join("1.backup")))
    })
    .await
}

/// Runs `billingd restore` for node 1.
pub fn restore_with(
    billingd: &Path,
    backup: &Path,
    peers: &str,
    folder: &Path,
) -> Result<Finished> {
    let mut restore = Command::new(billingd);
    restore.arg("restore").arg(backup);
    restore.args(["--node-id", "1", "--peers", peers, "--data-dir"]);
    run(restore.arg(folder))
}

/// Starts node 3 with the old `billingd`, and lets that restore a backup of the upgraded
/// cluster. Both work if the release has today's formats. Otherwise it refuses both.
pub async fn go_back(
    cluster: &mut Cluster,
    release: &Release,
    billingd: &Path,
    backup: &Path,
) -> Result<()> {
    let folder = backup.with_extension("restored");
    let restored = restore_with(billingd, backup, &cluster.peers(), &folder)?;
    cluster.kill(3)?;
    cluster.run_from_now_on(Some(billingd.to_owned()));
    cluster.start_node(3)?;
    if release.number == RELEASE {
        restored.expect(0, &[])?;
    } else {
        restored.expect(2, &[&format!("format {}", Formats::NEWEST.ledger)])?;
        let old = cluster.node(3)?;
        let status = old.ended(TIMEOUT).await?.context("the old release runs")?;
        let printed = old.last_lines(3);
        ensure!(!status.success() && printed.contains("format"), "{printed}");
        cluster.run_from_now_on(None);
        cluster.start_node(3)?;
    }
    cluster.wait_until_caught_up(3).await
}
