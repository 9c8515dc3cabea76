//! Runs the manual's lease client for the shell through faults. Only the addresses of the nodes are
//! replaced.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use billing_testkit::harness::scrape::wait_for_value;
use billing_testkit::harness::steps::{code_block, start_in};
use billing_testkit::harness::{
    Cluster, ClusterOptions, Process, Signal, TIMEOUT, VirtualNetwork, run, wait_for, wait_until,
};
use billing_testkit::{require, require_command};
use serde_json::Value;

use super::{acquire, call, held, lease_on, start};

const PAGE: &str = include_str!("../../../../docs/reference/http-leases.md");
const DEFAULT_NODES: [&str; 3] = ["127.0.0.1:8101", "127.0.0.1:8102", "127.0.0.1:8103"];
/// The TTL in the script.
const TTL: Duration = Duration::from_secs(15);

/// Each step of the work appends its token to the file `$1`, until the file `done` exists. A child of
/// the command does that.
const WORK: &str = r#"
(until [ -e done ]; do echo "$LEASE_TOKEN" >>"$1"; sleep 0.1; done) &
wait"#;

fn has_tools() -> bool {
    ["bash", "curl", "jq"]
        .iter()
        .all(|tool| require_command(tool, &["--version"]))
}

/// Saves the script under the name that the page gives it.
fn save_script(folder: &Path, nodes: &[String; 3]) -> Result<()> {
    let mut code = code_block(PAGE, "bash\n")?.to_owned();
    for (default, node) in DEFAULT_NODES.iter().zip(nodes) {
        ensure!(code.contains(default), "the script lacks {default}");
        code = code.replace(default, node);
    }
    Ok(fs::write(folder.join("with-lease"), code)?)
}

fn shell(id: &str, work: &str) -> Command {
    let mut command = Command::new("bash");
    command.args(["with-lease", id, "sh", "-c", work]);
    command.env("no_proxy", "*");
    command
}

/// The script while it runs. The id of its lease is the name of its process.
struct Holder {
    process: Process,
    folder: PathBuf,
}

impl Holder {
    /// Starts the script that is saved in `folder`.
    fn start(folder: &Path, id: &str) -> Result<Holder> {
        let mut command = shell(id, WORK);
        command.args(["sh", &format!("{id}.steps")]);
        Ok(Holder {
            process: start_in(folder, id, command)?,
            folder: folder.to_owned(),
        })
    }

    fn steps(&self) -> PathBuf {
        self.folder.join(format!("{}.steps", self.process.name()))
    }

    fn last_step(&self) -> Option<SystemTime> {
        fs::metadata(self.steps()).ok()?.modified().ok()
    }

    async fn wait_for_step_after(&mut self, time: SystemTime) -> Result<()> {
        wait_until("the work goes on", TIMEOUT, async || {
            self.process.check_running()?;
            Ok(self.last_step() > Some(time))
        })
        .await
    }

    /// Checks that `node` shows a lease with the token of the work.
    async fn check_holds(&self, node: &str) -> Result<()> {
        let lease = lease_on(node, self.process.name()).await?;
        let steps = fs::read_to_string(self.steps())?;
        let token = steps.lines().next().context("no step")?;
        ensure!(lease["token"] == token, "{token} does not hold {lease}");
        Ok(())
    }

    fn end_work(&self) -> Result<()> {
        Ok(fs::write(self.folder.join("done"), "")?)
    }

    async fn expect_loss(&mut self) -> Result<()> {
        self.process.expect_exit(75, &[]).await
    }
}

/// The shell's command has a process group of its own, which outlives a killed script.
impl Drop for Holder {
    fn drop(&mut self) {
        let _ = self.process.signal(Signal::TERM);
        let _ = self.end_work();
    }
}

async fn working(folder: &Path, nodes: &[String; 3]) -> Result<Holder> {
    save_script(folder, nodes)?;
    let mut holder = Holder::start(folder, "job")?;
    holder.wait_for_step_after(SystemTime::UNIX_EPOCH).await?;
    Ok(holder)
}

