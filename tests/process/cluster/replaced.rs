//! A cluster that comes back beside its restored standby stops, until an operator lifts that.

use anyhow::{Result, ensure};
use billing_client::v1::InvoiceStatus;
use billing_core::AttemptOutcome;
use billing_testkit::harness::steps::{
    back_up, billingctl, command, run_in, start_cluster, start_in,
};
use billing_testkit::harness::{Cluster, ClusterOptions, Process, TIMEOUT, invoices, wait_until};
use billing_testkit::http;

use crate::shared::worker::Worker;

const STOPPED: &str = "this cluster has stopped, because the restore local+";
const LIFT: &str = "cluster lift-stop --evidence mistake";

fn restored_flags(client: &str, raft: &str) -> String {
    format!("--data-dir new --node-id 2 --listen {client} --raft-listen {raft} --http-listen off")
}

fn start_restored(old: &Cluster, client: &str, raft: &str) -> Result<Process> {
    let run = command(&format!("billingd {}", restored_flags(client, raft)))?;
    start_in(old.folder(), "restored", run)
}

/// Restores node 2 alone from `source`, and starts it with these addresses.
async fn restore(old: &Cluster, source: &str, client: &str, raft: &str) -> Result<Process> {
    let flags = restored_flags(client, raft);
    let restore = format!("billingd restore --alone {source} {flags}");
    run_in(old.folder(), &restore)?.expect(0, &[])?;
    let mut restored = start_restored(old, client, raft)?;
    restored.wait_for_words("restored: grants wait").await?;
    Ok(restored)
}

/// Runs `billingctl LINE` at node 1 alone.
fn at_old_voter(old: &Cluster, line: &str, code: i32, words: &[&str]) -> Result<()> {
    let endpoint = old.endpoint(1);
    let line = format!("billingctl --endpoints {endpoint} --timeout 3s {line}");
    run_in(old.folder(), &line)?.expect(code, words)?;
    Ok(())
}

#[tokio::test]
async fn an_old_voter_stops_beside_its_restored_standby_and_remembers_that() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut options = ClusterOptions::new(folder.path());
    options.nodes = 1;
    options.http = true;
    let mut old = Cluster::start(options).await?;
    let standby = old.join(None, &["--standby"])?;
    old.submit(invoices(2)).await?;
    let worker = Worker::start(&old).await?;
    let (lease, key) = worker.begin("inv-0", None).await?;
    old.wait_until_caught_up(standby).await?;
    let at = old.view(1).await?.members[1].clone();
    old.kill(1)?;
    old.kill(standby)?;
    let source = "--old-data-dir node-2";
    let mut restored = restore(&old, source, &at.client_address, &at.raft_address).await?;

    old.start_node(1)?;
    wait_until("the stop has ended the lease", TIMEOUT, async || {
        let status = old.view(1).await?;
        Ok(status.not_ready.is_empty() && status.leases == 0)
    })
    .await?;
    at_old_voter(&old, "invoice paid inv-1 --reference t-1", 2, &[STOPPED])?;
    at_old_voter(&old, "doctor", 1, &["FAIL  replaced", &at.raft_address])?;
    at_old_voter(&old, LIFT, 2, &["still answers"])?;
    for (path, words) in [
        ("", "This cluster has stopped"),
        ("metrics", "billingd_cluster_replaced 1"),
    ] {
        let shown = http::get(&format!("http://{}/{path}", old.http_address(1))).await?;
        ensure!(shown.body.contains(words), "{}", shown.body);
    }

    restored.kill()?;
    old.kill(1)?;
    old.start_node(1)?;
    old.wait_for_leader().await?;
    at_old_voter(&old, "lease acquire nightly", 2, &[STOPPED])?;
    let charged = AttemptOutcome::charged("pi_inv-0")?;
    let client = &old.client;
    client
        .settle_charge("inv-0", lease.token(), &key, &charged)
        .await?;
    let paid = client.get_invoice("inv-0", false).await?;
    assert_eq!(paid.status(), InvoiceStatus::Paid);

    at_old_voter(&old, LIFT, 0, &["allow-charges"])?;
    at_old_voter(&old, "invoice paid inv-1 --reference t-1", 0, &[])?;
    let status = old.view(1).await?;
    assert!(!status.charges_allowed && status.grants_in_ms > 0);
    at_old_voter(&old, LIFT, 2, &["has not stopped"])?;

    let _back = start_restored(&old, &at.client_address, &at.raft_address)?;
    wait_until("the cluster stops again", TIMEOUT, async || {
        Ok(old.client.ledger(true).await?.replaced_by.is_some())
    })
    .await
}

#[tokio::test]
async fn a_rehearsed_restore_that_calls_production_does_not_stop_it() -> Result<()> {
    let (_folder, mut production) = start_cluster(1, &[]).await?;
    back_up(&production).await?;
    let ports = billing_testkit::harness::free_ports(2)?;
    let [client, raft] = [0, 1].map(|nth| format!("127.0.0.1:{}", ports[nth]));
    let _rehearsal = restore(&production, "backup", &client, &raft).await?;
    // By mistake, the rehearsal takes production's node for a member of its own.
    let voter = production.view(1).await?.members[0].clone();
    let rehearsal = billing_client::Client::connect([&client]).await?;
    rehearsal
        .add_learner(7, &voter.client_address, &voter.raft_address)
        .await?;
    // This call greets each member.
    rehearsal.lift_stop("nothing has stopped").await?;
    assert_eq!(rehearsal.ledger(false).await?.replaced_by, None);
    billingctl(&production, "lease acquire nightly", 0, &[]).await?;
    production.stop().await
}
