//! Applies committed log entries to the ledger, in order, and returns its answers. Reads no clock:
//! the time is part of the entry.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use billing_core::providers::AppliedEntry;
use billing_core::{Applied, Ledger};
use billing_store::{LogDisk, SnapshotId, SnapshotStore, StoreError};
use futures::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend};
use parking_lot::Mutex;

use super::archivist::Archivist;
use super::error::SnapshotError;
use super::expiries;
use super::fail_stop::FailStop;
use super::observer;
use super::pieces::{self, Offload};
use super::progress::Progress;
use super::replay;
use super::replica::{AppliedState, Replica};
use super::snapshot::{self, Snapshot, SnapshotDescription, SnapshotFile};
use super::snapshot_schedule::{SnapshotSchedule, nothing_written};
use super::transfers::Transfers;
use super::types::{Batch, BatchResults, Entry, LogId, Membership, SnapshotMeta, TypeConfig};

/// A shorter log is replayed within a second.
const PROGRESS_LOG_BYTES_MIN: u64 = 1024 * 1024;

/// What the state machine uses of this node's disk.
pub struct Storage {
    pub snapshots: Arc<dyn SnapshotStore>,
    pub log: Arc<dyn LogDisk>,
    pub archivist: Archivist,
}

/// Applies the log to this node's [`Replica`].
#[derive(Clone)]
pub struct StateMachine {
    replica: Arc<Replica>,
    snapshots: Arc<dyn SnapshotStore>,
    log: Arc<dyn LogDisk>,
    archivist: Archivist,
    /// Snapshots that this process has read or written completely.
    known: Arc<tokio::sync::Mutex<BTreeSet<SnapshotId>>>,
    offload: Offload,
    transfers: Transfers,
    schedule: SnapshotSchedule,
    replay: Arc<Mutex<Replay>>,
    fail_stop: FailStop,
}

/// The replay of the entries that the log had at the start of the process.
enum Replay {
    /// The snapshot, and so the first entry, is not known yet.
    NotBegun,
    Logged {
        first: u64,
        progress: Progress,
    },
    Short,
}

impl StateMachine {
    pub fn new(
        replica: Arc<Replica>,
        storage: Storage,
        offload: Offload,
        transfers: Transfers,
        schedule: SnapshotSchedule,
        fail_stop: FailStop,
    ) -> StateMachine {
        StateMachine {
            replica,
            snapshots: storage.snapshots,
            log: storage.log,
            archivist: storage.archivist,
            known: Arc::default(),
            offload,
            transfers,
            schedule,
            replay: Arc::new(Mutex::new(Replay::NotBegun)),
            fail_stop,
        }
    }

    fn failed(&self, error: SnapshotError) -> io::Error {
        let for_openraft = io::Error::other(error.to_string());
        if error.is_fatal() {
            self.fail_stop.trip(error);
        }
        for_openraft
    }

    /// Copies the current state for a snapshot. The copy shares its memory with the running ledger,
    /// which copies a part when it changes it.
    fn copy(&self) -> Builder {
        let state = self.replica.state();
        Builder {
            description: SnapshotDescription {
                meta: SnapshotMeta {
                    last_log_id: state.applied,
                    last_membership: state.membership.clone(),
                },
                ids_used: state.ids_used.clone(),
            },
            ledger: Some(state.ledger.clone()),
            archived: self.archivist.queued(),
            applied_cost: self.schedule.applied_cost(),
            machine: self.clone(),
        }
    }

    /// Whether the log begins after the end of the newest intact snapshot, so that a start would
    /// fail. Verifies the snapshots, and moves damaged ones aside. False after another error, which
    /// the start meets again.
    pub async fn lacks_snapshot(&self) -> bool {
        matches!(self.current().await, Err(SnapshotError::Gap { .. }))
    }

    /// The newest intact snapshot, if the log continues after it.
    async fn current(&self) -> Result<Option<Snapshot>, SnapshotError> {
        let newest = {
            let mut known = self.known.lock().await;
            let newest = snapshot::newest(&*self.snapshots, &mut known).await?;
            let listed = self.snapshots.list();
            known.retain(|id| listed.iter().any(|info| info.id == *id));
            newest
        };
        let reaches = newest
            .as_ref()
            .and_then(|newest| newest.meta.last_log_id)
            .map(|last| last.index);
        let purged = self.log.state()?.purged.map(|purged| purged.index);
        if let Some(purged) = purged.filter(|purged| reaches.is_none_or(|index| index < *purged)) {
            // The newest snapshot was damaged. With the state in memory the node writes a new one;
            // at a start it cannot.
            if self.replica.state().applied_index() < Some(purged) {
                return Err(SnapshotError::Gap { purged, reaches });
            }
            return self.copy().build().await.map(Some);
        }
        Ok(newest)
    }

