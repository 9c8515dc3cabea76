//! The clocks of one simulated machine: they run at a rate of their own, and the wall clock can be
//! off by any time. While the machine is stopped, no process on it reads a clock or wakes up. While
//! it is suspended, its monotonic clock stands still and its boot clock does not.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use billing_core::WallTime;
use billing_env::{BootTime, BoxFuture, Clock, MonoTime};
use futures::future::select;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

/// 1 January 2026: the begin of every simulation.
pub const EPOCH_S: u64 = 1_767_225_600;
pub const HOUR_MS: i64 = 3_600_000;
pub const YEAR_MS: i64 = 24 * 365 * HOUR_MS;

/// Returns the correct wall-clock time after `elapsed`, in unix ms.
pub fn true_wall_ms(elapsed: Duration) -> u64 {
    EPOCH_S * 1_000 + u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX)
}

/// Whether a stamp that was seen after `elapsed` is more than an hour ahead of the correct time.
pub fn runs_ahead(stamp: WallTime, elapsed: Duration) -> bool {
    stamp.0 > true_wall_ms(elapsed).saturating_add_signed(HOUR_MS)
}

/// The true simulated time since the start. `None` outside a running simulated host.
///
/// turmoil drops the tasks of a crashed host outside of its runtime, where `sim_elapsed` reads the
/// real clock. In a slow run, that clock is ahead.
pub fn host_elapsed() -> Option<Duration> {
    tokio::runtime::Handle::try_current().ok()?;
    turmoil::sim_elapsed()
}

const MILLION: i128 = 1_000_000;
/// A sleep is divided into naps, because the clock's rate can change meanwhile. No nap is shorter
/// than a tick.
const NAP_MIN: Duration = Duration::from_millis(1);
/// A sleep notices this late that the rate has changed.
const NAP_MAX: Duration = Duration::from_secs(1);

/// The clock of one machine. It outlives the processes on the machine. Clones share it.
#[derive(Clone, Default)]
pub struct SimClock(Arc<Mutex<ClockState>>);

#[derive(Default)]
struct ClockState {
    /// How much faster the clock runs since `base_true_ns`, in parts per million.
    rate_ppm: i64,
    base_true_ns: u64,
    base_local_ns: u64,
    wall_offset_ms: i64,
    /// Time that the monotonic clock lost to suspends.
    suspended_ns: u64,
    /// Since which true time the machine is stopped, and whether it is suspended.
    stopped: Option<(u64, bool)>,
    /// Tasks that wait until the machine continues.
    waiting: Vec<Waker>,
    /// Ends the naps when time is skipped.
    skips: Arc<Notify>,
    /// The newest true time. `World` needs it: outside of a simulated host turmoil has no time.
    seen_ns: u64,
}

impl ClockState {
    fn true_ns(&mut self) -> u64 {
        let now = host_elapsed().map_or(0, nanos);
        self.seen_ns = self.seen_ns.max(now);
        self.seen_ns
    }

    /// The time of the boot clock.
    fn local_ns(&mut self) -> u64 {
        let now = match self.stopped {
            Some((since, _)) => since,
            None => self.true_ns(),
        };
        self.local_at(now)
    }

    fn local_at(&self, true_ns: u64) -> u64 {
        let passed = i128::from(true_ns.saturating_sub(self.base_true_ns));
        let passed = passed * (MILLION + i128::from(self.rate_ppm)) / MILLION;
        self.base_local_ns + u64::try_from(passed).unwrap_or(0)
    }
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

impl SimClock {
    /// Creates a clock that runs fast by `rate_ppm` parts per million, or slow if that is negative.
    pub fn new(rate_ppm: i64) -> SimClock {
        let clock = SimClock::default();
        clock.state().rate_ppm = rate_ppm;
        clock
    }

    fn state(&self) -> MutexGuard<'_, ClockState> {
        self.0.lock()
    }

    /// Advances the true (simulated, drift-free) time to `now`, and never sets it back. Code
    /// outside a simulated host, such as `World`, must call this before it uses the clock.
    pub fn set_true_time(&self, now: Duration) {
        let mut state = self.state();
        state.seen_ns = state.seen_ns.max(nanos(now));
    }

    /// Changes the rate. The clock does not jump.
    pub fn set_rate_ppm(&self, rate_ppm: i64) {
        let mut state = self.state();
        let now = state.true_ns();
        state.base_local_ns = state.local_at(now);
        state.base_true_ns = now;
        state.rate_ppm = rate_ppm;
    }

    /// Moves the monotonic, boot and wall clocks forward at once, and ends the sleeps that are
    /// over then.
    pub fn skip(&self, time: Duration) {
        let mut state = self.state();
        state.base_local_ns += nanos(time);
        state.skips.notify_waiters();
    }

    /// How far the wall clock is set ahead, in ms. Negative: it is set back.
    pub fn wall_offset_ms(&self) -> i64 {
        self.state().wall_offset_ms
    }

