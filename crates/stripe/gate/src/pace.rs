//! Delays requests to the provider, so that they stay below its rate limits and stop while it asks
//! for a pause. All charges of one gate share the limits. A request waits; it is never refused.
//!
//! An *operation* is a group of API calls with a rate limit of its own. A request is *urgent* if an
//! API caller waits for it. The *allowance* is the fraction of the limits that this gate may use.

mod allowance;
mod limit;
#[cfg(test)]
mod tests;

use std::time::Duration;

use billing_env::{Env, MonoTime, doubled};
use parking_lot::Mutex;

use crate::urgent::is_urgent;
use allowance::RateAllowance;
pub use limit::WINDOW;
use limit::{RateLimit, earlier};

/// The longest pause after a 429 without `Retry-After`. The pauses begin with `PAUSE_MIN` and
/// double.
const PAUSE_MAX: Duration = Duration::from_secs(60);
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// The longest pause that the provider may ask for. A longer one is probably a mistake in its
/// header.
const RETRY_AFTER_MAX: Duration = Duration::from_hours(1);
/// A wait that is long enough to report in `slowed`. Concurrent requests always wait a little.
const WAIT_NOTICED: Duration = Duration::from_millis(100);
/// An urgent request may be sent this much earlier than an ordinary one, so it wins each free slot.
const HEAD_START: Duration = Duration::from_millis(2);
/// How often `let_others_go` checks the queues.
const QUEUES_CHECKED_EVERY: Duration = Duration::from_millis(50);

/// The provider's limits as requests per second.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Rates {
    /// Of all requests together.
    pub all: f64,
    /// Of requests to one operation of the provider's API.
    pub each_operation: f64,
}

/// Why charges are slow at the moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Slowed {
    /// The provider, or the lack of a connection to it, asks for a pause.
    Paused { left: Duration, why: String },
    /// Requests wait because of the configured rate.
    ByRate,
}

/// Number of operations with rate limits of their own.
pub const OPERATIONS: usize = 8;
/// The number of the operation that searches. See `ProviderCall::operation`.
pub const SEARCH: usize = 6;
/// The rate of searches as a fraction of `each_operation`. Stripe allows 20 searches a second, and
/// 25 requests to each other operation.
const SEARCH_FRACTION: f64 = 0.8;
const CHARGES_PER_SEARCH: f64 = 10.0;

/// The gate's rate limiter. Decides when the next request may be sent.
pub struct RequestPace {
    env: Env,
    /// `each_operation` is at most `all`.
    rates: Rates,
    ordinary: Queues,
    urgent: Queues,
    state: Mutex<PaceState>,
}

/// Tokio's mutex is fair, so requests leave each queue in the order of their arrival.
#[derive(Default)]
struct Queues {
    of_operation: [tokio::sync::Mutex<()>; OPERATIONS],
    common: tokio::sync::Mutex<()>,
}

/// What the rate limiter knows about recent requests and pauses.
struct PaceState {
    allowance: RateAllowance,
    all: RateLimit,
    of_operation: [RateLimit; OPERATIONS],
    paused_until: MonoTime,
    why: String,
    /// Consecutive pauses. An ordinary response resets the count.
    pauses: u32,
    /// When a request last had to wait because of the rate.
    waited: Option<MonoTime>,
}

/// A request that may be sent now, and the gate's traffic at that moment.
pub struct PacedRequest {
    operation: usize,
    at: MonoTime,
    /// The fraction of the limits that the gate allowed itself.
    allowed: f64,
    /// The fraction of its busiest limit that the gate used in each of the last two `WINDOW`s.
    used: [f64; 2],
}

impl RequestPace {
    pub fn new(env: Env, mut rates: Rates) -> RequestPace {
        let now = env.clock.monotonic();
        rates.each_operation = rates.each_operation.min(rates.all);
        RequestPace {
            rates,
            ordinary: Queues::default(),
            urgent: Queues::default(),
            state: Mutex::new(PaceState {
                allowance: RateAllowance::whole(now, rates.each_operation),
                all: RateLimit::new(rates.all),
                of_operation: std::array::from_fn(|operation| match operation {
                    SEARCH => RateLimit::new(rates.each_operation * SEARCH_FRACTION),
                    _ => RateLimit::new(rates.each_operation),
                }),
                paused_until: now,
                why: String::new(),
                pauses: 0,
                waited: None,
            }),
            env,
        }
    }

