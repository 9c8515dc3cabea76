//! Replaces the C library's `clock_gettime` in the simulation's programs, so that libraries which
//! read the system's clocks get the simulated time. No other program may link this crate.
//!
//! Our own code reads a `SimClock`. But hyper puts the wall clock's date into each response, which
//! changes the response's size, and h2 forgets a reset stream by the monotonic clock. With real
//! clocks, one seed therefore has several traces.
//!
//! The crate `mad-turmoil` replaces the same function. It does so for all threads at once, and
//! cannot skew the real clocks underneath, which the command `twice` needs.

#![allow(unsafe_code)] // The function has a C signature, and makes a system call.

use std::cell::Cell;
use std::marker::PhantomData;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use libc::{c_int, clockid_t, timespec};

use crate::clock::EPOCH_S;

/// Skewed clocks run this many times as fast as the real ones.
const SKEW_SPEED: u32 = 1_000;
/// A skewed wall clock starts this far ahead: on another weekday, in another month and year.
const SKEW_AHEAD: Duration = Duration::from_hours(4_000 * 24);

/// The kernel's monotonic time at which [`skew_real_clocks`] was called.
static SKEWED_SINCE: OnceLock<Duration> = OnceLock::new();
/// Set by [`let_real_clocks_in`].
static REAL_CLOCKS_LET_IN: AtomicBool = AtomicBool::new(false);

thread_local! {
    /// The simulated time since the start, while this thread has a world. It has no destructor and
    /// needs no allocation, because the allocator reads the clock too.
    static SIMULATED: Cell<Option<Duration>> = const { Cell::new(None) };
}

/// While it lives, the system's clocks show the simulated time on the thread that created it.
/// Other threads keep the real clocks.
pub struct SystemClocks {
    /// The time of an older world on this thread. It holds again after the drop.
    outer: Option<Duration>,
    not_send: PhantomData<*const ()>,
}

impl SystemClocks {
    /// Sets this thread's monotonic clocks to zero, and its wall clock to [`EPOCH_S`].
    pub fn simulate() -> SystemClocks {
        SystemClocks {
            outer: SIMULATED.replace(Some(Duration::ZERO)),
            not_send: PhantomData,
        }
    }

    /// Sets the clocks to `elapsed` after the start. They stand still until the next call.
    pub fn set(&self, elapsed: Duration) {
        SIMULATED.set(Some(elapsed));
    }
}

impl Drop for SystemClocks {
    fn drop(&mut self) {
        SIMULATED.set(self.outer);
    }
}

/// Gives the real clocks of this process another date and another speed, so that a run which still
/// reads them gets another trace. Fails if the standard library does not see the change.
pub fn skew_real_clocks() -> Result<()> {
    let before = SystemTime::now();
    SKEWED_SINCE.get_or_init(kernel_monotonic);
    ensure!(
        SystemTime::now() >= before + SKEW_AHEAD / 2,
        "this build has not replaced clock_gettime, so it can neither simulate nor skew the clocks"
    );
    Ok(())
}

/// Lets every run of this process read the real clocks. It shows that `twice` notices such a leak.
pub fn let_real_clocks_in() {
    REAL_CLOCKS_LET_IN.store(true, Ordering::Relaxed);
}

#[derive(Clone, Copy)]
enum ClockKind {
    Wall,
    Monotonic,
}

impl ClockKind {
    /// `None`: a clock of CPU time, or an unknown one.
    fn of(clock: clockid_t) -> Option<ClockKind> {
        match clock {
            libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE => Some(ClockKind::Wall),
            libc::CLOCK_MONOTONIC
            | libc::CLOCK_MONOTONIC_COARSE
            | libc::CLOCK_MONOTONIC_RAW
            | libc::CLOCK_BOOTTIME => Some(ClockKind::Monotonic),
            _ => None,
        }
    }

