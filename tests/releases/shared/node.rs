//! Starts one of today's nodes on the data of a release.

use std::{fs, path::Path, process::Command};

use anyhow::{Context, Result};
use billing_core::release::RELEASE;
use billing_testkit::harness::{
    Cluster, ClusterOptions, NodeHost, TIMEOUT, binary, faketime, free_ports, run, wait_until,
};
use jiff::Timestamp;
use serde_json::Value;

/// Starts a cluster of one node, and waits until its ledger uses today's release. `create_data` gets
/// the path of its data folder and the value of `--peers`.
pub async fn start(
    host: NodeHost,
    folder: &Path,
    create_data: impl FnOnce(&Path, &str) -> Result<()>,
) -> Result<Cluster> {
    let mut options = ClusterOptions::new(folder);
    options.nodes = 1;
    options.hosts = vec![host];
    options.ports = free_ports(2)?;
    let peers = format!(
        "1=127.0.0.1:{}/127.0.0.1:{}",
        options.ports[0], options.ports[1]
    );
    fs::create_dir_all(folder)?;
    create_data(&folder.join("node-1"), &peers)?;
    let cluster = Cluster::start(options).await?;
    wait_until("the upgrade is finished", TIMEOUT, async || {
        let leader = cluster.leader().await;
        Ok(leader.is_some_and(|view| view.release_in_use == RELEASE))
    })
    .await?;
    Ok(cluster)
}

/// Starts a cluster of one node from a backup.
pub async fn restore(backup: &Path, folder: &Path) -> Result<Cluster> {
    restore_on(NodeHost::here([]), backup, folder).await
}

/// As [`restore`], with a node that runs on `host`.
pub async fn restore_on(host: NodeHost, backup: &Path, folder: &Path) -> Result<Cluster> {
    start(host, folder, |node, peers| {
        let mut restore = Command::new(binary("billingctl")?);
        restore.args(["cluster", "restore"]).arg(backup);
        restore.args(["--peers", peers, "--node"]);
        run(restore.arg(format!("1={}", node.display())))?.expect(0, &[])?;
        Ok(())
    })
    .await
}

/// Writes the content of the archive's only folder to `folder`.
pub fn unpack(archive: &Path, folder: &Path) -> Result<()> {
    fs::create_dir_all(folder)?;
    let mut tar = Command::new("tar");
    tar.arg("-xJf").arg(archive).arg("--strip-components=1");
    run(tar.arg("-C").arg(folder))?.expect(0, &[])?;
    Ok(())
}

/// Returns a host whose wall clock shows the minute after the backup. An invoice's case depends on
/// the date: for example, an attempt that has run for a day needs a person.
pub fn host_at_time_of(backup: &Path) -> Result<NodeHost> {
    let mut verify = Command::new(binary("billingctl")?);
    verify.args(["cluster", "verify", "-o", "json"]).arg(backup);
    let summary: Value = serde_json::from_str(&run(&mut verify)?.expect(0, &[])?)?;
    let made_at: Timestamp = summary["wall_time"].as_str().context("no time")?.parse()?;
    let offset_s = made_at.as_second() + 60 - Timestamp::now().as_second();
    let library = faketime().context("install libfaketime")?;
    Ok(NodeHost::here([
        "env".to_owned(),
        format!("LD_PRELOAD={}", library.display()),
        format!("FAKETIME={offset_s:+}"),
        "FAKETIME_DONT_FAKE_MONOTONIC=1".to_owned(),
    ]))
}
