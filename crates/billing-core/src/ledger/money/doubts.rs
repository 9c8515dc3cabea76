//! Asks about a return or a refund of an own invoice that may repeat another one, or may be
//! reversed. Keeps the dates by which the ledger knows which way its money has last moved, and
//! finds the news that it could not record.

use billing_account::{Account, Book, Line};
use billing_types::limits::DAY_MS;
use billing_types::own_payment::ReturnDates;
use billing_types::{
    Addition, AmountMinor, Doubt, EntryKind, FactKind, MoneyBack, PaymentStatus, Reference,
    Rejection, TimeRange, UnrecordedNews, VoidReason, WallTime, invalid, rule,
};

use super::journal::append_by_ledger;
use crate::ledger::record::{Context, Invoice, InvoiceHandle};

/// Who has moved money back to the customer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum BackKind {
    /// The bank. The money is owed again.
    Return,
    /// The merchant.
    Refund,
}

impl BackKind {
    /// Returns the kind of such an entry for this payment.
    pub fn of(self, payment: &Reference) -> EntryKind {
        let payment = payment.clone();
        match self {
            Self::Return => EntryKind::Dispute { payment },
            Self::Refund => EntryKind::Refund { payment },
        }
    }

    /// Returns the kind of this entry, or None if it takes no money back.
    pub(crate) fn of_line(line: &Line) -> Option<Self> {
        match line.kind() {
            EntryKind::Dispute { .. } => Some(Self::Return),
            EntryKind::Refund { .. } => Some(Self::Refund),
            EntryKind::Payment | EntryKind::Transfer | EntryKind::CreditNote => None,
        }
    }
}

/// Which way the money of a return or a refund has moved.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Direction {
    /// To the customer.
    Taken,
    /// To the merchant again.
    Reversed,
}

/// Raises the questions that follow when this entry of an own invoice is recorded or struck. The
/// caller must be inside of `change_money`.
///
/// - Money that has gone back under a struck id would otherwise be dropped. That id may be a
///   second one of a payment that counts.
/// - A typed return or refund and the provider's news may be one: see [`typed_twin`].
/// - A reversal whose id has no entry may be about this one.
pub(crate) fn doubt_money_back(cx: &mut Context, invoice: &mut InvoiceHandle, id: &Reference) {
    if !cx.has(Addition::LaterNews) || !invoice.has_own_charges() {
        return;
    }
    let account = invoice.account();
    let book = &account.book;
    let of_struck = book
        .lines
        .iter()
        .filter(|line| line.id() == id || line.kind().payment() == Some(id))
        .filter(|line| line.void.is_none() && book.is_of_struck_payment(line))
        .filter(|_| rule!(ReturnOfStruckPaymentIsQuestion))
        .map(|line| (line, Doubt::OfStruckPayment));
    let typed = book
        .line(id)
        .and_then(|line| typed_twin(&account, line))
        .filter(|_| rule!(TypedTwinIsQuestion))
        .map(|line| (line, Doubt::MayRepeatNews));
    for (line, doubt) in of_struck.chain(typed) {
        let entry = line.id().clone();
        append_by_ledger(cx, invoice, FactKind::Doubted { entry, doubt });
    }
    if let Some(line) = book
        .line(id)
        .filter(|line| line.void.is_none() && BackKind::of_line(line).is_some())
    {
        for reversed in reversals_without_entry(invoice, book) {
            suspect_reversal(invoice, line.id(), reversed);
        }
        doubt_unclear_reversal(cx, invoice, id);
    }
}

/// Asks about a return or a refund that counts, although its dates cannot tell whether it is
/// reversed. An entry has one question at a time, so call this after another one has ended. The
/// caller must be inside of `change_money`.
pub(crate) fn doubt_unclear_reversal(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    id: &Reference,
) {
    if direction_of(invoice, id).is_none() && !invoice.account().doubts(id) {
        let entry = id.clone();
        let doubt = Doubt::UnclearReversal;
        append_by_ledger(cx, invoice, FactKind::Doubted { entry, doubt });
    }
}

/// Notes that a reversal at this time may be about the entry `id`, although it names another id.
/// That decides nothing: the entry is unclear, unless it has taken its money after the reversal.
pub(crate) fn suspect_reversal(invoice: &mut InvoiceHandle, id: &Reference, reversal: TimeRange) {
    let until_then = TimeRange {
        last: reversal.last,
        ..TimeRange::UNKNOWN
    };
    let mut dates = dates_of_return(invoice, id);
    dates.reversed = Some(until_then.newer(dates.reversed));
    store_return_dates(invoice, dates);
}

