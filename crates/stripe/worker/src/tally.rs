//! Counts the outcomes of charges, for the progress line, the summary and the metrics.

use std::fmt;

use billing_gate::{ChargeOutcome, RefusalKind, refusal_kind};
use billing_types::Rejection;
use parking_lot::Mutex;

use crate::account::AccountHealth;

/// The counters of a run that is in progress.
#[derive(Debug, Default)]
pub struct Tally {
    totals: Mutex<Totals>,
    phase: Mutex<RunPhase>,
    pub(crate) account: AccountHealth,
}

/// What a run is doing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RunPhase {
    #[default]
    Starting,
    CheckingProvider,
    /// The cluster does not answer, is not upgraded, or does not allow charges yet.
    WaitingForCluster,
    OpeningSession,
    /// It has a session, and claims the invoices that are due.
    Working,
    Ending,
}

/// The counts at one moment. An invoice can be counted twice, for example first as in doubt and
/// later as charged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    pub charged: u64,
    /// A bank has declined.
    pub declined: u64,
    /// The provider or the gate has refused the request, and asked no bank.
    pub rejected: u64,
    pub pending: u64,
    pub in_doubt: u64,
    /// The provider charged, and the worker could not record it in the ledger. The next lease
    /// holder finds the payment.
    pub unsettled: u64,
    pub refused: u64,
    pub lease_lost: u64,
    pub not_begun: u64,
    pub sessions_lost: u64,
    /// Certainly not charged yet, for example because the customer has no payment method or the
    /// provider limits requests.
    pub postponed: u64,
    /// Part of `charged`: the gate found a payment that was made outside this ledger.
    pub earlier: u64,
}

impl Tally {
    /// Counts the outcome of a charge. A refused key also marks the provider account as refused,
    /// and a new payment clears that mark.
    pub fn count(&self, outcome: &ChargeOutcome) {
        match outcome {
            ChargeOutcome::NotHandled { why, key_refused } if *key_refused => {
                self.account.note_error(why)
            }
            ChargeOutcome::Charged { earlier: false, .. } => self.account.clear(),
            _ => {}
        }
        let mut totals = self.totals.lock();
        let counter = match outcome {
            ChargeOutcome::Charged { earlier, .. } => {
                if *earlier {
                    totals.earlier += 1;
                }
                &mut totals.charged
            }
            ChargeOutcome::Declined { code, .. } => match refusal_kind(code.as_str(), true) {
                RefusalKind::Bank => &mut totals.declined,
                _ => &mut totals.rejected,
            },
            ChargeOutcome::Postponed { .. } | ChargeOutcome::NotHandled { .. } => {
                &mut totals.postponed
            }
            ChargeOutcome::Pending { .. } => &mut totals.pending,
            ChargeOutcome::NothingFound { .. }
            | ChargeOutcome::ObjectCancelled { .. }
            | ChargeOutcome::InDoubt { .. } => &mut totals.in_doubt,
            ChargeOutcome::ChargedUnsettled { .. } => &mut totals.unsettled,
            // A claimed invoice may have to wait after all, for example because a new leader's wall
            // clock is behind. A later claim returns it, so no operator is needed.
            ChargeOutcome::Refused(Rejection::NotDue { .. }) => &mut totals.postponed,
            ChargeOutcome::Refused(_) => &mut totals.refused,
            ChargeOutcome::LeaseLost => &mut totals.lease_lost,
            ChargeOutcome::NotBegun(_) => &mut totals.not_begun,
        };
        *counter += 1;
    }

    pub fn count_lost_session(&self) {
        self.totals.lock().sessions_lost += 1;
    }

    /// Counts an invoice that this version cannot read, as `refused`.
    pub fn count_unreadable(&self) {
        self.totals.lock().refused += 1;
    }

    pub fn totals(&self) -> Totals {
        *self.totals.lock()
    }

    pub fn phase(&self) -> RunPhase {
        *self.phase.lock()
    }

    /// Records the phase that the run is in from now on.
    pub(crate) fn enter(&self, phase: RunPhase) {
        *self.phase.lock() = phase;
    }
}

impl fmt::Display for Totals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "charged={} declined={} pending={} in_doubt={}",
            self.charged, self.declined, self.pending, self.in_doubt
        )?;
        write!(
            f,
            " unsettled={} refused={} lease_lost={}",
            self.unsettled, self.refused, self.lease_lost
        )?;
        write!(
            f,
            " not_begun={} sessions_lost={} postponed={} earlier={} rejected={}",
            self.not_begun, self.sessions_lost, self.postponed, self.earlier, self.rejected
        )
    }
}

#[cfg(test)]
mod tests {
    use billing_types::{DeclineCode, InvoiceId, InvoiceStatus, OutOfBounds};

    use super::*;

    #[test]
    fn only_a_bank_declines() -> Result<(), OutOfBounds> {
        let tally = Tally::default();
        for code in ["stolen_card", "amount_too_small", "payment_method_detached"] {
            tally.count(&ChargeOutcome::Declined {
                code: DeclineCode::new(code)?,
                reason: None,
                status: InvoiceStatus::Failed,
            });
        }
        assert_eq!((tally.totals().declined, tally.totals().rejected), (1, 2));
        Ok(())
    }

    /// A worker with any `refused` exits with 1.
    #[test]
    fn an_invoice_that_is_not_due_is_postponed_and_not_refused() -> Result<(), OutOfBounds> {
        let tally = Tally::default();
        tally.count(&ChargeOutcome::Refused(Rejection::NotDue {
            invoice: InvoiceId::new("inv-7")?,
            due_in_ms: 575,
        }));
        assert_eq!((tally.totals().postponed, tally.totals().refused), (1, 0));
        tally.count(&ChargeOutcome::Refused(Rejection::ChargesNotAllowed));
        assert_eq!((tally.totals().postponed, tally.totals().refused), (1, 1));
        Ok(())
    }
}
