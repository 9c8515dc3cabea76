//! The Python client of `proto/python`, and its tests, against real nodes.

use std::fs;

use anyhow::Result;
use billing_testkit::{
    harness::{Cluster, ClusterOptions, Output, Process, Signal, VirtualNetwork, binary},
    require, require_command,
};

use crate::common::{python_with_client, start_cluster};

#[tokio::test]
async fn the_client_passes_its_tests_with_one_node() -> Result<()> {
    let Some(mut python) = python_with_client() else {
        return Ok(());
    };
    let (folder, mut cluster) = start_cluster(1, &[]).await?;
    python
        .arg("proto/python/tests/one_node.py")
        .env("BILLINGCTL", binary("billingctl")?)
        .env("BILLINGCTL_ENDPOINTS", cluster.endpoint(1))
        .env("NODE_PROCESS", cluster.node(1)?.pid().to_string());
    let output = Output::File(folder.path().join("python.log"));
    let mut tests = Process::start("python", python, &output)?;
    tests.expect_exit(0, &["\nOK"]).await
}

/// Runs `fail_over.py`, and calls `fault` with the leader while the program holds its lease.
async fn keeps_its_lease(
    lan: Option<&VirtualNetwork>,
    fault: impl FnOnce(&mut Cluster, usize) -> Result<()>,
) -> Result<()> {
    let Some(mut python) = python_with_client() else {
        return Ok(());
    };
    let folder = tempfile::tempdir()?;
    let mut options = ClusterOptions::new(folder.path());
    if let Some(lan) = lan {
        options.hosts = lan.hosts();
        options.flags.push("--insecure".to_owned());
    }
    let mut cluster = Cluster::start(options).await?;
    let (leader, _) = cluster.wait_for_agreement().await?;
    let mut endpoints = cluster.endpoints();
    endpoints.swap(0, leader - 1);
    let failed = folder.path().join("failed");
    python.args(["proto/python/tests/fail_over.py", &endpoints.join(",")]);
    python.arg(&failed);
    let output = Output::File(folder.path().join("python.log"));
    let mut holder = Process::start("python", python, &output)?;
    holder.wait_for_words("holding").await?;
    fault(&mut cluster, leader)?;
    fs::write(failed, "")?;
    holder.expect_exit(0, &["kept, and handed over"]).await
}

#[tokio::test]
async fn a_lease_outlasts_a_killed_leader() -> Result<()> {
    keeps_its_lease(None, Cluster::kill).await
}

#[tokio::test]
async fn a_lease_outlasts_a_frozen_leader() -> Result<()> {
    keeps_its_lease(None, |cluster, id| cluster.node(id)?.signal(Signal::STOP)).await
}

/// The client still reaches that node.
#[tokio::test]
async fn a_lease_outlasts_a_leader_that_is_cut_off_from_the_other_nodes() -> Result<()> {
    let lan = VirtualNetwork::create(3);
    if !require("network namespaces", lan.is_ok()) || !require_command("nft", &["--version"]) {
        return Ok(());
    }
    let lan = lan?;
    let cut_off = |_: &mut Cluster, leader| {
        (1..=3)
            .filter(|other| *other != leader)
            .try_for_each(|other| {
                lan.block_packets_from(leader, other)?;
                lan.block_packets_from(other, leader)
            })
    };
    keeps_its_lease(Some(&lan), cut_off).await
}
