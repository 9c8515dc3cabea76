//! What follows when a fact joins an invoice's journal: an attempt for the old amount is withdrawn,
//! its provider object is marked for cancellation, and the balance decides the status.

use std::sync::Arc;

use billing_account::{Account, Question, is_correction};

use super::awaited::match_early_entries;
use super::debts::forget_amount_refusals;
use super::payers::answer_payer_questions;
use crate::audit::AuditEvent;
use crate::collection::UnpaidCause;
use crate::debt::ROW_CLOSED;
use crate::entry::VoidReason;
use crate::ids::{Evidence, FencingToken, InvoiceId, Reference};
use crate::journal::{Fact, FactKind, Origin};
use crate::ledger::attempt::invoices::{close_invoice, put_in_review};
use crate::ledger::attempt::payments::close_object;
use crate::ledger::collection::late_returns::note_late_return;
use crate::ledger::lease::holders::review_if_unanswered;
use crate::ledger::legacy::branches::{count_excess_alarm, note_correction};
use crate::ledger::legacy::own_flags::adopt_one_sum;
use crate::ledger::orders::requests::{after_attempt, end_request};
use crate::ledger::own_charge::unsent::withdraw_unsent;
use crate::ledger::record::context::Context;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::{Charge, Invoice, Phase};
use crate::ledger::sharing::candidates::follow_shared_change;
use crate::limits::{CORRECTION_GRACE_MS, FACTS_MAX, FACTS_RESERVED, STRUCK_KEPT_MAX};
use crate::order::{OrderStage, SuspendedSchedule};
use crate::rejection::{Rejection, invalid};
use crate::reply::{Alarm, AttemptState, ReviewReason};
use crate::rule;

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
    /// A row has given its total. After a question, or once a void row is back, the invoice goes on as
    /// before.
    RowRead,
    Other,
}

impl Invoice {
    /// Returns the stored journal. The first call stores what followed from the older fields, so a
    /// rule must make it before it changes the debt, a payment, the phase or an attempt.
    pub(crate) fn open_journal(&mut self) -> &mut Vec<Fact> {
        if !self.has_journal() {
            self.convert_to_journal();
        }
        self.extension.journal.get_or_insert_default()
    }

    /// Refuses an operator's fact, or the closing of a row, if the journal is nearly full. The last
    /// places are for money that the provider reports.
    pub(crate) fn check_room(&self) -> Result<(), Rejection> {
        self.check_facts(FACTS_MAX - FACTS_RESERVED)
    }

    /// Refuses the report of an open row earlier still. A row that gains a late fee every day must
    /// leave room for its payment or its cancellation.
    pub(crate) fn check_room_for_row(&self) -> Result<(), Rejection> {
        self.check_facts(FACTS_MAX - FACTS_RESERVED - FACTS_RESERVED / 2)
    }

    fn check_facts(&self, max: usize) -> Result<(), Rejection> {
        if self.journal().len() >= max {
            let bound =
                format!("that of an invoice whose money has changed fewer than {max} times");
            return Err(invalid("invoice_id", bound));
        }
        Ok(())
    }

    /// Whether workers or an application may charge the invoice, now or after a retry.
    pub(crate) fn is_open(&self) -> bool {
        matches!(self.phase, Phase::Ready | Phase::Failed)
    }

    /// Whether it is FAILED because of a loss, and not because of its schedule.
    fn is_stopped_by_loss(&self) -> bool {
        self.phase == Phase::Failed && self.account().is_stopped_by_loss
    }

    /// Whether it was FAILED when its row was closed, and no operator has requeued it since.
    fn had_failed(&self) -> bool {
        let closing = self.extension.row.as_ref().and_then(|row| row.closing);
        closing.is_some_and(|closing| closing.had_failed)
    }

    /// Whether the newest attempt was declined for good.
    fn is_declined_for_good(&self) -> bool {
        let newest = self
            .slot
            .attempts()
            .iter()
            .rfind(|attempt| attempt.terms.is_some());
        let decline = newest.and_then(|attempt| attempt.decline.as_ref());
        decline.is_some_and(|decline| !decline.retryable && self.retries > 0)
    }

    /// Whether workers must wait for an operator: the invoice has failed, was charged, or has lost
    /// money.
    fn needs_operator(&self, account: &Account) -> bool {
        self.is_declined_for_good() || self.had_failed() || was_charged_or_lost(account)
    }

