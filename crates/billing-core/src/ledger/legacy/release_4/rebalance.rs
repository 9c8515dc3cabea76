//! What follows when the money of an invoice changes: an attempt for the old amount is withdrawn,
//! its provider object is marked for cancellation, and the balance decides the status.

use super::awaited::match_early_entries_v4;
use super::shares::note_shared_change_v4;
use crate::audit::AuditEvent;
use crate::debt::{ROW_CLOSED, StopReason};
use crate::entry::{Closing, EntryKind};
use crate::ids::{AmountMinor, Evidence, FencingToken, WallTime};
use crate::ledger::attempt::invoices::{close_invoice, put_in_review};
use crate::ledger::attempt::payments::close_object;
use crate::ledger::lease::holders::review_if_unanswered;
use crate::ledger::legacy::Addition;
use crate::ledger::money::status::raise_alarm;
use crate::ledger::orders::requests::{after_attempt, end_request};
use crate::ledger::record::context::Context;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::{Invoice, Phase};
use crate::legacy_entry::{Decision, Entry, Question};
use crate::reply::{AttemptState, ReviewReason};
use crate::rule;

/// What has changed the money of an invoice.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum MoneyChangeCause {
    Payment,
    /// A payment that contradicts the ledger's evidence. Its review does not wait for an attempt.
    Contradiction,
    /// A row, a statement or an operator has answered a question. After the review, workers go on.
    Answer,
    Other,
}

impl Invoice {
    /// The stored entries. The first call stores what followed from the fields of release 2, so a
    /// rule must make it before it changes a payment, the phase or an attempt.
    pub(super) fn entries_mut_v4(&mut self) -> &mut Vec<Entry> {
        if !self.has_entries_v4() {
            self.extension.decision = self.decision_v4();
            self.extension.entries = Some(self.entries_v4().into_owned());
        }
        self.extension.entries.get_or_insert_default()
    }

    /// Ends each question about a dispute with the answer that the row's amount includes it.
    pub(super) fn count_disputes_in_question_v4(&mut self) {
        let entries = self.extension.entries.iter_mut().flatten();
        for entry in entries.filter(|entry| !entry.kind.is_money_in()) {
            entry.loss_counted |= entry.question.take().is_some();
        }
    }

    /// The whole amount is owed again, after a cancellation or a closed row.
    pub(super) fn owe_again_v4(&mut self) {
        // A worker must see that an operator has overruled its suspicion of a repeat.
        self.extension
            .stop_reason
            .take_if(|reason| *reason != StopReason::RowRepeated);
        if matches!(self.extension.decision, Some(Decision::Cancelled { .. })) {
            self.extension.decision = None;
        }
        if let Some(row) = &mut self.extension.row {
            row.closed_by = None;
            row.closing = None;
        }
    }

    /// Why a worker has cancelled or postponed the invoice.
    pub(crate) fn stop_reason_v4(&self) -> Option<StopReason> {
        match self.decision_v4() {
            Some(Decision::Cancelled { by_row: true, .. }) => Some(StopReason::RowClosed),
            _ => self.extension.stop_reason,
        }
    }

