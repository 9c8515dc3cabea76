//! Builds a column's *profile*: counts of how its values are spread over open and paid invoices.
//! Pure, and of constant size. Its floating-point sums only illustrate questions: no charge uses
//! them.

use std::collections::BTreeMap;
use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};

use billing_types::{Currency, Money, money::grouped};

use super::hints::Hint;
use super::question::{Offer, escaped, shown};
use crate::signs::is_among;

/// A column with more distinct values is no short list.
const LIST_VALUES_MAX: usize = 30;
/// A whole number up to this is a code or a count, such as a dunning level.
pub const CODE_MAX: f64 = 12.0;
/// Fewer rows show a pattern by chance.
const ENOUGH_ROWS: u64 = 10;
/// The distinct numbers of a column that a question shows.
const EXAMPLES_MAX: usize = 4;
/// Two amounts that differ by less are equal.
pub const NOISE: f64 = 0.0005;

/// The values of a flag that is stored as text.
pub const YES: &str = "1 t true y yes j ja s si o oui on";
pub const NO: &str = "0 f false n no nein non off";

/// Whether the file takes a row for open, paid or neither.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum InvoiceCategory {
    Due,
    DueLater,
    Paid,
    /// Its status is open, but the deductions leave nothing to charge.
    Covered,
    Other,
}

/// An invoice as the file reads it. Amounts are in the unit of the database.
#[derive(Clone, Copy)]
pub struct SampledInvoice {
    /// Tells the invoices of one scan apart.
    pub serial: u64,
    pub category: InvoiceCategory,
    pub owed: f64,
    pub total: f64,
    /// The currency, and the minor units in a stored amount of 1: 100 for decimal EUR. `None` while
    /// the currency or the unit is unknown.
    pub currency: Option<(Currency, u32)>,
}

impl SampledInvoice {
    /// Returns an invoice whose total is `owed`, until a column shows another total.
    pub fn new(
        category: InvoiceCategory,
        owed: f64,
        currency: Option<(Currency, u32)>,
    ) -> SampledInvoice {
        SampledInvoice {
            serial: 0,
            category,
            owed,
            total: owed,
            currency,
        }
    }

    pub fn is_open(&self) -> bool {
        matches!(
            self.category,
            InvoiceCategory::Due | InvoiceCategory::DueLater
        )
    }
}

/// Counts some invoices, and sums an amount over the open ones. Prints the open ones, as
/// `3 open rows, 412.50 EUR`.
#[derive(Clone, Default)]
pub struct InvoiceGroup {
    pub rows: u64,
    pub open: u64,
    pub paid: u64,
    pub covered: u64,
    pub due: u64,
    /// Equal for two groups that have the same open invoices.
    pub checksum: u64,
    sums: BTreeMap<Option<(Currency, u32)>, f64>,
}

impl InvoiceGroup {
    /// Counts the invoice, and adds `amount` to the sum of its currency if it is open.
    pub fn add(&mut self, invoice: &SampledInvoice, amount: f64) {
        self.rows += 1;
        self.paid += u64::from(invoice.category == InvoiceCategory::Paid);
        self.covered += u64::from(invoice.category == InvoiceCategory::Covered);
        self.due += u64::from(invoice.category == InvoiceCategory::Due);
        if invoice.is_open() {
            let mut hasher = DefaultHasher::new();
            invoice.serial.hash(&mut hasher);
            self.checksum = self.checksum.wrapping_add(hasher.finish());
            self.open += 1;
            *self.sums.entry(invoice.currency).or_default() += amount;
        }
    }

    /// Returns the count of the open invoices without their sum, as `3 open rows`.
    pub fn open_rows(&self) -> String {
        let rows = if self.open == 1 { "row" } else { "rows" };
        format!("{} open {rows}", grouped(self.open))
    }

    /// Returns the size of all sums together, regardless of currency. It only orders questions.
    pub fn weight(&self) -> f64 {
        self.sums.values().map(|sum| sum.abs()).sum()
    }

