//! The commands of releases 3 and 4 that cancel, requeue, request or settle an invoice, where they
//! touch its money.

use billing_types::legacy_entry::Question;
use billing_types::limits::REQUEST_DECLINES_MAX;
use billing_types::{
    AmountMinor, AttemptNumber, AttemptState, AuditEvent, Awaited, CancelDebt, Charged, EntryKind,
    FencingToken, InvoiceStatus, MarkInvoicePaid, Owner, RecordEntry, Rejection, Reply,
    RequestCharge, RequeueInvoice, ResolveCharge, RetryInvoice, invalid, rule,
};

use super::awaited::confirm_early_entry_v4;
use super::debts::{apply_statement_v4, state_debt_v4};
use super::entries::{
    accept_payments_v4, entry_v4, record_outcome_v4, record_transfer_v4, unstrike_v4,
};
use super::rebalance::{cancel_rest_v4, change_money_v4};
use crate::ledger::Ledger;
use crate::ledger::attempt::{
    ReportedAttempt, check_not_charged, close_object, closing_refusal, review_if_unanswered,
};
use crate::ledger::lease::{end_lease_by_command, held_by_other};
use crate::ledger::money::{
    MoneyChangeCauseV4, count_disputes_in_question_v4, needs_withdrawal, owe_again_v4,
    retry_invoice,
};
use crate::ledger::record::{Context, Invoice, InvoiceHandle, Phase, UNCHANGED};
use crate::ledger::worker::{check_may_charge, needs_attempt, place_order};

pub(super) fn cancel_v4(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    debt: &CancelDebt,
) -> Result<Reply, Rejection> {
    let cancel = &debt.cancel;
    if invoice.phase == Phase::Cancelled {
        return Ok(Reply::Status {
            status: InvoiceStatus::Cancelled,
        });
    }
    check_not_charged(invoice)?;
    let changed = invoice.change();
    cancel_rest_v4(changed, debt.stop_reason, cx.wall_latest());
    changed.set_phase(Phase::Cancelled);
    close_object(cx, invoice);
    let what = AuditEvent::InvoiceCancelled {
        reason: cancel.reason.clone(),
    };
    cx.audit_invoice(&cancel.invoice, what);
    end_lease_by_command(cx, invoice);
    Ok(Reply::Status {
        status: InvoiceStatus::Cancelled,
    })
}

/// Makes a FAILED, CANCELLED or REVIEW invoice PENDING again, with a fresh retry schedule.
/// Refused while an attempt is unresolved or payments are in REVIEW, or if nothing would be
/// due. A CANCELLED invoice loses its charge request, if any, and the operator then owns its
/// debt.
///
/// If the review is only about disputes, the requeue confirms that the amount of the invoice's
/// row includes them. If nothing is then due or the row is closed, the balance decides the
/// status.
pub(super) fn requeue_v4(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    requeue: &RequeueInvoice,
) -> Result<Reply, Rejection> {
    let now = cx.scalars.now;
    let is_checked = match invoice.unresolved_attempt() {
        Some(_) => rule!(RequeueWaitsForAttempt),
        None => !invoice.questions_only_disputes_v4(),
    };
    if is_checked {
        check_not_charged(invoice)?;
    }
    if invoice.submission.is_none() {
        return Err(Rejection::NotSubmitted {
            invoice: requeue.invoice.clone(),
        });
    }
    match invoice.phase {
        Phase::Failed | Phase::Cancelled | Phase::Review(_) => {}
        Phase::Ready | Phase::Paid => {
            return Err(invoice.wrong_status("FAILED, CANCELLED or REVIEW"));
        }
    }
    let mut owed = Invoice::clone(invoice);
    owe_again_v4(&mut owed);
    // Only a dispute can be marked for review here. The row's amount then decides.
    for entry in owed.extension.entries.iter_mut().flatten() {
        entry.loss_counted |= entry.question.take().is_some();
    }
    let is_settled = owed.has_entries_v4() && owed.balance_v4().due == 0;
    let what = AuditEvent::Requeued {
        reason: requeue.reason.clone(),
    };
    let is_answer = invoice.questions_only_disputes_v4() && !invoice.is_of_release_3();
    if is_answer && (is_settled || invoice.has_closed_row()) {
        cx.audit_invoice(&requeue.invoice, what);
        change_money_v4(cx, invoice, MoneyChangeCauseV4::Answer, |_, invoice| {
            count_disputes_in_question_v4(invoice.change());
        });
        return invoice.status_reply();
    }
    if is_settled {
        return Err(invalid(
            "invoice_id",
            "an invoice on which something is due",
        ));
    }
    let changed = invoice.change();
    *changed = owed;
    // Cancel and requeue is how an operator drops a charge request for a wrong customer or
    // account. The cancellation has removed the request's details already.
    if changed.phase == Phase::Cancelled
        && changed.extension.order.take().is_some()
        && let Some(stated) = &mut changed.extension.stated
    {
        stated.owner = Owner::Operator;
    }
    changed.phase = Phase::Ready;
    if !rule!(RequeueWaitsForAttempt) {
        changed.slot.sabotage_attempt();
    }
    changed.restart_schedule(now);
    cx.audit_invoice(&requeue.invoice, what);
    Ok(Reply::Status {
        status: InvoiceStatus::Pending,
    })
}

