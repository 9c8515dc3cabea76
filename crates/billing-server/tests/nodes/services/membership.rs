//! Changes of the membership over gRPC: any node accepts them, and refuses a harmful one with its
//! reason.

use std::fmt::Debug;

use anyhow::{Context, Result};
use billing_core::MembershipReason::{
    self, EvenVoters, IdUsed, InProgress, Lags, NoMajority, NotAMember, WrongRole,
};
use billing_core::Rejection;
use billing_proto::{Failure, v1};
use billing_server::join::{self, JoinArgs};
use billing_testkit::harness::{TIMEOUT, wait_for};
use tonic::{Code, Status};

use super::calls::{add_learner, out_of_bounds, refused};
use crate::harness::{Cluster, peer, until};

fn promote(node_id: u64, replaces: u64, allow_even: bool) -> v1::PromoteMemberRequest {
    v1::PromoteMemberRequest {
        node_id,
        replaces,
        allow_even,
    }
}

fn remove(node_id: u64, allow_even: bool) -> v1::RemoveMemberRequest {
    v1::RemoveMemberRequest {
        node_id,
        allow_even,
    }
}

fn transfer(node_id: u64) -> v1::TransferLeaderRequest {
    v1::TransferLeaderRequest { node_id }
}

/// Asserts that a change was refused because of this node and for this reason. Returns the advice
/// in the refusal.
#[track_caller]
fn refused_for<T: Debug>(
    answer: Result<T, Status>,
    about: u64,
    wanted: MembershipReason,
) -> String {
    match refused(answer, Code::FailedPrecondition) {
        Rejection::MembershipRefused {
            node,
            reason,
            detail,
        } => {
            assert_eq!((node, reason), (about, wanted), "{detail}");
            detail
        }
        other => panic!("{other:?}"),
    }
}

fn voters(members: &[v1::Member]) -> Vec<u64> {
    members
        .iter()
        .filter(|member| member.voter)
        .map(|member| member.node_id)
        .collect()
}

async fn members(cluster: &Cluster, at: u64) -> Result<Vec<v1::Member>> {
    Ok(cluster.status(at).await?.members)
}

/// Repeats the request until it succeeds, or is refused for a reason that is not in `temporary`.
/// Only the response shows when another node has caught up or was heard from.
async fn final_answer<T>(
    temporary: &[MembershipReason],
    mut ask: impl AsyncFnMut() -> Result<T, Status>,
) -> Result<Result<T, Status>> {
    let is_temporary = |status: &Status| match Failure::from(status.clone()) {
        Failure::Rejected(Rejection::MembershipRefused { reason, .. }) => {
            temporary.contains(&reason)
        }
        _ => false,
    };
    wait_for("the answer is final", TIMEOUT, async || match ask().await {
        Err(status) if is_temporary(&status) => Ok(None),
        answer => Ok(Some(answer)),
    })
    .await
}

/// Promotes the node once it has caught up.
async fn promoted(
    cluster: &Cluster,
    at: u64,
    what: v1::PromoteMemberRequest,
) -> Result<Vec<v1::Member>> {
    let mut operators = cluster.operators(at);
    let done = final_answer(&[Lags], async || operators.promote_member(what).await);
    Ok(done.await??.into_inner().members)
}

/// Transfers the leadership. A new leader refuses this until it has heard from the other nodes.
async fn transferred(cluster: &Cluster, at: u64, to: u64) -> Result<u64> {
    let mut operators = cluster.operators(at);
    let done = final_answer(&[Lags, NoMajority], async || {
        operators.transfer_leader(transfer(to)).await
    });
    Ok(done.await??.into_inner().leader_id)
}