/// Returns the entries of this kind and amount that count.
pub(crate) fn twin_entries(
    account: &Account,
    kind: BackKind,
    amount: AmountMinor,
) -> impl Iterator<Item = &Line> {
    account.book.lines.iter().filter(move |line| {
        line.counts && BackKind::of_line(line) == Some(kind) && line.posting.amount == Some(amount)
    })
}

/// Returns the typed one of this entry and its twin, if the other is the provider's. A twin has the
/// same amount, or is another return of the same payment.
///
/// For example, a clerk types a return of 30, and the provider reports it as 35. Without a
/// question, a retry would charge both.
fn typed_twin<'a>(account: &'a Account, line: &'a Line) -> Option<&'a Line> {
    let kind = BackKind::of_line(line).filter(|_| line.counts)?;
    let is_typed = line.is_typed(account);
    let returns = account
        .book
        .counted()
        .filter(|other| line.is_dispute() && other.kind() == line.kind());
    let twin = twin_entries(account, kind, line.posting.amount?)
        .chain(returns)
        .filter(|twin| twin.is_typed(account) != is_typed)
        // Each of two typed refunds may have its own news.
        .min_by_key(|twin| account.question_about(twin.id()).is_some())?;
    Some(if is_typed { line } else { twin })
}

pub(crate) fn store_return_dates(invoice: &mut InvoiceHandle, dates: ReturnDates) {
    let all = invoice
        .change()
        .extension
        .return_dates
        .get_or_insert_default();
    all.retain(|known| known.id != dates.id);
    all.reserve_exact(1);
    all.push(dates);
}

/// Returns the time of each reversal whose return or refund is not recorded.
fn reversals_without_entry(invoice: &Invoice, book: &Book) -> Vec<TimeRange> {
    let all = invoice.extension.return_dates.iter().flatten();
    all.filter(|dates| book.line(&dates.id).is_none())
        .filter_map(|dates| dates.reversed)
        .collect()
}

/// Returns which way the money of this return or refund has last moved. None: the dates are
/// missing, are equal, or lie in one day for which the provider shows no time.
pub(crate) fn direction_of(invoice: &Invoice, id: &Reference) -> Option<Direction> {
    let dates = dates_of_return(invoice, id);
    match (dates.taken, dates.reversed) {
        (_, None) => Some(Direction::Taken),
        (None, Some(_)) => Some(Direction::Reversed),
        (Some(taken), Some(reversed)) if reversed.last < taken.first => Some(Direction::Taken),
        (Some(taken), Some(reversed)) if taken.last < reversed.first => Some(Direction::Reversed),
        (Some(_), Some(_)) => None,
    }
}

/// Returns the dates that news has brought, and those that only the journal has: of an entry
/// that a person has typed or release 7 has recorded, and of a strike, which counts as a reversal.
pub(crate) fn dates_of_return(invoice: &Invoice, id: &Reference) -> ReturnDates {
    let mut all = invoice.extension.return_dates.iter().flatten();
    let mut dates = all
        .find(|dates| dates.id == *id)
        .cloned()
        .unwrap_or(ReturnDates {
            id: id.clone(),
            taken: None,
            reversed: None,
        });
    let account = invoice.account();
    let Some(line) = account.book.line(id) else {
        return dates;
    };
    dates.taken.get_or_insert(match line.posting.date {
        Some(date) if date.day.is_some() => TimeRange {
            first: WallTime(date.at.0.saturating_sub(DAY_MS / 2)),
            last: date.at.plus(DAY_MS / 2),
        },
        Some(date) if !has_assumed_date(invoice, &account, line) => TimeRange::at(date.at),
        Some(_) | None => TimeRange::UNKNOWN,
    });
    if let Some(void) = line.void.filter(|void| void.reason == VoidReason::Struck) {
        let struck_at = invoice.journal()[void.position].recorded_at;
        let struck = struck_at.map_or(TimeRange::UNKNOWN, TimeRange::at);
        dates.reversed = Some(struck.newer(dates.reversed));
    }
    dates
}

/// Whether the entry has no date of its own.
pub(crate) fn has_assumed_date(invoice: &Invoice, account: &Account, line: &Line) -> bool {
    account.book.has_assumed_date(&invoice.journal(), line)
}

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

/// Whether a person must check news which the ledger could not record, or could not assign.
pub(crate) fn has_open_news(invoice: &Invoice) -> bool {
    !open_unrecorded_news(invoice).is_empty() || invoice.open_crossed_news().next().is_some()
}

/// Refuses a command that would start another charge while news is not recorded. That news may
/// be a won dispute.
pub(crate) fn check_news_recorded(invoice: &Invoice) -> Result<(), Rejection> {
    if !has_open_news(invoice) {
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