    /// Call this after each applied entry. The first one shows how long the replay is.
    fn log_replay(&self, applied: u64) -> Result<(), StoreError> {
        let mut replay = self.replay.lock();
        match &mut *replay {
            Replay::NotBegun if self.log.bytes_after(applied) >= PROGRESS_LOG_BYTES_MIN => {
                let last = self.log.state()?.last.unwrap_or(applied);
                *replay = Replay::Logged {
                    first: applied,
                    progress: Progress::begin("replaying the log", last.saturating_sub(applied)),
                };
            }
            Replay::NotBegun => *replay = Replay::Short,
            Replay::Logged { first, progress } => progress.reach(applied.saturating_sub(*first)),
            Replay::Short => {}
        }
        Ok(())
    }

    fn observe_providers(&self, ledger: &Ledger, batch: &Batch, applied: &Applied, is_own: bool) {
        let entry = AppliedEntry {
            now: ledger.now(),
            wall: batch.stamp.wall,
            is_own,
        };
        let mut providers = self.replica.providers.lock();
        providers.observe(ledger, &batch.commands, applied, entry);
    }

    fn observe_due(&self, ledger: &Ledger, batch: &Batch, applied: &Applied, log_id: LogId) {
        let mut due = self.replica.due.lock();
        due.take_if(|due| due.leadership != log_id.leader_id);
        if let Some(due) = &mut *due {
            due.queue.observe(ledger, &batch.commands, applied);
        }
    }

