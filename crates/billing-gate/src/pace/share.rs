//! The part of an account's rate limits that one gate uses. Other workers and the merchant's own
//! programs use the rest, and the gate learns of them only through 429s. As in TCP's congestion
//! control, a refusal lowers the share and time raises it. See docs/internals/providers.md.

use billing_env::MonoTime;

/// Leaves 20 ms of each second for requests that the network delays unevenly.
const SHARE_MAX: f64 = 0.98;
/// One refusal leaves at least this part of the share, before `STEP_DOWN`.
const KEPT_MIN: f64 = 0.3;
const STEP_DOWN: f64 = 0.025;
/// The slow growth soon after a refusal, while the account is probably still near its limit.
const GROWTH_PER_S: f64 = 0.001;
/// The time scale of the fast growth, which takes over the share of a worker that has exited.
const RECOVERY_S: f64 = 30.0;

/// Steps in both directions scale with the square root of the share. Equal steps would make many
/// gates overshoot together, and proportional steps would keep a small share small.
pub struct Share {
    lowered_to: f64,
    lowered_at: MonoTime,
    min: f64,
}

impl Share {
    /// The share never falls below one request a second of `rate`.
    pub fn whole(now: MonoTime, rate: f64) -> Share {
        Share {
            lowered_to: SHARE_MAX,
            lowered_at: now,
            min: rate.recip(),
        }
    }

    pub fn at(&self, now: MonoTime) -> f64 {
        let seconds = now.since(self.lowered_at).as_secs_f64();
        let growth = GROWTH_PER_S * seconds + (seconds / RECOVERY_S).powi(4);
        (self.lowered_to + self.lowered_to.sqrt() * growth).min(SHARE_MAX)
    }

    /// The account was at its limit when the gate had `used` this much of its `allowed` share, so
    /// that is what the others leave. Requests that are refused together lower the share once.
    pub fn lower(&mut self, now: MonoTime, allowed: f64, used: f64) {
        let left = used.max(allowed * KEPT_MIN).min(allowed);
        let lowered = left - STEP_DOWN * left.sqrt();
        self.lowered_to = lowered.min(self.at(now)).max(self.min);
        self.lowered_at = now;
    }
}
