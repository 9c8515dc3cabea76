//! Measures the start of a killed node: as the load has left it, and from a new snapshot alone.

use std::time::Instant;

use anyhow::Result;
use billing_testkit::harness::{TIMEOUT, wait_until};
use serde::Serialize;

use crate::{
    cluster::BenchCluster,
    cpu,
    report::{Report, megabytes},
};

#[derive(Debug, Serialize)]
pub struct Restart {
    pub seconds: f64,
    pub cpu_seconds: f64,
    pub resident_bytes: u64,
}

/// Restarts a follower, if there is one, and reports both starts.
pub async fn measure(cluster: &mut BenchCluster, report: &mut Report) -> Result<()> {
    let node = follower(cluster).await?;
    let with_replay = restart(cluster, node).await?;
    with_replay.add_to(report, "restart", "after the load")?;
    let endpoint = cluster.nodes.endpoint(node);
    let snapshot = ["cluster", "snapshot", &endpoint];
    cluster.nodes.billingctl(&snapshot).await?.expect(0, &[])?;
    let from_snapshot = restart(cluster, node).await?;
    from_snapshot.add_to(report, "restart_from_snapshot", "after a snapshot")?;
    let ratio = with_replay.seconds / from_snapshot.seconds;
    report.line(format!(
        "the first start took {ratio:.1} times as long as the second"
    ));
    report.fact("restart_ratio", ratio);
    Ok(())
}

/// The id of a follower, or of the only node.
pub async fn follower(cluster: &mut BenchCluster) -> Result<usize> {
    Ok(cluster.leader().await? % cluster.pids()?.len() + 1)
}

/// Kills a node, starts it, and returns when it has applied as much as before.
pub async fn restart(cluster: &mut BenchCluster, node: usize) -> Result<Restart> {
    let applied = cluster.nodes.view(node).await?.applied_index;
    cluster.nodes.kill(node)?;
    let begun = Instant::now();
    cluster.nodes.start_node(node)?;
    wait_until("the node has applied its log", TIMEOUT, async || {
        Ok(cluster.nodes.view(node).await?.applied_index >= applied)
    })
    .await?;
    let pid = cluster.nodes.node(node)?.pid();
    Ok(Restart {
        seconds: begun.elapsed().as_secs_f64(),
        cpu_seconds: cpu::used(pid)?.as_secs_f64(),
        resident_bytes: cpu::resident(pid)?,
    })
}

impl Restart {
    fn add_to(&self, report: &mut Report, fact: &str, when: &str) -> Result<()> {
        report.line(format!(
            "killed {when}, a node has caught up after {:.2} s and {:.2} s of CPU time, with {} MB of memory",
            self.seconds,
            self.cpu_seconds,
            megabytes(self.resident_bytes)
        ));
        report.fact(fact, serde_json::to_value(self)?);
        Ok(())
    }
}
