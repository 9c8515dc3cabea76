//! Until when this process may rely on a session or a lease. Needs no network.
//!
//! The time counts from the instant before the request was sent, on a clock that also counts while
//! the machine is suspended, minus the allowed clock drift. A loss is final.

use std::{sync::Arc, time::Duration};

use billing_env::{BootTime, Clock};
use billing_proto::Failure;
use billing_types::Rejection;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tonic::Status;

/// Timers stand still while the machine is suspended, so `lost` reads the other clock this often.
const CHECK_EVERY: Duration = Duration::from_millis(250);

/// The deadline of a lease that has none of its own.
const NEVER: BootTime = BootTime(u64::MAX);

/// Why a session or a lease is lost.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Loss {
    /// It was not renewed in time, by this process's clock. The cluster may count it as held for a
    /// moment longer.
    #[error("not kept alive in time")]
    Expired,
    /// The cluster ended it.
    #[error("ended by the cluster: {0}")]
    Ended(Rejection),
    /// This process released the lease, settled the charge or closed the session.
    #[error("given up by this process")]
    GivenUp,
}

impl Loss {
    /// Returns the error for a call that was not made because the session or lease is lost:
    /// `Rejected` if the cluster ended it, and otherwise `NotApplied`. `what` is `session` or
    /// `lease`.
    pub(crate) fn failure(self, what: &str) -> Failure {
        match self {
            Loss::Ended(rejection) => Failure::Rejected(rejection),
            Loss::Expired | Loss::GivenUp => {
                let message = format!("{what} lost: {self}; a new {what} is needed");
                Failure::NotApplied(Status::failed_precondition(message))
            }
        }
    }
}

/// How much of a TTL is left unused because clocks run differently.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SafetyMargin {
    pub drift: f64,
    pub fixed: Duration,
}

impl SafetyMargin {
    /// How long a lease with this TTL may be used, counted from before the request was sent. Both
    /// this machine's clock and the cluster's may be wrong by `drift`. So this is the TTL, less
    /// twice `drift` of it, less `fixed`.
    pub fn usable(self, ttl: Duration) -> Duration {
        ttl.mul_f64(1.0 - 2.0 * self.drift)
            .saturating_sub(self.fixed)
    }
}

/// The local deadline of a session or a lease. Renewals extend it; `lost` waits for it.
pub(crate) struct Deadline {
    clock: Arc<dyn Clock>,
    margin: SafetyMargin,
    state: Mutex<DeadlineState>,
    changed: Notify,
}

struct DeadlineState {
    valid_until: BootTime,
    loss: Option<Loss>,
}

impl Deadline {
    /// Creates a deadline at `ttl`, less the safety margin, after `sent_at`, the instant before the
    /// request that granted it was sent.
    pub fn new(
        clock: Arc<dyn Clock>,
        margin: SafetyMargin,
        sent_at: BootTime,
        ttl: Duration,
    ) -> Deadline {
        Deadline::until(clock, margin, sent_at + margin.usable(ttl))
    }

    /// Creates a deadline that never expires. Only [`Deadline::end`] ends it.
    pub fn unbounded(clock: Arc<dyn Clock>, margin: SafetyMargin) -> Deadline {
        Deadline::until(clock, margin, NEVER)
    }

    fn until(clock: Arc<dyn Clock>, margin: SafetyMargin, valid_until: BootTime) -> Deadline {
        let state = Mutex::new(DeadlineState {
            valid_until,
            loss: None,
        });
        Deadline {
            clock,
            margin,
            state,
            changed: Notify::new(),
        }
    }

    /// Moves the deadline to `sent_at` + usable TTL, if that is later. False: it was lost before.
    /// It stays lost even if the cluster has just renewed it, because the application may already
    /// have acted on the loss.
    pub fn extend(&self, sent_at: BootTime, ttl: Duration) -> bool {
        self.change(|now| now.max(sent_at + self.margin.usable(ttl)))
    }

    /// Moves the deadline back to `sent_at` + usable TTL, if that is earlier. Called before a
    /// renewal is sent: the renewal may shorten the lease even when its response is lost.
    pub fn cap(&self, sent_at: BootTime, ttl: Duration) {
        self.change(|now| now.min(sent_at + self.margin.usable(ttl)));
    }

    /// Sets the deadline to `sent_at` + usable TTL, earlier or later, since the cluster now counts
    /// with this TTL. False as with [`Deadline::extend`].
    pub fn replace(&self, sent_at: BootTime, ttl: Duration) -> bool {
        self.change(|_| sent_at + self.margin.usable(ttl))
    }

