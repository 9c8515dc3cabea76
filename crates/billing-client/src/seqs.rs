//! Numbers the requests of a session, so that the cluster recognises a repeat. A number stays open
//! until its response has arrived or the client has taken the request back. No number is used
//! twice.

use std::collections::BTreeSet;

use billing_types::limits::ANSWERS_KEPT_MAX;
use tokio::sync::Notify;

use parking_lot::Mutex;

/// The cluster keeps this many responses of a session. A request further ahead of the oldest open
/// one would remove that one's response.
const SPAN_MAX: u64 = ANSWERS_KEPT_MAX as u64;

pub(crate) struct Seqs {
    state: Mutex<SeqWindow>,
    freed: Notify,
}

struct SeqWindow {
    next: u64,
    open: BTreeSet<u64>,
}

impl SeqWindow {
    fn done_below(&self) -> u64 {
        self.open.first().copied().unwrap_or(self.next)
    }
}

/// The number of a request. The cluster may forget all responses below `done_below`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Issued {
    pub seq: u64,
    pub done_below: u64,
}

impl Seqs {
    pub fn new() -> Seqs {
        Seqs {
            state: Mutex::new(SeqWindow {
                next: 1,
                open: BTreeSet::new(),
            }),
            freed: Notify::new(),
        }
    }

    /// Issues the next `count` numbers, 1 to 1,024, and returns the first. Waits while the oldest
    /// open request is so far behind that the cluster would forget its response. Issues all numbers
    /// at once: two callers that each had half of theirs could wait for each other.
    pub async fn issue(&self, count: u64) -> Issued {
        debug_assert!((1..=SPAN_MAX).contains(&count), "{count} is out of bounds");
        if let Some(issued) = self.issued(count) {
            return issued;
        }
        loop {
            let freed = self.freed.notified();
            tokio::pin!(freed);
            // Enabled before the check, so that no number freed in between is missed.
            freed.as_mut().enable();
            if let Some(issued) = self.issued(count) {
                return issued;
            }
            freed.await;
        }
    }

    /// `None`: too far ahead of the oldest open request.
    fn issued(&self, count: u64) -> Option<Issued> {
        let mut state = self.state.lock();
        if state.next - state.done_below() + count > SPAN_MAX {
            return None;
        }
        let seq = state.next;
        state.next += count;
        state.open.extend(seq..seq + count);
        Some(Issued {
            seq,
            done_below: state.done_below(),
        })
    }

    /// Closes a sequence number, because its response has arrived or its request is withdrawn.
    pub fn done(&self, seq: u64) {
        let was_open = self.state.lock().open.remove(&seq);
        debug_assert!(was_open, "seq {seq} was done before");
        self.freed.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn done_below_is_the_oldest_open_request() {
        let seqs = Seqs::new();
        let issue = async || {
            let Issued { seq, done_below } = seqs.issue(1).await;
            (seq, done_below)
        };
        assert_eq!(issue().await, (1, 1));
        assert_eq!(issue().await, (2, 1));
        seqs.done(2);
        assert_eq!(issue().await, (3, 1));
        seqs.done(1);
        assert_eq!(issue().await, (4, 3));
        seqs.done(3);
        seqs.done(4);
        assert_eq!(issue().await, (5, 5));
    }

    #[tokio::test]
    async fn a_batch_waits_until_all_its_numbers_are_free() {
        let seqs = Seqs::new();
        assert_eq!(seqs.issue(3).await.seq, 1);
        let mut batch = Box::pin(seqs.issue(SPAN_MAX));
        for seq in [2, 1, 3] {
            assert_eq!((&mut batch).now_or_never(), None, "{seq} is open");
            seqs.done(seq);
        }
        assert_eq!(batch.await.seq, 4);
        assert_eq!(seqs.state.lock().next, 4 + SPAN_MAX);
    }

    #[tokio::test]
    async fn a_request_waits_while_it_would_remove_the_response_of_an_open_one() {
        let seqs = Seqs::new();
        seqs.issue(1).await;
        for seq in 2..=SPAN_MAX {
            assert_eq!(seqs.issue(1).await.seq, seq);
            seqs.done(seq);
        }
        let mut beyond = Box::pin(seqs.issue(1));
        assert_eq!((&mut beyond).now_or_never(), None, "1 is still open");
        seqs.done(1);
        assert_eq!(beyond.await.seq, SPAN_MAX + 1);
    }
}
