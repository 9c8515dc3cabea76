//! A day of the calendar, without a time zone.

use std::fmt;

use jiff::{SignedDuration, civil::Date};
use serde::{Deserialize, Serialize};

use crate::ids::{OutOfBounds, WallTime};

const EPOCH: Date = Date::constant(1970, 1, 1);

/// A day as a person has typed it, such as `2026-12-01`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Day {
    year: u16,
    month: u8,
    day: u8,
}

/// A month of the calendar, as the number of months since the year 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Month(u32);

impl Month {
    /// Returns the number of months since the year 0.
    #[must_use]
    pub fn number(self) -> u32 {
        self.0
    }

    /// Returns this month and the following ones, up to and including `last`.
    pub fn through(self, last: Self) -> impl ExactSizeIterator<Item = Self> {
        (self.0..last.0 + 1).map(Self)
    }
}

impl fmt::Display for Month {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:04}-{:02}", self.0 / 12, self.0 % 12 + 1)
    }
}

impl Day {
    pub const MIN: Self = Self {
        year: 1970,
        month: 1,
        day: 1,
    };
    pub const MAX: Self = Self {
        year: 9999,
        month: 12,
        day: 31,
    };

    /// Returns the day of this time in UTC, and at most [`Day::MAX`].
    #[must_use]
    pub fn of(time: WallTime) -> Self {
        let since_epoch = SignedDuration::from_millis(time.0.try_into().unwrap_or(i64::MAX));
        Self::of_date(EPOCH.saturating_add(since_epoch))
    }

    /// Returns the day that is so many days earlier, and at least [`Day::MIN`].
    #[must_use]
    pub fn minus(self, days: u32) -> Self {
        let earlier = SignedDuration::from_hours(24 * i64::from(days));
        Date::new(self.year as i16, self.month as i8, self.day as i8).map_or(Self::MIN, |date| {
            Self::of_date(date.saturating_sub(earlier))
        })
    }

    #[must_use]
    pub fn month(self) -> Month {
        Month(u32::from(self.year) * 12 + u32::from(self.month) - 1)
    }

    /// Reads `YYYY-MM-DD`. Refuses a day that the calendar does not have.
    pub fn new(text: &str) -> Result<Self, OutOfBounds> {
        text.parse()
            .ok()
            .map(Self::of_date)
            .filter(|day| day.to_string() == text)
            .ok_or(OutOfBounds::new("day", "a date such as 2026-12-01"))
    }

    /// Returns at least [`Day::MIN`]. jiff's last date is [`Day::MAX`].
    fn of_date(date: Date) -> Self {
        let date = date.max(EPOCH);
        Self {
            year: date.year() as u16,
            month: date.month() as u8,
            day: date.day() as u8,
        }
    }
}

impl fmt::Display for Day {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:04}-{:02}-{:02}", self.year, self.month, self.day)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_has_its_day_in_utc() {
        for (unix_ms, day, day_before) in [
            (0, "1970-01-01", "1970-01-01"),
            (951_868_800_000, "2000-03-01", "2000-02-29"),
            (1_796_083_199_999, "2026-11-30", "2026-11-29"),
            (1_796_083_200_000, "2026-12-01", "2026-11-30"),
            (1_798_761_600_000, "2027-01-01", "2026-12-31"),
            (4_107_542_400_000, "2100-03-01", "2100-02-28"),
            (u64::MAX, "9999-12-31", "9999-12-30"),
        ] {
            let found = Day::of(WallTime(unix_ms));
            assert_eq!(found.to_string(), day);
            assert_eq!(found.month().to_string(), day[..7]);
            assert_eq!(found.minus(1).to_string(), day_before);
            assert_eq!(found.minus(u32::MAX), Day::MIN);
        }
    }

    #[test]
    fn only_a_day_of_the_calendar_in_one_spelling_is_read() {
        for text in ["2026-12-01", "2028-02-29", "2000-02-29"] {
            assert_eq!(Day::new(text).map(|day| day.to_string()), Ok(text.into()));
        }
        for text in [
            "",
            "2026-2-1",
            "20261201",
            "2026-12-01T00:00",
            "1969-12-31",
            "+2026-12-01",
            "2100-02-29",
            "2026-13-01",
            "2026-04-31",
        ] {
            assert!(Day::new(text).is_err(), "{text}");
        }
    }
}
