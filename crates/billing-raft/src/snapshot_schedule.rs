//! Decides when a snapshot is due, and postpones one that does not fit on the disk. The node keeps
//! its log meanwhile.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use billing_core::Ledger;
use billing_store::{SnapshotId, SnapshotStore, SnapshotSum, StoreError};

use super::bounds::SNAPSHOT_BYTES_CHEAP;
use super::replay;
use super::snapshot::{Snapshot, SnapshotFile};
use super::types::{Membership, SnapshotMeta};

/// What an invoice with short ids takes in a snapshot, and an audit record.
const INVOICE_BYTES: u64 = 60;
const AUDIT_RECORD_BYTES: u64 = 60;
/// What an archived invoice takes.
const ARCHIVE_KEY_BYTES: u64 = 16;

/// Whether this node's next snapshot is due, and fits on its disk. Clones share it.
#[derive(Clone)]
pub struct SnapshotSchedule {
    snapshots: Arc<dyn SnapshotStore>,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    /// What the last attempt needed at least, if it did not fit.
    needed_min: AtomicU64,
    /// A snapshot did not fit, and none was written since.
    is_postponed: AtomicBool,
    written: AtomicU64,
    /// An operator, the background check for damage or the log's size limit has asked for the next
    /// snapshot.
    demanded: AtomicBool,
    applied_cost: AtomicU64,
    /// The part of `applied_cost` that the newest snapshot replaces.
    replaced_cost: AtomicU64,
}

impl SnapshotSchedule {
    pub fn new(snapshots: Arc<dyn SnapshotStore>) -> SnapshotSchedule {
        SnapshotSchedule {
            snapshots,
            shared: Arc::default(),
        }
    }

    /// Estimates the size of the next snapshot from the ledger's counts; long ids need more. The
    /// result is at least the size of the last snapshot, and of one that did not fit since.
    pub fn expected_bytes(&self, ledger: &Ledger) -> u64 {
        let last = self.latest_bytes();
        let records = ledger.audit_last_index() + 1 - ledger.audit_first_index();
        let archived = ledger.archived_count();
        let counted = ledger.in_memory_count() * INVOICE_BYTES
            + archived * ARCHIVE_KEY_BYTES
            + records * AUDIT_RECORD_BYTES;
        let needed_min = self.shared.needed_min.load(Ordering::Relaxed);
        last.max(counted).max(needed_min)
    }

    /// Fails if a snapshot of `ledger` does not fit. The writer measures the free space again while
    /// it writes.
    pub fn check(&self, ledger: &Ledger) -> Result<(), StoreError> {
        self.snapshots.check_free_space(self.expected_bytes(ledger))
    }

    /// Makes [`Self::should_write`] true until the next snapshot is written. Call this before
    /// asking openraft for one.
    pub fn demand(&self) {
        self.shared.demanded.store(true, Ordering::Relaxed);
    }

    /// Adds the [`replay::cost`] of an applied entry.
    pub(crate) fn add_applied(&self, cost: u64) {
        self.shared.applied_cost.fetch_add(cost, Ordering::Relaxed);
    }

    /// The cost of all entries that this process has applied.
    pub(crate) fn applied_cost(&self) -> u64 {
        self.shared.applied_cost.load(Ordering::Relaxed)
    }

    /// Records that a snapshot covers the entries that were applied when [`Self::applied_cost`] was
    /// `cost`. A start need not replay them.
    pub(crate) fn replaced(&self, cost: u64) {
        self.shared.replaced_cost.fetch_max(cost, Ordering::Relaxed);
    }

    /// Whether a start would take longer to replay the log than to load the newest snapshot. Always
    /// false while the replay's cost is below `SNAPSHOT_BYTES_CHEAP`.
    pub fn is_due(&self) -> bool {
        let replaced = self.shared.replaced_cost.load(Ordering::Relaxed);
        let replay = self.applied_cost().saturating_sub(replaced);
        replay >= self.latest_bytes().max(SNAPSHOT_BYTES_CHEAP)
    }

