//! Sets the status and the cancellation of a record that has the entries of release 3 or 4, by the
//! rules of those releases.

use billing_types::debt::ROW_CLOSED;
use billing_types::legacy_entry::{Decision, Entry};
use billing_types::limits::AMOUNT_MINOR_MAX;
use billing_types::{AmountMinor, AuditEvent, EntryKind, Evidence, ReviewReason, StopReason};

use crate::ledger::attempt::{close_invoice, put_in_review, reopen_invoice, review_if_unanswered};
use crate::ledger::money::journal::raise_alarm;
use crate::ledger::record::{Context, Invoice, InvoiceHandle, Phase};

/// What has changed the money of an invoice.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum MoneyChangeCauseV4 {
    Payment,
    /// A payment that contradicts the ledger's evidence. Its review does not wait for an attempt.
    Contradiction,
    /// A row, a statement or an operator has answered a question. After the review, workers go on.
    Answer,
    Other,
}

/// Sets the status of an invoice with entries. An unresolved attempt may still charge, so the
/// decision waits for its end.
pub(crate) fn decide_by_balance_v4(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    cause: MoneyChangeCauseV4,
) {
    let sums = invoice.sums_v4();
    let balance = sums.balance;
    let phase = invoice.phase;
    let is_unresolved = invoice.unresolved_attempt().is_some();
    match invoice.review_reason_v4(&balance) {
        Some(reason) if !is_unresolved || cause == MoneyChangeCauseV4::Contradiction => {
            return review_money_v4(cx, invoice, reason, cause);
        }
        None if invoice.has_withdrawn_attempt()
            && phase != Phase::Review(ReviewReason::Unanswered) =>
        {
            // A worker can end the attempt only outside of a review.
            if phase != Phase::Ready {
                reopen_invoice(cx, invoice);
            }
            return review_if_unanswered(cx, invoice);
        }
        Some(_) | None if is_unresolved => return review_if_unanswered(cx, invoice),
        Some(_) | None => {}
    }
    let is_covered = match invoice.decision_v4() {
        Some(Decision::Accepted { owed }) => sums.kept >= owed.min(sums.whole),
        Some(Decision::Cancelled { .. }) | None => {
            let gap = invoice.extension.gap.map_or(0, AmountMinor::get);
            balance.owed > 0 && (balance.owed + gap >= sums.whole || is_paid_by_row_v4(invoice))
        }
    };
    let is_closed = balance.due == 0 && invoice.submission.is_some();
    let (next, what) = match phase {
        _ if invoice.awaits_debt() && invoice.is_given_up_v4() => (
            Phase::Cancelled,
            AuditEvent::InvoiceCancelled { reason: None },
        ),
        _ if invoice.awaits_debt() => (Phase::Ready, AuditEvent::Requeued { reason: None }),
        _ if is_closed && is_covered && !invoice.charges.is_empty() => {
            if_it_stays_settled_v4(invoice.change(), owe_again_v4);
            (Phase::Paid, AuditEvent::Paid)
        }
        _ if is_closed => {
            let by_row = match invoice.decision_v4() {
                Some(Decision::Cancelled { by_row, .. }) => by_row,
                Some(Decision::Accepted { .. }) | None => invoice.is_given_up_v4(),
            };
            let reason = Evidence::new(ROW_CLOSED).ok().filter(|_| by_row);
            if_it_stays_settled_v4(invoice.change(), |invoice| give_up_rest_v4(invoice, by_row));
            (Phase::Cancelled, AuditEvent::InvoiceCancelled { reason })
        }
        // No worker charges a row that says it is paid, or an invoice that had failed.
        Phase::Ready if invoice.has_closed_row() || had_failed_v4(invoice) => {
            (Phase::Failed, AuditEvent::Failed)
        }
        Phase::Ready | Phase::Failed => return,
        Phase::Review(_) if cause == MoneyChangeCauseV4::Answer && !needs_operator_v4(invoice) => {
            (Phase::Ready, AuditEvent::Requeued { reason: None })
        }
        // Money that was there is gone. Only an operator starts another charge.
        Phase::Review(_) | Phase::Paid | Phase::Cancelled => (Phase::Failed, AuditEvent::Failed),
    };
    if next != phase {
        close_invoice(cx, invoice, next, what);
    }
}

