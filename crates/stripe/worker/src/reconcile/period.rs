//! Turns `--since` and `--until` into a range of time.

use std::str::FromStr;

use anyhow::{Context, ensure};
use billing_explain::text::date;
use billing_explain::typed::TimeArg;
use jiff::{Timestamp, ZonedDateTime};
use serde::{Deserialize, Serialize};

/// Whole seconds after 1970. Includes `since` and excludes `until`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Period {
    pub since: Timestamp,
    pub until: Timestamp,
}

impl Period {
    /// Parses the values of `--since` and `--until`. Reads days and months in the time zone of
    /// `now`. The period ends with the current second at the latest. Fails if the period is empty
    /// or in the future.
    pub fn parse(since: &str, until: Option<&str>, now: &ZonedDateTime) -> anyhow::Result<Period> {
        let start = TimeArg::from_str(since).and_then(|since| since.start(now));
        let since = start.context("--since")?;
        let mut end = now.timestamp().as_second() + 1;
        ensure!(
            since.as_second() < end,
            "--since {} is in the future",
            date(&since.to_string())
        );
        if let Some(until) = until.filter(|until| *until != "now") {
            let until = TimeArg::from_str(until).and_then(|until| until.end(now));
            end = end.min(until.context("--until")?.as_second());
        }
        let start = since.as_second().max(0);
        ensure!(start < end, "--until must be later than --since");
        Ok(Period {
            since: Timestamp::from_second(start)?,
            until: Timestamp::from_second(end)?,
        })
    }

    /// Returns the period as a range of Unix seconds.
    pub fn seconds(&self) -> std::ops::Range<u64> {
        self.since.as_second().unsigned_abs()..self.until.as_second().unsigned_abs()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// At 00:30 on 1 November in Berlin, where the clocks went back on 25 October.
    fn period(since: &str, until: Option<&str>) -> anyhow::Result<String> {
        let berlin = jiff::tz::TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3")?;
        let now = "2026-10-31T23:30:00.5Z"
            .parse::<Timestamp>()?
            .to_zoned_datetime(berlin);
        let Period { since, until } = Period::parse(since, until, &now)?;
        Ok(format!("{since} {until}").replace("2026-", ""))
    }

    #[test]
    fn days_and_months_are_local_and_until_includes_them() -> anyhow::Result<()> {
        for (text, expected) in [
            ("today", "10-31T23:00:00Z 10-31T23:30:01Z"),
            ("yesterday", "10-30T23:00:00Z 10-31T23:00:00Z"),
            ("2026-10-25", "10-24T22:00:00Z 10-25T23:00:00Z"),
            ("2026-10", "09-30T22:00:00Z 10-31T23:00:00Z"),
            ("last-month", "09-30T22:00:00Z 10-31T23:00:00Z"),
        ] {
            assert_eq!(period(text, Some(text))?, expected, "{text}");
        }
        assert_eq!(period("today", Some("now"))?, period("today", None)?);
        let times = period("2026-10-01 08:00", Some("2026-10-01T08:00-04:00"))?;
        assert_eq!(times, "10-01T06:00:00Z 10-01T12:00:00Z");
        Ok(())
    }

    #[test]
    fn unclear_and_empty_periods_are_refused() {
        for since in [
            "",
            "01/02/2026",
            "2026-02-30",
            "2026-11-02",
            "2026-10-25T02:30",
        ] {
            assert!(period(since, None).is_err(), "{since}");
        }
        assert!(period("today", Some("yesterday")).is_err());
    }
}
