//! Reads dates as spreadsheets write them: `31.12.2026`, `12/31/2026`, `31 Dec 2026`,
//! `20261231`.

use std::ops::RangeInclusive;

use billing_explain::typed::{is_digits, quoted, unanimous};
use jiff::{
    ToSpan,
    civil::{Date, Time},
    tz::Offset,
};

/// Formats with only one reading, if the year has four digits.
const CLEAR_FORMATS: [&str; 12] = [
    "%Y-%m-%d",
    "%Y/%m/%d",
    "%Y.%m.%d",
    "%d %b %Y",
    "%d %B %Y",
    "%d-%b-%Y",
    "%b %d, %Y",
    "%B %d, %Y",
    "%b %d %Y",
    "%B %d %Y",
    "%b. %d, %Y",
    "%d %b, %Y",
];
/// The years of a date that has only digits. No number is such a date both with its year first and
/// with its year last, because 19, 20 and 21 are no months.
const COMPACT_YEARS: RangeInclusive<i16> = 1970..=2199;
const OFFSET_HOURS_MAX: i32 = 14;
const TIME_FORMATS: [&str; 4] = ["%H:%M", "%H:%M:%S%.f", "%I:%M %p", "%I:%M:%S %p"];

/// The order of day and month in a date that ends with the year.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DateOrder {
    DayFirst,
    MonthFirst,
}

impl DateOrder {
    /// Infers the order of day and month from a column's dates. Returns the order that some dates
    /// require, if no other date contradicts it or has another form. If no date decides, dates like
    /// `01.02.2026` have the day first.
    pub fn proved_by<'a>(dates: impl Iterator<Item = &'a str>) -> Option<DateOrder> {
        let mut forms = Vec::new();
        let mut proofs = Vec::new();
        for (text, _) in dates.map(split_time) {
            let Some(readings) = Readings::of(text) else {
                continue;
            };
            match (
                readings.day_first,
                readings.month_first,
                readings.year_first,
            ) {
                (None, None, _) => continue,
                (Some(_), None, None) => proofs.push(Self::DayFirst),
                (None, Some(_), None) => proofs.push(Self::MonthFirst),
                (Some(_), Some(_), None) | (_, _, Some(_)) => {}
            }
            let full_year = text.bytes().rev().take(4).all(|byte| byte.is_ascii_digit());
            forms.push((text.contains('.'), full_year));
        }
        // 31.12.2026 proves nothing about 01/02/2026 or 26.12.01.
        let (dots, full_year) = unanimous(forms.into_iter())?;
        if proofs.is_empty() && dots && full_year {
            return Some(Self::DayFirst);
        }
        unanimous(proofs.into_iter())
    }
}

/// The valid dates that three numbers can mean.
struct Readings {
    day_first: Option<Date>,
    month_first: Option<Date>,
    /// `26/12/01` may begin with its year, so it proves no order.
    year_first: Option<Date>,
}

impl Readings {
    fn of(text: &str) -> Option<Readings> {
        if text.len() == 8 && is_digits(text) {
            return Some(Readings {
                day_first: compact_date(&text[4..], &text[2..4], &text[..2]),
                month_first: compact_date(&text[4..], &text[..2], &text[2..4]),
                year_first: compact_date(&text[..4], &text[4..6], &text[6..]),
            });
        }
        let parts: Vec<_> = text.splitn(3, ['.', '/', '-']).map(str::trim).collect();
        let [first, second, last] = parts.try_into().ok()?;
        let date = |year: &str, month: &str, day: &str| {
            let century = match year.len() {
                2 if is_digits(year) => 2000,
                4 if is_digits(year) => 0,
                _ => return None,
            };
            Date::new(
                century + year.parse::<i16>().ok()?,
                month.parse().ok()?,
                day.parse().ok()?,
            )
            .ok()
        };
        Some(Readings {
            day_first: date(last, second, first),
            month_first: date(last, first, second),
            year_first: date(first, second, last),
        })
    }
}

fn compact_date(year: &str, month: &str, day: &str) -> Option<Date> {
    Date::new(year.parse().ok()?, month.parse().ok()?, day.parse().ok()?)
        .ok()
        .filter(|date| COMPACT_YEARS.contains(&date.year()))
}

