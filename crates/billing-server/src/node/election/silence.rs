//! Makes a leader that hears no majority stop sending for a while. If its link is cut in one
//! direction only, its heartbeats still arrive, and the followers would never elect a leader that
//! can commit.
//!
//! The silence is long enough for an election. Meanwhile the leader asks the voters, outside of the
//! consensus, whether it can hear them again, and ends the silence as soon as a majority answers:
//! they may be unable to elect another leader, for example when this node has the longest log. If
//! no majority answers, the leader sends again now and then. This costs no safety: a message that
//! is not sent is like a lost one, and an entry still needs a quorum.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use billing_env::MonoTime;
use futures::StreamExt;
use futures::stream::FuturesUnordered;

use crate::node::peers::{HelloRequest, Peers};
use crate::node::raft_node::{RaftNode, is_majority};
use crate::raft::Peer;
use crate::raft::network::Silence;
use crate::raft::types::LeaderId;

/// In election timeouts. The followers wait one for the leader's lease to pass. An election without
/// a winner is repeated after another one at most, and again after a third. The fourth is for slow
/// machines.
const SILENT_TIMEOUTS: u32 = 4;
/// A silent leader waits for the answers to this many rounds of `Hello` calls at once.
const ROUNDS_OPEN_MAX: usize = 4;

/// Watches each leadership of this node, and stops its appends for a while when no majority
/// answers.
pub(crate) async fn run(peers: Arc<Peers>, silence: Silence) {
    let node = &*peers.node;
    let patience = node.config.election_timeout_max;
    // The voters are asked so early that their time to answer ends one heartbeat after the lease.
    let ask_after =
        (patience + node.config.heartbeat).saturating_sub(node.config.election_timeout_min);
    let mut role = node.role_changes();
    let mut began: Option<(LeaderId, MonoTime)> = None;
    loop {
        let Some(leadership) = node.leadership() else {
            if role.changed().await.is_err() {
                return;
            }
            continue;
        };
        let now = node.env.clock.monotonic();
        let since = match began {
            Some((known, since)) if known == leadership => since,
            _ => now,
        };
        began = Some((leadership, since));
        let left = ask_after.saturating_sub(unheard_for(node, since));
        if !left.is_zero() {
            node.env.clock.sleep(left).await;
            continue;
        }
        // If a majority answers here, this process was paused for a while, or the others are slow.
        // Silence helps in neither case.
        if majority_answers(&peers).await || unheard_for(node, since) < patience {
            node.env.clock.sleep(node.config.heartbeat).await;
            continue;
        }
        be_silent(&peers, &silence, leadership, since).await;
        // Leaves time for answers to the heartbeats that are sent from here on.
        node.env.clock.sleep(patience).await;
    }
}

/// How long no majority was heard. If none was heard in this leadership, the time since it began.
fn unheard_for(node: &RaftNode, since: MonoTime) -> Duration {
    let never = || node.env.clock.monotonic().since(since);
    node.heard_ago().unwrap_or_else(never)
}

async fn be_silent(peers: &Peers, silence: &Silence, leadership: LeaderId, since: MonoTime) {
    let node = &*peers.node;
    tracing::warn!(
        unheard_for_ms = unheard_for(node, since).as_millis() as u64,
        "this node leads and hears no majority: it is silent for a while, so that the others can elect another leader"
    );
    silence.set(true);
    tokio::select! {
        biased;
        () = lost(node, leadership) => {}
        () = heard_again(peers) => {}
        () = node.env.clock.sleep(SILENT_TIMEOUTS * node.config.election_timeout_max) => {}
    }
    silence.set(false);
}

/// Resolves when this leadership has ended.
async fn lost(node: &RaftNode, leadership: LeaderId) {
    let mut role = node.role_changes();
    while node.leadership() == Some(leadership) {
        if role.changed().await.is_err() {
            return;
        }
    }
}

/// Asks the voters after each heartbeat interval, and resolves when a majority has answered.
async fn heard_again(peers: &Peers) {
    let node = &*peers.node;
    let mut rounds = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            Some(has_answered) = rounds.next() => if has_answered { return },
            () = node.env.clock.sleep(node.config.heartbeat) => {
                if rounds.len() < ROUNDS_OPEN_MAX {
                    rounds.push(majority_answers(peers));
                }
            }
        }
    }
}

/// Whether a majority of the voters answers a `Hello` call, which does not keep followers from
/// electing a leader. Waits for `election_timeout_min`, the time that a heartbeat's answer may
/// take.
async fn majority_answers(peers: &Peers) -> bool {
    let node = &*peers.node;
    let membership = node.membership();
    let members = node.other_members();
    let voters: Vec<u64> = membership.voter_ids().collect();
    let mut answers = FuturesUnordered::new();
    for id in voters {
        if let Some(peer) = members.get(&id) {
            answers.push(id_if_it_answers(peers, id, peer));
        }
    }
    let mut heard = BTreeSet::from([node.config.node]);
    while !is_majority(&heard, membership.membership().get_joint_config()) {
        match answers.next().await {
            Some(id) => heard.extend(id),
            None => return false,
        }
    }
    true
}

async fn id_if_it_answers(peers: &Peers, id: u64, peer: &Peer) -> Option<u64> {
    let node = &*peers.node;
    let hello = HelloRequest::default();
    let answer = peers.send_hello(id, peer, &hello);
    let answer = node.within(node.config.election_timeout_min, answer).await;
    answer?.ok().map(|_| id)
}
