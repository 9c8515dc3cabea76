//! Repeats commands on archived invoices together with the invoices' records, which the ledger does
//! not have in memory. Only the leader does this: its disk has the records that every replica
//! needs.
//!
//! The ledger answers such a command with `RecordNeeded`, and changes nothing. For a Begin, the
//! leader does not wait for that answer. An invoice's *record* is its encoded state in the archive.

use std::collections::{BTreeMap, BTreeSet};

use billing_core::{Actor, ArchivedRecord, Command, Reply, WithRecords};
use tokio::sync::oneshot;

use super::proposals::{Answer, PendingAnswer, ProposalQueue, QueuedCommand, await_answers};
use crate::node::disk::peer_archives::PeerArchives;
use crate::raft::bounds::BATCH_BYTES_MAX;
use crate::raft::error::CallError;
use crate::raft::runtime::spawn;

/// A command with its records, without its frame. More would not fit into a log entry.
const PART_BYTES_MAX: usize = BATCH_BYTES_MAX - 4 * 1024;
/// The records of one batch that are read together. Further ones are read for each command.
const READ_TOGETHER_MAX: usize = 1_024;

#[derive(Clone)]
pub(crate) struct RecordRetry {
    pub copies: PeerArchives,
    pub proposals: ProposalQueue,
}

impl RecordRetry {
    /// Takes each Begin on an archived invoice out of the batch, and proposes it with its record. So
    /// it passes the log once. A monthly run has many of them.
    pub fn take_archived_begins(&self, mut batch: Vec<QueuedCommand>) -> Vec<QueuedCommand> {
        let needs_record = |queued: &mut QueuedCommand| {
            let command = &queued.command;
            command.own_begin().is_some() && !self.numbers_needed(command).is_empty()
        };
        let begins = batch
            .extract_if(.., needs_record)
            .map(|queued| ((queued.actor, queued.command), queued.reply));
        self.repeat(begins.collect());
        batch
    }

    /// Spawns a task that proposes these commands again, in order, each with the archived records
    /// that it needs, and sends the answers to their callers. None of them has changed the ledger.
    pub fn repeat(&self, commands: Vec<((Actor, Command), oneshot::Sender<Answer>)>) {
        if commands.is_empty() {
            return;
        }
        let record_retry = self.clone();
        spawn(async move {
            let all = commands.iter().map(|((_, command), _)| command);
            let at_hand = record_retry.read_together(all).await;
            let mut proposed = Vec::with_capacity(commands.len());
            for ((actor, command), reply) in commands {
                proposed.push((record_retry.propose(actor, command, &at_hand).await, reply));
            }
            for (pending, reply) in proposed {
                // Fails when the caller has given up.
                let _ = reply.send(record_retry.answer(pending).await);
            }
        });
    }

    fn numbers_needed(&self, command: &Command) -> BTreeSet<u64> {
        let state = self.copies.peers.node.replica.state();
        state
            .ledger
            .records_needed(without_records(command))
            .collect()
    }

    /// Returns those records of the commands that one read of this node's disk finds, by number.
    async fn read_together(
        &self,
        commands: impl Iterator<Item = &Command>,
    ) -> BTreeMap<u64, Vec<u8>> {
        let numbers = commands.flat_map(|command| self.numbers_needed(command));
        let numbers: BTreeSet<_> = numbers.take(READ_TOGETHER_MAX).collect();
        let read = self
            .copies
            .archivist
            .own_records(numbers.into_iter().collect());
        // After an error, each command reads its own records, and reports what goes wrong.
        read.await.unwrap_or_default().into_iter().collect()
    }

    /// Proposes the command with the records that it needs, in one or several parts.
    async fn propose(
        &self,
        actor: Actor,
        command: Command,
        at_hand: &BTreeMap<u64, Vec<u8>>,
    ) -> Result<Vec<Result<PendingAnswer, CallError>>, CallError> {
        let numbers = self.numbers_needed(&command);
        let record = |&number| {
            let record = at_hand.get(&number)?.clone();
            Some(ArchivedRecord { number, record })
        };
        let records = match numbers.iter().map(record).collect() {
            Some(records) => records,
            None => self.copies.records(numbers).await.map_err(|error| {
                let refused = CallError::not_applied(error.to_string());
                if error.is_fatal() {
                    self.copies.peers.node.fail_stop.trip(error);
                }
                refused
            })?,
        };
        Ok(divide(without_records(&command).clone(), records)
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

/// Returns the command as its caller has sent it. A command with records is repeated too, if one of
/// them was outdated.
fn without_records(command: &Command) -> &Command {
    match command {
        Command::WithRecords(with) => &with.command,
        command => command,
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
    let command_bytes = postcard::to_vec(&command).map_or(0, |bytes| bytes.len());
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
