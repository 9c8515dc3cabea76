//! Checks the dates that a person types, and follows the undo of "charged".

use billing_account::Line;
use billing_types::limits::DAY_MS;
use billing_types::{
    Addition, EntryDate, RecordEntry, Reference, Rejection, Reply, TimeRange, WallTime, invalid,
};

use super::reversals::{follow_return_dates, note_date_of_return};
use super::tracked::{Report, Source, attempt_of, track_payment};
use crate::ledger::money::{Direction, dates_of_return, has_assumed_date};
use crate::ledger::own_charge::no_charge::contradict_person;
use crate::ledger::record::{Context, Invoice, InvoiceHandle};

/// A typed day has its noon as its time. In some time zone, it begins or ends this far from that.
const DAY_REACH_MS: u64 = DAY_MS + DAY_MS / 12;
/// The clock of a person's computer may be this far off.
const CLOCK_ERROR_MS: u64 = 300_000;

/// Refuses a date in the future, and one before the entry that it follows: the payment of a return
/// or a refund, or the return or the refund of a reversal.
pub(crate) fn check_typed_date(
    cx: &Context,
    invoice: &Invoice,
    follows: Option<&Reference>,
    date: EntryDate,
) -> Result<(), Rejection> {
    if !cx.has(Addition::OnePath) {
        return Ok(());
    }
    if date.at > cx.wall_latest().plus(reach_ms(date)) {
        return Err(invalid("at", "no date in the future"));
    }
    let account = invoice.account();
    let earlier =
        follows.and_then(|id| account.book.line(invoice.recorded_id_of(id).unwrap_or(id)));
    match earlier {
        Some(line) if Some(date.at.plus(reach_ms(date))) < earliest_date(invoice, line) => Err(
            invalid("at", format!("no date before that of {}", line.id())),
        ),
        Some(_) | None => Ok(()),
    }
}

/// Returns when money with this typed date can have moved.
pub(super) fn range_of_typed(date: EntryDate) -> TimeRange {
    TimeRange {
        first: WallTime(date.at.0.saturating_sub(reach_ms(date))),
        last: date.at.plus(reach_ms(date)),
    }
}

fn reach_ms(date: EntryDate) -> u64 {
    date.day.map_or(CLOCK_ERROR_MS, |_| DAY_REACH_MS)
}

/// Returns the time before which the money of this entry cannot have moved, if the ledger knows one.
fn earliest_date(invoice: &Invoice, line: &Line) -> Option<WallTime> {
    if !has_assumed_date(invoice, &invoice.account(), line) {
        return line.at();
    }
    let made_by = line.posting.number.filter(|_| line.posting.own)?;
    invoice.attempt(made_by)?.began_at()
}

/// Compares a typed return or refund with a reversal that the provider has reported before it.
/// Returns the new status if there is such a reversal.
pub(crate) fn follow_earlier_reversal(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    record: &RecordEntry,
    date: EntryDate,
) -> Option<Reply> {
    let was_reversed =
        cx.has(Addition::OnePath) && dates_of_return(invoice, &record.id).reversed.is_some();
    let payment = record.kind.payment().filter(|_| was_reversed)?;
    let report = Report {
        at: Some(date.at),
        day: date.day.map(|_| range_of_typed(date)),
        ..Report::new(payment, None, Source::News)
    };
    // In a full journal the entry stands, as the person has typed it.
    note_date_of_return(cx, invoice, &record.id, Direction::Taken, &report).ok()?;
    follow_return_dates(cx, invoice, &record.id, record.amount, record.at).ok()?;
    invoice.status_reply().ok()
}

/// Asks again what has become of a payment, after a person has undone "charged". Its attempt is
/// unknown again, and a debit that was running may still run.
pub(crate) fn forget_charged(cx: &mut Context, invoice: &mut InvoiceHandle, undone: &Line) {
    let id = invoice.provider_id_of(undone.id()).clone();
    if let Some(number) = undone.posting.number.filter(|_| undone.posting.own) {
        contradict_person(cx, invoice, number);
    }
    let attempt = attempt_of(invoice, &id);
    if undone.is_debit
        && let Ok(payment) = track_payment(invoice.change(), &id)
    {
        payment.attempt = attempt;
        payment.assume_pending(cx.scalars.now, cx.wall_earliest());
    }
}
