//! Makes one payment of all reports that an own attempt has charged the customer, and asks an
//! operator where those reports contradict each other.

use billing_leases::Proof;
use billing_types::{
    Addition, AttemptNumber, AttemptState, Charged, Doubt, EntryKind, OwnPayment, RecordEntry,
    Reference, Rejection, WallTime,
};

use super::news_times::note_new_payment;
use super::questions::{has_other_sum, is_second_id_in_question, question_payment};
use super::second_ids::doubt_twin_of_returned;
use super::tracked::{attempt_of, loss_of, unnamed_payment_of};
use crate::ledger::attempt::{ReportedAttempt, own_key};
use crate::ledger::money::{derived_id, posting_of, record_doubted_money_in};
use crate::ledger::own_charge::additions::stored_doubt;
use crate::ledger::own_charge::no_charge::contradict_person;
use crate::ledger::own_charge::permission::unsent::has_former_payer;
use crate::ledger::record::{Context, Invoice, InvoiceHandle};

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
    let is_of_other = has_former_payer(invoice, Some(number));
    let doubt = doubt.or(is_of_other.then_some(stored_doubt(cx, Doubt::FormerPayer)));
    let before = invoice.attempt(number).map(|attempt| attempt.state);
    let is_new = invoice.payment_of_attempt(number).is_none();
    let may_repeat_news = cx.has(Addition::OwnPayments)
        && payment.id.is_none()
        && is_new
        && (has_unclaimed_payment(invoice)
            || (cx.has(Addition::UnnamedPayments) && has_lost_payment_of(invoice, number)));
    let is_known = !is_new || invoice.has_charge(&charged.reference);
    record_doubted_money_in(cx, invoice, posting_of(cx, &record), Some(keyed), doubt)?;
    if !is_known {
        note_new_payment(cx);
    }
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
        Some(_) if may_repeat_news => {
            unnamed_payment_of(invoice, Some(number)).zip(Some(Doubt::MayHaveOtherId))
        }
        Some(_) => None,
    };
    if is_second_id_in_question(invoice, &charged.reference) {
        // That question covers any other difference between the two reports.
    } else if let Some((payment, doubt)) =
        contradicted.or(payment_contradicted_by(invoice, number, &charged))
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

/// Whether the journal has a payment that belongs to no attempt, even one that was returned. A
/// report without an id may mean that payment.
fn has_unclaimed_payment(invoice: &Invoice) -> bool {
    invoice.entry_views().iter().any(|entry| {
        entry.kind == EntryKind::Payment
            && attempt_of(invoice, invoice.provider_id_of(&entry.id)).is_none()
    })
}

/// Whether news has named this attempt for a payment that has lost its money. For example, a
/// success comes without a reference, and its return with one. The attempt then stays open, and
/// its holder's late report without an id may mean that payment.
fn has_lost_payment_of(invoice: &Invoice, number: AttemptNumber) -> bool {
    invoice
        .tracked_payments()
        .iter()
        .any(|payment| payment.attempt == Some(number) && loss_of(invoice, &payment.id).is_some())
}

/// Returns the provider's id of a payment of attempt `number`. A report without one means the
/// attempt's pending payment, or its payment that a bank has returned or a person has struck.
pub(crate) fn id_of(
    invoice: &Invoice,
    number: AttemptNumber,
    payment: &OwnPayment,
) -> Option<Reference> {
    let pending = invoice.pending_of(number).map(|pending| &pending.id);
    let lost = match invoice
        .attempt(number)
        .and_then(|attempt| attempt.proof.as_ref())
    {
        Some(Proof::Struck { reference, .. }) => Some(invoice.provider_id_of(reference)),
        _ => None,
    };
    payment.id.as_ref().or(pending).or(lost).cloned()
}

/// Returns the recorded payment that this report of attempt `number` does not fit: the payment
/// has another sum, or belongs to another attempt although this one has ended without a charge.
fn payment_contradicted_by(
    invoice: &Invoice,
    number: AttemptNumber,
    report: &Charged,
) -> Option<(Reference, Doubt)> {
    let named = invoice
        .recorded_id_of(&report.reference)
        .unwrap_or(&report.reference);
    let recorded = invoice
        .charges
        .iter()
        .find(|charge| charge.reference == *named)
        .or_else(|| {
            let payment = invoice.payment_of_attempt(number)?;
            invoice
                .charges
                .iter()
                .find(|charge| charge.reference == *payment)
        })?;
    let is_other_sum = has_other_sum(invoice, &recorded.reference, report);
    let is_other_attempt = invoice.attempt(number).is_some_and(|attempt| {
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
