//! Moves cluster time forward while the ledger waits for a time-out and no other command does so.

use std::sync::Arc;
use std::time::Duration;

use billing_core::{Actor, Command};
use billing_env::Clock;

use super::commands::Commands;

/// While this node leads, proposes a `Tick`, a command that only carries the time, whenever the
/// ledger needs one and other entries have not moved its time. An idle cluster with no session,
/// attempt or deadline writes nothing.
pub(crate) async fn run(commands: Arc<Commands>) {
    let node = &*commands.node;
    let mut applied = node.replica.applied();
    let mut ready = node.replica.clock.ready();
    loop {
        // Marked before the state is read, so that an entry applied meanwhile ends the wait below.
        applied.mark_unchanged();
        let leads = node.leadership().is_some();
        let (needed, before) = {
            let state = node.replica.state();
            (state.ledger.tick_needed(), state.ledger.now())
        };
        let Some(every_ms) = needed.filter(|_| leads) else {
            tokio::select! {
                changed = applied.changed() => if changed.is_err() { return },
                changed = ready.changed() => if changed.is_err() { return },
            }
            continue;
        };
        let needed = || node.replica.state().ledger.tick_needed();
        let Some(every_ms) = tick_due(&*node.env.clock, every_ms, needed).await else {
            continue;
        };
        // Entries applied meanwhile carry a time too, and may have made the tick needless.
        let moved = before.ms_until(node.replica.now());
        if moved * 2 < every_ms
            && node.leadership().is_some()
            && let Err(error) = commands.propose(Actor::ledger(), Command::Tick).await
        {
            tracing::debug!(%error, "no tick");
        }
    }
}

/// Sleeps until a tick is due. Asks `needed` again meanwhile, since a session with a shorter TTL
/// may have been opened. `None` when the ledger needs no tick any more.
async fn tick_due(
    clock: &dyn Clock,
    mut every_ms: u64,
    needed: impl Fn() -> Option<u64>,
) -> Option<u64> {
    let since = clock.monotonic();
    loop {
        let waited = clock.monotonic().since(since);
        let left = Duration::from_millis(every_ms).saturating_sub(waited);
        if left.is_zero() {
            return Some(every_ms);
        }
        let look = Duration::from_millis(billing_core::limits::TICK_MS_MIN);
        clock.sleep(left.min(look)).await;
        every_ms = needed()?;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use billing_env::{BootTime, BoxFuture, MonoTime};

    use super::*;

    /// A clock that only `sleep` moves. No test waits.
    #[derive(Default)]
    struct Slept(AtomicU64);

    impl Slept {
        fn ms(&self) -> u64 {
            self.0.load(Ordering::Relaxed) / 1_000_000
        }
    }

    impl Clock for Slept {
        fn monotonic(&self) -> MonoTime {
            MonoTime(self.0.load(Ordering::Relaxed))
        }
        fn boottime(&self) -> BootTime {
            BootTime::default()
        }
        fn wall_ms(&self) -> u64 {
            0
        }
        fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
            let slept = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
            self.0.fetch_add(slept, Ordering::Relaxed);
            Box::pin(std::future::ready(()))
        }
    }

    #[tokio::test]
    async fn a_tick_is_due_after_the_interval_that_the_ledger_needs_by_then() {
        for (case, needed_after_5s, slept_ms) in [
            ("the same interval", Some(30_000), 30_000),
            ("a shorter one, which has passed already", Some(100), 5_000),
            ("no tick any more", None, 5_000),
        ] {
            let clock = Slept::default();
            let needed = || {
                if clock.ms() < 5_000 {
                    Some(30_000)
                } else {
                    needed_after_5s
                }
            };
            let due = tick_due(&clock, 30_000, needed).await;
            assert_eq!((due, clock.ms()), (needed_after_5s, slept_ms), "{case}");
        }
    }
}
