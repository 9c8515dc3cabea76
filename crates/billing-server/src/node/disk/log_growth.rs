//! Keeps the log small on the disk and in memory, and its replay short. openraft counts entries,
//! and its settings say how often it takes a snapshot and how many entries it keeps. This counts
//! bytes and work: a few thousand entries can fill a disk, or delay a start by a minute.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use billing_store::{DiskSpace, LogDisk, SnapshotStore};
use openraft::async_runtime::WatchReceiver as _;

use crate::node::raft_node::RaftNode;
use crate::raft::bounds::{
    LOG_GROWTH_MIN, LOG_GROWTH_MIN_TIGHT, LOG_KEPT_BYTES_MAX, LOG_KEPT_BYTES_MIN,
};
use crate::raft::network::Stragglers;
use crate::raft::snapshot_schedule::SnapshotSchedule;

/// A start must also replay the entries that come between two checks.
const CHECK_EVERY: Duration = Duration::from_millis(250);
/// A disk is tight with less free space than this many times the log's reserve, plus space for the
/// next two snapshots. A later snapshot might not fit any more.
const RESERVES_WHEN_TIGHT: u64 = 3;

pub(crate) struct LogGrowth {
    pub node: Arc<RaftNode>,
    pub log: Arc<dyn LogDisk>,
    pub snapshots: Arc<dyn SnapshotStore>,
    pub snapshot_schedule: SnapshotSchedule,
    pub stragglers: Stragglers,
}

/// Purges the log and asks for snapshots whenever the log has grown too large, or would take too
/// long to replay. Returns at once on a simulated disk, which has no size.
pub(crate) async fn run(growth: LogGrowth) {
    while let Some(space) = growth.log.space() {
        growth.look(space).await;
        growth.node.env.clock.sleep(CHECK_EVERY).await;
    }
}

impl LogGrowth {
    async fn look(&self, space: DiskSpace) {
        let snapshot = self.snapshots.latest();
        let (index, bytes) = snapshot.map_or((0, 0), |info| (info.id.index, info.sum.bytes));
        let next_bytes = {
            let state = self.node.replica.state();
            self.snapshot_schedule.expected_bytes(&state.ledger)
        };
        let is_tight = is_tight(space, next_bytes);
        self.stragglers.set(self.learners_far_behind(index));
        let trigger = self.node.raft.trigger();
        // Each fails only when the consensus has ended.
        if let Some(upto) = self.purgeable(is_tight, index) {
            let _ = trigger.purge_log(upto).await;
        }
        let is_long = self.log.bytes_after(index) > growth_max(is_tight, bytes);
        if (is_long || self.snapshot_schedule.is_due()) && self.snapshot_fits() {
            self.snapshot_schedule.demand();
            let _ = trigger.snapshot().await;
        }
    }

    /// The last entry that the log need not keep, if that would free some space.
    fn purgeable(&self, is_tight: bool, snapshot: u64) -> Option<u64> {
        let kept = if is_tight {
            0
        } else {
            bytes_kept(self.bytes_unreplicated())
        };
        let upto = self.log.index_before_newest(kept)?.min(snapshot);
        let frees = self.log.bytes_after(0) - self.log.bytes_after(upto);
        (frees >= LOG_GROWTH_MIN_TIGHT).then_some(upto)
    }

    /// How many bytes of the log the slowest member lacks. Zero unless this node leads.
    fn bytes_unreplicated(&self) -> u64 {
        let receiver = self.node.raft.metrics();
        let slowest = receiver
            .borrow_watched()
            .replication
            .iter()
            .flatten()
            .map(|(_, matched)| matched.map_or(0, |matched| matched.index))
            .min();
        slowest.map_or(0, |matched| self.log.bytes_after(matched))
    }

    /// The learners that lack more of the entries up to `snapshot` than a leader keeps for them.
    fn learners_far_behind(&self, snapshot: u64) -> BTreeSet<u64> {
        let receiver = self.node.raft.metrics();
        let metrics = receiver.borrow_watched();
        let learners = metrics.membership_config.membership().non_write_voter_ids();
        learners
            .filter(|learner| {
                let matched = metrics
                    .replication
                    .as_ref()
                    .and_then(|all| *all.get(learner)?);
                matched.is_some_and(|matched| {
                    self.log.bytes_after(matched.index)
                        > self.log.bytes_after(snapshot) + LOG_KEPT_BYTES_MAX
                })
            })
            .collect()
    }

    fn snapshot_fits(&self) -> bool {
        let fits = {
            let state = self.node.replica.state();
            self.snapshot_schedule.check(&state.ledger)
        };
        if let Err(error) = &fits {
            self.snapshot_schedule.postpone(error);
        }
        fits.is_ok()
    }
}

fn is_tight(space: DiskSpace, snapshot_bytes: u64) -> bool {
    space.free < RESERVES_WHEN_TIGHT * space.log_reserve() + 2 * snapshot_bytes
}

/// How many bytes of the newest entries the log keeps if the slowest member lacks `unreplicated`.
fn bytes_kept(unreplicated: u64) -> u64 {
    LOG_KEPT_BYTES_MAX.min(unreplicated + LOG_KEPT_BYTES_MIN)
}

/// How many bytes of log may follow a snapshot of `snapshot_bytes`.
fn growth_max(is_tight: bool, snapshot_bytes: u64) -> u64 {
    let min = if is_tight {
        LOG_GROWTH_MIN_TIGHT
    } else {
        LOG_GROWTH_MIN
    };
    snapshot_bytes.max(min)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_ledger_is_written_less_often() {
        assert_eq!(growth_max(false, 1_000), LOG_GROWTH_MIN);
        assert_eq!(growth_max(false, 1 << 30), 1 << 30);
        assert_eq!(growth_max(true, 1_000), LOG_GROWTH_MIN_TIGHT);
    }

    #[test]
    fn the_log_is_long_only_while_a_member_needs_it() {
        assert_eq!(bytes_kept(0), LOG_KEPT_BYTES_MIN);
        assert!(bytes_kept(30 << 20) > 30 << 20);
        assert_eq!(bytes_kept(1 << 30), LOG_KEPT_BYTES_MAX);
    }

    #[test]
    fn a_snapshot_is_written_while_it_still_fits() {
        const MIB: u64 = 1 << 20;
        let space = DiskSpace {
            free: 50 * MIB,
            size: 1 << 30,
            for_log: 0,
        };
        assert!(!is_tight(space, MIB));
        assert!(is_tight(space, 20 * MIB));
        let needed = 20 * MIB + space.log_reserve();
        assert!(space.free > needed, "it still fits");
    }
}