    /// Whether both groups have the same sum, other than 0, in some currency.
    pub fn shares_a_sum(&self, other: &InvoiceGroup) -> bool {
        self.sums.iter().any(|(currency, sum)| {
            let theirs = other.sums.get(currency);
            sum.abs() > NOISE && theirs.is_some_and(|theirs| (sum - theirs).abs() < NOISE)
        })
    }

    /// Whether the group is typical of open invoices: its fraction of all paid rows is below a
    /// quarter of its fraction of all open rows.
    pub fn is_rarely_paid(&self, all: &InvoiceGroup) -> bool {
        4 * self.paid * all.open < self.open * all.paid
    }
}

impl fmt::Display for InvoiceGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.open_rows())?;
        for (currency, sum) in self.sums.iter().filter(|(_, sum)| **sum != 0.0) {
            let sign = if *sum < 0.0 { "-" } else { "" };
            let Some((currency, scale)) = currency else {
                let cents = (sum.abs() * 100.0).round() as u64;
                write!(f, ", {sign}{}.{:02}", grouped(cents / 100), cents % 100)?;
                continue;
            };
            let minor = (sum.abs() * f64::from(*scale)).round() as u64;
            write!(f, ", {sign}{}", Money::new(minor, *currency))?;
        }
        Ok(())
    }
}

/// Compares a number of each invoice with the invoice's amounts.
#[derive(Clone, Default)]
pub struct AmountComparison {
    pub all: InvoiceGroup,
    /// Its sums are those of the number itself.
    pub nonzero: InvoiceGroup,
    pub equals_total: InvoiceGroup,
    /// The number is below zero or above the total.
    pub misfits: InvoiceGroup,
    /// The number is more than the file has taken off the total.
    pub uncounted: InvoiceGroup,
    below_owed: InvoiceGroup,
    /// The number turns the total into the amount that the file charges.
    converts: InvoiceGroup,
    /// The number is not 1. Its sums are the amounts that the file charges.
    pub not_one: InvoiceGroup,
    /// The first distinct numbers of open invoices, apart from 0. One more than is shown.
    examples: Vec<f64>,
}

impl AmountComparison {
    /// Adds the invoice to each group that describes its `number`.
    pub fn add(&mut self, invoice: &SampledInvoice, number: f64) {
        let size = number.abs();
        let total = invoice.total.abs();
        if number != 1.0 {
            self.not_one.add(invoice, invoice.owed);
        }
        let is_new = |known: &f64| (known - number).abs() > NOISE;
        if invoice.is_open()
            && size > NOISE
            && self.examples.len() <= EXAMPLES_MAX
            && self.examples.iter().all(is_new)
        {
            self.examples.push(number);
        }
        let is_owed = |amount: f64| (amount - invoice.owed).abs() < 0.01;
        for (group, applies) in [
            (
                &mut self.converts,
                invoice.owed > 0.0
                    && !is_owed(total)
                    && (is_owed(total * size) || is_owed(total / size)),
            ),
            (&mut self.all, true),
            (&mut self.nonzero, size > NOISE),
            (
                &mut self.equals_total,
                size > NOISE && (size - total).abs() < NOISE,
            ),
            (&mut self.misfits, number < -NOISE || size > total + NOISE),
            (&mut self.below_owed, size + NOISE < invoice.owed),
            (&mut self.uncounted, size > total - invoice.owed + NOISE),
        ] {
            if applies {
                group.add(invoice, number);
            }
        }
    }

    /// Returns the open invoices that have a number, with some of those numbers, as
    /// `4 open rows (7; 23)`. It shows no sum and no currency, because 23 may be a percentage.
    pub fn values(&self) -> String {
        let rows = self.nonzero.open_rows();
        if self.examples.is_empty() {
            return rows;
        }
        // A sum of floats has noise in its last digits.
        let shown = |number: &f64| ((number * 1e4).round() / 1e4).to_string();
        let more = (self.examples.len() > EXAMPLES_MAX).then(|| "...".to_owned());
        let numbers = self.examples.iter().take(EXAMPLES_MAX).map(shown);
        let numbers: Vec<_> = numbers.chain(more).collect();
        format!("{rows} ({})", numbers.join("; "))
    }

