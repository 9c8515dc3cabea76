//! An old and a new node elect each other, and hand the leadership to each other. The third node is
//! down meanwhile, so every majority needs the answers of both versions.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use billing_testkit::harness::{Cluster, TIMEOUT, invoice, wait_until};

/// The test chooses the leader. With these time-outs, a stall of a second starts no election.
pub const NODE_FLAGS: [&str; 2] = ["--election-timeout-min=2s", "--election-timeout-max=2500ms"];
/// Below the election time-outs. A hand-over that takes longer may have failed, and have been
/// followed by an ordinary election.
const HAND_OVER_MAX: Duration = Duration::from_millis(1_500);

const NEW_NODE: usize = 1;
/// It runs the new version too.
const THIRD_NODE: usize = 2;
const OLD_NODE: usize = 3;

/// Asks the leader once to hand over to node `id`, and returns whether that node leads afterwards.
/// The leader refuses while the node is far behind, and until it has a connection to a node that has
/// just restarted. A new leader refuses until the node has answered.
async fn try_hand_over(cluster: &Cluster, id: usize) -> Result<bool> {
    let temporary = ["try again", "not heard from lately", "does not answer now"];
    let passes = |why: String| temporary.iter().any(|words| why.contains(words));
    match cluster.client.transfer_leader(Some(id as u64)).await {
        Ok(leader) => Ok(leader == id as u64),
        Err(refused) if passes(refused.to_string()) => Ok(false),
        Err(failure) => Err(failure.into()),
    }
}

/// Repeats the hand-over until node `id` leads.
pub async fn make_leader(cluster: &Cluster, id: usize) -> Result<()> {
    let what = format!("node {id} takes the lead");
    wait_until(&what, TIMEOUT, async || try_hand_over(cluster, id).await).await
}

/// Commits a log entry: submits an invoice that never becomes due.
async fn commit_entry(cluster: &Cluster, name: &str) -> Result<()> {
    // The worker's test compares no invoice with this prefix with the provider's charges.
    let mut not_due = invoice(format!("settled-{name}"), "solvent", 700);
    not_due.due_at = Some(prost_types::Timestamp::date(2200, 1, 1)?);
    wait_until("the invoice is submitted", TIMEOUT, async || {
        Ok(cluster.submit([not_due.clone()]).await.is_ok())
    })
    .await
}

/// Starts node `id` again with the version that it ran before.
fn start_again(cluster: &mut Cluster, id: usize, old_billingd: &Path) -> Result<()> {
    cluster.run_from_now_on((id == OLD_NODE).then(|| old_billingd.to_owned()));
    cluster.start_node(id)
}

/// Node `from` hands over to node `to`, which then commits an entry. A slow hand-over is repeated,
/// because the machine may have stalled.
async fn check_hand_over(cluster: &Cluster, from: usize, to: usize) -> Result<()> {
    let what = format!("node {from} hands over to node {to} before an election time-out");
    wait_until(&what, TIMEOUT, async || {
        make_leader(cluster, from).await?;
        let started = Instant::now();
        Ok(try_hand_over(cluster, to).await? && started.elapsed() < HAND_OVER_MAX)
    })
    .await?;
    commit_entry(cluster, &format!("handed-to-{to}")).await
}

/// The leader is killed. Node `candidate` wins the election with the vote of node `voter`, and
/// commits an entry. The voter cannot win, because it has missed a committed entry.
async fn check_election(
    cluster: &mut Cluster,
    candidate: usize,
    voter: usize,
    old_billingd: &Path,
) -> Result<()> {
    make_leader(cluster, THIRD_NODE).await?;
    cluster.kill(voter)?;
    commit_entry(cluster, &format!("missed-by-{voter}")).await?;
    cluster.kill(THIRD_NODE)?;
    start_again(cluster, voter, old_billingd)?;

    commit_entry(cluster, &format!("elected-{candidate}")).await?;
    let leader = cluster.wait_for_leader().await?;
    ensure!(leader == candidate, "node {leader} leads");
    cluster.wait_until_caught_up(voter).await?;

    start_again(cluster, THIRD_NODE, old_billingd)?;
    cluster.wait_until_caught_up(THIRD_NODE).await
}

/// Checks hand-overs and elections in both directions. Nodes 1 and 2 must run the new version, and
/// node 3 the old one.
pub async fn check_changes_of_leader(cluster: &mut Cluster, old_billingd: &Path) -> Result<()> {
    make_leader(cluster, NEW_NODE).await?;
    cluster.kill(THIRD_NODE)?;
    check_hand_over(cluster, NEW_NODE, OLD_NODE).await?;
    check_hand_over(cluster, OLD_NODE, NEW_NODE).await?;
    start_again(cluster, THIRD_NODE, old_billingd)?;
    cluster.wait_until_caught_up(THIRD_NODE).await?;

    check_election(cluster, NEW_NODE, OLD_NODE, old_billingd)
        .await
        .context("the old node elects the new one")?;
    check_election(cluster, OLD_NODE, NEW_NODE, old_billingd)
        .await
        .context("the new node elects the old one")
}
