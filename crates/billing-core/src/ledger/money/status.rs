//! Sets the status that an invoice's account asks for, and says why it needs a review.

use billing_account::{Account, Question};
use billing_types::debt::ROW_CLOSED;
use billing_types::order::{OrderStage, SuspendedSchedule};
use billing_types::{AuditEvent, Evidence, FactKind, ReviewReason, UnpaidCause, rule};

use super::additions::count_excess_alarm;
use super::journal::{append_by_ledger, is_declined_for_good, new_fact, raise_alarm};
use super::older::status::{MoneyChangeCauseV4, decide_by_balance_v4};
use crate::ledger::attempt::{
    close_invoice, is_suspended_for_look_up, put_in_review, reopen_invoice, review_if_unanswered,
    withdraw_unsent,
};
use crate::ledger::record::{Context, Invoice, InvoiceHandle, Phase};

/// The cause of a change in an invoice's money.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum MoneyChangeCause {
    Payment,
    /// A payment that contradicts the ledger's evidence. Its review does not wait for an attempt.
    Contradiction,
    /// A row, a statement or an operator has answered a question. After the review, workers go on
    /// unless money was charged or lost before.
    Answer,
    /// The invoice no longer waits for a split, or for an answer about a row, a restore or another
    /// customer's payment. It goes on as before.
    WaitEnded,
    /// An undo or a correction. The invoice goes on as it would have without the mistake, after an
    /// hour in which the operator can finish.
    Correction,
    /// A row has given its total. After a question, or once a void row is back, the invoice goes on
    /// as before.
    RowRead,
    Other,
}

/// Sets the status of an invoice with a balance, after its attempt has ended.
pub(crate) fn decide_by_balance(cx: &mut Context, invoice: &mut InvoiceHandle) {
    if invoice.has_journal() {
        decide_status(cx, invoice, &invoice.account(), MoneyChangeCause::Other);
    } else {
        decide_by_balance_v4(cx, invoice, MoneyChangeCauseV4::Other);
    }
}

/// Sets the status that the account asks for. An unresolved attempt may still charge, so the
/// decision waits for its end.
pub(super) fn decide_status(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    account: &Account,
    cause: MoneyChangeCause,
) {
    let review = review_reason(invoice, account);
    let is_contradiction = review.is_some() && cause == MoneyChangeCause::Contradiction;
    if invoice.unresolved_attempt().is_some() && !is_contradiction {
        return await_attempt(cx, invoice, review.is_some());
    }
    let is_cancelled = account.book.cancellation.is_some();
    let is_due = account.balance.due > 0 || invoice.submission.is_none();
    let is_undoing_failure =
        cause == MoneyChangeCause::Correction && invoice.phase == Phase::Failed;
    if (review.is_some() || !is_due) && !is_cancelled && !is_undoing_failure {
        suspend_schedule(cx, invoice);
    }
    if let Some(reason) = review {
        review_money(cx, invoice, account, reason, cause);
    } else if invoice.awaits_debt() && !is_cancelled {
        move_to_ready(cx, invoice);
    } else if is_due && !invoice.awaits_debt() {
        decide_collection(cx, invoice, account, cause);
    } else if withdraw_unsent(cx, invoice).is_some() {
        move_to_ready(cx, invoice);
    } else if account.is_paid() {
        if invoice.extension.rise.is_some() {
            invoice.change().extension.rise = None;
        }
        move_to(cx, invoice, Phase::Paid, AuditEvent::Paid);
    } else {
        close_as_cancelled(cx, invoice, account);
    }
}

/// Lets a worker end a withdrawn attempt, which it can do only outside of a review.
fn await_attempt(cx: &mut Context, invoice: &mut InvoiceHandle, needs_review: bool) {
    let is_unanswered = invoice.phase == Phase::Review(ReviewReason::Unanswered);
    if invoice.has_withdrawn_attempt() && !needs_review && !is_unanswered {
        // After a review, the end of the attempt sets the schedule.
        if matches!(invoice.phase, Phase::Review(_)) && !invoice.is_cancelled() {
            invoice.change().extension.suspended = None;
        }
        move_to_ready(cx, invoice);
    }
    review_if_unanswered(cx, invoice);
}

