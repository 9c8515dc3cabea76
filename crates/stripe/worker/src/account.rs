//! Remembers that the provider refuses the key or the account. The run then tries one charge at a
//! time, and `/readyz` fails. No safety rests on it.

use std::convert::Infallible;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use billing_env::Clock;
use billing_gate::{Gate, ProviderProblem};

const CHECK_EVERY: Duration = Duration::from_secs(5);
/// Only a charge shows that an account may charge again, and a worker that is not ready may get no
/// call. So an error ends after this time, which exceeds an invoice's first wait.
const ERROR_STANDS_FOR: Duration = Duration::from_secs(90);

/// Whether the provider refuses the worker's key or account at present.
#[derive(Debug, Default)]
pub struct AccountHealth {
    errors: AtomicU64,
    is_refused: AtomicBool,
}

impl AccountHealth {
    pub fn is_refused(&self) -> bool {
        self.is_refused.load(Relaxed)
    }

    /// Returns how often the provider has refused the key or the account.
    pub fn errors(&self) -> u64 {
        self.errors.load(Relaxed)
    }

    /// Counts a refusal by the provider, and marks the account as refused. Logs only the first in a
    /// row.
    pub fn note_error(&self, why: &str) {
        self.errors.fetch_add(1, Relaxed);
        if !self.is_refused.swap(true, Relaxed) {
            tracing::error!(%why, "charges pause: correct the key, or the account at the provider");
        }
    }

    /// Marks the account as working again.
    pub fn clear(&self) {
        if self.is_refused.swap(false, Relaxed) {
            tracing::info!("the pause after an error of the account is over");
        }
    }

    /// While the account is marked as refused, checks the key at the provider every `CHECK_EVERY`.
    /// A successful check clears the error if an earlier check found the key refused, or if no
    /// charge has repeated the error for `ERROR_STANDS_FOR`. Never returns.
    pub async fn watch(&self, gate: &Gate, clock: &dyn Clock) -> Infallible {
        let mut errors = 0;
        let mut since = clock.monotonic();
        let mut key_was_refused = false;
        loop {
            clock.sleep(CHECK_EVERY).await;
            if !self.is_refused() {
                key_was_refused = false;
                continue;
            }
            if errors != self.errors() {
                errors = self.errors();
                since = clock.monotonic();
            }
            let is_old = clock.monotonic().since(since) >= ERROR_STANDS_FOR;
            match gate.check_provider().await {
                Ok(()) if key_was_refused || is_old => self.clear(),
                Err(ProviderProblem::KeyRefused(why)) => {
                    key_was_refused = true;
                    self.note_error(&why);
                }
                Ok(()) | Err(_) => {}
            }
        }
    }
}
