//! Nodes join, get a vote, are replaced and removed. Changes that would harm the cluster are
//! refused.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use billing_core::MembershipReason::{self, IdUsed, InProgress, Lags, NoMajority};
use billing_core::{
    AmountMinor, Command, Currency, CustomerId, InvoiceId, Priority, Rejection, SubmitInvoice,
};
use billing_server::node::{CallError, Change, Changed, Node, Role};
use billing_testkit::harness::{TIMEOUT, wait_for};

use super::commands::*;
use crate::harness::{Cluster, Fault, peer, until};

/// Asks for a change, and asks again after `NotApplied`, as an operator would: the leader may have
/// been replaced during the change.
async fn change(node: &Node, change: Change) -> Result<Result<Changed, Rejection>> {
    wait_for("the change is answered", TIMEOUT, async || {
        match node.change(change.clone()).await {
            Err(CallError::NotApplied { .. }) => Ok(None),
            answer => Ok(Some(answer?)),
        }
    })
    .await
}

async fn add(at: &Node, node: u64) -> Result<Result<Changed, Rejection>> {
    let peer = peer(node);
    change(at, Change::AddLearner { node, peer }).await
}

/// Waits until a node knows that it was removed. Asserts that it was told these words.
async fn removed(node: &Node, words: &str) -> Result<()> {
    let advice = tokio::time::timeout(TIMEOUT, node.removed())
        .await
        .context("it was never told that it was removed")?;
    ensure!(advice.contains(words), "`{words}` is not in: {advice}");
    Ok(())
}

fn promote(node: u64, replaces: Option<u64>, allow_even: bool) -> Change {
    Change::Promote {
        node,
        replaces,
        allow_even,
    }
}

fn remove(node: u64, allow_even: bool) -> Change {
    Change::Remove { node, allow_even }
}

/// Asks for a change again while it is refused for one of the `temporary` reasons.
async fn change_once_possible(
    at: &Node,
    what: Change,
    temporary: &[MembershipReason],
) -> Result<Changed> {
    wait_for("the change is accepted", TIMEOUT, async || {
        match change(at, what.clone()).await? {
            Err(Rejection::MembershipRefused { reason, .. }) if temporary.contains(&reason) => {
                Ok(None)
            }
            answer => Ok(Some(answer?)),
        }
    })
    .await
}

/// Promotes a node as soon as it has caught up.
async fn promoted(at: &Node, what: Change) -> Result<()> {
    change_once_possible(at, what, &[Lags]).await?;
    Ok(())
}

/// Asks until the transfer succeeds: a new leader may not have heard from all voters yet.
pub async fn transferred(at: &Node, to: Option<u64>) -> Result<u64> {
    let temporary = [Lags, NoMajority];
    match change_once_possible(at, Change::TransferLeader { to }, &temporary).await? {
        Changed::Leads(leads) => Ok(leads),
        other => bail!("{other:?}"),
    }
}

/// Checks that the node refuses the change for this reason, and with all these words.
async fn refused(at: &Node, what: Change, wanted: MembershipReason, words: &[&str]) -> Result<()> {
    match change(at, what).await? {
        Err(Rejection::MembershipRefused { reason, detail, .. }) => {
            assert_eq!(reason, wanted, "{detail}");
            for word in words {
                assert!(detail.contains(word), "`{word}` is not in: {detail}");
            }
            Ok(())
        }
        other => bail!("not refused for {wanted:?}: {other:?}"),
    }
}

/// Checks that the node refuses a learner because its id was used, and with all these words.
async fn id_used(at: &Node, node: u64, words: &[&str]) -> Result<()> {
    let peer = peer(node);
    refused(at, Change::AddLearner { node, peer }, IdUsed, words).await
}

fn voters(node: &Node) -> Vec<u64> {
    let members = node.status().members;
    members
        .iter()
        .filter(|member| member.voter)
        .map(|member| member.node)
        .collect()
}

