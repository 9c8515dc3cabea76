//! What the ledger tells the queue of due invoices about one invoice.

use crate::ids::ProviderId;

/// Why a call for an invoice is of use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    /// It may learn the outcome of an open attempt, by a look-up or with an honoured key.
    Outcome,
    /// It may open an attempt.
    Attempt,
    /// Likewise, for an invoice that has had an unknown outcome, or whose last request was not sent.
    Repeat,
    /// Its look-up is to check a payment.
    Check,
}

/// The next call for an invoice. Its times count from the ledger's present time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DueCall {
    /// None: the application names no provider.
    pub provider: Option<ProviderId>,
    pub purpose: Purpose,
    pub wait_ms: u64,
    /// The wait after a look-up that has found no outcome. None: a working call changes the state.
    pub poll_ms: Option<u64>,
    pub lapses_in_ms: u64,
}

impl DueCall {
    pub(crate) fn new(provider: Option<ProviderId>, purpose: Purpose, wait_ms: u64) -> Self {
        Self {
            provider,
            purpose,
            wait_ms,
            poll_ms: None,
            lapses_in_ms: u64::MAX,
        }
    }
}