/// Decides whether workers go on with an invoice on which something is due, or only an operator
/// starts the next charge.
fn decide_collection(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    account: &Account,
    cause: MoneyChangeCause,
) {
    let resumes = match (invoice.phase, cause) {
        // Without the mistake, a loss would have come while the invoice was closed.
        (Phase::Ready, MoneyChangeCause::Correction) if account.is_stopped_by_loss => true,
        // A cancellation was undone while its attempt was being withdrawn.
        (Phase::Ready, _) => invoice.extension.suspended.is_some(),
        (_, MoneyChangeCause::Correction) => true,
        (Phase::Review(_), MoneyChangeCause::WaitEnded) => true,
        (Phase::Review(_) | Phase::Cancelled, MoneyChangeCause::RowRead) => true,
        (Phase::Review(_), MoneyChangeCause::Answer) => !was_charged_or_lost(account),
        _ => false,
    };
    let goes_on = if resumes && invoice.submission.is_some() {
        !account.is_stopped_by_loss && resume_schedule(invoice.change())
    } else {
        invoice.phase == Phase::Ready
    };
    // No worker charges a row that says it is paid, or an invoice that had failed.
    if goes_on && !invoice.has_closed_row() && !had_failed(invoice) {
        move_to_ready(cx, invoice);
    } else {
        move_to(cx, invoice, Phase::Failed, AuditEvent::Failed);
    }
}

/// Closes an invoice on which nothing is due, and which no payments cover. A closed row cancels
/// it until a worker or an operator requeues it, even if the row opens again.
fn close_as_cancelled(cx: &mut Context, invoice: &mut InvoiceHandle, account: &Account) {
    let by_row = match account.book.cancellation {
        Some(cancellation) => cancellation.by_row,
        None => account.is_closed_by_row(),
    };
    if by_row && account.book.cancellation.is_none() {
        let cancelled = FactKind::Cancelled { by_row };
        let after = invoice.account_after([new_fact(cx, invoice, cancelled.clone())]);
        if after.review_reason().is_none() {
            append_by_ledger(cx, invoice, cancelled);
        }
    }
    let reason = Evidence::new(ROW_CLOSED)
        .ok()
        .filter(|_| by_row || account.is_void());
    move_to(
        cx,
        invoice,
        Phase::Cancelled,
        AuditEvent::InvoiceCancelled { reason },
    );
}

fn move_to_ready(cx: &mut Context, invoice: &mut InvoiceHandle) {
    if invoice.phase != Phase::Ready {
        reopen_invoice(cx, invoice);
    }
}

fn move_to(cx: &mut Context, invoice: &mut InvoiceHandle, phase: Phase, what: AuditEvent) {
    if invoice.phase != phase {
        close_invoice(cx, invoice, phase, what);
    }
}

fn review_money(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    account: &Account,
    reason: ReviewReason,
    cause: MoneyChangeCause,
) {
    let is_news = matches!(
        cause,
        MoneyChangeCause::Payment | MoneyChangeCause::Contradiction
    ) || !matches!(invoice.phase, Phase::Review(_));
    let is_about_debt = matches!(
        reason,
        ReviewReason::RowRaised | ReviewReason::VoidRow | ReviewReason::LostChange
    );
    if is_news
        && !is_about_debt
        && let Some(charge) = invoice.charges.last()
        && !asks_only_about_others(invoice)
        && !account.is_above_lower_total()
    {
        // A second id counts for nothing yet, and may still be a second payment.
        let second_id = account.asked(Question::SecondId).last();
        raise_alarm(
            cx,
            &invoice.id,
            second_id.unwrap_or(&charge.reference),
            reason,
        );
        if second_id.is_some() || has_money_in_excess(invoice) {
            count_excess_alarm(cx);
        }
    }
    if is_news || invoice.phase != Phase::Review(reason) {
        // After the review, a wait from before it must not count as a stall.
        invoice.change().extension.unpaid.take_if(|unpaid| {
            use UnpaidCause::{Held, OtherPaymentRunning, Temporary};
            matches!(unpaid.cause, Held | OtherPaymentRunning | Temporary)
        });
        put_in_review(cx, invoice, reason);
    }
}

/// Remembers how an open invoice is being collected, before money or a cancellation closes it.
/// Stores nothing if workers could simply charge it.
pub(super) fn suspend_schedule(cx: &Context, invoice: &mut InvoiceHandle) {
    // The schedule from before a loss or a look-up is stored already.
    if !invoice.is_open() || is_stopped_by_loss(invoice) || is_suspended_for_look_up(invoice) {
        return;
    }
    let before_customer = invoice.extension.before_customer;
    let order = invoice.extension.order.as_deref();
    let schedule = SuspendedSchedule {
        was_failed: invoice.has_failed() || is_declined_for_good(invoice),
        next_try: before_customer.map_or(invoice.next_try, |before| before.next_try),
        reason: invoice
            .notes
            .as_ref()
            .and_then(|notes| notes.reason.clone()),
        declines: order
            .map(|order| order.declines.clone())
            .unwrap_or_default(),
    };
    let is_needed =
        schedule.was_failed || schedule.next_try > cx.scalars.now || !schedule.declines.is_empty();
    invoice.change().extension.suspended = is_needed.then(|| Box::new(schedule));
}

