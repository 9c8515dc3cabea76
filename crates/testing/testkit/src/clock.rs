//! A clock for tests whose servers and clients share one thread. Its time passes only while all
//! tasks wait, so a slow or stalled machine cannot make a short time limit run out.

use std::{
    cell::RefCell,
    sync::{Arc, Weak},
    time::Duration,
};

use billing_env::{BootTime, BoxFuture, Clock, Env, MonoTime, RealClock};
use tokio::time::Instant;

/// Time advances by this much at once, or by twice as much: tokio rounds deadlines up.
const STEP: Duration = Duration::from_millis(1);

thread_local! {
    /// The clock of the runtime on this thread. It ends with that runtime.
    static CURRENT: RefCell<Weak<IdleClock>> = const { RefCell::new(Weak::new()) };
}

/// Shows tokio's paused time, so the timers of tokio, hyper and tonic agree with it. It is at most
/// one step ahead of real time.
#[derive(Debug)]
pub struct IdleClock {
    began: Instant,
    began_wall_ms: u64,
}

impl IdleClock {
    /// The clock of the current runtime. The first call pauses tokio's time.
    ///
    /// # Panics
    ///
    /// Outside a runtime with one thread, such as that of `#[tokio::test]`.
    pub fn current() -> Arc<IdleClock> {
        if let Some(clock) = CURRENT.with_borrow(Weak::upgrade) {
            return clock;
        }
        tokio::time::pause();
        let clock = Arc::new(IdleClock {
            began: Instant::now(),
            began_wall_ms: RealClock::new().wall_ms(),
        });
        CURRENT.set(Arc::downgrade(&clock));
        tokio::spawn(clock.clone().step_forever());
        clock
    }

    /// The real machine, with the clock of the current runtime.
    pub fn env() -> Env {
        Env {
            clock: IdleClock::current(),
            ..Env::real()
        }
    }

    /// When all tasks wait, tokio jumps to its next timer, although bytes may be on their way
    /// through a socket. So the next timer is always one step ahead.
    async fn step_forever(self: Arc<Self>) {
        loop {
            let before = Instant::now();
            self.sleep(STEP).await;
            std::thread::sleep(before.elapsed());
        }
    }

    fn elapsed_ns(&self) -> u64 {
        self.began.elapsed().as_nanos() as u64
    }
}

impl Clock for IdleClock {
    fn monotonic(&self) -> MonoTime {
        MonoTime(self.elapsed_ns())
    }

    fn boottime(&self) -> BootTime {
        BootTime(self.elapsed_ns())
    }

    fn wall_ms(&self) -> u64 {
        self.began_wall_ms + self.began.elapsed().as_millis() as u64
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep(duration))
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    #[tokio::test]
    async fn a_stall_takes_no_time_and_a_sleep_does() {
        let clock = IdleClock::current();
        let pause = Duration::from_millis(50);
        let began = clock.monotonic();
        std::thread::sleep(pause);
        assert_eq!(clock.monotonic(), began);
        clock.sleep(pause).await;
        assert!(IdleClock::current().monotonic().since(began) >= pause);
    }

    #[tokio::test]
    async fn waiting_for_a_socket_does_not_end_a_time_limit() -> std::io::Result<()> {
        let clock = IdleClock::current();
        let limit = Duration::from_secs(60);
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let connecting = TcpStream::connect(listener.local_addr()?);
        let _connection = tokio::time::timeout(limit, connecting).await??;
        assert!(clock.monotonic().since(MonoTime(0)) < limit);
        Ok(())
    }
}
