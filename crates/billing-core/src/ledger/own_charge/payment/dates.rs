//! Gives an entry the provider's date in place of one that the ledger has only assumed, so that its
//! money counts in the right month.

use billing_types::{Addition, EntryDate, FactKind, Reference, TimeRange};

use super::tracked::Report;
use crate::ledger::money::{
    MoneyChangeCause, append_fact, change_money, check_room, has_assumed_date,
};
use crate::ledger::record::{Context, InvoiceHandle};

/// In every time zone, a day begins with a quarter of an hour in UTC.
const QUARTER_HOUR_MS: u64 = 900_000;

/// Gives the entry the date of this news, if that has one and the entry's own is assumed.
pub(super) fn replace_assumed_date(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    entry: &Reference,
    report: &Report<'_>,
) {
    if let Some(at) = report.at.filter(|_| cx.has(Addition::LaterNews)) {
        let day = cx.act.day;
        let date = EntryDate { at, day };
        replace_date(cx, invoice, entry, date, report.time_range());
    }
}

/// Keeps an assumed date that is on the same day in every time zone. Most payments get a webhook
/// a second after their report, and need no further fact for it. A refund always gets its date,
/// because that decides which money it has returned.
pub(crate) fn replace_date(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    entry: &Reference,
    date: EntryDate,
    range: TimeRange,
) {
    let account = invoice.account();
    let Some(line) = account.book.line(entry) else {
        return;
    };
    let quarters = range.first.0 / QUARTER_HOUR_MS..=range.last.0 / QUARTER_HOUR_MS;
    let is_near = !line.is_refund()
        && line
            .at()
            .is_some_and(|at| quarters.contains(&(at.0 / QUARTER_HOUR_MS)));
    if !is_near && has_assumed_date(invoice, &account, line) && check_room(invoice).is_ok() {
        change_money(cx, invoice, MoneyChangeCause::Other, |cx, invoice| {
            let entry = entry.clone();
            append_fact(cx, invoice, FactKind::Dated { entry, date });
        });
    }
}
