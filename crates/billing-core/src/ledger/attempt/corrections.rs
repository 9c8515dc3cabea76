//! The commands with which workers and operators intervene: postpone an invoice, retry it now, and
//! forget a lost provider object. Also what a withdrawal or a strike does to the attempts.
//! None opens an attempt that can charge, or ends one without evidence.

use billing_leases::Proof;

use super::invoices::{check_not_charged, close_invoice};
use crate::audit::AuditEvent;
use crate::command::{ForgetObject, PostponeInvoice, RequeueInvoice, RetryInvoice};
use crate::ids::{AttemptNumber, Evidence, FencingToken, Reference};
use crate::ledger::lease::holders::{end_lease_by_command, held_by_other, review_if_unanswered};
use crate::ledger::legacy::either::decide_by_balance;
use crate::ledger::money::decisions::requeue_invoice;
use crate::ledger::orders::requests::{after_attempt, end_request};
use crate::ledger::record::context::Context;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::{Invoice, Phase};
use crate::limits::STRUCK_KEPT_MAX;
use crate::order::BeforeCustomer;
use crate::rejection::Rejection;
use crate::reply::{AttemptState, Reply};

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

/// Ends the wait before the invoice's next attempt, unless the invoice is leased. Requeues a
/// FAILED invoice, unless `only_waiting` is set. Refuses a PAID, CANCELLED or REVIEW invoice,
/// and one with a pending own payment.
///
/// The wait for the provider or for a customer attempt ends too, but `only_waiting` leaves a
/// customer attempt alone. The invoice goes to REVIEW if only an operator can then resolve its
/// attempt.
pub(crate) fn retry_invoice(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    retry: &RetryInvoice,
) -> Result<Reply, Rejection> {
    let id = &retry.invoice;
    let now = cx.scalars.now;
    if !retry.only_waiting {
        invoice.check_nothing_pending()?;
    }
    match invoice.phase {
        Phase::Ready => {}
        Phase::Failed if retry.only_waiting => return invoice.status_reply(),
        Phase::Failed => {
            return requeue_invoice(
                cx,
                invoice,
                &RequeueInvoice {
                    invoice: id.clone(),
                    reason: retry.reason.clone(),
                },
            );
        }
        Phase::Paid | Phase::Review(_) | Phase::Cancelled => {
            check_not_charged(invoice)?;
            return Err(Rejection::WrongStatus {
                invoice: id.clone(),
                status: invoice.status(),
                wanted: "PENDING, IN_DOUBT, WAITING or FAILED".into(),
            });
        }
    }
    if invoice.has_customer_attempt() && retry.only_waiting {
        return invoice.status_reply(); // A new payer must not end the customer's payment.
    }
    if invoice.extension.before_customer.is_some() {
        // The retry follows once a worker has cancelled the customer's payment.
        invoice.change().extension.before_customer = Some(BeforeCustomer {
            was_failed: false,
            next_try: now,
        });
    }
    // Only an operator ends the hour after an undo.
    let ends_grace = !retry.only_waiting && invoice.extension.grace_until > Some(now);
    if ends_grace {
        invoice.change().extension.grace_until = None;
    }
    let waits = invoice.next_try > now || invoice.waiting_until.is_some() || ends_grace;
    if waits && !invoice.is_leased() {
        let changed = invoice.change();
        changed.next_try = now;
        changed.waiting_until = None;
        changed.end_hold();
        let what = AuditEvent::RetriedNow {
            reason: retry.reason.clone(),
        };
        cx.append_audit(what, Some(id), FencingToken::NONE, None);
        review_if_unanswered(cx, invoice);
    }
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
        return Err(Rejection::ChargeRecorded {
            invoice: id.clone(),
            reference: charge.reference.clone(),
        });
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

impl Invoice {
    /// Whether a cancellation needs a withdrawn attempt, because the provider object of an ended
    /// attempt can still be paid, as in the customer's browser. Refuses if the numbers are used up.
    pub(crate) fn needs_withdrawal(&self) -> Result<bool, Rejection> {
        let is_needed = self.unresolved_attempt().is_none()
            && self.last_terms().is_some()
            && matches!(self.phase, Phase::Ready | Phase::Failed)
            && self.charges.is_empty()
            && self.uncancelled_object().is_some();
        if is_needed {
            self.next_number()?;
        }
        Ok(is_needed)
    }

    /// Returns the number of the invoice's next attempt. Refuses if the numbers are used up.
    pub(crate) fn next_number(&self) -> Result<AttemptNumber, Rejection> {
        self.slot.next_number(&self.id)
    }

    /// Voids a recorded payment, and marks the attempt and the provider object that made it as
    /// cancelled. Returns the attempt's number, or None if there is no such payment. Remembers the
    /// reference as struck. The caller updates the entries of the balance and the status.
    pub(crate) fn strike(
        &mut self,
        reference: &Reference,
        evidence: &Evidence,
    ) -> Option<AttemptNumber> {
        let number = self
            .charges
            .iter()
            .find(|charge| charge.reference == *reference)?
            .number;
        self.strike_from_own_attempt(reference, evidence);
        self.charges.retain(|charge| charge.reference != *reference);
        let made_another = self.charges.iter().any(|charge| charge.number == number);
        if !made_another {
            self.slot.strike(number, reference, evidence);
        }
        if let Some(object) = &mut self.object
            && object.id.as_str() == reference.as_str()
        {
            object.cancelled = true;
        }
        let struck = &mut self.notes_mut().struck;
        struck.push(reference.clone());
        if struck.len() > STRUCK_KEPT_MAX {
            struck.remove(0);
        }
        Some(number)
    }
}
