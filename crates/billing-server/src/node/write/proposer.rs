//! Turns queued commands into log entries while this node leads. Stamps a batch with the time only
//! after the batch was closed. Reports every error after a batch was handed to openraft as
//! `Unknown`: the entry may still be committed.

use std::sync::Arc;

use billing_core::{Command, Reply};
use openraft::impls::ProgressResponder;
use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore, SemaphorePermit, oneshot, watch};

use super::disk_limit::DiskLimit;
use super::memory_limit::MemoryLimit;
use super::outages;
use super::proposals::{Answer, BatchReader, QueuedCommand, refuse};
use super::record_retry::RecordRetry;
use crate::node::election::cut_off::NO_MAJORITY;
use crate::node::peers::{Peers, replacement};
use crate::node::raft_node::RaftNode;
use crate::node::upgrade::releases;
use crate::raft::bounds::ENTRIES_IN_FLIGHT_MAX;
use crate::raft::error::CallError;
use crate::raft::runtime::spawn;
use crate::raft::types::{Batch, BatchBytes, BatchResults, LeaderId, Proposal};

/// Limits how many log entries are proposed and not yet answered: each holds a permit. A hand-over
/// of the leadership pauses the proposer.
pub(crate) struct EntriesInFlight {
    permits: Arc<Semaphore>,
    paused: watch::Sender<bool>,
}

/// The proposer goes on when this is dropped.
pub(crate) struct Paused<'a>(&'a EntriesInFlight);

impl Drop for Paused<'_> {
    fn drop(&mut self) {
        self.0.paused.send_replace(false);
    }
}

impl EntriesInFlight {
    pub fn new() -> EntriesInFlight {
        EntriesInFlight {
            permits: Arc::new(Semaphore::new(ENTRIES_IN_FLIGHT_MAX)),
            paused: watch::Sender::new(false),
        }
    }

    async fn permit(&self) -> Result<OwnedSemaphorePermit, AcquireError> {
        self.permits.clone().acquire_owned().await
    }

    /// Stops the proposer from proposing until the returned guard is dropped.
    pub fn pause(&self) -> Paused<'_> {
        self.paused.send_replace(true);
        Paused(self)
    }

    async fn until_not_paused(&self) {
        // Fails only without a sender, and the sender lives in self.
        let _ = self.paused.subscribe().wait_for(|paused| !paused).await;
    }

    /// Resolves when every proposed entry is answered. Acquires all permits except the permit that
    /// the paused proposer holds.
    pub async fn until_drained(&self) -> Result<SemaphorePermit<'_>, AcquireError> {
        let others = u32::try_from(ENTRIES_IN_FLIGHT_MAX - 1).unwrap_or(u32::MAX);
        self.permits.acquire_many(others).await
    }
}

