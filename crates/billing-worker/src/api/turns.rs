//! Lets charge calls begin in the order of their arrival, as fast as the rate limit allows. If a
//! burst began at once, all of it would wait at each request, and no charge would end early.

use std::sync::Arc;
use std::time::Duration;

use billing_env::{Clock, MonoTime};
use billing_gate::Gate;
use parking_lot::Mutex;

/// The gate wants more charges as it sends requests, and does not announce that.
const ASK_GATE_EVERY: Duration = Duration::from_millis(10);

#[derive(Default)]
pub struct ChargeTurns {
    /// Tokio's mutex is fair.
    queue: tokio::sync::Mutex<()>,
    /// Each running charge holds a clone.
    running: Arc<()>,
    moved_at: Mutex<Option<MonoTime>>,
}

impl ChargeTurns {
    /// The charge counts as running until the caller drops the result.
    pub async fn wait(&self, gate: &Gate, clock: &dyn Clock) -> Arc<()> {
        let _first = self.queue.lock().await;
        while Arc::strong_count(&self.running) > gate.concurrency_wanted() {
            clock.sleep(ASK_GATE_EVERY).await;
        }
        *self.moved_at.lock() = Some(clock.monotonic());
        self.running.clone()
    }

    /// When the last call got its turn.
    pub fn moved_at(&self) -> Option<MonoTime> {
        *self.moved_at.lock()
    }
}