#[tokio::test]
async fn a_dead_node_is_replaced_by_a_new_id_and_never_comes_back() -> Result<()> {
    let (mut cluster, leader) = with_session(defaults).await?;
    let dead = cluster.follower().await?;
    cluster.kill(dead).await?;
    grant_each(cluster.node(leader), 1..10).await?;
    cluster.launch_empty(4).await?;
    add(cluster.node(leader), 4).await??;
    let replace = promote(4, Some(dead), false);
    promoted(cluster.node(leader), replace.clone()).await?;
    let left = voters(cluster.node(leader));
    assert!(
        left.len() == 3 && left.contains(&4) && !left.contains(&dead),
        "{left:?}"
    );
    // Repeated as after a lost answer.
    change(cluster.node(4), replace).await??;
    // The dead node starts from its own folder. It could vote, but the others tell it that it was
    // removed.
    cluster.restart(dead).await?;
    removed(cluster.node(dead), &format!("node {dead} was removed")).await?;
    assert_eq!(
        cluster.leader_among(&left).await?,
        leader,
        "its votes disturb nobody"
    );
    cluster.kill(dead).await?;
    let words = ["removed", "never used twice", "such as 5"];
    id_used(cluster.node(4), dead, &words).await?;
    // With one node less, the majority needs the new one.
    let other = left.iter().copied().find(|&id| id != leader && id != 4);
    cluster.kill(other.context("three voters")?).await?;
    grant_each(cluster.node(leader), 10..20).await?;
    cluster.same_state().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_leader_that_is_removed_hands_over_first_and_answers() -> Result<()> {
    let mut cluster = Cluster::start(3).await?;
    for node in [4, 5] {
        cluster.launch_empty(node).await?;
        add(cluster.node(1), node).await??;
        promoted(cluster.node(1), promote(node, None, true)).await?;
    }
    open_session(cluster.node(1)).await?;
    for _ in 0..2 {
        let leader = cluster.leader().await?;
        let answer = change(cluster.node(leader), remove(leader, true)).await??;
        let Changed::Members(members) = answer else {
            bail!("{answer:?}");
        };
        assert!(
            members.iter().all(|member| member.node != leader),
            "{members:?}"
        );
        removed(cluster.node(leader), "delete its data folder").await?;
        cluster.stop(leader).await?;
        let next = cluster.leader().await?;
        grant_each(cluster.node(next), leader * 100..leader * 100 + 5).await?;
    }
    assert_eq!(voters(cluster.node(cluster.leader().await?)).len(), 3);
    cluster.same_state().await
}

#[tokio::test]
#[ignore = "long"]
async fn an_id_stays_used_through_snapshots_and_restarts() -> Result<()> {
    let mut cluster = Cluster::tuned(1, short_log).await?;
    let leader = cluster.leader().await?;
    let node = cluster.node(leader);
    // More ids than one record of folders can hold.
    for id in 10..50 {
        add(node, id).await??;
        change(node, remove(id, false)).await??;
    }
    cluster.purge_log(leader).await?;
    cluster.same_state().await?;
    cluster.restart_all().await?;
    let leader = cluster.leader().await?;
    for id in [10, 30, 49] {
        id_used(cluster.node(leader), id, &["removed", "such as 50"]).await?;
    }
    // A node that got its state from a snapshot remembers the used ids too, and refuses them as the
    // leader.
    cluster.launch_empty(50).await?;
    add(cluster.node(leader), 50).await??;
    promoted(cluster.node(leader), promote(50, None, true)).await?;
    assert_eq!(transferred(cluster.node(leader), Some(50)).await?, 50);
    assert_eq!(cluster.leader().await?, 50);
    assert!(
        cluster.node(50).status().snapshot.is_some(),
        "it came by snapshot"
    );
    id_used(cluster.node(50), 30, &["such as 51"]).await
}

/// Submits enough invoices for a snapshot that takes long on a slow connection.
async fn submitted(cluster: &Cluster, at: u64, count: u32) -> Result<()> {
    let invoices: Vec<Command> = (0..count)
        .map(|number| {
            Ok(Command::SubmitInvoice(SubmitInvoice {
                invoice: InvoiceId::new(&format!("due-{number}"))?,
                customer: CustomerId::new(&format!("customer-{number}"))?,
                amount: AmountMinor::new(1_000)?,
                currency: Currency::new("EUR")?,
                due_at: None,
                priority: Priority::default(),
            }))
        })
        .collect::<Result<_>>()?;
    cluster.apply_all(at, invoices.into_iter()).await
}

/// Writes one entry after the other, until it is dropped.
async fn busy(node: &Node) -> Result<()> {
    loop {
        insist(node, Command::Tick).await??;
        // A single node commits in no time.
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// Keeps the node busy until more of its log is purged.
async fn until_purged(node: &Node) -> Result<()> {
    let before = node.status().purged;
    tokio::select! {
        stopped = busy(node) => stopped,
        purged = until("the log is purged", || node.status().purged > before) => purged,
    }
}

#[tokio::test]
#[ignore = "long"]
async fn a_new_node_catches_up_over_a_slow_link_while_the_log_is_purged() -> Result<()> {
    let mut cluster = Cluster::tuned(1, short_log).await?;
    let leader = cluster.leader().await?;
    let node = cluster.node(leader).clone();
    submitted(&cluster, leader, 4_000).await?;
    until_purged(&node).await?;
    cluster.launch_empty(4).await?;
    cluster.network.set(leader, 4, Fault::Slow);
    add(&node, 4).await??;
    // While one snapshot is sent, the log grows by more entries than several further snapshots
    // would keep.
    let before = node.status().last_log.context("a log")?;
    tokio::select! {
        stopped = busy(&node) => stopped?,
        joined = promoted(&node, promote(4, None, true)) => joined?,
    }
    let grown = node.status().last_log.context("a log")? - before;
    assert!(grown > 512, "the link was too fast: {grown} entries");
    cluster.network.mend();
    // The log is no longer kept for the new node.
    until_purged(&node).await?;
    assert_eq!(cluster.leader().await?, leader);
    cluster.same_state().await
}

#[tokio::test]
#[ignore = "long"]
async fn the_leadership_does_not_go_to_a_voter_that_was_just_killed() -> Result<()> {
    let (mut cluster, leader) = with_session(defaults).await?;
    let dead = cluster.follower().await?;
    cluster.same_state().await?;
    let node = cluster.node(leader).clone();
    let term = node.status().term;
    cluster.kill(dead).await?;
    let to = Change::TransferLeader { to: Some(dead) };
    refused(&node, to, Lags, &["start it"]).await?;
    grant_each(&node, 1..5).await?;
    let status = node.status();
    assert_eq!((status.role, status.term), (Role::Leader, term));
    // Without a named successor, the leader chooses the voter that answers.
    let other = cluster.others(leader);
    assert_eq!(transferred(&node, None).await?, other[0]);
    grant_each(cluster.node(other[0]), 5..10).await
}

#[tokio::test]
#[ignore = "long"]
async fn the_membership_counts_not_the_configured_peers() -> Result<()> {
    let mut cluster = Cluster::start(3).await?;
    cluster.launch_empty(4).await?;
    add(cluster.node(1), 4).await??;
    let leader = cluster.leader().await?;
    let goes = cluster.follower().await?;
    promoted(cluster.node(leader), promote(4, Some(goes), false)).await?;
    cluster.stop(goes).await?;
    let stays = cluster.others(leader)[0];
    // The leader can commit the promotion without `stays`, which must have it before the kill.
    cluster.same_state().await?;
    cluster.kill(stays).await?;
    // The node starts with an outdated list of members, and with a wrong address for itself.
    let mut stale = cluster.config(stays);
    stale.members.insert(stays, peer(9));
    cluster.launch(stays, stale).await?;
    let leader = cluster.leader().await?;
    assert_eq!(voters(cluster.node(stays)), voters(cluster.node(leader)));
    open_session(cluster.node(stays)).await?;
    if leader != 4 {
        cluster.kill(leader).await?;
        let next = cluster.leader().await?;
        assert!(next == 4 || next == stays);
    }
    grant_each(cluster.node(stays), 1..5).await?;
    cluster.none_ended(&[stays])?;
    assert_ne!(cluster.node(4).status().role, Role::Learner);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_change_that_a_dead_leader_left_half_made_is_finished_by_the_next() -> Result<()> {
    let (mut cluster, first) = with_session(defaults).await?;
    let replaced = cluster.follower().await?;
    cluster.launch_empty(4).await?;
    add(cluster.node(first), 4).await??;
    cluster.kill(replaced).await?;
    let leader = cluster.leader().await?;
    let other = cluster.others(leader)[0];
    let node = cluster.node(leader).clone();
    // The entry that added the learner contains the marker below too, so the leader must not have
    // to send it again.
    until("both followers have caught up", || {
        let status = node.status();
        status
            .members
            .iter()
            .filter(|member| [other, 4].contains(&member.node))
            .all(|follower| follower.matched == status.last_log)
    })
    .await?;
    // The other nodes cannot reach the leader, so they cannot replace it while it lives.
    for id in [other, 4] {
        cluster.network.set(id, leader, Fault::Cut);
    }
    // Only entries of the membership contain the learner's address for clients. The other voter
    // receives the first such entry, which is enough to commit it, and no later one. The learner
    // receives none.
    let marker = peer(4).client;
    cluster
        .network
        .set(leader, other, Fault::LostAfter(marker.clone()));
    cluster.network.set(leader, 4, Fault::LostFrom(marker));
    let before = node.status().last_log.context("a log")?;
    let replace = promote(4, Some(replaced), false);
    let asked = node.clone();
    let changing = replace.clone();
    let stands = tokio::spawn(async move { asked.change(changing).await });
    let what = "the first entry is applied and the second one stands alone";
    until(what, || {
        let status = node.status();
        status.applied > Some(before) && status.last_log > status.applied
    })
    .await?;
    let status = node.status();
    assert_eq!(
        (status.applied, status.last_log),
        (Some(before + 1), Some(before + 2))
    );
    refused(&node, remove(4, false), InProgress, &["try again"]).await?;
    let what = "the other voter counts both sets, and knows no more";
    until(what, || {
        let other = cluster.node(other);
        voters(other) == [1, 2, 3, 4] && other.status().last_log == Some(before + 1)
    })
    .await?;
    // The task holds the node, and with it the lock of the data folder.
    stands.abort();
    let _ = stands.await;
    drop(node);
    cluster.kill(leader).await?;
    cluster.restart(replaced).await?;
    // The replaced node is needed once more: a leader needs two votes of the old set.
    let next = cluster.leader_among(&[other, 4]).await?;
    assert_eq!(next, other, "nobody else has the change in its log");
    let left: Vec<u64> = (1..=4).filter(|&id| id != replaced).collect();
    let knows = |id| voters(cluster.node(id)) == left;
    until("the change is finished", || knows(other) && knows(4)).await?;
    let words = format!("node {replaced} was removed");
    removed(cluster.node(replaced), &words).await?;
    cluster.kill(replaced).await?;
    grant_each(cluster.node(4), 1..5).await?;
    // The old leader finds that another leader finished its change, and follows.
    cluster.network.mend();
    cluster.restart(leader).await?;
    cluster.leader().await?;
    cluster.same_state().await?;
    assert_eq!(voters(cluster.node(leader)), left);
    // Repeated as after a lost answer.
    change(cluster.node(leader), replace).await??;
    Ok(())
}
