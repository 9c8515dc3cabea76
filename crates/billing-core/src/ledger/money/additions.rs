//! The steps that releases after 5 have added to the rules about money. Each is one named branch,
//! so that those rules themselves ask for no release.

use billing_account::{Account, Line};
use billing_leases::Attempt;
use billing_types::{Addition, AmountMinor, EntryKind, FactKind, Origin, Reference, rule};

use crate::ledger::record::{Context, Invoice, InvoiceHandle};

/// Whether an operator who keeps a part payment of a cancelled invoice leaves the rest cancelled.
/// Release 5 takes that part for the whole debt, and keeps no second payment.
pub(super) fn keeps_each_late_payment(cx: &Context) -> bool {
    cx.has(Addition::OwedAfterCancellation)
}

/// Whether to record the cancellation of an own invoice that only credit notes have closed. It
/// then also gives up a later version's total. Release 6 drops it.
pub(super) fn cancels_credited(cx: &Context, invoice: &InvoiceHandle) -> bool {
    cx.has(Addition::OwnPayments) && invoice.has_own_charges() && !invoice.is_cancelled()
}

/// Whether an operator may correct the amount of this invoice's payment in question. Release 7
/// lets an operator correct only typed entries.
pub(super) fn corrects_guessed_amounts(cx: &Context, invoice: &InvoiceHandle) -> bool {
    cx.has(Addition::GuessedAmounts) && invoice.has_own_charges()
}

/// Notes that the journal's next fact is a correction. Those under release 5 stay in their months.
pub(super) fn note_correction(cx: &Context, invoice: &mut InvoiceHandle) {
    if cx.has(Addition::SlipDates) {
        let position = invoice.journal().len() as u32;
        invoice
            .change()
            .extension
            .slips_from
            .get_or_insert(position);
    }
}

/// Counts an alarm about money in excess. Release 5 has no field for that.
pub(super) fn count_excess_alarm(cx: &mut Context) {
    if cx.has(Addition::ExcessAlarms) {
        *cx.extension.excess_alarms.get_or_insert(0) += 1;
    }
}

/// Whether every node knows rows with a total.
pub(crate) fn takes_totals(cx: &Context) -> bool {
    cx.extension.totals_since.is_some()
}

/// Whether the attempt can wait days for its pending payment or its look-up.
pub(super) fn may_wait_for_days(cx: &Context, attempt: &Attempt) -> bool {
    attempt.own().is_some() && cx.has(Addition::OwnPayments)
}

/// Lets a cancelled invoice need a person if a loss has lowered what it keeps. `account` is that
/// after the change of money, and `owed_before` is from before it.
pub(super) fn note_late_return(
    cx: &Context,
    invoice: &mut InvoiceHandle,
    account: &Account,
    owed_before: u64,
) {
    if account.book.has_one_sum {
        return;
    }
    let owed = account.balance.owed;
    let kept = invoice.extension.kept_before_return;
    let is_late_return =
        account.is_cancelled_by_operator() && owed < owed_before && account.ends_with_loss();
    if is_late_return && cx.has(Addition::LateReturns) {
        invoice.change().extension.kept_before_return = kept.max(Some(owed_before));
    } else if kept.is_some_and(|kept| kept <= owed) {
        // The money has come back, as after a won dispute.
        invoice.change().extension.kept_before_return = None;
    }
}

pub(super) fn lacks_one_sum(cx: &Context, invoice: &Invoice) -> bool {
    cx.has(Addition::OneSum)
        && invoice.has_own_charges()
        && invoice.submission.is_some()
        && !invoice.has_one_sum()
}

pub(super) fn lacks_plain_sum(cx: &Context, invoice: &Invoice) -> bool {
    cx.has(Addition::PlainSum) && invoice.has_one_sum() && !invoice.has_plain_sum()
}

/// Returns the fact from which on an own invoice has the sum of the release in use.
pub(super) fn sum_marker(cx: &Context) -> FactKind {
    if cx.has(Addition::PlainSum) {
        FactKind::PlainSum
    } else {
        FactKind::OneSum
    }
}

/// Lets the invoice wait for a retry, if this entry of an own invoice is a return that a person has
/// typed.
pub(super) fn await_retry_after_typed(cx: &Context, invoice: &mut InvoiceHandle, kind: &EntryKind) {
    if cx.has(Addition::OnePath)
        && cx.origin == Origin::Operator
        && invoice.has_own_charges()
        && matches!(kind, EntryKind::Dispute { .. })
    {
        await_retry(invoice);
    }
}

/// Ends the wait for a retry, if a person undoes the only return.
pub(super) fn end_wait_after_undo(cx: &Context, invoice: &mut InvoiceHandle, entry: &Reference) {
    let account = invoice.account();
    let returns = account.book.counted().filter(|line| line.is_dispute());
    if cx.has(Addition::OnePath) && invoice.awaits_retry() && returns.map(Line::id).eq([entry]) {
        invoice.change().extension.awaits_retry = None;
    }
}

/// Lets the invoice need a person, unless the refund was no goodwill and the overpayment covers it.
/// `line` is None if the ledger has heard only of the failure. The journal's limit bounds the list.
pub(super) fn note_failed_refund(
    cx: &Context,
    invoice: &mut InvoiceHandle,
    refund: &Reference,
    line: Option<&Line>,
) {
    // The review of a cancelled invoice would only ask again whether the money was owed.
    let account = invoice.account();
    let was_goodwill =
        line.is_some_and(|line| account.book.is_plain(line.position) && line.goodwill() > 0);
    let is_in_review = account.sums.excess() >= line.map_or(1, |line| line.amount)
        && !account.fits_cancelled_debt()
        && !was_goodwill;
    if cx.has(Addition::FailedRefunds) && !is_in_review {
        let failed = &mut invoice.change().extension.failed_refunds;
        failed.get_or_insert_default().push(refund.clone());
    }
}

/// Whether an overpayment of any size may be meant for this invoice, because the customer may have
/// paid its former amount. Release 6 stops it only for one that covers all that is due.
pub(crate) fn waits_for_any_excess(cx: &Context, invoice: &Invoice) -> bool {
    cx.has(Addition::ChangedDebtsWait) && has_changed_debt(invoice)
}

/// Whether the debt has had any correction, or another sum is owed than was stated, as after a
/// late fee. The ledger does not keep each former amount.
fn has_changed_debt(invoice: &Invoice) -> bool {
    let stated = invoice.stated_amount().map(AmountMinor::get);
    invoice.stated().is_some_and(|stated| stated.revision > 1)
        || stated.is_some_and(|amount| amount != invoice.balance().owed)
}

/// Lets no attempt begin before a retry, because a bank has returned money.
pub(crate) fn await_retry(invoice: &mut InvoiceHandle) {
    if rule!(ReturnWaitsForRetry) {
        invoice.change().extension.awaits_retry = Some(());
    }
}

/// Whether a person can undo "charged", and a cancellation after an undo asks.
pub(super) fn undoes_all_entries(cx: &Context) -> bool {
    cx.has(Addition::OnePath)
}

/// Whether a payment in question decides nothing else until a person has answered.
pub(crate) fn holds_doubted_payments(cx: &Context) -> bool {
    cx.has(Addition::EqualPaymentsAsk)
}