#[tokio::test]
#[ignore = "long"]
async fn a_follower_adds_promotes_and_removes_a_node() -> Result<()> {
    let mut cluster = Cluster::start(3).await?;
    let (_, followers) = cluster.leader_and_followers().await?;
    let asked = followers[0];
    let replaced = followers[1];
    cluster.launch_empty(4).await?;
    let comes = add_learner(4);
    let mut operators = cluster.operators(asked);
    let added = operators.add_learner(comes.clone()).await?.into_inner();
    assert_eq!(added.cluster, "tests");
    assert!(added.last_log_index > 0, "{added:?}");
    // The same request again changes nothing.
    operators.add_learner(comes.clone()).await?;
    let listed = members(&cluster, asked).await?;
    let learner = listed
        .iter()
        .find(|member| member.node_id == 4)
        .context("a member")?;
    assert!(!learner.voter);
    assert_eq!(
        (&learner.client_address, &learner.raft_address),
        (&comes.client_address, &comes.raft_address)
    );
    let now = promoted(&cluster, asked, promote(4, replaced, false)).await?;
    let expected: Vec<u64> = (1..=4).filter(|&id| id != replaced).collect();
    assert_eq!(voters(&now), expected);
    assert_eq!(now.len(), 3, "the replaced node has left: {now:?}");
    let left = operators
        .remove_member(remove(4, true))
        .await?
        .into_inner()
        .members;
    assert_eq!(left.len(), 2, "{left:?}");
    assert!(left.iter().all(|member| member.node_id != 4), "{left:?}");
    cluster.stop_all().await
}

#[derive(Clone, Copy)]
enum Change {
    Add,
    Promote,
    Remove,
    Transfer,
}

#[tokio::test]
#[ignore = "long"]
async fn every_node_refuses_a_harmful_change_with_its_reason() -> Result<()> {
    use Change::{Add, Promote, Remove, Transfer};
    let cluster = Cluster::start(3).await?;
    let (leader, followers) = cluster.leader_and_followers().await?;
    let voter = followers[0];
    // Node 4 is a learner that does not run. Node 5 was removed, so its id is used up.
    let mut operators = cluster.operators(followers[1]);
    operators.add_learner(add_learner(5)).await?;
    operators.remove_member(remove(5, false)).await?;
    operators.add_learner(add_learner(4)).await?;
    let refusals = [
        (Promote, 9, NotAMember, "the members are 1, 2, 3, 4"),
        (Remove, 9, NotAMember, "never was a member"),
        (Transfer, 9, NotAMember, "never was a member"),
        (Promote, 5, NotAMember, "removed already"),
        (Add, 5, IdUsed, "such as 6"),
        (Add, voter, IdUsed, "it is a member already"),
        (Add, 6, WrongRole, "addresses of its own"),
        (Promote, 4, Lags, "not heard from lately"),
        (Promote, voter, WrongRole, "its vote already"),
        (Transfer, 4, WrongRole, "it has no vote"),
        (Remove, voter, EvenVoters, "no more failures than 1"),
    ];
    for at in [leader, followers[0]] {
        let mut operators = cluster.operators(at);
        for (change, id, reason, advice) in refusals {
            let answer = match change {
                Add => {
                    let at_node_4 = v1::AddLearnerRequest {
                        node_id: id,
                        ..add_learner(4)
                    };
                    operators.add_learner(at_node_4).await.map(drop)
                }
                Promote => {
                    let promote = promote(id, 0, false);
                    operators.promote_member(promote).await.map(drop)
                }
                Remove => operators.remove_member(remove(id, false)).await.map(drop),
                Transfer => operators.transfer_leader(transfer(id)).await.map(drop),
            };
            let detail = refused_for(answer, id, reason);
            assert!(detail.contains(advice), "`{advice}` is not in: {detail}");
        }
    }
    let now = members(&cluster, leader).await?;
    assert_eq!(voters(&now), [1, 2, 3], "no refused change was made");
    assert_eq!(now.len(), 4, "{now:?}");
    cluster.stop_all().await
}