    /// Waits until any pause is over and a request to this operation may be sent, and counts the
    /// request. An urgent request goes first. It joins the common queue only when its operation's
    /// limit allows it, so that it delays no other operation.
    pub async fn wait(&self, operation: usize) -> PacedRequest {
        let (queues, head_start) = self.queues();
        self.sleep_until(|state, _| state.paused_until).await;
        let queued_at = self.env.clock.monotonic();
        let operation_slot = |state: &PaceState, fraction| {
            earlier(
                state.of_operation[operation].next_slot(fraction),
                head_start,
            )
        };
        let common_slot = |state: &PaceState, fraction| {
            earlier(state.all.next_slot(fraction), head_start).max(state.paused_until)
        };
        let _first_of_operation = queues.of_operation[operation].lock().await;
        loop {
            self.sleep_until(operation_slot).await;
            let _first_of_all = queues.common.lock().await;
            self.sleep_until(common_slot).await;

            let mut state = self.state.lock();
            let now = self.env.clock.monotonic();
            let allowed = state.allowance.at(now);
            // A request of the other queues may have taken the slot meanwhile, or a 429 may have
            // moved it.
            if operation_slot(&state, allowed).max(common_slot(&state, allowed)) > now {
                continue;
            }
            if now.since(queued_at) > WAIT_NOTICED {
                state.waited = Some(now);
            }
            state.of_operation[operation].count(now, allowed);
            state.all.count(now, allowed);
            let used = [WINDOW, Duration::ZERO].map(|ago| {
                state
                    .of_operation
                    .iter()
                    .map(|limit| limit.used(ago, now))
                    .fold(state.all.used(ago, now), f64::max)
            });
            return PacedRequest {
                operation,
                at: now,
                allowed,
                used,
            };
        }
    }

    /// Returns the queues for the urgency of the current task, and their head start.
    fn queues(&self) -> (&Queues, Duration) {
        if is_urgent() {
            (&self.urgent, HEAD_START)
        } else {
            (&self.ordinary, Duration::ZERO)
        }
    }

    /// Waits until no other request of the same urgency is queued. The caller must limit the time.
    pub async fn let_others_go(&self) {
        let queues = &self.queues().0.of_operation;
        while queues.iter().any(|queue| queue.try_lock().is_err()) {
            self.env.clock.sleep(QUEUES_CHECKED_EVERY).await;
        }
    }

    /// Sleeps until the time that `time` computes from the state and the allowed fraction of the
    /// limits. Computes it again after each sleep, because a 429 may have moved it.
    async fn sleep_until(&self, time: impl Fn(&PaceState, f64) -> MonoTime) {
        loop {
            let left = {
                let state = self.state.lock();
                let now = self.env.clock.monotonic();
                time(&state, state.allowance.at(now)).since(now)
            };
            if left.is_zero() {
                return;
            }
            self.env.clock.sleep(left).await;
        }
    }

    /// Lowers the gate's rates, because the provider refused this request with 429. Stops counting
    /// the request, and blocks its operation until the provider's one-second window has room.
    /// Returns false if the gate has to pause instead: it knows no limit to lower, or the provider
    /// has accepted no recent request.
    pub fn slow_down(&self, refused: &PacedRequest) -> bool {
        if self.rates.each_operation.is_infinite() {
            return false;
        }
        let now = self.env.clock.monotonic();
        let mut state = self.state.lock();
        state.allowance.lower(now, refused.allowed, refused.used);
        let of_operation = &mut state.of_operation[refused.operation];
        of_operation.forget(refused.at);
        of_operation.block_until_window_frees(now);
        state.all.forget(refused.at);
        state.all.used(Duration::ZERO, now) > 0.0
    }

    /// Returns how many waiting charges keep the provider busy: the charges that one operation may
    /// send in a second, and the charges that wait for a shared search. `usize::MAX` without a
    /// limit.
    pub fn backlog_wanted(&self) -> usize {
        let fraction = self.state.lock().allowance.at(self.env.clock.monotonic());
        let per_second = self.rates.each_operation * fraction;
        ((per_second + per_second.min(CHARGES_PER_SEARCH)).ceil() as usize).max(1)
    }

    /// Holds back all requests and returns for how long: for `retry_after` if the provider named a
    /// time, up to `RETRY_AFTER_MAX`. Otherwise the pause doubles each time, up to `max` or
    /// `PAUSE_MAX`. Never shortens a running pause.
    pub fn pause(&self, retry_after: Option<Duration>, max: Duration, why: &str) -> Duration {
        let now = self.env.clock.monotonic();
        let mut state = self.state.lock();
        let own = doubled(PAUSE_MIN, state.pauses.min(6), PAUSE_MAX.min(max));
        let pause = retry_after.map_or(own, |retry_after| retry_after.min(RETRY_AFTER_MAX));
        // Concurrent requests that fail together count as one pause.
        if state.paused_until <= now {
            state.pauses += 1;
        }
        if now + pause > state.paused_until {
            state.paused_until = now + pause;
            why.clone_into(&mut state.why);
        }
        pause
    }

    /// Makes the next pause short again. The gate calls this after every ordinary response.
    pub fn reset_pauses(&self) {
        self.state.lock().pauses = 0;
    }

    /// Returns why requests are delayed: a pause is running, or within the last second a request
    /// has left after a noticeable wait for the rate limit. None: neither.
    pub fn slowed(&self) -> Option<Slowed> {
        let now = self.env.clock.monotonic();
        let state = self.state.lock();
        let left = state.paused_until.since(now);
        if !left.is_zero() {
            let why = state.why.clone();
            return Some(Slowed::Paused { left, why });
        }
        let waited = state.waited?;
        (now.since(waited) < Duration::from_secs(1)).then_some(Slowed::ByRate)
    }
}
