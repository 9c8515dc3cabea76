//! Marks each Begin whose provider has an outage, so that every node gives it the same answer. See
//! docs/internals/outages.md.

use super::proposals::QueuedCommand;
use crate::node::raft_node::RaftNode;
use crate::raft::types::LeaderId;

/// Returns the batch with the leader's decision in each Begin. A Begin inside `WithRecords` needs
/// none, because an archived invoice is paid or cancelled.
pub(super) fn mark_begins(
    node: &RaftNode,
    leadership: LeaderId,
    batch: Vec<QueuedCommand>,
) -> Vec<QueuedCommand> {
    let is_in_outage = |queued: &QueuedCommand| {
        let begin = queued.command.admission();
        begin.is_some_and(|(provider, _)| node.replica.providers.lock().has_outage(provider))
    };
    if !batch.iter().any(is_in_outage) {
        return batch;
    }
    // Without a time, the proposer refuses the batch.
    let Some(now) = node.replica.clock.time(leadership) else {
        return batch;
    };
    let state = node.replica.state();
    let mut providers = node.replica.providers.lock();
    let mut marked = Vec::with_capacity(batch.len());
    for mut queued in batch {
        let command = &queued.command;
        if let Some(((provider, _), (begin, _))) = command.admission().zip(command.own_begin()) {
            let admission = providers.admit(&state.ledger, provider, begin, now);
            if let Err(error) = queued.replace(command.clone().with_admission(admission)) {
                queued.answer(Err(error));
                continue;
            }
        }
        marked.push(queued);
    }
    marked
}
