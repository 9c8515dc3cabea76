//! Repeats commands on archived invoices together with the invoices' records, which the ledger does
//! not have in memory. Only the leader does this: its disk has the records that every replica
//! needs.
//!
//! The ledger answers such a command with `RecordNeeded`, and changes nothing. An invoice's
//! *record* is its encoded state in the archive on the disk.

use std::collections::BTreeSet;

use billing_core::{Actor, ArchivedRecord, Command, Reply, WithRecords};
use tokio::sync::oneshot;

use super::proposals::{Answer, PendingAnswer, ProposalQueue, await_answers};
use crate::node::disk::peer_archives::PeerArchives;
use crate::raft::bounds::BATCH_BYTES_MAX;
use crate::raft::error::CallError;
use crate::raft::runtime::spawn;

/// A command with its records, without its frame. More would not fit into a log entry.
const PART_BYTES_MAX: usize = BATCH_BYTES_MAX - 4 * 1024;

#[derive(Clone)]
pub(crate) struct RecordRetry {
    pub copies: PeerArchives,
    pub proposals: ProposalQueue,
}

impl RecordRetry {
    /// Spawns a task that proposes these commands again, in order, each with the archived records
    /// that it needs, and sends the answers to their callers. The ledger has answered each with
    /// [`Reply::RecordNeeded`].
    pub fn repeat(&self, commands: Vec<((Actor, Command), oneshot::Sender<Answer>)>) {
        if commands.is_empty() {
            return;
        }
        let record_retry = self.clone();
        spawn(async move {
            let mut proposed = Vec::with_capacity(commands.len());
            for ((actor, command), reply) in commands {
                proposed.push((record_retry.propose(actor, command).await, reply));
            }
            for (pending, reply) in proposed {
                // Fails when the caller has given up.
                let _ = reply.send(record_retry.answer(pending).await);
            }
        });
    }

    /// Proposes the command with the records that it needs, in one or several parts.
    async fn propose(
        &self,
        actor: Actor,
        command: Command,
    ) -> Result<Vec<Result<PendingAnswer, CallError>>, CallError> {
        // Such a command has changed nothing, so it can be proposed anew.
        let command = match command {
            Command::WithRecords(with) => with.command,
            command => command,
        };
        let node = &self.copies.peers.node;
        let numbers: BTreeSet<u64> = {
            let state = node.replica.state();
            state.ledger.records_needed(&command).collect()
        };
        let records = self.copies.records(numbers).await.map_err(|error| {
            let refused = CallError::not_applied(error.to_string());
            if error.is_fatal() {
                node.fail_stop.trip(error);
            }
            refused
        })?;
        Ok(divide(command, records)
            .into_iter()
            .map(|part| self.proposals.push(actor.clone(), part))
            .collect())
    }

    async fn answer(
        &self,
        pending: Result<Vec<Result<PendingAnswer, CallError>>, CallError>,
    ) -> Answer {
        let node = &self.copies.peers.node;
        let mut answers = await_answers(pending?, &node.env, node.config.call_timeout).await;
        if answers.len() == 1
            && let Some(answer) = answers.pop()
        {
            return answer;
        }
        let applied = answers.iter().any(Result::is_ok);
        let mut each = Vec::new();
        for answer in answers {
            match answer {
                Ok(Ok(Reply::Each(results))) => each.extend(results),
                Ok(other) => return Ok(other),
                // Other parts were applied.
                Err(error) if applied => return Err(CallError::unknown(error.to_string())),
                Err(error) => return Err(error),
            }
        }
        Ok(Ok(Reply::Each(each)))
    }
}

fn with(records: Vec<ArchivedRecord>, command: Command) -> Command {
    Command::WithRecords(Box::new(WithRecords { records, command }))
}

/// Adds the records to the command. Divides a command with many items if it does not fit into one
/// log entry together with its records; the parts are proposed in order.
fn divide(command: Command, records: Vec<ArchivedRecord>) -> Vec<Command> {
    let records_bytes: usize = records.iter().map(|record| record.record.len()).sum();
    // Fails only for a sequence of unknown length, which no command has.
    let command_bytes = postcard::to_allocvec(&command).map_or(0, |bytes| bytes.len());
    let too_large = records_bytes + command_bytes > PART_BYTES_MAX;
    let halves = match &command {
        Command::AcquireLeases(items) if too_large && items.len() > 1 => {
            let (one, other) = items.split_at(items.len() / 2);
            [one, other].map(|half| Command::AcquireLeases(half.to_vec()))
        }
        Command::RenewLeases(items) if too_large && items.len() > 1 => {
            let (one, other) = items.split_at(items.len() / 2);
            [one, other].map(|half| Command::RenewLeases(half.to_vec()))
        }
        _ => return vec![with(records, command)],
    };
    halves
        .into_iter()
        .flat_map(|half| {
            let wanted = |record: &&ArchivedRecord| billing_core::reads_record(&half, record);
            let records = records.iter().filter(wanted).cloned().collect();
            divide(half, records)
        })
        .collect()
}
