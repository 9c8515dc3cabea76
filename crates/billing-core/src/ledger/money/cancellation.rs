//! Cancels the unpaid rest of an invoice. An attempt that may still charge is withdrawn first.

use std::sync::Arc;

use billing_account::Account;
use billing_types::entry::Closing;
use billing_types::{
    AttemptNumber, AttemptState, AuditEvent, Awaited, CancelDebt, Fact, FactKind, FencingToken,
    Rejection, Reply, ReviewReason, StopReason, invalid,
};

use super::additions::{cancels_credited, may_wait_for_days, undoes_all_entries};
use super::journal::{append_fact, follow_journal, open_journal};
use super::one_sum::adopt_one_sum;
use super::status::{MoneyChangeCause, decide_status, review_reason, suspend_schedule};
use super::waivers::{asks_about_cancellation, give_up_with_cancellation};
use crate::ledger::attempt::{
    awaits_look_up_to_cancel, check_not_charged, close_object, closing_refusal,
    review_if_unanswered, withdraw_unsent,
};
use crate::ledger::lease::end_lease_by_command;
use crate::ledger::record::{Context, Invoice, InvoiceHandle, Phase};

/// Cancels an invoice like `withdraw_invoice`, and stores the worker's reason. With
/// `even_if_unknown`, an unknown id becomes CANCELLED, and stays so when its debt is stated.
pub(crate) fn cancel_debt(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    debt: &CancelDebt,
) -> Result<Reply, Rejection> {
    if debt.even_if_unknown && invoice.is_lease_only() {
        invoice.change().await_debt(&Awaited::default());
    }
    invoice.check_is_invoice()?;
    // A worker's reason must not replace an operator's decision.
    let was_open = invoice.phase != Phase::Cancelled && !invoice.account().is_given_up();
    let reply = withdraw_invoice(cx, invoice, debt)?;
    if was_open && !ignores_cancellation(invoice, debt) {
        invoice.change().extension.stop_reason = debt.stop_reason;
    }
    Ok(reply)
}

/// Cancels the unpaid rest of an invoice, ends its lease, and asks the workers to cancel a
/// provider object that can still be paid. A repeat changes nothing. Refused while an attempt
/// is unresolved, if the invoice is PAID, or if its payments are in REVIEW.
///
/// If a key was kept after "not sent", the cancellation waits for the look-up of that key.
pub(crate) fn cancel_invoice(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    debt: &CancelDebt,
) -> Result<Reply, Rejection> {
    let is_repeat = invoice.phase == Phase::Cancelled
        && !cancels_credited(cx, invoice)
        && !asks_about_cancellation(invoice);
    if is_repeat || awaits_look_up_to_cancel(invoice) || ignores_cancellation(invoice, debt) {
        return invoice.status_reply();
    }
    check_repeat_after_undo(cx, invoice, debt)?;
    if !is_in_review_for_row_alone(invoice) {
        check_not_charged(invoice)?;
    }
    open_journal(invoice.change());
    suspend_schedule(cx, invoice);
    if let Some(number) = withdraw_unsent(cx, invoice) {
        end_lease_by_command(cx, invoice);
        return request_withdrawal(cx, invoice, debt, number);
    }
    let account = give_up_rest(cx, invoice, debt.stop_reason);
    let what = AuditEvent::InvoiceCancelled {
        reason: debt.cancel.reason.clone(),
    };
    cx.audit_invoice(&invoice.id, what);
    invoice.change().set_phase(Phase::Cancelled);
    close_object(cx, invoice);
    end_lease_by_command(cx, invoice);
    if review_reason(invoice, &account).is_some() {
        decide_status(cx, invoice, &account, MoneyChangeCause::Other);
    }
    invoice.status_reply()
}

