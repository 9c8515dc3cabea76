//! Reads the amounts and dates in a file of payments. A value with two readings is an error that
//! names the flag which decides it.

use billing_explain::typed::{
    DecimalMark, amount_currencies, currencies, decimal_amount, folded, is_digits, quoted,
    thousandths, wrong,
};
use billing_sheets::{DateOrder, date, is_one_of, is_workbook_number, split_offset, split_time};
use billing_types::{Currency, Money};
use jiff::{civil::Date, tz::TimeZone};

use super::headings::{contains_any, currency_in, names_amount, names_currency};
use super::notation::{names_minor_units, names_utc, without_point_zero};
use crate::args::{Amounts, Dates};

/// How a column writes its amounts.
#[derive(Clone, Copy, Debug)]
pub struct AmountColumn {
    unit: Amounts,
    /// The mark that its cells prove.
    mark: Option<DecimalMark>,
    is_workbook: bool,
    /// From a heading such as `Betrag (EUR)`.
    currency: Option<Currency>,
    /// The heading has `$`, which several currencies share.
    has_dollars: bool,
}

impl AmountColumn {
    /// Fails unless `flag`, the heading or the decimal places of `cells` show the unit.
    pub fn new(
        heading: &str,
        cells: &[&str],
        flag: Option<Amounts>,
        is_workbook: bool,
    ) -> Result<AmountColumn, String> {
        let mark = DecimalMark::proved_by(cells.iter().copied().map(without_point_zero));
        let is_empty = cells.iter().all(|cell| cell.is_empty());
        let unit = match (flag, names_minor_units(heading)) {
            (None | Some(Amounts::Minor), true) => Amounts::Minor,
            (Some(_), true) => {
                return Err(format!(
                    "{} names minor units: pass --amounts minor",
                    quoted(heading)
                ));
            }
            (Some(unit), false) => unit,
            (None, false) if mark.is_some() || is_empty => Amounts::Decimal,
            (None, false) => {
                return Err(format!(
                    "{} shows no unit: 1250 is 1,250.00 with --amounts decimal, or 12.50 with --amounts minor",
                    quoted(heading)
                ));
            }
        };
        let currency = currency_in(heading).and_then(|word| currencies(word).pop());
        Ok(AmountColumn {
            unit,
            mark,
            is_workbook,
            currency,
            has_dollars: heading.contains('$'),
        })
    }

    /// Refuses an empty or negative amount. `currency` is the line's cell for it, and may be empty.
    pub fn cell(self, text: &str, currency: &str) -> Result<AmountCell, String> {
        if text.is_empty() {
            return Err("amount is missing".to_owned());
        }
        // German prices write 12,- for 12,00.
        if text.replace(",-", "").contains(['-', '−', '(']) {
            return Err(format!("amount {} is money that went out", quoted(text)));
        }
        Ok(AmountCell {
            column: self,
            text: text.trim_start_matches('+').to_owned(),
            currency: currency.to_owned(),
        })
    }
}

/// An amount as the file has it. Its value depends on the invoice's currency.
#[derive(Debug)]
pub struct AmountCell {
    column: AmountColumn,
    text: String,
    currency: String,
}

impl AmountCell {
    /// Returns the amount. Fails if the file names another currency than the invoice has. An
    /// invoice that waits for its debt has none, and takes the file's.
    pub fn money(&self, of_invoice: Option<Currency>) -> Result<Money, String> {
        let AmountCell { column, text, .. } = self;
        let currency = of_invoice
            .or(Currency::new(&self.currency).ok())
            .or(column.currency)
            .ok_or("the currency of the invoice is not known yet: add a column currency")?;
        let fits_cell = self.currency.is_empty() || currencies(&self.currency).contains(&currency);
        let fits_heading = column.currency.is_none_or(|named| named == currency)
            && (!column.has_dollars || currencies("$").contains(&currency));
        if !(fits_cell && fits_heading) {
            return Err(format!(
                "amount {} is not in {currency}, as its invoice is",
                quoted(text)
            ));
        }
        let decimal = |mark| decimal_amount(text, currency, mark);
        let minor = match column.unit {
            Amounts::Minor => text
                .parse()
                .map_err(|_| wrong(text, &"amount must be a whole number of minor units")),
            _ if column.is_workbook && is_workbook_number(text) => {
                decimal(Some(DecimalMark::Point))
            }
            Amounts::Decimal => {
                decimal(column.mark.filter(|mark| mark.is_plausible(text, currency)))
            }
            Amounts::DecimalPoint => decimal(Some(DecimalMark::Point)),
            Amounts::DecimalComma => decimal(Some(DecimalMark::Comma)),
        }?;
        Ok(Money::new(minor, currency))
    }
}

