//! Ends an own attempt that has not charged, and sets the time for the next one. Opens it again if
//! a person has ended it, and a holder's late report shows that it may have charged after all.

use billing_leases::{Attempt, Proof};
use billing_types::limits::{DAY_MS, OWN_DECLINE_WAITS_DAYS};
use billing_types::{
    Addition, AttemptNumber, AttemptState, AuditEvent, Evidence, FencingToken, OwnRetry,
    Resolution, RetryInMs, ReviewReason,
};

use crate::ledger::attempt::{NextAttempt, reopen_invoice};
use crate::ledger::money::{end_without_charge, reopen_contradicted_attempt};
use crate::ledger::record::{Context, Invoice, InvoiceHandle, Phase, backoff_ms};

/// Returns when an attempt may follow a decline, if at all. The ledger's limit on retries also
/// holds for a caller that names its waits, so that a person is told in the end.
pub(super) fn next_after_decline(cx: &Context, invoice: &Invoice, retry: OwnRetry) -> NextAttempt {
    let config = &cx.config;
    let retry_in = match retry {
        _ if invoice.retries + 1 >= config.retries_max => None,
        OwnRetry::Never => None,
        OwnRetry::After(wait) => Some(wait),
        OwnRetry::Schedule => OWN_DECLINE_WAITS_DAYS
            .get(invoice.retries as usize)
            .map(|days| RetryInMs::nearest(days * DAY_MS)),
        OwnRetry::BackOff => Some(RetryInMs::nearest(backoff_ms(
            config.retry_backoff_ms_min,
            config.retry_backoff_ms_max,
            invoice.retries,
        ))),
    };
    NextAttempt {
        retry_in,
        counted: true,
    }
}

/// Ends the unresolved attempt because a person's search has found no payment.
pub(super) fn end_by_person(cx: &mut Context, invoice: &mut InvoiceHandle, evidence: &Evidence) {
    let what = AuditEvent::Resolved {
        verdict: Resolution::NotCharged,
        evidence: evidence.clone(),
    };
    let number = invoice.unresolved_attempt().map(|attempt| attempt.number);
    cx.append_audit(what, Some(&invoice.id), FencingToken::NONE, number);
    let proof = Proof::Person {
        at: cx.scalars.now,
        evidence: evidence.clone(),
    };
    let next = NextAttempt {
        retry_in: Some(RetryInMs::NOW),
        counted: false,
    };
    // The time for which the outcome was unknown is no stall of the next attempt.
    if cx.has(Addition::OnePath) {
        invoice.change().extension.unpaid = None;
    }
    end_own_attempt(cx, invoice, proof, next);
}

/// Ends the unresolved attempt without a charge, and the review that has only asked for its
/// outcome.
pub(super) fn end_own_attempt(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    proof: Proof,
    next: NextAttempt,
) {
    if invoice.phase == Phase::Review(ReviewReason::Unanswered) {
        reopen_invoice(cx, invoice);
    }
    if invoice
        .unresolved_attempt()
        .is_some_and(|attempt| attempt.decline.is_some())
    {
        invoice.change().forget_lost_attempts();
    }
    end_without_charge(cx, invoice, proof, Some(next));
    await_next_call(cx, invoice);
}

/// Lets the application's time for its next call count from the end of the invoice's wait.
pub(super) fn await_next_call(cx: &Context, invoice: &mut InvoiceHandle) {
    if !invoice.is_settled() {
        let wait_ms = cx.scalars.now.ms_until(invoice.chargeable_from());
        invoice.change().extension.called_at = Some(cx.wall_earliest().plus(wait_ms));
    }
}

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
