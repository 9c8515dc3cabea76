//! Opens an own attempt again that a person has ended without a charge, because a holder's late
//! report shows that it may have charged after all.

use billing_leases::{Attempt, Proof};

use crate::ids::{AttemptNumber, RetryInMs};
use crate::ledger::attempt::invoices::put_in_review;
use crate::ledger::legacy::Addition;
use crate::ledger::record::context::Context;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::Phase;
use crate::reply::{AttemptState, ReviewReason};

/// Notes a holder's word that attempt `number` may have charged. Does nothing unless a person
/// has ended that attempt, by "not charged" or by striking its payment.
pub(super) fn contradict_person(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    number: AttemptNumber,
) {
    let is_ended_by_person = |attempt: &Attempt| {
        let is_returned = match &attempt.proof {
            Some(Proof::Struck { reference, .. }) => {
                cx.has(Addition::OwnPayments) && invoice.is_returned(reference)
            }
            _ => false,
        };
        attempt.state == AttemptState::Cancelled && !is_returned
    };
    if invoice.attempt(number).is_some_and(is_ended_by_person) {
        invoice.change().slot.note_contradicted(number);
        reopen_contradicted_attempt(cx, invoice);
    }
}

/// Asks for the outcome of a contradicted attempt. An invoice has only one unresolved attempt,
/// so this waits for the end of a newer one, which gets no further holder.
pub(crate) fn reopen_contradicted_attempt(cx: &mut Context, invoice: &mut InvoiceHandle) {
    let is_contradicted = |attempt: &Attempt| {
        attempt.state == AttemptState::Cancelled
            && attempt.own().is_some_and(|own| own.is_contradicted)
    };
    let contradicted = invoice
        .slot
        .attempts()
        .iter()
        .find(|attempt| is_contradicted(attempt));
    let Some(number) = contradicted.map(|attempt| attempt.number) else {
        return;
    };
    if let Some(newer) = invoice.unresolved_attempt().map(|attempt| attempt.number) {
        invoice.change().slot.forbid_further_holders(newer);
        return;
    }
    // The answer must not shorten a wait, or permit a charge that only an operator could start.
    let wait_ms = cx.scalars.now.ms_until(invoice.next_try);
    let wait = match invoice.phase {
        Phase::Ready => (wait_ms > 0).then(|| Some(RetryInMs::nearest(wait_ms))),
        _ => Some(None),
    };
    let changed = invoice.change();
    // The journal lets the invoice return to PAID or CANCELLED after the answer.
    changed.open_journal();
    changed.slot.reopen_contradicted(number, cx.scalars.now);
    *invoice.attempt_extension().wait_after_decline = wait;
    if !matches!(invoice.phase, Phase::Review(_)) {
        put_in_review(cx, invoice, ReviewReason::Unanswered);
    }
}
