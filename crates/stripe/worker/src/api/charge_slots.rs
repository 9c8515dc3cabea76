//! Limits how many charge calls run at once, to as many as the provider's rate limit can serve. The
//! others wait in the order of their arrival. If a burst began at once, all of its charges would
//! wait at each request, and none would end early.

use std::sync::Arc;
use std::time::Duration;

use billing_env::{Clock, MonoTime};
use billing_gate::Gate;
use parking_lot::Mutex;

/// The gate's limit changes as it sends requests. It does not announce that, so the first waiter
/// polls it.
const ASK_GATE_EVERY: Duration = Duration::from_millis(10);

/// A fair semaphore whose size is [`Gate::concurrency_wanted`].
#[derive(Default)]
pub struct ChargeSlots {
    /// The first waiter holds it. Tokio's mutex is fair.
    queue: tokio::sync::Mutex<()>,
    /// Each [`ChargeSlot`] holds a clone.
    running: Arc<()>,
    last_granted_at: Mutex<Option<MonoTime>>,
}

/// Counts as one running charge until it is dropped.
pub struct ChargeSlot {
    _running: Arc<()>,
}

impl ChargeSlots {
    /// Waits until all earlier callers have a slot, and fewer charges run than
    /// [`Gate::concurrency_wanted`]. Returns a slot.
    pub async fn acquire(&self, gate: &Gate, clock: &dyn Clock) -> ChargeSlot {
        let _first = self.queue.lock().await;
        while Arc::strong_count(&self.running) > gate.concurrency_wanted() {
            clock.sleep(ASK_GATE_EVERY).await;
        }
        *self.last_granted_at.lock() = Some(clock.monotonic());
        ChargeSlot {
            _running: self.running.clone(),
        }
    }

    /// When a call last got a slot.
    pub fn last_granted_at(&self) -> Option<MonoTime> {
        *self.last_granted_at.lock()
    }
}