/// Splits `2026-12-04 12:33 -0500` into its local time and its offset. Also reads `UTC`, `GMT+1`
/// and `2026-12-04+01:00`. Without an offset, returns the whole text. A name such as `CST` is no
/// offset, because several zones share it.
pub fn split_offset(text: &str) -> (&str, Option<Offset>) {
    if let Some(local) = [" UTC", " GMT", "Z"]
        .iter()
        .find_map(|zone| text.strip_suffix(zone))
    {
        return (local.trim_end(), Some(Offset::UTC));
    }
    let split = text.rfind(['+', '-']).and_then(|sign| {
        let (local, offset) = text.split_at(sign);
        // Only XML's dates have an offset without a time. `31.12.2026-10:00` has a time.
        let follows_day = offset.contains(':') && local.parse::<Date>().is_ok();
        if !(local.contains(':') || follows_day) {
            return None;
        }
        let local = local.trim_end_matches("UTC").trim_end_matches("GMT");
        Some((local.trim_end(), Some(parse_offset(offset)?)))
    });
    split.unwrap_or((text, None))
}

/// Reads `+1`, `-05`, `-0500` or `+05:30`.
fn parse_offset(text: &str) -> Option<Offset> {
    let (sign, digits) = text.split_at_checked(1)?;
    let (hours, minutes) = match digits.split_once(':') {
        Some(parts) => parts,
        None if digits.len() == 4 => digits.split_at_checked(2)?,
        None => (digits, "00"),
    };
    if hours.len() > 2 || minutes.len() != 2 {
        return None;
    }
    let hours: i32 = hours.parse().ok()?;
    let minutes: i32 = minutes.parse().ok()?;
    if hours > OFFSET_HOURS_MAX || minutes >= 60 {
        return None;
    }
    let seconds = (hours * 60 + minutes) * 60;
    Offset::from_seconds(if sign == "-" { -seconds } else { seconds }).ok()
}

/// Splits `2026-12-04 12:33` into the text of its date, and its time. Without a time that can be
/// read, returns the whole text and midnight.
pub fn split_time(text: &str) -> (&str, Time) {
    let split = text.find(':').and_then(|colon| {
        let gap = text[..colon].rfind([' ', 'T'])?;
        let parse = |format| Time::strptime(format, &text[gap + 1..]).ok();
        let time = TIME_FORMATS.into_iter().find_map(parse)?;
        Some((text[..gap].trim_end_matches([' ', ',']), time))
    });
    split.unwrap_or((text, Time::midnight()))
}

/// Reads a date. Without `order`, a date with two readings is an error. None: the text is not a
/// date. A spreadsheet's day number, such as `46000`, is an error too, and so is a date that
/// contradicts `order`.
pub fn date(text: &str, order: Option<DateOrder>) -> Option<Result<Date, String>> {
    let fault = |fault: String| Some(Err(format!("{} {fault}", quoted(text))));
    if text.len() == 5 && is_digits(text) {
        let days = text.parse::<i32>().ok()?.days();
        let [usual, old_mac] = [Date::constant(1899, 12, 30), Date::constant(1904, 1, 1)]
            .map(|start| start.saturating_add(days));
        return fault(format!(
            "is a spreadsheet's number for {usual} or {old_mac}; format the column as a date"
        ));
    }
    let readings = Readings::of(text).map(|all| (all.day_first, all.month_first, all.year_first));
    match (readings.unwrap_or_default(), order) {
        ((None, None, year_first), _) if is_digits(text) => year_first.map(Ok),
        ((None, None, _), _) => CLEAR_FORMATS
            .iter()
            .filter_map(|format| Date::strptime(format, text).ok())
            .find(|date| date.year() >= 1000)
            .map(Ok),
        ((Some(date), ..), Some(DateOrder::DayFirst))
        | ((_, Some(date), _), Some(DateOrder::MonthFirst))
        | ((Some(date), None, None) | (None, Some(date), None), None) => Some(Ok(date)),
        ((Some(date), Some(same), None), None) if date == same => Some(Ok(date)),
        (_, Some(DateOrder::DayFirst)) => {
            fault("does not have the day first (--dates dmy)".to_owned())
        }
        (_, Some(DateOrder::MonthFirst)) => {
            fault("does not have the month first (--dates mdy)".to_owned())
        }
        ((day_first, month_first, year_first), None) => {
            let readings = [
                (day_first, "with --dates dmy"),
                (month_first, "with --dates mdy"),
                (year_first, "if you write the year in full"),
            ];
            let shown = readings.iter().filter_map(|(date, how)| {
                Some(format!("{} {how}", (*date)?.strftime("%-d %B %Y")))
            });
            fault(format!("is {}", shown.collect::<Vec<_>>().join(", or ")))
        }
    }
}