    /// Brings the fields that older rules and clients read in line with the journal: the row, the
    /// payments and the struck ids. Ends the questions about a row that the journal has answered.
    /// Returns the payments that no longer count.
    fn update_copies(&mut self, account: &Account, evidence: &Evidence) -> Vec<Charge> {
        if account.book.total.is_none() {
            self.extension.row = account.row().cloned().map(Box::new);
        }
        if self
            .extension
            .rise
            .as_ref()
            .is_some_and(|rise| self.has_taken(rise))
        {
            self.extension.rise = None;
        }
        // If money is due again, a worker looks at the void row before it charges.
        if account.balance.due == 0 {
            self.extension.awaited_void_row = None;
        }
        let is_received = |id: &Reference| account.received().any(|line| line.id() == id);
        let mut gone = self.charges.clone();
        gone.retain(|charge| !is_received(&charge.reference));
        for charge in &gone {
            let object = self.object.clone();
            self.strike(&charge.reference, evidence);
            // The customer can pay the object of a failed debit again. So it may be with an object
            // whose id an operator has typed by mistake.
            let void = account.book.void_of(&charge.reference);
            if void.is_some_and(|void| void.reason != VoidReason::Struck) {
                self.object = object;
            }
        }
        for line in account.received() {
            let is_listed = |charge: &Charge| charge.reference == *line.id();
            if let Some(number) = line.posting.number
                && !self.charges.iter().any(is_listed)
            {
                self.charges.push(Charge {
                    reference: line.id().clone(),
                    number,
                    amount: line.posting.amount,
                    currency: line.posting.currency,
                });
                self.slot.settle(number, line.id());
                self.return_to_own_attempt(line.id());
            }
        }
        let struck = struck_ids(account);
        if !struck.is_empty() || self.notes.is_some() {
            self.notes_mut().struck = struck;
        }
        gone
    }
}

/// Whether the invoice has had a loss, or a payment of ours, which was for all that was due. After
/// either, only an operator starts another charge.
fn was_charged_or_lost(account: &Account) -> bool {
    account.has_lost_money() || account.book.lines.iter().any(|line| line.posting.own)
}

/// Returns the payments that a gate must not record again. A failed debit is left out, because
/// its object may still succeed. So is another customer's payment: a gate of an earlier release
/// would ask about it before each charge, and a worker would take it for a loss.
fn struck_ids(account: &Account) -> Vec<Reference> {
    let book = &account.book;
    let payments = book.lines.iter().filter(|line| line.kind().is_money_in());
    let mut gone: Vec<_> = payments
        .filter(|line| !line.is_received() && !book.is_of_other_customer(line))
        .collect();
    gone.sort_by_key(|line| line.changed_at);
    let is_reversed = |id| {
        book.void_of(id)
            .is_some_and(|void| void.reason == VoidReason::Reversed)
    };
    book.void_ids
        .iter()
        .map(|(id, _)| id)
        .chain(gone.into_iter().map(|line| line.id()))
        .filter(|id| !is_reversed(id))
        .take(STRUCK_KEPT_MAX)
        .cloned()
        .collect()
}

/// Builds a fact that the sender of the current command has told.
pub(crate) fn new_fact(cx: &Context, invoice: &Invoice, kind: FactKind) -> Fact {
    Fact {
        kind,
        origin: cx.origin,
        recorded_at: Some(cx.wall_earliest()),
        status: invoice.status(),
    }
}

/// Appends a fact that the sender of the current command has told. Unless the fact can change
/// no sum, the caller must be inside of [`change_money`].
pub(crate) fn append_fact(cx: &Context, invoice: &mut InvoiceHandle, kind: FactKind) {
    append_from(cx, cx.origin, invoice, kind);
}

/// Like [`append_fact`], with another origin.
pub(crate) fn append_from(
    cx: &Context,
    origin: Origin,
    invoice: &mut InvoiceHandle,
    kind: FactKind,
) {
    let fact = Fact {
        origin,
        ..new_fact(cx, invoice, kind)
    };
    if is_correction(&fact) {
        note_correction(cx, invoice);
    }
    let invoice = invoice.change();
    invoice.account_cache.clear();
    let journal = invoice.open_journal();
    journal.reserve_exact(1);
    journal.push(fact);
}

/// Updates the record's copies of its journal, and audits each payment that no longer counts.
/// Returns the account.
pub(super) fn follow_journal(cx: &mut Context, invoice: &mut InvoiceHandle) -> Arc<Account> {
    let account = invoice.account();
    let evidence = cx.evidence.take().unwrap_or_else(|| {
        Evidence::new("it no longer counts on the invoice of its payment").expect("a short text")
    });
    for gone in invoice.change().update_copies(&account, &evidence) {
        let what = AuditEvent::PaymentStruck {
            reference: gone.reference,
            evidence: evidence.clone(),
        };
        cx.append_audit(
            what,
            Some(&invoice.id),
            FencingToken::NONE,
            Some(gone.number),
        );
    }
    account
}

