//! What follows once an invoice has no unresolved attempt, or another amount is due: for its charge
//! request, its declines and its earlier attempts.

use billing_leases::{Attempt, Proof};
use billing_types::order::{Order, OrderStage};
use billing_types::{AttemptState, AuditEvent, Owner, RetryInMs, ReviewReason, UnpaidCause, rule};

use super::journal::open_journal;
use crate::ledger::attempt::{close_invoice, decline_cause, put_in_review, reopen_invoice};
use crate::ledger::record::{Context, Invoice, InvoiceHandle, Phase};

/// Updates the charge request and the status once no attempt is unresolved. Every rule that can
/// end an attempt and leave the invoice open must call it.
///
/// After a customer attempt, the invoice returns to its earlier state. An application that
/// retries by itself expects no later charge, so its invoice becomes FAILED.
pub(crate) fn after_attempt(cx: &mut Context, invoice: &mut InvoiceHandle) {
    if invoice.unresolved_attempt().is_some() {
        return;
    }
    let mut fails = false;
    if let Some(before) = invoice.extension.before_customer {
        let changed = invoice.change();
        changed.extension.before_customer = None;
        changed.next_try = before.next_try;
        fails = before.was_failed && rule!(EarlierStateReturnsAfterCustomer);
    }
    let is_begun =
        |order: &Order| matches!(order.stage, OrderStage::Charging | OrderStage::Retrying);
    if invoice.extension.order.as_deref().is_some_and(is_begun) {
        fails |= invoice.change().answer_order();
    }
    if fails && invoice.phase == Phase::Ready {
        close_invoice(cx, invoice, Phase::Failed, AuditEvent::Failed);
    }
    stop_after_return(cx, invoice);
    reopen_contradicted_attempt(cx, invoice);
}

/// Makes an open invoice FAILED if a bank has returned money since its last retry. The balance
/// does that only for an invoice that was closed at the time of the return.
fn stop_after_return(cx: &mut Context, invoice: &mut InvoiceHandle) {
    if invoice.awaits_retry() && invoice.phase == Phase::Ready {
        close_invoice(cx, invoice, Phase::Failed, AuditEvent::Failed);
    }
}

/// Asks for the outcome of a contradicted attempt. An invoice has only one unresolved attempt,
/// so this waits for the end of a newer one, which gets no further holder.
pub(crate) fn reopen_contradicted_attempt(cx: &mut Context, invoice: &mut InvoiceHandle) {
    let is_contradicted = |attempt: &Attempt| {
        attempt.state == AttemptState::Cancelled
            && attempt.own().is_some_and(|own| own.is_contradicted)
    };
    let contradicted = invoice.attempts().find(|attempt| is_contradicted(attempt));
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
    open_journal(changed);
    changed.slot.reopen_contradicted(number, cx.scalars.now);
    *invoice.attempt_extension().wait_after_decline = wait;
    if !matches!(invoice.phase, Phase::Review(_)) {
        put_in_review(cx, invoice, ReviewReason::Unanswered);
    }
}

/// Forgets the declines that another amount due makes obsolete, and requeues an invoice that
/// failed because its amount was refused. An application asks for its next attempt by itself.
///
/// If the provider has refused 0.30 as too small, the same card may pay 30.00. A card that
/// lacked 80 may pay 40 at once. A stolen card and a returned debit stay refused.
pub(crate) fn forget_amount_refusals(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    is_lower: bool,
) {
    let changed = invoice.change();
    let attempts = changed.slot.attempts();
    if let Some(order) = &mut changed.extension.order {
        order.declines.retain(|decline| {
            let attempt = attempts.iter().find(|own| own.number == decline.attempt);
            match attempt.and_then(decline_cause) {
                Some(UnpaidCause::AmountRefused) => false,
                Some(UnpaidCause::LackOfFunds) => !(is_lower && decline.retry_at.is_some()),
                _ => true,
            }
        });
    }
    // An outside payment has an attempt number, and no terms.
    let newest = attempts.iter().rfind(|attempt| attempt.terms.is_some());
    if newest.and_then(decline_cause) == Some(UnpaidCause::AmountRefused)
        && changed.phase == Phase::Failed
        && changed.owner() != Some(Owner::Api)
        && !needs_operator_to_restart(changed)
    {
        reopen_invoice(cx, invoice);
    }
}

/// Whether a dispute, a strike, an operator's "not charged" or its row has left every restart
/// of the invoice to an operator.
pub(crate) fn needs_operator_to_restart(invoice: &Invoice) -> bool {
    // An outside payment has an attempt number, and no terms.
    let newest = invoice.attempts().rfind(|own| own.terms.is_some());
    if newest.is_some_and(|attempt| matches!(attempt.proof, Some(Proof::Person { .. }))) {
        return true;
    }
    let account = invoice.account();
    let row = invoice.extension.row.as_ref();
    account.has_lost_money()
        || account.is_stopped_by_loss
        || !account.book.open_disputes.is_empty()
        || row.is_some_and(|row| row.closed_by.is_some() || row.closing.is_some())
}
