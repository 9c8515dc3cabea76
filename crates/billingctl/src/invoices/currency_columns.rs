//! Finds the unread columns that have currencies, by their values, and compares them with the
//! currency of each line to charge. Otherwise `--currency EUR` would turn 90,000 JPY into
//! 90,000 EUR.

use billing_explain::typed::{amount_currencies, currencies, folded, has_other_meaning, quoted};
use billing_sheets::{Header, is_one_of};
use billing_types::Currency;

use super::{
    columns::{AMOUNT, COLUMNS, CURRENCY, Cells},
    headings::{
        COMPANY_WORDS, Kind, contains_any, meaning, names_amount, names_company_currency,
        names_currency,
    },
    settlement::not_ignored,
    statuses::NOTHING,
};
use crate::{args::InvoiceSheet, text};

/// A column with so many more other values than currencies is not read further, unless its heading
/// names a currency.
const OTHER_VALUES_MAX: u64 = 100;
/// A column further to the right is read only if its heading names a currency.
const COLUMNS_MAX: usize = 256;

/// The first line to charge whose cell does not fit its currency.
struct Conflict {
    line: u64,
    cell: String,
    currency: Currency,
    /// The line's currency is from the column `currency`, and not from a flag.
    is_from_column: bool,
}

struct Column {
    place: usize,
    heading: String,
    /// The heading says that the column has currencies.
    is_named: bool,
    /// The column has totals, whose signs count.
    has_totals: bool,
    /// A flag has switched the column off.
    is_ignored: bool,
    currency_values: u64,
    other_values: u64,
    /// Some value can only be a currency. `TOP` and `PEN` can be more.
    has_clear_value: bool,
    /// The first value that is no known currency, such as `978`.
    first_unknown: Option<String>,
    conflict: Option<Conflict>,
}

pub struct CurrencyColumns {
    columns: Vec<Column>,
    /// `--currency`.
    default: Option<Currency>,
    /// The first line to charge whose own currency is not `default`.
    other_than_default: Option<(u64, Currency)>,
}

/// Whether a column like `Local Currency` cannot be about the amount to charge. That is so if it
/// has an amount of its own, like `Amount in local currency`.
fn belongs_to_other_amount(header: &Header, heading: &str) -> bool {
    let name = folded(heading);
    let amount = folded(header.heading(AMOUNT).unwrap_or_default());
    COMPANY_WORDS.split(' ').any(|word| {
        let is_its_amount = |other: &str| other.contains(word) && names_amount(other);
        // `--company-currency` guards an amount in the company's currency.
        let is_guarded = || {
            header.heading(CURRENCY).is_some()
                && names_company_currency(header.heading(AMOUNT).unwrap_or_default())
        };
        name.contains(word)
            && if amount.contains(word) {
                is_guarded()
            } else {
                header
                    .unused()
                    .any(|(_, other)| is_its_amount(&folded(other)))
            }
    })
}

impl CurrencyColumns {
    pub fn new(header: &Header, sheet: &InvoiceSheet) -> CurrencyColumns {
        let read: Vec<_> = not_ignored(header, &sheet.ignore_column)
            .map(|(place, _)| place)
            .collect();
        let columns = header
            .unused()
            .filter(|(place, heading)| *place < COLUMNS_MAX || names_currency(heading))
            .filter(|(_, heading)| !belongs_to_other_amount(header, heading))
            .map(|(place, heading)| Column {
                place,
                heading: heading.clone(),
                is_named: names_currency(heading),
                has_totals: header.heading(CURRENCY).is_none()
                    && !names_company_currency(heading)
                    && meaning(heading).is_some_and(|meaning| meaning.kind == Kind::Total),
                is_ignored: read.binary_search(&place).is_err(),
                currency_values: 0,
                other_values: 0,
                has_clear_value: false,
                first_unknown: None,
                conflict: None,
            });
        CurrencyColumns {
            columns: columns.collect(),
            default: sheet.currency,
            other_than_default: None,
        }
    }

    /// Reads a row. `charged_in` is its currency, or `None` if it is not charged.
    pub fn add(&mut self, line: u64, cells: &Cells, all: &[String], charged_in: Option<Currency>) {
        let is_from_column = !cells[CURRENCY].is_empty();
        if let Some(currency) = charged_in.filter(|currency| Some(*currency) != self.default) {
            self.other_than_default.get_or_insert((line, currency));
        }
        for column in &mut self.columns {
            let cell = all.get(column.place).map_or("", String::as_str);
            if column.contradicts(cell, charged_in, is_from_column)
                && let Some(currency) = charged_in
            {
                column.conflict.get_or_insert_with(|| Conflict {
                    line,
                    cell: cell.to_owned(),
                    currency,
                    is_from_column,
                });
            }
        }
    }