/// Runs `change`, which appends facts to the invoice's journal, and then everything that
/// follows from them.
pub(crate) fn change_money(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    cause: MoneyChangeCause,
    change: impl FnOnce(&mut Context, &mut InvoiceHandle),
) {
    let before = invoice.balance();
    let due_before = before.due;
    let was_open = invoice.is_open();
    invoice.change().open_journal();
    adopt_one_sum(cx, invoice);
    let was_stopped = invoice.is_stopped_by_loss();
    let asked_about_refund = matches!(invoice.phase, Phase::Review(_))
        && invoice
            .account()
            .asked(Question::RefundPurpose)
            .next()
            .is_some();
    let was_waiting = invoice.is_in_review_for_lost_change()
        || (matches!(invoice.phase, Phase::Review(_)) && invoice.asks_about_payer());
    change(cx, invoice);
    answer_payer_questions(cx, invoice);
    let is_first_statement = invoice.awaits_debt() && invoice.submission.is_some();
    if is_first_statement {
        match_early_entries(cx, invoice);
    }
    let mut account = follow_journal(cx, invoice);
    if has_row_returned(invoice, &account) {
        append_from(cx, Origin::Ledger, invoice, FactKind::RowReturned);
        invoice.change().extension.stop_reason = None;
        account = invoice.account();
    }
    // The ledger compares a sign with the debt only once: as soon as it has both.
    let is_sign = |fact: &Fact| matches!(fact.kind, FactKind::LostChangeFound(_));
    let is_new_sign = invoice.journal().last().is_some_and(is_sign);
    if (is_new_sign || is_first_statement) && invoice.explains_lost_change(&account) {
        let due = account.balance.due;
        append_from(
            cx,
            Origin::Ledger,
            invoice,
            FactKind::LostChangeEnded { due },
        );
        account = invoice.account();
    }
    follow_shared_change(cx, invoice, &account);
    note_late_return(cx, invoice, &account, before.owed);

    let due = account.balance.due;
    if due > due_before {
        cx.effects.newly_due.push(invoice.id.clone());
    }
    let is_outdated =
        due != due_before || invoice.has_closed_row() || invoice.review_reason(&account).is_some();
    if is_outdated && rule!(ChangedAmountWithdrawsAttempt) {
        withdraw_outdated(cx, invoice);
        close_object(cx, invoice);
    }
    // A fact that ends the question about a refund is as good as an operator's answer. A strike
    // starts no charge, though.
    let is_strike = |fact: &Fact| matches!(fact.kind, FactKind::Struck { .. });
    let is_answered = asked_about_refund && !invoice.journal().last().is_some_and(is_strike);
    let cause = if is_answered && invoice.review_reason(&account).is_none() {
        MoneyChangeCause::Correction
    } else {
        cause
    };
    let is_correction = cause == MoneyChangeCause::Correction;
    let has_wait_ended = was_waiting && invoice.review_reason(&account).is_none();
    let cause = if has_wait_ended && !is_correction {
        MoneyChangeCause::WaitEnded
    } else {
        cause
    };
    if is_correction && due > 0 && (due > due_before || !was_open || was_stopped) {
        let until = cx.scalars.now.plus(CORRECTION_GRACE_MS);
        invoice.change().extension.grace_until = Some(until);
    }
    // An undo returns a FAILED invoice to its schedule only if the mistake has ended that.
    let cause = if is_correction && invoice.phase == Phase::Failed && !was_stopped {
        MoneyChangeCause::Other
    } else {
        cause
    };
    decide_status(cx, invoice, &account, cause);
    // The bank took our 80 back before the debt was stated again. Only an operator charges
    // anew.
    if is_first_statement && invoice.phase == Phase::Ready && account.balance.disputed > 0 {
        close_invoice(cx, invoice, Phase::Failed, AuditEvent::Failed);
    }
    if was_open && due != due_before && due > 0 {
        forget_amount_refusals(cx, invoice, due < due_before);
    }
    after_attempt(cx, invoice);
    // A job has asked for 50, and a deposit of 30 comes first. No worker may charge it 20.
    if invoice
        .extension
        .only_amount
        .is_some_and(|amount| amount.get() != due)
    {
        end_request(cx, invoice);
    }
}

