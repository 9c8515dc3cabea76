//! Records that an own payment has succeeded, as news, a look-up or a person reports it.

use billing_types::Fact;
use billing_types::Reference;
use billing_types::{
    Addition, AmountMinor, AttemptNumber, Charged, Currency, Doubt, EntryKind, FactKind,
    OwnPayment, RecordEntry, Rejection, rule,
};

use super::life_cycle::record_status;
use super::outcome::record_attempts_payment;
use super::pending::pending_currency;
use super::questions::{has_other_sum, question_payment, settle_by_entry};
use super::second_ids::{doubt_about_search, doubt_twin_of_returned};
use super::tracked::{
    Order, Report, Source, end_pending, entry_of, has_ended_before, holds_entry, is_unresolved,
    note_date, order_of, succeeded, track_payment, unnamed_payment_of,
};
use crate::ledger::attempt::ReportedAttempt;
use crate::ledger::money::{
    append_fact, asks_about_second_id, posting_of, record_doubted_money_in, record_outcome,
    verify_entry,
};
use crate::ledger::own_charge::additions::{doubt_with_guess, stored_doubt};
use crate::ledger::own_charge::permission::unsent::has_former_payer;
use crate::ledger::record::{Context, Invoice, InvoiceHandle, repeated_id};

/// Records the first success of a payment. `doubt`: what its earlier news contradicts.
pub(super) fn record_success(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    report: Report<'_>,
    amount: Option<AmountMinor>,
    currency: Option<Currency>,
    doubt: Option<Doubt>,
) -> Result<(), Rejection> {
    let id = report.payment;
    let was_pending = invoice.is_pending(id);
    let payment = OwnPayment {
        id: Some(id.clone()),
        amount,
        currency: currency.or_else(|| pending_currency(invoice, id)),
    };
    let doubt = doubt
        .or_else(|| doubt_about_origin(invoice, &report))
        .or_else(|| doubt_about_search(cx, invoice, &report))
        .map(|doubt| stored_doubt(cx, doubt));
    match attempt_with_this_outcome(cx, invoice, &report) {
        Some(number) => {
            let keyed = ReportedAttempt::resolved(number);
            record_attempts_payment(cx, invoice, keyed, &payment, report.at, doubt)?;
        }
        None => record_unclaimed_payment(cx, invoice, report, &payment, doubt)?,
    }
    // A payment that has taken days is most likely a debit, which its bank can return.
    if was_pending && invoice.has_one_sum() {
        let payment = entry_of(invoice, id);
        append_fact(cx, invoice, FactKind::Debit { payment });
    }
    end_pending(invoice.change(), id, report.at);
    Ok(())
}

/// Returns the attempt whose outcome this success is. A payment that has stayed pending after the
/// end of its attempt is no outcome of it, and so contradicts nothing. Such a payment may still be
/// a second id of that attempt's named payment.
fn attempt_with_this_outcome(
    cx: &Context,
    invoice: &Invoice,
    report: &Report<'_>,
) -> Option<AttemptNumber> {
    let number = report.attempt?;
    if !invoice.is_pending(report.payment) || is_unresolved(invoice, Some(number)) {
        return Some(number);
    }
    if unnamed_payment_of(invoice, Some(number)).is_some() {
        return None;
    }
    asks_about_second_id(cx, invoice, number).then_some(number)
}

/// Records a payment that is the outcome of no attempt, and asks whether it is a known one.
fn record_unclaimed_payment(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    report: Report<'_>,
    payment: &OwnPayment,
    doubt: Option<Doubt>,
) -> Result<(), Rejection> {
    let (implied, is_guess) = amount_asked(invoice, report.attempt);
    let guess = (payment.amount.is_none() && is_guess).then_some(Doubt::OtherSum);
    let doubt = doubt_with_guess(cx, invoice, implied, guess, doubt);
    let mut record = RecordEntry::new(&invoice.id, report.payment, EntryKind::Payment);
    record.amount = payment.amount.or(implied);
    record.currency = payment.currency;
    record.at = report.at;
    let mut posting = posting_of(cx, &record);
    // A payment from before billingd must not count in the month of its refund.
    if report.is_implied && !has_had_own_attempt(invoice) && cx.has(Addition::LaterNews) {
        posting.date = None;
    }
    record_doubted_money_in(cx, invoice, posting, None, doubt)?;
    // This payment may be the one that the attempt's holder has reported without an id, so that
    // 80 would count as 160.
    if cx.has(Addition::UnnamedPayments)
        && let Some(unnamed) = unnamed_payment_of(invoice, report.attempt)
    {
        question_payment(cx, invoice, unnamed, Doubt::MayHaveOtherId);
    }
    if !report.is_implied {
        doubt_twin_of_returned(cx, invoice, report.payment, report.at);
    }
    Ok(())
}

/// Takes the success of a payment that counts already. It can bring the payment's attempt, or
/// contradict its sum.
pub(super) fn repeat_success(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    report: Report<'_>,
    amount: Option<AmountMinor>,
    currency: Option<Currency>,
) -> Result<(), Rejection> {
    let id = report.payment;
    let charged = &Charged {
        reference: entry_of(invoice, id),
        amount,
        currency,
    };
    if !invoice.is_pending(id) {
        if report.at.is_some() {
            note_date(invoice.change(), id, report.at);
        }
    } else if !has_ended_before(invoice, id) || order_of(invoice, &report) == Order::Later {
        // After a failure or a return, an older success is one more late copy of the first.
        end_pending(invoice.change(), id, report.at);
    }
    // A person can no longer undo a payment that the provider has reported.
    if cx.has(Addition::OnePath) && report.source != Source::Person {
        let account = invoice.account();
        if let Some(line) = account.book.line(&charged.reference) {
            verify_entry(cx, invoice, &account, line, None);
        }
    }
    let is_first_entry = charged.reference == *report.payment;
    if let Some(number) = report.attempt
        && is_unresolved(invoice, report.attempt)
    {
        if is_first_entry {
            record_outcome(cx, invoice, ReportedAttempt::resolved(number), charged)?;
        } else {
            settle_by_entry(cx, invoice, number, &charged.reference);
        }
    }
    if is_first_entry && has_other_sum(invoice, &charged.reference, charged) {
        question_payment(
            cx,
            invoice,
            charged.reference.clone(),
            Doubt::OtherReportedSum,
        );
    }
    Ok(())
}