pub(super) fn retry_with_default_method_v4(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    retry: &RetryInvoice,
) -> Result<Reply, Rejection> {
    check_not_charged(invoice)?;
    if invoice.is_leased() {
        return Err(held_by_other(cx, invoice));
    }
    if invoice.extension.order.is_none() || invoice.is_requested() {
        let bound = "an invoice whose charge call has been answered: for the others, the call, the payers file or the row names the method";
        return Err(invalid("invoice_id", bound));
    }
    let reply = retry_v4(cx, invoice, retry)?;
    if let Some(order) = &mut invoice.change().extension.order
        && !order.is_default
    {
        order.is_default = true;
        let id = Some(&invoice.id);
        cx.append_audit(
            AuditEvent::DefaultMethodChosen,
            id,
            FencingToken::NONE,
            None,
        );
    }
    Ok(reply)
}

pub(super) fn mark_paid_v4(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    mark: &MarkInvoicePaid,
) -> Result<Reply, Rejection> {
    let id = &mark.invoice;
    let reference = &mark.reference;
    let mut paid_by = invoice.charges.iter().map(|charge| &charge.reference);
    if invoice.phase == Phase::Paid && paid_by.any(|recorded| recorded == reference) {
        return invoice.status_reply();
    }
    if invoice.balance_v4().gap == 0 || invoice.phase != Phase::Paid {
        check_not_charged(invoice)?;
    }
    record_transfer_v4(
        cx,
        invoice,
        &RecordEntry::new(id, reference, EntryKind::Transfer),
    )
}

/// Cancels an invoice, even while an attempt is open. Refused while the attempt is `Closing`:
/// declined, but not proven final. Without an attempt to withdraw, refuses what `cancel_v4`
/// refuses.
///
/// If no payment can still succeed, the invoice is CANCELLED at once. Otherwise the attempt is
/// withdrawn: the next holder cancels the payment at the provider, and the invoice then becomes
/// CANCELLED. If the charge succeeds first, the invoice goes to REVIEW, or is PAID before
/// release 3. If only the provider object of an ended attempt can still be paid, the ledger
/// adds a withdrawn attempt for it.
pub(super) fn withdraw_invoice_v4(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    withdraw: &CancelDebt,
) -> Result<Reply, Rejection> {
    let id = &withdraw.cancel.invoice;
    if needs_withdrawal(invoice)? {
        let number = invoice.change().slot.add_withdrawn(id, cx.lease_time())?;
        return request_withdrawal_v4(cx, invoice, withdraw, number);
    }
    let Some(attempt) = invoice
        .unresolved_attempt()
        .filter(|_| invoice.phase == Phase::Ready)
    else {
        return cancel_v4(cx, invoice, withdraw);
    };
    let number = attempt.number;
    match attempt.state {
        AttemptState::Withdrawn if invoice.is_cancelled_v4() => {
            return invoice.status_reply();
        }
        AttemptState::Open | AttemptState::Withdrawn => {}
        AttemptState::Closing
        | AttemptState::Settled
        | AttemptState::Declined
        | AttemptState::Cancelled => {
            return Err(closing_refusal(cx, invoice, attempt));
        }
    }
    invoice.change().slot.withdraw();
    request_withdrawal_v4(cx, invoice, withdraw, number)
}

fn request_withdrawal_v4(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    withdraw: &CancelDebt,
    number: AttemptNumber,
) -> Result<Reply, Rejection> {
    let id = &withdraw.cancel.invoice;
    let now = cx.scalars.now;
    let changed = invoice.change();
    cancel_rest_v4(changed, withdraw.stop_reason, cx.wall_latest());
    changed.phase = Phase::Ready;
    changed.end_waits(now);
    let what = AuditEvent::WithdrawalAsked {
        reason: withdraw.cancel.reason.clone(),
    };
    cx.append_audit(what, Some(id), FencingToken::NONE, Some(number));
    review_if_unanswered(cx, invoice);
    invoice.status_reply()
}

/// Records a payment as the outcome of attempt `number`, for any token and in any status. An
/// unexpected payment puts the invoice in REVIEW.
pub(super) fn record_charge_v4(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    number: AttemptNumber,
    token: FencingToken,
    charged: &Charged,
) -> Result<Reply, Rejection> {
    let keyed = ReportedAttempt {
        number,
        token,
        as_outcome: true,
    };
    record_outcome_v4(cx, invoice, keyed, charged)
}

