//! Reads the dates and the `--time-zone` of a command line, the same way in every program. Reads no
//! clock: the caller passes the current time in the chosen zone.

use std::{str::FromStr, time::Duration};

use jiff::{
    Span, Timestamp, ToSpan, ZonedDateTime,
    civil::{Date, DateTime},
    tz::TimeZone,
};

/// A time, a day or a month, as the value of a flag such as `--since`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeArg(Form);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Form {
    Exact(Timestamp),
    Ago(Duration),
    Local(DateTime),
    Day(Date),
    /// Holds the first day of the month.
    Month(Date),
    Today,
    Yesterday,
    LastMonth,
}

/// Why a [`TimeArg`] names no time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadTime {
    #[error(
        "write 2026-12-01, 2026-12, 2026-12-01T09:00, 2026-12-01T09:00:00Z, today, yesterday, \
         last-month, now, or 30d for 30 days ago"
    )]
    Unreadable,
    #[error("the clocks change at this time: add an offset such as +01:00")]
    ClocksChange,
    #[error("the date is out of range")]
    OutOfRange,
}

impl FromStr for TimeArg {
    type Err = BadTime;

    fn from_str(text: &str) -> Result<TimeArg, BadTime> {
        // jiff reads a day as its midnight, so only the separator tells the two apart.
        let local = |time: DateTime| {
            if text.contains(['T', 't', ' ']) {
                Form::Local(time)
            } else {
                Form::Day(time.date())
            }
        };
        Ok(TimeArg(match text {
            "now" => Form::Ago(Duration::ZERO),
            // jiff would drop a zone such as `[Asia/Tokyo]` from a time without an offset.
            _ if text.contains('[') => Form::Exact(text.parse().map_err(|_| BadTime::Unreadable)?),
            // humantime reads it as no time ago, but a user means the beginning of time.
            "0" => return Err(BadTime::Unreadable),
            "today" => Form::Today,
            "yesterday" => Form::Yesterday,
            "last-month" => Form::LastMonth,
            _ => text
                .parse()
                .map(Form::Exact)
                .or_else(|_| text.parse().map(local))
                .or_else(|_| format!("{text}-01").parse().map(Form::Month))
                .or_else(|_| humantime::parse_duration(text).map(Form::Ago))
                .map_err(|_| BadTime::Unreadable)?,
        }))
    }
}

impl TimeArg {
    /// The time itself, or the first instant of the day or month in the zone of `now`.
    pub fn start(self, now: &ZonedDateTime) -> Result<Timestamp, BadTime> {
        self.resolve(now, 0)
    }

    /// The time itself, or the first instant after the day or month in the zone of `now`.
    pub fn end(self, now: &ZonedDateTime) -> Result<Timestamp, BadTime> {
        self.resolve(now, 1)
    }

    /// False for a time with an offset, `now` and `30d`, which mean the same in every zone.
    pub fn depends_on_zone(self) -> bool {
        !matches!(self.0, Form::Exact(_) | Form::Ago(_))
    }

    /// Moves a day or a month forward by `later` days or months.
    fn resolve(self, now: &ZonedDateTime, later: i32) -> Result<Timestamp, BadTime> {
        let zone = now.time_zone();
        let midnight = |day: Date, shift: Span| zone.to_timestamp(day.checked_add(shift)?.into());
        let time = match self.0 {
            Form::Exact(time) => Ok(time),
            Form::Ago(span) => now.timestamp().saturating_sub(span),
            Form::Local(time) => {
                let time = zone.to_ambiguous_timestamp(time);
                if time.is_ambiguous() {
                    return Err(BadTime::ClocksChange);
                }
                time.unambiguous()
            }
            Form::Day(day) => midnight(day, later.days()),
            Form::Month(first) => midnight(first, later.months()),
            Form::Today => midnight(now.date(), later.days()),
            Form::Yesterday => midnight(now.date(), (later - 1).days()),
            Form::LastMonth => midnight(now.date().first_of_month(), (later - 1).months()),
        };
        time.map_err(|_| BadTime::OutOfRange)
    }
}

