//! Reads an invoice's lost disputes again before a charge, and asks a person about one whose
//! figures do not show a plain loss. See
//! docs/stripe/internals/providers.md#a-lost-dispute-in-question.

use billing_proto::{convert, v1};
use billing_types::{AuditEvent, AuditRecord, Money, Reference, WallTime};

use super::entries::{FoundPayment, date};
use super::{ChargeJob, Finding, Gate};
use crate::obstacle::ObstacleKind;
use crate::port::LedgerPort;
use crate::recorded::{counts, entries, entry_of};
use crate::transactions::{BooksError, ProviderReturn, ReturnKind};

impl Gate {
    /// Adds to `shown` each payment with a lost dispute that it lacks, such as an old one, and
    /// records what has become of the dispute. Returns whether the ledger has changed.
    pub(super) async fn read_disputed_payments(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        recorded: &v1::InvoiceBalance,
        shown: &mut Vec<FoundPayment>,
    ) -> Result<bool, Finding> {
        let is_disputed = |payment: &&v1::Entry| {
            entries(recorded).any(|entry| {
                entry.kind() == v1::EntryKind::Dispute
                    && entry.payment_id == payment.entry_id
                    && counts(entry)
            })
        };
        let disputed: Vec<_> = entries(recorded)
            .filter(|entry| entry.kind() == v1::EntryKind::Payment && counts(entry))
            .filter(is_disputed)
            .filter_map(|payment| Reference::new(&payment.entry_id).ok())
            .collect();
        let mut has_changed = false;
        for id in disputed {
            if shown
                .iter()
                .any(|found| found.charge.has_reference(id.as_str()))
            {
                continue;
            }
            let found = match self.look_up_payment(id.as_str()).await {
                Ok(Some(found)) => found,
                // The provider will never show it, so the ledger's entries stand.
                Ok(None) | Err(BooksError::CannotList(_) | BooksError::Rejected(_)) => continue,
                Err(error) => return Err(self.unreadable(job, format!("{id}: {error}"))),
            };
            let changed = self.record_returns(job.ledger, &job.bill.invoice, recorded, &id, &found);
            match changed.await {
                Ok(status) => has_changed |= status.is_some(),
                Err(failure) => return Err(self.unreadable(job, format!("{id}: {failure}"))),
            }
            shown.push(found);
        }
        Ok(has_changed)
    }

    /// Fails with a question for a person if a lost dispute has given money back, or exceeds its
    /// payment. An operator's retry after that question answers it, and so does a strike.
    pub(super) async fn check_disputes(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        recorded: &v1::InvoiceBalance,
        shown: &[FoundPayment],
    ) -> Result<(), Finding> {
        let Some((opened_at, doubt)) = newest_doubt(recorded, shown) else {
            return Ok(());
        };
        let retried_at = recorded
            .collection
            .as_ref()
            .and_then(|collection| collection.retried_at.as_ref())
            .and_then(|at| convert::wall_time(at, "retried_at").ok());
        if let Some(retried_at) = retried_at {
            let history = job.ledger.history(&job.bill.invoice).await;
            let history = history.map_err(|failure| self.unreadable(job, failure.to_string()))?;
            let is_between = |record: &AuditRecord| (opened_at..retried_at).contains(&record.wall);
            if history.iter().filter(is_question).any(is_between) {
                return Ok(());
            }
        }
        let due = Money::new(job.bill.amount.get(), job.bill.currency);
        let why =
            format!("{doubt}. If {due} are still owed, retry. If less is, first lower the debt");
        let asked = self.ask_person(job, ObstacleKind::DisputeUnclear, why);
        Err(asked.await)
    }
}

fn is_question(record: &&AuditRecord) -> bool {
    let question = ObstacleKind::DisputeUnclear.code();
    matches!(&record.what, AuditEvent::NotCharged { code, .. } if code.as_str() == question)
}

/// Returns the date and the figures of the newest lost dispute that counts, and is in doubt.
fn newest_doubt(
    recorded: &v1::InvoiceBalance,
    shown: &[FoundPayment],
) -> Option<(WallTime, String)> {
    let is_counted = |dispute: &&ProviderReturn| {
        dispute.is_final(ReturnKind::Dispute)
            && entries(recorded).any(|entry| entry.entry_id == dispute.id.as_str() && counts(entry))
    };
    shown
        .iter()
        .filter(|found| entry_of(recorded, &found.charge).is_some_and(counts))
        .flat_map(|found| {
            let disputes = found.returns.iter().filter(is_counted);
            disputes.filter_map(|dispute| Some((date(dispute.created), doubt(found, dispute)?)))
        })
        .max()
}

/// Returns the provider's figures if they show no plain loss.
fn doubt(found: &FoundPayment, dispute: &ProviderReturn) -> Option<String> {
    let id = &dispute.id;
    if let Some(moved) = &dispute.reinstated {
        return Some(format!(
            "the dispute {id} is lost, but the bank took {} and gave {} back",
            moved.taken, moved.given_back
        ));
    }
    dispute.loss_above(&found.charge)
}

#[cfg(test)]
mod tests {
    use billing_types::{Currency, ObjectId};

    use super::*;
    use crate::transactions::{ChargeState, ProviderCharge, ReturnState};

    #[test]
    fn a_dispute_above_its_payment_is_in_doubt() {
        let id = |text| ObjectId::new(text).unwrap();
        let found = FoundPayment {
            charge: ProviderCharge {
                id: id("ch_1"),
                object: None,
                created: 0,
                invoice: None,
                customer: None,
                idempotency_key: None,
                amount_minor: 8000,
                refunded_minor: 0,
                currency: Currency::new("EUR").unwrap(),
                state: ChargeState::Succeeded,
            },
            paid_by: Default::default(),
            returns: Vec::new(),
            is_debit: false,
        };
        let doubt_about = |amount| {
            let lost = ProviderReturn::new(
                id("du_1"),
                id("ch_1"),
                ReturnKind::Dispute,
                0,
                amount,
                ReturnState::Final,
            );
            doubt(&found, &lost)
        };
        assert_eq!(doubt_about(8000), None);
        assert_eq!(
            doubt_about(8001).unwrap(),
            "the dispute du_1 has taken 80.01 EUR, but its payment was only 80.00 EUR"
        );
    }
}
