//! What the queries `total` and `payments` say about a row's money. Amounts are exact or refused.

use std::collections::BTreeMap;

use billing_types::limits::ENTRIES_MAX;
use billing_types::{Currency, Detail, PaymentLine};

use crate::database::Cells;
use crate::row::{Row, Unit, exact_amount, wrong};

/// People see this much of a payment's reference.
const REFERENCE_SHOWN_CHARS_MAX: usize = 200;

/// A row's sums, in minor units.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RowSums {
    /// What the customer must pay in all, after credit notes.
    pub total: u64,
    /// What the table counts as paid.
    pub paid: u64,
    /// The references that the queries `payments` and `state` return.
    pub references: Vec<String>,
    /// The net amount under each reference. Empty unless `payments` gives amounts.
    pub lines: BTreeMap<String, i64>,
    /// What `on_paid` has added under each reference, less what `on_returned` has taken. The returned
    /// part of a payment stands under its dispute's id.
    pub bookings: BTreeMap<String, i64>,
}

impl Row {
    /// Returns the row's sums in this currency. `None`: the file has no query `total`, the row was
    /// not read by `Source::read_books`, or it is gone. The error says why they cannot be used.
    pub fn sums(&self, currency: Currency) -> Result<Option<RowSums>, String> {
        let Some(raw) = &self.raw.sums else {
            return Ok(None);
        };
        let cells = match raw.totals.as_slice() {
            [] if self.owed => return Err("the query `total` does not return it".to_owned()),
            [] => return Ok(None),
            [cells] => cells,
            all => {
                return Err(format!(
                    "the query `total` returns {} rows for it",
                    all.len()
                ));
            }
        };
        let amount = |name: &str, cell: Option<&Option<String>>| match cell {
            Some(Some(text)) => {
                signed_amount(text, raw.unit, currency).map_err(|why| format!("{name}: {why}"))
            }
            Some(None) | None => Err(format!("{name} is NULL; if that means 0, use coalesce")),
        };
        let sum = |name: &str, position: usize| {
            let minor = amount(name, cells.get(position))?;
            u64::try_from(minor).map_err(|_| format!("{name} must not be negative"))
        };
        let mut sums = RowSums {
            total: sum("total", 0)?,
            paid: sum("paid", 1)?,
            references: raw
                .lines
                .iter()
                .filter_map(|line| line.first()?.clone())
                .chain(self.raw.named_payment.clone())
                .collect(),
            ..RowSums::default()
        };
        for line in raw.lines.iter().filter(|_| raw.has_line_amounts) {
            if let Some(Some(reference)) = line.first() {
                let minor = amount("the amount of a payment", line.get(1))?;
                *sums.lines.entry(reference.clone()).or_default() += minor;
            }
        }
        for (reference, text) in &raw.bookings {
            let minor = signed_amount(text, raw.unit, currency)?;
            *sums.bookings.entry(reference.clone()).or_default() += minor;
        }
        Ok(Some(sums))
    }

    /// Returns the results of `payments` for people: sorted, and at most [`ENTRIES_MAX`]. Empty if
    /// the row has no sums.
    pub fn payment_lines(&self, currency: Currency) -> Vec<PaymentLine> {
        let Some(raw) = &self.raw.sums else {
            return Vec::new();
        };
        let line = |cells: &Cells| {
            let reference = cells.first().and_then(Option::as_deref);
            let amount = cells.get(1).and_then(Option::as_deref);
            PaymentLine {
                reference: reference.and_then(shown_reference),
                amount: amount
                    .filter(|_| raw.has_line_amounts)
                    .and_then(|text| signed_amount(text, raw.unit, currency).ok()),
            }
        };
        let mut lines: Vec<_> = raw.lines.iter().map(line).collect();
        // Without ORDER BY, the database may return them in another order each time.
        lines.sort_by_key(|line| (line.reference.as_ref().map(Detail::to_string), line.amount));
        lines.truncate(ENTRIES_MAX);
        lines
    }

    /// Whether the row's total is negative, as that of a credit note among the invoices.
    pub(crate) fn has_negative_total(&self) -> bool {
        let results = self.raw.sums.iter().flat_map(|raw| &raw.totals);
        let mut totals = results.filter_map(|cells| cells.first()?.as_ref());
        totals.any(|total| total.starts_with('-'))
    }

    /// Returns the sum of all lines of `payments`, also of those without a reference. `None`: the
    /// row has no sums, or its lines have no valid amounts.
    pub(crate) fn sum_of_lines(&self, currency: Currency) -> Option<i64> {
        let raw = self.raw.sums.as_ref().filter(|raw| raw.has_line_amounts)?;
        let amount = |line: &Cells| signed_amount(line.get(1)?.as_ref()?, raw.unit, currency).ok();
        raw.lines.iter().map(amount).sum()
    }

    /// Gives a listed payment another id, as when the table names a PaymentIntent by its charge.
    pub fn rename_payment(&mut self, from: &str, to: &str) {
        let lines = self.raw.sums.iter_mut().flat_map(|sums| &mut sums.lines);
        let in_lines = lines.filter_map(|cells| cells.first_mut()?.as_mut());
        let ids = in_lines
            .chain(&mut self.raw.named_payment)
            .chain(&mut self.counted);
        for id in ids.filter(|id| *id == from) {
            to.clone_into(id);
        }
    }
}

/// Shortens a reference, and replaces each character that the ledger would refuse by a space.
fn shown_reference(text: &str) -> Option<Detail> {
    let is_accepted = |c: char| Detail::new(&c.to_string()).is_ok();
    let shown: String = text
        .chars()
        .take(REFERENCE_SHOWN_CHARS_MAX)
        .map(|c| {
            if c.is_ascii_graphic() || is_accepted(c) {
                c
            } else {
                ' '
            }
        })
        .collect();
    Detail::new(&shown).ok()
}

/// Converts a number that may be zero or negative to minor units, without rounding.
fn signed_amount(text: &str, unit: Unit, currency: Currency) -> Result<i64, String> {
    let digits = text.trim_prefix('-');
    if digits.parse() == Ok(0.0) {
        return Ok(0);
    }
    let minor = exact_amount(digits, unit, currency).map_err(|rule| wrong(rule, text))?;
    let sign = if digits == text { 1 } else { -1 };
    Ok(sign * minor.get().cast_signed())
}
