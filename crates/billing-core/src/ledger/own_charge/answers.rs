//! Takes a person's answers about the entries of an own invoice, and keeps the news that the ledger
//! could not record until a person has checked it.

use super::money_back::doubt_money_back;
use super::reversals::{
    BackKind, Direction, doubt_unclear_reversal, follow_return_dates, note_date_of_return,
};
use super::second_ids::join_payments;
use super::shared_ids::note_unchecked_payment;
use super::tracked::{Report, Source};
use crate::command::{EntryAnswer, PaymentStatus};
use crate::ids::Reference;
use crate::journal::{Doubt, FactKind};
use crate::ledger::money::entries::audit_entry;
use crate::ledger::money::status::{MoneyChangeCause, append_fact, change_money};
use crate::ledger::record::context::Context;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::Invoice;
use crate::limits::UNRECORDED_NEWS_MAX;
use crate::own_payment::UnrecordedNews;
use crate::rejection::{Rejection, invalid};
use crate::reply::Reply;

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
        EntryAnswer::Reversed => answer_direction(cx, invoice, entry, Direction::Reversed)?,
        EntryAnswer::NewsChecked => check_unrecorded_news(cx, invoice, entry)?,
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
            invoice.check_room()?;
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
        _ if line.kind().payment().is_some() => answer_direction(cx, invoice, id, Direction::Taken),
        None if line.counts => Ok(()),
        _ => Err(invalid(
            "entry_id",
            "that of a second id, a return or a refund",
        )),
    }
}

/// Takes a person's word about which way the money of a return or a refund has last moved.
fn answer_direction(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    id: &Reference,
    direction: Direction,
) -> Result<(), Rejection> {
    let account = invoice.account();
    let line = account.book.line(id);
    let Some(payment) = line.and_then(|line| line.kind().payment()) else {
        return Err(invalid("entry_id", "that of a return or a refund"));
    };
    let is_asked = account.question_about(id).is_some();
    if !is_asked && invoice.direction_of(id) == Some(direction) {
        return Ok(());
    }
    let report = Report::new(payment, None, Source::Person);
    note_date_of_return(cx, invoice, id, direction, &report)?;
    let words = match direction {
        Direction::Taken => format!("a person has seen that {id} is not reversed"),
        Direction::Reversed => format!("a person has seen that {id} is reversed"),
    };
    cx.audit_decision(&invoice.id, &words);
    follow_return_dates(cx, invoice, id, None, None)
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
    if let Some(id) = news.id() {
        cx.audit_decision(
            &invoice.id,
            &format!("the news about {id} is not recorded: {why}"),
        );
    }
    let open = invoice.unrecorded_news();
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

fn check_unrecorded_news(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    id: &Reference,
) -> Result<(), Rejection> {
    let mut all = invoice.extension.unrecorded_news.iter().flatten();
    if !all.any(|news| news.id() == Some(id)) {
        return Err(invalid("entry_id", "that of news which is not recorded"));
    }
    if invoice
        .unrecorded_news()
        .iter()
        .any(|news| news.id() == Some(id))
    {
        let all = invoice
            .change()
            .extension
            .unrecorded_news
            .iter_mut()
            .flatten();
        for news in all.filter(|news| news.id() == Some(id)) {
            news.is_checked = true;
        }
        cx.audit_decision(
            &invoice.id,
            &format!("a person has checked the news about {id}"),
        );
    }
    Ok(())
}

impl Invoice {
    /// Returns the news that the ledger could not record, unless a person has checked it or the
    /// journal has come to show it, as when two ids are joined.
    pub(crate) fn unrecorded_news(&self) -> Vec<UnrecordedNews> {
        let is_recorded = |news: &UnrecordedNews| {
            let payment = self.first_id_of(&news.payment);
            match &news.status {
                PaymentStatus::Returned(back) => {
                    self.has_money_back_of(payment, back, BackKind::Return)
                }
                PaymentStatus::Refunded(back) => {
                    self.has_money_back_of(payment, back, BackKind::Refund)
                }
                _ => false,
            }
        };
        let all = self.extension.unrecorded_news.iter().flatten();
        all.filter(|news| !news.is_checked && !is_recorded(news))
            .cloned()
            .collect()
    }

    /// Refuses a command that would start another charge while news is not recorded. That news may
    /// be a won dispute.
    pub(crate) fn check_news_recorded(&self) -> Result<(), Rejection> {
        if self.unrecorded_news().is_empty() {
            return Ok(());
        }
        let bound =
            "that of an invoice without unrecorded news: `billingctl invoice explain` shows it";
        Err(invalid("invoice_id", bound))
    }
}
