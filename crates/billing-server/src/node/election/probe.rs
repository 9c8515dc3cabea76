//! Finds out whether a quiet leader still runs. The follower sends it a *probe*, which is a `Hello`
//! call, and the leader answers without its disk and outside of Raft. See
//! docs/internals/elections.md.

use std::sync::Arc;
use std::time::Duration;

use billing_env::{Clock, MonoTime, within};
use parking_lot::Mutex;
use tokio::task::JoinHandle;

use crate::node::peers::{HelloRequest, Peers};
use crate::raft::Peer;
use crate::raft::links::{Lane, is_unreachable};
use crate::raft::runtime::spawn;

/// A follower waits for an answer in steps of this length, and counts the steps. So a pause of the
/// follower itself does not count against the leader.
const STEP: Duration = Duration::from_millis(20);
/// A slow answer makes the follower more patient for this long.
const SLOW_REMEMBERED_FOR: Duration = Duration::from_mins(10);
/// The follower waits this many times as long as the slowest answer took.
const SLOW_FACTOR: u32 = 3;

/// Probes leaders, and remembers how slowly they have answered.
pub(in crate::node) struct Prober {
    peers: Arc<Peers>,
    timeout: Duration,
    slowest: Arc<Mutex<Slowest>>,
}

impl Prober {
    /// Creates a prober. `timeout` covers the quiet time before a probe and the wait for its
    /// answer.
    pub fn new(peers: Arc<Peers>, timeout: Duration) -> Prober {
        Prober {
            peers,
            timeout,
            slowest: Arc::default(),
        }
    }

    /// How long the leader may be quiet before it gets a probe: a third of the time-out.
    pub fn quiet_max(&self) -> Duration {
        self.timeout / 3
    }

    /// Sends a probe in a new task. The task ends with an answer or a refusal, or after
    /// `election_timeout_max`; an unreachable leader counts as silent. It records how long an
    /// answer took. It outlives the leadership, so that a leader that was only slow makes this node
    /// more patient.
    pub fn send(&self, leader: u64, peer: &Peer) -> JoinHandle<()> {
        let peers = self.peers.clone();
        let slowest = self.slowest.clone();
        let link = peers.links.to(leader, &peer.raft, Lane::Heartbeats);
        spawn(async move {
            let clock = &*peers.node.env.clock;
            let lease = peers.node.config.election_timeout_max;
            let sent = clock.monotonic();
            let answer = within(clock, lease, async {
                let mut link = link?;
                let request = HelloRequest::default().to_request(&link)?;
                let answer = link.client.hello(request).await;
                if answer.as_ref().is_err_and(is_unreachable) {
                    std::future::pending::<()>().await;
                }
                answer
            })
            .await;
            let now = clock.monotonic();
            // An answer can seem later than the time-out only if this node was paused.
            if matches!(answer, Some(Ok(_))) && now.since(sent) <= lease {
                slowest.lock().record(now.since(sent), now);
            }
        })
    }

    /// Resolves when a probe that was sent just now is overdue: after the remaining two thirds of
    /// the time-out, or after `SLOW_FACTOR` times the slowest recent answer if that is longer.
    pub async fn overdue(&self) {
        let clock: &dyn Clock = &*self.peers.node.env.clock;
        let slowest = self.slowest.lock().at(clock.monotonic());
        let mut left = (self.timeout - self.quiet_max()).max(SLOW_FACTOR * slowest);
        while !left.is_zero() {
            clock.sleep(left.min(STEP)).await;
            left = left.saturating_sub(STEP);
        }
    }
}

/// The longest recent time that an answer took. An answer that takes half as long renews it.
#[derive(Default)]
struct Slowest(Option<(Duration, MonoTime)>);

impl Slowest {
    fn at(&self, now: MonoTime) -> Duration {
        match self.0 {
            Some((took, at)) if now.since(at) < SLOW_REMEMBERED_FOR => took,
            Some(_) | None => Duration::ZERO,
        }
    }

    fn record(&mut self, took: Duration, now: MonoTime) {
        let slowest = self.at(now);
        if took >= slowest / 2 {
            self.0 = Some((took.max(slowest), now));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_answer_outlasts_fast_ones_and_is_forgotten_later() {
        let slow = Duration::from_millis(400);
        let fast = Duration::from_millis(1);
        let start = MonoTime(0);
        let later = MonoTime(0) + SLOW_REMEMBERED_FOR;
        let mut slowest = Slowest::default();
        slowest.record(slow, start);
        slowest.record(fast, start + slow);
        assert_eq!(slowest.at(start + slow), slow);
        slowest.record(fast, later);
        assert_eq!(slowest.at(later), fast);
    }
}
