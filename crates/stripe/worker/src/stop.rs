//! Tells a charge run to stop.

use std::time::Duration;

use billing_env::Clock;
use tokio::sync::watch;

/// Sends the signal to a run.
#[derive(Debug)]
pub struct Stopper(watch::Sender<bool>);

/// Receives the signal to stop.
#[derive(Clone, Debug)]
pub struct StopSignal(watch::Receiver<bool>);

impl Stopper {
    pub fn new() -> (Stopper, StopSignal) {
        let (sender, receiver) = watch::channel(false);
        (Stopper(sender), StopSignal(receiver))
    }

    /// Asks the run to end. It claims nothing more, finishes the charges that have begun, and
    /// releases its leases.
    pub fn stop(&self) {
        self.0.send_replace(true);
    }
}

impl StopSignal {
    /// Whether [`Stopper::stop`] was called.
    pub fn is_received(&self) -> bool {
        *self.0.borrow()
    }

    /// Returns after [`Stopper::stop`]. Never returns if the stopper is dropped without it.
    pub async fn received(&mut self) {
        if self.0.wait_for(|stop| *stop).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Runs `work`, and gives it up `time` after the signal, or `time` from now if the signal has
    /// come already. `None`: the work was given up.
    pub async fn limit<T>(
        mut self,
        clock: &dyn Clock,
        time: Duration,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let is_over = async {
            self.received().await;
            clock.sleep(time).await;
        };
        tokio::select! {
            biased;
            output = work => Some(output),
            () = is_over => None,
        }
    }
}
