//! The counts and figures that a node offers to its metrics. Nothing in the node depends on them.

use std::time::Duration;

use billing_core::providers::{Health, Unanswered};
use billing_core::{LookUpProof, LostEntries, ProviderId, WallTime};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};

use super::Node;
use crate::raft::snapshot_schedule::SnapshotSchedule;

/// How a call's wait for a lease has ended.
#[derive(Clone, Copy)]
pub(crate) enum WaitResult {
    Granted,
    /// Usually because its time was over.
    Refused,
    /// The caller has hung up, or this node has sent it to another one.
    Abandoned,
}

impl WaitResult {
    const ALL: [WaitResult; 3] = [Self::Granted, Self::Refused, Self::Abandoned];

    fn labels(self) -> WaitLabels {
        let result = match self {
            Self::Granted => "granted",
            Self::Refused => "refused",
            Self::Abandoned => "abandoned",
        };
        [("result", result)]
    }
}

type WaitLabels = [(&'static str, &'static str); 1];

/// What a node knows of the applications that charge by themselves.
pub(crate) struct OwnCharges {
    /// In the order of their names.
    pub providers: Vec<OwnProvider>,
    pub look_up_proofs: Vec<LookUpProof>,
    pub lost_entries: Option<LostEntries>,
    pub last_begin_at: Option<WallTime>,
    /// Since the last Begin, or without one since the node's start.
    pub silent: Duration,
    /// None: no period is in force.
    pub silence_max: Option<Duration>,
    /// Since the last webhook or export. Zero unless one is overdue.
    pub news_missing: Duration,
}

/// What a node has seen lately of one provider.
pub(crate) struct OwnProvider {
    /// None: the callers name no provider.
    pub name: Option<ProviderId>,
    pub health: Health,
    pub unanswered: Option<Unanswered>,
}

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
    /// How long the calls at this node have stood in the queue of a lease.
    pub lease_wait_seconds: Family<WaitLabels, Histogram>,
}

impl Default for NodeCounters {
    fn default() -> NodeCounters {
        let lease_wait_seconds: Family<WaitLabels, Histogram> =
            Family::new_with_constructor(|| Histogram::new(exponential_buckets(0.005, 2.0, 17)));
        // `rate` misses the first wait of a series that did not begin at 0.
        for result in WaitResult::ALL {
            drop(lease_wait_seconds.get_or_create(&result.labels()));
        }
        NodeCounters {
            commit_seconds: Histogram::new(exponential_buckets(0.000_25, 2.0, 16)),
            commands: Counter::default(),
            commit_failures: Counter::default(),
            leader_changes: Counter::default(),
            damage_checks: Counter::default(),
            lease_wait_seconds,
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

    /// Counts a call that has waited for a lease.
    pub fn count_wait(&self, result: WaitResult, took: Duration) {
        let waits = self.lease_wait_seconds.get_or_create(&result.labels());
        waits.observe(took.as_secs_f64());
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

    /// The number of leases that have expired while this node led, since it started.
    pub fn expired_leases(&self) -> u64 {
        self.running.node.replica.state().expired_leases
    }

    /// The durations of all syncs of the log.
    pub fn sync_seconds(&self) -> Histogram {
        self.running.log.sync_seconds()
    }

    /// Returns the schedule of this node's snapshots, which knows their number and size.
    pub fn snapshot_schedule(&self) -> &SnapshotSchedule {
        &self.running.snapshot_schedule
    }

    pub(crate) fn own_charges(&self) -> OwnCharges {
        let node = &self.running.node;
        let wall = self.wall();
        let state = node.replica.state();
        let ledger = &state.ledger;
        let last_begin_at = ledger.last_begin_at();
        let providers = node.replica.providers.lock();
        let silent_since = last_begin_at.unwrap_or(node.started_at);
        let news_missing_since = ledger.news_missing_since(wall).unwrap_or(wall);
        OwnCharges {
            providers: providers
                .health(wall)
                .map(|(name, health)| OwnProvider {
                    name: name.cloned(),
                    health,
                    unanswered: providers.unanswered(name, ledger, wall),
                })
                .collect(),
            look_up_proofs: ledger.look_up_proofs().to_vec(),
            lost_entries: ledger.lost_entries().cloned(),
            last_begin_at,
            silent: Duration::from_millis(silent_since.ms_until(wall)),
            silence_max: node.config.silence_max.in_force(last_begin_at.is_some()),
            news_missing: Duration::from_millis(news_missing_since.ms_until(wall)),
        }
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