    pub fn set_wall_offset_ms(&self, offset_ms: i64) {
        self.state().wall_offset_ms = offset_ms;
    }

    /// Stops every process of the machine until [`SimClock::resume`]. `suspended`: the whole
    /// machine sleeps, and its monotonic clock stands still. Does nothing if the machine is stopped
    /// already.
    pub fn stop(&self, suspended: bool) {
        let mut state = self.state();
        if state.stopped.is_none() {
            let now = state.true_ns();
            state.stopped = Some((now, suspended));
        }
    }

    /// Ends a stop, and wakes the waiting tasks. The clocks jump over the time of the stop, except
    /// for the monotonic clock after a suspend.
    pub fn resume(&self) {
        let waiting = {
            let mut state = self.state();
            let now = state.true_ns();
            if let Some((since, true)) = state.stopped.take() {
                let lost = state.local_at(now) - state.local_at(since);
                state.suspended_ns += lost;
            }
            std::mem::take(&mut state.waiting)
        };
        for waker in waiting {
            waker.wake();
        }
    }

    pub fn is_stopped(&self) -> bool {
        self.state().stopped.is_some()
    }

    /// Pending while the machine is stopped.
    pub fn poll_running(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut state = self.state();
        if state.stopped.is_none() {
            return Poll::Ready(());
        }
        if !state
            .waiting
            .iter()
            .any(|waker| waker.will_wake(cx.waker()))
        {
            state.waiting.push(cx.waker().clone());
        }
        Poll::Pending
    }

    /// Waits while the machine is stopped.
    pub async fn wait_while_stopped(&self) {
        poll_fn(|cx| self.poll_running(cx)).await;
    }
}

impl Clock for SimClock {
    fn monotonic(&self) -> MonoTime {
        let mut state = self.state();
        MonoTime(state.local_ns() - state.suspended_ns)
    }

    fn boottime(&self) -> BootTime {
        BootTime(self.state().local_ns())
    }

    fn wall_ms(&self) -> u64 {
        let mut state = self.state();
        (EPOCH_S * 1_000 + state.local_ns() / 1_000_000).saturating_add_signed(state.wall_offset_ms)
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        let clock = self.clone();
        let until = self.monotonic() + duration;
        let skips = self.state().skips.clone();
        Box::pin(async move {
            loop {
                clock.wait_while_stopped().await;
                let left = until.since(clock.monotonic());
                if left.is_zero() {
                    return;
                }
                let rate = clock.state().rate_ppm;
                let nap = i128::from(nanos(left)) * MILLION / (MILLION + i128::from(rate));
                let nap = Duration::from_nanos(u64::try_from(nap).unwrap_or(u64::MAX));
                let nap = tokio::time::sleep(nap.clamp(NAP_MIN, NAP_MAX));
                select(pin!(nap), pin!(skips.notified())).await;
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crash_does_not_let_real_time_in() -> turmoil::Result {
        struct ReadsOnDrop(SimClock);
        impl Drop for ReadsOnDrop {
            fn drop(&mut self) {
                let _ = self.0.boottime();
            }
        }
        const REAL_TIME_AHEAD: Duration = Duration::from_millis(100);
        let clock = SimClock::new(0);
        let mut sim = turmoil::Builder::new().build();
        sim.host("caller", || {
            let guard = ReadsOnDrop(clock.clone());
            async move {
                let _guard = guard;
                std::future::pending().await
            }
        });
        sim.step()?;
        std::thread::sleep(REAL_TIME_AHEAD);
        sim.crash("caller");
        assert!(clock.boottime() <= BootTime(nanos(sim.elapsed())));
        Ok(())
    }

    #[test]
    fn a_change_of_the_rate_does_not_make_the_clock_jump() {
        let clock = SimClock::new(100_000);
        clock.set_true_time(Duration::from_secs(10));
        assert_eq!(clock.monotonic(), MonoTime(11_000_000_000));
        clock.set_rate_ppm(0);
        clock.set_true_time(Duration::from_secs(20));
        assert_eq!(clock.monotonic(), MonoTime(21_000_000_000));
    }

    #[test]
    fn the_monotonic_clock_stands_still_while_the_machine_is_suspended() {
        let clock = SimClock::new(0);
        clock.set_true_time(Duration::from_secs(10));
        clock.stop(false);
        clock.set_true_time(Duration::from_secs(15));
        assert_eq!(clock.boottime(), BootTime(10_000_000_000));
        clock.resume();
        assert_eq!(clock.monotonic(), MonoTime(15_000_000_000));
        clock.stop(true);
        clock.set_true_time(Duration::from_secs(18));
        clock.resume();
        assert_eq!(clock.monotonic(), MonoTime(15_000_000_000));
        assert_eq!(clock.boottime(), BootTime(18_000_000_000));
    }
}
