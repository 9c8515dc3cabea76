//! Takes a person's answers about the entries of an own invoice, and keeps the news that the ledger
//! could not record until a person has checked it.

use billing_account::{Account, Line, Question};
use billing_leases::Attempt;
use billing_types::limits::UNRECORDED_NEWS_MAX;
use billing_types::{
    Addition, AttemptNumber, Charged, Doubt, EntryAnswer, EntryDate, FactKind, Origin, Reference,
    Rejection, Reply, UnrecordedNews, invalid,
};

use super::crossed_news::check_crossed_news;
use super::life_cycle::record_status;
use super::questions::{
    claim_doubted_payment, claim_returned_payment, is_second_id_in_question, may_have_other_id,
};
use super::reversals::{follow_return_dates, note_date_of_return};
use super::second_ids::join_payments;
use super::tracked::{
    Report, Source, attempt_of, end_pending, entry_of, holds_entry, is_unresolved, loss_of,
    succeeded,
};
use super::typed::{check_typed_date, range_of_typed};
use crate::ledger::attempt::review_if_unanswered;
use crate::ledger::collection::asks_about_version;
use crate::ledger::money::{
    Direction, MoneyChangeCause, append_fact, audit_entry, change_money, check_room,
    confirm_early_entry, direction_of, doubt_money_back, doubt_unclear_reversal, needs_review,
    note_money_in, note_unchecked_payment, open_unrecorded_news,
};
use crate::ledger::own_charge::invoice::versions::accept_version;
use crate::ledger::record::{Context, InvoiceHandle, Phase};

/// Records the answer. A repeat changes no money. Refuses an invoice that workers charge.
pub(crate) fn answer_entry(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    entry: &Reference,
    answer: &EntryAnswer,
) -> Result<Reply, Rejection> {
    if !invoice.has_own_charges() {
        let bound = "that of an invoice which its application charges itself";
        return Err(invalid("invoice_id", bound));
    }
    match answer {
        EntryAnswer::SameAs(other) => join_payments(cx, invoice, entry, other)?,
        EntryAnswer::Stands => confirm_entry(cx, invoice, entry)?,
        EntryAnswer::Reversed => {
            cx.act.at = cx.has(Addition::OnePath).then(|| cx.wall_earliest());
            answer_direction(cx, invoice, entry, Direction::Reversed, None)?;
        }
        EntryAnswer::ReversedOn(date) => {
            check_typed_date(cx, invoice, Some(entry), *date)?;
            cx.act.at = Some(date.at);
            answer_direction(cx, invoice, entry, Direction::Reversed, Some(*date))?;
        }
        EntryAnswer::NewsChecked if check_crossed_news(cx, invoice, entry) => {}
        EntryAnswer::NewsChecked => clear_unrecorded_news(cx, invoice, entry)?,
    }
    invoice.status_reply()
}

/// Takes a person's word that the entry is money of its own, and is not reversed.
fn confirm_entry(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    id: &Reference,
) -> Result<(), Rejection> {
    let account = invoice.account();
    let line = account.book.line(id);
    let line = line.ok_or_else(|| invalid("entry_id", "that of an entry of this invoice"))?;
    let doubt = account.question_about(id).and(line.doubt);
    match doubt.map(|(doubt, _)| doubt) {
        Some(Doubt::SecondId | Doubt::MayRepeatNews | Doubt::OfStruckPayment) => {
            check_room(invoice)?;
            cx.audit_decision(&invoice.id, &format!("{id} repeats no other entry"));
            change_money(cx, invoice, MoneyChangeCause::Answer, |cx, invoice| {
                let entry = id.clone();
                append_fact(cx, invoice, FactKind::Answered { entry });
                if line.kind().is_money_in() {
                    audit_entry(cx, invoice, &line.posting);
                    note_unchecked_payment(cx, invoice);
                }
                for back in account.book.lines.iter() {
                    if back.kind().payment() == Some(id) {
                        doubt_money_back(cx, invoice, back.id());
                    }
                }
                doubt_unclear_reversal(cx, invoice, id);
            });
            Ok(())
        }
        _ if line.kind().payment().is_some() => {
            answer_direction(cx, invoice, id, Direction::Taken, None)
        }
        _ if line.counts && cx.has(Addition::OnePath) => confirm_money(cx, invoice, &account, line),
        None if line.counts => Ok(()),
        _ => Err(invalid(
            "entry_id",
            "that of a second id, a return or a refund",
        )),
    }
}

