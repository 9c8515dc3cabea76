//! The bounds that all watches of a node share.

use std::sync::Arc;

use billing_env::Clock;
use billing_proto::status;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;

#[derive(Clone)]
pub struct Watchers {
    pub clock: Arc<dyn Clock>,
    free: Arc<Semaphore>,
    watchers_max: usize,
    /// Records of the audit log that a watcher may be behind the newest one.
    pub lag_max: u64,
}

impl Watchers {
    pub fn new(clock: Arc<dyn Clock>, watchers_max: usize, lag_max: u64) -> Watchers {
        Watchers {
            clock,
            free: Arc::new(Semaphore::new(watchers_max)),
            watchers_max,
            lag_max,
        }
    }

    /// Returns a permit for one watch, which counts until it is dropped. At the limit, fails at
    /// once with RESOURCE_EXHAUSTED.
    pub fn admit(&self) -> Result<OwnedSemaphorePermit, Status> {
        let permit = self.free.clone().try_acquire_owned();
        permit.map_err(|_| status::queue_full("watchers", self.watchers_max))
    }
}
