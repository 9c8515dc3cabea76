//! An operator's decisions about a debt: to cancel it, to collect it again, to keep its payments,
//! and the answers to the account's questions. Each is a fact, and changes no other fact.

use std::sync::Arc;

use billing_account::{Account, Question};

use super::awaited::confirm_early_entry;
use super::entries::record_outcome;
use super::payers::accept_other_customer;
use super::status::{
    MoneyChangeCause, append_fact, append_from, change_money, decide_status, follow_journal,
    new_fact, suspend_schedule,
};
use crate::audit::AuditEvent;
use crate::command::{CancelDebt, Charged, EntryAnswer, RequeueInvoice, ResolveCharge};
use crate::debt::{Owner, StopReason};
use crate::entry::{Closing, VoidReason};
use crate::ids::{AttemptNumber, ClusterTime, FencingToken, Reference};
use crate::journal::{FactKind, Origin};
use crate::ledger::attempt::attempts::look_up_in_ms;
use crate::ledger::attempt::invoices::check_not_charged;
use crate::ledger::attempt::payments::{ReportedAttempt, close_object};
use crate::ledger::lease::holders::{end_lease_by_command, review_if_unanswered};
use crate::ledger::legacy::branches::{cancels_credited, keeps_each_late_payment};
use crate::ledger::legacy::own_flags::adopt_one_sum;
use crate::ledger::own_charge::answers::answer_entry;
use crate::ledger::own_charge::pending::may_wait_for_days;
use crate::ledger::own_charge::success::resolve_own_charged;
use crate::ledger::own_charge::unsent::withdraw_unsent;
use crate::ledger::own_charge::waivers::{confirm_own_payment, give_up_with_cancellation};
use crate::ledger::record::context::Context;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::{Invoice, Phase};
use crate::ledger::rows::rises::audit_rise;
use crate::rejection::{Rejection, invalid};
use crate::reply::{AttemptState, Reply, ReviewReason};
use crate::rule;

/// Cancels the unpaid rest of an invoice, ends its lease, and asks the workers to cancel a
/// provider object that can still be paid. A repeat changes nothing. Refused while an attempt
/// is unresolved, if the invoice is PAID, or if its payments are in REVIEW.
///
/// If a key was kept after "not sent", the cancellation waits for the look-up of that key.
pub(crate) fn cancel(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    debt: &CancelDebt,
) -> Result<Reply, Rejection> {
    let is_repeat = invoice.phase == Phase::Cancelled
        && !cancels_credited(cx, invoice)
        && !invoice.asks_about_cancellation();
    if is_repeat || invoice.awaits_look_up_to_cancel() || invoice.ignores_cancellation(debt) {
        return invoice.status_reply();
    }
    if !invoice.is_in_review_for_row_alone() {
        check_not_charged(invoice)?;
    }
    invoice.change().open_journal();
    suspend_schedule(cx, invoice);
    if let Some(number) = withdraw_unsent(cx, invoice) {
        end_lease_by_command(cx, invoice);
        return request_withdrawal(cx, invoice, debt, number);
    }
    let account = give_up_rest(cx, invoice, debt.stop_reason);
    let what = AuditEvent::InvoiceCancelled {
        reason: debt.cancel.reason.clone(),
    };
    cx.append_audit(what, Some(&invoice.id), FencingToken::NONE, None);
    invoice.change().set_phase(Phase::Cancelled);
    close_object(cx, invoice);
    end_lease_by_command(cx, invoice);
    if invoice.review_reason(&account).is_some() {
        decide_status(cx, invoice, &account, MoneyChangeCause::Other);
    }
    invoice.status_reply()
}

