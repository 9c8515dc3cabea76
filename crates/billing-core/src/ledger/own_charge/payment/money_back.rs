//! Records the returns and refunds of own payments. `reversals.rs` decides whether one counts.

use billing_account::{Account, Line};
use billing_types::{
    Addition, AmountMinor, Doubt, EntryKind, MoneyBack, RecordEntry, Reference, Rejection,
    WallTime, invalid,
};

use super::dates::replace_assumed_date;
use super::questions::{
    claim_returned_payment, is_second_id_in_question, may_have_other_id, question_payment,
};
use super::reversals::{follow_return_dates, note_date_of_return, reverse_money_back};
use super::second_ids::{own_payment_beside, payment_that_may_be};
use super::success::record_implied_success;
use super::tracked::{
    Order, Report, entry_of, holds_entry, is_unresolved, loss_of, order_of, track_payment,
};
use crate::ledger::money::{
    BackKind, Direction, await_retry, direction_of, has_money_back_of, kind_of_money_back,
    record_return, twin_entries, verify_entry,
};
use crate::ledger::own_charge::additions::is_repeat_in_release_7;
use crate::ledger::record::{Context, Invoice, InvoiceHandle};

/// Records a return or a refund. Refuses the id of any other entry, and a repeat with another
/// amount.
pub(super) fn record_money_back(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    report: Report<'_>,
    back: &MoneyBack,
    kind: BackKind,
) -> Result<(), Rejection> {
    if !cx.has(Addition::LaterNews) {
        if is_repeat_in_release_7(invoice, report.payment, back, kind)? {
            return Ok(());
        }
        return add_money_back(cx, invoice, report, back, kind);
    }
    let account = invoice.account();
    let known = account.book.line(&back.id);
    let is_same = |line| kind_of_money_back(invoice, line, report.payment) == Some(kind);
    if back.id == *report.payment || !known.is_none_or(is_same) {
        return Err(invalid("id", "new: it names another entry"));
    }
    let is_newer = note_date_of_return(cx, invoice, &back.id, Direction::Taken, &report)?;
    // The success has come without a reference, so only this report names the payment's attempt.
    if is_unresolved(invoice, report.attempt) && has_plain_success(invoice, report.payment) {
        record_implied_success(cx, invoice, Report { at: None, ..report })?;
    } else if let Some(number) = report.attempt {
        claim_returned_payment(cx, invoice, number, report.payment);
    }
    match known {
        Some(line) => verify_entry(cx, invoice, &account, line, Some(back.amount)),
        None => add_money_back(cx, invoice, report, back, kind)?,
    }
    if is_newer || known.is_none() {
        follow_return_dates(cx, invoice, &back.id, Some(back.amount), report.at)?;
    }
    replace_assumed_date(cx, invoice, &back.id, &report);
    if has_money_back_of(invoice, report.payment, back, kind) {
        Ok(())
    } else {
        Err(invalid("amount_minor", "as it is recorded"))
    }
}

