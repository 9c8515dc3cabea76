//! Spares an idle run its empty claims. Even an empty claim is a log entry, which every node writes
//! to its disk, so the run first asks with a read whether a claim would have any effect.

use std::time::Duration;

use billing_client::{Failure, Session};

use crate::charger::Charger;

/// What the read has found.
pub(super) enum Peeked {
    ShouldClaim,
    /// No invoice is due. The next one may be after `next_due_in`.
    Nothing {
        next_due_in: Option<Duration>,
    },
}

/// Asks whether the worker should claim under `session`.
pub(super) async fn peek(charger: &Charger, session: &Session) -> Result<Peeked, Failure> {
    let account = charger.gate.provider_account();
    let source = charger.source_name();
    let response = charger
        .client
        .peek_work(session.id(), &account, source)
        .await?;
    if response.should_claim {
        return Ok(Peeked::ShouldClaim);
    }
    let due_in_ms = response.next_due_in_ms;
    Ok(Peeked::Nothing {
        next_due_in: (due_in_ms != 0).then(|| Duration::from_millis(due_in_ms)),
    })
}
