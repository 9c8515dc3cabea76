//! Single values as text for people: every amount, customer name and date that a program shows
//! comes from here. Crates below this one format amounts with [`Money`]. Money is never rounded.

pub use billing_types::money::grouped;
use billing_types::{Currency, Money};

pub use crate::typed::{NameSearch, TimeArg, customer_id, customer_name, folded, zone_name};

/// `1,250.00 EUR`. The amount stays in minor units, and says so, if `currency` is empty or only a
/// newer server knows it.
pub fn money(minor: u128, currency: &str) -> String {
    match Currency::new(currency) {
        Ok(currency) => Money::from_sum(minor, currency).to_string(),
        Err(_) if currency.is_empty() => format!("{minor} minor units"),
        Err(_) => format!("{minor} {currency} (minor units)"),
    }
}

/// Formats minor units as `1250.00`, without a sign, for a spreadsheet or a command line. See
/// [`money`] about unknown currencies.
pub fn decimal(minor: i64, currency: &str) -> String {
    let text = money(minor.unsigned_abs().into(), currency);
    match text.strip_suffix(&format!(" {currency}")) {
        Some(number) => number.replace(',', ""),
        None => text,
    }
}

/// Milliseconds as `850ms`, `12s`, `1m 30s`, `2h 5m`, `3d 4h`. Rounded down, to two units at most.
pub fn span(ms: u64) -> String {
    const SECOND: u64 = 1_000;
    const MINUTE: u64 = 60 * SECOND;
    const HOUR: u64 = 60 * MINUTE;
    const DAY: u64 = 24 * HOUR;
    let (unit, name, below, below_name) = match ms {
        0..SECOND => return format!("{ms}ms"),
        SECOND..MINUTE => return format!("{}s", ms / SECOND),
        MINUTE..HOUR => (MINUTE, "m", SECOND, "s"),
        HOUR..DAY => (HOUR, "h", MINUTE, "m"),
        DAY.. => (DAY, "d", HOUR, "h"),
    };
    match ms % unit / below {
        0 => format!("{}{name}", ms / unit),
        rest => format!("{}{name} {rest}{below_name}", ms / unit),
    }
}

/// RFC 3339 in UTC. A time beyond the calendar is shown as its seconds since 1970.
pub fn time(stamp: &prost_types::Timestamp) -> String {
    match jiff::Timestamp::new(stamp.seconds, stamp.nanos) {
        Ok(time) => time.to_string(),
        Err(_) => format!("unix {}s", stamp.seconds),
    }
}

/// An RFC 3339 time as `2026-12-01` when it is midnight UTC, which is how a due date may be written
/// in a file, and as `2026-12-01 09:00 UTC` otherwise. Any other text stays as it is.
pub fn date(rfc3339: &str) -> String {
    let Ok(time) = rfc3339.parse::<jiff::Timestamp>() else {
        return rfc3339.to_owned();
    };
    let midnight = time.as_millisecond().rem_euclid(86_400_000) == 0;
    let format = if midnight { "%F" } else { "%F %H:%M UTC" };
    time.strftime(format).to_string()
}

/// Formats an RFC 3339 time to the second, also at midnight: `2026-12-01 00:00:00 UTC`. Any other
/// text stays as it is.
pub fn moment(rfc3339: &str) -> String {
    match rfc3339.parse::<jiff::Timestamp>() {
        Ok(time) => time.strftime("%F %T UTC").to_string(),
        Err(_) => rfc3339.to_owned(),
    }
}

/// The month of a day, for URLs and file names: `2026-12`.
pub fn year_month(day: jiff::civil::Date) -> String {
    day.strftime("%Y-%m").to_string()
}

/// The month of a day, for people: `December 2026`.
pub fn month_name(day: jiff::civil::Date) -> String {
    day.strftime("%B %Y").to_string()
}

/// The local time: `2026-12-01 10:00 CET`. Empty when the time is beyond the calendar.
pub fn local(unix_ms: u64, zone: &jiff::tz::TimeZone) -> String {
    let ms = i64::try_from(unix_ms).unwrap_or(i64::MAX);
    match jiff::Timestamp::from_millisecond(ms) {
        Ok(time) => {
            let time = time.to_zoned_datetime(zone.clone());
            time.strftime("%F %H:%M %Z").to_string()
        }
        Err(_) => String::new(),
    }
}

/// As [`local`], for a time from the cluster.
pub fn local_stamp(at: &prost_types::Timestamp, zone: &jiff::tz::TimeZone) -> String {
    local(at.seconds.unsigned_abs().saturating_mul(1_000), zone)
}

/// Quotes another person's text for a sentence. Escapes its own quotes, so that no part of it can
/// read as billingd's words.
pub(crate) fn in_quotes(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', r"\\").replace('"', "\\\""))
}

