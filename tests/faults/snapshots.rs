//! A node catches up by snapshot while many sessions expire. The leader keeps ten thousand log
//! entries for slow followers, so the test must write more than that, which takes minutes.

use std::time::Duration;

use anyhow::{Result, ensure};
use billing_client::{AcquireOptions, Client};
use billing_testkit::harness::{Cluster, ClusterOptions, TIMEOUT, wait_until};

use crate::{Fault, NODES};

pub const FAULTS: &[Fault] = &[Fault {
    name: "snapshot: a node installs one while sessions expire",
    needs: &[],
    run: || Box::pin(snapshot_installed_while_sessions_expire()),
}];

/// Ten thousand entries take minutes on a busy machine.
const PURGE_TIMEOUT: Duration = Duration::from_secs(600);
const CLIENTS: usize = 6;

/// Acquires leases without keep-alives, one after the other, until it is dropped. Each lease ends a
/// second later.
struct ExpiringLeases(tokio::task::JoinHandle<Result<()>>);

impl ExpiringLeases {
    fn start(client: Client, client_id: usize) -> ExpiringLeases {
        ExpiringLeases(tokio::spawn(async move {
            let options = AcquireOptions::default().ttl(Duration::from_secs(1));
            for number in 0_u64.. {
                let invoice = format!("forgotten-{client_id}-{number}");
                // The outcome may be unknown while the leader changes. Continue with another
                // invoice.
                if let Ok(lease) = client.acquire(&invoice, "nobody", options).await {
                    lease.settled();
                }
            }
            Ok(())
        }))
    }
}

impl Drop for ExpiringLeases {
    fn drop(&mut self) {
        self.0.abort();
    }
}

async fn snapshot_installed_while_sessions_expire() -> Result<()> {
    /// Log entries after the snapshot. For each one, the nodes compare their states.
    const ENTRIES_AFTER_SNAPSHOT: u64 = 64;
    let folder = tempfile::tempdir()?;
    let mut options = ClusterOptions::new(folder.path().join("nodes"));
    options.flags = ["--snapshot-every", "100"].map(str::to_owned).to_vec();
    let mut cluster = Cluster::start(options).await?;
    let client = cluster.client.clone();
    let leader = cluster.wait_for_leader().await?;
    let lagging = leader % NODES + 1;
    let expiring: Vec<_> = (0..CLIENTS)
        .map(|client_id| ExpiringLeases::start(client.clone(), client_id))
        .collect();
    let clients_run = || expiring.iter().all(|task| !task.0.is_finished());
    let leader_endpoint = cluster.endpoint(leader);
    let lagging_endpoint = cluster.endpoint(lagging);
    wait_until("the lagging node has log entries", TIMEOUT, async || {
        Ok(client.status_of(&lagging_endpoint).await?.last_log_index > 50)
    })
    .await?;
    let last_index_before = client.status_of(&lagging_endpoint).await?.last_log_index;
    cluster.kill(lagging)?;
    wait_until(
        "the leader purges the entries that the lagging node needs",
        PURGE_TIMEOUT,
        async || {
            ensure!(clients_run(), "a client stopped");
            Ok(client.status_of(&leader_endpoint).await?.first_log_index > last_index_before + 100)
        },
    )
    .await?;
    println!("  the log entries that node {lagging} needs are purged");
    cluster.start_node(lagging)?;
    let mut installed = 0;
    wait_until(
        "the lagging node has installed a snapshot",
        TIMEOUT,
        async || {
            cluster.all_running()?;
            let Ok(view) = client.status_of(&lagging_endpoint).await else {
                return Ok(false);
            };
            installed = view.snapshot_index;
            Ok(view.applied_index > last_index_before
                && view.applied_index >= installed
                && installed > last_index_before)
        },
    )
    .await?;
    println!(
        "  it had entries up to {last_index_before}, and installed a snapshot of index {installed}"
    );
    let goal = client.status_of(&leader_endpoint).await?.applied_index + ENTRIES_AFTER_SNAPSHOT;
    wait_until(
        "the lagging node applies more entries",
        TIMEOUT,
        async || {
            cluster.all_running()?;
            ensure!(clients_run(), "a client stopped");
            Ok(client.status_of(&lagging_endpoint).await?.applied_index >= goal)
        },
    )
    .await?;
    // The snapshot must not keep sessions that have expired: a TTL after the last acquire, no node
    // has a lease or session.
    drop(expiring);
    for id in 1..=NODES {
        let endpoint = cluster.endpoint(id);
        wait_until("every session has ended", TIMEOUT, async || {
            let view = client.status_of(&endpoint).await?;
            Ok(view.leases == 0 && view.sessions == 0)
        })
        .await?;
    }
    cluster.all_running()?;
    cluster.stop().await
}