pub(crate) fn withdraw_outdated(cx: &mut Context, invoice: &mut InvoiceHandle) {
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

/// Sets the status that the account asks for. An unresolved attempt may still charge, so the
/// decision waits for its end.
pub(crate) fn decide_status(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    account: &Account,
    cause: MoneyChangeCause,
) {
    let review = invoice.review_reason(account);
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
        move_to(
            cx,
            invoice,
            Phase::Ready,
            AuditEvent::Requeued { reason: None },
        );
    } else if is_due && !invoice.awaits_debt() {
        decide_collection(cx, invoice, account, cause);
    } else if withdraw_unsent(cx, invoice).is_some() {
        move_to(
            cx,
            invoice,
            Phase::Ready,
            AuditEvent::Requeued { reason: None },
        );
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
        move_to(
            cx,
            invoice,
            Phase::Ready,
            AuditEvent::Requeued { reason: None },
        );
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
        !account.is_stopped_by_loss && invoice.change().resume_schedule()
    } else {
        invoice.phase == Phase::Ready
    };
    // No worker charges a row that says it is paid, or an invoice that had failed.
    if goes_on && !invoice.has_closed_row() && !invoice.had_failed() {
        move_to(
            cx,
            invoice,
            Phase::Ready,
            AuditEvent::Requeued { reason: None },
        );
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
            append_from(cx, Origin::Ledger, invoice, cancelled);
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

fn move_to(cx: &mut Context, invoice: &mut InvoiceHandle, phase: Phase, what: AuditEvent) {
    if invoice.phase != phase {
        close_invoice(cx, invoice, phase, what);
    }
}

/// Remembers how an open invoice is being collected, before money or a cancellation closes it.
/// Stores nothing if workers could simply charge it.
pub(super) fn suspend_schedule(cx: &Context, invoice: &mut InvoiceHandle) {
    // The schedule from before a loss or a look-up is stored already.
    if !invoice.is_open() || invoice.is_stopped_by_loss() || invoice.is_suspended_for_look_up() {
        return;
    }
    let before_customer = invoice.extension.before_customer;
    let order = invoice.extension.order.as_deref();
    let schedule = SuspendedSchedule {
        was_failed: invoice.has_failed() || invoice.is_declined_for_good(),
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
        && !invoice.asks_only_about_others()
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
        if second_id.is_some() || invoice.has_money_in_excess() {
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

pub(crate) fn raise_alarm(
    cx: &mut Context,
    id: &InvoiceId,
    payment: &Reference,
    reason: ReviewReason,
) {
    cx.scalars.charge_alarms += 1;
    cx.effects.alarms.push(Alarm {
        invoice: id.clone(),
        reference: payment.clone(),
        reason,
    });
}

impl Invoice {
    /// Why an operator must decide about the money of this invoice. None: no need.
    pub(crate) fn review_reason(&self, account: &Account) -> Option<ReviewReason> {
        let awaits_split = self.share_question().map(|_| ReviewReason::OtherSum);
        // A rise leaves the old amount owed, so it withdraws no attempt.
        let is_raised = account.rise.is_some() && self.unresolved_attempt().is_none();
        // This wait ends once nothing is due: see `update_copies`.
        let awaits_void_row = self.extension.awaited_void_row.is_some();
        let has_lost_change =
            account.lost_change().is_some() && account.balance.due > 0 && rule!(LostChangeReviewed);
        account
            .review_reason()
            .or(awaits_split)
            .or(is_raised.then_some(ReviewReason::RowRaised))
            .or(awaits_void_row.then_some(ReviewReason::VoidRow))
            .or(has_lost_change.then_some(ReviewReason::LostChange))
    }

    /// Whether the review is only about the payments of other customers or other invoices. No charge
    /// of this invoice is then unexpected.
    fn asks_only_about_others(&self) -> bool {
        let account = self.account();
        let awaits_share = self
            .share_question()
            .is_some_and(|(holder, _)| *holder != self.id);
        account.questions_only_payers() || (awaits_share && account.review_reason().is_none())
    }

    /// Returns to the schedule from before the invoice was closed. Returns whether workers go on:
    /// they do not if it had failed, is declined for good, or only its application retries.
    fn resume_schedule(&mut self) -> bool {
        let schedule = *self.extension.suspended.take().unwrap_or_default();
        self.next_try = self.next_try.max(schedule.next_try);
        if schedule.reason.is_some() {
            self.notes_mut().reason = schedule.reason;
        }
        let has_lost_money = self.account().has_lost_money();
        let has_failed = schedule.was_failed || self.is_declined_for_good();
        let Some(order) = &mut self.extension.order else {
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
}

/// Whether an invoice that its row has cancelled is owed again at once, because the row is open
/// again. Otherwise it stays CANCELLED until a worker requeues it. It does not wait for that if
/// money has come for it, or if only an operator may charge it again.
fn has_row_returned(invoice: &Invoice, account: &Account) -> bool {
    account.stop_reason().is_some()
        && !account.is_closed_by_row()
        && (invoice.phase != Phase::Cancelled
            || invoice.needs_operator(account)
            || invoice.review_reason(account).is_some())
}

impl Invoice {
    /// Whether more has come than the whole debt, or a second payment before the debt is stated. Money
    /// for a cancelled invoice counts only if billingd has taken it.
    fn has_money_in_excess(&self) -> bool {
        if self.submission.is_none() {
            return self.charges.len() > 1;
        }
        let account = self.account();
        let is_ours = account
            .received()
            .last()
            .is_some_and(|line| line.posting.own);
        account.sums.excess() > 0 && (is_ours || !account.fits_cancelled_debt())
    }
}
