//! Decides which change of the members or of the leadership is allowed. Every rule judges one
//! [`ClusterView`] alone. Never lets a node id be used twice, and never allows a set of voters that
//! could not elect a leader afterwards.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use billing_core::{MembershipReason, Rejection};
use openraft::async_runtime::WatchReceiver as _;
use openraft::{ChangeMembers, Instant as _};
use serde::{Deserialize, Serialize};

use crate::node::id_list;
use crate::node::raft_node::RaftNode;
use crate::node::status::Member;
use crate::raft::Peer;
use crate::raft::bounds::{MEMBERS_MAX, PROMOTE_LAG_MAX, VOTERS_MAX};
use crate::raft::error::CallError;
use crate::raft::types::LogId;

/// What an operator asks for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// Adds a member that receives the log and has no vote.
    AddLearner { node: u64, peer: Peer },
    /// Gives a learner a vote, and in the same change takes the vote of the node that it replaces.
    Promote {
        node: u64,
        replaces: Option<u64>,
        allow_even: bool,
    },
    /// Removes a member for ever.
    Remove { node: u64, allow_even: bool },
    /// Hands the leadership to `to`, or to the voter with the longest log.
    TransferLeader { to: Option<u64> },
}

impl Change {
    /// The node that this change is about. `None` for a leadership transfer to any voter.
    pub(super) fn subject(&self) -> Option<u64> {
        match self {
            Change::AddLearner { node, .. }
            | Change::Promote { node, .. }
            | Change::Remove { node, .. } => Some(*node),
            Change::TransferLeader { to } => *to,
        }
    }
}

/// The result of a successful change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Changed {
    /// `last_log` is the last entry of the leader's log at that moment.
    Added {
        last_log: u64,
    },
    Members(Vec<Member>),
    Leads(u64),
}

/// One node's answer to a request for a change.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum ChangeAnswer {
    Done(Changed),
    Refused(Rejection),
    Failed(CallError),
    /// This node changed nothing, because another node leads or is about to.
    Elsewhere(String),
}

/// The leader's view of the cluster at one moment.
pub(super) struct ClusterView {
    pub me: u64,
    /// The log entry of the membership in force.
    pub membership: Option<LogId>,
    /// A change of the voters has begun and not ended.
    pub joint: bool,
    pub voters: BTreeSet<u64>,
    pub nodes: BTreeMap<u64, Peer>,
    /// Every node id that was ever a member's.
    pub used: BTreeSet<u64>,
    /// How long ago each node answered: this node, and every node that did so within the longest
    /// election timeout.
    pub heard: BTreeMap<u64, Duration>,
    /// The last log entry that each follower is known to have.
    pub matched: BTreeMap<u64, u64>,
    pub last_log: u64,
    /// The members that have said that they must get no vote.
    pub standbys: BTreeSet<u64>,
    /// This node's configured addresses, if it is the only member and has left those in `nodes`.
    pub moved_to: Option<Peer>,
}

/// What an allowed change needs from the consensus.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Decision {
    /// A repeated request: the change was made before.
    AlreadyDone,
    Change(ChangeMembers<u64, Peer>),
    /// This leader hands over to the first of `successors` that answers.
    HandOver {
        successors: Vec<u64>,
    },
}

/// The node that a refusal is about, the reason, and advice for the operator.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Refusal(pub u64, pub MembershipReason, pub String);

impl From<Refusal> for Rejection {
    fn from(Refusal(node, reason, detail): Refusal) -> Rejection {
        Rejection::MembershipRefused {
            node,
            reason,
            detail,
        }
    }
}

impl ClusterView {
    /// Reads the view from this leader's metrics and applied state.
    pub fn current(node: &RaftNode) -> ClusterView {
        let metrics = node.raft.metrics().borrow_watched().clone();
        let me = node.config.node;
        let lately = node.config.election_timeout_max;
        let membership = metrics.membership_config.membership();
        let mut heard: BTreeMap<u64, Duration> = metrics
            .heartbeat
            .iter()
            .flatten()
            .filter_map(|(&id, at)| Some((id, at.as_ref()?.elapsed())))
            .filter(|(_, ago)| *ago <= lately)
            .collect();
        heard.insert(me, Duration::ZERO);
        let mut used = node.replica.state().ids_used.clone();
        used.extend(membership.nodes().map(|(&id, _)| id));
        let has_moved = membership
            .nodes()
            .all(|(&id, known)| id == me && known.raft != node.me.raft());
        ClusterView {
            me,
            membership: *metrics.membership_config.log_id(),
            joint: membership.get_joint_config().len() > 1,
            voters: membership.voter_ids().collect(),
            nodes: membership
                .nodes()
                .map(|(&id, peer)| (id, peer.clone()))
                .collect(),
            used,
            heard,
            matched: metrics
                .replication
                .iter()
                .flatten()
                .filter_map(|(&id, matched)| Some((id, matched.as_ref()?.index)))
                .collect(),
            last_log: metrics.last_log_index.unwrap_or(0),
            standbys: BTreeSet::new(),
            moved_to: node.config.members.get(&me).filter(|_| has_moved).cloned(),
        }
    }

