//! Bounds the lists that read one archived record after another: those by provider, and the others
//! with a filter while the index of the archive lags.

use std::{sync::Arc, time::Duration};

use billing_env::{Clock, MonoTime};
use tokio::sync::{Semaphore, SemaphorePermit};

/// Searches that a node runs at a time. Further ones wait in order of arrival: a refusal would
/// break clients that do not retry. The listener's limit on calls bounds that queue.
const SEARCHES_MAX: usize = 4;

pub struct Searches {
    clock: Arc<dyn Clock>,
    free: Semaphore,
    time_max: Duration,
}

/// The right to search, until it is dropped.
pub struct SearchPermit<'a> {
    searches: &'a Searches,
    arrived_at: MonoTime,
    _permit: SemaphorePermit<'a>,
}

impl Searches {
    pub fn new(clock: Arc<dyn Clock>, time_max: Duration) -> Searches {
        Searches {
            clock,
            free: Semaphore::new(SEARCHES_MAX),
            time_max,
        }
    }

    /// Waits until another search may run, and returns its permit.
    pub async fn admit(&self) -> SearchPermit<'_> {
        let arrived_at = self.clock.monotonic();
        let permit = self.free.acquire().await;
        SearchPermit {
            searches: self,
            arrived_at,
            _permit: permit.expect("the semaphore is never closed"),
        }
    }
}

impl SearchPermit<'_> {
    /// Whether this search has used up its time. The wait for the permit counts, so that a long
    /// queue moves quickly.
    pub fn is_expired(&self) -> bool {
        self.searches.clock.monotonic().since(self.arrived_at) >= self.searches.time_max
    }
}

#[cfg(test)]
mod tests {
    use billing_env::RealClock;
    use futures::{future::join_all, poll};

    use super::*;

    #[tokio::test]
    async fn a_search_beyond_the_limit_waits_until_another_ends() {
        let searches = Searches::new(Arc::new(RealClock::new()), Duration::MAX);
        let mut running = join_all((0..SEARCHES_MAX).map(|_| searches.admit())).await;
        let mut next = std::pin::pin!(searches.admit());
        assert!(poll!(&mut next).is_pending());
        running.pop();
        assert!(poll!(&mut next).is_ready());
    }
}
