//! Stores, closes and reopens invoices, and puts them into REVIEW. Never opens or ends an attempt.
//!
//! An invoice's *phase* is its status without regard to leases and attempts: see [`Phase`].

use billing_types::{
    Addition, AuditEvent, Rejection, Reply, ReviewReason, SubmitInvoice, WallTime,
};

use super::payments::close_object;
use crate::ledger::lease::end_lease_by_command;
use crate::ledger::record::{Context, Invoice, InvoiceHandle, Phase, Submission};

/// Stores the invoice's customer, amount, currency, due date and priority, for the first time
/// or as a correction. The caller must have checked that the change is allowed. Audits it, and
/// replies `Submitted` or `Corrected`.
///
/// Without a due date, a new invoice is due now, and a known one keeps its date. A FAILED id
/// without a payment becomes PENDING at its first submission.
pub(crate) fn store_submission(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    submit: &SubmitInvoice,
) -> Reply {
    let changed = invoice.change();
    let known = changed
        .submission
        .as_ref()
        .map(|submission| (submission.due_at, submission.sequence));
    if known.is_none() {
        cx.scalars.sequence_last += 1;
        // The time for which workers have left the invoice alone counts from here.
        if cx.has(Addition::Collection) {
            changed.next_try = changed.next_try.max(cx.scalars.now);
        }
    }
    let (due_at, sequence) = known.unwrap_or((cx.wall_earliest(), cx.scalars.sequence_last));
    let customer = submit.customer.clone();
    let amount = submit.amount;
    let currency = submit.currency;
    changed.submission = Some(Submission {
        customer: customer.clone(),
        amount,
        currency,
        due_at: submit.due_at.unwrap_or(due_at),
        priority: submit.priority,
        sequence,
    });
    // A charge may have been reported for the id. The invoice stays in REVIEW while that charge
    // counts.
    if known.is_none() && changed.phase == Phase::Failed && changed.charges.is_empty() {
        changed.phase = Phase::Ready;
    }
    let what = match known {
        Some(_) => AuditEvent::Corrected {
            customer,
            amount,
            currency,
        },
        None => AuditEvent::Submitted {
            customer,
            amount,
            currency,
        },
    };
    cx.audit_invoice(&submit.invoice, what);
    known.map_or(Reply::Submitted { unchanged: false }, |_| Reply::Corrected)
}

/// Refuses a submission whose amount, currency, customer or due date differs from the recorded one,
/// and names the first such field. With `due_at` None, any due date is accepted.
pub(crate) fn check_same_bill(
    known: &Submission,
    submit: &SubmitInvoice,
    due_at: Option<&WallTime>,
) -> Result<(), Rejection> {
    let (field, recorded, presented): (&'static str, &dyn ToString, &dyn ToString) =
        if known.amount != submit.amount {
            ("amount_minor", &known.amount, &submit.amount)
        } else if known.currency != submit.currency {
            ("currency", &known.currency, &submit.currency)
        } else if known.customer != submit.customer {
            ("customer_id", &known.customer, &submit.customer)
        } else if let Some(due_at) = due_at.filter(|due_at| **due_at != known.due_at) {
            ("due_at", &known.due_at.0, &due_at.0)
        } else {
            return Ok(());
        };
    Err(Rejection::SubmittedOtherwise {
        invoice: submit.invoice.clone(),
        field: field.into(),
        recorded: recorded.to_string().into(),
        presented: presented.to_string().into(),
    })
}

/// Sets the invoice's phase, writes `what` to the audit log, and ends the lease and the wait
/// for the provider. Despite the name, the phase may be `Ready`, which reopens the invoice. For
/// PAID and CANCELLED, also asks the workers to cancel a provider object that can still be
/// paid.
pub(crate) fn close_invoice(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    phase: Phase,
    what: AuditEvent,
) {
    let changed = invoice.change();
    changed.set_phase(phase);
    changed.waiting_until = None;
    if phase == Phase::Paid
        && let Some(notes) = &mut changed.notes
    {
        notes.reason = None; // It said why the invoice was not paid.
    }
    if matches!(phase, Phase::Paid | Phase::Cancelled) {
        close_object(cx, invoice);
    }
    cx.audit_invoice(&invoice.id, what);
    end_lease_by_command(cx, invoice);
}

/// Makes the invoice open again, and ends its lease.
pub(crate) fn reopen_invoice(cx: &mut Context, invoice: &mut InvoiceHandle) {
    close_invoice(
        cx,
        invoice,
        Phase::Ready,
        AuditEvent::Requeued { reason: None },
    );
}

/// Moves the invoice to REVIEW and ends its lease. Unless the reason is an unanswered attempt,
/// also asks the workers to cancel the provider object.
pub(crate) fn put_in_review(cx: &mut Context, invoice: &mut InvoiceHandle, reason: ReviewReason) {
    let changed = invoice.change();
    changed.set_phase(Phase::Review(reason));
    changed.waiting_until = None;
    if reason != ReviewReason::Unanswered {
        close_object(cx, invoice);
    }
    let what = AuditEvent::PutInReview { reason };
    cx.audit_invoice(&invoice.id, what);
    end_lease_by_command(cx, invoice);
}

/// Moves a free invoice to REVIEW if only an operator can resolve its attempt: the attempt has
/// no answer, it cannot charge any more, and the provider offers no look-up.
pub(crate) fn review_if_unanswered(cx: &mut Context, invoice: &mut InvoiceHandle) {
    let now = cx.scalars.now;
    let free = invoice.phase == Phase::Ready && !invoice.is_leased();
    if free && invoice.review_at().is_some_and(|at| at <= now) {
        put_in_review(cx, invoice, ReviewReason::Unanswered);
    }
}

/// Refuses a command if an attempt is unresolved, the invoice is PAID, or an operator must
/// still decide about a payment.
pub(crate) fn check_not_charged(invoice: &Invoice) -> Result<(), Rejection> {
    let id = || invoice.id.clone();
    if let Some(attempt) = invoice.unresolved_attempt() {
        return Err(Rejection::AttemptOpen {
            invoice: id(),
            number: attempt.number,
        });
    }
    if let Some((_, payment)) = invoice.share_question() {
        return Err(invoice.charge_recorded(payment));
    }
    match (invoice.charges.first(), invoice.phase) {
        (Some(charge), Phase::Paid) => Err(Rejection::AlreadyPaid {
            invoice: id(),
            reference: charge.reference.clone(),
        }),
        // Other money has paid its row.
        (None, Phase::Paid) => Err(invoice.wrong_status("unpaid")),
        (Some(_), Phase::Review(ReviewReason::LostChange)) => Ok(()),
        (Some(charge), Phase::Review(_)) => Err(invoice.charge_recorded(&charge.reference)),
        (Some(_), Phase::Ready | Phase::Failed | Phase::Cancelled) | (None, _) => Ok(()),
    }
}
