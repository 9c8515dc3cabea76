//! `billingctl lease acquire ... -- COMMAND` as a process of its own, which is killed.

use std::{fs, path::Path};

use anyhow::{Context, Result, ensure};
use billing_client::AcquireOptions;
use billing_testkit::harness::{Output, Process, TIMEOUT, wait_until};

use crate::common::{command, start_cluster};

/// False for a zombie: the process that adopted it may not have reaped it yet.
fn runs(process: &str) -> bool {
    let stat = fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
    let state = stat.rsplit_once(") ").map(|(_, rest)| rest);
    state.is_some_and(|state| !state.starts_with('Z'))
}

/// The ids in the file, once there are two.
fn two_ids(file: &Path) -> Option<[String; 2]> {
    let text = fs::read_to_string(file).ok()?;
    let ids = text.strip_suffix('\n')?.split(' ').map(str::to_owned);
    ids.collect::<Vec<_>>().try_into().ok()
}

#[tokio::test]
async fn a_command_and_its_children_end_with_billingctl_before_the_lease_does() -> Result<()> {
    let (folder, mut cluster) = start_cluster(1, &[]).await?;
    let file = folder.path().join("ids");
    // Both processes ignore SIGTERM.
    let script = "trap '' TERM; sleep 1000 & echo $$ $! > \"$1\"; wait";
    // The watchdog sends SIGKILL 4 s after billingctl dies. The lease lasts at least 2 s longer.
    let mut command = command("billingctl lease acquire report-job --ttl 9s")?;
    command
        .args(["--endpoints", &cluster.endpoint(1)])
        .args(["--", "sh", "-c", script, "sh"])
        .arg(&file);
    let mut billingctl = Process::start("billingctl", command, &Output::Discard)?;
    wait_until("the command runs", TIMEOUT, async || {
        billingctl.check_running()?;
        Ok(two_ids(&file).is_some())
    })
    .await?;
    let ids = two_ids(&file).context("two processes")?;
    ensure!(ids.iter().all(|id| runs(id)), "they run under the lease");

    billingctl.kill()?;
    let session = cluster.client.session("next").await?;
    let next = session
        .acquire_with("report-job", AcquireOptions::wait(TIMEOUT))
        .await?;
    ensure!(next.is_valid());
    for id in ids {
        ensure!(!runs(&id), "{id} goes on under the next holder's lease");
    }
    cluster.stop().await
}
