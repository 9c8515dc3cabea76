//! Marks the steps between which the simulation stalls a process, as a real machine can for an
//! hour.

use futures::future::BoxFuture;

/// Called between two steps where a stall could do harm.
pub trait PausePoints: Send + Sync + 'static {
    /// Returns when the process may continue: at once, unless the simulation stalls it here. `at`
    /// names the next step (`before_begin`) or the last one (`after_send`).
    fn reach(&self, at: &'static str) -> BoxFuture<'static, ()>;
}

#[derive(Debug, Default)]
pub struct NoPauses;

impl PausePoints for NoPauses {
    fn reach(&self, _at: &'static str) -> BoxFuture<'static, ()> {
        Box::pin(std::future::ready(()))
    }
}
