//! Nodes join, are replaced and leave a real cluster while clients acquire and release leases.
//! Every acknowledged lease is in the audit log, tokens only grow, and no client fails.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use billing_client::{AcquireOptions, Client, SessionOptions};
use billing_proto::v1;
use billing_proto::v1::cluster_service_client::ClusterServiceClient;
use billing_testkit::harness::{Cluster, NodeView, TIMEOUT, wait_until};
use tokio::task::JoinHandle;
use tonic::transport::{Channel, Endpoint};

use crate::common::start_cluster;

const EXIT_CONTRADICTED: i32 = 7;
const EXIT_NOT_JOINED: i32 = 9;
const EXIT_FOLDER: i32 = 3;
const CLIENTS: usize = 3;
/// How long a client holds each lease. Without a pause, the clients would use all cores.
const HELD_FOR: Duration = Duration::from_millis(30);

/// Clients that each acquire and release the lease on one invoice, again and again.
struct Load {
    stop: Arc<AtomicBool>,
    released: Arc<AtomicU64>,
    clients: Vec<JoinHandle<Result<Vec<u64>>>>,
}

impl Load {
    /// Starts clients that know only `endpoints`.
    async fn start(endpoints: Vec<String>) -> Result<Load> {
        let stop = Arc::new(AtomicBool::new(false));
        let released = Arc::new(AtomicU64::new(0));
        let mut clients = Vec::new();
        for number in 0..CLIENTS {
            let client = Client::builder().endpoints(endpoints.clone());
            let client = client.deadline(TIMEOUT).build()?;
            let options = SessionOptions::new(format!("load-{number}"), Duration::from_secs(60));
            let session = client.open_session(options).await?;
            let (stop, released) = (stop.clone(), released.clone());
            clients.push(tokio::spawn(async move {
                let invoice = format!("busy-{number}");
                let mut tokens = Vec::new();
                while !stop.load(Ordering::SeqCst) {
                    let lease = session
                        .acquire(&invoice, AcquireOptions::wait(TIMEOUT))
                        .await
                        .with_context(|| format!("{invoice} after {} leases", tokens.len()))?;
                    tokens.push(lease.token().0);
                    tokio::time::sleep(HELD_FOR).await;
                    lease.release().await.context("release")?;
                    released.fetch_add(1, Ordering::SeqCst);
                }
                session.close().await?;
                Ok(tokens)
            }));
        }
        Ok(Load {
            stop,
            released,
            clients,
        })
    }

    /// Waits until the clients have released 5 more leases each, on average.
    async fn wait_for_progress(&self) -> Result<()> {
        let wanted = self.released.load(Ordering::SeqCst) + 5 * CLIENTS as u64;
        wait_until("the clients make progress", TIMEOUT, async || {
            if let Some(ended) = self.clients.iter().position(JoinHandle::is_finished) {
                bail!("client {ended} stopped");
            }
            Ok(self.released.load(Ordering::SeqCst) >= wanted)
        })
        .await
    }

    /// Stops the clients, and checks that the audit log has every lease that they were granted.
    async fn stop_and_check(self, cluster: &Cluster) -> Result<()> {
        self.stop.store(true, Ordering::SeqCst);
        let mut acknowledged = Vec::new();
        for (number, client) in self.clients.into_iter().enumerate() {
            let tokens = client.await??;
            ensure!(!tokens.is_empty(), "client {number} never had a lease");
            ensure!(
                tokens.windows(2).all(|pair| pair[0] < pair[1]),
                "tokens of client {number} do not grow: {tokens:?}"
            );
            acknowledged.extend(tokens);
        }
        acknowledged.sort_unstable();
        ensure!(
            acknowledged.windows(2).all(|pair| pair[0] < pair[1]),
            "a token was given twice"
        );
        // Reads the newest member's copy. A member that has just started refuses reads until it has
        // caught up.
        let mut client = operator(&cluster.endpoint(cluster.endpoints().len()))?;
        let mut logged = Vec::new();
        wait_until("the audit log is served", TIMEOUT, async || {
            let request = v1::ReadAuditLogRequest::default();
            let mut records = match client.read_audit_log(request).await {
                Ok(records) => records.into_inner(),
                Err(status) if status.code() == tonic::Code::Unavailable => return Ok(false),
                Err(status) => bail!(status),
            };
            while let Some(answer) = records.message().await? {
                let record = answer.record.context("a record")?;
                if record.invoice_id.starts_with("busy-") && record.token != 0 {
                    logged.push(record.token);
                }
            }
            Ok(true)
        })
        .await?;
        logged.sort_unstable();
        for token in acknowledged {
            ensure!(
                logged.binary_search(&token).is_ok(),
                "lease {token} was acknowledged and is lost"
            );
        }
        Ok(())
    }
}

fn operator(address: &str) -> Result<ClusterServiceClient<Channel>> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?;
    Ok(ClusterServiceClient::new(endpoint.connect_lazy()))
}

fn voters(view: &NodeView) -> Vec<u64> {
    let voters = view.members.iter().filter(|member| member.voter);
    voters.map(|member| member.node_id).collect()
}