    /// Decides whether `change` is allowed, and what openraft must do for it. A leader that would
    /// lose its vote must hand over first. Refuses every change while an earlier change of the
    /// voters is unfinished.
    pub fn judge(&self, change: &Change) -> Result<Decision, Refusal> {
        if self.joint {
            return Err(Refusal(
                change.subject().unwrap_or(self.me),
                MembershipReason::InProgress,
                "another change of the voters has not ended: try again in a moment".to_owned(),
            ));
        }
        match change {
            Change::AddLearner { node, peer } => self.add(*node, peer),
            Change::Promote {
                node,
                replaces,
                allow_even,
            } => self.promote(*node, *replaces, *allow_even),
            Change::Remove { node, allow_even } => self.remove(*node, *allow_even),
            Change::TransferLeader { to } => self.transfer(*to),
        }
    }

    fn add(&self, node: u64, peer: &Peer) -> Result<Decision, Refusal> {
        let used = |detail| Err(Refusal(node, MembershipReason::IdUsed, detail));
        let free = self.used.last().map_or(1, |last| last.saturating_add(1));
        if let Some(known) = self.nodes.get(&node) {
            if known == peer && !self.voters.contains(&node) {
                return Ok(Decision::AlreadyDone);
            }
            return used(format!(
                "it is a member already, at {} for clients and {} for nodes: a new node needs an id of its own, such as {free}",
                known.client, known.raft
            ));
        }
        if self.used.contains(&node) {
            return used(format!(
                "its id belonged to a node that was removed, and ids are never used twice: take one that never was, such as {free}"
            ));
        }
        let taken =
            |(_, known): &(&u64, &Peer)| known.raft == peer.raft || known.client == peer.client;
        if let Some((other, known)) = self.nodes.iter().find(taken) {
            // Members would reach that node under two ids.
            return Err(Refusal(
                node,
                MembershipReason::WrongRole,
                format!(
                    "node {other} is at {} for clients and {} for nodes: a new node needs addresses of its own",
                    known.client, known.raft
                ),
            ));
        }
        if self.nodes.len() >= MEMBERS_MAX {
            return Err(Refusal(
                node,
                MembershipReason::WrongRole,
                format!("the cluster has {MEMBERS_MAX} members, its bound: remove one first"),
            ));
        }
        let mut nodes = BTreeMap::from([(node, peer.clone())]);
        let Some(own) = &self.moved_to else {
            return Ok(Decision::Change(ChangeMembers::AddNodes(nodes)));
        };
        // A new address is safe here, because no other node knows the old one.
        nodes.insert(self.me, own.clone());
        Ok(Decision::Change(ChangeMembers::SetNodes(nodes)))
    }

    fn promote(
        &self,
        node: u64,
        replaces: Option<u64>,
        allow_even: bool,
    ) -> Result<Decision, Refusal> {
        self.check_member(node)?;
        if self.voters.contains(&node) {
            let replaced = replaces
                .is_some_and(|old| !self.nodes.contains_key(&old) && self.used.contains(&old));
            if replaced {
                return Ok(Decision::AlreadyDone);
            }
            let detail = "it has its vote already".to_owned();
            return Err(Refusal(node, MembershipReason::WrongRole, detail));
        }
        if self.standbys.contains(&node) {
            let detail = "it is a standby, and commits would wait for its site: join a new node instead, or restart it \
                          without the setting `standby`";
            return Err(Refusal(
                node,
                MembershipReason::WrongRole,
                detail.to_owned(),
            ));
        }
        if let Some(old) = replaces {
            self.check_member(old)?;
            if !self.voters.contains(&old) {
                return Err(Refusal(
                    old,
                    MembershipReason::WrongRole,
                    format!(
                        "it has no vote that node {node} could take over: promote node {node} alone, and remove node {old}"
                    ),
                ));
            }
        }
        self.check_caught_up(node)?;
        let mut wanted = self.voters.clone();
        wanted.insert(node);
        if let Some(old) = replaces {
            wanted.remove(&old);
        }
        if wanted.len() > VOTERS_MAX {
            return Err(Refusal(
                node,
                MembershipReason::WrongRole,
                format!("the cluster has {VOTERS_MAX} voters, its bound: replace one"),
            ));
        }
        self.check_voters(node, &wanted, allow_even)?;
        if replaces == Some(self.me) {
            return self.hand_over_within(&wanted);
        }
        Ok(Decision::Change(ChangeMembers::ReplaceAllVoters(wanted)))
    }

