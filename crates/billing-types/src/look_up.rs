//! What the ledger asks of a look-up, and what it stores about the answers. See
//! docs/internals/look-ups.md.

use serde::{Deserialize, Serialize};

use crate::currency::Currency;
use crate::ids::{AttemptNumber, CustomerId, IdempotencyKey, InvoiceId, ProviderId, WallTime};
use crate::look_up_ticket::SearchTicket;

/// What a caller is to search for at its provider.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SearchQuestion {
    /// It may be that of an attempt which has not begun.
    pub key: IdempotencyKey,
    pub customer: CustomerId,
    pub currency: Currency,
    pub ticket: SearchTicket,
}

/// What the ledger knows of one provider's look-up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LookUpProof {
    /// None: the callers name none.
    pub provider: Option<ProviderId>,
    /// It has found an attempt's payment since its last miss.
    pub has_found: bool,
    /// The attempts whose payment a check has missed, the oldest first.
    pub missed: Vec<(InvoiceId, AttemptNumber)>,
}

impl LookUpProof {
    /// Whether this look-up's "no payment" counts.
    #[must_use]
    pub fn stands(&self) -> bool {
        self.has_found && self.missed.is_empty()
    }
}

/// The newest payment that a look-up has found under a reference which the ledger had not issued.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostEntries {
    pub invoice: InvoiceId,
    pub found_at: WallTime,
}
