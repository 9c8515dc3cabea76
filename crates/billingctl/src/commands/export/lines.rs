//! Reads the newest status and the amounts from the lines of one payment.

use jiff::{Timestamp, civil::Date};

use crate::{
    invoices::{ExportLine, Status},
    output::InvoiceFacts,
};

/// Returns the newest of these lines of one payment. Lines that their dates do not order have the
/// natural order: pending, then succeeded or failed, then returned or refunded.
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

/// Returns the line's amount in minor units. None: the file has no amounts.
pub fn minor(line: &ExportLine, state: &InvoiceFacts) -> Result<Option<u64>, String> {
    let Some(amount) = &line.amount else {
        return Ok(None);
    };
    let money = amount.as_ref()?.money(state.currency)?;
    let minor = u64::try_from(money.minor).map_err(|_| "amount is too large")?;
    Ok(Some(minor))
}