/// Calls `fault` with the leader, which is the node that the script uses. It must then work for
/// longer than a TTL, and release its lease.
async fn keeps_its_lease(
    cluster: &mut Cluster,
    mut nodes: [String; 3],
    fault: impl FnOnce(&mut Cluster, usize) -> Result<()>,
) -> Result<()> {
    let (leader, _) = cluster.wait_for_agreement().await?;
    nodes.swap(0, leader - 1);
    let mut holder = working(cluster.folder(), &nodes).await?;
    fault(cluster, leader)?;
    let past_the_ttl = SystemTime::now() + TTL + Duration::from_secs(1);
    holder.wait_for_step_after(past_the_ttl).await?;
    holder.check_holds(&nodes[1]).await?;
    holder.end_work()?;
    holder.process.expect_exit(0, &[]).await?;
    assert_eq!(lease_on(&nodes[1], "job").await?, Value::Null);
    Ok(())
}

fn addresses(cluster: &Cluster) -> [String; 3] {
    [1, 2, 3].map(|id| cluster.http_address(id))
}

/// The list of nodes for a cluster of one.
fn only_node(cluster: &Cluster) -> [String; 3] {
    [1; 3].map(|id| cluster.http_address(id))
}

fn freeze(cluster: &mut Cluster, id: usize) -> Result<()> {
    cluster.node(id)?.signal(Signal::STOP)
}

async fn outlast(fault: fn(&mut Cluster, usize) -> Result<()>) -> Result<()> {
    if !has_tools() {
        return Ok(());
    }
    let (_folder, mut cluster) = start(3, &[]).await?;
    let nodes = addresses(&cluster);
    keeps_its_lease(&mut cluster, nodes, fault).await
}

#[tokio::test]
#[ignore = "long"]
async fn it_outlasts_a_killed_leader() -> Result<()> {
    outlast(Cluster::kill).await
}

#[tokio::test]
#[ignore = "long"]
async fn it_outlasts_a_frozen_leader() -> Result<()> {
    outlast(freeze).await
}

/// The script still reaches that node.
#[tokio::test]
#[ignore = "long"]
async fn it_outlasts_a_leader_that_is_cut_off_from_the_other_nodes() -> Result<()> {
    let lan = VirtualNetwork::create(3);
    if !has_tools()
        || !require("network namespaces", lan.is_ok())
        || !require_command("nft", &["--version"])
    {
        return Ok(());
    }
    let lan = lan?;
    let folder = tempfile::tempdir()?;
    let mut options = ClusterOptions::new(folder.path());
    options.hosts = lan.hosts();
    // Each node has a network of its own, which only this test reaches.
    let flags = ["--insecure", "--http-listen", "0.0.0.0:8101"];
    options.flags = flags.map(String::from).to_vec();
    let nodes = [0, 1, 2].map(|nth| format!("{}:8101", options.hosts[nth].host));
    let mut cluster = Cluster::start(options).await?;
    let cut_off = |_: &mut Cluster, leader| lan.cut_off(leader);
    keeps_its_lease(&mut cluster, nodes, cut_off).await
}

