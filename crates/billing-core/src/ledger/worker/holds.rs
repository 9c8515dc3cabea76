//! Postpones an invoice, and forgets a lost provider object. Opens no attempt, and ends none
//! without evidence.

use billing_leases::Proof;
use billing_types::{
    AttemptState, AuditEvent, FencingToken, ForgetObject, HoldInvoice, PostponeInvoice, Rejection,
    Reply,
};

use crate::ledger::attempt::{check_not_charged, close_invoice, end_request};
use crate::ledger::lease::{end_lease_by_command, held_by_other};
use crate::ledger::money::{after_attempt, decide_by_balance};
use crate::ledger::record::{Context, InvoiceHandle, Phase};

/// Ends the holder's lease without an attempt, stores the reason, and makes the invoice wait
/// for `retry_in`. Refuses a stale token, and an invoice with an unresolved attempt.
///
/// A charge request that waits for its attempt ends too. If only the application retries, the
/// invoice then becomes FAILED.
pub(crate) fn postpone_invoice(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    postpone: &PostponeInvoice,
) -> Result<Reply, Rejection> {
    let id = &postpone.invoice;
    let now = cx.scalars.now;
    invoice.check_token(postpone.token)?;
    check_not_charged(invoice)?;
    let changed = invoice.change();
    changed.next_try = now.plus(postpone.retry_in.get());
    changed.end_hold();
    changed.notes_mut().reason = Some(postpone.reason.clone());
    let what = AuditEvent::Postponed {
        reason: postpone.reason.clone(),
    };
    cx.append_audit(what, Some(id), postpone.token, None);
    end_lease_by_command(cx, invoice);
    end_request(cx, invoice);
    invoice.status_reply()
}

/// Marks the recorded provider object as cancelled, because an operator has found that it does
/// not exist. Ends the unresolved attempt, if any. The next attempt creates a new object.
///
/// Refused while a request may still succeed, because a wrong API key could hide an existing
/// object. Also refused for another object than the recorded one, for one that was paid, and
/// while the invoice is leased. If the invoice's cancellation has waited for this attempt, the
/// invoice becomes CANCELLED.
pub(crate) fn forget_object(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    forget: &ForgetObject,
) -> Result<Reply, Rejection> {
    let id = &forget.invoice;
    let now = cx.scalars.now;
    let recorded = invoice.object.as_ref();
    let Some(object) = recorded.filter(|recorded| recorded.id == forget.object) else {
        return Err(Rejection::OtherObject {
            invoice: id.clone(),
            presented: forget.object.clone(),
            recorded: recorded.map(|recorded| recorded.id.clone()),
        });
    };
    if object.cancelled {
        return invoice.status_reply();
    }
    if invoice.is_leased() {
        return Err(held_by_other(cx, invoice));
    }
    let is_payable = invoice.has_balance() && invoice.payable_object().is_some();
    if let Some(charge) = invoice.charges.first().filter(|_| !is_payable) {
        return Err(invoice.charge_recorded(&charge.reference));
    }
    let unresolved = invoice.unresolved_attempt();
    let in_ms = invoice.may_charge_until().map_or(0, |at| now.ms_until(at));
    if in_ms > 0 {
        return Err(Rejection::TooEarly {
            invoice: id.clone(),
            in_ms,
        });
    }
    let number = unresolved.map(|attempt| attempt.number);
    let withdrawn = unresolved.is_some_and(|attempt| attempt.state == AttemptState::Withdrawn);
    let changed = invoice.change();
    changed.cancel_object();
    if number.is_some() {
        changed.slot.end(Proof::Person {
            at: now,
            evidence: forget.evidence.clone(),
        });
        changed.end_waits(now);
    }
    let what = AuditEvent::ObjectForgotten {
        object: forget.object.clone(),
        evidence: forget.evidence.clone(),
    };
    cx.append_audit(what, Some(id), FencingToken::NONE, number);
    if invoice.has_balance() {
        decide_by_balance(cx, invoice);
    } else if withdrawn {
        // The payment that was to be cancelled does not exist any more.
        let what = AuditEvent::InvoiceCancelled { reason: None };
        close_invoice(cx, invoice, Phase::Cancelled, what);
    }
    after_attempt(cx, invoice);
    invoice.status_reply()
}

/// Postpones an invoice like `postpone_invoice`, which ends the holder's lease, and stores a typed
/// reason. If the debt is not stated yet, notes which owner and customer it is expected to
/// have.
pub(crate) fn hold_invoice(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    hold: &HoldInvoice,
) -> Result<Reply, Rejection> {
    postpone_invoice(cx, invoice, &hold.postpone)?;
    let changed = invoice.change();
    changed.extension.stop_reason = Some(hold.stop_reason);
    changed.await_debt(&hold.awaited);
    invoice.status_reply()
}