    /// Changes the deadline, unless it was lost before: then it returns false.
    fn change(&self, new: impl FnOnce(BootTime) -> BootTime) -> bool {
        let mut state = self.state.lock();
        if self.loss_in(&mut state).is_some() {
            return false;
        }
        state.valid_until = new(state.valid_until);
        drop(state);
        self.changed.notify_waiters();
        true
    }

    /// Marks the session or lease as lost now. A loss that was noticed before keeps its reason.
    pub fn end(&self, loss: Loss) {
        let mut state = self.state.lock();
        if self.loss_in(&mut state).is_none() {
            state.loss = Some(loss);
        }
        drop(state);
        self.changed.notify_waiters();
    }

    pub fn valid_until(&self) -> BootTime {
        self.state.lock().valid_until
    }

    /// Returns why the session or lease is lost, or `None` while it is valid. A loss is final.
    pub fn loss(&self) -> Option<Loss> {
        self.loss_in(&mut self.state.lock())
    }

    fn loss_in(&self, state: &mut DeadlineState) -> Option<Loss> {
        if state.loss.is_none()
            && state.valid_until != NEVER
            && self.clock.boottime() >= state.valid_until
        {
            state.loss = Some(Loss::Expired);
        }
        state.loss.clone()
    }

    /// How long it stays valid without a further renewal; zero when lost.
    pub fn remaining(&self) -> Duration {
        let mut state = self.state.lock();
        match self.loss_in(&mut state) {
            Some(_) => Duration::ZERO,
            None => state.valid_until.since(self.clock.boottime()),
        }
    }

    /// Completes when it is lost.
    pub async fn lost(&self) -> Loss {
        loop {
            // Registered before the check, so that no change in between is missed.
            let changed = self.changed.notified();
            if let Some(loss) = self.loss() {
                return loss;
            }
            let expiry = async {
                if self.valid_until() == NEVER {
                    return std::future::pending().await;
                }
                self.clock.sleep(self.remaining().min(CHECK_EVERY)).await;
            };
            tokio::select! {
                biased;
                () = changed => {}
                () = expiry => {}
            }
        }
    }
}

impl std::fmt::Debug for Deadline {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let state = self.state.lock();
        f.debug_struct("Deadline")
            .field("valid_until", &state.valid_until)
            .field("loss", &state.loss)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use billing_env::{BoxFuture, MonoTime};
    use futures::FutureExt;
    use tokio::sync::watch;

    use super::*;

    /// Moves only when a test moves it. Its sleeps count monotonic time, which stops during
    /// suspend.
    struct StoppedClock {
        mono: watch::Sender<u64>,
        boot: Mutex<u64>,
    }

    impl StoppedClock {
        fn new() -> Arc<StoppedClock> {
            Arc::new(StoppedClock {
                mono: watch::Sender::new(0),
                boot: Mutex::new(0),
            })
        }

        fn pass(&self, by: Duration) {
            self.suspend(by);
            self.mono.send_modify(|mono| *mono += by.as_nanos() as u64);
        }

        /// The machine is suspended: only boot time moves.
        fn suspend(&self, by: Duration) {
            *self.boot.lock() += by.as_nanos() as u64;
        }
    }