/// Calls `fault` with every node. The work must end before the lease could expire.
async fn stop_in_time(fault: fn(&mut Cluster, usize) -> Result<()>) -> Result<()> {
    if !has_tools() {
        return Ok(());
    }
    let (folder, mut cluster) = start(3, &[]).await?;
    let nodes = addresses(&cluster);
    let mut holder = working(folder.path(), &nodes).await?;
    // A renewal between this read and the fault would move the expiry. The next one is not near.
    let expiry = wait_for("the lease was just renewed", TIMEOUT, async || {
        let sent = SystemTime::now();
        let lease = lease_on(&nodes[0], "job").await?;
        let left = lease["expires_in_ms"].as_u64().context("no lease")?;
        let expiry = sent + Duration::from_millis(left);
        let fresh_after = SystemTime::now() + TTL - Duration::from_millis(1_800);
        Ok((expiry > fresh_after).then_some(expiry))
    })
    .await?;
    (1..=3).try_for_each(|id| fault(&mut cluster, id))?;
    holder.expect_loss().await?;
    // A child that has survived its script would go on with its steps meanwhile.
    let left = expiry.duration_since(SystemTime::now()).unwrap_or_default();
    tokio::time::sleep(left + Duration::from_secs(1)).await;
    ensure!(holder.last_step() < Some(expiry), "it worked too long");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn it_stops_in_time_when_all_nodes_are_killed() -> Result<()> {
    stop_in_time(Cluster::kill).await
}

#[tokio::test]
#[ignore = "long"]
async fn it_stops_in_time_when_all_nodes_are_frozen() -> Result<()> {
    stop_in_time(freeze).await
}

/// The work goes on until the next renewal, or ends before it.
#[tokio::test]
#[ignore = "long"]
async fn it_reports_a_forced_release() -> Result<()> {
    if !has_tools() {
        return Ok(());
    }
    let (_folder, cluster) = start(1, &[]).await?;
    for ends_at_once in [false, true] {
        let folder = tempfile::tempdir()?;
        let mut holder = working(folder.path(), &only_node(&cluster)).await?;
        cluster.client.force_release("job", "test").await?;
        if ends_at_once {
            holder.end_work()?;
        }
        holder.expect_loss().await?;
        let printed = holder.process.printed();
        assert!(printed.contains("lease lost"), "{printed}");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs curl and jq"]
async fn a_signal_to_the_script_stops_the_children_of_its_command() -> Result<()> {
    if !has_tools() {
        return Ok(());
    }
    let (folder, cluster) = start(1, &[]).await?;
    let mut script = working(folder.path(), &only_node(&cluster)).await?;
    let mut other = Holder::start(folder.path(), "other")?;
    script.process.signal(Signal::TERM)?;
    let ended = script.process.ended(TIMEOUT).await?;
    ensure!(ended.is_some(), "the script still runs");
    // The other holder makes ten steps meanwhile.
    let stopped = SystemTime::now();
    other
        .wait_for_step_after(stopped + Duration::from_secs(1))
        .await?;
    ensure!(script.last_step() < Some(stopped), "the work goes on");
    Ok(())
}

/// Ctrl-Z reaches only the script's process group, so the command would work on without renewals.
#[tokio::test]
#[ignore = "needs curl and jq"]
async fn the_script_ignores_ctrl_z_and_leaves_no_child_behind() -> Result<()> {
    if !has_tools() {
        return Ok(());
    }
    let (folder, cluster) = start(1, &[]).await?;
    save_script(folder.path(), &only_node(&cluster))?;
    let mut suspended = start_in(folder.path(), "shell", shell("job", "kill -TSTP $PPID"))?;
    suspended.expect_exit(0, &[]).await?;

    // The child keeps the script's output open, so `run` would see its line.
    let mut leaving = shell("job", "(sleep 20; echo survived) &");
    let printed = run(leaving.current_dir(&folder))?.expect(0, &[])?;
    ensure!(!printed.contains("survived"), "{printed}");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn it_waits_for_the_lease_and_passes_over_a_dead_node() -> Result<()> {
    if !has_tools() {
        return Ok(());
    }
    let (folder, mut cluster) = start(3, &[]).await?;
    let (leader, _) = cluster.wait_for_agreement().await?;
    let mut nodes = addresses(&cluster);
    let follower = leader % 3 + 1;
    nodes.swap(0, follower - 1);
    cluster.kill(follower)?;
    let alive = &nodes[1];
    let lease = call(alive, "acquire", &acquire("job", "ana")).await?;
    save_script(folder.path(), &nodes)?;
    let mut holder = Holder::start(folder.path(), "job")?;
    wait_for_value(alive, "lease_waiters", 1.0).await?;
    assert_eq!(holder.last_step(), None);
    call(alive, "release", &held(&lease)).await?;
    holder.wait_for_step_after(SystemTime::UNIX_EPOCH).await?;
    holder.check_holds(alive).await?;
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn it_runs_as_the_page_says() -> Result<()> {
    if !has_tools() || !require_command("shellcheck", &["--version"]) {
        return Ok(());
    }
    let (folder, cluster) = start(1, &[]).await?;
    save_script(folder.path(), &only_node(&cluster))?;
    let in_folder = |mut command: Command| run(command.current_dir(&folder));
    let mut lint = Command::new("shellcheck");
    lint.arg("with-lease");
    in_folder(lint)?.expect(0, &[])?;
    in_folder(shell("a \"b\"/é", "echo under $LEASE_TOKEN; exit 3"))?.expect(3, &["under "])?;
    in_folder(shell("", "true"))?.expect(75, &["no lease", "id must be"])?;
    Ok(())
}
