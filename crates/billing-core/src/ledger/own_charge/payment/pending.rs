//! Records that an own payment is pending or has failed, and ends the attempt of a failed one.

use billing_leases::{Attempt, Decline, Proof};
use billing_types::limits::{DEBIT_REPEATS_MAX, OTHER_PAYMENT_AWAITED_MS, TRACKED_PAYMENTS_MAX};
use billing_types::own_payment::Pending;
use billing_types::{
    Addition, AuditEvent, Currency, Detail, Doubt, FencingToken, Finality, OwnRetry,
    PaymentFailure, Reference, Rejection, Unpaid, UnpaidCause, rule,
};

use super::questions::question_payment;
use super::tracked::{
    Order, Report, Source, attempt_of, entry_of, holds_entry, is_unresolved, track_payment,
};
use crate::ledger::attempt::{NextAttempt, close_invoice, keep_wait, record_decline};
use crate::ledger::own_charge::additions::failed_payment_article;
use crate::ledger::own_charge::no_charge::{await_next_call, end_own_attempt, next_after_decline};
use crate::ledger::own_charge::state::{give_to_application, is_key_honoured};
use crate::ledger::record::{Context, Invoice, InvoiceHandle, Phase};

/// Records that a payment is pending from now on. `after_end` is set if the payment has ended
/// before, and says where the report stands against that end.
pub(super) fn start_pending(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    report: Report<'_>,
    expected_in_ms: Option<u64>,
    after_end: Option<Order>,
) -> Result<(), Rejection> {
    let wall = cx.wall_earliest();
    let expected_at = expected_in_ms.map(|ms| wall.plus(ms));
    let is_again = after_end.is_some();
    let payment = track_payment(invoice.change(), report.payment)?;
    payment.attempt = report.attempt.or(payment.attempt);
    payment.date_new_status(report.at);
    payment.pending = Some(Pending {
        since: wall,
        heard_at: (is_again || report.source == Source::News).then_some(cx.scalars.now),
        in_flight_ms: 0,
        expected_at,
        is_again,
        is_unclear: report.is_foreign || after_end == Some(Order::Unclear),
    });
    give_to_application(invoice);
    if is_unresolved(invoice, report.attempt) {
        invoice.change().extension.unpaid = None;
    } else if let Some(number) = report.attempt {
        // A request that was reported as not sent has arrived, so its key is not kept.
        invoice.change().slot.forbid_further_holders(number);
    }
    let expected_by = expected_at.unwrap_or(wall.plus(OTHER_PAYMENT_AWAITED_MS));
    let what = AuditEvent::Pending { expected_by };
    cx.append_audit(what, Some(&invoice.id), FencingToken::NONE, report.attempt);
    Ok(())
}

/// Keeps the currency of a pending payment for its success, unless it is that of the invoice. A full
/// list forgets its oldest payment.
pub(crate) fn note_pending_currency(
    invoice: &mut InvoiceHandle,
    id: &Reference,
    currency: Currency,
) {
    if invoice.currency() == Some(currency) || pending_currency(invoice, id).is_some() {
        return;
    }
    let all = invoice
        .change()
        .extension
        .pending_currencies
        .get_or_insert_default();
    if all.len() >= TRACKED_PAYMENTS_MAX {
        all.remove(0);
    }
    all.push((id.clone(), currency));
}

pub(super) fn pending_currency(invoice: &Invoice, id: &Reference) -> Option<Currency> {
    let mut all = invoice.extension.pending_currencies.iter().flatten();
    all.find(|(payment, _)| payment == id)
        .map(|(_, currency)| *currency)
}

/// Takes a further "pending" of a pending payment. That of a look-up or a person makes an
/// unclear payment clear.
pub(super) fn confirm_pending(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    report: Report<'_>,
    expected_in_ms: Option<u64>,
    order: Order,
) -> Result<(), Rejection> {
    let expected_at = expected_in_ms.map(|ms| cx.wall_earliest().plus(ms));
    let payment = track_payment(invoice.change(), report.payment)?;
    payment.attempt = report.attempt.or(payment.attempt);
    let Some(pending) = &mut payment.pending else {
        return Ok(());
    };
    pending.expected_at = pending.expected_at.or(expected_at);
    if pending.is_unclear && order == Order::Later && report.source != Source::News {
        pending.is_unclear = false;
        // The stored date may be that of the first presentation. A late webhook with the first
        // failure would then seem newer, and would end the running debit.
        let is_outdated = pending.is_again && rule!(ConfirmedDebitHasNoDate);
        payment.dated.take_if(|_| is_outdated);
    }
    if report.source == Source::News && (report.at.is_none() || report.at > payment.dated) {
        pending.heard_at = Some(cx.scalars.now);
    }
    if !pending.is_again || payment.dated.is_some() {
        payment.dated = payment.dated.max(report.at);
    }
    Ok(())
}

