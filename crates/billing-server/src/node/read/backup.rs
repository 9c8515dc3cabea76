//! Copies this node's ledger for a backup, and makes snapshots on request.

use std::time::Duration;

use billing_core::Ledger;
use billing_store::SnapshotStore;
use openraft::async_runtime::WatchReceiver as _;
use tokio::sync::OwnedSemaphorePermit;

use crate::node::Node;
use crate::node::raft_node::RaftNode;
use crate::raft::error::CallError;
use crate::raft::snapshot_schedule::SnapshotSchedule;

/// Pause between two requests for the same snapshot.
const ASK_AGAIN: Duration = Duration::from_millis(250);

/// The ledger as of one index. The node goes on applying.
pub(crate) struct LedgerCopy {
    pub ledger: Ledger,
    pub index: u64,
    pub node: u64,
    /// A majority's time, if this machine's clock is off.
    pub wall_ms: u64,
    /// One of [`crate::raft::bounds::COPIES_MAX`] permits, freed with the copy.
    pub permit: OwnedSemaphorePermit,
}

/// A snapshot that is durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TakenSnapshot {
    pub index: u64,
    pub bytes: u64,
}

impl Node {
    /// Copies the applied ledger. Fails with `Overloaded` while too many copies are in use, and
    /// with `NotApplied` during a restore or when the node ends.
    pub(crate) fn copy(&self) -> Result<LedgerCopy, CallError> {
        let node = &self.running.node;
        let permit = self
            .running
            .copies
            .clone()
            .try_acquire_owned()
            .map_err(|_| CallError::copies_full())?;
        if node.fail_stop.is_tripped() {
            return Err(CallError::not_applied("this node ends"));
        }
        let state = node.replica.state();
        if state.ledger.awaits_restore() {
            return Err(CallError::not_applied("the cluster is being restored"));
        }
        Ok(LedgerCopy {
            index: state.applied_index().unwrap_or(0),
            ledger: state.ledger.clone(),
            node: node.config.node,
            wall_ms: node.replica.clock.wall().0,
            permit,
        })
    }
}

/// Makes a snapshot of the applied state, unless there is one. Returns when it is durable. Refuses
/// if the disk has no space for it, or no entry is applied yet.
pub(in crate::node) async fn take_snapshot(
    node: &RaftNode,
    snapshots: &dyn SnapshotStore,
    schedule: &SnapshotSchedule,
) -> Result<TakenSnapshot, CallError> {
    let Some(wanted) = node.replica.state().applied_index() else {
        return Err(CallError::not_applied(
            "there is nothing yet to take a snapshot of",
        ));
    };
    let mut metrics = node.raft.metrics();
    let clock = &*node.env.clock;
    let mut asked = None;
    loop {
        if let Some(newest) = snapshots.latest().filter(|info| info.id.index >= wanted) {
            return Ok(TakenSnapshot {
                index: newest.id.index,
                bytes: newest.sum.bytes,
            });
        }
        schedule
            .check(&node.replica.state().ledger)
            .map_err(|error| CallError::DiskFull {
                reason: error.to_string(),
            })?;
        // A snapshot that began earlier does not reach `wanted`, so this asks again when it is
        // done. While one is sent to another node none begins, so this also asks again after a
        // while. A request during the making of a snapshot has no effect.
        let done = metrics.borrow_watched().snapshot.map(|last| last.index);
        let now = clock.monotonic();
        if asked.is_none_or(|(at, before)| before != done || now.since(at) >= ASK_AGAIN) {
            asked = Some((now, done));
            schedule.demand();
            node.raft
                .trigger()
                .snapshot()
                .await
                .map_err(|error| CallError::not_applied(error.to_string()))?;
        }
        let gone = tokio::select! {
            biased;
            changed = metrics.changed() => changed.is_err(),
            () = clock.sleep(ASK_AGAIN) => false,
        };
        if gone || node.is_closing() {
            return Err(CallError::not_applied("the node is stopping"));
        }
    }
}
