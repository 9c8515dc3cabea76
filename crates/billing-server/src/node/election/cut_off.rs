//! Notices that this node has heard no majority for longer than an election takes. The node then
//! ends its waits and open calls, so that their clients move to a node that can answer.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use billing_core::rule;
use billing_proto::status;
use openraft::Instant as _;

use crate::node::raft_node::RaftNode;
use crate::raft::error::CallError;

/// Why a cut-off node ends a call.
pub(crate) const NO_MAJORITY: &str = "no majority of the voters answers this node: try another one";

impl RaftNode {
    /// Lets the error of a call begin with its cause, if this node hears no majority.
    pub fn with_cause(&self, mut error: CallError) -> CallError {
        if self.lacks_majority.load(Ordering::Relaxed)
            && self.restore_meeting.is_over()
            && let CallError::NotApplied { reason } | CallError::Unknown { reason } = &mut error
            && !reason.starts_with(status::NO_MAJORITY)
        {
            *reason = format!(
                "{} node {} ({reason})",
                status::NO_MAJORITY,
                self.config.node
            );
        }
        error
    }
}

/// Notifies `RaftNode::cut_off` again and again while this node hears no majority. The other nodes
/// elect a leader within one election timeout of silence. This node waits for a second one, in
/// which it would hear that leader.
pub(crate) async fn run(node: Arc<RaftNode>) {
    let step = node.config.heartbeat;
    let patience = node.config.election_timeout_max;
    // Counted in steps, so that a pause of this process counts as one step.
    let mut overdue = Duration::ZERO;
    loop {
        node.env.clock.sleep(step).await;
        overdue = match majority_heard_ago(&node).await {
            Some(ago) if ago <= patience => Duration::ZERO,
            Some(_) | None => overdue + step,
        };
        node.lacks_majority
            .store(!overdue.is_zero(), Ordering::Relaxed);
        if overdue >= patience && rule!(CutOffNodeEndsCalls) {
            node.cut_off.notify_waiters();
        }
    }
}

/// A follower hears the majority through its leader, which stops its heartbeats without one.
/// `None`: this node follows no leader, or its consensus is stuck.
async fn majority_heard_ago(node: &RaftNode) -> Option<Duration> {
    if node.leadership().is_some() {
        return node.heard_ago();
    }
    let heard = node.raft.with_raft_state(|state| {
        let follows = state.vote_ref().committed;
        state.vote_last_modified().filter(|_| follows)
    });
    let heard = node.within(node.config.heartbeat, heard).await?;
    Some(heard.ok()??.elapsed())
}