/// Returns the day in each cell. billingctl ignores a time and a zone. None: the cell is empty.
pub fn dates(
    cells: &[&str],
    flag: Option<Dates>,
    today: Date,
) -> Vec<Result<Option<Date>, String>> {
    let order = match flag {
        None => DateOrder::proved_by(cells.iter().map(|cell| split_offset(cell).0)),
        Some(Dates::Dmy) => Some(DateOrder::DayFirst),
        Some(Dates::Mdy) => Some(DateOrder::MonthFirst),
    };
    let read = |cell: &&str| {
        if cell.is_empty() {
            return Ok(None);
        }
        match date(split_time(split_offset(cell).0).0, order) {
            Some(Ok(day)) if day <= today => Ok(Some(day)),
            Some(Ok(day)) => Err(format!("date {day} is in the future")),
            Some(Err(fault)) => Err(format!("date {fault}")),
            None => Err(wrong(cell, &"date must be a day such as 2026-12-01")),
        }
    };
    cells.iter().map(read).collect()
}

/// Returns the zone of a column's dates that have no offset: UTC if the heading says so, or else
/// `flag`. Fails if a date has no zone at all, because its money could count on the wrong day.
pub fn zone_of_dates(
    heading: Option<&str>,
    cells: &[&str],
    flag: Option<&TimeZone>,
) -> Result<Option<TimeZone>, String> {
    if heading.is_some_and(names_utc) {
        return Ok(Some(TimeZone::UTC));
    }
    let lacks_zone = |cell: &&&str| is_date(cell) && split_offset(cell).1.is_none();
    match (flag, cells.iter().find(lacks_zone)) {
        (None, Some(cell)) => Err(format!(
            "the date {} has no time zone: pass the file's zone, such as --time-zone Europe/Berlin or --time-zone UTC",
            quoted(cell)
        )),
        (flag, _) => Ok(flag.cloned()),
    }
}

/// Whether the cell is a date in any of its readings.
fn is_date(cell: &str) -> bool {
    date(split_time(split_offset(cell).0).0, None).is_some()
}

/// Whether a column may say when the money came. A plain number such as `20261127` can also be an
/// id, so it counts only under a heading for dates, as does a date that billingctl cannot read.
pub fn has_dates(heading: &str, cells: &[&str]) -> bool {
    const WORDS: &str = "date day time timestamp booked valuta wertstellung buchungstag tag";
    let mut words = heading.split(|c: char| !c.is_alphabetic());
    let names_date = words.any(|word| is_one_of(WORDS, word) || folded(word).ends_with("datum"));
    cells.iter().any(|cell| {
        (names_date && cell.contains(char::is_numeric)) || (is_date(cell) && !is_digits(cell))
    })
}

/// Whether a column may have amounts: one of its numbers has decimal places or a currency. A
/// spreadsheet may save 30.00 as 30, so whole numbers count under a heading for money.
pub fn has_amounts(heading: &str, cells: &[&str]) -> bool {
    const MONEY_IN: &str = "credit paid moneyin deposit received inflow haben gutschrift eingang";
    let heading = folded(heading);
    let names_money = names_amount(&heading) || contains_any(MONEY_IN, &heading);
    cells.iter().any(|cell| {
        let has_currency = !amount_currencies(cell).is_empty();
        let letters: String = cell.chars().filter(|c| c.is_alphabetic()).collect();
        let is_number = thousandths(cell) != [None; 2]
            && (has_currency || letters.is_empty() || has_marks(&[&letters]));
        is_number && (names_money || has_currency || cell.contains(['.', ',']))
    })
}

/// Whether a column may have the currency of the amounts. `Valuta` can also be a date.
pub fn has_currencies(heading: &str, cells: &[&str]) -> bool {
    let has_words = cells.iter().any(|cell| !cell.contains(char::is_numeric));
    let codes = cells.iter().filter(|cell| !currencies(cell).is_empty());
    has_words && (names_currency(heading) || 2 * codes.count() >= cells.len())
}

/// Whether a column tells money that came in from money that went out. A short mark such as `D`
/// counts only if half of the cells are marks.
pub fn has_marks(cells: &[&str]) -> bool {
    let marks = cells
        .iter()
        .filter(|cell| is_one_of("c cr crdt credit h haben bij in", cell) || is_debit(cell));
    2 * marks.count() >= cells.len() || cells.iter().any(|cell| is_one_of("debit dbit soll", cell))
}

/// Whether the cell is a bank's mark for money that went out.
pub fn is_debit(cell: &str) -> bool {
    is_one_of("d dr dbit debit s soll af out", cell)
}
