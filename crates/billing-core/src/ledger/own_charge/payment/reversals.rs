//! Decides whether a return or a refund still counts. A provider reverses one when a dispute is won
//! or a refund fails, and the same id may take the money again later.
//!
//! The news with the newest date decides, so its order of arrival does not matter. If the dates
//! cannot tell, a person is asked.

use billing_account::Line;
use billing_types::limits::{ENTRIES_MAX, FACTS_MAX};
use billing_types::{
    Addition, AmountMinor, Bound, Doubt, EntryDate, EntryKind, FactKind, PaymentNews, Posting,
    Reference, Rejection, ReportOnPayment, TimeRange, VoidReason, WallTime, invalid, rule,
};

use super::questions::question_payment;
use super::second_ids::{join_payments, payment_that_may_be};
use super::success::record_implied_success;
use super::tracked::{Report, Source, entry_of, holds_entry, note_date};
use crate::ledger::money::{
    BackKind, Direction, MoneyChangeCause, append_by_ledger, append_purpose, await_retry,
    change_money, count_again, dates_of_return, direction_of, doubt_money_back, has_assumed_date,
    kind_of_money_back, purpose_of, reverse_entry, store_return_dates, suspect_reversal,
};
use crate::ledger::record::{Context, Invoice, InvoiceHandle};

/// The most facts that one piece of news about a return adds to the journal.
const FACTS_PER_NEWS_MAX: usize = 4;

/// Records that the return or the refund `id` was reversed. That proves that its payment has
/// succeeded, so it may come first. Refuses the id of any other entry.
pub(super) fn record_reversal(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    report: Report<'_>,
    id: &Reference,
) -> Result<(), Rejection> {
    let account = invoice.account();
    let known = account.book.line(id);
    let is_of_payment = |line| kind_of_money_back(invoice, line, report.payment).is_some();
    if id == report.payment || !known.is_none_or(is_of_payment) {
        return Err(invalid(
            "id",
            "that of a return or a refund of this payment",
        ));
    }
    if !rule!(ReversalCounts)
        || !note_date_of_return(cx, invoice, id, Direction::Reversed, &report)?
    {
        return Ok(());
    }
    if known.is_some() {
        follow_return_dates(cx, invoice, id, None, report.at)?;
    } else {
        let words = format!("the provider has reversed {id}, which is not recorded yet");
        cx.audit_decision(&invoice.id, &words);
        let entry = entry_of(invoice, report.payment);
        if account.book.line(&entry).is_none() {
            record_implied_success(cx, invoice, report)?;
        }
    }
    // The ledger may have the reversed money under another id, as when a person has typed it.
    let is_struck = |line: &Line| {
        line.void
            .is_some_and(|void| void.reason == VoidReason::Struck)
    };
    let may_be_it = |line: &&Line| {
        let is_typed = line.is_typed(&account) && BackKind::of_line(line).is_some();
        match known {
            Some(known) => is_typed && is_struck(known),
            None => is_typed || kind_of_money_back(invoice, line, report.payment).is_some(),
        }
    };
    let standing = account.book.lines.iter().filter(|line| line.void.is_none());
    let others: Vec<&Line> = standing.filter(may_be_it).collect();
    for other in others {
        suspect_reversal(invoice, other.id(), report.time_range());
        follow_return_dates(cx, invoice, other.id(), None, None)?;
    }
    Ok(())
}

/// Notes when the money of a return or a refund has moved, and returns whether that tells
/// something new. A person has just looked at the provider, so a person's report is newer than
/// all known dates. Later news is compared with the date that the person has typed, if any.
pub(super) fn note_date_of_return(
    cx: &Context,
    invoice: &mut InvoiceHandle,
    id: &Reference,
    direction: Direction,
    report: &Report<'_>,
) -> Result<bool, Rejection> {
    let before = dates_of_return(invoice, id);
    let mut dates = before.clone();
    let (own, opposite) = match direction {
        Direction::Taken => (&mut dates.taken, &mut dates.reversed),
        Direction::Reversed => (&mut dates.reversed, &mut dates.taken),
    };
    if report.source == Source::Person || !rule!(DatesOrderReversals) {
        let now = cx.wall_earliest();
        if let Some(undated) = opposite
            .as_mut()
            .filter(|range| range.last == TimeRange::UNKNOWN.last)
        {
            undated.last = undated.first.max(now);
        }
        let after = opposite.map_or(now, |range| range.last.plus(1));
        let typed = report.day.filter(|_| cx.has(Addition::OnePath));
        *own = Some(
            typed
                .unwrap_or(TimeRange::at(now))
                .newer(Some(TimeRange::at(after))),
        );
    } else {
        *own = Some(report.time_range().newer(*own));
    }
    if dates == before {
        return Ok(false);
    }
    let room = FACTS_MAX - FACTS_PER_NEWS_MAX;
    Bound::ChargesPerInvoice.check(invoice.journal().len(), room)?;
    let all = invoice
        .extension
        .return_dates
        .as_deref()
        .unwrap_or_default();
    let others = all.iter().filter(|known| known.id != *id).count();
    Bound::ChargesPerInvoice.check(others, ENTRIES_MAX)?;
    store_return_dates(invoice, dates);
    Ok(true)
}

