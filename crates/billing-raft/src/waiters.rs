//! The callers on this node that wait for a queued acquire. Every node applies the answers, so a
//! caller waits on the node that it called, whichever node leads.
//!
//! A request is named by its session and its sequence number in that session, `seq`.

use std::collections::BTreeMap;
use std::sync::Arc;

use billing_core::{Rejection, Reply, Seq, SessionId, WaiterAnswer};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::bounds::WAITERS_MAX;
use super::error::CallError;

/// What wakes a waiting caller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WaiterNews {
    Answer(Result<Reply, Rejection>),
    /// This node installed a snapshot, which may have skipped the answer. The caller asks the
    /// ledger again.
    Skipped,
}

type Slot = (SessionId, Seq);

/// The waiting callers of this node.
#[derive(Default, Clone)]
pub struct Waiters {
    waiting: Arc<Mutex<Waiting>>,
}

#[derive(Default)]
struct Waiting {
    /// A request that was sent twice has two callers.
    slots: BTreeMap<Slot, Vec<(u64, oneshot::Sender<WaiterNews>)>>,
    count: usize,
    next: u64,
}

/// One caller's place among the [`Waiters`]. `heard` receives its answer. Dropping it frees the
/// place.
pub struct WaiterRegistration {
    waiters: Waiters,
    slot: Slot,
    number: u64,
    pub heard: oneshot::Receiver<WaiterNews>,
}

impl Waiters {
    /// Adds a caller that waits for the answer to the request `slot`. Fails with `Overloaded` at
    /// `WAITERS_MAX` callers. Call this before the acquire is proposed: the answer may be applied
    /// before the proposer knows that the acquire was queued.
    pub fn register(&self, slot: Slot) -> Result<WaiterRegistration, CallError> {
        let (answer, heard) = oneshot::channel();
        let mut waiting = self.waiting.lock();
        if waiting.count >= WAITERS_MAX {
            return Err(CallError::Overloaded {
                bound: "acquires waiting on this node".to_owned(),
                max: WAITERS_MAX as u64,
            });
        }
        waiting.count += 1;
        waiting.next += 1;
        let number = waiting.next;
        waiting
            .slots
            .entry(slot)
            .or_default()
            .push((number, answer));
        Ok(WaiterRegistration {
            waiters: self.clone(),
            slot,
            number,
            heard,
        })
    }

    /// Sends each answer of an applied entry to the callers that wait for it here, and removes
    /// them.
    pub fn answer(&self, answers: Vec<WaiterAnswer>) {
        if answers.is_empty() {
            return;
        }
        let mut waiting = self.waiting.lock();
        for answer in answers {
            let callers = waiting
                .slots
                .remove(&(answer.session, answer.seq))
                .unwrap_or_default();
            waiting.count -= callers.len();
            for (_, caller) in callers {
                // Fails when the caller has gone away.
                let _ = caller.send(WaiterNews::Answer(answer.result.clone()));
            }
        }
    }

    /// Removes all waiting callers, and tells each to ask the ledger again. Call this after a
    /// snapshot was installed.
    pub fn skipped(&self) {
        let mut waiting = self.waiting.lock();
        waiting.count = 0;
        for (_, callers) in std::mem::take(&mut waiting.slots) {
            for (_, caller) in callers {
                let _ = caller.send(WaiterNews::Skipped);
            }
        }
    }
}

impl Drop for WaiterRegistration {
    fn drop(&mut self) {
        let mut waiting = self.waiters.waiting.lock();
        let Some(callers) = waiting.slots.get_mut(&self.slot) else {
            return;
        };
        let before = callers.len();
        callers.retain(|(number, _)| *number != self.number);
        let gone = before - callers.len();
        if callers.is_empty() {
            waiting.slots.remove(&self.slot);
        }
        waiting.count -= gone;
    }
}
