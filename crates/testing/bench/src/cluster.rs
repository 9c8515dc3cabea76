//! The three nodes that are measured: release binaries of this build, durable, in a folder on the
//! measured disk.

use std::{
    env, fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use billing_client::SessionOptions;
use billing_testkit::harness::{Cluster, ClusterOptions, binary};
use serde::Serialize;

use crate::{
    common::CommonArgs,
    cpu,
    load::{self, Caller, Measurement},
    report::megabytes,
    tls,
};

pub const NODES: usize = 3;

/// Three running nodes. They are killed and their folder removed when this is dropped.
pub struct BenchCluster {
    pub nodes: Cluster,
    // The last field, so that the nodes are dropped before their folder.
    folder: tempfile::TempDir,
}

impl BenchCluster {
    pub async fn start(common: &CommonArgs) -> Result<BenchCluster> {
        BenchCluster::with_nodes(common, NODES).await
    }

    /// The same with another number of nodes than three.
    pub async fn with_nodes(common: &CommonArgs, nodes: usize) -> Result<BenchCluster> {
        BenchCluster::with(common, |options| {
            options.nodes = nodes;
            Ok(())
        })
        .await
    }

    /// Starts nodes that also serve HTTP. `billingd` replaces the program of this build.
    pub async fn with_http(
        common: &CommonArgs,
        nodes: usize,
        billingd: Option<PathBuf>,
    ) -> Result<BenchCluster> {
        BenchCluster::with(common, |options| {
            options.nodes = nodes;
            options.http = true;
            options.billingd = billingd.or(options.billingd.take());
            Ok(())
        })
        .await
    }

    /// Three nodes with mutual TLS and roles.
    pub async fn secure(common: &CommonArgs) -> Result<BenchCluster> {
        BenchCluster::with(common, tls::secure).await
    }

    /// Three nodes that run another program than the `billingd` of this build.
    pub async fn of_program(common: &CommonArgs, billingd: PathBuf) -> Result<BenchCluster> {
        BenchCluster::with(common, |options| {
            options.billingd = Some(billingd);
            Ok(())
        })
        .await
    }

    async fn with(
        common: &CommonArgs,
        adjust: impl FnOnce(&mut ClusterOptions) -> Result<()>,
    ) -> Result<BenchCluster> {
        let folder = folder(common)?;
        let mut options = options(folder.path())?;
        adjust(&mut options)?;
        let nodes = Cluster::start(options).await?;
        // While the cluster is bootstrapped, its leader refuses requests. The Rust client retries; the
        // generated stubs do not.
        let first = SessionOptions::new("bench", Duration::from_secs(1));
        nodes.client.open_session(first).await?.close().await?;
        Ok(BenchCluster { nodes, folder })
    }

    /// A folder on the nodes' disk.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// The id of the leader, from 1.
    pub async fn leader(&mut self) -> Result<usize> {
        self.nodes.wait_for_leader().await
    }

    /// The leader's address for clients.
    pub async fn leader_endpoint(&mut self) -> Result<String> {
        let leader = self.leader().await?;
        Ok(self.nodes.endpoint(leader))
    }

    /// The processes of all nodes, in the order of their ids.
    pub fn pids(&mut self) -> Result<Vec<u32>> {
        (1..=self.nodes.endpoints().len())
            .map(|id| Ok(self.nodes.node(id)?.pid()))
            .collect()
    }

    /// Reads how much memory each node uses now.
    pub fn memory(&mut self, what: &'static str) -> Result<Memory> {
        let resident = self.pids()?.into_iter().map(cpu::resident);
        Ok(Memory {
            what,
            resident_bytes: resident.collect::<Result<_>>()?,
        })
    }

    /// Like [`load::measure`]. Fails when the leader changes meanwhile.
    pub async fn measure<C: Caller>(
        &mut self,
        open: impl AsyncFnOnce() -> Result<Vec<C>> + Send + 'static,
        length: Duration,
    ) -> Result<Measurement> {
        let leader = self.leader().await?;
        let pids = self.pids()?;
        let load = load::measure(open, length, &pids).await?;
        self.nodes.all_running()?;
        let leads_now = self.leader().await?;
        ensure!(
            leads_now == leader,
            "node {leader} led at the beginning of a measurement and node {leads_now} at its end: the machine is too busy"
        );
        Ok(load)
    }

    pub async fn stop(mut self) -> Result<()> {
        self.nodes.stop().await
    }
}

/// The `billingd` of this build: the one in `TESTED_BILLINGD`, or else the one beside this program.
pub fn tested_billingd() -> Result<PathBuf> {
    match env::var_os("TESTED_BILLINGD") {
        Some(path) => fs::canonicalize(&path)
            .with_context(|| format!("TESTED_BILLINGD: cannot find {}", path.display())),
        None => binary("billingd"),
    }
}

/// The options of three nodes of this build in `folder`.
pub fn options(folder: &Path) -> Result<ClusterOptions> {
    let mut options = ClusterOptions::new(folder.join("nodes"));
    "warn".clone_into(&mut options.log);
    options.billingd = Some(tested_billingd()?);
    Ok(options)
}

/// Creates a folder on the measured disk. It is removed when the value is dropped.
pub fn folder(common: &CommonArgs) -> Result<tempfile::TempDir> {
    tempfile::Builder::new()
        .prefix("bench-")
        .tempdir_in(&common.folder)
        .with_context(|| format!("cannot make a folder in {}", common.folder.display()))
}

/// The disk space of a file, or of a folder with its contents.
pub fn bytes_on_disk(path: &Path) -> Result<u64> {
    match fs::metadata(path) {
        Ok(found) if found.is_dir() => {
            let entries = fs::read_dir(path)?;
            entries.map(|entry| bytes_on_disk(&entry?.path())).sum()
        }
        Ok(found) => Ok(found.blocks() * 512),
        // The node has just removed the file.
        Err(_) => Ok(0),
    }
}

/// Resident memory of each node, in the order of their ids.
#[derive(Debug, Serialize)]
pub struct Memory {
    /// When it was read.
    pub what: &'static str,
    pub resident_bytes: Vec<u64>,
}

impl Memory {
    /// A table row: when the memory was read, then each node's megabytes.
    pub fn row(&self) -> Vec<String> {
        let what = std::iter::once(self.what.to_owned());
        what.chain(self.resident_bytes.iter().copied().map(megabytes))
            .collect()
    }
}
