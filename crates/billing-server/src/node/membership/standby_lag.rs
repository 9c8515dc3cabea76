//! Measures on the leader how far each standby, a member without a vote, lags in time.
//!
//! The *lag* is how long ago the standby last answered and had every committed entry. So it bounds
//! the time whose changes a restore from that standby would lose. The times of the entries cannot
//! give it: an idle cluster writes none, and a standby that is down would seem current.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use billing_env::MonoTime;
use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver as _;

use crate::node::raft_node::RaftNode;

const SAMPLE_EVERY: Duration = Duration::from_millis(500);
/// An hour of a busy cluster. The lag of a standby that is further behind keeps growing until the
/// standby reaches the oldest sample.
const SAMPLES_MAX: usize = 7_200;

/// When the leader had committed how much.
#[derive(Default)]
struct CommitHistory(VecDeque<(u64, MonoTime)>);

impl CommitHistory {
    fn record(&mut self, committed: u64, now: MonoTime) {
        if self.0.back().is_some_and(|(index, _)| *index == committed) {
            self.0.pop_back();
        } else if self.0.len() == SAMPLES_MAX {
            self.0.pop_front();
        }
        self.0.push_back((committed, now));
    }

    /// The last time at which a log that ends at `matched` had all committed entries.
    fn complete_at(&self, matched: u64) -> Option<MonoTime> {
        let reached = self.0.partition_point(|(index, _)| *index <= matched);
        let (_, time) = self.0.get(reached.checked_sub(1)?)?;
        Some(*time)
    }
}

/// Keeps `RaftNode::standby_lags` current while this node leads a cluster with a standby, and empty
/// otherwise.
pub(crate) async fn run(node: Arc<RaftNode>) {
    let mut role = node.role_changes();
    loop {
        let leadership = node.leadership();
        let mut history = CommitHistory::default();
        while leadership.is_some() && node.leadership() == leadership && has_standby(&node) {
            sample(&node, &mut history);
            node.env.clock.sleep(SAMPLE_EVERY).await;
        }
        node.standby_lags.lock().clear();
        if role.changed().await.is_err() {
            return;
        }
    }
}

fn has_standby(node: &RaftNode) -> bool {
    let membership = node.membership();
    membership
        .membership()
        .non_write_voter_ids()
        .next()
        .is_some()
}

fn sample(node: &RaftNode, history: &mut CommitHistory) {
    let metrics = node.raft.metrics().borrow_watched().clone();
    let now = node.env.clock.monotonic();
    history.record(metrics.local_committed.map_or(0, |id| id.index), now);
    let measured = |standby: u64| {
        let matched = metrics.replication.as_ref()?.get(&standby)?.as_ref()?;
        let heard = metrics.heartbeat.as_ref()?.get(&standby)?.as_ref()?;
        let complete_ago = now.since(history.complete_at(matched.index)?);
        Some(complete_ago.max(heard.elapsed()))
    };
    let mut lags = node.standby_lags.lock();
    let standbys = metrics.membership_config.membership().non_write_voter_ids();
    let sampled: BTreeMap<_, _> = standbys
        .map(|standby| {
            let grown = lags.get(&standby).map(|lag| *lag + SAMPLE_EVERY);
            (standby, measured(standby).or(grown).unwrap_or_default())
        })
        .collect();
    *lags = sampled;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_was_complete_until_the_next_entry_was_committed() {
        let mut history = CommitHistory::default();
        for (time, committed) in [(1, 10), (2, 10), (3, 10), (4, 15), (5, 20), (6, 20)] {
            history.record(committed, MonoTime(time));
        }
        let complete_at = [9, 10, 14, 15, 20, 21].map(|matched| history.complete_at(matched));
        let expected = [None, Some(3), Some(3), Some(4), Some(6), Some(6)];
        assert_eq!(complete_at, expected.map(|time| time.map(MonoTime)));
    }

    #[test]
    fn the_history_forgets_its_oldest_sample() {
        let mut history = CommitHistory::default();
        for index in 0..=SAMPLES_MAX as u64 {
            history.record(index, MonoTime(index));
        }
        assert_eq!(history.complete_at(0), None);
        assert_eq!(history.complete_at(1), Some(MonoTime(1)));
    }
}
