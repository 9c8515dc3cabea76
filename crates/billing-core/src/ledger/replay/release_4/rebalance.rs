//! What follows when the money of an invoice changes: an attempt for the old amount is withdrawn,
//! its provider object is marked for cancellation, and the balance decides the status.

use billing_types::entry::Closing;
use billing_types::legacy_entry::{Decision, Entry, Question};
use billing_types::{Addition, AuditEvent, EntryKind, StopReason, WallTime, rule};

use super::cancellation::{follow_kept_disputes_v4, kept_and_disputed_v4, name_kept_payments_v4};
use super::follow_ups::{
    end_idle_share_questions_v4, entries_mut_v4, is_above_debt_v4, match_early_entries_v4,
    narrow_gap_v4, note_shared_change_v4, question_disputes_of_paid_row_v4,
};
use crate::ledger::attempt::{close_invoice, close_object, end_request, withdraw_outdated};
use crate::ledger::money::{
    MoneyChangeCauseV4, after_attempt, decide_by_balance_v4, give_up_rest_v4, needs_operator_v4,
};
use crate::ledger::record::{Context, Invoice, InvoiceHandle, Phase};

/// Gives up the rest. [`StopReason::RowClosed`] also closes the row as a report does.
pub(super) fn cancel_rest_v4(invoice: &mut Invoice, reason: Option<StopReason>, at: WallTime) {
    let had_failed = invoice.has_failed();
    let by_row = reason == Some(StopReason::RowClosed) && invoice.extension.row.is_some();
    invoice.extension.stop_reason = None;
    give_up_rest_v4(invoice, by_row);
    // The row may be closed because the customer has paid its 80 in the shop. Until a report
    // says so or not, that payment is no sum to refund.
    let may_be_paid = !invoice.is_of_release_3();
    if let Some(row) = invoice.extension.row.as_mut().filter(|_| by_row) {
        row.remainder |= may_be_paid;
        row.closed_by.get_or_insert_with(|| row.counted.clone());
        row.closing = Some(Closing {
            at,
            is_void: true,
            had_failed,
        });
    }
}

/// An invoice whose row is open again stays CANCELLED until a worker requeues it. It is owed at
/// once if money has come for it, or if only an operator may charge it again.
fn follow_reopened_row_v4(invoice: &mut Invoice) {
    let decision = invoice.decision_v4();
    if invoice.closed_by_v4().is_none()
        && matches!(decision, Some(Decision::Cancelled { by_row: true, .. }))
        && (invoice.phase != Phase::Cancelled
            || needs_operator_v4(invoice)
            || invoice.review_reason_v4(&invoice.balance_v4()).is_some())
    {
        invoice.extension.decision = None;
        invoice.extension.stop_reason = None;
    }
}

/// Ends the questions that make no difference, because nothing is due either way.
fn end_idle_entry_questions_v4(invoice: &mut Invoice) {
    let sums = invoice.sums_v4();
    let entries = invoice.entries_v4().into_owned();
    let currency = invoice.currency();
    // A question must not end by the help of another payment in question.
    let is_unsure = |entry: &&Entry| {
        let has_currency = entry.currency.or(currency) == currency;
        entry.question.is_some() && entry.kind.is_money_in() && !entry.struck && has_currency
    };
    let unsure: u64 = entries
        .iter()
        .filter(is_unsure)
        .map(|entry| invoice.amount_of_v4(entry))
        .sum();
    let is_overpaid = sums.balance.paid > sums.balance.refunded + sums.balance.owed;
    for (nth, entry) in entries.iter().enumerate() {
        let amount = invoice.amount_of_v4(entry);
        let is_refunded = amount > 0 && invoice.taken_from_v4(&entries, entry).0 == amount;

        let is_idle = match entry.question {
            Some(Question::Short) => sums.balance.due == 0,
            Some(Question::AboveDebt) => !is_overpaid || !is_above_debt_v4(invoice, entry),
            // We charged 80, and the row asks for 30 again. That is owed only if the bank took
            // 30 back, or if all 80 were refunded as too much.
            Some(Question::Uncounted) if entry.own && sums.balance.disputed == 0 => {
                sums.balance.due == 0
                    || (entry.refunded_excess(&entries) == amount && !invoice.is_of_release_3())
            }
            // If the row counts it, less of the others is to be refunded.
            Some(Question::Uncounted) if is_overpaid => false,
            Some(_) => is_refunded && sums.kept >= sums.balance.owed + unsure,
            None => false,
        };
        if is_idle && currency.is_some() {
            entries_mut_v4(invoice)[nth].question = None;
        }
    }
}

/// Refunds give back an overpayment first. Otherwise a dispute of the other payment would leave
/// the invoice PAID by money that the customer has got back.
pub(super) fn assign_refunds_v4(invoice: &mut Invoice) {
    let sums = invoice.sums_v4();
    let mut overpaid = sums.kept.saturating_sub(sums.balance.owed);
    let entries = invoice.entries_v4().into_owned();
    if overpaid == 0
        || entries
            .iter()
            .any(|entry| entry.question.is_some() && !entry.struck)
    {
        return;
    }
    for (nth, refund) in entries.iter().enumerate() {
        if let EntryKind::Refund { payment } = &refund.kind
            && !refund.struck
            && invoice
                .charges
                .iter()
                .any(|charge| charge.reference == *payment)
        {
            let excess = overpaid.min(invoice.amount_of_v4(refund).saturating_sub(refund.excess));
            entries_mut_v4(invoice)[nth].excess += excess;
            overpaid -= excess;
        }
    }
}

/// Runs `change` on the invoice's money, and then everything that follows from it.
pub(super) fn change_money_v4(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    cause: MoneyChangeCauseV4,
    change: impl FnOnce(&mut Context, &mut InvoiceHandle),
) {
    entries_mut_v4(invoice.change());
    if cx.has(Addition::KeptPayments) {
        name_kept_payments_v4(invoice.change());
    }
    let due_before = invoice.balance_v4().due;
    let disputed_before = kept_and_disputed_v4(invoice);
    change(cx, invoice);
    follow_kept_disputes_v4(invoice.change(), disputed_before);
    let is_first_statement = invoice.awaits_debt() && invoice.submission.is_some();
    if is_first_statement {
        match_early_entries_v4(cx, invoice);
    }
    narrow_gap_v4(invoice.change());
    follow_reopened_row_v4(invoice.change());
    question_disputes_of_paid_row_v4(invoice.change());
    end_idle_entry_questions_v4(invoice.change());
    note_shared_change_v4(cx, invoice);
    end_idle_share_questions_v4(invoice.change());
    assign_refunds_v4(invoice.change());
    let balance = invoice.balance_v4();
    let is_outdated = balance.due != due_before
        || invoice.has_closed_row()
        || invoice.review_reason_v4(&balance).is_some();
    if is_outdated && rule!(ChangedAmountWithdrawsAttempt) {
        withdraw_outdated(cx, invoice);
        close_object(cx, invoice);
    }
    decide_by_balance_v4(cx, invoice, cause);
    // The bank took our 80 back before the debt was stated again. Only an operator charges
    // anew.
    if is_first_statement && invoice.phase == Phase::Ready && balance.disputed > 0 {
        close_invoice(cx, invoice, Phase::Failed, AuditEvent::Failed);
    }
    after_attempt(cx, invoice);
    // A job has asked for 50, and a deposit of 30 comes first. No worker may charge it 20.
    if invoice
        .extension
        .only_amount
        .is_some_and(|amount| amount.get() != balance.due)
    {
        end_request(cx, invoice);
    }
}
