//! The rate limits of each account. Reads no clock.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use billing_env::MonoTime;
use serde_json::{Value, json};

use crate::error::ApiError;

const SECOND: Duration = Duration::from_secs(1);

/// Requests per second. 0 means no limit.
#[derive(Clone, Copy, Default)]
pub struct RateLimits {
    pub all: u64,
    pub each_endpoint: u64,
}

impl RateLimits {
    /// Stripe's limits for a live or a test key, from <https://docs.stripe.com/rate-limits>.
    pub fn stripe(live: bool) -> RateLimits {
        RateLimits {
            all: if live { 100 } else { 25 },
            each_endpoint: 25,
        }
    }
}

/// Allows no burst: the limits hold for every period of one second.
#[derive(Default)]
pub struct RateLimiter {
    /// For each account, time and endpoint of its accepted requests in the last second.
    recent: HashMap<String, VecDeque<(MonoTime, String)>>,
    admitted: u64,
    refused: u64,
}

impl RateLimiter {
    /// Counts a request, or refuses it with a 429 if the account or the endpoint has reached its
    /// limit. If `limits.all` is 0, neither limit applies.
    pub fn admit(
        &mut self,
        account: &str,
        endpoint: String,
        limits: RateLimits,
        now: MonoTime,
    ) -> Result<(), ApiError> {
        if limits.all > 0 {
            let recent = self.recent.entry(account.to_owned()).or_default();
            recent.drain(..recent.partition_point(|(at, _)| now.since(*at) >= SECOND));
            if recent.len() as u64 >= limits.all {
                self.refused += 1;
                return Err(ApiError::rate_exceeded());
            }
            let same = recent.iter().filter(|(_, other)| *other == endpoint);
            if limits.each_endpoint > 0 && same.count() as u64 >= limits.each_endpoint {
                self.refused += 1;
                return Err(ApiError::endpoint_rate_exceeded());
            }
            recent.push_back((now, endpoint));
        } else {
            self.recent.clear();
        }
        self.admitted += 1;
        Ok(())
    }

    /// Returns how many requests were accepted and refused, for `GET /_config/requests`.
    pub fn counts(&self) -> Value {
        json!({ "admitted": self.admitted, "rate_limited": self.refused })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_account_never_exceeds_its_rate_in_any_second() {
        let mut limiter = RateLimiter::default();
        let limits = RateLimits {
            all: 2,
            each_endpoint: 0,
        };
        let mut admits = |account: &str, ms: u64| {
            let now = MonoTime(ms * 1_000_000);
            limiter.admit(account, String::new(), limits, now).is_ok()
        };
        assert!(admits("a", 0) && admits("a", 900));
        assert!(!admits("a", 999), "two in the last second");
        assert!(admits("b", 999), "another account");
        assert!(admits("a", 1_000), "the first is a second old");
        assert!(!admits("a", 1_899) && admits("a", 1_900));
    }

    #[test]
    fn stripe_limits_each_endpoint_and_all_together() {
        for (live, expected) in [(true, [25, 25, 25, 25, 0]), (false, [25, 0, 0, 0, 0])] {
            let mut limiter = RateLimiter::default();
            let limits = RateLimits::stripe(live);
            let admitted = ["a", "b", "c", "d", "e"].map(|endpoint| {
                (0..30)
                    .filter(|_| {
                        limiter
                            .admit("a", endpoint.into(), limits, MonoTime(0))
                            .is_ok()
                    })
                    .count()
            });
            assert_eq!(admitted, expected);
            let refused = 150 - expected.iter().sum::<usize>();
            assert_eq!(limiter.counts()["rate_limited"], refused);
        }
    }
}