#[tokio::test]
async fn a_request_outside_its_bounds_is_refused_by_field() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let mut operators = cluster.operators(1);
    out_of_bounds(operators.add_learner(add_learner(0)).await, "node_id");
    let unspecified = v1::AddLearnerRequest {
        raft_address: "0.0.0.0:7201".into(),
        ..add_learner(2)
    };
    out_of_bounds(operators.add_learner(unspecified).await, "raft_address");
    let no_port = v1::AddLearnerRequest {
        client_address: "10.0.0.4".into(),
        ..add_learner(2)
    };
    out_of_bounds(operators.add_learner(no_port).await, "client_address");
    for (id, replaces, field) in [(0, 0, "node_id"), (2, 2, "replaces")] {
        let promote = promote(id, replaces, false);
        out_of_bounds(operators.promote_member(promote).await, field);
    }
    out_of_bounds(operators.remove_member(remove(0, false)).await, "node_id");
    cluster.stop_all().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_voter_that_the_majority_needs_cannot_be_removed() -> Result<()> {
    let mut cluster = Cluster::start(3).await?;
    let (leader, followers) = cluster.leader_and_followers().await?;
    let dead = followers[1];
    let needed = followers[0];
    let mut operators = cluster.operators(leader);
    let at_follower = cluster.operators(followers[0]);
    cluster.stop(followers[1]).await?;
    // No wait is needed: the leader heard from the dead node a moment ago, but asks it again before
    // it decides.
    for mut operators in [operators.clone(), at_follower] {
        let left = operators.remove_member(remove(needed, true)).await;
        let left = refused_for(left, needed, NoMajority);
        assert!(left.contains("only 1 of 2 needed"), "{left}");
    }
    // The dead node itself can be removed.
    let now = operators.remove_member(remove(dead, true)).await?;
    assert_eq!(now.get_ref().members.len(), 2);
    cluster.stop_all().await
}

#[tokio::test]
async fn a_single_voter_can_neither_leave_nor_hand_over() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let mut operators = cluster.operators(1);
    let left = operators.remove_member(remove(1, true)).await;
    refused_for(left, 1, NoMajority);
    let handed_over = operators.transfer_leader(transfer(0)).await;
    refused_for(handed_over, 1, NoMajority);
    let leads = operators.transfer_leader(transfer(1)).await?;
    assert_eq!(leads.get_ref().leader_id, 1, "it leads already");
    cluster.stop_all().await
}

#[tokio::test]
#[ignore = "long"]
async fn any_node_transfers_the_leadership_to_the_chosen_node() -> Result<()> {
    let cluster = Cluster::start(3).await?;
    let (leader, followers) = cluster.leader_and_followers().await?;
    // Requested at the future leader, then at a node that stays a follower, and at the end at the
    // leader.
    for (asked, to) in [
        (followers[0], followers[0]),
        (followers[1], leader),
        (followers[1], followers[1]),
    ] {
        assert_eq!(transferred(&cluster, asked, to).await?, to);
    }
    let leads = followers[1];
    let moved = transferred(&cluster, leads, 0).await?;
    assert_ne!(moved, leads, "without a choice, to a node that is ready");
    cluster.stop_all().await
}

#[tokio::test]
async fn a_second_change_is_refused_while_one_is_in_progress() -> Result<()> {
    let mut cluster = Cluster::start(2).await?;
    let (leader, followers) = cluster.leader_and_followers().await?;
    let mut asked = cluster.operators(leader);
    let mut operators = asked.clone();
    // This change cannot end: it needs the vote of a node that has just stopped.
    cluster.stop(followers[0]).await?;
    let stands = tokio::spawn(async move { asked.add_learner(add_learner(3)).await });
    // The first change must have begun, or the second one would take its place.
    let has_begun = || cluster.node(leader).status().members.len() == 3;
    until("the first change has begun", has_begun).await?;
    let added = operators.add_learner(add_learner(4)).await;
    refused_for(added, 4, InProgress);
    let removed = operators.remove_member(remove(leader, true)).await;
    refused_for(removed, leader, InProgress);
    // Without the other change this would succeed, since the node leads already.
    let transferred = operators.transfer_leader(transfer(leader)).await;
    refused_for(transferred, leader, InProgress);
    stands.abort();
    cluster.stop_all().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_joining_node_that_has_a_vote_already_replaces_no_other() -> Result<()> {
    let cluster = Cluster::start(3).await?;
    let join = JoinArgs {
        token_file: None,
        cluster: (1..=3).map(|id| peer(id).client).collect(),
        replaces: Some(2),
        voter: true,
        allow_even: false,
    };
    let env = cluster.client_env();
    let finished = join::finish(&join, cluster.node(1), &env);
    let finished = tokio::time::timeout(TIMEOUT, finished).await?;
    assert!(
        finished.is_ok(),
        "{:?}",
        finished.err().map(|fatal| fatal.to_string())
    );
    assert_eq!(voters(&members(&cluster, 1).await?), [1, 2, 3]);
    cluster.stop_all().await
}
