//! Decides how a file writes its amounts and dates, from the flags and its first rows. Asks for a
//! flag where the file leaves a choice.

use billing_explain::typed::{
    DecimalMark, amount_currencies, currencies, decimal_amount, quoted, wrong,
};
use billing_sheets::{
    DateOrder, Header, date, is_one_of, is_rounded, is_workbook_number, split_offset, split_time,
};
use billing_types::{AmountMinor, Currency, Money};
use jiff::{
    Timestamp,
    civil::{Date, Time},
    tz::TimeZone,
};

use super::{
    columns::{AMOUNT, COLUMNS, CURRENCY, Cells, DUE_AT},
    headings::{currency_in, may_be_running_balance},
};
use crate::args::{Amounts, Dates, InvoiceSheet};

const NO_ZONE: &str = "has no time zone: pass --time-zone, or add an offset \
    (2026-12-01T09:00:00+01:00), or (UTC) to the heading";

/// Flags that seem to fit the file. The operator must confirm them.
pub struct SuggestedFlags {
    pub sheet: InvoiceSheet,
    /// The new flags, as the operator would type them.
    pub flags: String,
    /// What the operator must check first, because the file does not show it.
    pub doubt: Option<String>,
}

pub struct Notation {
    unit: Unit,
    /// The mark that the first rows prove.
    mark: Option<DecimalMark>,
    /// One of the first rows has an amount like `12.5`, so `12.0` may be in major units too.
    has_cents: bool,
    is_workbook: bool,
    date_order: Option<DateOrder>,
    /// UTC if the heading of the due date says so, or else `--time-zone`. None: dates are in UTC,
    /// and a time needs a zone of its own.
    zone: Option<TimeZone>,
    /// `--time-zone`, or its default, decides a due date in the first rows.
    pub depends_on_zone: bool,
    currency: Option<Currency>,
    /// The code or sign in an amount decides the currency of a row that has none. That is so
    /// without `--currency`, or if the first rows have several. One sign in all rows may be only
    /// the format of a spreadsheet's column.
    amounts_name_currency: bool,
    /// From a heading such as `Betrag (EUR)`.
    heading_currency: Option<Currency>,
}

#[derive(Clone, Copy)]
enum Unit {
    Minor,
    Major(Option<DecimalMark>),
}

