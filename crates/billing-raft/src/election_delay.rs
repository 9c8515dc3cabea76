//! Keeps a node with a slow disk from starting an election while the last one is still under way.
//!
//! An election saves four votes, one after the other: the candidate's, the voter's, and then each
//! node's vote again as committed. openraft's election timeout counts these writes too. If they
//! take longer, each election would be replaced by the next one before it has a winner.

use std::sync::Arc;
use std::time::Duration;

use billing_env::{Clock, MonoTime};
use parking_lot::Mutex;

/// The longest time for which a node waits for other nodes to save their votes.
pub(crate) const VOTE_WAIT_MAX: Duration = Duration::from_secs(10);
/// After a node has saved its vote, it hears of the election again once another node has saved
/// one. That can take this many times as long, because it may wait for an append.
const SLOW_FACTOR: u32 = 2;

/// The time in which this node asks for no pre-votes. On a fast disk it has passed long before the
/// election timeout. Clones share it.
#[derive(Clone)]
pub struct ElectionDelay {
    clock: Arc<dyn Clock>,
    ends_at: Arc<Mutex<MonoTime>>,
}

impl ElectionDelay {
    /// Creates a delay that is over.
    pub fn new(clock: Arc<dyn Clock>) -> ElectionDelay {
        let ends_at = Arc::new(Mutex::new(clock.monotonic()));
        ElectionDelay { clock, ends_at }
    }

    /// Runs `save`, which saves a vote, and then begins the delay. It assumes that the other nodes'
    /// disks are as slow as this one.
    pub(crate) async fn begin_after<T>(&self, save: impl Future<Output = T>) -> T {
        let began = self.clock.monotonic();
        let saved = save.await;
        let now = self.clock.monotonic();
        *self.ends_at.lock() = now + (SLOW_FACTOR * now.since(began)).min(VOTE_WAIT_MAX);
        saved
    }

    pub(crate) fn is_over(&self) -> bool {
        self.clock.monotonic() >= *self.ends_at.lock()
    }
}