/// Proposes batches while this node leads, and sends each command's answer to its caller. First
/// refuses the commands that come before the bootstrap or restore, that a replaced cluster does not
/// take, that a member cannot read, or for which disk or memory is lacking. Repeats a command that
/// needs an archived record. When the node stops, it proposes the queued commands and returns after
/// the last answer.
pub(crate) async fn run(
    peers: Arc<Peers>,
    in_flight: Arc<EntriesInFlight>,
    disk_limit: DiskLimit,
    memory_limit: MemoryLimit,
    mut batches: BatchReader,
    record_retry: RecordRetry,
) {
    let node = peers.node.clone();
    let mut closing = node.closing.subscribe();
    replacement::greet_standbys(&peers).await;
    loop {
        // The permit is taken before the batch, so that the batch grows while no permit is free.
        let Ok(permit) = in_flight.permit().await else {
            return;
        };
        let Some(batch) = batches.next_or_close(&mut closing).await else {
            drop(permit);
            until_all_permits_free(&in_flight.permits, ENTRIES_IN_FLIGHT_MAX).await;
            return;
        };
        let leadership = match ready_leadership(&node, &in_flight).await {
            Ok(leadership) => leadership,
            Err(error) => {
                refuse(batch, &node.with_cause(error));
                continue;
            }
        };
        let batch = refuse_until_ready(&node, batch);
        let batch = replacement::refuse_if_replaced(&node, batch);
        let batch = releases::as_every_node_understands(&node, batch);
        let batch = disk_limit.refuse_if_full(&node, batch);
        let batch = memory_limit.refuse_if_full(&node, batch);
        let batch = record_retry.take_archived_begins(batch);
        let batch = outages::mark_begins(&node, leadership, batch);
        if batch.is_empty() {
            continue;
        }
        let mut encoded = BatchBytes::for_commands(batch.len());
        let mut commands = Vec::with_capacity(batch.len());
        let mut replies = Vec::with_capacity(batch.len());
        for command in batch {
            encoded.push(&command.encoded);
            commands.push((command.actor, command.command));
            replies.push(command.reply);
        }
        // Taken after the batch closed, so that no command carries a time before its caller sent
        // it.
        let Some(stamp) = node.replica.clock.stamp(leadership) else {
            answer_all(replies, &CallError::not_applied("leadership moved"));
            continue;
        };
        let proposal = Proposal::encoded(Batch { stamp, commands }, &encoded);
        let proposed = proposal.clone();
        let record_retry = record_retry.clone();
        let (responder, outcome) = ProgressResponder::complete_only();
        let proposed_at = node.env.clock.monotonic();
        let written = node
            .raft
            .write(proposal)
            .with_leader(leadership)
            .responder(responder)
            .await;
        if let Err(fatal) = written {
            answer_all(
                replies,
                &CallError::unknown(format!("the consensus stopped: {fatal}")),
            );
            continue;
        }
        let node = node.clone();
        spawn(async move {
            let outcome = tokio::select! {
                biased;
                outcome = outcome => outcome.map_err(|_| "the consensus stopped"),
                () = node.cut_off.notified() => Err(NO_MAJORITY),
            };
            let took = node.env.clock.monotonic().since(proposed_at);
            let committed = matches!(outcome, Ok(Ok(_)));
            node.counters.count_proposal(committed, replies.len(), took);
            match outcome {
                Ok(Ok(response)) => {
                    answer_each(replies, proposed.batch(), response.data, &record_retry)
                }
                // Also where openraft says that it refused: no error of a proposal proves that the
                // entry was not appended.
                Ok(Err(error)) => answer_all(replies, &CallError::unknown(error.to_string())),
                Err(why) => answer_all(replies, &CallError::unknown(why)),
            }
            drop(permit);
        });
    }
}

/// Lets only the first commands of a new or restored ledger pass until they are applied. The
/// ledger would reject every other command as "not bootstrapped", which clients take as final,
/// although the ledger is ready within milliseconds.
fn refuse_until_ready(node: &RaftNode, batch: Vec<QueuedCommand>) -> Vec<QueuedCommand> {
    let why = {
        let ledger = &node.replica.state().ledger;
        match ledger.ledger_id() {
            None => "the cluster is being bootstrapped",
            Some(_) if ledger.awaits_restore() => "the cluster is being restored",
            Some(_) => return refuse_second_restore(batch),
        }
    };
    let (first, early): (Vec<_>, Vec<_>) = batch.into_iter().partition(|queued| {
        matches!(
            queued.command,
            Command::BootstrapNamed(_) | Command::Restore(_) | Command::StartRelease(_)
        )
    });
    refuse(early, &CallError::not_applied(why));
    first
}

/// Refuses `Restore` on a ledger that is restored already. A second leader may have queued the
/// command before it applied the first leader's, and applying it again would end the sessions
/// opened since.
fn refuse_second_restore(batch: Vec<QueuedCommand>) -> Vec<QueuedCommand> {
    let restores = |queued: &QueuedCommand| matches!(queued.command, Command::Restore(_));
    if !batch.iter().any(restores) {
        return batch;
    }
    let (late, batch): (Vec<_>, Vec<_>) = batch.into_iter().partition(restores);
    refuse(late, &CallError::not_applied("the cluster is restored"));
    batch
}

