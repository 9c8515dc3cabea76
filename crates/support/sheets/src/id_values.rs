//! Says whether a spreadsheet may have made one id of another. A spreadsheet takes an id such as
//! `001041` or `2026-03` for a number or a date, and saves that value in its own way: as `1041`, or
//! as `Mar-26`.

use billing_explain::typed::{folded, is_digits};
use jiff::{
    ToSpan,
    civil::{Date, date},
};

/// Spreadsheets keep this many digits of a number.
const DIGITS_KEPT: usize = 15;
/// A longer number is shown and saved as `1.23457E+11`, with [`DIGITS_WITH_EXPONENT`] digits.
const DIGITS_WITHOUT_EXPONENT_MAX: i32 = 11;
const DIGITS_WITH_EXPONENT: usize = 6;
/// A cell that loses its format shows a date as the number of days since this one.
const DAY_ZERO: Date = date(1899, 12, 30);
/// The numbers of the days from 1950 to 2099.
const DAY_NUMBERS: std::ops::RangeInclusive<i32> = 18_264..=73_050;
/// In English and German, folded. Three letters of a name are enough.
const MONTHS: [&str; 12] = [
    "january januar",
    "february februar",
    "march marz mrz",
    "april",
    "may mai",
    "june juni",
    "july juli",
    "august",
    "september",
    "october oktober",
    "november",
    "december dezember",
];

/// A value that a spreadsheet may keep in place of an id's text.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum IdValue {
    /// `0.DIGITS` times ten to the power of `exponent`. `digits` has no zero at either end.
    Number { digits: String, exponent: i32 },
    /// `year` has only its last two digits. `None`: the text has no year.
    Date {
        year: Option<i16>,
        month: i8,
        day: i8,
    },
}

/// The values of one id. Two ids are *alike* if one may be opened as a value from which the other may
/// be saved. Both lists are empty for an id that stays text, such as `RE-1041`.
#[derive(Clone, Debug, Default)]
pub struct IdValues {
    /// What a spreadsheet may take the id for when it opens a file.
    pub opened_as: Vec<IdValue>,
    /// The values that a spreadsheet may save as this id.
    pub saved_from: Vec<IdValue>,
}

impl IdValues {
    pub fn of(id: &str) -> IdValues {
        let mut values = IdValues::default();
        for mark in ['.', ','] {
            if let Some((digits, exponent)) = number(id, mark) {
                values.add_number(&digits, exponent);
            }
        }
        values.add_day_number(id);
        values.add_dates(id);
        values.opened_as.dedup();
        values.saved_from.dedup();
        values
    }

    /// Whether no spreadsheet changes the id, and none makes it of another.
    pub fn is_text(&self) -> bool {
        self.opened_as.is_empty() && self.saved_from.is_empty()
    }

    /// Two long numbers that round to the same value are not alike, unless one of them is that value.
    fn add_number(&mut self, digits: &str, exponent: i32) {
        let exact = number_value(digits, exponent);
        self.opened_as.push(exact.clone());
        self.saved_from.push(exact);
        if digits.len() > DIGITS_KEPT {
            // Excel cuts the further digits off, and other programs round them.
            self.opened_as
                .push(number_value(&digits[..DIGITS_KEPT], exponent));
            self.opened_as
                .extend(rounded(digits, exponent, DIGITS_KEPT));
        }
        if exponent > DIGITS_WITHOUT_EXPONENT_MAX {
            self.opened_as
                .extend(rounded(digits, exponent, DIGITS_WITH_EXPONENT));
        }
    }

    fn add_day_number(&mut self, id: &str) {
        if let Ok(days) = id.parse::<i32>()
            && DAY_NUMBERS.contains(&days)
        {
            let day = DAY_ZERO.saturating_add(days.days());
            self.saved_from.push(IdValue::Date {
                year: Some(day.year() % 100),
                month: day.month(),
                day: day.day(),
            });
        }
    }