/// Takes a person's word that a payment, a transfer or a credit note belongs to this invoice. That
/// ends the question about it, or about another customer's version, and changes no sum.
fn confirm_money(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    account: &Account,
    line: &Line,
) -> Result<(), Rejection> {
    let id = line.id();
    if account.asks(Question::MoneyBack) {
        let bound =
            "that of an invoice without a question about a return or a refund: answer that first";
        return Err(invalid("invoice_id", bound));
    }
    // A review without a question waits for this answer.
    let is_awaited = matches!(invoice.phase, Phase::Review(_)) && !needs_review(invoice);
    match account.question_about(id) {
        Some(Question::OtherDebt | Question::MaybeSubtracted) => {
            return confirm_early_entry(cx, invoice, account, id).map(drop);
        }
        // These have other answers.
        Some(Question::PaidBeforeCancellation | Question::Short) => return Ok(()),
        None if asks_about_version(invoice) && line.is_received() => {
            check_room(invoice)?;
            accept_version(invoice);
        }
        None if !is_awaited || invoice.unresolved_attempt().is_some() => return Ok(()),
        Some(_) | None => {}
    }
    check_room(invoice)?;
    let was_unsure = may_have_other_id(invoice, id);
    cx.audit_decision(&invoice.id, &format!("a person has confirmed {id}"));
    change_money(cx, invoice, MoneyChangeCause::Other, |cx, invoice| {
        append_fact(cx, invoice, FactKind::Confirmed { entry: id.clone() });
    });
    // An excess that was in question may be meant for another invoice.
    if was_unsure && line.is_from_outside() {
        note_money_in(cx, invoice, id);
    }
    Ok(())
}

/// Takes a person's word about which way the money of a return or a refund has last moved.
fn answer_direction(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    id: &Reference,
    direction: Direction,
    date: Option<EntryDate>,
) -> Result<(), Rejection> {
    let account = invoice.account();
    let line = account.book.line(id);
    let Some(payment) = line.and_then(|line| line.kind().payment()) else {
        return Err(invalid("entry_id", "that of a return or a refund"));
    };
    let is_asked = account.question_about(id).is_some();
    if !is_asked && direction_of(invoice, id) == Some(direction) {
        return Ok(());
    }
    let report = Report {
        at: date.map(|date| date.at),
        day: date.map(range_of_typed),
        ..Report::new(payment, None, Source::Person)
    };
    note_date_of_return(cx, invoice, id, direction, &report)?;
    let words = match direction {
        Direction::Taken => format!("a person has seen that {id} is not reversed"),
        Direction::Reversed => format!("a person has seen that {id} is reversed"),
    };
    cx.audit_decision(&invoice.id, &words);
    follow_return_dates(cx, invoice, id, None, None)
}

fn clear_unrecorded_news(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    id: &Reference,
) -> Result<(), Rejection> {
    let mut all = invoice.extension.unrecorded_news.iter().flatten();
    if !all.any(|news| news.id() == id) {
        return Err(invalid("entry_id", "that of news which is not recorded"));
    }
    if open_unrecorded_news(invoice)
        .iter()
        .any(|news| news.id() == id)
    {
        let all = invoice
            .change()
            .extension
            .unrecorded_news
            .iter_mut()
            .flatten();
        for news in all.filter(|news| news.id() == id) {
            news.is_checked = true;
        }
        cx.audit_decision(
            &invoice.id,
            &format!("a person has checked the news about {id}"),
        );
    }
    Ok(())
}

