//! Restarts a declined invoice when its customer has a payment method that it has not tried.

use billing_types::limits::{NEW_METHOD_AWAITED_MS, TRIED_METHODS_MAX};
use billing_types::order::{Order, OrderStage};
use billing_types::{
    AuditEvent, Evidence, Rejection, Reply, RetryWithNewMethod, TriedMethods, WallTime,
};

use crate::ledger::money::needs_operator_to_restart;
use crate::ledger::record::{Context, Invoice, InvoiceHandle, Phase};

/// Makes the invoice due with its whole schedule, if it awaits a new method and has not tried
/// this one. Replies with its status in any case.
///
/// For example, an expired card has left 80 FAILED, and the customer saves another card a week
/// later.
pub(crate) fn retry_with_new_method(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    retry: &RetryWithNewMethod,
) -> Result<Reply, Rejection> {
    let tried = awaits_new_method(invoice, cx.wall_latest());
    if tried.is_none_or(|tried| tried.methods.contains(&retry.method)) {
        return invoice.status_reply();
    }
    let reason = Evidence::new("the customer has another payment method").ok();
    let what = if invoice.phase == Phase::Failed {
        AuditEvent::Requeued { reason }
    } else {
        AuditEvent::RetriedNow { reason }
    };
    let changed = invoice.change();
    changed.set_phase(Phase::Ready);
    changed.retries = 0;
    changed.next_try = cx.scalars.now;
    changed.extension.early_attempts = None;
    changed.extension.unpaid = None;
    if let Some(tried) = &mut changed.extension.tried_methods {
        tried.methods.push(retry.method.clone());
    }
    cx.audit_invoice(&invoice.id, what);
    invoice.status_reply()
}

/// Returns the methods tried so far, if a new one may restart the invoice at the time `wall`.
///
/// None may after money has gone back, after an operator's finding about the last attempt, or in
/// place of a method that a call has named.
pub(crate) fn awaits_new_method(invoice: &Invoice, wall: WallTime) -> Option<&TriedMethods> {
    let tried = invoice.extension.tried_methods.as_deref()?;
    let is_declined = invoice
        .extension
        .unpaid
        .is_some_and(|last| last.cause.concerns_method());
    let is_idle = matches!(invoice.phase, Phase::Ready | Phase::Failed)
        && !invoice.is_leased()
        && invoice.unresolved_attempt().is_none();
    let follows_default = |order: &Order| {
        order.is_default && !order.caller_retries && order.stage == OrderStage::Answered
    };
    let awaits = is_declined
        && is_idle
        && tried.declined_at.ms_until(wall) < NEW_METHOD_AWAITED_MS
        && tried.methods.len() < TRIED_METHODS_MAX
        && invoice
            .extension
            .order
            .as_deref()
            .is_none_or(follows_default)
        && !needs_operator_to_restart(invoice);
    awaits.then_some(tried)
}