fn review_money_v4(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    reason: ReviewReason,
    cause: MoneyChangeCauseV4,
) {
    let is_news = matches!(
        cause,
        MoneyChangeCauseV4::Payment | MoneyChangeCauseV4::Contradiction
    ) || !matches!(invoice.phase, Phase::Review(_));
    if is_news && let Some(charge) = invoice.charges.last() {
        raise_alarm(cx, &invoice.id, &charge.reference, reason);
    }
    if is_news || invoice.phase != Phase::Review(reason) {
        put_in_review(cx, invoice, reason);
    }
}

/// Records that the merchant waives the unpaid rest. For a record without entries, the caller
/// sets the phase or withdraws the attempt instead.
pub(crate) fn give_up_rest_v4(invoice: &mut Invoice, by_row: bool) {
    if invoice.has_entries_v4() {
        let sums = invoice.sums_v4();
        let kept = if invoice.awaits_debt() {
            invoice
                .charges
                .iter()
                .map(|charge| charge.amount.map_or(AMOUNT_MINOR_MAX, AmountMinor::get))
                .sum()
        } else {
            sums.kept.min(sums.balance.owed)
        };
        if !invoice.is_cancelled_v4() {
            invoice.extension.kept_payments = None;
        }
        invoice.extension.decision = Some(Decision::Cancelled { kept, by_row });
        // Nothing is charged, whether the row counts a dispute or not.
        count_disputes_in_question_v4(invoice);
    }
}

/// Ends each question about a dispute with the answer that the row's amount includes it.
pub(crate) fn count_disputes_in_question_v4(invoice: &mut Invoice) {
    let entries = invoice.extension.entries.iter_mut().flatten();
    for entry in entries.filter(|entry| !entry.kind.is_money_in()) {
        entry.loss_counted |= entry.question.take().is_some();
    }
}

/// The whole amount is owed again, after a cancellation or a closed row.
pub(crate) fn owe_again_v4(invoice: &mut Invoice) {
    // A worker must see that an operator has overruled its suspicion of a repeat.
    invoice
        .extension
        .stop_reason
        .take_if(|reason| *reason != StopReason::RowRepeated);
    if matches!(invoice.extension.decision, Some(Decision::Cancelled { .. })) {
        invoice.extension.decision = None;
    }
    if let Some(row) = &mut invoice.extension.row {
        row.closed_by = None;
        row.closing = None;
    }
}

/// Makes the change unless something would be due or to review afterwards.
fn if_it_stays_settled_v4(invoice: &mut Invoice, change: impl FnOnce(&mut Invoice)) {
    let before = invoice.extension.clone();
    change(invoice);
    let balance = invoice.balance_v4();
    if balance.due > 0 || invoice.review_reason_v4(&balance).is_some() {
        invoice.extension = before;
    }
}

/// We charged 9 of 34, and the shop has booked a transfer of 25 that only its table knows. The
/// row is paid and counts our 9, so the invoice is PAID. Release 3 cancelled it.
fn is_paid_by_row_v4(invoice: &Invoice) -> bool {
    let is_ours = |entry: &Entry| entry.own && !entry.struck && invoice.is_counted_v4(&entry.id);
    !invoice.is_of_release_3()
        && invoice.closed_by_v4().is_some()
        && invoice.closing_v4().is_some_and(|closing| !closing.is_void)
        && invoice.entries_v4().iter().any(is_ours)
}

fn had_failed_v4(invoice: &Invoice) -> bool {
    invoice
        .closing_v4()
        .is_some_and(|closing| closing.had_failed)
}

/// Whether the last attempt or a dispute has left the next charge to an operator. So has a
/// payment of ours, because it was for all that was due.
pub(crate) fn needs_operator_v4(invoice: &Invoice) -> bool {
    let decline = invoice
        .attempts()
        .rev()
        .find_map(|attempt| attempt.decline.as_ref());
    let is_dispute = |entry: &Entry| matches!(entry.kind, EntryKind::Dispute { .. });
    decline.is_some_and(|decline| !decline.retryable && invoice.retries > 0)
        || had_failed_v4(invoice)
        || invoice
            .entries_v4()
            .iter()
            .any(|entry| entry.own || entry.struck || is_dispute(entry))
}
