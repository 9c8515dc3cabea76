//! Sends a client's command to the leader: to this node's proposer, or in one hop to the leader's.

use std::sync::Arc;

use billing_core::{Actor, Command};

use super::proposals::{Answer, PendingAnswer, ProposalQueue};
use super::token_check::TokenCheck;
use crate::node::Node;
use crate::node::raft_node::RaftNode;
use crate::raft::error::CallError;

/// The two queues for commands: `proposals` while this node leads, `forwards` while it follows.
pub(crate) struct Commands {
    pub node: Arc<RaftNode>,
    pub proposals: ProposalQueue,
    pub forwards: ProposalQueue,
}

impl Commands {
    /// Queues a command for this node's proposer or for the leader's. Fails with `NotApplied` if
    /// the node is stopping or knows no leader.
    pub fn push(&self, actor: Actor, command: Command) -> Result<PendingAnswer, CallError> {
        if self.node.is_closing() {
            return Err(CallError::not_applied("the node is stopping"));
        }
        if self.node.leadership().is_some() {
            self.proposals.push(actor, command)
        } else if self.node.leader_id().is_some() {
            self.forwards.push(actor, command)
        } else {
            Err(self.node.no_leader())
        }
    }

    /// Queues a command and waits for its answer, for one call time-out at most.
    pub async fn propose(&self, actor: Actor, command: Command) -> Answer {
        self.push(actor, command)?
            .answer(&self.node.env, self.node.config.call_timeout)
            .await
    }
}

impl Node {
    /// On a follower: sends the command to the leader, which checks its fencing token first, and
    /// waits for the answer. `None`: the command was not applied, because the check failed, this
    /// node leads or stops, or the command could not be sent.
    pub(crate) async fn forward_checked(
        &self,
        actor: &Actor,
        command: &Command,
        check: TokenCheck,
    ) -> Option<Answer> {
        let node = &self.running.node;
        let forwards = &self.running.commands.forwards;
        if node.is_closing() || node.leadership().is_some() {
            return None;
        }
        let pending = forwards.push_checked(actor.clone(), command.clone(), Some(check));
        match pending.ok()?.answer(&node.env, self.call_timeout()).await {
            Err(CallError::NotApplied { .. }) => None,
            answer => Some(answer),
        }
    }
}
