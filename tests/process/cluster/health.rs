//! What `doctor`, the clients, the web UI and the log say while a cluster is in trouble.

use anyhow::{Result, ensure};
use billing_core::AttemptOutcome;
use billing_testkit::harness::steps::{billingctl, run_in, start_cluster};
use billing_testkit::harness::{
    Cluster, ClusterOptions, FaultyDisks, Signal, TIMEOUT, invoices, wait_until,
};
use billing_testkit::http;

use crate::shared::worker::Worker;

#[tokio::test]
async fn a_voter_whose_disk_hangs_does_not_count() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut options = ClusterOptions::new(folder.path());
    let disks = FaultyDisks::install(&mut options)?;
    let mut cluster = Cluster::start(options).await?;
    let follower = cluster.wait_for_leader().await? % 3 + 1;
    cluster.wait_until_caught_up(follower).await?;
    disks.set(follower, "slow 600000")?;
    cluster.submit(invoices(1)).await?;
    wait_until("the sync has run for two seconds", TIMEOUT, async || {
        let disk = cluster
            .client
            .damage_of(&cluster.endpoint(follower))
            .await?;
        Ok(disk.sync_running_ms >= 2_000)
    })
    .await?;
    let hangs = format!("node {follower}: a write has not returned");
    let votes = "2 of 3 voters work, no further one may fail";
    billingctl(&cluster, "doctor", 1, &[&hangs, votes]).await?;
    Ok(())
}

#[tokio::test]
async fn a_lost_majority_is_named_first_and_a_lost_cluster_leads_to_the_restore() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut options = ClusterOptions::new(folder.path());
    options.http = true;
    let mut cluster = Cluster::start(options).await?;
    let leader = cluster.wait_for_leader().await?;
    cluster.node(leader % 3 + 1)?.signal(Signal::STOP)?;
    cluster.kill((leader + 1) % 3 + 1)?;
    wait_until("the leader misses its majority", TIMEOUT, async || {
        Ok(cluster
            .view(leader)
            .await?
            .not_ready
            .starts_with("no majority"))
    })
    .await?;
    let billingctl = format!("billingctl --endpoints {}", cluster.endpoints().join(","));
    let refused = run_in(&folder, &format!("{billingctl} lease acquire nightly"))?;
    let (_, message) = refused.stderr.split_once(": ").unwrap_or_default();
    ensure!(message.starts_with("no majority"), "{refused:?}");
    let url = format!("http://{}/cluster", cluster.http_address(leader));
    let page = http::get(&url).await?.body;
    ensure!(
        page.contains("No majority") && !page.contains(">Leader<"),
        "{page}"
    );

    cluster.kill(leader)?;
    cluster.kill(leader % 3 + 1)?;
    let doctor = run_in(&folder, &format!("{billingctl} doctor"))?;
    ensure!(!doctor.stderr.contains("billingctl dev"), "{doctor:?}");
    doctor.expect(2, &["billingd restore --help"])?;
    Ok(())
}

#[tokio::test]
async fn a_restart_does_not_log_an_old_alarm_again() -> Result<()> {
    let (folder, mut cluster) = start_cluster(1, &[]).await?;
    cluster.submit(invoices(1)).await?;
    let worker = Worker::start(&cluster).await?;
    let (lease, key) = worker.begin("inv-0", None).await?;
    for payment in ["pi_inv-0", "pi_second"] {
        let charged = AttemptOutcome::charged(payment)?;
        cluster
            .client
            .settle_charge("inv-0", lease.token(), &key, &charged)
            .await?;
    }
    cluster.kill(1)?;
    cluster.start_node(1)?;
    // This read waits until the log is applied again.
    cluster.client.get_invoice("inv-0", false).await?;
    cluster.stop().await?;
    let log = std::fs::read_to_string(folder.path().join("node-1.log"))?;
    assert_eq!(log.matches(" started ").count(), 2, "{log}");
    assert_eq!(log.matches("a person must look").count(), 1, "{log}");
    Ok(())
}