    /// The simulated time. `None`: this thread reads the real clocks.
    fn simulated(self) -> Option<Duration> {
        if REAL_CLOCKS_LET_IN.load(Ordering::Relaxed) {
            return None;
        }
        let elapsed = SIMULATED.get()?;
        Some(match self {
            ClockKind::Wall => Duration::from_secs(EPOCH_S) + elapsed,
            ClockKind::Monotonic => elapsed,
        })
    }

    /// How far the real clock is set ahead of the kernel's.
    fn skew(self) -> Duration {
        let Some(since) = SKEWED_SINCE.get() else {
            return Duration::ZERO;
        };
        let gained = kernel_monotonic().saturating_sub(*since) * (SKEW_SPEED - 1);
        match self {
            ClockKind::Wall => SKEW_AHEAD + gained,
            ClockKind::Monotonic => gained,
        }
    }
}

/// Reads a clock of the kernel. `None`: the call has failed, and has set `errno`.
fn read_kernel(clock: clockid_t) -> Option<Duration> {
    let mut time = to_timespec(Duration::ZERO);
    // SAFETY: the kernel writes one `timespec`, and `time` is one.
    let status = unsafe { libc::syscall(libc::SYS_clock_gettime, clock, &raw mut time) };
    (status == 0).then(|| Duration::new(time.tv_sec as u64, time.tv_nsec as u32))
}

fn kernel_monotonic() -> Duration {
    read_kernel(libc::CLOCK_MONOTONIC).expect("Linux has a monotonic clock")
}

fn to_timespec(time: Duration) -> timespec {
    timespec {
        tv_sec: time.as_secs() as libc::time_t,
        tv_nsec: time.subsec_nanos() as libc::c_long,
    }
}

/// The time that the calling thread gets for this clock. `None`: as for [`read_kernel`].
fn read(clock: clockid_t) -> Option<Duration> {
    let Some(kind) = ClockKind::of(clock) else {
        return read_kernel(clock);
    };
    kind.simulated()
        .or_else(|| Some(read_kernel(clock)? + kind.skew()))
}

/// The linker prefers this definition to the C library's. So the standard library calls it, and so
/// does rustix, because the workspace builds it with `use-libc`.
///
/// # Safety
/// `time` must be valid for the write of one `timespec`.
#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: clockid_t, time: *mut timespec) -> c_int {
    let Some(now) = read(clock) else {
        return -1;
    };
    // SAFETY: the caller promises it.
    unsafe { time.write(to_timespec(now)) };
    0
}

#[cfg(test)]
mod tests {
    use std::time::{Instant, UNIX_EPOCH};

    use super::*;

    fn wall() -> Duration {
        SystemTime::now().duration_since(UNIX_EPOCH).unwrap()
    }

    #[test]
    fn the_standard_library_reads_the_simulated_time() {
        let clocks = SystemClocks::simulate();
        let start = Instant::now();
        clocks.set(Duration::from_millis(5_001));
        assert_eq!(start.elapsed(), Duration::from_millis(5_001));
        assert_eq!(wall(), Duration::from_millis(EPOCH_S * 1_000 + 5_001));
    }

    #[test]
    fn other_threads_and_the_code_after_a_run_read_the_real_time() {
        let before = Instant::now();
        let clocks = SystemClocks::simulate();
        let on_other_thread = std::thread::spawn(Instant::now).join().unwrap();
        assert!(Instant::now() < before);
        drop(clocks);
        assert!(before <= on_other_thread);
        assert!(on_other_thread <= Instant::now());
    }

    #[test]
    fn an_outer_world_gets_its_time_back() {
        let outer = SystemClocks::simulate();
        outer.set(Duration::from_secs(7));
        let inner = SystemClocks::simulate();
        assert_eq!(wall(), Duration::from_secs(EPOCH_S));
        drop(inner);
        assert_eq!(wall(), Duration::from_secs(EPOCH_S + 7));
    }
}