/// Quotes a text for a shell, so that an operator can copy the command that contains it.
pub fn quoted(text: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_.:/@+,=".contains(c);
    if !text.is_empty() && text.chars().all(plain) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// Like [`quoted`], for the id that a `billingctl` command is about. An id such as `-7` or `--unpaid`
/// would be read as a flag, so it gets `--id=`.
pub fn id_argument(id: &str) -> String {
    if id.starts_with('-') {
        return flag("--id", id);
    }
    quoted(id)
}

/// Returns a flag with its quoted value. A value that looks like a flag follows `=`.
pub fn flag(name: &str, value: &str) -> String {
    let separator = if value.starts_with('-') { '=' } else { ' ' };
    format!("{name}{separator}{}", quoted(value))
}

/// Cuts a text after `chars_max` characters, and adds `...` if it was longer.
pub fn short(text: &str, chars_max: usize) -> String {
    match text.char_indices().nth(chars_max) {
        Some((end, _)) => format!("{}...", text[..end].trim_end()),
        None => text.to_owned(),
    }
}

/// `1 node`, `3 nodes`
pub fn counted(count: u64, noun: &str) -> String {
    let plural = if count == 1 { "" } else { "s" };
    format!("{count} {noun}{plural}")
}

/// `1 line was`, `3 lines were`
pub fn counted_was(count: u64, noun: &str) -> String {
    let verb = if count == 1 { "was" } else { "were" };
    format!("{} {verb}", counted(count, noun))
}

/// Microseconds as `4.2ms`. Rounded down.
pub fn tenths_of_ms(us: u64) -> String {
    format!("{}.{}ms", us / 1_000, us % 1_000 / 100)
}

/// `3.3 MiB`. Rounded down, to a tenth.
pub fn bytes(count: u64) -> String {
    const UNITS: [&str; 5] = ["B", "KiB", "MiB", "GiB", "TiB"];
    let power = (count.max(1).ilog(1_024) as usize).min(UNITS.len() - 1);
    let unit = 1_u64 << (10 * power);
    let name = UNITS[power];
    match power {
        0 => format!("{count} B"),
        _ => format!("{}.{} {name}", count / unit, count % unit * 10 / unit),
    }
}

/// Escapes control and text-direction characters in a text that came from elsewhere, such as a
/// holder's name or a provider's message: they could move the cursor and forge a line on the
/// terminal.
pub fn clean(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for c in text.chars() {
        if c.is_control() || is_reordering(c) {
            shown.extend(c.escape_unicode());
        } else {
            shown.push(c);
        }
    }
    shown
}

/// Characters that reverse the direction of the text around them: an id would look like another
/// one.
fn is_reordering(c: char) -> bool {
    matches!(c, '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_span_has_two_units_at_most() {
        for (ms, text) in [
            (0, "0ms"),
            (999, "999ms"),
            (12_999, "12s"),
            (60_000, "1m"),
            (90_000, "1m 30s"),
            (3_600_000, "1h"),
            (7_500_000, "2h 5m"),
            (273_600_000, "3d 4h"),
        ] {
            assert_eq!(span(ms), text);
        }
    }

    #[test]
    fn bytes_have_one_digit_after_the_point() {
        let shown = [0, 1_023, 1_024, 3_500_000, 7 << 30, u64::MAX].map(bytes);
        assert_eq!(
            shown,
            [
                "0 B",
                "1023 B",
                "1.0 KiB",
                "3.3 MiB",
                "7.0 GiB",
                "16777215.9 TiB"
            ]
        );
    }

    #[test]
    fn a_midnight_is_shown_as_a_date() {
        assert_eq!(date("2026-12-01T00:00:00Z"), "2026-12-01");
        assert_eq!(date("2026-12-01T09:00:07.5Z"), "2026-12-01 09:00 UTC");
        assert_eq!(moment("2026-12-01T09:00:07.5Z"), "2026-12-01 09:00:07 UTC");
        assert_eq!(date("unix 99999999999999s"), "unix 99999999999999s");
        let berlin = jiff::tz::TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").expect("a rule");
        assert_eq!(local(1_796_083_200_000, &berlin), "2026-12-01 01:00 CET");
        assert_eq!(local(u64::MAX, &berlin), "");
    }

    #[test]
    fn a_quoted_text_is_one_word_to_a_shell() {
        assert_eq!(quoted("inv-7"), "inv-7");
        assert_eq!(quoted("bank transfer 4711"), "'bank transfer 4711'");
        assert_eq!(quoted("it's;$(reboot)"), r"'it'\''s;$(reboot)'");
        assert_eq!(quoted(""), "''");
    }

    #[test]
    fn a_name_cannot_forge_a_line_or_move_the_cursor() {
        assert_eq!(
            clean("ana\n\u{1b}[2J\u{202e}ben ü"),
            "ana\\u{a}\\u{1b}[2J\\u{202e}ben ü"
        );
    }
}
