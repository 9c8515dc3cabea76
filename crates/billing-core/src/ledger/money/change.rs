//! Runs each change of an invoice's journal, and what follows: an attempt for the old amount is
//! withdrawn, its provider object is marked for cancellation, and the balance decides the status.

use billing_account::{Account, Question};
use billing_types::limits::CORRECTION_GRACE_MS;
use billing_types::{AuditEvent, Fact, FactKind, LostChangeKind, OwnDebt, Rejection, Reply, rule};

use super::additions::{lacks_one_sum, note_late_return};
use super::after_attempt::{after_attempt, forget_amount_refusals};
use super::early_entries::match_early_entries;
use super::journal::{append_by_ledger, append_fact, follow_journal, open_journal};
use super::one_sum::adopt_one_sum;
use super::payers::{answer_payer_questions, asks_about_payer};
use super::status::{
    MoneyChangeCause, decide_status, is_in_review_for_lost_change, is_stopped_by_loss,
    needs_operator, review_reason,
};
use crate::ledger::attempt::{close_invoice, close_object, end_request, withdraw_outdated};
use crate::ledger::record::{Context, Invoice, InvoiceHandle, Phase};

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
    open_journal(invoice.change());
    adopt_one_sum(cx, invoice);
    let was_stopped = is_stopped_by_loss(invoice);
    let asked_about_refund = matches!(invoice.phase, Phase::Review(_))
        && invoice.account().asks(Question::RefundPurpose);
    let was_waiting = is_in_review_for_lost_change(invoice)
        || (matches!(invoice.phase, Phase::Review(_)) && asks_about_payer(invoice));
    change(cx, invoice);
    answer_payer_questions(cx, invoice);
    let is_first_statement = invoice.awaits_debt() && invoice.submission.is_some();
    if is_first_statement {
        match_early_entries(cx, invoice);
    }
    let mut account = follow_journal(cx, invoice);
    if has_row_returned(invoice, &account) {
        append_by_ledger(cx, invoice, FactKind::RowReturned);
        invoice.change().extension.stop_reason = None;
        account = invoice.account();
    }
    // The ledger compares a sign with the debt only once: as soon as it has both.
    let is_sign = |fact: &Fact| matches!(fact.kind, FactKind::LostChangeFound(_));
    let is_new_sign = invoice.journal().last().is_some_and(is_sign);
    if (is_new_sign || is_first_statement) && explains_lost_change(invoice, &account) {
        let due = account.balance.due;
        append_by_ledger(cx, invoice, FactKind::LostChangeEnded { due });
        account = invoice.account();
    }
    follow_shared_change(cx, invoice, &account);
    note_late_return(cx, invoice, &account, before.owed);

    let due = account.balance.due;
    if due > due_before {
        cx.effects.newly_due.push(invoice.id.clone());
    }
    let is_outdated =
        due != due_before || invoice.has_closed_row() || review_reason(invoice, &account).is_some();
    if is_outdated && rule!(ChangedAmountWithdrawsAttempt) {
        withdraw_outdated(cx, invoice);
        close_object(cx, invoice);
    }
    // A fact that ends the question about a refund is as good as an operator's answer. A strike
    // starts no charge, though.
    let is_strike = |fact: &Fact| matches!(fact.kind, FactKind::Struck { .. });
    let is_answered = asked_about_refund && !invoice.journal().last().is_some_and(is_strike);
    let cause = if is_answered && review_reason(invoice, &account).is_none() {
        MoneyChangeCause::Correction
    } else {
        cause
    };
    let is_correction = cause == MoneyChangeCause::Correction;
    let has_wait_ended = was_waiting && review_reason(invoice, &account).is_none();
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

/// Appends these facts in one change of money, and replies with the new status.
pub(crate) fn append_facts(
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

/// Gives an own invoice the one sum if it lacks that, and brings its status in line.
pub(crate) fn follow_one_sum(cx: &mut Context, invoice: &mut InvoiceHandle) {
    if lacks_one_sum(cx, invoice) {
        change_money(cx, invoice, MoneyChangeCause::Other, |_, _| {});
    }
}

/// Gives the invoice the one sum before a version with this debt is stored, unless that changes no
/// debt.
pub(crate) fn adopt_one_sum_for_version(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    debt: &OwnDebt,
) {
    if invoice.debt().as_ref() != Some(debt) || invoice.next_debt().is_some() {
        follow_one_sum(cx, invoice);
    }
}

/// Whether an invoice that its row has cancelled is owed again at once, because the row is open
/// again. Otherwise it stays CANCELLED until a worker requeues it. It does not wait for that if
/// money has come for it, or if only an operator may charge it again.
fn has_row_returned(invoice: &Invoice, account: &Account) -> bool {
    account.stop_reason().is_some()
        && !account.is_closed_by_row()
        && (invoice.phase != Phase::Cancelled
            || needs_operator(invoice, account)
            || review_reason(invoice, account).is_some())
}

/// Whether the provider proves the debt: the newest attempt of the lost log has asked this
/// customer for exactly the amount due, and no worker has cancelled it. An invoice with an
/// entry or a correction has no proof, because that may be newer than the attempt.
///
/// For example, 50 of 80 were declined after a lost transfer of 30. A new transfer of 30 also
/// leaves 50 due, but only 20 are owed.
fn explains_lost_change(invoice: &Invoice, account: &Account) -> bool {
    let Some((debt, change)) = invoice.submission.as_ref().zip(account.lost_change()) else {
        return false;
    };
    let is_corrected = invoice.stated().is_some_and(|stated| stated.revision > 1);
    if is_corrected || !account.book.lines.is_empty() {
        return false;
    }
    match &change.kind {
        LostChangeKind::Unpaid {
            customer,
            amount,
            currency,
        } => {
            *customer == debt.customer
                && *currency == debt.currency
                && amount.get() == account.balance.due
        }
        LostChangeKind::Cancelled | LostChangeKind::DebitRefused | LostChangeKind::Unsettled => {
            false
        }
    }
}

/// Notes for `follow_shared_payments` that the money of an invoice with shared payments or a
/// void row has changed. Ends its wait for the shares of other invoices once nothing is unpaid:
/// a transfer of 50 may have paid this invoice of 50 meanwhile.
fn follow_shared_change(cx: &mut Context, invoice: &mut InvoiceHandle, account: &Account) {
    if invoice.extension.copy.is_some() {
        cx.effects.sharing.insert(invoice.id.clone());
    }
    let Some(sharing) = &invoice.extension.sharing else {
        return;
    };
    let holders = sharing
        .received
        .iter()
        .chain(&sharing.questions)
        .map(|payment| &payment.0)
        .chain([&invoice.id]);
    cx.effects.sharing.extend(holders.cloned());
    if invoice.share_question().is_some() && account.sums.lacking() == 0 {
        let id = invoice.id.clone();
        invoice
            .change()
            .change_sharing(|sharing| sharing.questions.retain(|(holder, _)| *holder == id));
    }
}