    /// How many log entries without commands cost as much to replay as the newest snapshot does to
    /// load. Entries with commands reach that cost sooner.
    pub fn entries_until_due_max(&self) -> u64 {
        self.latest_bytes() / replay::ENTRY_COST
    }

    /// Whether a snapshot is to be written when openraft asks for one: it was demanded, the last
    /// one was small, or it is due.
    pub fn should_write(&self) -> bool {
        self.shared.demanded.load(Ordering::Relaxed)
            || self.latest_bytes() <= SNAPSHOT_BYTES_CHEAP
            || self.is_due()
    }

    /// Records that a snapshot did not fit on the disk, and the size that it needed. Warns once
    /// until the next one is written.
    pub fn postpone(&self, error: &StoreError) {
        if let StoreError::NoSpaceForSnapshot { bytes, .. } = error {
            self.shared.needed_min.fetch_max(*bytes, Ordering::Relaxed);
        }
        if !self.shared.is_postponed.swap(true, Ordering::Relaxed) {
            tracing::warn!(%error, "the snapshot is postponed, and the log grows meanwhile");
        }
    }

    /// Counts a written snapshot, and clears the demand for one and the postponement.
    pub fn written(&self) {
        // Callers repeat their demand while the snapshot is written.
        self.shared.demanded.store(false, Ordering::Relaxed);
        self.shared.needed_min.store(0, Ordering::Relaxed);
        self.shared.is_postponed.store(false, Ordering::Relaxed);
        self.shared.written.fetch_add(1, Ordering::Relaxed);
    }

    /// Snapshots that were written since the node started.
    pub fn written_count(&self) -> u64 {
        self.shared.written.load(Ordering::Relaxed)
    }

    /// The size of the newest snapshot, or 0.
    pub fn latest_bytes(&self) -> u64 {
        self.snapshots.latest().map_or(0, |info| info.sum.bytes)
    }

    /// Whether a snapshot did not fit, and none was written since.
    pub fn is_postponed(&self) -> bool {
        self.shared.is_postponed.load(Ordering::Relaxed)
    }
}

/// Returns an empty snapshot without a file, which a builder reports when it has postponed the real
/// one. openraft ends the node if a builder fails, and ignores a snapshot that is not newer than
/// the last one.
pub fn nothing_written() -> Snapshot {
    Snapshot {
        meta: SnapshotMeta {
            last_log_id: None,
            last_membership: Membership::default(),
        },
        snapshot: SnapshotFile {
            id: SnapshotId {
                index: 0,
                serial: 0,
            },
            sum: SnapshotSum::default(),
            ids_used: Arc::new(BTreeSet::new()),
        },
    }
}

#[cfg(test)]
mod tests {
    use billing_store::Identity;
    use bytes::Bytes;

    use super::*;

    #[tokio::test]
    async fn a_snapshot_is_due_when_the_replay_costs_as_much_as_its_load() -> std::io::Result<()> {
        let folder = tempfile::tempdir()?;
        let identity = Identity {
            cluster: "demo".into(),
            node: 1,
            created_unix_ms: 0,
        };
        let snapshots = billing_store::create(&folder.path().join("node"), &identity)?.snapshots;
        let schedule = SnapshotSchedule::new(snapshots.clone());
        schedule.add_applied(SNAPSHOT_BYTES_CHEAP - 1);
        assert!(schedule.should_write() && !schedule.is_due());
        schedule.add_applied(1);
        assert!(schedule.is_due());

        let copied_at = schedule.applied_cost();
        let bytes = SNAPSHOT_BYTES_CHEAP + 500;
        let mut writer = snapshots.create(7, Bytes::new()).await?;
        writer.write(vec![0; bytes as usize].into()).await?;
        // A start replays the entries that come while a snapshot is written.
        schedule.add_applied(bytes - 1);
        writer.finish(None).await?;
        schedule.replaced(copied_at);
        assert!(!schedule.should_write() && !schedule.is_due());
        schedule.demand();
        assert!(schedule.should_write());
        schedule.demand();
        schedule.written();
        assert!(!schedule.should_write(), "one snapshot meets all demands");
        schedule.add_applied(1);
        assert!(schedule.should_write() && schedule.is_due());
        Ok(())
    }
}