impl Notation {
    /// Works out how the file writes its values, from the flags, the header and a sample of rows.
    /// Also returns the flags that it has guessed, if any. The error names all flags that are
    /// missing. `currency_headings` are the unused columns that have currencies.
    pub fn of(
        header: &Header,
        sample: &[&Cells],
        currency_headings: &[&str],
        sheet: &InvoiceSheet,
        is_workbook: bool,
    ) -> Result<(Notation, Option<SuggestedFlags>), String> {
        let column = |nth: usize| sample.iter().map(move |cells| cells[nth].as_str());
        let heading = header.heading(AMOUNT).unwrap_or_default();
        let says_minor = names_minor_units(heading);
        let is_ours = is_one_of("amountminor", heading);
        let mark = DecimalMark::proved_by(column(AMOUNT));
        let heading_currency = currency_in(heading).and_then(|word| currencies(word).pop());
        let mut signs: Vec<_> = column(AMOUNT).map(amount_currencies).collect();
        signs.retain(|currencies| !currencies.is_empty());
        signs.dedup();
        let lacks_currency = header.heading(CURRENCY).is_none() && sheet.currency.is_none();
        let asks_for_column = lacks_currency && !currency_headings.is_empty();
        let doubt = (header.proposal.is_some() && may_be_running_balance(heading)).then(|| {
            format!(
                "{} may be a running balance that includes earlier rows: use it as the amount only \
                 if it is what each invoice alone still owes",
                quoted(heading)
            )
        });
        let heading = quoted(heading);
        let mut sheet = sheet.clone();
        let mut flags = Vec::new();
        let mut questions = Vec::new();
        if let Some(mapping) = header.proposal.as_ref().filter(|_| !asks_for_column) {
            flags.push(format!("--columns {mapping}"));
            sheet.sheet.columns = Some(mapping.clone());
        }
        let has_fractions =
            DecimalMark::proved_by(column(AMOUNT).map(without_point_zero)).is_some();
        if sheet.amounts.is_none() && says_minor && !is_ours {
            flags.push("--amounts minor".to_owned());
            sheet.amounts = Some(Amounts::Minor);
        } else if sheet.amounts.is_none() && !says_minor && has_fractions {
            flags.push("--amounts decimal".to_owned());
            sheet.amounts = Some(Amounts::Decimal);
        }
        let says_utc = header.heading(DUE_AT).is_some_and(names_utc);
        let has_no_zone = |due: &str| {
            !(due.is_empty() || split_offset(due).1.is_some() || due.parse::<Timestamp>().is_ok())
        };
        let notation = Notation {
            mark,
            is_workbook,
            zone: if says_utc {
                Some(TimeZone::UTC)
            } else {
                sheet.zone.time_zone.clone()
            },
            depends_on_zone: !says_utc && column(DUE_AT).any(has_no_zone),
            has_cents: column(AMOUNT).any(has_cents),
            unit: match sheet.amounts {
                None | Some(Amounts::Minor) => Unit::Minor,
                Some(Amounts::Decimal) => Unit::Major(None),
                Some(Amounts::DecimalPoint) => Unit::Major(Some(DecimalMark::Point)),
                Some(Amounts::DecimalComma) => Unit::Major(Some(DecimalMark::Comma)),
            },
            date_order: match sheet.dates {
                None => DateOrder::proved_by(column(DUE_AT).map(|due| split_offset(due).0)),
                Some(Dates::Dmy) => Some(DateOrder::DayFirst),
                Some(Dates::Mdy) => Some(DateOrder::MonthFirst),
            },
            currency: sheet.currency,
            amounts_name_currency: sheet.currency.is_none() || signs.len() > 1,
            heading_currency,
        };
        // The wrong unit would charge a hundred times too much or too little.
        match notation.unit {
            Unit::Minor if !says_minor && notation.has_cents => questions.push(format!(
                "{heading} has decimal places, so it is not in minor units: pass --amounts decimal"
            )),
            Unit::Minor if !says_minor && sheet.amounts.is_none() => {
                questions.push(format!(
                    "{heading} names no unit: {}",
                    notation.both_units(sample)
                ));
            }
            Unit::Major(_) if says_minor => {
                questions.push(format!(
                    "{heading} names minor units: pass --amounts minor, or rename the column if no row has them"
                ));
            }
            Unit::Minor | Unit::Major(_) => {}
        }
        if asks_for_column {
            let choices: Vec<_> = currency_headings
                .iter()
                .map(|heading| header.mapping.clone().with(&COLUMNS[CURRENCY], heading))
                .map(|mapping| format!("--columns {mapping}"))
                .collect();
            questions.push(format!(
                "name the column with the currency of {heading}: pass {}",
                choices.join(" or ")
            ));
        } else if lacks_currency && (signs.is_empty() || signs.iter().any(|sign| sign.len() > 1)) {
            questions.push("the header does not name currency: pass --currency CODE".to_owned());
        }
        let flags = (!flags.is_empty()).then(|| flags.join(" "));
        if questions.is_empty() {
            return Ok((
                notation,
                flags.map(|flags| SuggestedFlags {
                    sheet,
                    flags,
                    doubt,
                }),
            ));
        }
        questions.extend(doubt);
        questions.extend(flags.map(|flags| format!("if this is right, also pass {flags}")));
        Err(format!("line {}: {}", header.line, questions.join("; ")))
    }