/// Reads the value of `--time-zone`: an IANA name such as `UTC` or `Europe/Berlin`, or `local` for
/// this machine's zone.
pub fn time_zone(name: &str) -> Result<TimeZone, jiff::Error> {
    match name {
        "local" => TimeZone::try_system(),
        name => TimeZone::get(name),
    }
}

/// Names the zone of `now` for the output: `Europe/Berlin`, or `CET (+01:00)` if it has no name.
pub fn zone_name(now: &ZonedDateTime) -> String {
    match now.time_zone().iana_name() {
        Some(name) => name.to_owned(),
        None => now.strftime("%Z (%:z)").to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 00:30 on 1 November in Berlin, where the clocks went back on 25 October.
    fn now() -> ZonedDateTime {
        let berlin = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").expect("a rule");
        let now: Timestamp = "2026-10-31T23:30:00Z".parse().expect("a time");
        now.to_zoned_datetime(berlin)
    }

    fn bounds(text: &str, now: &ZonedDateTime) -> Result<String, BadTime> {
        let time: TimeArg = text.parse()?;
        let bounds = format!("{} {}", time.start(now)?, time.end(now)?);
        Ok(bounds.replace("2026-", "").replace(":00Z", ""))
    }

    #[test]
    fn days_months_and_times_without_an_offset_are_in_the_chosen_zone() {
        let in_utc = now().with_time_zone(TimeZone::UTC);
        for (text, expected) in [
            ("today", "10-31T23:00 11-01T23:00"),
            ("yesterday", "10-30T23:00 10-31T23:00"),
            ("2026-10-25", "10-24T22:00 10-25T23:00"),
            ("20261025", "10-24T22:00 10-25T23:00"),
            ("2026-10", "09-30T22:00 10-31T23:00"),
            ("last-month", "09-30T22:00 10-31T23:00"),
            ("2026-10-01 08:00", "10-01T06:00 10-01T06:00"),
            ("2026-10-01T08:00-04:00", "10-01T12:00 10-01T12:00"),
            ("now", "10-31T23:30 10-31T23:30"),
            ("30d", "10-01T23:30 10-01T23:30"),
        ] {
            assert_eq!(bounds(text, &now()).as_deref(), Ok(expected), "{text}");
            let differs = bounds(text, &in_utc).as_deref() != Ok(expected);
            assert_eq!(text.parse().map(TimeArg::depends_on_zone), Ok(differs));
        }
        let today = bounds("today", &in_utc);
        assert_eq!(today.as_deref(), Ok("10-31T00:00 11-01T00:00"));
    }

    #[test]
    fn unclear_times_are_refused() {
        for (text, error) in [
            ("", BadTime::Unreadable),
            ("0", BadTime::Unreadable),
            ("30", BadTime::Unreadable),
            ("2026-12-01T00:00[Asia/Tokyo]", BadTime::Unreadable),
            ("01/02/2026", BadTime::Unreadable),
            ("2026-02-30", BadTime::Unreadable),
            ("2026-10-25T02:30", BadTime::ClocksChange),
            ("2026-03-29T02:30", BadTime::ClocksChange),
            ("9999-12-31", BadTime::OutOfRange),
        ] {
            assert_eq!(bounds(text, &now()), Err(error), "{text}");
        }
    }

    #[test]
    fn a_span_beyond_the_calendar_reaches_back_to_its_start() {
        let start = "100000y".parse().and_then(|ago: TimeArg| ago.start(&now()));
        assert_eq!(start, Ok(Timestamp::MIN));
    }

    #[test]
    fn every_zone_has_a_name() {
        let utc = now().with_time_zone(time_zone("UTC").expect("a zone"));
        assert_eq!(zone_name(&utc), "UTC");
        assert_eq!(zone_name(&now()), "CET (+01:00)");
        assert!(time_zone("Europe/Atlantis").is_err());
    }
}
