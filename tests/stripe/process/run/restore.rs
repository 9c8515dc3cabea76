//! All nodes and their disks are lost during a worker's charge run, and the cluster is restored
//! from a backup.

use anyhow::{Result, ensure};
use billing_testkit::harness::Provider;
use billing_testkit::harness::steps::{back_up, billingctl, restore};

use crate::shared::disaster::{destroy, next_token, start_cluster};

const INVOICES: usize = 60;
const WORKER_FLAGS: [&str; 3] = ["--session-ttl", "2s", "--until-empty"];

#[tokio::test]
#[ignore = "long"]
async fn a_cluster_that_lost_every_disk_twice_charges_each_invoice_once() -> Result<()> {
    let (folder, mut cluster) = start_cluster(INVOICES).await?;
    let provider = Provider::start(folder.path(), &["--delay-ms", "20..80"]).await?;
    let endpoints = cluster.endpoints();
    // However slow the test is, most invoices are unpaid in the backup, and the two workers of the
    // first cluster leave 20 for the restored ones. They are slow, so that the backup and the loss
    // meet open attempts.
    let limited = [&WORKER_FLAGS[..], &["--limit", "20", "--concurrency", "2"]].concat();
    let mut worker = provider.worker("before-backup", &endpoints, &limited)?;
    provider.wait_for_charges(4).await?;

    back_up(&cluster).await?;
    worker.kill()?;

    let charged = provider.charged().await?;
    let mut worker = provider.worker("after-backup", &endpoints, &limited)?;
    provider.wait_for_charges(charged + 8).await?;
    // The workers are lost with the site.
    worker.kill()?;
    destroy(&mut cluster)?;
    let lost = cluster;

    // Restores twice from the same backup. Each restored ledger knows nothing of the leases and
    // charges since the backup.
    for name in ["second", "third"] {
        let mut cluster = restore(&lost, name).await?;
        next_token(&cluster.client).await?;
        billingctl(&cluster, "cluster allow-charges --evidence books", 0, &[]).await?;
        let charged = provider.charged().await?;
        let mut worker = provider.worker(name, &endpoints, &WORKER_FLAGS)?;
        if name == "second" {
            provider.wait_for_charges(charged + 5).await?;
            worker.kill()?;
            destroy(&mut cluster)?;
            continue;
        }
        worker.expect_exit(0, &[]).await?;
        provider.expect_paid(&cluster.client, INVOICES).await?;
        ensure!(
            cluster.client.status().await?.charge_alarms == 0,
            "a charge raised an alarm"
        );
        cluster.stop().await?;
    }
    Ok(())
}
