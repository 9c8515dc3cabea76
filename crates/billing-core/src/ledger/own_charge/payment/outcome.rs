//! Makes one payment of all reports that an own attempt has charged the customer, and asks an
//! operator where those reports contradict each other.

use billing_leases::Proof;

use super::questions::question_payment;
use super::second_ids::doubt_twin_of_returned;
use crate::command::{Charged, OwnPayment, RecordEntry};
use crate::entry::EntryKind;
use crate::ids::{AttemptNumber, Reference, WallTime};
use crate::journal::Doubt;
use crate::ledger::attempt::attempts::own_key;
use crate::ledger::attempt::payments::ReportedAttempt;
use crate::ledger::money::entries::record_doubted_money_in;
use crate::ledger::money::journal::posting_of;
use crate::ledger::money::second_ids::derived_id;
use crate::ledger::own_charge::additions::stored_doubt;
use crate::ledger::own_charge::attempt_end::contradict_person;
use crate::ledger::record::context::{Addition, Context};
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::Invoice;
use crate::rejection::Rejection;
use crate::reply::AttemptState;

/// Records a payment as the outcome of this attempt, with the provider's date `at`.
pub(crate) fn record_attempts_payment(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    keyed: ReportedAttempt,
    payment: &OwnPayment,
    at: Option<WallTime>,
    doubt: Option<Doubt>,
) -> Result<(), Rejection> {
    let number = keyed.number;
    let derived = || derived_id(&own_key(cx, invoice, number));
    let charged = Charged {
        reference: payment.id.clone().unwrap_or_else(derived),
        amount: payment.amount,
        currency: payment.currency,
    };
    let mut record = RecordEntry::new(&invoice.id, &charged.reference, EntryKind::Payment);
    record.amount = payment.amount;
    record.currency = payment.currency;
    record.at = at;
    let is_of_other = invoice.has_former_payer(Some(number));
    let doubt = doubt.or(is_of_other.then_some(stored_doubt(cx, Doubt::FormerPayer)));
    let before = invoice.attempt(number).map(|attempt| attempt.state);
    let is_new = invoice.payment_of_attempt(number).is_none();
    let may_repeat_news = cx.has(Addition::OwnPayments)
        && payment.id.is_none()
        && is_new
        && (invoice.has_unclaimed_payment()
            || (cx.has(Addition::UnnamedPayments) && invoice.has_lost_payment_of(number)));
    record_doubted_money_in(cx, invoice, posting_of(cx, &record), Some(keyed), doubt)?;
    let contradicted = match before {
        None => {
            invoice.change().slot.adopt_lost_attempt(number);
            None
        }
        // Its only holder has said that it has not charged.
        Some(AttemptState::Declined) => invoice
            .payment_of_attempt(number)
            .cloned()
            .zip(Some(Doubt::AttemptNotOpen)),
        Some(_) if may_repeat_news => invoice
            .unnamed_payment_of(Some(number))
            .zip(Some(Doubt::MayHaveOtherId)),
        Some(_) => None,
    };
    if invoice.is_second_id_in_question(&charged.reference) {
        // That question covers any other difference between the two reports.
    } else if let Some((payment, doubt)) =
        contradicted.or(invoice.payment_contradicted_by(number, &charged))
    {
        question_payment(cx, invoice, payment, doubt);
    } else if invoice
        .attempt(number)
        .is_some_and(|own| own.was_permitted_to(keyed.token))
    {
        // An operator may have struck this id, so that the report has recorded nothing.
        contradict_person(cx, invoice, number);
    }
    if is_new {
        doubt_twin_of_returned(cx, invoice, &charged.reference, at);
    }
    Ok(())
}

impl Invoice {
    /// Whether the journal has a payment that belongs to no attempt, even one that was returned. A
    /// report without an id may mean that payment.
    fn has_unclaimed_payment(&self) -> bool {
        self.entry_views().iter().any(|entry| {
            entry.kind == EntryKind::Payment
                && self.attempt_of(self.provider_id_of(&entry.id)).is_none()
        })
    }

    /// Whether news has named this attempt for a payment that has lost its money. For example, a
    /// success comes without a reference, and its return with one. The attempt then stays open, and
    /// its holder's late report without an id may mean that payment.
    fn has_lost_payment_of(&self, number: AttemptNumber) -> bool {
        self.tracked_payments()
            .iter()
            .any(|payment| payment.attempt == Some(number) && self.loss_of(&payment.id).is_some())
    }

    /// Returns the provider's id of a payment of attempt `number`. A report without one means the
    /// attempt's pending payment, or its payment that a bank has returned or a person has struck.
    pub(crate) fn id_of(&self, number: AttemptNumber, payment: &OwnPayment) -> Option<Reference> {
        let pending = self.pending_of(number).map(|pending| &pending.id);
        let lost = match self
            .attempt(number)
            .and_then(|attempt| attempt.proof.as_ref())
        {
            Some(Proof::Struck { reference, .. }) => Some(self.provider_id_of(reference)),
            _ => None,
        };
        payment.id.as_ref().or(pending).or(lost).cloned()
    }

    /// Returns the recorded payment that this report of attempt `number` does not fit: the payment
    /// has another sum, or belongs to another attempt although this one has ended without a charge.
    fn payment_contradicted_by(
        &self,
        number: AttemptNumber,
        report: &Charged,
    ) -> Option<(Reference, Doubt)> {
        let named = self
            .recorded_id_of(&report.reference)
            .unwrap_or(&report.reference);
        let recorded = self
            .charges
            .iter()
            .find(|charge| charge.reference == *named)
            .or_else(|| {
                let payment = self.payment_of_attempt(number)?;
                self.charges
                    .iter()
                    .find(|charge| charge.reference == *payment)
            })?;
        let is_other_sum = self.has_other_sum(&recorded.reference, report);
        let is_other_attempt = self.attempt(number).is_some_and(|attempt| {
            matches!(
                attempt.state,
                AttemptState::Declined | AttemptState::Cancelled
            )
        });
        let doubt = is_other_sum
            .then_some(Doubt::OtherReportedSum)
            .or(is_other_attempt.then_some(Doubt::AttemptNotOpen))?;
        Some((recorded.reference.clone(), doubt))
    }
}
