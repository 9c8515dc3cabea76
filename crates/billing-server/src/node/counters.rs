//! The counts and figures that a node offers to its metrics. Nothing in the node depends on them.

use std::time::Duration;

use billing_core::WallTime;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};

use super::Node;
use crate::raft::snapshot_schedule::SnapshotSchedule;

/// Events since the node started.
pub(crate) struct NodeCounters {
    /// From the proposal of a log entry until it is applied.
    pub commit_seconds: Histogram,
    pub commands: Counter,
    /// Proposed log entries whose outcome this node never learned.
    pub commit_failures: Counter,
    pub leader_changes: Counter,
    /// Complete background checks of the archive and the snapshots.
    pub damage_checks: Counter,
}

impl Default for NodeCounters {
    fn default() -> NodeCounters {
        NodeCounters {
            commit_seconds: Histogram::new(exponential_buckets(0.000_25, 2.0, 16)),
            commands: Counter::default(),
            commit_failures: Counter::default(),
            leader_changes: Counter::default(),
            damage_checks: Counter::default(),
        }
    }
}

impl NodeCounters {
    /// Counts a log entry that this node proposed as the leader: its duration and commands if it
    /// was committed, and otherwise a failure.
    pub fn count_proposal(&self, committed: bool, commands: usize, took: Duration) {
        if committed {
            self.commit_seconds.observe(took.as_secs_f64());
            self.commands.inc_by(commands as u64);
        } else {
            self.commit_failures.inc();
        }
    }
}

impl Node {
    pub(crate) fn counters(&self) -> &NodeCounters {
        &self.running.node.counters
    }

    /// The number of commands, since this node started, whose attempt failed the ledger's own
    /// check. A repeated or replayed command counts again.
    pub fn failed_self_checks(&self) -> u64 {
        self.running.node.replica.state().failed_self_checks
    }

    /// The durations of all syncs of the log.
    pub fn sync_seconds(&self) -> Histogram {
        self.running.log.sync_seconds()
    }

    /// Returns the schedule of this node's snapshots, which knows their number and size.
    pub fn snapshot_schedule(&self) -> &SnapshotSchedule {
        &self.running.snapshot_schedule
    }

    /// Bytes of memory above which a leader refuses new invoices.
    pub fn memory_max(&self) -> Option<u64> {
        self.running.node.config.memory_max
    }

    /// This machine's wall clock, corrected while it differs from a majority's.
    pub fn wall(&self) -> WallTime {
        self.running.node.replica.clock.wall()
    }
}
