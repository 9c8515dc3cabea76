//! The life cycle of an own payment: its state, and what each report does in each state. The table
//! in docs/internals/own-payments.md has the same rows.

use billing_types::{AmountMinor, Doubt, PaymentStatus, Reference, Rejection, rule};

use super::money_back::record_money_back;
use super::pending::{
    confirm_pending, end_pending_as_failed, note_old_failure, record_late_pending,
    remember_failure, start_pending,
};
use super::questions::is_second_id_in_question;
use super::reversals::record_reversal;
use super::success::{check_late_sum, record_success, record_success_after_loss, repeat_success};
use super::tracked::{
    Order, Report, Source, attempt_of, entry_of, has_ended_before, has_failed_before, holds_entry,
    loss_of, order_of, unnamed_payment_of,
};
use crate::ledger::money::BackKind;
use crate::ledger::record::{Context, Invoice, InvoiceHandle};

/// What the ledger knows of a payment. It is derived from the journal and the tracked payments.
#[derive(Clone, Copy)]
enum PaymentState {
    /// No report has named it.
    New,
    /// The provider has not decided yet.
    Pending,
    Ended(End),
    /// It has ended, and is pending again, or may be.
    PresentedAgain(End),
    /// Its attempt has another payment, and a person must say whether both are one.
    SecondId,
}

/// How a payment has ended.
#[derive(Clone, Copy)]
enum End {
    Failed,
    Succeeded,
    /// A bank has returned this much of it, or an operator has struck it.
    Lost(AmountMinor),
}

/// Records the status of a payment, as a holder, news, a look-up or a person reports it.
pub(crate) fn record_status(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    report: Report<'_>,
    status: &PaymentStatus,
) -> Result<(), Rejection> {
    use End::{Failed, Lost, Succeeded};
    use Order::{Earlier, Later, Unclear};
    use PaymentState::{Ended, New, Pending, PresentedAgain, SecondId};
    use PaymentStatus as News;

    let id = report.payment;
    let order = order_of_status(invoice, &report, status);
    match (payment_state(invoice, id), status, order) {
        // The success has overtaken this report, which may still bring the payment's attempt.
        (Ended(Succeeded) | PresentedAgain(Succeeded), News::Pending { .. }, _)
            if order == Earlier || !may_run_again(invoice, id) =>
        {
            repeat_success(cx, invoice, report, None, None)
        }
        // The holder has reported the success without an id.
        (
            New | Pending | Ended(Failed | Lost(_)) | PresentedAgain(Failed | Lost(_)),
            News::Pending { .. },
            _,
        ) if unnamed_payment_of(invoice, report.attempt).is_some() => Ok(()),
        (New, News::Pending { expected_in_ms }, _) => {
            start_pending(cx, invoice, report, *expected_in_ms, None)
        }
        (Ended(_), News::Pending { .. }, Earlier) => record_late_pending(cx, invoice, report),
        (Ended(_), News::Pending { expected_in_ms }, Later | Unclear) => {
            start_pending(cx, invoice, report, *expected_in_ms, Some(order))
        }
        (Pending | PresentedAgain(_), News::Pending { expected_in_ms }, _) => {
            confirm_pending(cx, invoice, report, *expected_in_ms, order)
        }

        (New | Pending, News::Succeeded { amount, currency }, _)
        | (PresentedAgain(Failed), News::Succeeded { amount, currency }, Later) => {
            record_success(cx, invoice, report, *amount, *currency, None)
        }
        (Ended(Failed) | PresentedAgain(Failed), News::Succeeded { amount, currency }, _) => {
            let doubt = (report.source != Source::Person).then_some(Doubt::AlsoFailed);
            record_success(cx, invoice, report, *amount, *currency, doubt)
        }
        (Ended(Succeeded) | PresentedAgain(Succeeded), News::Succeeded { amount, currency }, _) => {
            repeat_success(cx, invoice, report, *amount, *currency)
        }
        (
            Ended(Lost(_)) | PresentedAgain(Lost(_)),
            News::Succeeded { amount, currency },
            Earlier,
        ) => {
            check_late_sum(cx, invoice, id, *amount, *currency);
            Ok(())
        }
        (
            Ended(Lost(lost)) | PresentedAgain(Lost(lost)),
            News::Succeeded { amount, currency },
            Later | Unclear,
        ) => record_success_after_loss(cx, invoice, report, lost, *amount, *currency),

        // The failure may be that of an earlier presentation.
        (Pending | PresentedAgain(_), News::Failed(failure), Earlier | Unclear)
            if rule!(OldFailureEndsNothing) =>
        {
            note_old_failure(invoice, report, failure, order)
        }
        (Pending | PresentedAgain(_), News::Failed(failure), _) => {
            end_pending_as_failed(cx, invoice, report, failure)
        }
        (Ended(_), News::Failed(_), Earlier) if has_failed_before(invoice, id) => Ok(()),
        (New | Ended(_) | SecondId, News::Failed(failure), _) => {
            remember_failure(cx, invoice, report, failure, order)
        }

        (SecondId, News::Pending { .. } | News::Succeeded { .. }, _) => Ok(()),

        // Money that has gone back counts in every state.
        (_, News::Returned(back), _) => {
            record_money_back(cx, invoice, report, back, BackKind::Return)
        }
        (_, News::Refunded(back), _) => {
            record_money_back(cx, invoice, report, back, BackKind::Refund)
        }
        (_, News::Reversed(back), _) => record_reversal(cx, invoice, report, back),
    }
}

fn payment_state(invoice: &Invoice, id: &Reference) -> PaymentState {
    if is_second_id_in_question(invoice, id) {
        return PaymentState::SecondId;
    }
    let end = match loss_of(invoice, id) {
        Some(lost) => Some(End::Lost(lost)),
        None if holds_entry(invoice, &entry_of(invoice, id)) => Some(End::Succeeded),
        None => has_ended_before(invoice, id).then_some(End::Failed),
    };
    match (end, invoice.is_pending(id)) {
        (None, false) => PaymentState::New,
        (None, true) => PaymentState::Pending,
        (Some(end), false) => PaymentState::Ended(end),
        (Some(end), true) => PaymentState::PresentedAgain(end),
    }
}

/// Like `order_of`, with what the status itself tells.
fn order_of_status(invoice: &Invoice, report: &Report<'_>, status: &PaymentStatus) -> Order {
    let id = report.payment;
    match (status, report.source, order_of(invoice, report)) {
        // A holder sees the first status of its payment, unless its request has presented an
        // earlier attempt's payment again.
        (PaymentStatus::Pending { .. }, Source::Holder, _)
            if attempt_of(invoice, id).is_none_or(|made_by| Some(made_by) == report.attempt) =>
        {
            Order::Earlier
        }
        // A search may lag, and the look-up's attempt stays blocked anyway.
        (PaymentStatus::Pending { .. }, Source::LookUp(_), _) if !invoice.is_pending(id) => {
            Order::Earlier
        }
        // Only a second failure can be a repeat of the first.
        (PaymentStatus::Failed(_), Source::News, Order::Unclear)
            if !has_failed_before(invoice, id) =>
        {
            Order::Later
        }
        (_, _, order) => order,
    }
}

/// Whether a payment that counts may still be a running debit: it has ended before, and an
/// operator may yet strike its success, which is in question.
fn may_run_again(invoice: &Invoice, id: &Reference) -> bool {
    has_ended_before(invoice, id)
        && invoice
            .account()
            .question_about(&entry_of(invoice, id))
            .is_some()
}
