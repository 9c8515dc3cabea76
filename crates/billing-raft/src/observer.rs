//! Shows the simulation each batch that a node applies. `billingd` sets no observer.

use std::cell::RefCell;

use billing_core::{Applied, Ledger};

use crate::types::Batch;

/// A batch that a node has applied, with its result and the state hashes before and after it.
pub struct ObservedBatch<'a> {
    pub batch: &'a Batch,
    /// The replies to its commands, and the answers to waiting requests.
    pub applied: &'a Applied,
    /// The ledger was read from a backup, and its restore was not complete before this batch.
    pub awaited_restore: bool,
    pub hash_before: [u8; 32],
    pub hash_after: [u8; 32],
}

type Observer = Box<dyn FnMut(ObservedBatch<'_>)>;

thread_local! {
    static OBSERVER: RefCell<Option<Observer>> = const { RefCell::new(None) };
}

/// Calls `observer` after each batch that any node on this thread applies, also when it replays its
/// log. The node's state is locked meanwhile, so `observer` must not call the node.
pub fn observe_this_thread(observer: impl FnMut(ObservedBatch<'_>) + 'static) {
    OBSERVER.set(Some(Box::new(observer)));
}

/// Applies the batch to the ledger, and calls this thread's observer, if it has one.
pub(crate) fn apply(ledger: &mut Ledger, batch: &Batch) -> Applied {
    OBSERVER.with_borrow_mut(|observer| {
        let Some(observer) = observer else {
            return ledger.apply(batch.stamp, &batch.commands);
        };
        let awaited_restore = ledger.awaits_restore();
        let hash_before = ledger.state_hash();
        let applied = ledger.apply(batch.stamp, &batch.commands);
        observer(ObservedBatch {
            batch,
            applied: &applied,
            awaited_restore,
            hash_before,
            hash_after: ledger.state_hash(),
        });
        applied
    })
}