/// Cancels an invoice, even while an attempt is open. Refused while the attempt is `Closing`:
/// declined, but not proven final. Without an attempt to withdraw, refuses what `cancel_invoice`
/// refuses.
///
/// If no payment can still succeed, the invoice is CANCELLED at once. Otherwise the attempt is
/// withdrawn: the next holder cancels the payment at the provider, and the invoice then becomes
/// CANCELLED. If the charge succeeds first, the invoice goes to REVIEW. If only the provider object
/// of an ended attempt can still be paid, the ledger adds a withdrawn attempt for it.
pub(crate) fn withdraw_invoice(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    withdraw: &CancelDebt,
) -> Result<Reply, Rejection> {
    let id = &withdraw.cancel.invoice;
    if ignores_cancellation(invoice, withdraw) {
        return invoice.status_reply();
    }
    check_repeat_after_undo(cx, invoice, withdraw)?;
    if needs_withdrawal(invoice)? {
        open_journal(invoice.change());
        suspend_schedule(cx, invoice);
        let number = invoice.change().slot.add_withdrawn(id, cx.lease_time())?;
        return request_withdrawal(cx, invoice, withdraw, number);
    }
    let Some(attempt) = invoice
        .unresolved_attempt()
        .filter(|_| invoice.phase == Phase::Ready)
    else {
        return cancel_invoice(cx, invoice, withdraw);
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
            return Err(closing_refusal(cx, invoice, attempt));
        }
    }
    open_journal(invoice.change());
    suspend_schedule(cx, invoice);
    invoice.change().slot.withdraw();
    request_withdrawal(cx, invoice, withdraw, number)
}

/// Asks about a cancellation that may repeat one which a person has undone. It then stops an own
/// invoice and gives nothing up, so that the open sum is listed. A worker's invoice has no such sum,
/// so the caller is refused.
fn check_repeat_after_undo(
    cx: &mut Context,
    invoice: &Invoice,
    debt: &CancelDebt,
) -> Result<(), Rejection> {
    let journal = invoice.journal();
    let undoes_cancellation = |fact: &Fact| match fact.kind {
        FactKind::Undone { position } => {
            matches!(journal[position as usize].kind, FactKind::Cancelled { .. })
        }
        _ => false,
    };
    if !undoes_all_entries(cx)
        || cx.act.is_deliberate()
        || debt.stop_reason.is_some()
        || !journal.iter().any(undoes_cancellation)
    {
        return Ok(());
    }
    if invoice.has_own_charges() {
        cx.act.may_be_repeat = true;
    } else if !invoice.is_cancelled() {
        let bound = "true: a person has undone this invoice's cancellation, so this one may be a \
                     late repeat; confirm it with `billingctl invoice cancel` in a terminal";
        return Err(invalid("confirmed", bound));
    }
    Ok(())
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

/// Whether a cancellation needs a withdrawn attempt, because the provider object of an ended
/// attempt can still be paid, as in the customer's browser. Refuses if the numbers are used up.
pub(crate) fn needs_withdrawal(invoice: &Invoice) -> Result<bool, Rejection> {
    let is_needed = invoice.unresolved_attempt().is_none()
        && invoice.last_terms().is_some()
        && matches!(invoice.phase, Phase::Ready | Phase::Failed)
        && invoice.charges.is_empty()
        && invoice.uncancelled_object().is_some();
    if is_needed {
        invoice.next_number()?;
    }
    Ok(is_needed)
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

/// Whether this is an older worker's word that the row is closed or not due, for an invoice that
/// follows the readings of its row.
fn ignores_cancellation(invoice: &Invoice, debt: &CancelDebt) -> bool {
    debt.stop_reason == Some(StopReason::RowClosed) && invoice.books().is_some()
}

/// Whether something is due, and only a question about a row keeps the invoice in REVIEW. Its
/// payments are then not in question.
fn is_in_review_for_row_alone(invoice: &Invoice) -> bool {
    let is_about_row = matches!(
        invoice.phase,
        Phase::Review(ReviewReason::RowRaised | ReviewReason::VoidRow)
    );
    is_about_row && invoice.unresolved_attempt().is_none() && invoice.balance().due > 0
}
