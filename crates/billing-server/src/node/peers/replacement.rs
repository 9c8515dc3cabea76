//! Stops this cluster once a later restore of its ledger answers at a member's address. A leader
//! refuses commands as soon as it has heard of that restore. The ledger then remembers it for all
//! nodes. See docs/internals/elections.md.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use billing_core::{Actor, Command, RestoredCluster};

use super::Peers;
use crate::node::Node;
use crate::node::raft_node::RaftNode;
use crate::node::write::commands::Commands;
use crate::node::write::proposals::{QueuedCommand, refuse};
use crate::raft::error::CallError;
use crate::raft::restored_peers::announced;

/// Pause before the stop is proposed again.
const RETRY_EVERY: Duration = Duration::from_millis(200);

impl RaftNode {
    /// The later restore that the ledger remembers, or that this node has just found.
    pub fn replaced_by(&self) -> Option<RestoredCluster> {
        let found = self.latest_restore.get();
        let ledger = &self.replica.state().ledger;
        ledger
            .replaced_by()
            .cloned()
            .or(found.filter(|other| ledger.must_stop_for(other)))
    }
}

impl Node {
    /// The later restore for which this cluster has stopped.
    pub fn replaced_by(&self) -> Option<RestoredCluster> {
        self.running.node.replaced_by()
    }

    /// Asks each member's address now, and returns a later restore that answers there.
    pub(crate) async fn find_later_restore(&self) -> Option<RestoredCluster> {
        let peers = &self.running.changes.peers;
        let members = peers.node.other_members();
        let answers = peers.send_hello_to_each(&members).await;
        let ledger = &peers.node.replica.state().ledger;
        answers
            .into_iter()
            .filter_map(|(id, answer)| announced(&members[&id].raft, &answer.err()?))
            .find(|other| ledger.must_stop_for(other))
    }
}

/// Sends a hello to each member without a vote. A starting node proposes nothing before that, so
/// that it grants no lease beside a restored standby. It greets the voters before an election.
pub(crate) async fn greet_standbys(peers: &Peers) {
    let voters: BTreeSet<u64> = peers.node.membership().voter_ids().collect();
    let mut standbys = peers.node.other_members();
    standbys.retain(|id, _| !voters.contains(id));
    if !voters.is_empty() {
        peers.send_hello_to_each(&standbys).await;
    }
}

/// On the leader: refuses the commands that a replaced cluster does not take, and returns the
/// others.
pub(crate) fn refuse_if_replaced(node: &RaftNode, batch: Vec<QueuedCommand>) -> Vec<QueuedCommand> {
    // A follower's finding counts before it is applied, so that no lease follows it in the log.
    for queued in &batch {
        if let Command::StopAsReplaced(other) = &queued.command {
            node.latest_restore.note((**other).clone());
        }
    }
    let Some(other) = node.replaced_by() else {
        return batch;
    };
    let (taken, refused) = batch
        .into_iter()
        .partition(|queued| queued.command.is_taken_when_replaced());
    let why = format!("this cluster has stopped, because {other} has replaced it: use that one");
    refuse(refused, &CallError::not_applied(why));
    taken
}

/// Proposes the stop for each later restore that this node finds, until the ledger has it.
pub(crate) async fn run(commands: Arc<Commands>) {
    let node = &*commands.node;
    let mut latest = node.latest_restore.subscribe();
    let mut logged = None;
    // The wait cannot fail, because the sender lives in `node`.
    while latest.wait_for(Option::is_some).await.is_ok() {
        let is_stored = node.replica.state().ledger.replaced_by().is_some();
        if let Some(other) = node.replaced_by() {
            if logged.replace(other.name.clone()).as_ref() != Some(&other.name) {
                tracing::error!(
                    "this cluster has stopped, because {other} has replaced it: disable its nodes and workers"
                );
            }
            if is_stored {
                // After a lift, only a new finding may stop the cluster again.
                node.latest_restore.forget();
                continue;
            }
            let stop = Command::StopAsReplaced(Box::new(other));
            if let Err(error) = commands.propose(Actor::ledger(), stop).await {
                tracing::debug!(%error, "the stop is not stored yet");
            }
        }
        node.env.clock.sleep(RETRY_EVERY).await;
    }
}
