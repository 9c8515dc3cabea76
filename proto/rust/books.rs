//! Translates the readings and totals of rows to and from the types of the ledger.

use billing_types::limits::ENTRIES_MAX;
use billing_types::{
    AmountMinor, BooksView, Detail, OutOfBounds, PaymentLine, Reference, RowReading, RowSums,
    RowTotal,
};

use crate::convert::{
    amount_or_none, in_field, text_or_empty, timestamp, value_or_none, wall_time,
};
use crate::v1;

/// Reads an amount that may be 0.
pub(crate) fn sum_from_wire(minor: i64, field: &'static str) -> Result<u64, OutOfBounds> {
    let amount = amount_or_none(minor).map_err(in_field(field))?;
    Ok(amount.map_or(0, AmountMinor::get))
}

impl TryFrom<&v1::RowReading> for RowReading {
    type Error = OutOfBounds;
    fn try_from(reading: &v1::RowReading) -> Result<Self, OutOfBounds> {
        if reading.listed_ids.len() > ENTRIES_MAX {
            return Err(OutOfBounds::new("listed_ids", "at most 64 ids"));
        }
        let listed: Result<Vec<_>, _> = reading
            .listed_ids
            .iter()
            .map(|id| Reference::new(id))
            .collect();
        let mut listed = listed.map_err(in_field("listed_ids"))?;
        listed.sort_unstable();
        listed.dedup();
        Ok(Self {
            open: sum_from_wire(reading.open_minor, "open_minor")?,
            sums: reading.sums.as_ref().map(RowSums::try_from).transpose()?,
            is_void: reading.void,
            listed,
            accepted_rise_max: sum_from_wire(reading.accepted_rise_minor, "accepted_rise_minor")?,
        })
    }
}

impl TryFrom<&v1::RowSums> for RowSums {
    type Error = OutOfBounds;
    fn try_from(sums: &v1::RowSums) -> Result<Self, OutOfBounds> {
        Ok(Self {
            total: sum_from_wire(sums.total_minor, "total_minor")?,
            paid: sum_from_wire(sums.paid_minor, "paid_minor")?,
            other: sum_from_wire(sums.other_minor, "other_minor")?,
            is_short: sums.short,
        })
    }
}

impl From<&RowReading> for v1::RowReading {
    fn from(reading: &RowReading) -> Self {
        Self {
            open_minor: reading.open.cast_signed(),
            sums: reading.sums.map(|sums| v1::RowSums {
                total_minor: sums.total.cast_signed(),
                paid_minor: sums.paid.cast_signed(),
                other_minor: sums.other.cast_signed(),
                short: sums.is_short,
            }),
            void: reading.is_void,
            listed_ids: reading.listed.iter().map(ToString::to_string).collect(),
            accepted_rise_minor: reading.accepted_rise_max.cast_signed(),
        }
    }
}

impl TryFrom<&v1::PaymentLine> for PaymentLine {
    type Error = OutOfBounds;
    fn try_from(line: &v1::PaymentLine) -> Result<Self, OutOfBounds> {
        let reference = value_or_none(&line.reference, Detail::new);
        Ok(Self {
            reference: reference.map_err(in_field("payment_lines"))?,
            amount: line.amount_minor,
        })
    }
}

impl From<&PaymentLine> for v1::PaymentLine {
    fn from(line: &PaymentLine) -> Self {
        Self {
            reference: text_or_empty(line.reference.as_ref()),
            amount_minor: line.amount,
        }
    }
}

impl From<&BooksView> for v1::Books {
    fn from(books: &BooksView) -> Self {
        Self {
            total: books.total.as_ref().map(|total| v1::RowTotal {
                total_minor: total.total.cast_signed(),
                other_minor: total.other.cast_signed(),
                void: total.is_void,
                by_person: total.is_by_person,
            }),
            reading: books.reading.as_ref().map(Into::into),
            needs_total: books.needs_total,
            differs: books.differs,
            overrides_row: books.overrides_row,
            awaits_reading: books.awaits_reading,
            changed_at: books.changed_at.map(timestamp),
            highest_total_minor: books.highest_total.cast_signed(),
            lists_payments: books.lists_payments,
            payment_lines: books.payment_lines.iter().map(Into::into).collect(),
        }
    }
}

/// A reading beyond this version's bounds becomes None.
impl From<&v1::Books> for BooksView {
    fn from(books: &v1::Books) -> Self {
        let mut view = Self::default();
        view.total = books.total.as_ref().map(|sent| {
            let mut total = RowTotal::new(
                sent.total_minor.unsigned_abs(),
                sent.other_minor.unsigned_abs(),
            );
            total.is_void = sent.void;
            total.is_by_person = sent.by_person;
            total
        });
        view.reading = books.reading.as_ref().and_then(|sent| sent.try_into().ok());
        view.needs_total = books.needs_total;
        view.differs = books.differs;
        view.highest_total = books.highest_total_minor.unsigned_abs();
        view.overrides_row = books.overrides_row;
        view.lists_payments = books.lists_payments;
        view.payment_lines = books
            .payment_lines
            .iter()
            .filter_map(|line| line.try_into().ok())
            .collect();
        view.awaits_reading = books.awaits_reading;
        view.changed_at = books
            .changed_at
            .and_then(|at| wall_time(&at, "changed_at").ok());
        view
    }
}

impl v1::StateTotalAction {
    /// Creates the statement that the customer must pay `total_minor` in all, and that `other_minor`
    /// have come without an entry.
    #[must_use]
    pub fn new(invoice_id: &str, total_minor: i64, other_minor: i64) -> Self {
        Self {
            invoice_id: invoice_id.to_owned(),
            total_minor,
            other_minor,
        }
    }
}

impl v1::ListMovementsResponse {
    /// Adds to the sum of other money in this currency.
    pub fn add_other_money(&mut self, currency: &str, amount_minor: i64) {
        let sums = &mut self.other_money;
        match sums.iter_mut().find(|sum| sum.currency == currency) {
            Some(sum) => sum.amount_minor = sum.amount_minor.saturating_add(amount_minor),
            None => sums.push(v1::OtherMoney {
                currency: currency.to_owned(),
                amount_minor,
            }),
        }
    }
}
