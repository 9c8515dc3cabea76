//! Delays a leader's next snapshot while one is on its way to another node. A new snapshot purges
//! the log, and the other node needs the entries after the snapshot that it receives. Under load it
//! would otherwise be sent one snapshot after the other, without end.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::bounds::LOG_HELD_MAX;

/// The snapshots on their way from this node to others. Clones share the count.
#[derive(Debug, Clone, Default)]
pub struct Transfers(Arc<AtomicUsize>);

/// One snapshot on its way. Dropped when it was installed or given up.
#[derive(Debug)]
pub struct Transfer(Transfers);

impl Transfers {
    /// Counts a snapshot as being sent until the returned guard is dropped.
    pub fn begin(&self) -> Transfer {
        self.0.fetch_add(1, Ordering::SeqCst);
        Transfer(self.clone())
    }

    /// Whether to put off the next snapshot: one is being sent, and `entries` is below
    /// `LOG_HELD_MAX`. `entries` is the number of log entries by which the next one is overdue.
    /// Changes nothing.
    pub fn hold(&self, entries: u64) -> bool {
        self.0.load(Ordering::SeqCst) > 0 && entries < LOG_HELD_MAX
    }
}

impl Drop for Transfer {
    fn drop(&mut self) {
        let before = self.0.0.fetch_sub(1, Ordering::SeqCst);
        assert!(before > 0, "every transfer ends once");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_is_held_while_a_snapshot_is_sent_up_to_a_bound() {
        let transfers = Transfers::default();
        assert!(!transfers.hold(0));
        let one = transfers.begin();
        let other = transfers.begin();
        drop(one);
        assert!(transfers.hold(LOG_HELD_MAX - 1));
        assert!(!transfers.hold(LOG_HELD_MAX), "its bound");
        drop(other);
        assert!(!transfers.hold(0));
    }
}
