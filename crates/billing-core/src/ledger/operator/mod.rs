//! A person's decisions that concern both a worker's invoice and an own one: whether an attempt has
//! charged, and the end of a lease or of a need. Those that are only about money are in `money/`.

use billing_account::{Account, Question};
use billing_leases::{LeaseEnd, Proof};
use billing_types::{
    Addition, AttemptNumber, AttemptState, AuditEvent, Charged, EntryAnswer, EntryDate, FactKind,
    FencingToken, ForceRelease, Origin, Reference, Rejection, Reply, Resolution, ResolveCharge,
    TimeRange, VoidReason, invalid,
};

use crate::ledger::attempt::{
    ReportedAttempt, check_key, close_invoice, review_if_unanswered, waits_for_object,
};
use crate::ledger::collection::{asks_about_version, has_late_return};
use crate::ledger::lease::{end_lease, held_by_other};
use crate::ledger::money::{
    accept_other_customer, accept_payments, after_attempt, append_by_ledger, check_room,
    confirm_early_entry, decide_by_balance, record_outcome, resolve_struck,
};
use crate::ledger::own_charge::{
    answer_entry, check_typed_date, confirm_own_payment, entry_of, give_up_open_sum, replace_date,
    resolve_own_charged, resolve_own_not_charged,
};
use crate::ledger::record::{Context, Invoice, InvoiceHandle, Phase};

/// Applies an operator's finding that an attempt did or did not charge the customer.
///
/// "Charged" records the payment, even if it was struck before. If a worker's invoice has it
/// already, the finding confirms it, which can end its review.
///
/// "Not charged" ends the unresolved attempt. The invoice becomes FAILED, unless its balance or
/// a requested cancellation decides otherwise. Refused while the invoice is leased, or a
/// payment could still appear.
pub(crate) fn resolve_charge(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    resolve: &ResolveCharge,
) -> Result<Reply, Rejection> {
    check_key(cx, &resolve.invoice, &resolve.key)?;
    match &resolve.verdict {
        Resolution::Charged(charged) => resolve_charged(cx, invoice, resolve, charged),
        Resolution::NotCharged => resolve_not_charged(cx, invoice, resolve),
    }
}

/// Resolves a charge with the date that a person has found for its payment.
pub(crate) fn resolve_on(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    resolve: &ResolveCharge,
    date: EntryDate,
) -> Result<Reply, Rejection> {
    check_typed_date(cx, invoice, None, date)?;
    cx.act.at = Some(date.at);
    cx.act.day = date.day;
    resolve_charge(cx, invoice, resolve)?;
    if let Resolution::Charged(charged) = &resolve.verdict {
        let entry = entry_of(invoice, &charged.reference);
        replace_date(cx, invoice, &entry, date, TimeRange::at(date.at));
    }
    invoice.status_reply()
}

/// Records a payment that an operator has found. If a worker's invoice has it already, the operator
/// thereby confirms that it pays the invoice.
fn resolve_charged(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    resolve: &ResolveCharge,
    charged: &Charged,
) -> Result<Reply, Rejection> {
    let id = &charged.reference;
    let number = resolve.key.number;
    // Only the operator says that this payment has succeeded.
    cx.origin = Origin::Operator;
    let asked_about_version = asks_about_version(invoice);
    if resolve_own_charged(cx, invoice, number, charged)? {
        audit_resolved(cx, invoice, resolve, Some(number));
        return invoice.status_reply();
    }
    let account = invoice.account();
    if cx.has(Addition::OnePath) && invoice.has_own_charges() && is_recorded(&account, id) {
        return invoice.status_reply();
    }
    let mut audited = Some(number);
    match (account.book.line(id), account.book.void_of(id)) {
        (_, Some(void)) if void.reason == VoidReason::Struck => {
            resolve_struck(cx, invoice, resolve, charged, void.position)?;
        }
        (Some(line), Some(void)) if void.reason == VoidReason::OtherCustomer => {
            accept_other_customer(cx, invoice, line)?;
            audited = None;
        }
        (_, Some(void)) if void.reason == VoidReason::SecondId => {
            answer_entry(cx, invoice, id, &EntryAnswer::Stands)?;
        }
        (_, Some(_)) => {
            return Err(invalid(
                "reference",
                "that of a payment which has not failed, and was not undone",
            ));
        }
        (None, None) => {
            record_outcome(cx, invoice, ReportedAttempt::resolved(number), charged)?;
        }
        (Some(_), None)
            if matches!(
                account.question_about(id),
                Some(Question::OtherDebt | Question::MaybeSubtracted)
            ) =>
        {
            confirm_early_entry(cx, invoice, &account, id)?;
            audited = None;
        }
        (Some(line), None) if !line.kind().is_money_in() => {
            return Err(invalid("reference", "that of a payment"));
        }
        (Some(line), None) => {
            check_room(invoice)?;
            audit_resolved(cx, invoice, resolve, audited);
            if account.book.has_one_sum {
                if asked_about_version && account.question_about(id).is_none() {
                    // That answer says nothing about the sum, and nor does its repeat.
                    let entry = id.clone();
                    append_by_ledger(cx, invoice, FactKind::Confirmed { entry });
                } else if line.is_received() {
                    confirm_own_payment(cx, invoice, &account, line)?;
                }
                return invoice.status_reply();
            }
            let is_decidable = matches!(invoice.phase, Phase::Review(_))
                && invoice.unresolved_attempt().is_none()
                && invoice.submission.is_some();
            if is_decidable && line.is_received() {
                return accept_payments(cx, invoice, &account, id);
            }
            return invoice.status_reply();
        }
    }
    audit_resolved(cx, invoice, resolve, audited);
    invoice.status_reply()
}