/// Sends each command's result to its caller. A command that needs an archived record is proposed
/// again. An attempt that the ledger began although it should have refused it (a failed
/// *self-check*) is in the log, but must not be charged, so its outcome is reported as unknown.
fn answer_each(
    replies: Vec<oneshot::Sender<Answer>>,
    batch: &Batch,
    applied: BatchResults,
    record_retry: &RecordRetry,
) {
    debug_assert_eq!(
        applied.results.len(),
        replies.len(),
        "one result per command"
    );
    let mut repeated = Vec::new();
    let results = applied.results.into_iter().zip(&batch.commands);
    for (index, (reply, (result, command))) in replies.into_iter().zip(results).enumerate() {
        let failed_check = applied
            .failed_self_checks
            .iter()
            .find(|failed| failed.command_index == index);
        if let Some(failed) = failed_check {
            let _ = reply.send(Err(CallError::unknown(format!(
                "do not charge {}: it failed billingd's self-check, because {}",
                failed.invoice, failed.violation
            ))));
        } else if matches!(result, Ok(Reply::RecordNeeded)) {
            repeated.push((command.clone(), reply));
        } else {
            let _ = reply.send(Ok(result));
        }
    }
    record_retry.repeat(repeated);
}

fn answer_all(replies: Vec<oneshot::Sender<Answer>>, error: &CallError) {
    for reply in replies {
        let _ = reply.send(Err(error.clone()));
    }
}

/// Waits until the proposer is not paused and this leader can stamp entries with the cluster time,
/// for one election timeout at most. Returns its id as the leader. Every error is `NotApplied`: the
/// node does not lead, is not ready in time, or has not heard from a quorum lately. In the last
/// case openraft would refuse a proposal too, and this sends a heartbeat.
pub(crate) async fn ready_leadership(
    node: &RaftNode,
    in_flight: &EntriesInFlight,
) -> Result<LeaderId, CallError> {
    let patience = node.config.election_timeout_max;
    let ready = async {
        in_flight.until_not_paused().await;
        let mut base = node.replica.clock.ready();
        let mut role = node.role_changes();
        loop {
            let Some(leadership) = node.leadership() else {
                return Err(node.no_leader());
            };
            if *base.borrow_and_update() == Some(leadership) {
                return Ok(leadership);
            }
            // This node was elected, and has not applied its first entry yet.
            let gone = tokio::select! {
                changed = base.changed() => changed.is_err(),
                changed = role.changed() => changed.is_err(),
            };
            if gone {
                return Err(CallError::not_applied("the node is stopping"));
            }
        }
    };
    let late = || CallError::not_applied("this node was elected and could not begin to lead");
    let leadership = node.within(patience, ready).await.ok_or_else(late)??;
    if node.heard_ago().is_some_and(|ago| ago > patience) {
        // After a stall the majority may be back, and the caller repeats its command before the
        // next heartbeat is due. This fails only when openraft has ended.
        let _ = node.raft.trigger().heartbeat().await;
        return Err(CallError::not_applied(
            "this node leads without having heard from a majority lately",
        ));
    }
    Ok(leadership)
}

/// Resolves when all `count` permits are free.
pub(crate) async fn until_all_permits_free(permits: &Semaphore, count: usize) {
    let all = u32::try_from(count).unwrap_or(u32::MAX);
    // `acquire_many` fails only on a closed semaphore. No caller closes one.
    let _ = permits.acquire_many(all).await;
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use billing_core::{Actor, Evidence};
    use billing_env::Env;

    use super::*;
    use crate::node::write::proposals::proposal_queue;

    #[tokio::test]
    async fn a_ledger_is_restored_once() -> Result<(), Box<dyn std::error::Error>> {
        let (queue, mut batches) = proposal_queue();
        let restore = Command::Restore(billing_core::Restore {
            reason: Evidence::new("the machine room burned down")?,
        });
        let late = queue.push(Actor::ledger(), restore)?;
        let other = queue.push(Actor::ledger(), Command::Tick)?;
        let batch = refuse_second_restore(batches.next().await.unwrap_or_default());
        let left: Vec<_> = batch.iter().map(|queued| &queued.command).collect();
        assert_eq!(left, [&Command::Tick]);
        let answer = late.answer(&Env::real(), Duration::MAX).await;
        assert!(
            matches!(&answer, Err(CallError::NotApplied { reason }) if reason.contains("restored")),
            "{answer:?}"
        );
        drop(other);
        Ok(())
    }
}