/// Cancels an invoice, even while an attempt is open. Refused while the attempt is `Closing`:
/// declined, but not proven final. Without an attempt to withdraw, refuses what `cancel`
/// refuses.
///
/// If no payment can still succeed, the invoice is CANCELLED at once. Otherwise the attempt is
/// withdrawn: the next holder cancels the payment at the provider, and the invoice then becomes
/// CANCELLED. If the charge succeeds first, the invoice goes to REVIEW. If only the provider object of an ended attempt can still be paid, the ledger
/// adds a withdrawn attempt for it.
pub(crate) fn withdraw_invoice(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    withdraw: &CancelDebt,
) -> Result<Reply, Rejection> {
    let id = &withdraw.cancel.invoice;
    if invoice.ignores_cancellation(withdraw) {
        return invoice.status_reply();
    }
    if invoice.needs_withdrawal()? {
        invoice.change().open_journal();
        suspend_schedule(cx, invoice);
        let number = invoice.change().slot.add_withdrawn(id, cx.lease_time())?;
        return request_withdrawal(cx, invoice, withdraw, number);
    }
    let Some(attempt) = invoice
        .unresolved_attempt()
        .filter(|_| invoice.phase == Phase::Ready)
    else {
        return cancel(cx, invoice, withdraw);
    };
    let number = attempt.number;
    match attempt.state {
        AttemptState::Withdrawn if invoice.is_cancelled() => {
            return invoice.status_reply();
        }
        AttemptState::Open | AttemptState::Withdrawn => {}
        AttemptState::Closing if may_wait_for_days(cx, attempt) => {}
        AttemptState::Closing
        | AttemptState::Settled
        | AttemptState::Declined
        | AttemptState::Cancelled => {
            return Err(Rejection::Closing {
                invoice: id.clone(),
                number,
                look_up_in_ms: look_up_in_ms(cx, attempt),
            });
        }
    }
    invoice.change().open_journal();
    suspend_schedule(cx, invoice);
    invoice.change().slot.withdraw();
    request_withdrawal(cx, invoice, withdraw, number)
}

/// Records the cancellation, and makes the invoice due at once so that a worker cancels the
/// payment.
fn request_withdrawal(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    withdraw: &CancelDebt,
    number: AttemptNumber,
) -> Result<Reply, Rejection> {
    let id = &withdraw.cancel.invoice;
    let now = cx.scalars.now;
    give_up_rest(cx, invoice, withdraw.stop_reason);
    let changed = invoice.change();
    changed.phase = Phase::Ready;
    changed.end_waits(now);
    let what = AuditEvent::WithdrawalAsked {
        reason: withdraw.cancel.reason.clone(),
    };
    cx.append_audit(what, Some(id), FencingToken::NONE, Some(number));
    review_if_unanswered(cx, invoice);
    invoice.status_reply()
}

/// Records the cancellation. [`StopReason::RowClosed`] also closes the invoice's row.
fn give_up_rest(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    reason: Option<StopReason>,
) -> Arc<Account> {
    let row = invoice
        .extension
        .row
        .clone()
        .filter(|_| reason == Some(StopReason::RowClosed));
    let by_row = row.is_some();
    if let Some(mut row) = row {
        // The row may be closed because the customer has paid its 80 in the shop. Until a
        // report says so or not, that payment is no sum to refund.
        row.remainder = true;
        row.closed_by.get_or_insert_with(|| row.counted.clone());
        row.closing = Some(Closing {
            at: cx.wall_latest(),
            is_void: true,
            had_failed: invoice.has_failed(),
        });
        append_fact(cx, invoice, FactKind::RowAssumed(row));
    }
    adopt_one_sum(cx, invoice);
    let earlier = invoice.account().book.cancellation;
    if earlier.is_none_or(|earlier| earlier.by_row != by_row) {
        append_fact(cx, invoice, FactKind::Cancelled { by_row });
        invoice.change().extension.kept_before_return = None;
    }
    give_up_with_cancellation(cx, invoice);
    invoice.change().extension.stop_reason = None;
    follow_journal(cx, invoice)
}