    impl Clock for StoppedClock {
        fn monotonic(&self) -> MonoTime {
            MonoTime(*self.mono.borrow())
        }
        fn boottime(&self) -> BootTime {
            BootTime(*self.boot.lock())
        }
        fn wall_ms(&self) -> u64 {
            0
        }
        fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
            let mut mono = self.mono.subscribe();
            let until = *mono.borrow() + duration.as_nanos() as u64;
            Box::pin(async move {
                // Fails when the test has dropped the clock.
                let _ = mono.wait_for(|now| *now >= until).await;
            })
        }
    }

    const MARGIN: SafetyMargin = SafetyMargin {
        drift: 0.01,
        fixed: Duration::from_millis(100),
    };
    const TTL: Duration = Duration::from_secs(10);
    const SECOND: Duration = Duration::from_secs(1);

    /// 10 s, minus twice 1 %, minus 100 ms.
    const USABLE: Duration = Duration::from_millis(9_700);

    #[test]
    fn a_lease_is_valid_for_its_ttl_minus_drift_and_margin_counted_from_before_the_request() {
        let clock = StoppedClock::new();
        clock.pass(SECOND);
        let deadline = Deadline::new(clock.clone(), MARGIN, BootTime(0), TTL);
        assert_eq!(deadline.remaining(), USABLE - SECOND);
        clock.pass(USABLE - SECOND - Duration::from_millis(1));
        assert_eq!(deadline.loss(), None);
        clock.pass(Duration::from_millis(1));
        assert_eq!(deadline.loss(), Some(Loss::Expired));
        assert_eq!(deadline.remaining(), Duration::ZERO);
    }

    #[test]
    fn a_ttl_smaller_than_drift_and_margin_gives_no_valid_lease() {
        let margin = SafetyMargin {
            drift: 0.25,
            fixed: Duration::from_secs(1),
        };
        let deadline = Deadline::new(
            StoppedClock::new(),
            margin,
            BootTime(0),
            Duration::from_secs(2),
        );
        assert_eq!(deadline.loss(), Some(Loss::Expired));
    }

    #[test]
    fn a_renewal_extends_from_when_its_request_was_sent_and_never_shortens() {
        let clock = StoppedClock::new();
        let deadline = Deadline::new(clock.clone(), MARGIN, BootTime(0), TTL);
        clock.pass(5 * SECOND);
        let sent_at = clock.boottime();
        clock.pass(SECOND);
        assert!(deadline.extend(sent_at, TTL));
        assert_eq!(deadline.valid_until(), sent_at + USABLE);
        assert!(
            deadline.extend(BootTime(0), TTL),
            "an older response arrives late"
        );
        assert_eq!(deadline.valid_until(), sent_at + USABLE);
    }

    #[test]
    fn a_late_response_does_not_revive_a_lost_lease() {
        let clock = StoppedClock::new();
        let deadline = Deadline::new(clock.clone(), MARGIN, BootTime(0), TTL);
        clock.pass(5 * SECOND);
        let sent_at = clock.boottime();
        clock.suspend(5 * SECOND);
        assert!(
            !deadline.extend(sent_at, TTL),
            "valid at the cluster, but the application may have seen the loss"
        );
        assert!(!deadline.replace(clock.boottime(), TTL));
        assert_eq!(deadline.loss(), Some(Loss::Expired));
    }

    #[test]
    fn a_renewal_to_a_shorter_ttl_counts_from_the_moment_it_is_sent() {
        let clock = StoppedClock::new();
        let deadline = Deadline::new(clock.clone(), MARGIN, BootTime(0), 30 * TTL);
        deadline.cap(clock.boottime(), TTL);
        assert_eq!(deadline.remaining(), USABLE, "its response may be lost");
        deadline.cap(clock.boottime(), 30 * TTL);
        assert_eq!(deadline.remaining(), USABLE);
    }

    #[test]
    fn the_first_reason_of_a_loss_is_kept() {
        let deadline = Deadline::unbounded(StoppedClock::new(), MARGIN);
        assert_eq!(deadline.loss(), None);
        deadline.end(Loss::GivenUp);
        deadline.end(Loss::Ended(Rejection::NotBootstrapped));
        assert_eq!(deadline.loss(), Some(Loss::GivenUp));
    }

    #[tokio::test]
    async fn every_waiter_is_woken_when_a_lease_without_deadline_ends() {
        let deadline = Arc::new(Deadline::unbounded(StoppedClock::new(), MARGIN));
        let wait = || {
            let deadline = deadline.clone();
            tokio::spawn(async move { deadline.lost().await })
        };
        let waiting = [wait(), wait()];
        tokio::task::yield_now().await;
        deadline.end(Loss::GivenUp);
        for waiting in waiting {
            let patience = Duration::from_secs(60);
            let result = tokio::time::timeout(patience, waiting).await;
            assert!(matches!(result, Ok(Ok(Loss::GivenUp))), "{result:?}");
        }
    }

    #[tokio::test]
    async fn a_loss_is_signalled_without_a_network_right_after_a_suspend() {
        let clock = StoppedClock::new();
        let deadline = Deadline::new(clock.clone(), MARGIN, BootTime(0), TTL);
        let mut lost = Box::pin(deadline.lost());
        assert_eq!((&mut lost).now_or_never(), None);
        // Suspended for an hour: no timer has moved.
        clock.suspend(3_600 * SECOND);
        clock.pass(CHECK_EVERY);
        assert_eq!((&mut lost).now_or_never(), Some(Loss::Expired));
    }

    #[tokio::test]
    async fn waiting_for_a_loss_goes_on_after_renewals_and_ends_with_the_lease() {
        let clock = StoppedClock::new();
        let deadline = Deadline::new(clock.clone(), MARGIN, BootTime(0), TTL);
        let mut lost = Box::pin(deadline.lost());
        assert_eq!((&mut lost).now_or_never(), None);
        for _ in 0..20 {
            clock.pass(SECOND);
            assert!(deadline.extend(clock.boottime(), TTL));
            assert_eq!((&mut lost).now_or_never(), None);
        }
        deadline.end(Loss::GivenUp);
        assert_eq!((&mut lost).now_or_never(), Some(Loss::GivenUp));
    }
}