    /// Gives up the rest. [`StopReason::RowClosed`] also closes the row as a report does.
    pub(super) fn cancel_rest_v4(&mut self, reason: Option<StopReason>, at: WallTime) {
        let had_failed = self.has_failed();
        let by_row = reason == Some(StopReason::RowClosed) && self.extension.row.is_some();
        self.extension.stop_reason = None;
        self.give_up_rest_v4(by_row);
        // The row may be closed because the customer has paid its 80 in the shop. Until a report
        // says so or not, that payment is no sum to refund.
        let may_be_paid = !self.is_of_release_3();
        if let Some(row) = self.extension.row.as_mut().filter(|_| by_row) {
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
    fn follow_reopened_row_v4(&mut self) {
        let decision = self.decision_v4();
        if self.closed_by_v4().is_none()
            && matches!(decision, Some(Decision::Cancelled { by_row: true, .. }))
            && (self.phase != Phase::Cancelled
                || self.needs_operator_v4()
                || self.review_reason_v4(&self.balance_v4()).is_some())
        {
            self.extension.decision = None;
            self.extension.stop_reason = None;
        }
    }

    /// Makes the change unless something would be due or to review afterwards.
    fn if_it_stays_settled_v4(&mut self, change: impl FnOnce(&mut Invoice)) {
        let before = self.extension.clone();
        change(self);
        let balance = self.balance_v4();
        if balance.due > 0 || self.review_reason_v4(&balance).is_some() {
            self.extension = before;
        }
    }

    /// Ends the questions that make no difference, because nothing is due either way.
    fn end_idle_entry_questions_v4(&mut self) {
        let sums = self.sums_v4();
        let entries = self.entries_v4().into_owned();
        let currency = self
            .submission
            .as_ref()
            .map(|submission| submission.currency);
        // A question must not end by the help of another payment in question.
        let is_unsure = |entry: &&Entry| {
            let has_currency = entry.currency.or(currency) == currency;
            entry.question.is_some() && entry.kind.is_money_in() && !entry.struck && has_currency
        };
        let unsure: u64 = entries
            .iter()
            .filter(is_unsure)
            .map(|entry| self.amount_of_v4(entry))
            .sum();
        let is_overpaid = sums.balance.paid > sums.balance.refunded + sums.balance.owed;
        for (nth, entry) in entries.iter().enumerate() {
            let amount = self.amount_of_v4(entry);
            let is_refunded = amount > 0 && self.taken_from_v4(&entries, entry).0 == amount;

            let is_idle = match entry.question {
                Some(Question::Short) => sums.balance.due == 0,
                Some(Question::AboveDebt) => !is_overpaid || !self.is_above_debt_v4(entry),
                // We charged 80, and the row asks for 30 again. That is owed only if the bank took
                // 30 back, or if all 80 were refunded as too much.
                Some(Question::Uncounted) if entry.own && sums.balance.disputed == 0 => {
                    sums.balance.due == 0
                        || (entry.refunded_excess(&entries) == amount && !self.is_of_release_3())
                }
                // If the row counts it, less of the others is to be refunded.
                Some(Question::Uncounted) if is_overpaid => false,
                Some(_) => is_refunded && sums.kept >= sums.balance.owed + unsure,
                None => false,
            };
            if is_idle && currency.is_some() {
                self.entries_mut_v4()[nth].question = None;
            }
        }
    }

    /// Refunds give back an overpayment first. Otherwise a dispute of the other payment would leave
    /// the invoice PAID by money that the customer has got back.
    pub(super) fn assign_refunds_v4(&mut self) {
        let sums = self.sums_v4();
        let mut overpaid = sums.kept.saturating_sub(sums.balance.owed);
        let entries = self.entries_v4().into_owned();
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
                && self
                    .charges
                    .iter()
                    .any(|charge| charge.reference == *payment)
            {
                let excess = overpaid.min(self.amount_of_v4(refund).saturating_sub(refund.excess));
                self.entries_mut_v4()[nth].excess += excess;
                overpaid -= excess;
            }
        }
    }

    /// We charged 9 of 34, and the shop has booked a transfer of 25 that only its table knows. The
    /// row is paid and counts our 9, so the invoice is PAID. Release 3 cancelled it.
    fn is_paid_by_row_v4(&self) -> bool {
        let is_ours = |entry: &Entry| entry.own && !entry.struck && self.is_counted_v4(&entry.id);
        !self.is_of_release_3()
            && self.closed_by_v4().is_some()
            && self.closing_v4().is_some_and(|closing| !closing.is_void)
            && self.entries_v4().iter().any(is_ours)
    }

    /// Whether it was FAILED when its row was closed, and no operator has requeued it since.
    fn had_failed_v4(&self) -> bool {
        self.closing_v4().is_some_and(|closing| closing.had_failed)
    }

    /// Whether the last attempt or a dispute has left the next charge to an operator. So has a
    /// payment of ours, because it was for all that was due.
    fn needs_operator_v4(&self) -> bool {
        let decline = self
            .slot
            .attempts()
            .iter()
            .rev()
            .find_map(|attempt| attempt.decline.as_ref());
        let is_dispute = |entry: &Entry| matches!(entry.kind, EntryKind::Dispute { .. });
        decline.is_some_and(|decline| !decline.retryable && self.retries > 0)
            || self.had_failed_v4()
            || self
                .entries_v4()
                .iter()
                .any(|entry| entry.own || entry.struck || is_dispute(entry))
    }
}

/// Runs `change` on the invoice's money, and then everything that follows from it.
pub(super) fn change_money_v4(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    cause: MoneyChangeCause,
    change: impl FnOnce(&mut Context, &mut InvoiceHandle),
) {
    invoice.change().entries_mut_v4();
    if cx.has(Addition::KeptPayments) {
        invoice.change().name_kept_payments_v4();
    }
    let due_before = invoice.balance_v4().due;
    let disputed_before = invoice.kept_and_disputed_v4();
    change(cx, invoice);
    invoice.change().follow_kept_disputes_v4(disputed_before);
    let is_first_statement = invoice.awaits_debt() && invoice.submission.is_some();
    if is_first_statement {
        match_early_entries_v4(cx, invoice);
    }
    invoice.change().narrow_gap_v4();
    invoice.change().follow_reopened_row_v4();
    invoice.change().question_disputes_of_paid_row_v4();
    invoice.change().end_idle_entry_questions_v4();
    note_shared_change_v4(cx, invoice);
    invoice.change().end_idle_share_questions_v4();
    invoice.change().assign_refunds_v4();
    let balance = invoice.balance_v4();
    let is_outdated = balance.due != due_before
        || invoice.has_closed_row_v4()
        || invoice.review_reason_v4(&balance).is_some();
    if is_outdated && rule!(ChangedAmountWithdrawsAttempt) {
        withdraw_outdated_v4(cx, invoice);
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

pub(super) fn withdraw_outdated_v4(cx: &mut Context, invoice: &mut InvoiceHandle) {
    let Some(attempt) = invoice
        .unresolved_attempt()
        .filter(|attempt| attempt.state == AttemptState::Open)
    else {
        return;
    };
    let number = Some(attempt.number);
    invoice.change().slot.withdraw();
    invoice.change().end_waits(cx.scalars.now);
    let id = Some(&invoice.id);
    cx.append_audit(AuditEvent::AttemptOutdated, id, FencingToken::NONE, number);
}

/// Sets the status of an invoice with entries. An unresolved attempt may still charge, so the
/// decision waits for its end.
pub(crate) fn decide_by_balance_v4(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    cause: MoneyChangeCause,
) {
    let sums = invoice.sums_v4();
    let balance = sums.balance;
    let phase = invoice.phase;
    let is_unresolved = invoice.unresolved_attempt().is_some();
    match invoice.review_reason_v4(&balance) {
        Some(reason) if !is_unresolved || cause == MoneyChangeCause::Contradiction => {
            return review_money_v4(cx, invoice, reason, cause);
        }
        None if invoice.has_withdrawn_attempt()
            && phase != Phase::Review(ReviewReason::Unanswered) =>
        {
            // A worker can end the attempt only outside of a review.
            if phase != Phase::Ready {
                close_invoice(
                    cx,
                    invoice,
                    Phase::Ready,
                    AuditEvent::Requeued { reason: None },
                );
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
            balance.owed > 0 && (balance.owed + gap >= sums.whole || invoice.is_paid_by_row_v4())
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
            invoice
                .change()
                .if_it_stays_settled_v4(Invoice::owe_again_v4);
            (Phase::Paid, AuditEvent::Paid)
        }
        _ if is_closed => {
            let by_row = match invoice.decision_v4() {
                Some(Decision::Cancelled { by_row, .. }) => by_row,
                Some(Decision::Accepted { .. }) | None => invoice.is_given_up_v4(),
            };
            let reason = Evidence::new(ROW_CLOSED).ok().filter(|_| by_row);
            invoice
                .change()
                .if_it_stays_settled_v4(|invoice| invoice.give_up_rest_v4(by_row));
            (Phase::Cancelled, AuditEvent::InvoiceCancelled { reason })
        }
        // No worker charges a row that says it is paid, or an invoice that had failed.
        Phase::Ready if invoice.has_closed_row_v4() || invoice.had_failed_v4() => {
            (Phase::Failed, AuditEvent::Failed)
        }
        Phase::Ready | Phase::Failed => return,
        Phase::Review(_) if cause == MoneyChangeCause::Answer && !invoice.needs_operator_v4() => {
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
    cause: MoneyChangeCause,
) {
    let is_news = matches!(
        cause,
        MoneyChangeCause::Payment | MoneyChangeCause::Contradiction
    ) || !matches!(invoice.phase, Phase::Review(_));
    if is_news && let Some(charge) = invoice.charges.last() {
        raise_alarm(cx, &invoice.id, &charge.reference, reason);
    }
    if is_news || invoice.phase != Phase::Review(reason) {
        put_in_review(cx, invoice, reason);
    }
}