/// Lets the recorded return or refund count, or not, as its dates say. `amount` and `at` are
/// those of the news, for the case that it takes the money again.
pub(super) fn follow_return_dates(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    id: &Reference,
    amount: Option<AmountMinor>,
    at: Option<WallTime>,
) -> Result<(), Rejection> {
    let account = invoice.account();
    let Some(line) = account.book.line(id) else {
        return Ok(());
    };
    match (direction_of(invoice, id), line.void) {
        (None, _) => {
            ask_about_reversal(cx, invoice, line);
            return Ok(());
        }
        (Some(Direction::Reversed), None) => reverse_money_back(cx, invoice, id, line.kind())?,
        (Some(Direction::Taken), Some(_)) => take_money_again(cx, invoice, line, amount, at),
        (Some(Direction::Reversed), Some(_)) | (Some(Direction::Taken), None) => {}
    }
    if matches!(line.doubt, Some((Doubt::UnclearReversal, _))) {
        change_money(cx, invoice, MoneyChangeCause::Answer, |cx, invoice| {
            // An undo would not take the dates back, so this is no operator's action.
            let entry = id.clone();
            append_by_ledger(cx, invoice, FactKind::Answered { entry });
        });
    }
    Ok(())
}

/// Voids the return or the refund, even before its entry is recorded. A failed refund needs a
/// person, because the customer lacks that money.
pub(super) fn reverse_money_back(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    id: &Reference,
    kind: &EntryKind,
) -> Result<(), Rejection> {
    let (payment, news) = match kind {
        EntryKind::Dispute { payment } => (payment, PaymentNews::DisputeWon { id: id.clone() }),
        EntryKind::Refund { payment } => (payment, PaymentNews::RefundFailed { id: id.clone() }),
        EntryKind::Payment | EntryKind::Transfer | EntryKind::CreditNote => return Ok(()),
    };
    let account = invoice.account();
    let mut standing = account.book.lines.iter().filter(|line| line.counts);
    if !standing.any(|line| line.is_dispute() && line.id() != id) {
        invoice.change().extension.awaits_retry = None;
    }
    let reversed = dates_of_return(invoice, id).reversed;
    let report = ReportOnPayment {
        invoice: invoice.id.clone(),
        payment: payment.clone(),
        news,
        at: cx.act.at.or(reversed.map(TimeRange::middle)),
    };
    reverse_entry(cx, invoice, &account, &report)?;
    if !matches!(kind, EntryKind::Dispute { .. }) {
        return Ok(());
    }
    let provider_id = invoice.provider_id_of(payment).clone();
    let repeats: Vec<Reference> = invoice.entries_of(&provider_id).collect();
    for repeat in repeats.iter().filter(|repeat| *repeat != payment) {
        // Its return has seemed to be of a second success, because this one still counted.
        if is_only_implied(invoice, repeat) || is_lost_unconfirmed(invoice, repeat) {
            join_payments(cx, invoice, repeat, payment)?;
        }
    }
    let newest = entry_of(invoice, &provider_id);
    if newest != *payment && holds_entry(invoice, &newest) {
        // The win may have been reported as a second success of the payment too.
        question_payment(cx, invoice, newest, Doubt::SucceededAgain);
    }
    Ok(())
}

/// Lets a return or a refund count again, after its reversal or its strike.
fn take_money_again(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    line: &Line,
    amount: Option<AmountMinor>,
    at: Option<WallTime>,
) {
    let again = Posting {
        amount: amount.or(line.posting.amount),
        date: Some(EntryDate {
            at: at.unwrap_or(cx.wall_earliest()),
            day: None,
        }),
        ..line.posting.clone()
    };
    if let EntryKind::Dispute { payment } = line.kind() {
        let payment = invoice.provider_id_of(payment).clone();
        note_date(invoice.change(), &payment, at);
        await_retry(invoice);
    }
    let failed = &mut invoice.change().extension.failed_refunds;
    failed
        .iter_mut()
        .for_each(|ids| ids.retain(|id| id != line.id()));
    failed.take_if(|ids| ids.is_empty());
    let purpose = purpose_of(invoice, line.id());
    change_money(cx, invoice, MoneyChangeCause::Other, |cx, invoice| {
        count_again(cx, invoice, &again);
        if let Some(purpose) = purpose {
            append_purpose(cx, invoice, line.id(), purpose);
        }
        doubt_money_back(cx, invoice, line.id());
    });
    if let EntryKind::Dispute { payment } = line.kind() {
        let account = invoice.account();
        let payment = account.book.line(payment);
        if let Some(other) = payment.and_then(|line| payment_that_may_be(invoice, &account, line)) {
            question_payment(cx, invoice, other, Doubt::MayHaveOtherId);
        }
    }
}

fn ask_about_reversal(cx: &mut Context, invoice: &mut InvoiceHandle, line: &Line) {
    question_payment(cx, invoice, line.id().clone(), Doubt::UnclearReversal);
}

/// Whether this payment counts, and is known only from news of its return or its refund.
pub(crate) fn is_only_implied(invoice: &Invoice, entry: &Reference) -> bool {
    let account = invoice.account();
    let journal = invoice.journal();
    let recorded_at = |line: &Line| journal[line.position].recorded_at;
    account.book.line(entry).is_some_and(|payment| {
        let mut returns = account.book.returns_of(entry);
        payment.counts
            && payment.moved == 0
            && has_assumed_date(invoice, &account, payment)
            && returns.any(|back| recorded_at(back) == recorded_at(payment))
    })
}

/// Whether a bank has taken all of this repeated success while it was in question.
fn is_lost_unconfirmed(invoice: &Invoice, entry: &Reference) -> bool {
    invoice.account().book.line(entry).is_some_and(|payment| {
        let is_doubted = matches!(payment.doubt, Some((Doubt::SucceededAgain, _)));
        is_doubted && payment.counts && payment.moved == 0 && payment.is_all_lost()
    })
}
