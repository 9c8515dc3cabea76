//! Nodes join, are replaced and leave a real cluster while a client acquires leases. Every
//! acknowledged lease keeps its token, tokens only grow, and no call fails.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use billing_testkit::harness::steps::{one_node, start_cluster, start_in};
use billing_testkit::harness::{
    AcquireLoad, Cluster, NodeView, TIMEOUT, binary, free_ports, wait_until,
};

const EXIT_CONTRADICTED: i32 = 7;
const EXIT_NOT_JOINED: i32 = 9;
const EXIT_FOLDER: i32 = 3;
const CLIENTS: usize = 1;
/// Leases that are granted between two changes.
const GRANTS: usize = 15;

fn voters(view: &NodeView) -> Vec<u64> {
    view.members
        .iter()
        .filter(|member| member.voter)
        .map(|member| member.node_id)
        .collect()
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
#[ignore = "long"]
async fn no_lease_is_lost_while_nodes_join_and_leave_under_load() -> Result<()> {
    // The nodes take snapshots between the changes.
    let (_folder, mut cluster) = start_cluster(3, &["--snapshot-every", "100"]).await?;
    let load = AcquireLoad::start(&cluster.client, CLIENTS).await?;
    load.wait_for_grants(GRANTS).await?;

    // Grow from three voters to five. Four voters need --allow-even.
    let fourth = cluster.join(None, &["--voter", "--allow-even"])?;
    wait_for_voters(&cluster, &[1, 2, 3, 4]).await?;
    let fifth = cluster.join(None, &["--voter"])?;
    wait_for_voters(&cluster, &[1, 2, 3, 4, 5]).await?;
    load.wait_for_grants(GRANTS).await?;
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
    load.wait_for_grants(GRANTS).await?;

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
    load.wait_for_grants(GRANTS).await?;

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

    load.wait_for_grants(GRANTS).await?;
    assert_eq!(load.failed(), 0, "calls failed");
    load.stop_and_check(&cluster.client).await.map(drop)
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
#[ignore = "long"]
async fn a_node_that_has_joined_listens_where_the_members_know_it() -> Result<()> {
    // The membership is then in a snapshot.
    let (_folder, mut cluster) = start_cluster(3, &["--snapshot-every", "100"]).await?;
    let fourth = cluster.join(None, &[])?;
    cluster.wait_until_caught_up(fourth).await?;
    for bootstrapped_or_joined in [2, fourth] {
        // The node finds its addresses only if its log holds the membership.
        cluster.wait_until_caught_up(bootstrapped_or_joined).await?;
        cluster.kill(bootstrapped_or_joined)?;
        cluster.start_node_without_addresses(bootstrapped_or_joined)?;
        cluster.wait_until_caught_up(bootstrapped_or_joined).await?;
    }
    let load = AcquireLoad::start(&cluster.client, CLIENTS).await?;
    while cluster.view(fourth).await?.snapshot_index == 0 {
        load.wait_for_grants(GRANTS).await?;
    }
    load.stop_and_check(&cluster.client).await?;
    cluster.kill(fourth)?;
    cluster.start_node_without_addresses(fourth)?;
    cluster.wait_until_caught_up(fourth).await?;
    cluster.stop().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_node_joins_no_other_cluster_at_an_address_that_it_has_learned() -> Result<()> {
    let (folder, mut cluster) = start_cluster(3, &[]).await?;
    cluster.kill(2)?;
    cluster.kill(3)?;
    let mut other = one_node(folder.path().join("other"));
    other.ports = vec![cluster.ports()[1], free_ports(1)?[0]];
    let mut other = Cluster::start(other).await?;

    let ports = free_ports(2)?;
    let mut join = Command::new(binary("billingd")?);
    join.args(["join", "--node-id", "4", "--cluster", &cluster.endpoint(1)])
        .args(["--listen", &format!("127.0.0.1:{}", ports[0])])
        .args(["--raft-listen", &format!("127.0.0.1:{}", ports[1])])
        .arg("--data-dir")
        .arg(folder.path().join("fourth"));
    let mut joining = start_in(&folder, "join", join)?;
    let words = ["belongs to another cluster"];
    joining.expect_exit(EXIT_NOT_JOINED, &words).await?;
    assert_eq!(other.view(1).await?.members.len(), 1);
    Ok(())
}
