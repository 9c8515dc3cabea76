//! Hands the leadership to another voter: when an operator asks, before this leader loses its vote,
//! and when this node stops.

use super::rules::ClusterView;
use crate::node::peers::{HelloRequest, Peers};
use crate::node::raft_node::RaftNode;
use crate::node::write::proposer::EntriesInFlight;
use crate::raft::error::CallError;

/// Calls `successors` in order, and returns the first that answers. One that was heard from within
/// an election timeout may have died since, and openraft cannot cancel a leadership transfer: until
/// the next election, this leader neither writes nor sends heartbeats.
pub(super) async fn first_answering(
    peers: &Peers,
    view: &ClusterView,
    successors: &[u64],
) -> Option<u64> {
    for &successor in successors {
        let peer = view.nodes.get(&successor)?;
        match peers
            .send_hello(successor, peer, &HelloRequest::default())
            .await
        {
            Ok(_) => return Some(successor),
            Err(status) => {
                tracing::warn!(
                    heir = successor,
                    reason = status.message(),
                    "it cannot lead: it does not answer"
                );
            }
        }
    }
    None
}

/// Pauses the proposer, waits for the entries in flight, and transfers the leadership to
/// `successor`. Returns the node that leads afterwards, which may be another one. Fails with
/// `NotApplied` if the entries do not finish in time, and with `Unknown` if no other node leads in
/// time.
pub(super) async fn hand_over(
    node: &RaftNode,
    in_flight: &EntriesInFlight,
    successor: u64,
) -> Result<u64, CallError> {
    let patience = node.config.election_timeout_max;
    // openraft refuses a proposal during a transfer, and its caller could not tell whether it was
    // applied. So the proposer waits, with its queue, until the transfer has ended.
    let _paused = in_flight.pause();
    let late = || CallError::not_applied("commands in flight did not finish in time");
    let quiet = node
        .within(patience, in_flight.until_drained())
        .await
        .ok_or_else(late)?;
    if node
        .raft
        .trigger()
        .transfer_leader(successor)
        .await
        .is_err()
    {
        return Err(CallError::not_applied("the consensus stopped"));
    }
    // If the successor is not elected in time, the voters hold an election by themselves.
    let leads = node
        .within(2 * patience, another_leads(node))
        .await
        .flatten();
    drop(quiet);
    leads.ok_or_else(|| {
        CallError::unknown(format!(
            "node {successor} does not lead yet: look at who leads, and try again"
        ))
    })
}

/// Resolves with the new leader once another node leads; with `None` when the consensus has ended.
async fn another_leads(node: &RaftNode) -> Option<u64> {
    let mut role = node.role_changes();
    loop {
        if let Some(leads) = node.leader_id().filter(|&leads| leads != node.config.node) {
            return Some(leads);
        }
        if role.changed().await.is_err() {
            return None;
        }
    }
}

/// Lets another voter lead before this node stops, so that clients do not wait for an election
/// timeout. Tries one voter after the other, since one that answered a moment ago may be dead by
/// now. Does nothing on a node that does not lead.
pub(crate) async fn before_stopping(node: &RaftNode) {
    if node.leadership().is_none() {
        return;
    }
    // An election timeout after they heard of a transfer, the other voters may elect a leader by
    // themselves. The next one is asked before that.
    let patience = node.config.election_timeout_min / 2;
    let view = ClusterView::current(node);
    for successor in view.successors(&view.voters) {
        if node.leadership().is_none() {
            return;
        }
        tracing::info!(heir = successor, "handing the leadership over");
        if node
            .raft
            .trigger()
            .transfer_leader(successor)
            .await
            .is_err()
        {
            return;
        }
        // This node votes for the successor, and goes on until the successor leads: if this node's
        // port refused connections while the votes are counted, another voter would stand too, and
        // the two may tie.
        tokio::select! {
            biased;
            _ = another_leads(node) => return,
            () = node.env.clock.sleep(patience) => {
                tracing::info!(heir = successor, "the other node did not take the leadership over in time; the remaining nodes hold an election");
            }
        }
    }
}