/// Records the entry of a new return or refund. It proves that its payment has succeeded, so it
/// may come first.
fn add_money_back(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    report: Report<'_>,
    back: &MoneyBack,
    kind: BackKind,
) -> Result<(), Rejection> {
    let id = report.payment;
    // After an earlier return, the payment's date is that return's, and says nothing about this
    // one.
    let is_overtaken = order_of(invoice, &report) == Order::Earlier
        && (invoice.is_pending(id) || loss_of(invoice, id).is_none());
    let is_reversed = direction_of(invoice, &back.id) == Some(Direction::Reversed);
    let is_return = kind == BackKind::Return;
    let account = invoice.account();
    let mut entry = entry_to_take_from(invoice, id, back.amount, is_return);
    let line = account.book.line(&entry);
    let is_void = line.is_some_and(|line| line.void.is_some());
    let is_all_lost = !is_void && line.is_some_and(|line| line.is_all_lost());
    // A further return of a payment that is all lost belongs to a second presentation, unless it
    // is the one that a person has typed.
    let may_be_typed = cx.has(Addition::LaterNews)
        && twin_entries(&account, kind, back.amount).any(|twin| twin.is_typed(&account));
    let is_presented_again = is_return && is_all_lost && !may_be_typed && !is_reversed;
    let brings_success = line.is_none() || is_presented_again;
    if brings_success {
        record_implied_success(cx, invoice, report)?;
        entry = entry_of(invoice, id);
    }
    if is_reversed {
        reverse_money_back(cx, invoice, &back.id, &kind.of(&entry))?;
    } else if is_return && !is_void && !is_second_id_in_question(invoice, id) {
        let ends_pending = brings_success && holds_entry(invoice, &entry);
        let payment = track_payment(invoice.change(), id)?;
        payment.attempt = report.attempt;
        payment.date_new_status(report.at);
        if is_overtaken {
            payment.assume_pending(cx.scalars.now, cx.wall_earliest());
        } else if ends_pending {
            payment.pending = None;
        }
        await_retry(invoice);
    }
    let mut record = RecordEntry::new(&invoice.id, &back.id, kind.of(&entry));
    record.amount = Some(back.amount);
    record.at = report.at;
    // The journal takes the very millisecond of the report for a missing date.
    if !is_return && cx.has(Addition::OneSum) && report.at == Some(cx.wall_earliest()) {
        record.at = report.at.map(|at| WallTime(at.0.saturating_sub(1)));
    }
    record_return(cx, invoice, &record, false)?;
    // The provider may have two ids for one payment, whose money is then gone.
    let other = match line {
        None if cx.has(Addition::LaterNews) => {
            own_payment_beside(invoice, &entry).or_else(|| payment_beside(&account))
        }
        None => own_payment_beside(invoice, &entry),
        Some(line) if is_return && line.counts && cx.has(Addition::LaterNews) => {
            payment_that_may_be(invoice, &account, line)
        }
        Some(_) => None,
    };
    // The other id may be that of a returned payment, whose return is reversed later.
    let is_beside_returned = cx.has(Addition::EqualPaymentsAsk)
        && line.is_none()
        && account.book.payments().any(Line::is_all_lost);
    let other = other.or_else(|| is_beside_returned.then(|| entry.clone()));
    let is_asked = is_second_id_in_question(invoice, id)
        || (cx.has(Addition::EqualPaymentsAsk) && may_have_other_id(invoice, &entry));
    if let Some(other) = other.filter(|_| !is_asked) {
        question_payment(cx, invoice, other, Doubt::MayHaveOtherId);
    }
    Ok(())
}

/// Returns the first payment that still has money, such as one from the checkout.
fn payment_beside(account: &Account) -> Option<Reference> {
    let mut payments = account.received();
    let payment = payments.find(|line| *line.kind() == EntryKind::Payment)?;
    Some(payment.id().clone())
}

/// Whether the payment is recorded, is not pending again, and has lost no money to a bank.
fn has_plain_success(invoice: &Invoice, id: &Reference) -> bool {
    invoice.has_charge(&entry_of(invoice, id))
        && !invoice.is_pending(id)
        && loss_of(invoice, id).is_none()
}

/// Returns the entry of the payment from which a return or a refund takes `amount`: the newest one
/// that has so much left, or else the one with the most. A payment that was recorded again has
/// several, and an operator may have struck the newest.
fn entry_to_take_from(
    invoice: &Invoice,
    id: &Reference,
    amount: AmountMinor,
    is_return: bool,
) -> Reference {
    let account = invoice.account();
    let taken = |entry: &Reference| {
        let line = account.book.line(entry).filter(|line| line.counts);
        let left = line.map_or(0, |line| {
            let gone = if is_return { line.lost } else { line.refunded };
            line.amount.saturating_sub(gone)
        });
        left.min(amount.get())
    };
    // An entry in question may be no money, and would take this return or refund with it.
    let is_sure = |entry: &Reference| account.book.has_one_sum && !account.doubts(entry);
    // Of equal entries, this returns the last.
    let best = invoice
        .entries_of(id)
        .max_by_key(|entry| (taken(entry), is_sure(entry)));
    best.unwrap_or_else(|| id.clone())
}