/// Takes a "pending" that the payment's failure has overtaken. The result is that of the other
/// order: the failure is the decline of the attempt.
pub(super) fn record_late_pending(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    report: Report<'_>,
) -> Result<(), Rejection> {
    let known = invoice.tracked(report.payment);
    if let Some(failure) = known.and_then(|payment| payment.failure.clone())
        && is_unresolved(invoice, report.attempt)
        && matches!(report.source, Source::Holder | Source::News)
    {
        track_payment(invoice.change(), report.payment)?.attempt = report.attempt;
        decline_attempt(cx, invoice, report.payment, &failure);
    }
    Ok(())
}

/// Ends a pending payment as failed, which is a decline.
pub(super) fn end_pending_as_failed(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    report: Report<'_>,
    failure: &PaymentFailure,
) -> Result<(), Rejection> {
    let id = report.payment;
    let payment = track_payment(invoice.change(), id)?;
    let pending = payment.pending.take();
    payment.attempt = report.attempt.or(payment.attempt);
    payment.failure = Some(failure.clone());
    payment.date_new_status(report.at);
    if is_unresolved(invoice, report.attempt) {
        decline_attempt(cx, invoice, id, failure);
    } else if pending.is_some_and(|pending| is_new_decline(invoice, &report, &pending, failure)) {
        decline_without_attempt(cx, invoice, id, failure);
    }
    let entry = entry_of(invoice, id);
    if holds_entry(invoice, &entry) && rule!(FailureOfPaidIsQuestion) {
        question_payment(cx, invoice, entry, Doubt::AlsoFailed);
    }
    Ok(())
}

/// Remembers the failure of a payment that is not pending, for a "pending" that it has
/// overtaken. It is a question if the ledger has money of that payment, or of its attempt: a
/// provider may have two ids for one payment.
pub(super) fn remember_failure(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    report: Report<'_>,
    failure: &PaymentFailure,
    order: Order,
) -> Result<(), Rejection> {
    let id = report.payment;
    let payment = track_payment(invoice.change(), id)?;
    let is_first = payment.failure.is_none();
    payment.attempt = report.attempt.or(payment.attempt);
    if is_first {
        payment.failure = Some(failure.clone());
        payment.date_new_status(report.at);
    } else {
        payment.dated = payment.dated.max(report.at);
    }
    keep_final_failure(cx, invoice, report, failure);
    let of_attempt = report
        .attempt
        .filter(|_| is_first)
        .and_then(|number| invoice.payment_of_attempt(number).cloned());
    let entry = Some(entry_of(invoice, id)).filter(|entry| holds_entry(invoice, entry));
    if entry.is_some() && order == Order::Earlier {
        let payment = track_payment(invoice.change(), id)?;
        payment.assume_pending(cx.scalars.now, cx.wall_earliest());
    }
    if let Some(entry) = entry.or(of_attempt)
        && rule!(FailureOfPaidIsQuestion)
    {
        question_payment(cx, invoice, entry, Doubt::AlsoFailed);
    }
    Ok(())
}

/// Lets a failure that forbids further attempts hold for the unresolved attempt, although it does
/// not end that attempt. When the attempt ends, that is a final decline.
pub(crate) fn keep_final_failure(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    report: Report<'_>,
    failure: &PaymentFailure,
) {
    let is_final = failure.retry == OwnRetry::Never && rule!(NeverIsKept);
    let attempt = invoice.unresolved_attempt();
    let is_kept = attempt.is_some_and(|open| open.extension.wait_after_decline == Some(None));
    if !cx.has(Addition::LaterNews)
        || !is_final
        || is_kept
        || !is_unresolved(invoice, report.attempt)
    {
        return;
    }
    // A holder that still runs must be able to end the attempt with its own decline.
    if !invoice.is_leased() {
        let decline = Decline {
            code: failure.code.clone(),
            retryable: false,
        };
        record_decline(invoice, FencingToken::NONE, Finality::None, Some(decline));
    }
    let extension = invoice.attempt_extension();
    keep_wait(extension.wait_after_decline, None);
    *extension.cause = Some(UnpaidCause::Declined);
    let next = NextAttempt {
        retry_in: None,
        counted: true,
    };
    note_failure(cx, invoice, report.payment, failure, next, false);
}