    /// Shows an amount of the file in both units.
    fn both_units(&self, sample: &[&Cells]) -> String {
        let example = sample.iter().find_map(|cells| {
            let text = &cells[AMOUNT];
            let currency = self.currency(cells).ok()?;
            let major = Money::new(decimal_amount(text, currency, None).ok()?, currency);
            let minor = Money::new(text.parse().ok()?, currency);
            (major != minor)
                .then(|| format!("{text} is {major} with --amounts decimal, or {minor}"))
        });
        let general = "1250 is 1,250.00 with --amounts decimal, or 12.50";
        format!(
            "{} with --amounts minor",
            example.as_deref().unwrap_or(general)
        )
    }

    /// Returns the currency of a row: that of its cell, or else of its amount, or else
    /// `--currency`. That flag also decides a sign that several currencies share.
    pub fn currency(&self, cells: &Cells) -> Result<Currency, String> {
        let text = &cells[CURRENCY];
        let possible = if !text.is_empty() {
            currencies(text)
        } else if self.amounts_name_currency {
            amount_currencies(&cells[AMOUNT])
        } else {
            Vec::new()
        };
        let default = self
            .currency
            .filter(|default| possible.is_empty() || possible.contains(default));
        match possible[..] {
            [currency] => Ok(currency),
            [] if text.is_empty() => default
                .ok_or_else(|| "currency is missing: pass --currency CODE for such rows".to_owned()),
            [] => Currency::new(text).map_err(|bound| wrong(text, &bound)),
            [first, second, ..] => default.ok_or_else(|| {
                format!(
                    "{} has several currencies, such as {first} and {second}: pass --currency CODE, or write the code",
                    quoted(if text.is_empty() { &cells[AMOUNT] } else { text })
                )
            }),
        }
    }

    /// Parses an invoice's amount. Returns `None` for 0.00, which exports show for a paid invoice.
    pub fn amount(&self, text: &str, currency: Currency) -> Result<Option<AmountMinor>, String> {
        match (self.minor_units(text, currency)?, self.unit) {
            (0, Unit::Major(_)) => Ok(None),
            (minor, _) => AmountMinor::new(minor)
                .map(Some)
                .map_err(|bound| wrong(text, &bound)),
        }
    }

    /// Parses an amount to minor units. It may be zero, or a discount such as `-5.00`, `5,00-` or
    /// `($5.00)`.
    pub fn signed_amount(&self, text: &str, currency: Currency) -> Result<i64, String> {
        let negated = text
            .strip_prefix(['-', '−'])
            .or_else(|| {
                text.strip_suffix('-')
                    .filter(|rest| !rest.ends_with([',', '.']))
            })
            .or_else(|| text.strip_prefix('(')?.strip_suffix(')'));
        let minor = self.minor_units(negated.unwrap_or(text), currency)?;
        if minor != 0 {
            AmountMinor::new(minor).map_err(|bound| wrong(text, &bound))?;
        }
        Ok(minor.cast_signed() * if negated.is_some() { -1 } else { 1 })
    }

    fn minor_units(&self, text: &str, currency: Currency) -> Result<u64, String> {
        if is_rounded(text) {
            let fault = "may be rounded; format the column as a number";
            return Err(format!("amount {} {fault}", quoted(text)));
        }
        if let Some(named) = self.heading_currency.filter(|named| *named != currency) {
            return Err(format!(
                "the amount's heading says {named}, but the row is in {currency}: name the amount in the invoice's currency in --columns"
            ));
        }
        let proved = self.mark.filter(|mark| mark.is_plausible(text, currency));
        match self.unit {
            Unit::Major(_) if self.is_workbook && is_workbook_number(text) => {
                decimal_amount(text, currency, Some(DecimalMark::Point))
            }
            Unit::Major(mark) => decimal_amount(text, currency, mark.or(proved)),
            Unit::Minor => {
                let bound = "amount_minor must be a whole number of minor units (1250 for 12.50)";
                let whole = if self.has_cents {
                    text
                } else {
                    without_point_zero(text)
                };
                whole.parse().map_err(|_| wrong(text, &bound))
            }
        }
    }

