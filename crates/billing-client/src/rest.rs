//! Lets a session without leases send fewer keep-alives. Each one costs every node two synced
//! writes. A rest changes no deadline: it only leaves less time to repeat a failed keep-alive.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::Notify;

/// A resting session keeps at least this much of its TTL for the keep-alive, so that it outlasts an
/// election.
const TIME_LEFT_MIN: Duration = Duration::from_secs(5);

/// Whether a session rests. It does from [`Rest::begin`] until its next request for leases.
#[derive(Default)]
pub(crate) struct Rest {
    is_resting: AtomicBool,
    ended: Notify,
}

impl Rest {
    pub fn begin(&self) {
        self.is_resting.store(true, Ordering::Relaxed);
    }

    pub fn end(&self) {
        if self.is_resting.swap(false, Ordering::Relaxed) {
            self.ended.notify_one();
        }
    }

    /// Resolves when the session does not rest. Only one task may call this.
    pub async fn until_ended(&self) {
        while self.is_resting.load(Ordering::Relaxed) {
            self.ended.notified().await;
        }
    }
}

/// How long after the last keep-alive a resting session sends the next one, at the latest.
pub(crate) fn keep_alive_interval(ttl: Duration) -> Duration {
    (ttl / 2).min(ttl.saturating_sub(TIME_LEFT_MIN))
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn a_rest_leaves_half_of_the_ttl_and_at_least_five_seconds() {
        for (ttl, interval) in [(3, 0), (8, 3), (10, 5), (300, 150)] {
            let found = keep_alive_interval(Duration::from_secs(ttl));
            assert_eq!(found, Duration::from_secs(interval), "{ttl} s");
        }
    }

    #[test]
    fn the_end_of_an_earlier_rest_does_not_end_the_next_one() {
        let rest = Rest::default();
        rest.begin();
        rest.end();
        rest.begin();
        let mut ended = Box::pin(rest.until_ended());
        assert!(ended.as_mut().now_or_never().is_none());
        rest.end();
        assert!(ended.now_or_never().is_some());
    }
}
