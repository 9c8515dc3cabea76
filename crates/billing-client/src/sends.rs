//! Bounds the charges of a client that run at once, and ends them for a deployment.

use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use billing_env::{Clock, within};
use tokio::sync::{Semaphore, SemaphorePermit, watch};

/// A caller gives up if no other caller has got a place for this long. All places may belong to
/// `send` functions that wait for a charge in another task, and so would never end.
pub(crate) const STANDSTILL_MAX: Duration = Duration::from_secs(600);

tokio::task_local! {
    /// The address of the [`Sends`] whose `send` function or look-up this task is running.
    static CALLED_BY: usize;
}

/// The places for `send` functions and look-ups, and the work that a drain waits for.
#[derive(Debug)]
pub(crate) struct Sends {
    /// A stop closes it, which ends each wait for a place.
    places: Semaphore,
    places_given: AtomicU64,
    is_stopped: watch::Sender<bool>,
    running: watch::Sender<usize>,
}

/// A call's place. None: the call shares that of the function which has made it.
pub(crate) type SendPlace<'a> = Option<SemaphorePermit<'a>>;

/// Why a call has got no place.
pub(crate) enum NoPlace {
    Stopped,
    /// See [`STANDSTILL_MAX`].
    Standstill,
}

/// A charge or a run that a drain waits for, until this is dropped.
pub(crate) struct Running<'a>(&'a Sends);

impl Sends {
    pub fn new(max_sends: usize) -> Sends {
        Sends {
            places: Semaphore::new(max_sends.clamp(1, Semaphore::MAX_PERMITS)),
            places_given: AtomicU64::new(0),
            is_stopped: watch::Sender::new(false),
            running: watch::Sender::new(0),
        }
    }

    /// Waits for a place, in order.
    pub async fn place(&self, clock: &dyn Clock) -> Result<SendPlace<'_>, NoPlace> {
        if self.is_stopped() {
            return Err(NoPlace::Stopped);
        }
        if CALLED_BY.try_get().ok() == Some(self.address()) {
            return Ok(None);
        }
        let place = match self.places.try_acquire() {
            Ok(place) => place,
            Err(_) => self.wait_for_place(clock).await?,
        };
        self.places_given.fetch_add(1, Ordering::Relaxed);
        Ok(Some(place))
    }

    async fn wait_for_place(&self, clock: &dyn Clock) -> Result<SemaphorePermit<'_>, NoPlace> {
        let mut acquiring = pin!(self.places.acquire());
        loop {
            let given = self.places_given.load(Ordering::Relaxed);
            if let Some(acquired) = within(clock, STANDSTILL_MAX, &mut acquiring).await {
                return acquired.map_err(|_closed| NoPlace::Stopped);
            }
            if self.places_given.load(Ordering::Relaxed) == given {
                return Err(NoPlace::Standstill);
            }
        }
    }

    /// Runs the application's function. A charge that it awaits needs no place of its own.
    pub fn sharing_place<F: Future>(&self, function: F) -> impl Future<Output = F::Output> {
        CALLED_BY.scope(self.address(), function)
    }

    fn address(&self) -> usize {
        std::ptr::from_ref(self).addr()
    }

    /// Call this before the check for a stop. A drain stops first and counts second, so one of the
    /// two sees the other.
    pub fn count_as_running(&self) -> Running<'_> {
        self.running.send_modify(|running| *running += 1);
        Running(self)
    }

    pub fn stop(&self) {
        self.is_stopped.send_replace(true);
        self.places.close();
    }

    pub fn is_stopped(&self) -> bool {
        *self.is_stopped.borrow()
    }

    pub async fn until_stopped(&self) {
        // `wait_for` fails only without a sender, and `self` has it.
        let _ = self.is_stopped.subscribe().wait_for(|is| *is).await;
    }

    pub async fn until_none_runs(&self) {
        let _ = self.running.subscribe().wait_for(|count| *count == 0).await;
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.running.send_modify(|running| *running -= 1);
    }
}
