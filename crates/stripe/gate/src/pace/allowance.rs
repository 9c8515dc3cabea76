//! Decides which fraction of an account's rate limits one gate may use: its allowance. Other
//! workers and the merchant's own programs use the rest, and the gate learns of them only through
//! 429s. As in TCP's congestion control, a 429 lowers the allowance and time raises it. See
//! docs/stripe/internals/providers.md.

use billing_env::MonoTime;

/// One 429 leaves at least this part of the allowance, before `STEP_DOWN`.
const KEPT_MIN: f64 = 1.0 / 3.0;
/// A gate that was almost idle a second ago, and uses less than this, is still speeding up.
const FULL_SPEED_MIN: f64 = 0.8;
const STEP_DOWN: f64 = 0.025;
/// The slow growth soon after a refusal, while the account is probably still near its limit.
const GROWTH_PER_S: f64 = 0.001;
/// The time scale of the fast growth, which takes over the allowance of a worker that has exited.
const RECOVERY_S: f64 = 30.0;

/// The fraction of the rate limits that the gate may use, as a function of time.
///
/// Steps in both directions scale with the square root of the fraction. Equal steps would make many
/// gates overshoot together, and proportional steps would keep a small allowance small.
pub struct RateAllowance {
    lowered_to: f64,
    lowered_at: MonoTime,
    min: f64,
}

impl RateAllowance {
    /// Creates an allowance of the whole limit. It never falls below one request a second of
    /// `rate`.
    pub fn whole(now: MonoTime, rate: f64) -> RateAllowance {
        RateAllowance {
            lowered_to: 1.0,
            lowered_at: now,
            min: rate.recip(),
        }
    }

    /// Returns the allowed fraction at this time, at most 1. It grows from the last 429 on.
    pub fn at(&self, now: MonoTime) -> f64 {
        let seconds = now.since(self.lowered_at).as_secs_f64();
        let growth = GROWTH_PER_S * seconds + (seconds / RECOVERY_S).powi(4);
        (self.lowered_to + self.lowered_to.sqrt() * growth).min(1.0)
    }

    /// Lowers the allowance after a 429, to a little less than the gate has used. The account was
    /// at its limit then, so that is what the other programs leave.
    ///
    /// `allowed` is the allowance when the refused request was sent. `before` and `last` are the
    /// fractions that the gate used in the two seconds before that. Requests that are refused
    /// together lower the allowance once.
    pub fn lower(&mut self, now: MonoTime, allowed: f64, [before, last]: [f64; 2]) {
        // Take the busier second, because a stall lowers the count of one second and also makes
        // requests arrive together.
        let used = before.max(last);
        let left = if allowed >= 1.0 && before < KEPT_MIN && last < FULL_SPEED_MIN {
            // In a burst, `used` shows only which gate began first. Unequal allowances would last,
            // and the callers of the slowest gate would wait long after the others.
            KEPT_MIN
        } else {
            used.max(allowed * KEPT_MIN).min(allowed)
        };
        let lowered = left - STEP_DOWN * left.sqrt();
        self.lowered_to = lowered.min(self.at(now)).max(self.min);
        self.lowered_at = now;
    }
}