/// Waits until these nodes are the voters, as the leader reports them.
async fn wait_for_voters(cluster: &Cluster, wanted: &[u64]) -> Result<()> {
    wait_until(&format!("the voters are {wanted:?}"), TIMEOUT, async || {
        let leader = cluster.leader().await;
        Ok(leader.is_some_and(|leader| voters(&leader) == wanted))
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_lease_is_lost_while_nodes_join_and_leave_under_load() -> Result<()> {
    // The nodes take snapshots between the changes.
    let (_folder, mut cluster) = start_cluster(3, &["--snapshot-every", "100"]).await?;
    let load = Load::start(cluster.endpoints()).await?;
    load.wait_for_progress().await?;

    // Grow from three voters to five. Four voters need --allow-even.
    let fourth = cluster.join(None, &["--voter", "--allow-even"])?;
    wait_for_voters(&cluster, &[1, 2, 3, 4]).await?;
    let fifth = cluster.join(None, &["--voter"])?;
    wait_for_voters(&cluster, &[1, 2, 3, 4, 5]).await?;
    load.wait_for_progress().await?;
    assert_eq!((fourth, fifth), (4, 5));

    // Ask the leader to remove itself. It answers, and then ends.
    let leader = cluster.wait_for_leader().await?;
    let remaining = cluster.client.remove_member(leader as u64, true).await?;
    ensure!(
        remaining
            .iter()
            .all(|member| member.node_id != leader as u64),
        "{remaining:?}"
    );
    let removed = format!("node {leader} was removed");
    let words = [&removed, "billingd join"];
    cluster
        .expect_exit(leader, EXIT_CONTRADICTED, &words)
        .await?;
    load.wait_for_progress().await?;

    // Kill a follower. One command joins a new node in its place.
    let new_leader = cluster.wait_for_leader().await?;
    let dead = (1..=5)
        .find(|id| ![leader, new_leader].contains(id))
        .context("a follower")?;
    cluster.kill(dead)?;
    let replaces = dead.to_string();
    let sixth = cluster.join(None, &["--replaces", &replaces])?;
    let mut wanted: Vec<u64> = (1..=6).collect();
    wanted.retain(|&id| id != leader as u64 && id != dead as u64);
    wait_for_voters(&cluster, &wanted).await?;
    load.wait_for_progress().await?;

    // After kill -9, the same command restarts the same node.
    cluster.kill(sixth)?;
    cluster.join(Some(sixth), &["--replaces", &replaces])?;
    wait_until("the new node serves again", TIMEOUT, async || {
        Ok(voters(&cluster.view(sixth).await?) == wanted)
    })
    .await?;

    // The replaced node may not return, and no new node may use its id.
    cluster.join(Some(dead), &[])?;
    let words = ["was removed", "never used again"];
    cluster.expect_exit(dead, EXIT_CONTRADICTED, &words).await?;
    std::fs::remove_dir_all(cluster.data(dead))?;
    cluster.join(Some(dead), &["--voter"])?;
    let words = ["never used twice", "such as 7"];
    cluster.expect_exit(dead, EXIT_NOT_JOINED, &words).await?;
    ensure!(!cluster.data(dead).exists(), "a data folder was created");

    load.wait_for_progress().await?;
    load.stop_and_check(&cluster).await
}

#[tokio::test]
async fn a_refused_join_says_why_and_creates_no_data_folder() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(3, &[]).await?;

    // Without --allow-even, the fourth node stays a learner. The same command with the flag makes
    // it a voter.
    let fourth = cluster.join(None, &["--voter"])?;
    let words = ["4 voters", "allow_even", "a learner meanwhile"];
    cluster.expect_exit(fourth, EXIT_NOT_JOINED, &words).await?;
    cluster.join(Some(fourth), &["--voter", "--allow-even"])?;
    wait_for_voters(&cluster, &[1, 2, 3, 4]).await?;

    // The data folder holds foreign files.
    let fifth = cluster.join(None, &[])?;
    cluster.kill(fifth)?;
    let foreign = cluster.data(6);
    std::fs::create_dir_all(&foreign)?;
    std::fs::write(foreign.join("letters"), b"dear")?;
    let sixth = cluster.join(None, &[])?;
    assert_eq!(sixth, 6);
    let words = ["letters", "choose an empty folder"];
    cluster.expect_exit(sixth, EXIT_FOLDER, &words).await?;
    assert_eq!(std::fs::read(foreign.join("letters"))?, b"dear");

    // A voter that lost its folder may not return under its id.
    cluster.kill(fourth)?;
    std::fs::remove_dir_all(cluster.data(fourth))?;
    cluster.join(Some(fourth), &["--voter", "--allow-even"])?;
    let words = ["is a voter of this cluster", "--replaces"];
    cluster.expect_exit(fourth, EXIT_NOT_JOINED, &words).await?;

    // No node runs.
    cluster.stop().await?;
    let seventh = cluster.join(None, &["--voter"])?;
    let words = ["--cluster", "a majority of the nodes runs"];
    cluster
        .expect_exit(seventh, EXIT_NOT_JOINED, &words)
        .await?;
    ensure!(!cluster.data(seventh).exists(), "a data folder was created");
    Ok(())
}

#[tokio::test]
async fn a_node_that_has_joined_listens_where_the_members_know_it() -> Result<()> {
    // The membership is then in a snapshot.
    let (_folder, mut cluster) = start_cluster(3, &["--snapshot-every", "100"]).await?;
    let fourth = cluster.join(None, &[])?;
    cluster.wait_until_caught_up(fourth).await?;
    for founded_or_joined in [2, fourth] {
        // The node finds its addresses only if its log holds the membership.
        cluster.wait_until_caught_up(founded_or_joined).await?;
        cluster.kill(founded_or_joined)?;
        cluster.start_node_without_addresses(founded_or_joined)?;
        cluster.wait_until_caught_up(founded_or_joined).await?;
    }
    let load = Load::start(cluster.endpoints()).await?;
    while cluster.view(fourth).await?.snapshot_index == 0 {
        load.wait_for_progress().await?;
    }
    load.stop_and_check(&cluster).await?;
    cluster.kill(fourth)?;
    cluster.start_node_without_addresses(fourth)?;
    cluster.wait_until_caught_up(fourth).await?;
    cluster.stop().await
}