/// Makes a FAILED, CANCELLED or REVIEW invoice PENDING again, with a fresh retry schedule.
/// Refused while an attempt is unresolved, payments are in REVIEW or look-ups are in question,
/// or if nothing would be due. A CANCELLED invoice loses its charge request, if any, and the
/// operator then owns its debt. It goes to REVIEW instead if it is not clear how much is due. A
/// PAID own invoice is requeued only for its open sum.
///
/// If the review is only about disputes, the requeue confirms that the amount of the invoice's
/// row includes them. If nothing is then due or the row is closed, the balance decides the
/// status.
///
/// It also accepts a rise of the row that the operator must have seen: see `rise_for_requeue`.
pub(crate) fn requeue_invoice(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    requeue: &RequeueInvoice,
) -> Result<Reply, Rejection> {
    let account = invoice.account();
    let is_about_disputes = account.questions_only_disputes() && invoice.share_question().is_none();
    let is_uncollected = invoice.is_settled() && account.sums.uncollected() > 0;
    check_requeue(invoice, is_about_disputes, is_uncollected)?;
    let mut facts: Vec<FactKind> = account
        .questions
        .iter()
        .filter(|(_, question)| *question != Question::RefundPurpose)
        .map(|(entry, _)| FactKind::Confirmed {
            entry: entry.clone(),
        })
        .collect();
    let answers = facts.clone();
    let has_closing = account.row().is_some_and(|row| row.closing.is_some());
    let is_closed = account.book.cancellation.is_some() || has_closing || is_uncollected;
    if is_closed || account.is_stopped_by_loss {
        invoice.check_room()?;
        facts.push(FactKind::Requeued);
    }
    let rise = invoice.rise_for_requeue(&account);
    if let Some(rise) = &rise {
        invoice.check_room()?;
        facts.push(FactKind::RiseAccepted(rise.clone()));
    }
    let owed = invoice.account_after(facts.iter().map(|kind| new_fact(cx, invoice, kind.clone())));
    let is_unclear = invoice.review_reason(&owed).is_some();
    let is_settled = owed.balance.due == 0 && !is_unclear;
    let what = AuditEvent::Requeued {
        reason: requeue.reason.clone(),
    };
    if is_about_disputes && (is_settled || invoice.has_closed_row()) {
        cx.append_audit(what, Some(&invoice.id), FencingToken::NONE, None);
        return append_facts(cx, invoice, MoneyChangeCause::Answer, answers);
    }
    if is_settled || (is_unclear && invoice.phase != Phase::Cancelled) {
        let bound = if owed.rise.is_some() || invoice.extension.awaited_void_row.is_some() {
            "that of an invoice without a question about a row: answer that first"
        } else if owed.lost_change().is_some() {
            "that of an invoice without a question about a restore: answer that first"
        } else {
            "an invoice on which something is due"
        };
        return Err(invalid("invoice_id", bound));
    }
    cx.append_audit(what, Some(&invoice.id), FencingToken::NONE, None);
    if let Some(rise) = rise {
        audit_rise(cx, invoice, rise.open, false);
    }
    if is_unclear {
        invoice.change().open_journal();
        invoice.change().restart_collection(cx.scalars.now);
        return append_facts(cx, invoice, MoneyChangeCause::Other, facts);
    }
    if !facts.is_empty() || invoice.has_balance() {
        invoice.change().open_journal();
        for fact in facts {
            append_fact(cx, invoice, fact);
        }
        follow_journal(cx, invoice);
    }
    if owed.balance.due > account.balance.due {
        cx.effects.newly_due.push(invoice.id.clone());
    }
    invoice.change().collect_again(cx.scalars.now);
    invoice.status_reply()
}

fn check_requeue(
    invoice: &Invoice,
    is_about_disputes: bool,
    is_uncollected: bool,
) -> Result<(), Rejection> {
    invoice.check_nothing_pending()?;
    invoice.check_news_recorded()?;
    if invoice.asks_about_look_up() {
        let bound = "that of an invoice whose look-ups are not in question: search the provider \
                     for its payments, and run `billingctl invoice answer --look-up-checked`";
        return Err(invalid("invoice_id", bound));
    }
    if is_uncollected {
        return Ok(());
    }
    let is_checked = match invoice.unresolved_attempt() {
        Some(_) => rule!(RequeueWaitsForAttempt),
        None => !is_about_disputes,
    };
    if is_checked {
        check_not_charged(invoice)?;
    }
    let id = invoice.id.clone();
    match invoice.phase {
        _ if invoice.submission.is_none() => Err(Rejection::NotSubmitted { invoice: id }),
        Phase::Failed | Phase::Cancelled | Phase::Review(_) => Ok(()),
        Phase::Ready | Phase::Paid => Err(Rejection::WrongStatus {
            invoice: id,
            status: invoice.status(),
            wanted: "FAILED, CANCELLED or REVIEW".into(),
        }),
    }
}

/// Appends these facts in one change of money, and replies with the new status.
pub(super) fn append_facts(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    cause: MoneyChangeCause,
    facts: impl IntoIterator<Item = FactKind>,
) -> Result<Reply, Rejection> {
    change_money(cx, invoice, cause, |cx, invoice| {
        for fact in facts {
            append_fact(cx, invoice, fact);
        }
    });
    invoice.status_reply()
}

