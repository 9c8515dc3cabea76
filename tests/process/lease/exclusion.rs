//! Processes exclude each other with leases of a real cluster. The proof is outside billingd: a
//! folder that only one process can create.

use std::fs;

use anyhow::Result;
use billing_testkit::harness::steps::{command, start_cluster, start_in};

const PROCESSES: usize = 12;
/// Runs under the lease. mkdir fails if another process is inside, and `set -e` then ends the shell
/// with an error.
const SCRIPT: &str = "set -e; mkdir inside; n=$(cat count); echo $((n + 1)) > count
    echo $BILLING_TOKEN >> tokens; rmdir inside";

#[tokio::test]
async fn only_one_process_at_a_time_holds_an_invoice_while_the_leader_is_killed() -> Result<()> {
    let (folder, mut cluster) = start_cluster(3, &[]).await?;
    fs::write(folder.path().join("count"), "0\n")?;
    let leader = cluster.wait_for_leader().await?;
    let endpoints = cluster.endpoints().join(",");
    let mut running = Vec::new();
    for number in 0..PROCESSES {
        let line = "billingctl lease acquire inv-shared --ttl 1m --wait 2m --timeout 2m";
        let mut command = command(line)?;
        command.args(["--endpoints", &endpoints, "--", "sh", "-c", SCRIPT]);
        running.push(start_in(&folder, &format!("holder-{number}"), command)?);
    }
    cluster.kill(leader)?;
    for process in &mut running {
        process.expect_exit(0, &[]).await?;
    }
    let count = fs::read_to_string(folder.path().join("count"))?;
    assert_eq!(count.trim(), PROCESSES.to_string());
    let written = fs::read_to_string(folder.path().join("tokens"))?;
    let tokens: Vec<u64> = written.lines().map(str::parse).collect::<Result<_, _>>()?;
    assert!(tokens.is_sorted_by(|one, next| one < next), "{tokens:?}");
    cluster.stop().await
}
