//! Spares an idle run its empty claims. Even an empty claim is a log entry, which every node writes
//! to its disk, so the run first asks with a read whether a claim would have any effect.

use std::time::Duration;

use billing_client::{Failure, Session};
use billing_env::MonoTime;
use parking_lot::Mutex;

use crate::charger::Charger;

/// How long the run only claims after a node did not know the read. The client leaves such a node,
/// even if it leads.
const UNKNOWN_PAUSE: Duration = Duration::from_secs(60);

/// What the read has found.
pub(super) enum Peeked {
    ShouldClaim,
    /// No invoice is due. The next one may be after `next_due_in`.
    Nothing {
        next_due_in: Option<Duration>,
    },
}

/// Sends the reads of one run.
#[derive(Default)]
pub(super) struct Peeker {
    /// When a node last did not know the read, because the cluster was not upgraded.
    unknown_at: Mutex<Option<MonoTime>>,
}

impl Peeker {
    /// Asks whether the worker should claim under `session`. It always should in a cluster that is
    /// not upgraded.
    pub async fn peek(&self, charger: &Charger, session: &Session) -> Result<Peeked, Failure> {
        let client = &charger.client;
        let now = client.env().clock.monotonic();
        let unknown_at = *self.unknown_at.lock();
        if unknown_at.is_some_and(|at| now.since(at) < UNKNOWN_PAUSE) {
            return Ok(Peeked::ShouldClaim);
        }
        let account = charger.gate.provider_account();
        let source = charger.source_name();
        let Some(response) = client.peek_work(session.id(), &account, source).await? else {
            *self.unknown_at.lock() = Some(now);
            return Ok(Peeked::ShouldClaim);
        };
        if response.should_claim {
            return Ok(Peeked::ShouldClaim);
        }
        let due_in_ms = response.next_due_in_ms;
        Ok(Peeked::Nothing {
            next_due_in: (due_in_ms != 0).then(|| Duration::from_millis(due_in_ms)),
        })
    }
}
