//! Reads all files of the node in the background, so that damage is found while other nodes still
//! have a good copy. Replaces a damaged snapshot; `repair.rs` repairs the archive.

use std::sync::Arc;
use std::time::Duration;

use billing_store::{
    Archive, ArchiveCheckCursor, LogCheck, LogCheckCursor, SnapshotId, SnapshotStore, StoreError,
};
use openraft::async_runtime::WatchReceiver as _;

use crate::node::raft_node::RaftNode;
use crate::node::read::backup::take_snapshot;
use crate::raft::archivist::Archivist;
use crate::raft::snapshot_schedule::SnapshotSchedule;

/// After each step the check pauses this many times as long as the step took.
const PAUSE_FACTOR: u32 = 99;
/// A step takes a few milliseconds of CPU time. One that took longer has waited for a busy machine.
const PAUSE_MAX: Duration = Duration::from_secs(1);

pub(in crate::node) struct Scrub {
    pub node: Arc<RaftNode>,
    pub archivist: Archivist,
    pub log_check: Option<Arc<LogCheck>>,
    pub snapshots: Arc<dyn SnapshotStore>,
    pub snapshot_schedule: SnapshotSchedule,
    /// The pause between two checks.
    pub every: Duration,
}

impl Scrub {
    /// Checks the log, the snapshots and the archive, at once and then after each pause, until the
    /// node ends. Writes a new snapshot if the newest one is damaged. An error of the archive that
    /// is not damage ends the node.
    pub async fn run(self) {
        loop {
            match self.check().await {
                Ok(()) => {
                    self.node.counters.damage_checks.inc();
                }
                // The repair has begun. The next check reads the new file.
                Err(StoreError::ArchiveDamaged { .. }) => {}
                Err(StoreError::Closed) => return,
                Err(error) => return self.node.fail_stop.trip(error),
            }
            self.node.env.clock.sleep(self.every).await;
            match self.archivist.blocking(Archive::drop_caches).await {
                Ok(()) => {}
                Err(StoreError::Closed) => return,
                Err(error) => return self.node.fail_stop.trip(error),
            }
        }
    }

    async fn check(&self) -> Result<(), StoreError> {
        match self.check_log().await {
            Ok(()) | Err(StoreError::Closed) => {}
            Err(error) => tracing::warn!(%error, "the log was not checked"),
        }
        for snapshot in self.snapshots.list() {
            match self.check_snapshot(snapshot.id).await {
                Ok(())
                | Err(StoreError::NoSnapshot { .. } | StoreError::SnapshotDamaged { .. }) => {}
                Err(error) => tracing::warn!(%error, "a snapshot was not checked"),
            }
        }
        self.replace_lost_snapshot().await;
        let mut next = Some(ArchiveCheckCursor::default());
        while let Some(cursor) = next {
            let step = move |archive: &Archive| archive.check(&cursor);
            next = self.paced(self.archivist.blocking(step)).await?;
        }
        Ok(())
    }

    async fn check_log(&self) -> Result<(), StoreError> {
        let mut next = Some(LogCheckCursor::default());
        while let (Some(check), Some(cursor)) = (&self.log_check, next) {
            next = self.paced(check.clone().step(cursor)).await?;
        }
        Ok(())
    }

    /// The store sets a damaged snapshot aside.
    async fn check_snapshot(&self, id: SnapshotId) -> Result<(), StoreError> {
        let mut reader = self.snapshots.read(id).await?;
        while self.paced(reader.next()).await?.is_some() {}
        Ok(())
    }

    /// Writes a snapshot from memory if the newest one is gone: the next start needs it.
    async fn replace_lost_snapshot(&self) {
        let newest = self.node.raft.metrics().borrow_watched().snapshot;
        let intact = self.snapshots.latest().map(|info| info.id.index);
        if intact < newest.map(|last| last.index) {
            match take_snapshot(&self.node, &*self.snapshots, &self.snapshot_schedule).await {
                Ok(_) => tracing::info!("the damaged snapshot is replaced"),
                Err(error) => tracing::error!(%error, "the damaged snapshot is not replaced yet"),
            }
        }
    }

    async fn paced<T>(&self, step: impl Future<Output = T>) -> T {
        let clock = &self.node.env.clock;
        let began = clock.monotonic();
        let outcome = step.await;
        let took = clock.monotonic().since(began);
        clock
            .sleep(PAUSE_MAX.min(self.every).min(took * PAUSE_FACTOR))
            .await;
        outcome
    }
}
