//! A charge run while nodes and workers are killed at random moments. The ledger must agree with
//! the provider's books.

use std::time::Duration;

use anyhow::{Result, ensure};
use billing_testkit::harness::steps::start_cluster;
use billing_testkit::harness::{Process, Provider, TEST_KEY, invoices};

use crate::shared::random::{NODES, random_below, random_nodes};

/// A killed worker's session really expires. If a stall ends one early, its worker opens another.
const WORKER_FLAGS: [&str; 3] = ["--until-empty", "--session-ttl", "2s"];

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
        let killed = random_nodes();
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