    fn remove(&self, node: u64, allow_even: bool) -> Result<Decision, Refusal> {
        self.check_member(node)?;
        if !self.voters.contains(&node) {
            return Ok(Decision::Change(ChangeMembers::RemoveNodes(
                BTreeSet::from([node]),
            )));
        }
        let mut wanted = self.voters.clone();
        wanted.remove(&node);
        if wanted.is_empty() {
            return Err(Refusal(
                node,
                MembershipReason::NoMajority,
                "it is the only voter: without it there is no cluster".to_owned(),
            ));
        }
        self.check_voters(node, &wanted, allow_even)?;
        if node == self.me {
            return self.hand_over_within(&wanted);
        }
        Ok(Decision::Change(ChangeMembers::ReplaceAllVoters(wanted)))
    }

    fn transfer(&self, to: Option<u64>) -> Result<Decision, Refusal> {
        let Some(to) = to else {
            return self.hand_over_within(&self.voters);
        };
        if to == self.me {
            return Ok(Decision::AlreadyDone);
        }
        self.check_member(to)?;
        if !self.voters.contains(&to) {
            let detail = "it has no vote, so it cannot lead: promote it first".to_owned();
            return Err(Refusal(to, MembershipReason::WrongRole, detail));
        }
        self.check_caught_up(to)?;
        Ok(Decision::HandOver {
            successors: vec![to],
        })
    }

    /// Hands over to a successor among `wanted`.
    fn hand_over_within(&self, wanted: &BTreeSet<u64>) -> Result<Decision, Refusal> {
        let successors = self.successors(wanted);
        if successors.is_empty() {
            return Err(self.no_successor());
        }
        Ok(Decision::HandOver { successors })
    }

    fn no_successor(&self) -> Refusal {
        Refusal(
            self.me,
            MembershipReason::NoMajority,
            format!(
                "it leads, and no other voter is reached and close enough to lead in its place (voters: {}): start one, and try again",
                id_list(&self.voters)
            ),
        )
    }

    /// Returns the refusal of `change` for the case that no voter that could take over the
    /// leadership answers.
    pub fn no_answer(&self, change: &Change) -> Refusal {
        match change {
            Change::TransferLeader { to: Some(to) } => Refusal(
                *to,
                MembershipReason::Lags,
                "it was heard from lately and does not answer now: start it, or look at its log"
                    .to_owned(),
            ),
            Change::TransferLeader { to: None }
            | Change::AddLearner { .. }
            | Change::Promote { .. }
            | Change::Remove { .. } => self.no_successor(),
        }
    }

    /// The other nodes of `wanted` that could lead in this node's place: they are voters now, were
    /// heard from lately, and have caught up. Sorted by the length of their logs, then by how
    /// recently each was heard from, the best one first.
    pub fn successors(&self, wanted: &BTreeSet<u64>) -> Vec<u64> {
        let mut successors: Vec<u64> = wanted
            .intersection(&self.voters)
            .copied()
            .filter(|&id| id != self.me)
            .filter(|&id| self.check_caught_up(id).is_ok())
            .collect();
        successors.sort_by_key(|id| (Reverse(self.matched.get(id)), self.heard.get(id)));
        successors
    }

    fn check_member(&self, node: u64) -> Result<(), Refusal> {
        if self.nodes.contains_key(&node) {
            return Ok(());
        }
        let why = if self.used.contains(&node) {
            "it was removed already"
        } else {
            "it never was a member"
        };
        let detail = format!("{why}; the members are {}", id_list(self.nodes.keys()));
        Err(Refusal(node, MembershipReason::NotAMember, detail))
    }

    /// Refuses for a node that is silent, or whose log is too far behind the leader's.
    fn check_caught_up(&self, node: u64) -> Result<(), Refusal> {
        let detail = if !self.heard.contains_key(&node) {
            "it was not heard from lately: start it, or look at its log".to_owned()
        } else {
            match self.matched.get(&node) {
                Some(&matched) if self.last_log.saturating_sub(matched) <= PROMOTE_LAG_MAX => {
                    return Ok(());
                }
                Some(matched) => format!(
                    "its log reaches entry {matched} and the leader's {}, {} behind; within {PROMOTE_LAG_MAX} it is close enough: try again when it has caught up",
                    self.last_log,
                    self.last_log - matched
                ),
                None => format!(
                    "it has nothing of the log yet, and the leader's reaches entry {}: try again when it has caught up",
                    self.last_log
                ),
            }
        };
        Err(Refusal(node, MembershipReason::Lags, detail))
    }

