//! Records a decline of the unresolved attempt, or withdraws the attempt or its charge request.

use billing_leases::{Decline, Proof};
use billing_types::{AttemptState, AuditEvent, FencingToken, Finality, RetryInMs};

use super::invoices::close_invoice;
use crate::ledger::record::{Context, Invoice, InvoiceHandle, Phase};

/// The gate's schedule for the attempt that follows a decline.
#[derive(Clone, Copy)]
pub(crate) struct NextAttempt {
    /// The wait before the next attempt. None: there is no further attempt.
    pub retry_in: Option<RetryInMs>,
    /// Whether the ended attempt counts as one of the scheduled attempts.
    pub counted: bool,
}

/// Stores a decline on the unresolved attempt, and returns the proof if the decline is final.
/// Nothing is stored while the customer can still pay.
pub(crate) fn record_decline(
    invoice: &mut InvoiceHandle,
    token: FencingToken,
    finality: Finality,
    decline: Option<Decline>,
) -> Option<Proof> {
    if waits_for_object(invoice) {
        return None;
    }
    let object = invoice.uncancelled_object().map(|object| object.id.clone());
    invoice
        .change()
        .slot
        .decline(token, finality, decline, object)
}

/// Stores the wait after a decline. It also holds if a look-up ends the attempt, or its amount
/// has changed. No later decline shortens it.
pub(crate) fn keep_wait(wait: &mut Option<Option<RetryInMs>>, retry_in: Option<RetryInMs>) {
    let both = wait.unwrap_or(retry_in).zip(retry_in);
    *wait = Some(both.map(|(earlier, new)| earlier.max(new)));
}

/// Whether the customer can still pay in the unresolved attempt. Only a payment or the cancellation
/// of its provider object then ends the attempt.
pub(crate) fn waits_for_object(invoice: &Invoice) -> bool {
    invoice.has_customer_attempt() && invoice.payable_object().is_some()
}

pub(crate) fn withdraw_outdated(cx: &mut Context, invoice: &mut InvoiceHandle) {
    let Some(attempt) = invoice
        .unresolved_attempt()
        .filter(|attempt| attempt.state == AttemptState::Open)
    else {
        return;
    };
    let number = Some(attempt.number);
    invoice.change().slot.withdraw();
    invoice.change().end_waits(cx.scalars.now);
    let id = Some(&invoice.id);
    cx.append_audit(AuditEvent::AttemptOutdated, id, FencingToken::NONE, number);
}

/// Ends a charge request whose attempt has not begun. The invoice becomes FAILED if only its
/// application retries.
pub(crate) fn end_request(cx: &mut Context, invoice: &mut InvoiceHandle) {
    if invoice.is_requested() && invoice.change().answer_order() {
        close_invoice(cx, invoice, Phase::Failed, AuditEvent::Failed);
    }
}