/// Asks if the late success of a returned payment has another sum than its return has implied.
pub(super) fn check_late_sum(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    id: &Reference,
    amount: Option<AmountMinor>,
    currency: Option<Currency>,
) {
    let reference = id.clone();
    let report = Charged {
        reference,
        amount,
        currency,
    };
    let confirms = |fact: &Fact| matches!(&fact.kind, FactKind::Confirmed { entry } if entry == id);
    if cx.has(Addition::OnePath)
        && has_other_sum(invoice, id, &report)
        && !invoice.journal().iter().any(confirms)
    {
        question_payment(cx, invoice, report.reference, Doubt::OtherReportedSum);
    }
}

/// Records a payment again that was returned or struck, by default for what it has lost. A late
/// webhook and a second presentation look alike, so an operator must confirm it. Only a success
/// that is dated after a new "pending" needs no question.
///
/// For example, the bank returns `pay_7` of 80, and news says that it has succeeded. The invoice
/// gets the entry `pay_7#2` of 80, and goes to REVIEW.
pub(super) fn record_success_after_loss(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    report: Report<'_>,
    lost: AmountMinor,
    amount: Option<AmountMinor>,
    currency: Option<Currency>,
) -> Result<(), Rejection> {
    let id = report.payment;
    let order = order_of(invoice, &report);
    if !rule!(SuccessAfterReturnIsQuestion) {
        return Ok(());
    }
    // A provider's search may show a returned payment as paid.
    let is_sure = match report.source {
        Source::Person => true,
        Source::News => order == Order::Later && invoice.is_pending(id),
        Source::Holder | Source::LookUp(_) => false,
    };
    // The request of a newer attempt may have presented the payment again, for its own amount.
    let keyed = report
        .attempt
        .filter(|_| is_unresolved(invoice, report.attempt))
        .map(ReportedAttempt::resolved);
    let has_part = invoice
        .entries_of(id)
        .any(|entry| holds_entry(invoice, &entry));
    let amount = match amount {
        // News names the whole payment, also if the bank has taken only a part.
        Some(stated) if has_part => Some(stated.min(lost)),
        None if keyed.is_none() => Some(lost),
        _ => amount,
    };
    let repeats = track_payment(invoice.change(), id)?.repeats + 1;
    let mut record = RecordEntry::new(&invoice.id, &repeated_id(id, repeats), EntryKind::Payment);
    record.amount = amount;
    record.currency = currency;
    record.at = report.at;
    let doubt = (!is_sure).then_some(stored_doubt(cx, Doubt::SucceededAgain));
    record_doubted_money_in(cx, invoice, posting_of(cx, &record), keyed, doubt)?;
    let changed = invoice.change();
    track_payment(changed, id)?.repeats = repeats;
    if is_sure {
        end_pending(changed, id, report.at);
    }
    Ok(())
}

/// Records the payment that news about its return or its refund has named first.
pub(super) fn record_implied_success(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    report: Report<'_>,
) -> Result<(), Rejection> {
    let implied = Report {
        is_implied: true,
        ..report
    };
    record_status(cx, invoice, implied, &succeeded(None, None))
}

/// Returns why the reported payment may not belong to this debt.
fn doubt_about_origin(invoice: &Invoice, report: &Report<'_>) -> Option<Doubt> {
    if report.is_foreign {
        return Some(Doubt::ForeignReference);
    }
    if report.is_unstated {
        return Some(Doubt::NotStated);
    }
    has_former_payer(invoice, report.attempt).then_some(Doubt::FormerPayer)
}

/// Returns the amount of a payment whose news names none, and whether that is a guess. It is the
/// amount of the payment's attempt, or else that of all attempts. None: the amount due, which is
/// a guess if other money or a credit note has lowered it. With versions, an attempt that a
/// restore has lost may have asked for another total.
fn amount_asked(invoice: &Invoice, attempt: Option<AttemptNumber>) -> (Option<AmountMinor>, bool) {
    let mut amounts = invoice
        .attempts()
        .rev()
        .filter(|own| own.own().is_some() && attempt.is_none_or(|number| own.number == number))
        .filter_map(|own| invoice.amount_of_attempt(own));
    let newest = amounts.next();
    let total = invoice.stated_amount().map(AmountMinor::get);
    let due = invoice.balance().due;
    let is_lowered = total.is_some_and(|total| total != due || total == 0);
    let has_versions = invoice.extension.version.is_some();
    let is_guess = match newest {
        Some(newest) if has_versions && attempt.is_none() && due > 0 && newest.get() != due => true,
        Some(newest) => amounts.any(|amount| amount != newest),
        None => is_lowered || has_versions,
    };
    (newest, is_guess)
}

/// Whether a Begin has ever got a permission for the invoice.
fn has_had_own_attempt(invoice: &Invoice) -> bool {
    let mut attempts = invoice.attempts();
    attempts.any(|attempt| attempt.own().is_some())
}
