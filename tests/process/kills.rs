//! Charge runs while nodes and workers are killed at random moments, and the start of a killed node.
//! The ledger must agree with the provider's books.

use std::time::Duration;

use anyhow::{Result, ensure};
use billing_env::Env;
use billing_testkit::harness::{Process, Provider, TEST_KEY, TIMEOUT, invoices, wait_until};

use crate::common::start_cluster;

const NODES: usize = 3;
/// A killed worker's session really expires. If a stall ends one early, its worker opens another.
const WORKER_FLAGS: [&str; 3] = ["--until-empty", "--session-ttl", "2s"];

/// A random number below `bound`.
fn random_below(bound: u64) -> u64 {
    Env::real().random.next_u64() % bound
}

#[tokio::test]
#[ignore = "long"]
async fn each_invoice_is_charged_once_while_nodes_and_workers_are_killed() -> Result<()> {
    const INVOICES: usize = 240;
    const ROUNDS: usize = 8;
    // So often that some nodes are killed between a snapshot and the purge of the log.
    let (folder, mut cluster) = start_cluster(NODES, &["--snapshot-every", "150"]).await?;
    let faults = ["--delay-ms", "20..120", "--lose-reply-every", "11"];
    let mut provider = Provider::start(folder.path(), &faults).await?;
    cluster.submit(invoices(INVOICES)).await?;
    let endpoints = cluster.endpoints();
    let mut workers = Vec::new();
    for number in 0..2 {
        workers.push(provider.worker(&format!("worker-{number}"), &endpoints, &WORKER_FLAGS)?);
    }
    for round in 0..ROUNDS {
        // The random pause puts each kill at another moment of the run.
        tokio::time::sleep(Duration::from_millis(random_below(400))).await;
        let first = 1 + random_below(NODES as u64) as usize;
        // Kills one, two or all nodes.
        let count = [1, 1, 2, NODES][random_below(4) as usize];
        let killed: Vec<usize> = (0..count)
            .map(|nth| (first - 1 + nth) % NODES + 1)
            .collect();
        let mut summary = format!("round {round}: killed nodes {killed:?}");
        for &id in &killed {
            cluster.kill(id)?;
        }
        if random_below(3) == 0 {
            let index = random_below(workers.len() as u64) as usize;
            // The worker may have ended because no invoice is left.
            if workers[index].exited()?.is_none() {
                workers[index].kill()?;
            }
            summary += &format!(", worker {index}");
            let name = format!("worker-{}", round + 2);
            workers[index] = provider.worker(&name, &endpoints, &WORKER_FLAGS)?;
        }
        println!("{summary}");
        tokio::time::sleep(Duration::from_millis(random_below(600))).await;
        for &id in &killed {
            cluster.start_node(id)?;
        }
        cluster.wait_for_leader().await?;
        provider.charged().await?;
    }
    for worker in &mut workers {
        worker.expect_exit(0, &[]).await?;
    }
    let logs =
        workers.iter().map(Process::printed).collect::<String>() + &provider.process().printed();
    ensure!(!logs.contains(TEST_KEY), "the key is in a log");
    cluster.all_running()?;
    provider.expect_paid(&cluster.client, INVOICES).await?;
    ensure!(
        cluster.client.status().await?.charge_alarms == 0,
        "a charge raised an alarm"
    );
    cluster.stop().await
}

#[tokio::test]
#[ignore = "long"]
async fn few_entries_with_much_work_show_progress_at_a_start_and_then_get_a_snapshot() -> Result<()>
{
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    let mut all = invoices(70_000);
    let first: Vec<_> = all.by_ref().take(45_000).collect();
    cluster.submit(first).await?;
    cluster.kill(1)?;
    cluster.start_node(1)?;
    cluster.node(1)?.wait_for_words("replaying the log").await?;
    cluster.node(1)?.wait_for_words("percent=90").await?;
    ensure!(cluster.view(1).await?.snapshot_index == 0, "not due yet");
    cluster.submit(all).await?;
    wait_until("a snapshot is written", TIMEOUT, async || {
        Ok(cluster.view(1).await?.snapshot_index > 0)
    })
    .await?;
    cluster.stop().await
}
