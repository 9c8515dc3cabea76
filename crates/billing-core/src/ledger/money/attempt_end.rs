//! Ends an attempt that has not charged, and decides whether and when the next one may begin.

use billing_leases::Proof;
use billing_types::{AuditEvent, RetryInMs};

use super::after_attempt::after_attempt;
use super::status::decide_by_balance;
use crate::ledger::attempt::{NextAttempt, close_invoice};
use crate::ledger::record::{Context, InvoiceHandle, Phase, backoff_ms};

/// Ends the unresolved attempt with `proof` that the customer was not charged. The invoice is
/// then tried again later, or becomes FAILED. If an operator has withdrawn it, it becomes
/// CANCELLED.
///
/// `next` is the gate's schedule. With None, the ledger uses its own back-off. The schedule of
/// a decline that is stored on the attempt overrides both. A customer attempt, or one that was
/// withdrawn without a decline, uses up no retry. If the invoice has entries, the balance
/// decides its status first.
pub(crate) fn end_without_charge(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    proof: Proof,
    next: Option<NextAttempt>,
) {
    let now = cx.scalars.now;
    let config = &cx.config;
    let by_customer = invoice.has_customer_attempt();
    let withdrawn = invoice.has_withdrawn_attempt();
    let declined = invoice
        .attempt_extension()
        .wait_after_decline
        .take()
        .map(|retry_in| NextAttempt {
            retry_in,
            counted: true,
        });
    let next = declined.or(next);
    let retryable = invoice
        .unresolved_attempt()
        .and_then(|attempt| attempt.decline.as_ref())
        .is_none_or(|decline| decline.retryable);
    invoice.change().slot.end(proof);
    let backoff = backoff_ms(
        config.retry_backoff_ms_min,
        config.retry_backoff_ms_max,
        invoice.retries,
    );
    let is_cancelled = withdrawn && !invoice.has_balance();
    let is_outdated = withdrawn && !is_cancelled && declined.is_none();
    let (wait, counted) = match next {
        _ if is_outdated || by_customer => (0, false),
        None => (backoff, true),
        Some(next) => (next.retry_in.map_or(0, RetryInMs::get), next.counted),
    };
    let changed = invoice.change();
    changed.waiting_until = None;
    changed.doubts = 0;
    changed.count_failure(counted);
    changed.next_try = now.plus(wait);
    let give_up = match next {
        _ if by_customer => false,
        None => !retryable || invoice.retries >= config.retries_max,
        Some(next) => next.retry_in.is_none(),
    };
    if invoice.has_balance() {
        decide_by_balance(cx, invoice);
    }
    if is_outdated || invoice.unresolved_attempt().is_some() {
        // The attempt was for an outdated amount and was not declined, so only the balance
        // decides the status. Or nothing is due, and its key awaits a look-up.
    } else if invoice.phase == Phase::Ready && is_cancelled {
        let what = AuditEvent::InvoiceCancelled { reason: None };
        close_invoice(cx, invoice, Phase::Cancelled, what);
    } else if invoice.phase == Phase::Ready && give_up {
        close_invoice(cx, invoice, Phase::Failed, AuditEvent::Failed);
    }
    after_attempt(cx, invoice);
}