    /// A spreadsheet saves a date with three parts, or with the month's name. So `10-11` is not like
    /// `11-10`, although it may open both as the same day.
    fn add_dates(&mut self, id: &str) {
        let parts = date_parts(id);
        match parts[..] {
            [first, second] => {
                let dates = [
                    date_value(None, first, second),
                    date_value(None, second, first),
                    date_value(Some(first), second, "1"),
                    date_value(Some(second), first, "1"),
                ];
                self.opened_as.extend(dates.iter().flatten().cloned());
                if !(is_digits(first) && is_digits(second)) {
                    self.saved_from.extend(dates.into_iter().flatten());
                }
            }
            [first, second, third] => {
                let orders = [
                    (first, second, third),
                    (third, second, first),
                    (third, first, second),
                ];
                for (year, month, day) in orders {
                    if let Some(value) = date_value(Some(year), month, day) {
                        self.opened_as.push(value.clone());
                        self.saved_from.push(value);
                        // A spreadsheet adds the current year to a day without one.
                        self.saved_from.extend(date_value(None, month, day));
                    }
                }
            }
            _ => {}
        }
    }
}

/// Reads `id` as a number with this decimal mark. Returns its digits without leading zeros, and its
/// exponent as in [`IdValue::Number`].
fn number(id: &str, mark: char) -> Option<(String, i32)> {
    let unsigned = id.trim_start_matches(['+', '\'']);
    let (mantissa, power) = match unsigned.split_once(['e', 'E']) {
        Some((mantissa, power)) => (mantissa, i32::from(power.parse::<i8>().ok()?)),
        None => (unsigned, 0),
    };
    let (whole, fraction) = mantissa.split_once(mark).unwrap_or((mantissa, "0"));
    let mut groups = whole.split(['.', ',', ' ', '\u{a0}', '\u{202f}', '\'', '’']);
    let is_number = groups.next().is_some_and(is_digits)
        && groups.all(|group| group.len() == 3 && is_digits(group))
        && (fraction.is_empty() || is_digits(fraction));
    if !is_number {
        return None;
    }
    let all: String = whole
        .chars()
        .chain(fraction.chars())
        .filter(char::is_ascii_digit)
        .collect();
    let digits = all.trim_start_matches('0');
    let exponent = i32::try_from(digits.len()).ok()? - i32::try_from(fraction.len()).ok()? + power;
    Some((digits.trim_end_matches('0').to_owned(), exponent))
}

fn number_value(digits: &str, exponent: i32) -> IdValue {
    let digits = digits.trim_end_matches('0').to_owned();
    let exponent = if digits.is_empty() { 0 } else { exponent };
    IdValue::Number { digits, exponent }
}

/// Rounds a number to `kept` digits. `None`: it has no more than those.
fn rounded(digits: &str, exponent: i32, kept: usize) -> Option<IdValue> {
    let with_next: u64 = digits.get(..=kept)?.parse().ok()?;
    let digits = ((with_next + 5) / 10).to_string();
    let has_carry = digits.len() > kept;
    Some(number_value(
        &digits,
        if has_carry { exponent + 1 } else { exponent },
    ))
}

/// Splits an id such as `2026-03-01 00:00:00` or `MAR26` into its numbers and words. Leaves out a
/// time of midnight.
fn date_parts(id: &str) -> Vec<&str> {
    let day = [" 00:00:00", "T00:00:00", " 00:00", " 0:00"]
        .into_iter()
        .find_map(|midnight| id.strip_suffix(midnight))
        .unwrap_or(id);
    let mut parts = Vec::new();
    for part in day.split(['-', '.', '/', ' ', ',']) {
        let is_number = part.starts_with(|c: char| c.is_ascii_digit());
        let change = part.find(|c: char| c.is_ascii_digit() != is_number);
        let (first, second) = part.split_at(change.unwrap_or(part.len()));
        parts.extend([first, second].into_iter().filter(|part| !part.is_empty()));
    }
    parts
}