    /// Refuses a set of voters that could not elect a leader now, or that survives no more failures
    /// than a smaller set.
    fn check_voters(
        &self,
        node: u64,
        wanted: &BTreeSet<u64>,
        allow_even: bool,
    ) -> Result<(), Refusal> {
        let count = wanted.len();
        if count.is_multiple_of(2) && count != self.voters.len() && !allow_even {
            return Err(Refusal(
                node,
                MembershipReason::EvenVoters,
                format!(
                    "{count} voters ({}) survive no more failures than {} would, and need one more for a majority: \
                     replace a voter in one change, or say that an even number is meant (allow_even)",
                    id_list(wanted),
                    count - 1
                ),
            ));
        }
        // A change of the voters needs a quorum of the old set and of the new one. Without either
        // it would stay half made.
        self.check_quorum(node, "that would be left", wanted)?;
        self.check_quorum(node, "of today", &self.voters)
    }

    fn check_quorum(&self, node: u64, which: &str, voters: &BTreeSet<u64>) -> Result<(), Refusal> {
        let reached: BTreeSet<u64> = voters
            .iter()
            .copied()
            .filter(|id| self.heard.contains_key(id))
            .collect();
        let needed = voters.len() / 2 + 1;
        if reached.len() >= needed {
            return Ok(());
        }
        Err(Refusal(
            node,
            MembershipReason::NoMajority,
            format!(
                "of the voters {which} ({}) only {} of {needed} needed were heard from lately ({}): start the others, or replace them first",
                id_list(voters),
                reached.len(),
                id_list(&reached)
            ),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(node: u64) -> Peer {
        Peer {
            client: format!("10.0.0.{node}:7101"),
            raft: format!("10.0.0.{node}:7201"),
        }
    }

    fn three() -> ClusterView {
        let all = BTreeSet::from([1, 2, 3]);
        ClusterView {
            me: 1,
            membership: None,
            joint: false,
            voters: all.clone(),
            nodes: all.iter().map(|&id| (id, peer(id))).collect(),
            used: all.clone(),
            heard: all.into_iter().map(|id| (id, Duration::ZERO)).collect(),
            matched: BTreeMap::new(),
            last_log: 0,
            standbys: BTreeSet::new(),
            moved_to: None,
        }
    }

    #[test]
    fn a_change_needs_a_quorum_of_the_present_voters_too() {
        // Node 2 is dead and node 4 is to replace it. Now node 3 does not answer either.
        let mut view = three();
        view.nodes.insert(4, peer(4));
        view.heard = BTreeMap::from([(1, Duration::ZERO), (4, Duration::ZERO)]);
        let wanted = BTreeSet::from([1, 3, 4]);
        let refused = view.check_voters(4, &wanted, false).err();
        assert!(
            refused
                .is_some_and(|Refusal(_, _, why)| why.contains("of today (1, 2, 3) only 1 of 2")),
        );
        view.heard.insert(3, Duration::ZERO);
        assert!(view.check_voters(4, &wanted, false).is_ok());
    }

    #[test]
    fn a_learner_cannot_succeed_the_leader() {
        let mut view = three();
        view.nodes.insert(4, peer(4));
        view.heard.insert(4, Duration::ZERO);
        view.matched = BTreeMap::from([(2, 7), (3, 7), (4, 9)]);
        view.last_log = 9;
        let wanted = BTreeSet::from([2, 3, 4]);
        assert_eq!(view.successors(&wanted), [2, 3]);
    }

    #[test]
    fn the_successor_was_heard_from_and_has_the_longest_log() {
        let mut view = three();
        let voters = view.voters.clone();
        view.last_log = 200;
        view.matched = BTreeMap::from([(2, 200), (3, 200)]);
        let ago = Duration::from_millis;
        view.heard = BTreeMap::from([(1, ago(0)), (2, ago(20)), (3, ago(900))]);
        assert_eq!(
            view.successors(&voters),
            [2, 3],
            "equal logs: heard from last"
        );
        view.matched.insert(2, 150);
        assert_eq!(view.successors(&voters), [3, 2], "the longer log");
        view.matched.insert(2, 99);
        assert_eq!(view.successors(&voters), [3], "too far behind");
        view.heard.remove(&3);
        assert_eq!(view.successors(&voters), [0; 0], "not heard from lately");
    }

    #[test]
    fn a_member_has_addresses_of_its_own() {
        let view = three();
        assert!(matches!(view.add(4, &peer(4)), Ok(Decision::Change(_))));
        let raft = Peer {
            raft: peer(2).raft,
            ..peer(4)
        };
        let client = Peer {
            client: peer(3).client,
            ..peer(4)
        };
        for (taken, owner) in [(raft, 2), (client, 3)] {
            let refused = view.add(4, &taken).err();
            assert!(
                refused
                    .is_some_and(|Refusal(_, _, why)| why.contains(&format!("node {owner} is at"))),
                "{taken:?}"
            );
        }
    }
}
