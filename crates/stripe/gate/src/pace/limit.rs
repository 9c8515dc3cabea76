//! One rate limit of the provider, and the requests that count against it. Reads no clock.

use std::collections::VecDeque;
use std::time::Duration;

use billing_env::MonoTime;

/// The period over which the provider counts requests.
pub const WINDOW: Duration = Duration::from_secs(1);
/// The fraction of a limit that the gate uses at most. Leaves 10 ms of each second for requests
/// that the network delays unevenly.
const USABLE: f64 = 0.99;
/// How far requests may run ahead of even spacing. The requests of one charge can then leave
/// together, and a request that waits for another limit wastes no slot of this one. The lead
/// shrinks with the gate's allowance, because uneven requests of several gates collide.
const AHEAD_MAX: Duration = Duration::from_millis(50);

/// Spaces requests almost evenly, and never lets a `WINDOW` hold more than the gate's fraction of
/// the limit.
pub struct RateLimit {
    /// Infinite: there is no limit.
    per_second: f64,
    /// The time of the next request at even spacing.
    next: MonoTime,
    /// After a 429, the provider accepts no request before this time.
    full_until: MonoTime,
    /// When the recent requests were sent, except those that the provider refused.
    sent: VecDeque<MonoTime>,
}

/// Returns `time` minus `by`, and zero at the least.
pub fn earlier(time: MonoTime, by: Duration) -> MonoTime {
    MonoTime(time.0.saturating_sub(by.as_nanos() as u64))
}

impl RateLimit {
    pub fn new(per_second: f64) -> RateLimit {
        RateLimit {
            per_second,
            next: MonoTime(0),
            full_until: MonoTime(0),
            sent: VecDeque::new(),
        }
    }

    /// Returns the earliest time for the next request of a gate that may use this fraction of the
    /// limit.
    pub fn next_slot(&self, fraction: f64) -> MonoTime {
        let spaced = earlier(self.next, AHEAD_MAX.mul_f64(fraction)).max(self.full_until);
        let capacity = (self.per_second * fraction).ceil().max(1.0);
        let crowding = self.sent.iter().nth_back(capacity as usize - 1);
        crowding.map_or(spaced, |at| {
            spaced.max(*at + self.time_for(capacity, fraction))
        })
    }

    /// Counts a request that is sent now, and moves the next slot by one interval at this fraction
    /// of the limit.
    pub fn count(&mut self, now: MonoTime, fraction: f64) {
        self.next = self.next.max(now) + self.time_for(1.0, fraction);
        self.sent.drain(..self.older_than(2 * WINDOW, now));
        self.sent.push_back(now);
    }

    /// Returns the fraction of the limit that the gate used in the `WINDOW` that ended `ago`.
    pub fn used(&self, ago: Duration, now: MonoTime) -> f64 {
        (self.older_than(ago, now) - self.older_than(ago + WINDOW, now)) as f64 / self.per_second
    }

    /// Stops counting the request that was sent `at`, because the provider has refused it.
    pub fn forget(&mut self, at: MonoTime) {
        if let Ok(position) = self.sent.binary_search(&at) {
            self.sent.remove(position);
        }
    }

    /// Allows no request until the oldest of our requests has left the provider's window.
    pub fn block_until_window_frees(&mut self, now: MonoTime) {
        if let Some(&oldest) = self.sent.get(self.older_than(WINDOW, now)) {
            self.full_until = oldest + WINDOW;
        }
    }

    /// Returns how many of the remembered requests are at least this old.
    fn older_than(&self, age: Duration, now: MonoTime) -> usize {
        self.sent.partition_point(|at| now.since(*at) >= age)
    }

    /// Returns how long this many requests take at even spacing.
    fn time_for(&self, requests: f64, fraction: f64) -> Duration {
        let seconds = requests / (self.per_second * fraction * USABLE);
        Duration::try_from_secs_f64(seconds).unwrap_or(Duration::ZERO)
    }
}