/// Returns the date that has these parts. `None`: they are no date.
fn date_value(year: Option<&str>, month: &str, day: &str) -> Option<IdValue> {
    let year = match year {
        Some(text) => Some(year_in_century(text)?),
        None => None,
    };
    let day = two_digits(day)?;
    let month = two_digits(month).or_else(|| month_of_name(month))?;
    // 2000 is a leap year, so a day without a year may be 29 February.
    Date::new(2000 + year.unwrap_or(0), month, day).ok()?;
    Some(IdValue::Date { year, month, day })
}

fn year_in_century(text: &str) -> Option<i16> {
    let year: i16 = text.parse().ok()?;
    let is_year = text.len() == 2 || (text.len() == 4 && year >= 1900);
    is_year.then_some(year % 100)
}

fn two_digits(text: &str) -> Option<i8> {
    text.parse().ok().filter(|_| text.len() <= 2)
}

fn month_of_name(text: &str) -> Option<i8> {
    let text = folded(text);
    if text.len() < 3 {
        return None;
    }
    let is_named = |names: &str| names.split(' ').any(|name| name.starts_with(&text));
    (1..)
        .zip(MONTHS)
        .find_map(|(month, names)| is_named(names).then_some(month))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn are_alike(one: &str, other: &str) -> bool {
        let may_become = |from: &str, to: &str| {
            let saved = IdValues::of(to).saved_from;
            IdValues::of(from)
                .opened_as
                .iter()
                .any(|value| saved.contains(value))
        };
        may_become(one, other) || may_become(other, one)
    }

    #[test]
    fn an_id_is_like_what_spreadsheets_save_for_it() {
        // An id, and what it becomes.
        const CASES: &str = "
            001041              | 1041 | 01041 | 1041.0 | 1041,00 | 1,041 | 1.041 | 1 041 | 1.041E3
            000                 | 0
            +4917               | 4917
            2026.10             | 2026.1 | 2026,1 | 2,026.10
            2026.001            | 2026001
            12E4                | 120000
            202612345678        | 2.02612E11 | 202612000000
            999999999999        | 1000000000000
            1234567890123456789 | 1234567890123450000 | 1234567890123460000
            2026-03             | Mar-26 | Mrz 26 | Mär 26 | 01.03.2026 | 3/1/2026 | 2026-03-01 | 46082
            03/2026             | Mar-26 | 2026-03-01 00:00:00
            3-15                | 15-Mar | 15. Mrz | 2027-03-15 | Mar-15
            1.10                | 01. Okt | 1.1
            MAR1                | 1-Mar
            26-03-15            | 2026-03-15 | 26.03.2015
            2026-03-15          | 15.03.2026 | 3/15/26 | 15-Mar-26 | March 15, 2026";
        for case in CASES.lines().skip(1) {
            let ids: Vec<_> = case.split('|').map(str::trim).collect();
            for saved in &ids[1..] {
                assert!(are_alike(ids[0], saved), "{} and {saved}", ids[0]);
            }
        }
    }

    #[test]
    fn the_ids_of_a_series_are_not_alike() {
        for (one, other) in [
            ("1041", "10410"),
            ("1041", "1042"),
            ("1041.1", "1041.01"),
            ("RE-007", "RE-7"),
            ("1234567890123456788", "1234567890123456789"),
            ("202612345678", "202612345679"),
            ("2026-01", "2026-02"),
            ("2026-01", "2027-01"),
            ("2026-001", "2026-1"),
            ("10-11", "11-10"),
            ("JAN-2026", "JAN-2027"),
            ("2026-01-02", "2026-02-01"),
            ("2026-03-15", "2027-03-15"),
        ] {
            assert!(!are_alike(one, other), "{one} and {other}");
        }
        for id in [
            "RE-1041",
            "inv-7",
            "2026-1041",
            "Nº 17",
            "e",
            "1e999",
            "-",
            "1ä",
        ] {
            assert!(IdValues::of(id).is_text(), "{id}");
        }
    }
}