    /// Applies one entry, queues the records that it archives, and answers the callers that wait
    /// for a lease. Logs each payment that the ledger did not expect (`alarms`), and each attempt
    /// that it should not have begun (`failed_self_checks`). `is_own`: this process has proposed
    /// the entry.
    fn apply_one(&self, entry: Entry, is_own: bool) -> (LogId, BatchResults) {
        let log_id = entry.log_id;
        let mut answers = Vec::new();
        let outcome = {
            let mut state = self.replica.state_mut();
            let state: &mut AppliedState = &mut state;
            let audit_before = state.ledger.audit_last_index();
            let outcome = match entry.payload {
                EntryPayload::Blank => BatchResults::default(),
                EntryPayload::Membership(membership) => {
                    state
                        .ids_used
                        .extend(membership.nodes().map(|(&node, _)| node));
                    state.membership = Membership::new(Some(log_id), membership);
                    BatchResults::default()
                }
                EntryPayload::Normal(proposal) => {
                    let batch = proposal.batch();
                    #[cfg(feature = "sabotage")]
                    billing_core::rules::set_replica(self.replica.clock.node);
                    let applied = observer::apply(&mut state.ledger, batch);
                    // A replay would repeat this line, long after the review has ended.
                    for alarm in applied.alarms.iter().filter(|_| is_own) {
                        tracing::error!(
                            invoice = %alarm.invoice,
                            reference = %alarm.reference,
                            reason = ?alarm.reason,
                            "a person must look at this payment"
                        );
                    }
                    for failed in &applied.failed_self_checks {
                        state.failed_self_checks += 1;
                        tracing::error!(
                            invoice = %failed.invoice,
                            reason = %failed.violation,
                            "the self-check of a new attempt failed: this is a bug in billingd; pause all charges and report it"
                        );
                    }
                    if is_own {
                        state.expired_leases +=
                            expiries::count(&state.ledger, &applied.archived_audit, audit_before);
                    }
                    self.observe_providers(&state.ledger, batch, &applied, is_own);
                    self.observe_due(&state.ledger, batch, &applied, log_id);
                    answers = applied.answers;
                    self.archivist.follow_release(&state.ledger);
                    self.archivist
                        .push(applied.archived, applied.archived_audit);
                    BatchResults {
                        results: applied.results,
                        failed_self_checks: applied.failed_self_checks,
                    }
                }
            };
            let audit_records = state.ledger.audit_last_index() - audit_before;
            self.schedule
                .add_applied(replay::cost(outcome.results.len(), audit_records));
            state.applied = Some(log_id);
            state.note_hash();
            if state.ledger.unchecked_payments().is_some() {
                self.replica.payments_to_check.notify_one();
            }
            // A leader's stamps count from the cluster time after its first entry.
            self.replica
                .clock
                .own_entry_applied(log_id.leader_id, state.ledger.now());
            outcome
        };
        self.replica.waiters.answer(answers);
        (log_id, outcome)
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, Membership), io::Error> {
        let state = self.replica.state();
        Ok((state.applied, state.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let (log_id, outcome) = self.apply_one(entry, responder.is_some());
            // Published before the answer is sent, so that a client that reads after its answer
            // sees its own change.
            self.replica.publish_applied(Some(log_id.index));
            if let Some(responder) = responder {
                responder.send(outcome);
            }
            self.log_replay(log_id.index)?;
            self.archivist.wait_for_queue_space().await;
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder> {
        let newest = self.snapshots.latest().map_or(0, |info| info.id.index);
        let applied = self.replica.state().applied_index().unwrap_or(0);
        let entries = applied.saturating_sub(newest);
        // After `None`, openraft asks again when another `snapshot_every` entries have come.
        if !force && !self.schedule.should_write() {
            return None;
        }
        let overdue = entries.saturating_sub(self.schedule.entries_until_due_max());
        if !force && self.transfers.hold(overdue) {
            tracing::info!(
                entries,
                "no new snapshot while one is on its way to another node"
            );
            return None;
        }
        let fits = self.schedule.check(&self.replica.state().ledger);
        if !force && let Err(error) = fits {
            self.schedule.postpone(&error);
            return None;
        }
        Some(self.copy())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        self.copy()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotFile,
    ) -> Result<(), io::Error> {
        // openraft ends after any error here. Without its true reason, the exit would look like a
        // bug.
        let ends = |error: SnapshotError| {
            let for_openraft = io::Error::other(error.to_string());
            self.fail_stop.trip(error);
            for_openraft
        };
        let ledger = snapshot::read(&*self.snapshots, snapshot.id, self.offload)
            .await
            .map_err(ends)?;
        self.known.lock().await.insert(snapshot.id);
        self.archivist.follow_release(&ledger);
        let complete = self.archivist.require(&ledger).await;
        complete.map_err(|error| ends(error.into()))?;
        let old = {
            let mut state = self.replica.state_mut();
            let old = std::mem::replace(&mut state.ledger, ledger);
            state.applied = meta.last_log_id;
            state.membership = meta.last_membership.clone();
            state.ids_used = (*snapshot.ids_used).clone();
            state.note_hash();
            old
        };
        pieces::discard(old, self.offload);
        self.schedule.replaced(self.schedule.applied_cost());
        // The state jumped. This node's clock needs a new base time before it stamps again, and the
        // answers to some waiters may have been skipped.
        self.replica.clock.discard();
        self.replica.waiters.skipped();
        self.replica.providers.lock().forget_outcomes();
        self.replica.due.lock().take();
        self.replica
            .publish_applied(meta.last_log_id.map(|last| last.index));
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        self.current().await.map_err(|error| self.failed(error))
    }
}

/// A copy of the ledger that is about to be written as a snapshot.
pub struct Builder {
    description: SnapshotDescription,
    /// `None` once it was written. It is dropped early, because dropping it takes a while.
    ledger: Option<Ledger>,
    /// The archivist's batches that must be durable before the snapshot is written.
    archived: u64,
    /// The replay cost of the entries that it replaces.
    applied_cost: u64,
    machine: StateMachine,
}

impl Builder {
    async fn build(&mut self) -> Result<Snapshot, SnapshotError> {
        let machine = &self.machine;
        let ledger = self.ledger.take().ok_or(SnapshotError::BuiltTwice)?;
        machine.archivist.written(self.archived).await;
        let file = snapshot::write(
            &*machine.snapshots,
            &self.description,
            ledger,
            machine.offload,
        )
        .await?;
        machine.known.lock().await.insert(file.id);
        machine.schedule.replaced(self.applied_cost);
        machine.schedule.written();
        tracing::info!(snapshot = %file.id, bytes = file.sum.bytes, "snapshot written");
        Ok(Snapshot {
            meta: self.description.meta.clone(),
            snapshot: file,
        })
    }
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        let built = self.build().await;
        if let Err(SnapshotError::Store(error @ StoreError::NoSpaceForSnapshot { .. })) = &built {
            self.machine.schedule.postpone(error);
            return Ok(nothing_written());
        }
        built.map_err(|error| self.machine.failed(error))
    }
}
