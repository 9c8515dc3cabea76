//! A restart loses no acknowledged change, and each answer says what happened to its command.

use std::assert_matches;
use std::time::Duration;

use anyhow::{Result, ensure};
use billing_server::node::{CallError, Consistency, NodeConfig};
use billing_testkit::harness::{TIMEOUT, wait_until};

use super::commands::*;
use crate::harness::Cluster;

#[tokio::test]
async fn a_restart_of_all_gives_the_same_state() -> Result<()> {
    let (mut cluster, leader) = with_session(defaults).await?;
    grant_each(cluster.node(leader), 1..50).await?;
    let newest = grant(cluster.node(leader), 50).await?;
    cluster.same_state().await?;
    cluster.restart_all().await?;
    cluster.until_ready().await?;
    for id in cluster.ids() {
        check_granted(cluster.node(id), 50).await?;
        let token = token_last(cluster.node(id)).await?;
        assert_eq!(token, newest.token, "no token is granted by a restart");
    }
    cluster.same_state().await
}

fn impatient(config: &mut NodeConfig) {
    config.call_timeout = Duration::from_millis(500);
}

#[tokio::test]
async fn without_a_quorum_a_proposed_command_is_unknown_and_a_later_one_is_not_applied()
-> Result<()> {
    let mut cluster = Cluster::tuned(3, impatient).await?;
    let leader = cluster.leader().await?;
    for id in cluster.others(leader) {
        cluster.kill(id).await?;
    }
    let node = cluster.node(leader);
    let answer = node.propose(actor(), keep_alive(1)).await;
    assert!(
        matches!(answer, Err(CallError::Unknown { .. })),
        "it was handed over, and nobody can tell: {answer:?}"
    );
    wait_until(
        "the leader notices that nobody answers",
        TIMEOUT,
        async || {
            let answer = node.propose(actor(), keep_alive(1)).await;
            Ok(matches!(answer, Err(CallError::NotApplied { .. })))
        },
    )
    .await?;
    let read = node
        .read(Consistency::Linearizable, |ledger| ledger.now())
        .await;
    assert_matches!(read, Err(CallError::NotApplied { .. }));
    node.read(Consistency::Stale, |ledger| ledger.now()).await?;
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn answers_of_many_commands_are_positional() -> Result<()> {
    let cluster = Cluster::start(3).await?;
    let node = cluster.node(cluster.follower().await?);
    open_session(node).await?;
    let commands = (1..=300)
        .map(|seq| Ok((actor(), acquire(seq)?)))
        .collect::<Result<_>>()?;
    for (seq, answer) in (1..).zip(node.propose_many(commands).await) {
        let invoice = leased(answer??)?.invoice;
        ensure!(invoice.as_str() == format!("inv-{seq}"), "{invoice}");
    }
    Ok(())
}