/// Whether the invoice has this payment, even in question, and no person has struck it.
fn is_recorded(account: &Account, id: &Reference) -> bool {
    account.book.line(id).is_some_and(|line| {
        line.kind().is_money_in()
            && line
                .void
                .is_none_or(|void| void.reason == VoidReason::SecondId)
    })
}

/// Ends the unresolved attempt because an operator has found no payment. Refused while the
/// invoice is leased, a request may be in flight, or the provider needs time, because the
/// payment could still appear.
fn resolve_not_charged(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    resolve: &ResolveCharge,
) -> Result<Reply, Rejection> {
    let id = &resolve.invoice;
    let now = cx.scalars.now;
    invoice.check_exists()?;
    let attempt = invoice.attempt_with_key(&resolve.key)?;
    if attempt.own().is_some() {
        return resolve_own_not_charged(cx, invoice, resolve);
    }
    if invoice.is_leased() {
        return Err(held_by_other(cx, invoice));
    }
    if waits_for_object(invoice) {
        return Err(invalid(
            "verdict",
            "`charged`: the customer can still pay, until a worker has cancelled the payment",
        ));
    }
    let in_ms = invoice.may_charge_until().map_or(0, |at| now.ms_until(at));
    if in_ms > 0 {
        return Err(Rejection::TooEarly {
            invoice: id.clone(),
            in_ms,
        });
    }
    let charged = !invoice.charges.is_empty();
    let withdrawn = attempt.state == AttemptState::Withdrawn;
    let number = attempt.number;
    let what = AuditEvent::Resolved {
        verdict: resolve.verdict.clone(),
        evidence: resolve.evidence.clone(),
    };
    cx.append_audit(what, Some(id), FencingToken::NONE, Some(number));
    invoice.change().slot.end(Proof::Person {
        at: now,
        evidence: resolve.evidence.clone(),
    });
    if invoice.has_balance() {
        invoice.change().waiting_until = None;
        decide_by_balance(cx, invoice);
        if invoice.phase == Phase::Ready {
            close_invoice(cx, invoice, Phase::Failed, AuditEvent::Failed);
        }
    } else if charged {
        // Another attempt has a recorded charge. The invoice stays in REVIEW until an operator
        // decides about it.
    } else if withdrawn {
        let what = AuditEvent::InvoiceCancelled { reason: None };
        close_invoice(cx, invoice, Phase::Cancelled, what);
    } else {
        close_invoice(cx, invoice, Phase::Failed, AuditEvent::Failed);
    }
    after_attempt(cx, invoice);
    invoice.status_reply()
}

fn audit_resolved(
    cx: &mut Context,
    invoice: &Invoice,
    resolve: &ResolveCharge,
    number: Option<AttemptNumber>,
) {
    let what = AuditEvent::Resolved {
        verdict: resolve.verdict.clone(),
        evidence: resolve.evidence.clone(),
    };
    cx.append_audit(what, Some(&invoice.id), FencingToken::NONE, number);
}

/// Notes that a person has dealt with the debt whose calls a paid invoice has refused.
pub(crate) fn accept_refused_calls(cx: &mut Context, invoice: &mut InvoiceHandle) {
    if invoice.extension.other_payer_refused.is_some() {
        let extension = &mut invoice.change().extension;
        extension.other_payer_refused = None;
        extension.refused_begins = None;
        cx.audit_decision(&invoice.id, "a person has checked the refused calls");
    }
}

/// Notes that a person has checked the failed refunds. Changes nothing without one.
pub(crate) fn clear_failed_refunds(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
) -> Result<Reply, Rejection> {
    if invoice.extension.failed_refunds.is_some() {
        invoice.change().extension.failed_refunds = None;
        cx.audit_decision(&invoice.id, "a person has checked the failed refund");
    }
    invoice.status_reply()
}

/// Gives up a late return, or the open sum of an own invoice. Changes nothing without either.
pub(crate) fn clear_late_return(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
) -> Result<Reply, Rejection> {
    if invoice.has_one_sum() {
        give_up_open_sum(cx, invoice)?;
    } else if has_late_return(invoice) {
        invoice.change().extension.kept_before_return = None;
        cx.audit_decision(&invoice.id, "a person has given up the returned money");
    }
    invoice.status_reply()
}

/// Ends the invoice's lease, whichever client holds it. An unresolved attempt stays unresolved.
/// The invoice goes to REVIEW if only an operator can resolve it.
pub(crate) fn force_release(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    force: &ForceRelease,
) -> Result<Reply, Rejection> {
    let was_leased = invoice.is_leased();
    if was_leased {
        end_lease(cx, invoice, &LeaseEnd::Forced(force.reason.clone()));
    }
    review_if_unanswered(cx, invoice);
    let status = invoice.status();
    Ok(Reply::ForceReleased { was_leased, status })
}
