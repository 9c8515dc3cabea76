//! Restarts a declined invoice when its customer has a payment method that it has not tried.

use billing_leases::Proof;

use crate::audit::AuditEvent;
use crate::collection::{TriedMethods, UnpaidCause};
use crate::command::RetryWithNewMethod;
use crate::ids::{Evidence, FencingToken, MethodId, WallTime};
use crate::ledger::record::context::Context;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::{Invoice, Phase};
use crate::limits::{NEW_METHOD_AWAITED_MS, TRIED_METHODS_MAX};
use crate::order::{Order, OrderStage};
use crate::rejection::Rejection;
use crate::reply::Reply;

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
    let tried = invoice.awaits_new_method(cx.wall_latest());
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
    cx.append_audit(what, Some(&invoice.id), FencingToken::NONE, None);
    invoice.status_reply()
}

impl Invoice {
    /// Returns the methods tried so far, if a new one may restart the invoice at the time `wall`.
    ///
    /// None may after money has gone back, after an operator's finding about the last attempt, or in
    /// place of a method that a call has named.
    pub(super) fn awaits_new_method(&self, wall: WallTime) -> Option<&TriedMethods> {
        let tried = self.extension.tried_methods.as_deref()?;
        let is_declined = self
            .extension
            .unpaid
            .is_some_and(|last| last.cause.concerns_method());
        let is_idle = matches!(self.phase, Phase::Ready | Phase::Failed)
            && !self.is_leased()
            && self.unresolved_attempt().is_none();
        let follows_default = |order: &Order| {
            order.is_default && !order.caller_retries && order.stage == OrderStage::Answered
        };
        let awaits = is_declined
            && is_idle
            && tried.declined_at.ms_until(wall) < NEW_METHOD_AWAITED_MS
            && tried.methods.len() < TRIED_METHODS_MAX
            && self.extension.order.as_deref().is_none_or(follows_default)
            && !self.needs_operator_to_restart();
        awaits.then_some(tried)
    }

    /// Whether a dispute, a strike, an operator's "not charged" or its row has left every restart
    /// of the invoice to an operator.
    pub(crate) fn needs_operator_to_restart(&self) -> bool {
        // An outside payment has an attempt number, and no terms.
        let newest = self.slot.attempts().iter().rfind(|own| own.terms.is_some());
        if newest.is_some_and(|attempt| matches!(attempt.proof, Some(Proof::Person { .. }))) {
            return true;
        }
        let account = self.account();
        let row = self.extension.row.as_ref();
        account.has_lost_money()
            || account.is_stopped_by_loss
            || !account.book.open_disputes.is_empty()
            || row.is_some_and(|row| row.closed_by.is_some() || row.closing.is_some())
    }

    /// Notes a method that has not paid. A bank's decline without one ends the wait for a new
    /// method, because its sender does not try any.
    ///
    /// The wait begins again with a bank's decline or with another method, and not when a gate
    /// finds once more that the same method is blocked or removed.
    pub(super) fn note_tried_method(
        &mut self,
        cause: UnpaidCause,
        method: Option<&MethodId>,
        wall: WallTime,
    ) {
        if !cause.concerns_method() {
            return;
        }
        let Some(method) = method else {
            if cause.is_bank_decline() {
                self.extension.tried_methods = None;
            }
            return;
        };
        let tried = self.extension.tried_methods.get_or_insert_with(|| {
            Box::new(TriedMethods {
                methods: Vec::new(),
                declined_at: wall,
            })
        });
        let is_new = !tried.methods.contains(method);
        if is_new && tried.methods.len() < TRIED_METHODS_MAX {
            tried.methods.push(method.clone());
        }
        if is_new || cause.is_bank_decline() {
            tried.declined_at = wall;
        }
    }
}
