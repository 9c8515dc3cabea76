//! Finds the provider's sign that a restore has lost a change of an invoice. The ledger decides
//! what follows from it. Does no I/O.
//!
//! Only the invoice's newest attempt counts. A worker cancels an object whenever the debt changes,
//! so a later attempt shows what the customer owed after every earlier cancellation.

use std::collections::BTreeMap;

use billing_client::v1;
use billing_explain::facts::InvoiceFacts;
use billing_gate::{AttemptResult, ProviderAttempt};
use billing_types::{
    AmountMinor, AuditEvent, AuditRecord, CHAIN_START, InvoiceId, InvoiceStatus, LostChange,
    LostChangeKind, Reference,
};

use super::ledger::ComparedInvoice;

/// The newest attempt of one ledger for each invoice, as the provider lists them.
#[derive(Default)]
pub struct NewestAttempts(BTreeMap<InvoiceId, ProviderAttempt>);

impl NewestAttempts {
    /// Keeps the attempt if it is the newest of its invoice so far. Of two objects with the same
    /// second and key, a payment comes first, and then a cancellation, which asks a person.
    pub fn add(&mut self, attempt: ProviderAttempt) {
        let order = |attempt: &ProviderAttempt| {
            let is_charged = attempt.result == AttemptResult::Charged;
            (
                attempt.created,
                attempt.key.number,
                is_charged,
                is_cancelled(attempt),
            )
        };
        let known = self.0.get(&attempt.key.invoice);
        if known.is_none_or(|known| order(known) < order(&attempt)) {
            self.0.insert(attempt.key.invoice.clone(), attempt);
        }
    }

    /// Returns the invoice's newest attempt, unless that has charged the customer or still may.
    pub fn unpaid(&self, id: &InvoiceId) -> Option<&ProviderAttempt> {
        let newest = self.0.get(id);
        newest.filter(|attempt| attempt.result != AttemptResult::Charged)
    }

    /// Returns the invoices for which [`Self::unpaid`] has an attempt.
    pub fn unpaid_invoices(&self) -> impl Iterator<Item = &InvoiceId> {
        self.0.keys().filter(|id| self.unpaid(id).is_some())
    }
}

fn is_cancelled(attempt: &ProviderAttempt) -> bool {
    matches!(attempt.result, AttemptResult::Cancelled { .. })
}

/// An invoice of a restored ledger whose newest attempt at the provider is unpaid.
pub struct UnpaidAttempt<'a> {
    pub attempt: &'a ProviderAttempt,
    pub ledger: &'a InvoiceFacts,
    /// How many debits of the invoice have failed at the provider.
    pub failed_debits: usize,
    /// The Unix second from which the log may be lost.
    pub lost_since: u64,
}

impl UnpaidAttempt<'_> {
    /// Whether the attempt can show a lost change. If so, [`Self::lost_change`] decides.
    pub fn may_show_change(&self) -> bool {
        let is_settled = matches!(
            self.ledger.status,
            Some(InvoiceStatus::Paid | InvoiceStatus::Cancelled)
        );
        let may_be_lost = match self.attempt.result {
            _ if self.is_recorded() => is_cancelled(self.attempt) || self.failed_debits > 0,
            AttemptResult::Cancelled { at } => at.is_none_or(|at| at >= self.lost_since),
            _ => self.attempt.created >= self.lost_since,
        };
        may_be_lost && !is_settled
    }

    /// Returns what the provider shows and the invoice's audit records do not explain.
    ///
    /// `recover` cancels an object only after it has reported that object. So a second run finds
    /// that report, and does not take the first run's cancellation for a lost change.
    pub fn lost_change(&self, history: &[v1::AuditRecord]) -> Option<LostChange> {
        let attempt = self.attempt;
        let reference = Reference::new(attempt.id.as_str()).ok()?;
        let mut begun = 0;
        let mut knows_key = false;
        let mut knows_object = self.is_recorded();
        for record in history {
            let parsed = AuditRecord::from_canonical(&record.canonical, CHAIN_START);
            match parsed.ok().map(|parsed| parsed.what) {
                Some(AuditEvent::ObjectCancelled { object }) if object == attempt.id => {
                    return None;
                }
                Some(AuditEvent::LostChangeFound(found)) if found.reference == reference => {
                    return None;
                }
                Some(AuditEvent::ObjectAttached { object }) => knows_object |= object == attempt.id,
                // The gate has cancelled the object itself, because the ledger did not take it.
                Some(AuditEvent::NotCharged { .. })
                    if is_cancelled(attempt)
                        && !knows_object
                        && record.idempotency_key == attempt.key.to_string() =>
                {
                    return None;
                }
                Some(AuditEvent::Begun | AuditEvent::CustomerAttemptOpened) => {
                    begun += 1;
                    knows_key |= record.idempotency_key == attempt.key.to_string();
                }
                _ => {}
            }
        }
        let kind = if is_cancelled(attempt) {
            LostChangeKind::Cancelled
        } else if self.is_recorded() {
            // Each debit needs an attempt, so the ledger lacks one.
            (self.failed_debits > begun).then_some(LostChangeKind::DebitRefused)?
        } else if knows_key && !attempt.is_object {
            // The backup has the attempt of this failed charge.
            return None;
        } else if self.failed_debits > 0 {
            LostChangeKind::DebitRefused
        } else {
            LostChangeKind::Unpaid {
                customer: attempt.customer.clone()?,
                amount: AmountMinor::new(attempt.amount_minor).ok()?,
                currency: attempt.currency,
            }
        };
        Some(LostChange { reference, kind })
    }

    /// Whether the ledger has the attempt's object as one that can still be paid.
    fn is_recorded(&self) -> bool {
        self.ledger.recorded_object() == Some(&self.attempt.id)
    }
}
