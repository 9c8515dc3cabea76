//! Steps that tests of several topics and packages share.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use billing_client::{Client, SessionId, v1};
use futures::TryStreamExt;
use tempfile::TempDir;

use super::{
    Cluster, ClusterOptions, Finished, Output, Process, Signal, TIMEOUT, binary, run, wait_until,
};
use crate::python_with;

/// Starts a cluster in a temporary folder. The folder must live as long as the cluster.
pub async fn start_cluster(nodes: usize, flags: &[&str]) -> Result<(TempDir, Cluster)> {
    let folder = tempfile::tempdir()?;
    let mut options = ClusterOptions::new(folder.path());
    options.nodes = nodes;
    options.flags = flags.iter().map(ToString::to_string).collect();
    Ok((folder, Cluster::start(options).await?))
}

/// The options of a cluster of one node, for a test whose subject is not replication.
pub fn one_node(folder: impl Into<PathBuf>) -> ClusterOptions {
    ClusterOptions {
        nodes: 1,
        ..ClusterOptions::new(folder)
    }
}

/// The command for a line whose first word names one of our programs.
pub fn command(line: &str) -> Result<Command> {
    let mut words = line.split_whitespace();
    let mut command = Command::new(binary(words.next().context("no program")?)?);
    command.args(words);
    Ok(command)
}

/// Runs such a line in `folder`.
pub fn run_in(folder: impl AsRef<Path>, line: &str) -> Result<Finished> {
    run(command(line)?.current_dir(folder))
}

/// Writes a file into `folder`, and returns its path.
pub fn write_in(folder: impl AsRef<Path>, name: &str, text: &str) -> Result<String> {
    let path = folder.as_ref().join(name);
    fs::write(&path, text)?;
    Ok(path.display().to_string())
}

/// Starts a command in `folder`, where its output goes to `NAME.log`.
pub fn start_in(folder: impl AsRef<Path>, name: &str, mut command: Command) -> Result<Process> {
    let log = folder.as_ref().join(format!("{name}.log"));
    command.current_dir(folder);
    Process::start(name, command, &Output::File(log))
}

/// Runs `billingctl LINE` in the cluster's folder, checks its exit code and words, and returns its
/// standard output.
pub async fn billingctl(
    cluster: &Cluster,
    line: &str,
    code: i32,
    words: &[&str],
) -> Result<String> {
    let endpoints = cluster.endpoints().join(",");
    let line = format!("billingctl --endpoints {endpoints} {line}");
    let folder = cluster.folder().to_owned();
    let finished = tokio::task::spawn_blocking(move || run_in(folder, &line)).await??;
    finished.expect(code, words)
}

/// Runs a command line as an operator's shell does.
pub fn shell(cluster: &Cluster, line: &str) -> Result<Finished> {
    let script = format!("PATH=\"$(dirname \"$BILLINGCTL\"):$PATH\"; {line}");
    run(Command::new("sh")
        .args(["-c", &script])
        .env("BILLINGCTL", binary("billingctl")?)
        .env("BILLINGCTL_ENDPOINTS", cluster.endpoints().join(",")))
}

/// Waits until `doctor` prints `line`, however wide its columns are.
pub async fn wait_for_doctor(cluster: &Cluster, line: &str) -> Result<()> {
    wait_until(line, TIMEOUT, async || {
        let printed = cluster.billingctl(&["doctor"]).await?.stdout;
        let words: Vec<&str> = printed.split_whitespace().collect();
        Ok(words.join(" ").contains(line))
    })
    .await
}

/// Writes the file `backup` into the cluster's folder.
pub async fn back_up(cluster: &Cluster) -> Result<()> {
    billingctl(cluster, "cluster backup --out backup", 0, &[]).await?;
    Ok(())
}

/// Restores that file for every node into the subfolder `name`, and starts the nodes at the
/// addresses of the lost ones.
pub async fn restore(lost: &Cluster, name: &str) -> Result<Cluster> {
    let mut options = ClusterOptions::new(lost.folder().join(name));
    options.nodes = lost.endpoints().len();
    options.ports = lost.ports();
    fs::create_dir_all(&options.folder)?;
    let mut line = format!("cluster restore backup --peers {}", lost.peers());
    // Each path ends in `/`, as a shell completes it.
    line.extend((1..=options.nodes).map(|id| format!(" --node {id}={name}/node-{id}/")));
    billingctl(lost, &line, 0, &[]).await?;
    Cluster::start(options).await
}

/// Returns when every thread has stopped. On a busy machine that is well after the signal.
pub async fn suspend(process: &mut Process) -> Result<()> {
    process.signal(Signal::STOP)?;
    wait_until("every thread has stopped", TIMEOUT, async || {
        Ok(fs::read_dir(format!("/proc/{}/task", process.pid()))?
            .flatten()
            .all(|thread| {
                let status = fs::read_to_string(thread.path().join("status"));
                status.is_ok_and(|status| status.contains("(stopped)"))
            }))
    })
    .await
}

/// Ends each session under which `holder` has a lease, as the end of its TTL would. The session can
/// then have a TTL that no stall uses up, and the test does not wait for it.
pub async fn end_sessions(client: &Client, holder: &str) -> Result<()> {
    let request = v1::ListLeasesRequest {
        holder: holder.to_owned(),
        ..Default::default()
    };
    let leases: Vec<_> = client.leases(request).try_collect().await?;
    for lease in leases {
        let session = SessionId::from_slice(&lease.session_id)?;
        client.close_session(session).await?;
    }
    Ok(())
}

/// The path of a file of the repository. The working directory of a test is its package's folder.
pub fn repository_path(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../..")
        .join(path)
}

/// A Python that imports the client from `proto/python`, or `None` if the test is skipped.
pub fn python_with_client() -> Option<Command> {
    let mut python = Command::new(python_with("grpc, google.protobuf")?);
    let package = repository_path("proto/python");
    python.arg("-B").env("PYTHONPATH", package);
    Some(python)
}

/// The first block of code in this language on a page of the manual.
pub fn code_block<'a>(page: &'a str, language: &str) -> Result<&'a str> {
    let block = page
        .split("```")
        .find_map(|block| block.strip_prefix(language));
    block.with_context(|| format!("the page has no {language} block"))
}