    /// Whether the number behaves like the paid amount: it equals the total in at least half of the
    /// paid rows, and not in all open rows. For example, 300 in a paid row of 300, and 150 in an
    /// open row of 200.
    pub fn looks_paid(&self) -> bool {
        let all = &self.all;
        let equal = &self.equals_total;
        equal.paid > 0 && 2 * equal.paid >= all.paid && equal.open < all.open
    }

    /// Whether the number behaves like the total in another currency: every open row has one, and it
    /// equals the total in the rows of one currency, but not in all rows.
    pub fn looks_converted(&self) -> bool {
        self.nonzero.open == self.all.open
            && self.equals_total.open < self.all.open
            && self.equals_total.shares_a_sum(&self.nonzero)
    }

    /// Whether the number shows that the file charges more than remains. Either it is a paid amount
    /// that the file does not deduct, or it is the unpaid rest and below what the file charges. For
    /// example, the condition `paid < total` uses the column, and still charges 200 where 150 is
    /// paid.
    pub fn shows_overcharge(&self) -> bool {
        self.looks_paid() && self.uncounted.open > 0
            || self.looks_open() && self.equals_total.open > 0 && self.below_owed.open > 0
    }

    /// Whether the number behaves like the unpaid rest: most open rows have one, and paid rows
    /// rarely do. For example, 0 in a paid row of 300, and 50 in an open row of 200.
    pub fn looks_open(&self) -> bool {
        self.nonzero.is_rarely_paid(&self.all) && 2 * self.nonzero.open > self.all.open
    }
}

/// The names of the rows to which the values of a column point, by value.
#[derive(Clone, Default)]
pub struct Labels(pub BTreeMap<String, String>);

impl Labels {
    /// Returns the name behind `value` in quotes, with the telling flags of its row.
    pub fn get(&self, value: Option<&str>) -> Option<&str> {
        self.0.get(value?).map(String::as_str)
    }

    /// Returns `value` for a question, as `"3" ("Direct debit")`. `None` is NULL.
    pub fn shown(&self, value: Option<&str>) -> String {
        match self.get(value) {
            Some(label) => format!("{} ({label})", shown(value)),
            None => shown(value),
        }
    }
}

/// Statistics about the values of one column. Each group counts the invoices with such a value.
#[derive(Clone, Default)]
pub struct ColumnProfile {
    pub all: InvoiceGroup,
    pub set: InvoiceGroup,
    pub unset: InvoiceGroup,
    /// The value is a day after today.
    pub future: InvoiceGroup,
    /// The first distinct values. `None` is NULL.
    pub values: BTreeMap<Option<String>, InvoiceGroup>,
    pub labels: Labels,
    pub amounts: AmountComparison,
    pub largest: f64,
    /// The column is a key to a table with a handful of named rows, which could be the sellers.
    pub may_name_seller: bool,
    /// The number of the last open row, and how often that of the next one was lower.
    last: Option<f64>,
    falls: u64,
    numbers: u64,
    dates: u64,
}

impl ColumnProfile {
    /// Counts the column's `cell` for one invoice. `today` is a day such as 2026-12-31.
    pub fn add(&mut self, invoice: &SampledInvoice, cell: &Option<String>, today: &str) {
        let text = cell.as_deref().filter(|text| is_set(text));
        let number = text.and_then(number);
        let day = text.and_then(day);
        self.numbers += u64::from(number.is_some());
        self.dates += u64::from(day.is_some());
        self.largest = self.largest.max(number.unwrap_or(0.0).abs());
        self.amounts.add(invoice, number.unwrap_or(0.0));
        if invoice.is_open() && number.is_some() {
            self.falls += u64::from(number < self.last);
            self.last = number;
        }
        // A condition needs each spelling of "not set", even in a column with many values.
        let values_max = LIST_VALUES_MAX * if text.is_some() { 1 } else { 2 };
        if self.values.len() <= values_max {
            self.values.entry(cell.clone()).or_default();
        }
        let groups = [
            Some(&mut self.all),
            text.is_some().then_some(&mut self.set),
            text.is_none().then_some(&mut self.unset),
            day.is_some_and(|day| *day > *today)
                .then_some(&mut self.future),
            self.values.get_mut(cell),
        ];
        for group in groups.into_iter().flatten() {
            group.add(invoice, invoice.owed);
        }
    }