/// Makes the failure of a pending payment the decline of the unresolved attempt, and ends the
/// attempt if no other request with its key can charge.
fn decline_attempt(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    payment: &Reference,
    failure: &PaymentFailure,
) {
    let next = next_after_failure(cx, invoice, payment, failure);
    let decline = Decline {
        code: failure.code.clone(),
        retryable: next.retry_in.is_some(),
    };
    record_decline(invoice, FencingToken::NONE, Finality::None, Some(decline));
    let extension = invoice.attempt_extension();
    keep_wait(extension.wait_after_decline, next.retry_in);
    *extension.cause = Some(UnpaidCause::Declined);
    let is_final = invoice
        .unresolved_attempt()
        .is_some_and(|attempt| is_only_payment(cx, attempt))
        && invoice.awaited_payment().is_none();
    note_failure(cx, invoice, payment, failure, next, is_final);
    if is_final {
        let payment = payment.clone();
        let proof = Proof::PaymentFailed { payment };
        end_own_attempt(cx, invoice, proof, next);
    }
}

/// Counts the failure of a pending payment, and returns when an attempt may follow, if at all. Banks
/// allow only two repeats of a debit. A payment that the customer has begun at the checkout is no
/// attempt, and so uses up none.
fn next_after_failure(
    cx: &Context,
    invoice: &mut InvoiceHandle,
    payment: &Reference,
    failure: &PaymentFailure,
) -> NextAttempt {
    let mut next = next_after_decline(cx, invoice, failure.retry);
    if !cx.has(Addition::DueInvoices) {
        return next;
    }
    if attempt_of(invoice, payment).is_none() {
        if let OwnRetry::After(wait) = failure.retry {
            next.retry_in = Some(wait);
        }
        next.counted = false;
        return next;
    }
    let failed = invoice.change().extension.failed_debits.get_or_insert(0);
    *failed += 1;
    if *failed as usize > DEBIT_REPEATS_MAX {
        next.retry_in = None;
    }
    next
}

/// Whether no request of the attempt can have made, or still make, a second payment.
fn is_only_payment(cx: &Context, attempt: &Attempt) -> bool {
    !attempt.has_had_other_holders()
        || is_key_honoured(cx, attempt)
        || attempt.has_ended_within_key_life()
        || !rule!(FailureWaitsForOtherHolders)
}

/// Counts the failure of a payment that no unresolved attempt has made, such as one that was
/// presented again.
fn decline_without_attempt(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    payment: &Reference,
    failure: &PaymentFailure,
) {
    let next = next_after_failure(cx, invoice, payment, failure);
    note_failure(cx, invoice, payment, failure, next, true);
    invoice.change().count_failure(next.counted);
    match next.retry_in {
        Some(wait) => {
            let changed = invoice.change();
            changed.next_try = changed.next_try.max(cx.scalars.now.plus(wait.get()));
            await_next_call(cx, invoice);
        }
        None => close_invoice(cx, invoice, Phase::Failed, AuditEvent::Failed),
    }
}

/// Stores and audits why the invoice is unpaid.
fn note_failure(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    payment: &Reference,
    failure: &PaymentFailure,
    next: NextAttempt,
    proven: bool,
) {
    let which = failed_payment_article(cx);
    let reason = Detail::new(&format!("{which} payment {payment} has failed")).ok();
    let number = attempt_of(invoice, payment);
    let changed = invoice.change();
    changed.notes_mut().reason = reason.clone();
    changed.extension.unpaid = Some(Unpaid {
        cause: UnpaidCause::Declined,
        since: cx.wall_earliest(),
        held_up_since: None,
    });
    let what = AuditEvent::NotCharged {
        code: failure.code.clone(),
        reason,
        finality: Finality::Sticky,
        proven,
        retry_in: next.retry_in,
        counted: next.counted,
    };
    cx.append_audit(what, Some(&invoice.id), FencingToken::NONE, number);
}

/// Notes a failure that may be older than the payment's "pending", which therefore stands.
pub(super) fn note_old_failure(
    invoice: &mut InvoiceHandle,
    report: Report<'_>,
    failure: &PaymentFailure,
    order: Order,
) -> Result<(), Rejection> {
    if report.source == Source::News {
        let payment = track_payment(invoice.change(), report.payment)?;
        payment.failure.get_or_insert_with(|| failure.clone());
        if let Some(pending) = &mut payment.pending {
            pending.is_again = true;
            pending.is_unclear |= order == Order::Unclear;
        }
    }
    Ok(())
}

/// Whether the failure of this pending payment must delay the next attempt, although it ends
/// none. That of an unclear one may be a repeat, and a holder may have reported the decline.
/// A final failure always stops the attempts.
fn is_new_decline(
    invoice: &Invoice,
    report: &Report<'_>,
    pending: &Pending,
    failure: &PaymentFailure,
) -> bool {
    let attempt = report.attempt.and_then(|number| invoice.attempt(number));
    let is_counted = !pending.is_again && attempt.is_some_and(|ended| ended.decline.is_some());
    invoice.phase == Phase::Ready
        && invoice.unresolved_attempt().is_none()
        && (failure.retry == OwnRetry::Never || !(pending.is_unclear || is_counted))
}