/// Returns to the schedule from before the invoice was closed. Returns whether workers go on:
/// they do not if it had failed, is declined for good, or only its application retries.
fn resume_schedule(invoice: &mut Invoice) -> bool {
    let schedule = *invoice.extension.suspended.take().unwrap_or_default();
    invoice.next_try = invoice.next_try.max(schedule.next_try);
    if schedule.reason.is_some() {
        invoice.notes_mut().reason = schedule.reason;
    }
    let has_lost_money = invoice.account().has_lost_money();
    let has_failed = schedule.was_failed || is_declined_for_good(invoice);
    let Some(order) = &mut invoice.extension.order else {
        return !has_failed;
    };
    if order.declines.is_empty() {
        order.declines = schedule.declines;
    }
    // After a loss, an application's request must not restart a FAILED invoice.
    if order.stage == OrderStage::Closed && !has_lost_money {
        order.stage = OrderStage::Answered;
    }
    !has_failed && !order.caller_retries
}

/// Why an operator must decide about the money of this invoice. None: no need.
pub(crate) fn review_reason(invoice: &Invoice, account: &Account) -> Option<ReviewReason> {
    let awaits_split = invoice.share_question().map(|_| ReviewReason::OtherSum);
    // A rise leaves the old amount owed, so it withdraws no attempt.
    let is_raised = account.rise.is_some() && invoice.unresolved_attempt().is_none();
    // This wait ends once nothing is due: see `update_copies`.
    let awaits_void_row = invoice.extension.awaited_void_row.is_some();
    let has_lost_change =
        account.lost_change().is_some() && account.balance.due > 0 && rule!(LostChangeReviewed);
    account
        .review_reason()
        .or(awaits_split)
        .or(is_raised.then_some(ReviewReason::RowRaised))
        .or(awaits_void_row.then_some(ReviewReason::VoidRow))
        .or(has_lost_change.then_some(ReviewReason::LostChange))
}

/// Whether an operator must decide about the money of this invoice.
pub(crate) fn needs_review(invoice: &Invoice) -> bool {
    if invoice.has_older_money() {
        invoice.review_reason_v4(&invoice.balance_v4()).is_some()
    } else {
        review_reason(invoice, &invoice.account()).is_some()
    }
}

/// Whether only the question about a lost change keeps the invoice in REVIEW.
pub(super) fn is_in_review_for_lost_change(invoice: &Invoice) -> bool {
    invoice.phase == Phase::Review(ReviewReason::LostChange)
}

/// Whether the review is only about the payments of other customers or other invoices. No charge
/// of this invoice is then unexpected.
fn asks_only_about_others(invoice: &Invoice) -> bool {
    let account = invoice.account();
    let awaits_share = invoice
        .share_question()
        .is_some_and(|(holder, _)| *holder != invoice.id);
    account.questions_only_payers() || (awaits_share && account.review_reason().is_none())
}

/// Whether more has come than the whole debt, or a second payment before the debt is stated. Money
/// for a cancelled invoice counts only if billingd has taken it.
fn has_money_in_excess(invoice: &Invoice) -> bool {
    if invoice.submission.is_none() {
        return invoice.charges.len() > 1;
    }
    let account = invoice.account();
    let is_ours = account
        .received()
        .last()
        .is_some_and(|line| line.posting.own);
    account.sums.excess() > 0 && (is_ours || !account.fits_cancelled_debt())
}

/// Whether the invoice is FAILED because of a loss, and not because of its schedule.
pub(super) fn is_stopped_by_loss(invoice: &Invoice) -> bool {
    invoice.phase == Phase::Failed && invoice.account().is_stopped_by_loss
}

/// Whether the invoice was FAILED when its row was closed, and no operator has requeued it since.
fn had_failed(invoice: &Invoice) -> bool {
    let closing = invoice.extension.row.as_ref().and_then(|row| row.closing);
    closing.is_some_and(|closing| closing.had_failed)
}

/// Whether workers must wait for an operator: the invoice has failed, was charged, or has lost
/// money.
pub(super) fn needs_operator(invoice: &Invoice, account: &Account) -> bool {
    is_declined_for_good(invoice) || had_failed(invoice) || was_charged_or_lost(account)
}

/// Whether the invoice has had a loss, or a payment of ours, which was for all that was due. After
/// either, only an operator starts another charge.
fn was_charged_or_lost(account: &Account) -> bool {
    account.has_lost_money() || account.book.lines.iter().any(|line| line.posting.own)
}