/// Records a payment that an operator has found. If it is recorded already, the operator
/// thereby confirms that it pays the invoice.
pub(crate) fn resolve_charged(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    resolve: &ResolveCharge,
    charged: &Charged,
) -> Result<Reply, Rejection> {
    let id = &charged.reference;
    let number = resolve.key.number;
    // Only the operator says that this payment has succeeded.
    cx.origin = Origin::Operator;
    let asked_about_version = invoice.asks_about_version();
    if resolve_own_charged(cx, invoice, number, charged)? {
        audit_resolved(cx, invoice, resolve, Some(number));
        return invoice.status_reply();
    }
    let account = invoice.account();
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
            invoice.check_room()?;
            audit_resolved(cx, invoice, resolve, audited);
            if account.book.has_one_sum {
                if asked_about_version && account.question_about(id).is_none() {
                    // That answer says nothing about the sum, and nor does its repeat.
                    let entry = id.clone();
                    append_from(cx, Origin::Ledger, invoice, FactKind::Confirmed { entry });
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

/// Takes the strike of a payment back, because the provider shows that payment as the result of
/// the unresolved attempt. Its refunds and disputes count again too. Without such an attempt,
/// the request may be a late copy of an earlier one, so it must be confirmed.
fn resolve_struck(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    resolve: &ResolveCharge,
    charged: &Charged,
    struck_at: usize,
) -> Result<(), Rejection> {
    let id = &charged.reference;
    let keyed = ReportedAttempt::resolved(resolve.key.number);
    let made_by = invoice.attempt_paid_by(id, Some(keyed));
    let account = invoice.account();
    let line = account.book.line(id);
    if line.is_some_and(|line| line.posting.share_of.is_some()) {
        return Err(invalid(
            "reference",
            "that of no share: split its payment again",
        ));
    }
    if made_by.is_none() && !cx.act.confirmed {
        return Err(invalid(
            "reference",
            "that of a payment which is not struck: undo its strike",
        ));
    }
    invoice.check_room()?;
    let undone = FactKind::Undone {
        position: struck_at as u32,
    };
    if line.is_none() {
        // Release 2 has kept only the id, so the payment is recorded anew.
        append_fact(cx, invoice, undone);
        follow_journal(cx, invoice);
        return record_outcome(cx, invoice, keyed, charged).map(drop);
    }
    change_money(cx, invoice, MoneyChangeCause::Payment, |cx, invoice| {
        append_fact(cx, invoice, undone);
        if let Some(number) = made_by {
            invoice.change().slot.settle(number, id);
        }
        let reference = id.clone();
        let what = AuditEvent::Charged { reference };
        cx.append_audit(what, Some(&invoice.id), FencingToken::NONE, made_by);
    });
    Ok(())
}

/// An operator has looked at the payments of an invoice in REVIEW, and they pay it. A second
/// payment too many must still be refunded or struck, and a part payment stays a part.
fn accept_payments(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    account: &Account,
    payment: &Reference,
) -> Result<Reply, Rejection> {
    let is_asked = |question| account.asked(question).next().is_some();
    if account.question_about(payment) == Some(Question::PaidBeforeCancellation) {
        let payment = payment.clone();
        return append_facts(
            cx,
            invoice,
            MoneyChangeCause::Other,
            [FactKind::Kept { payment }],
        );
    }
    // A confirmation answers none of these, and would give up the rest.
    if invoice.share_question().is_some()
        || account.asks_about_row()
        || account.is_money_unsure
        || invoice.is_in_review_for_lost_change()
        || invoice.extension.awaited_void_row.is_some()
        || is_asked(Question::OtherDebt)
        || is_asked(Question::MaybeSubtracted)
        || is_asked(Question::OtherCustomer)
        || is_asked(Question::RefundPurpose)
        || is_asked(Question::SecondId)
        || is_asked(Question::MoneyBack)
        || account.rule_change.is_some_and(|change| change.old_due > 0)
    {
        return invoice.status_reply();
    }
    // A paid row may list our 30 and 50 under other references. Only the operator can know.
    let is_about_closed_row = invoice.has_closed_row() && is_asked(Question::Uncounted);
    let has_rest =
        account.balance.due > 0 && (is_asked(Question::Uncounted) || is_asked(Question::Short));
    let is_late = account.is_cancelled_by_operator() && keeps_each_late_payment(cx);
    let was_owed = is_late && account.fits_cancelled_debt();
    let is_overpaid = (account.balance.to_refund > 0 && !was_owed) || account.awaits_dispute();
    if (has_rest || (invoice.charges.len() > 1 && is_overpaid)) && !is_about_closed_row {
        return invoice.status_reply();
    }
    if has_rest {
        let confirmed = account
            .questions
            .iter()
            .map(|(entry, _)| FactKind::Confirmed {
                entry: entry.clone(),
            });
        return append_facts(cx, invoice, MoneyChangeCause::Other, confirmed);
    }
    let confirmed = new_fact(cx, invoice, FactKind::Accepted { owed: None });
    let sums = invoice.account_after([confirmed]).sums;
    // A gift has lowered the overpayment already, so the merchant keeps only the money held.
    let held = sums.balance.paid.saturating_sub(sums.balance.refunded);
    let kept = sums.covered.min(held.max(sums.whole));
    // The rest stays cancelled, so a further payment raises the same question.
    if is_late && kept < sums.whole && !is_about_closed_row {
        return append_facts(
            cx,
            invoice,
            MoneyChangeCause::Other,
            [FactKind::PartWasOwed],
        );
    }
    // Without a sum, the invoice still follows its row. A closed row would ask again.
    let owed = (kept != sums.whole || is_about_closed_row).then_some(kept);
    append_facts(
        cx,
        invoice,
        MoneyChangeCause::Other,
        [FactKind::Accepted { owed }],
    )
}

/// Records an operator's word that the part of a refund in question was a gift, or has returned
/// an overpayment. After a gift, a further part may be in question. Refused unless the ledger
/// asks. The repeat of the last answer changes nothing.
///
/// The invoice goes on as after a correction, because the question often follows one.
pub(super) fn explain_refund(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    refund: &Reference,
    was_gift: bool,
) -> Result<Reply, Rejection> {
    let account = invoice.account();
    let line = account.book.line(refund);
    let is_asked = account.question_about(refund) == Some(Question::RefundPurpose);
    let Some(line) = line.filter(|_| is_asked && invoice.has_journal()) else {
        let explained = line.and_then(|line| Some((line.explained?, line.amount)));
        return match explained {
            Some((returned, amount)) if was_gift && returned < amount => invoice.status_reply(),
            Some((1.., _)) if !was_gift => invoice.status_reply(),
            _ => Err(invalid(
                "entry_id",
                "that of a refund which the REVIEW asks about",
            )),
        };
    };
    invoice.check_room()?;
    let purposes = &account.purposes;
    let returned = if was_gift {
        purposes.below_most.by(line)
    } else {
        purposes.most.by(line)
    };
    let gift = line.amount - returned;
    let what = AuditEvent::RefundExplained {
        refund: refund.clone(),
        gift,
        returned,
    };
    cx.append_audit(what, Some(&invoice.id), FencingToken::NONE, None);
    let refund = refund.clone();
    let answer = if was_gift && returned > purposes.least.by(line) {
        FactKind::GiftConfirmed { refund, gift }
    } else {
        FactKind::RefundExplained { refund, returned }
    };
    append_facts(cx, invoice, MoneyChangeCause::Correction, [answer])
}

/// Lets the invoice go on with the sums of today's rules. If something is due, an operator then
/// starts the charge. Changes nothing unless the ledger asks.
pub(super) fn accept_new_rules(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
) -> Result<Reply, Rejection> {
    if !invoice.has_journal() || invoice.account().rule_change.is_none() {
        return invoice.status_reply();
    }
    invoice.check_room()?;
    cx.append_audit(
        AuditEvent::NewRulesAccepted,
        Some(&invoice.id),
        FencingToken::NONE,
        None,
    );
    append_facts(
        cx,
        invoice,
        MoneyChangeCause::Other,
        [FactKind::RulesAccepted],
    )
}

impl Invoice {
    /// Whether this is an older worker's word that the row is closed or not due, for an invoice that
    /// follows the readings of its row.
    pub(super) fn ignores_cancellation(&self, debt: &CancelDebt) -> bool {
        debt.stop_reason == Some(StopReason::RowClosed) && self.books().is_some()
    }

    /// Whether something is due, and only a question about a row keeps the invoice in REVIEW. Its
    /// payments are then not in question.
    fn is_in_review_for_row_alone(&self) -> bool {
        let is_about_row = matches!(
            self.phase,
            Phase::Review(ReviewReason::RowRaised | ReviewReason::VoidRow)
        );
        is_about_row && self.unresolved_attempt().is_none() && self.balance().due > 0
    }

    /// Makes the invoice PENDING and due now, with all its retries.
    fn collect_again(&mut self, now: ClusterTime) {
        self.restart_collection(now);
        self.phase = Phase::Ready;
        if !rule!(RequeueWaitsForAttempt) {
            self.slot.sabotage_attempt();
        }
    }

    /// Drops the waits and failures from before a requeue, also if a REVIEW comes first.
    fn restart_collection(&mut self, now: ClusterTime) {
        // A worker must see that an operator has overruled its suspicion of a repeat.
        self.extension
            .stop_reason
            .take_if(|reason| *reason != StopReason::RowRepeated);
        // Cancel and requeue is how an operator drops a charge request for a wrong customer or
        // account. The cancellation has removed the request's details already.
        if self.phase == Phase::Cancelled
            && self.extension.order.take().is_some()
            && let Some(stated) = &mut self.extension.stated
        {
            stated.owner = Owner::Operator;
        }
        self.extension.suspended = None;
        self.extension.grace_until = None;
        self.restart_schedule(now);
    }
}