/// Lists the invoice for news that the ledger has refused to record. A full list forgets the
/// oldest news that is checked, or else keeps what it has: the invoice is listed then anyway.
pub(super) fn note_unrecorded_news(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    news: UnrecordedNews,
    why: &Rejection,
) {
    let all = invoice
        .extension
        .unrecorded_news
        .as_deref()
        .unwrap_or_default();
    let is_same = |known: &UnrecordedNews| {
        let is_new_date = known.is_checked
            && news.dated.map(|range| range.first) > known.dated.map(|range| range.last);
        known.payment == news.payment && known.status == news.status && !is_new_date
    };
    if all.iter().any(is_same) {
        return;
    }
    let words = format!("the news about {} is not recorded: {why}", news.id());
    cx.audit_decision(&invoice.id, &words);
    let open = open_unrecorded_news(invoice);
    let all = invoice
        .change()
        .extension
        .unrecorded_news
        .get_or_insert_default();
    if all.len() >= UNRECORDED_NEWS_MAX
        && let Some(oldest) = all.iter().position(|known| !open.contains(known))
    {
        all.remove(oldest);
    }
    if all.len() < UNRECORDED_NEWS_MAX {
        all.push(news);
    }
}

/// Applies an operator's "charged" to what only own charges have: a payment that is pending,
/// was returned, or was recorded without its attempt. Returns whether that has settled the matter.
pub(crate) fn resolve_own_charged(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    number: AttemptNumber,
    charged: &Charged,
) -> Result<bool, Rejection> {
    if !cx.has(Addition::OwnPayments) {
        return Ok(false);
    }
    let entry = &charged.reference;
    let is_second_id = is_second_id_in_question(invoice, entry);
    if !is_second_id && invoice.has_charge(entry) && invoice.account().asks(Question::MoneyBack) {
        // After a won dispute, this word would record the payment a second time.
        let bound =
            "that of an invoice without a question about a return or a refund: answer that first";
        return Err(invalid("invoice_id", bound));
    }
    if holds_entry(invoice, entry) && !cx.has(Addition::OnePath) {
        accept_version(invoice);
    }
    let id = invoice.provider_id_of(entry).clone();
    let is_own = invoice.attempt(number).and_then(Attempt::own).is_some();
    if is_own
        && (claim_doubted_payment(cx, invoice, number, entry)
            || claim_returned_payment(cx, invoice, number, &id))
    {
        return Ok(true);
    }
    let is_open = is_own && is_unresolved(invoice, Some(number));
    let is_recorded_again =
        is_open && id == *entry && holds_entry(invoice, &entry_of(invoice, &id));
    let is_news = if holds_entry(invoice, entry) || is_recorded_again {
        // It was recorded without its key, or the operator confirms it.
        is_open && attempt_of(invoice, entry).is_none_or(|made_by| made_by == number)
    } else {
        let is_returned = invoice.has_own_charges()
            && loss_of(invoice, &id).is_some()
            && !invoice.account().book.is_void(&entry_of(invoice, &id));
        id == *entry && (invoice.is_pending(&id) || is_returned)
    };
    if !is_news {
        if holds_entry(invoice, entry) && invoice.is_pending(&id) {
            end_pending(invoice.change(), &id, None);
            review_if_unanswered(cx, invoice);
        }
        return Ok(false);
    }
    let attempt = attempt_of(invoice, &id).or(is_own.then_some(number));
    let mut report = Report::new(&id, attempt, Source::Person);
    if cx.has(Addition::OnePath) && !is_open && !invoice.is_pending(&id) {
        // The payment was returned. This word may be older than that, as a webhook may.
        let account = invoice.account();
        let first = account.book.line(entry);
        if cx.act.at.is_none() && first.is_some_and(|line| line.origin == Origin::Operator) {
            return Ok(false);
        }
        report.source = Source::News;
        // With the date of the payment's creation, it would be ignored, and a retry would charge.
        report.at = cx.act.at.filter(|_| invoice.awaits_retry());
    }
    record_status(
        cx,
        invoice,
        report,
        &succeeded(charged.amount, charged.currency),
    )?;
    review_if_unanswered(cx, invoice);
    Ok(true)
}
