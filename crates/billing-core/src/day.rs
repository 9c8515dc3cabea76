//! A day of the calendar, without a time zone.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::ids::OutOfBounds;

/// A day as a person has typed it, such as `2026-12-01`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Day {
    year: u16,
    month: u8,
    day: u8,
}

impl Day {
    /// Reads `YYYY-MM-DD`. Refuses a day that the calendar does not have.
    pub fn new(text: &str) -> Result<Self, OutOfBounds> {
        Self::parse(text)
            .filter(|day| day.exists() && day.to_string() == text)
            .ok_or(OutOfBounds::new("day", "a date such as 2026-12-01"))
    }

    fn parse(text: &str) -> Option<Self> {
        let (year, rest) = text.split_once('-')?;
        let (month, day) = rest.split_once('-')?;
        Some(Self {
            year: year.parse().ok()?,
            month: month.parse().ok()?,
            day: day.parse().ok()?,
        })
    }

    fn exists(&self) -> bool {
        let is_leap_year = self.year.is_multiple_of(4)
            && (!self.year.is_multiple_of(100) || self.year.is_multiple_of(400));
        let days = match self.month {
            2 if is_leap_year => 29,
            2 => 28,
            4 | 6 | 9 | 11 => 30,
            1..=12 => 31,
            _ => 0,
        };
        (1970..=9999).contains(&self.year) && (1..=days).contains(&self.day)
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
    fn only_a_day_of_the_calendar_in_one_spelling_is_read() {
        for text in ["2026-12-01", "2028-02-29", "2000-02-29"] {
            assert_eq!(Day::new(text).map(|day| day.to_string()), Ok(text.into()));
        }
        for text in [
            "",
            "2026-2-1",
            "+2026-12-01",
            "2100-02-29",
            "2026-13-01",
            "2026-04-31",
        ] {
            assert!(Day::new(text).is_err(), "{text}");
        }
    }
}
