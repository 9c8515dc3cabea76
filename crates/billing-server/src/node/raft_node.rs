//! This node as a member of the Raft group: the library's handle, the applied state and the
//! settings that every task of the node needs. Answers who leads and who is a member, as far as
//! this node knows.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use billing_core::{ClusterTime, WallTime};
use billing_env::{BootTime, Env};
use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver as _;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::bootstrap::restore_meeting::RestoreMeeting;
use super::config::NodeConfig;
use super::counters::NodeCounters;
use crate::raft::fail_stop::FailStop;
use crate::raft::links::OwnIntroduction;
use crate::raft::peer_releases::PeerReleases;
use crate::raft::replica::Replica;
use crate::raft::restored_peers::LatestRestore;
use crate::raft::types::{LeaderId, Membership, Peer, Vote};
use crate::raft::{Raft, error::CallError};

/// Who leads, and where its clients' listener is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaderHint {
    pub node: u64,
    pub client: String,
}

pub(crate) struct RaftNode {
    pub config: NodeConfig,
    pub env: Env,
    pub me: Arc<OwnIntroduction>,
    pub raft: Raft,
    pub replica: Arc<Replica>,
    pub fail_stop: FailStop,
    /// After a restore: the nodes that must answer this one before it may vote.
    pub restore_meeting: RestoreMeeting,
    pub releases: PeerReleases,
    /// The last cluster time that a leader has named, and this node's clock from before it asked.
    pub leader_time: Mutex<Option<(ClusterTime, BootTime)>>,
    /// On the leader: how long ago each member without a vote last had all committed entries.
    pub standby_lags: Mutex<BTreeMap<u64, Duration>>,
    pub counters: NodeCounters,
    pub started_at: WallTime,
    /// True once callers are told to ask another node: their waiting acquires stay in the ledger's
    /// queue then.
    pub leaving: AtomicBool,
    /// True once the node stops: it takes no new commands.
    pub closing: watch::Sender<bool>,
    /// Notified again and again while this node is cut off from the majority.
    pub cut_off: Notify,
    /// True while this node has not heard a majority for an election timeout. Only messages use it.
    pub lacks_majority: AtomicBool,
    pub latest_restore: LatestRestore,
    /// See [`RaftNode::role_changes`].
    pub role_changed: watch::Receiver<()>,
}

impl RaftNode {
    pub fn is_closing(&self) -> bool {
        *self.closing.borrow()
    }

    /// The result of `future`, or `None` after `limit` on this node's clock.
    pub fn within<F: Future>(
        &self,
        limit: Duration,
        future: F,
    ) -> impl Future<Output = Option<F::Output>> {
        billing_env::within(&*self.env.clock, limit, future)
    }

    /// Returns a channel that wakes its receiver when this node's vote, role, leader or membership
    /// changes from now on. The channel closes when openraft has ended.
    ///
    /// openraft's own server metrics would wake a follower's tasks at every append, because they
    /// include the time of the leader's last message.
    pub fn role_changes(&self) -> watch::Receiver<()> {
        let mut changes = self.role_changed.clone();
        changes.mark_unchanged();
        changes
    }

    /// The vote that this node has stored.
    pub fn vote(&self) -> Vote {
        self.raft.server_metrics().borrow_watched().vote
    }

    /// The id of the leader, as far as this node knows.
    pub fn leader_id(&self) -> Option<u64> {
        self.raft.server_metrics().borrow_watched().current_leader
    }

    /// The id (term and node) of this node as the leader, if it leads as far as it knows.
    pub fn leadership(&self) -> Option<LeaderId> {
        let receiver = self.raft.server_metrics();
        let metrics = receiver.borrow_watched();
        let vote = metrics.vote;
        (vote.committed && vote.leader_id.node_id == self.config.node && metrics.state.is_leader())
            .then_some(vote.leader_id)
    }

    /// How long ago a quorum last answered this leader. Zero for the only voter, `None` before the
    /// first answer in this leadership.
    pub fn heard_ago(&self) -> Option<Duration> {
        let receiver = self.raft.metrics();
        let metrics = receiver.borrow_watched();
        if metrics.membership_config.voter_ids().count() <= 1 {
            return Some(Duration::ZERO);
        }
        metrics.last_quorum_acked.map(|acked| acked.elapsed())
    }

    /// The membership in force, committed or not.
    pub fn membership(&self) -> Arc<Membership> {
        let metrics = self.raft.server_metrics();
        metrics.borrow_watched().membership_config.clone()
    }

    /// The members by the membership in force, or the configured ones before there is a membership.
    pub fn members(&self) -> BTreeMap<u64, Peer> {
        let membership = self.membership();
        let members: BTreeMap<_, _> = membership
            .membership()
            .nodes()
            .map(|(&node, peer)| (node, peer.clone()))
            .collect();
        if members.is_empty() {
            self.config.members.clone()
        } else {
            members
        }
    }

    pub fn other_members(&self) -> BTreeMap<u64, Peer> {
        let mut members = self.members();
        members.remove(&self.config.node);
        members
    }

    /// Returns the leader's id and addresses, as far as this node knows.
    pub fn leader(&self) -> Option<(u64, Peer)> {
        let receiver = self.raft.server_metrics();
        let metrics = receiver.borrow_watched();
        let leader = metrics.current_leader?;
        let membership = metrics.membership_config.membership();
        // Every client call comes through here, so this looks up one member and collects nothing.
        let peer = match membership.get_node(&leader) {
            Some(peer) => peer,
            None if membership.nodes().next().is_none() => self.config.members.get(&leader)?,
            None => return None,
        };
        Some((leader, peer.clone()))
    }

    /// Returns the leader's id and its address for clients, as far as this node knows.
    pub fn leader_hint(&self) -> Option<LeaderHint> {
        self.leader().map(|(node, peer)| LeaderHint {
            node,
            client: peer.client,
        })
    }

    /// Returns a message that says why this node does not act as the leader: it waits for the other
    /// nodes of a restore, another node leads, or it knows no leader.
    pub fn why_no_leader(&self) -> String {
        if let Some(why) = self.restore_meeting.why_not_yet() {
            return why;
        }
        match self.leader() {
            Some((leader, _)) if leader != self.config.node => {
                format!(
                    "node {} does not lead, node {leader} does",
                    self.config.node
                )
            }
            _ => format!("node {} knows no leader", self.config.node),
        }
    }

    /// Returns `NotApplied` with the message of [`RaftNode::why_no_leader`].
    pub fn no_leader(&self) -> CallError {
        self.with_cause(CallError::not_applied(self.why_no_leader()))
    }
}

/// Whether `nodes` are a quorum. `voters` has one set, or two in a joint configuration. Then a
/// quorum is a majority of each.
pub(crate) fn is_majority(nodes: &BTreeSet<u64>, voters: &[BTreeSet<u64>]) -> bool {
    !voters.is_empty()
        && voters
            .iter()
            .all(|config| config.intersection(nodes).count() > config.len() / 2)
}

/// Resolves when the flag is true, or its sender is gone: the node has ended.
pub(crate) async fn until_true(flag: &mut watch::Receiver<bool>) {
    let _ = flag.wait_for(|&up| up).await;
}