    /// The headings that `--columns` may name for the currency.
    pub fn headings(&self) -> Vec<&str> {
        self.columns
            .iter()
            .filter(|column| column.has_currencies() && !column.is_ignored && !column.has_totals)
            .filter(|column| !folded(&column.heading).is_empty())
            .map(|column| column.heading.as_str())
            .collect()
    }

    fn conflicts(&self) -> impl Iterator<Item = (&Column, &Conflict)> {
        self.columns
            .iter()
            .filter(|column| column.has_currencies())
            .filter_map(|column| Some((column, column.conflict.as_ref()?)))
    }

    /// Returns a question for the operator if an unread column contradicts a line's currency.
    pub fn question(&self, header: &Header) -> Option<String> {
        let (column, conflict) = self.conflicts().find(|(column, _)| !column.is_ignored)?;
        let Conflict {
            line,
            cell,
            currency,
            ..
        } = conflict;
        let heading = &column.heading;
        let used = header.heading(CURRENCY).filter(|_| conflict.is_from_column);
        let source = used.map_or("the line is read in".to_owned(), |used| {
            format!("{} says", quoted(used))
        });
        let fact = format!(
            "line {line}: {} has {}, but {source} {currency}",
            quoted(heading),
            quoted(cell)
        );
        let ignore = format!("--ignore-column {}", text::quoted(heading));
        let mapping = header.mapping.clone().with(&COLUMNS[CURRENCY], heading);
        let remedy = match used {
            // The customer does not owe the company's currency, so that column is never offered.
            Some(_) if contains_any(COMPANY_WORDS, &folded(heading)) => {
                return Some(format!(
                    "{fact}: pass {ignore} if the amount is in {currency}, or else export it in the invoice's currency"
                ));
            }
            _ if folded(heading).is_empty() => "give that column a heading".to_owned(),
            Some(used) => format!(
                "pass --columns {mapping} --ignore-column {}",
                text::quoted(used)
            ),
            None if column.has_totals => "correct --currency".to_owned(),
            None => format!("pass --columns {mapping}"),
        };
        Some(format!(
            "{fact}: {remedy} if the amounts are in the currency of that column; only if they are not, pass {ignore}"
        ))
    }

    /// Says where a flag has overruled the file's currencies, or the file has overruled
    /// `--currency`.
    pub fn notes(&self) -> impl Iterator<Item = String> {
        let ignored = self.conflicts().map(|(column, conflict)| {
            format!(
                "{} is switched off: line {} has {} there, and is read in {}",
                quoted(&column.heading),
                conflict.line,
                quoted(&conflict.cell),
                conflict.currency
            )
        });
        let overruled = self.default.zip(self.other_than_default).map(|(default, (line, own))| {
            format!("--currency {default} applies only to lines without a currency: line {line} is in {own}")
        });
        ignored.chain(overruled)
    }
}

impl Column {
    fn has_currencies(&self) -> bool {
        self.is_named || (self.has_clear_value && self.currency_values >= self.other_values)
    }

    /// Counts the cell, and returns whether it rules out `currency`. Under a heading such as
    /// `Document Currency`, two different unknown values rule out one currency for all lines.
    fn contradicts(
        &mut self,
        cell: &str,
        currency: Option<Currency>,
        is_from_column: bool,
    ) -> bool {
        let is_given_up =
            !self.is_named && self.other_values >= self.currency_values + OTHER_VALUES_MAX;
        if is_given_up || matches!(cell, "" | "-") || is_one_of(NOTHING, cell) {
            return false;
        }
        let possible = if self.has_totals {
            amount_currencies(cell)
        } else {
            currencies(cell)
        };
        if possible.is_empty() {
            self.other_values += 1;
            return self.is_named
                && !is_from_column
                && currency.is_some()
                && (self.currency_values > 0
                    || self.first_unknown.get_or_insert_with(|| cell.to_owned()) != cell);
        }
        self.currency_values += 1;
        self.has_clear_value |= self.has_totals || !has_other_meaning(cell);
        currency.is_some_and(|currency| !possible.contains(&currency))
    }
}
