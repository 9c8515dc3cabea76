//! Reads the newest status, the amounts and the words from the lines of one payment.

use billing_explain::typed::currencies;
use billing_types::Money;
use jiff::{Timestamp, civil::Date};

use crate::{
    invoices::{ExportLine, Status},
    output::InvoiceFacts,
};

/// Returns the newest of these lines of one payment. Lines that their dates do not order have the
/// natural order: pending, then succeeded or failed, then returned or refunded, then reversed.
pub fn newest<'a>(lines: &[&'a ExportLine]) -> Vec<&'a ExportLine> {
    let has_days = lines.iter().all(|line| line.date.is_some());
    let has_times = lines
        .iter()
        .all(|line| line.date.is_some_and(|date| date.time.is_some()));
    let order = |line: &ExportLine| -> (Option<Timestamp>, Option<Date>, u8) {
        let rank = match line.status {
            Status::Pending => 0,
            Status::Succeeded | Status::Failed => 1,
            Status::Returned | Status::Refunded => 2,
            Status::Reversed => 3,
        };
        let date = line.date.filter(|_| has_days);
        let time = date.and_then(|date| date.time).filter(|_| has_times);
        (time, date.map(|date| date.day), rank)
    };
    let last = lines.iter().map(|line| order(line)).max();
    let lines = lines.iter().copied();
    lines.filter(|line| Some(order(line)) == last).collect()
}

/// Whether the newest status of this payment is a failure.
pub fn has_failed(lines: &[&ExportLine]) -> bool {
    let latest = newest(lines);
    latest.iter().all(|line| line.status == Status::Failed)
}

/// Returns the line's amount, in the invoice's currency if that is known. None: the file has no
/// amounts.
pub fn money(line: &ExportLine, state: &InvoiceFacts) -> Result<Option<Money>, String> {
    let Some(amount) = &line.amount else {
        return Ok(None);
    };
    let of_line = || match currencies(line.currency())[..] {
        [only] => Some(only),
        _ => None,
    };
    amount
        .as_ref()?
        .money(state.currency.or_else(of_line))
        .map(Some)
}

/// Like [`money`], in minor units.
pub fn minor(line: &ExportLine, state: &InvoiceFacts) -> Result<Option<u64>, String> {
    let Some(money) = money(line, state)? else {
        return Ok(None);
    };
    let minor = u64::try_from(money.minor).map_err(|_| "amount is too large")?;
    Ok(Some(minor))
}

/// Returns the cell, and each part of it that may be an id, a key or a reference. These have
/// different punctuation, so the cell is split in several ways.
pub fn words(cell: &str) -> impl Iterator<Item = &str> {
    const KEPT_PUNCTUATION: [&str; 5] = ["_-.:/#+@", "_-.", "_-", "_", ""];
    let parts = KEPT_PUNCTUATION.into_iter().flat_map(move |kept| {
        cell.split(move |c: char| !c.is_alphanumeric() && !kept.contains(c))
            .map(|part| part.trim_matches(|c: char| !c.is_alphanumeric()))
    });
    std::iter::once(cell).chain(parts.filter(move |part| !part.is_empty() && *part != cell))
}
