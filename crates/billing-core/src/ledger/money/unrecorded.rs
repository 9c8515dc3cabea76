//! Finds the news about an own invoice that the ledger could not record, and no person has checked.

use billing_account::Line;
use billing_types::rejection::invalid;
use billing_types::{AmountMinor, MoneyBack, PaymentStatus, Reference, Rejection, UnrecordedNews};

use super::doubts::BackKind;
use crate::ledger::record::Invoice;

/// Returns the news that the ledger could not record, unless a person has checked it or the
/// journal has come to show it, as when two ids are joined.
pub(crate) fn open_unrecorded_news(invoice: &Invoice) -> Vec<UnrecordedNews> {
    let is_recorded = |news: &UnrecordedNews| {
        let payment = invoice.first_id_of(&news.payment);
        match &news.status {
            PaymentStatus::Returned(back) => {
                has_money_back_of(invoice, payment, back, BackKind::Return)
            }
            PaymentStatus::Refunded(back) => {
                has_money_back_of(invoice, payment, back, BackKind::Refund)
            }
            _ => false,
        }
    };
    let all = invoice.extension.unrecorded_news.iter().flatten();
    all.filter(|news| !news.is_checked && !is_recorded(news))
        .cloned()
        .collect()
}

/// Refuses a command that would start another charge while news is not recorded. That news may
/// be a won dispute.
pub(crate) fn check_news_recorded(invoice: &Invoice) -> Result<(), Rejection> {
    if open_unrecorded_news(invoice).is_empty() {
        return Ok(());
    }
    let bound = "that of an invoice without unrecorded news: `billingctl invoice explain` shows it";
    Err(invalid("invoice_id", bound))
}

/// Returns the kind of this entry, if it is a return or a refund of that payment.
pub(crate) fn kind_of_money_back(
    invoice: &Invoice,
    line: &Line,
    payment: &Reference,
) -> Option<BackKind> {
    let from = line.kind().payment()?;
    let is_of_payment = invoice.entries_of(payment).any(|entry| entry == *from);
    BackKind::of_line(line).filter(|_| is_of_payment)
}

/// Whether the journal has this return or refund of the payment. One that counts must have this
/// amount.
pub(crate) fn has_money_back_of(
    invoice: &Invoice,
    payment: &Reference,
    back: &MoneyBack,
    kind: BackKind,
) -> bool {
    let account = invoice.account();
    let book = &account.book;
    book.line(&back.id).is_some_and(|line| {
        let from = line.kind().payment().and_then(|entry| book.line(entry));
        let amount = back.amount.get().min(from.map_or(0, |from| from.amount));
        let recorded = line.posting.amount.map_or(0, AmountMinor::get);
        kind_of_money_back(invoice, line, payment) == Some(kind)
            && (line.void.is_some() || recorded == amount || recorded == back.amount.get())
    })
}
