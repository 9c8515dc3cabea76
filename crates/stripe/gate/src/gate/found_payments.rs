//! Keeps a charge from passing over a payment that billingd has seen. Records the payments that a
//! finding of `reconcile` names, and asks a person about one whose text may mean the invoice.
//!
//! A *job* is one charge under a lease. A [`Finding`] is what the gate has learned about its attempt.

use billing_proto::v1;
use billing_types::{AmountMinor, Charged, FencingToken, InvoiceId, ObjectId, Reference};

use super::earlier::{Learned, not_recorded};
use super::entries::{FoundPayment, IgnoreReason};
use super::invoice_matching::{KnownInvoices, target_of};
use super::payer_match::{PayerMatch, StatedPayer};
use super::{ChargeJob, Finding, Gate};
use crate::id_list::listed_ids;
use crate::obstacle::ObstacleKind;
use crate::port::LedgerPort;
use crate::provider::Payment;
use crate::recorded::{entries, entry_of, is_known};
use crate::transactions::{ChargeState, NamedCharge};

impl Gate {
    /// Records each payment that the invoice's findings name and the ledger lacks. Returns whether
    /// there was one. Fails if one is still running or cannot be recorded, or has ended the attempt.
    ///
    /// For example, a guest pays 130 for `a,b`, which no search finds. Once `reconcile` has named
    /// that payment, neither invoice is charged.
    pub(super) async fn record_found_payments(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        ours: Option<&ObjectId>,
        recorded: &v1::InvoiceBalance,
        shown: &mut Vec<FoundPayment>,
    ) -> Result<bool, Finding> {
        let Some(collection) = &recorded.collection else {
            return Ok(false);
        };
        let mut has_recorded = false;
        for id in &collection.found_payment_ids {
            let is_seen = ours.is_some_and(|ours| ours.as_str() == id)
                || entries(recorded).any(|entry| entry.entry_id == *id)
                || shown.iter().any(|found| found.charge.has_reference(id));
            if is_seen {
                continue;
            }
            let charge = self.find_named_charge(id).await;
            let charge = charge.map_err(|error| self.unreadable(job, format!("{id}: {error}")))?;
            if let Some(charge) = charge.filter(|charge| entry_of(recorded, charge).is_none()) {
                has_recorded |= self.record_found(job, charge, shown).await?;
            }
        }
        Ok(has_recorded)
    }

    async fn record_found(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        mut charge: NamedCharge,
        shown: &mut Vec<FoundPayment>,
    ) -> Result<bool, Finding> {
        let invoice = &job.bill.invoice;
        let unreadable = |why: String| self.unreadable(job, why);
        let chosen = charge.choose_invoice(job.ledger).await;
        chosen.map_err(|failure| unreadable(failure.to_string()))?;
        let target = target_of(job.ledger, &charge).await;
        let Some(mut target) = target.map_err(|failure| unreadable(failure.to_string()))? else {
            return Ok(false);
        };
        if !is_known(&target.recorded) && listed_ids(charge.named()).contains(invoice) {
            let asked = self.ask_about_text(job, charge.reference(), charge.named());
            return Err(asked.await);
        }
        if target.invoice != *invoice && !target.others.contains(invoice) {
            return Ok(false);
        }
        let stated = StatedPayer {
            customer: job.bill.customer.as_str(),
            provider_id: job.customer,
        };
        let payer = self.compare_payer(&charge, &charge.paid_by, &target.recorded, Some(stated));
        target.payer = payer.await.map_err(|error| unreadable(error.to_string()))?;
        // It pays another program's debt with this id. The finding stays on the list for a person.
        if target.payer == PayerMatch::NamesOtherCustomer {
            return Ok(false);
        }
        if charge.state == ChargeState::Pending {
            return Err(self.other_payment_processing(job, &charge.id));
        }
        let reference = Reference::new(charge.reference());
        let charged = Charged {
            reference: reference.map_err(|error| unreadable(error.to_string()))?,
            amount: AmountMinor::new(charge.amount_minor).ok(),
            currency: Some(charge.currency),
        };
        if target.others.is_empty() {
            return match self.record_other(job, &charged, shown).await? {
                Learned::Nothing => Ok(false),
                Learned::Payment => self
                    .check_still_due(job, Some(charged))
                    .await
                    .map(|()| true),
                Learned::Question => Ok(true),
                Learned::Doubt(question) => Err(self.ask_about_payment(job, question).await),
            };
        }
        let found = self.with_returns(charge).await;
        let found = found.map_err(|error| unreadable(error.to_string()))?;
        let ignored = self.record_as(job.ledger, FencingToken::NONE, &target, &found);
        match ignored.await {
            Ok(None | Some(IgnoreReason::Known | IgnoreReason::Struck)) => Ok(true),
            Ok(Some(ignored)) => {
                let why = not_recorded(&charged, ignored.why());
                let asked = self.ask_person(job, ObstacleKind::OtherPaymentUnrecorded, why);
                Err(asked.await)
            }
            Err(error) => Err(unreadable(error.reason())),
        }
    }

    /// Fails with a question for a person if one of the customer's payments has the invoice's id
    /// among words that are neither a known id nor a list.
    ///
    /// For example, `17 18` may list the invoice 17 and one that is not submitted yet. But `RE 17`
    /// may be another program's id.
    pub(super) async fn check_texts(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        payments: &[Payment],
    ) -> Result<(), Finding> {
        for payment in payments {
            if !may_mean(payment, &job.bill.invoice) {
                continue;
            }
            let text = payment.invoice.as_str();
            let known = KnownInvoices::read(job.ledger, &[text]).await;
            let known = known.map_err(|failure| self.unreadable(job, failure.to_string()))?;
            if known.target(text, payment.id.as_str()).is_none() {
                return Err(self.ask_about_text(job, payment.id.as_str(), text).await);
            }
        }
        Ok(())
    }

    async fn ask_about_text(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        payment: &str,
        text: &str,
    ) -> Finding {
        // A person may answer by changing the payment's metadata.
        self.forget_payments(job);
        let why = format!(
            "{payment} may pay this invoice. If so, record it under that id. If not, change its metadata at the provider. Then retry. It names `{text}`"
        );
        self.ask_person(job, ObstacleKind::PaymentUnassigned, why)
            .await
    }

    /// Drops the payments of the job's customer from the caches.
    pub(super) fn forget_payments<L>(&self, job: &ChargeJob<'_, L>) {
        if let Some(customer) = job.customer {
            for cache in &self.payments {
                cache.forget(customer);
            }
        }
    }
}

/// Whether it is another program's payment that moves money, with this id among its words.
fn may_mean(payment: &Payment, invoice: &InvoiceId) -> bool {
    payment.moves_money() && !payment.by_billingd && listed_ids(&payment.invoice).contains(invoice)
}
