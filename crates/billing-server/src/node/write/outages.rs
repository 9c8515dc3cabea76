//! Marks each Begin whose provider has an outage, so that every node gives it the same answer. See
//! docs/internals/outages.md.

use billing_core::Command;

use super::proposals::QueuedCommand;
use crate::node::raft_node::RaftNode;
use crate::raft::types::LeaderId;

/// Returns the batch with the leader's decision in each Begin that names a provider. A Begin
/// inside `WithRecords` needs none, because an archived invoice is paid or cancelled.
pub(super) fn mark_begins(
    node: &RaftNode,
    leadership: LeaderId,
    batch: Vec<QueuedCommand>,
) -> Vec<QueuedCommand> {
    let is_named = |queued: &QueuedCommand| matches!(queued.command, Command::BeginAtProvider(_));
    if !batch.iter().any(is_named) || !node.replica.providers.lock().has_outage() {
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
        if let Command::BeginAtProvider(named) = &queued.command {
            let mut named = named.clone();
            named.admission = providers.admit(&state.ledger, &named, now);
            if let Err(error) = queued.replace(Command::BeginAtProvider(named)) {
                queued.answer(Err(error));
                continue;
            }
        }
        marked.push(queued);
    }
    marked
}
