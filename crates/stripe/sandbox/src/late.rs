//! Requests that got a 500 and are executed later. Reads no clock.

use crate::form::Params;
use crate::operations::Call;
use crate::provider::Moment;

/// The most queued requests. Further ones are executed at once.
const LATE_MAX: usize = 4_096;

/// A POST that is executed at the time `due`.
pub struct LateWork {
    pub due: Moment,
    pub call: Call,
    pub params: Params,
}

/// Sorted by time, the latest first, so that the next request can be popped.
#[derive(Default)]
pub struct LateQueue(Vec<LateWork>);

impl LateQueue {
    /// Queues a request. Gives it back if the queue is full.
    pub fn push(&mut self, work: LateWork) -> Option<LateWork> {
        if self.0.len() >= LATE_MAX {
            return Some(work);
        }
        let later = |other: &LateWork| other.due.mono > work.due.mono;
        let position = self.0.partition_point(later);
        self.0.insert(position, work);
        None
    }

    /// Removes and returns the oldest request that is due.
    pub fn pop_due(&mut self, now: Moment) -> Option<LateWork> {
        let due = self.0.last().is_some_and(|work| work.due.mono <= now.mono);
        due.then(|| self.0.pop()).flatten()
    }
}

#[cfg(test)]
mod tests {
    use billing_env::MonoTime;

    use super::*;

    fn at(ms: u64) -> Moment {
        Moment {
            mono: MonoTime(ms * 1_000_000),
            unix_s: 0,
        }
    }

    #[test]
    fn requests_are_returned_in_the_order_of_their_due_times() {
        let mut queue = LateQueue::default();
        for (id, ms) in [("c", 30), ("a", 10), ("b", 10), ("d", 40)] {
            let params = Params::parse(b"").expect("no parameters");
            let work = LateWork {
                due: at(ms),
                call: Call {
                    operation: Ok(crate::operations::confirm_intent),
                    id: id.to_owned(),
                    request: String::new(),
                },
                params,
            };
            assert!(queue.push(work).is_none());
        }
        assert!(queue.pop_due(at(9)).is_none());
        let due: Vec<String> = std::iter::from_fn(|| queue.pop_due(at(30)))
            .map(|work| work.call.id)
            .collect();
        assert_eq!(due, ["a", "b", "c"]);
    }
}