    /// Returns the first distinct values, without NULL.
    pub fn texts(&self) -> impl Iterator<Item = &String> {
        self.values.keys().flatten()
    }

    /// Whether `values` has every value of the column.
    pub fn has_all_values(&self) -> bool {
        self.values.values().map(|group| group.rows).sum::<u64>() == self.all.rows
    }

    /// Offers each value with its open rows, the most frequent among them first.
    pub fn offers(&self) -> Vec<Offer> {
        let mut values: Vec<_> = self.values.iter().collect();
        values.sort_by_key(|(_, group)| std::cmp::Reverse((group.open, group.rows)));
        let offer = |(value, group): (&Option<String>, &InvoiceGroup)| {
            let mut offer = value_offer(value.as_deref());
            offer.label = self.labels.shown(value.as_deref());
            offer.label += &match group.open {
                0 => " in no open row".to_owned(),
                _ => format!(" in {group}"),
            };
            offer
        };
        values.into_iter().map(offer).collect()
    }

    /// Offers each value alone. For a table with several rows for one invoice, whose sums would
    /// count that invoice several times.
    pub fn value_offers(&self) -> Vec<Offer> {
        let values = self.values.keys();
        values.map(|value| value_offer(value.as_deref())).collect()
    }

    /// Returns the first `count` of [`ColumnProfile::offers`] as a part of a sentence.
    pub fn listed(&self, count: usize) -> String {
        let offers = self.offers();
        let more = (offers.len() > count).then(|| "...".to_owned());
        let labels = offers.into_iter().map(|offer| offer.label);
        let labels: Vec<_> = labels.take(count).chain(more).collect();
        if labels.is_empty() {
            return "without values yet".to_owned();
        }
        labels.join("; ")
    }

    /// Whether an open invoice has a value such as `cancelled` or `SEPA`.
    pub fn has_alarming_value(&self) -> bool {
        let mut open = self.values.iter().filter(|(_, group)| group.open > 0);
        open.any(|(value, _)| value.as_deref().and_then(Hint::of_value).is_some())
    }

    /// Whether some value is set, and every set value is a date.
    pub fn has_dates(&self) -> bool {
        self.dates > 0 && self.dates == self.set.rows
    }

    /// Whether every set value is a number.
    pub fn has_numbers(&self) -> bool {
        self.numbers == self.set.rows
    }

    /// Whether the column behaves like an exchange rate: it converts the total into the amount that
    /// the file charges, or it differs from 1 only for some currencies. For example, an invoice of
    /// 100 USD with a rate of 0.9 may show an open amount of 90, which is in EUR.
    pub fn looks_like_rate(&self) -> bool {
        let AmountComparison {
            converts, not_one, ..
        } = &self.amounts;
        let is_often_one = not_one.open > 0 && not_one.open < self.all.open && self.unset.open == 0;
        converts.open > 0 || is_often_one && not_one.sums.len() < self.all.sums.len()
    }

    /// Whether the numbers count up with the open rows, as keys do. A scan reads the newest first.
    pub fn is_serial(&self) -> bool {
        self.set.open >= ENOUGH_ROWS && 10 * (self.falls + 1) >= 9 * self.set.open
    }

    /// Whether open rows have a value that none of many paid rows has.
    pub fn has_unpaid_value(&self) -> bool {
        let mut groups = self.values.values();
        self.all.paid >= ENOUGH_ROWS && groups.any(|group| group.open > 0 && group.paid == 0)
    }

    /// Whether every value means yes or no.
    pub fn is_flag(&self) -> bool {
        self.texts()
            .all(|text| !is_set(text) || ["1", "t", "true"].contains(&&**text))
    }

    /// As [`ColumnProfile::is_flag`], also for words such as `Y` and `N`.
    pub fn is_yes_or_no(&self) -> bool {
        self.texts().all(|text| is_yes(text) || is_among(text, NO))
    }

    /// Returns each value that open invoices have, with the checksum of those invoices.
    pub fn open_values(&self) -> impl Iterator<Item = (&Option<String>, u64)> {
        let open = self.values.iter().filter(|(_, group)| group.open > 0);
        open.map(|(value, group)| (value, group.checksum))
    }