    /// Parses a due date as the file writes it. A date means midnight in the file's zone, or else
    /// in UTC. Refuses a time of day without a zone, or one that a change of the clocks makes
    /// ambiguous.
    pub fn due_at(&self, text: &str) -> Result<prost_types::Timestamp, String> {
        let (local, offset) = split_offset(text);
        let zone = offset.map(TimeZone::fixed).or_else(|| self.zone.clone());
        let zone_of_dates = zone.clone().unwrap_or(TimeZone::UTC);
        let bound = match due_at(text, &zone_of_dates) {
            Ok(time) => return Ok(time),
            Err(bound) => bound,
        };
        let (day, time) = split_time(local);
        let day = date(day, self.date_order)
            .ok_or_else(|| wrong(text, &bound))?
            .map_err(|fault| format!("due_at {fault}"))?;
        // Exports add midnight to a date that has no time.
        if time == Time::midnight() {
            return due_at(&day.to_string(), &zone_of_dates).map_err(|bound| wrong(text, &bound));
        }
        let fault = |fault: &str| format!("due_at {} {fault}", quoted(text));
        let zone = zone.ok_or_else(|| fault(NO_ZONE))?;
        let time = zone.to_ambiguous_timestamp(day.to_datetime(time));
        if time.is_ambiguous() {
            return Err(fault("falls into a change of the clocks: add an offset"));
        }
        time.unambiguous()
            .map(wire_time)
            .map_err(|_| wrong(text, &bound))
    }
}

/// Whether a heading is like `Due Date (UTC)` or `DueDateUtc`. `Due (UTC+2)` is not.
pub fn names_utc(heading: &str) -> bool {
    let heading = heading.to_lowercase();
    let mut words = heading.split(|c: char| !c.is_alphabetic());
    words.any(|word| word.ends_with("utc") || word == "gmt")
        && !heading.contains(|c| matches!(c, '1'..='9'))
}

/// Whether a heading is like `amount_minor`, `AmountInCents` or `Betrag (Cent)`.
pub fn names_minor_units(heading: &str) -> bool {
    let other_words = ["percent", "recent", "center", "centre", "incentive"];
    let heading = other_words
        .iter()
        .fold(heading.to_lowercase(), |rest, word| rest.replace(word, " "));
    ["minor", "cent", "pence"]
        .iter()
        .any(|unit| heading.contains(unit))
}

/// pandas writes `1250.0` for a whole number if its column has an empty cell.
pub fn without_point_zero(amount: &str) -> &str {
    amount.trim_suffix(".0")
}

/// Whether an amount cannot be in minor units. `1250.0` and `1,250` can.
fn has_cents(amount: &str) -> bool {
    let fraction = amount.rsplit_once(['.', ',']).unwrap_or_default().1;
    let mut digits = fraction.bytes().take_while(u8::is_ascii_digit);
    digits.clone().count() < 3 && digits.any(|digit| digit != b'0')
}

/// Parses RFC 3339, or a date, which means midnight in `zone`. Unlike a flag, a file cannot say
/// `today`: it must mean the same when it is submitted again.
pub fn due_at(text: &str, zone: &TimeZone) -> Result<prost_types::Timestamp, &'static str> {
    const BOUND: &str =
        "due_at must be RFC 3339 with an offset (2026-12-01T09:00:00Z) or a date (2026-12-01)";
    let time = match text.parse::<Timestamp>() {
        Ok(time) => time,
        Err(_) if text.len() == "2026-12-01".len() => {
            let date: Date = text.parse().map_err(|_| BOUND)?;
            date.to_zoned_datetime(zone.clone())
                .map_err(|_| BOUND)?
                .timestamp()
        }
        Err(_) => return Err(BOUND),
    };
    Ok(wire_time(time))
}

/// Converts a time to a protobuf timestamp.
pub fn wire_time(time: Timestamp) -> prost_types::Timestamp {
    prost_types::Timestamp {
        seconds: time.as_second(),
        nanos: time.subsec_nanosecond(),
    }
}