pub(super) fn resolve_charged_v4(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    resolve: &ResolveCharge,
    charged: &Charged,
) -> Result<Reply, Rejection> {
    let id = &resolve.invoice;
    unstrike_v4(invoice.change(), &charged.reference);
    let confirmed = invoice.has_charge(&charged.reference);
    let what = AuditEvent::Resolved {
        verdict: resolve.verdict.clone(),
        evidence: resolve.evidence.clone(),
    };
    let early = entry_v4(invoice, &charged.reference);
    if let Some(entry) =
        early.filter(|entry| entry.question == Some(Question::OtherDebt) && !entry.struck)
    {
        confirm_early_entry_v4(cx, invoice, &entry)?;
        cx.audit_invoice(id, what);
        return invoice.status_reply();
    }
    if !confirmed {
        let reply = record_charge_v4(cx, invoice, resolve.key.number, FencingToken::NONE, charged)?;
        cx.append_audit(what, Some(id), FencingToken::NONE, Some(resolve.key.number));
        return Ok(reply);
    }
    cx.append_audit(what, Some(id), FencingToken::NONE, Some(resolve.key.number));
    let payable = matches!(invoice.phase, Phase::Review(_))
        && invoice.unresolved_attempt().is_none()
        && invoice.submission.is_some();
    if payable {
        accept_payments_v4(cx, invoice);
    }
    invoice.status_reply()
}

pub(super) fn request_charge_v4(
    ledger: &mut Ledger,
    request: &RequestCharge,
    only_amount: Option<AmountMinor>,
) -> Result<Reply, Rejection> {
    let id = &request.submit.invoice;
    let known = ledger.invoice(id);
    if known.is_some_and(|invoice| invoice.submission.is_none() && !invoice.is_lease_only()) {
        // Entries have waited for this debt, so it is stated first. That changes the ledger, so
        // the command cannot be refused afterwards.
        state_debt_v4(ledger, &request.statement())?;
        return request_charge_v4(ledger, request, only_amount).or(Ok(UNCHANGED));
    }
    let due = known
        .filter(|invoice| invoice.submission.is_some())
        .map_or(request.submit.amount.get(), |invoice| {
            invoice.balance_v4().due
        });
    if !takes_request_v4(ledger, request)? || only_amount.is_some_and(|amount| amount.get() != due)
    {
        return Ok(UNCHANGED);
    }
    ledger.on_invoice_or_new(id, request, |cx, invoice, request| {
        if invoice.submission.is_none() {
            apply_statement_v4(cx, invoice, &request.statement())?;
            invoice.change().extension.stated_by_request = Some(());
        }
        invoice.adopt(Owner::Api);
        invoice.change().extension.only_amount = only_amount;
        let is_early = invoice.retries > 0 && invoice.next_try > cx.scalars.now;
        let early = invoice
            .change()
            .extension
            .early_attempts
            .get_or_insert_default();
        early.is_pending = is_early && rule!(RequestsSpareSchedule);
        Ok(place_order(cx, invoice, request))
    })
}

pub(super) fn cancel_debt_v4(ledger: &mut Ledger, debt: &CancelDebt) -> Result<Reply, Rejection> {
    let id = &debt.cancel.invoice;
    if debt.even_if_unknown && ledger.invoice(id).is_none_or(Invoice::is_lease_only) {
        let any = Awaited::default();
        ledger.with_invoice_or_new(id, |_, invoice| invoice.change().await_debt(&any));
    }
    ledger.on_invoice(id, debt, |cx, invoice, debt| {
        // A worker's reason must not replace an operator's decision.
        let was_open = invoice.phase != Phase::Cancelled && !invoice.is_given_up_v4();
        let reply = withdraw_invoice_v4(cx, invoice, debt)?;
        if was_open {
            invoice.change().extension.stop_reason = debt.stop_reason;
        }
        Ok(reply)
    })
}

/// Like `takes_request`, and refuses an invoice after [`REQUEST_DECLINES_MAX`] retries.
pub(crate) fn takes_request_v4(
    ledger: &Ledger,
    request: &RequestCharge,
) -> Result<bool, Rejection> {
    let id = &request.submit.invoice;
    if let Some(known) = ledger.invoice(id) {
        if !needs_attempt(&ledger.cx, known, request)? {
            return Ok(false);
        }
        if known.retries >= REQUEST_DECLINES_MAX {
            let invoice = id.clone();
            return Err(Rejection::AttemptsUsedUp { invoice });
        }
    }
    check_may_charge(&ledger.cx, id, &request.account).map(|()| true)
}

/// Like `retry_invoice`, with the requeue of release 4.
pub(super) fn retry_v4(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    retry: &RetryInvoice,
) -> Result<Reply, Rejection> {
    if invoice.phase != Phase::Failed || retry.only_waiting {
        return retry_invoice(cx, invoice, retry);
    }
    let requeue = RequeueInvoice {
        invoice: retry.invoice.clone(),
        reason: retry.reason.clone(),
    };
    requeue_v4(cx, invoice, &requeue)
}