    /// Whether the set values repeat as codes do. False for serial numbers, even if two sellers
    /// share a few.
    pub fn has_repeats(&self) -> bool {
        let (values, rows) = self
            .values
            .iter()
            .filter(|(value, _)| value.as_deref().is_some_and(is_set))
            .fold((0, 0), |(values, rows), (_, group)| {
                (values + 1, rows + group.rows)
            });
        rows > values && (values <= 6 || 2 * rows >= 3 * values)
    }

    /// Whether open invoices have a value that paid ones rarely have. Also true if there is no paid
    /// invoice to compare with.
    pub fn is_unusual(&self) -> bool {
        let mut groups = self.values.values().filter(|_| self.is_list()).chain([
            &self.set,
            &self.unset,
            &self.future,
        ]);
        self.all.paid == 0 || groups.any(|group| group.is_rarely_paid(&self.all))
    }

    /// Whether the values are a short list, such as kinds or codes. False for serial numbers,
    /// addresses and prose, even in few rows.
    pub fn is_list(&self) -> bool {
        let is_word = |text: &String| !text.contains(|c: char| c.is_numeric() || c == ' ');
        let is_code = |text: &String| text.len() <= 3 || number(text).is_none();
        let fits = if self.has_repeats() {
            2 * self.values.len() as u64 <= self.all.rows || self.texts().all(is_code)
        } else {
            self.texts()
                .all(|text| is_word(text) || text.len() == 1 && self.all.rows < 4)
        };
        fits && self.values.len() <= LIST_VALUES_MAX
            && !self.has_dates()
            && !self.texts().any(|text| text.contains('@'))
    }

    /// Whether the application seems to change the column when it books a payment: it looks like
    /// the paid amount, or all paid rows share a value or its absence that most open rows do not.
    pub fn follows_payment(&self) -> bool {
        let is_only_paid = |group: &InvoiceGroup| {
            group.paid > 0 && group.paid == self.all.paid && 2 * group.open < self.all.open
        };
        self.amounts.looks_paid()
            || is_only_paid(&self.set)
            || is_only_paid(&self.unset)
            || self.is_list()
                && self.all.paid > 2
                && self
                    .values
                    .values()
                    .any(|group| is_only_paid(group) && group.open == 0)
    }
}

/// Offers a value as `--only`, `--skip` and `--count` take it. `None` is NULL.
pub fn value_offer(value: Option<&str>) -> Offer {
    Offer {
        value: escaped(value),
        label: shown(value),
    }
}

/// Whether a cell holds a real value. False for empty text, zero, `false`, and the dates that
/// applications write in place of NULL.
pub fn is_set(text: &str) -> bool {
    !["", "f", "false"].contains(&text.trim())
        && number(text) != Some(0.0)
        && day(text).is_none_or(|day| ("1970-01-02".."9999").contains(&&*day))
}

pub fn is_yes(text: &str) -> bool {
    is_among(text, YES)
}

/// Parses a finite number.
pub fn number(text: &str) -> Option<f64> {
    text.trim()
        .parse()
        .ok()
        .filter(|number: &f64| number.is_finite())
}

/// Returns the day, as `2026-12-31`, of an ISO 8601 time, or of unix seconds or milliseconds
/// between 2001 and 2128.
pub fn day(text: &str) -> Option<String> {
    let whole = text.split_once('.').map_or(text, |(whole, _)| whole);
    let seconds = match (whole.parse::<i64>(), text.as_bytes()) {
        (Ok(seconds @ 1_000_000_000..5_000_000_000), _) if whole == text => seconds,
        (Ok(ms @ 1_000_000_000_000..5_000_000_000_000), _) => ms / 1000,
        (_, [b'0'..=b'9', _, _, _, b'-', _, _, b'-', _, _, rest @ ..])
            if rest.first().is_none_or(|next| b" T".contains(next)) =>
        {
            return text.get(..10).map(str::to_owned);
        }
        _ => return None,
    };
    Some(
        jiff::Timestamp::from_second(seconds)
            .ok()?
            .strftime("%F")
            .to_string(),
    )
}
