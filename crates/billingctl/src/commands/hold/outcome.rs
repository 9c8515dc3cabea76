//! Reads the file in which the script of `charge run` states its outcome.
//!
//! No error quotes the file, because the audit log keeps the error and the file can hold a secret.

use std::{
    fs::{self, File},
    io::{self, Read},
    path::Path,
    time::Duration,
};

use billing_client::ChargeOutcome;

/// A longer file states no outcome.
const FILE_BYTES_MAX: u64 = 4_096;
const BYTE_ORDER_MARK: char = '\u{feff}';
const MALFORMED: &str = "the script's line in $BILLING_OUTCOME is not a valid outcome";

/// Returns the outcome in the file. It is unknown unless the file has exactly one valid statement.
pub fn read(path: &Path) -> ChargeOutcome {
    let stated = match read_text(path) {
        Ok(text) => parse(&text),
        Err(error) if error.kind() == io::ErrorKind::NotFound => parse(""),
        Err(error) => {
            return ChargeOutcome::Unknown(format!("cannot read $BILLING_OUTCOME: {error}"));
        }
    };
    stated.unwrap_or_else(|why| ChargeOutcome::Unknown(why.to_owned()))
}

fn read_text(path: &Path) -> io::Result<String> {
    // Opening a named pipe would block.
    if !fs::metadata(path)?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    let mut file = File::open(path)?.take(FILE_BYTES_MAX + 1);
    let mut text = String::new();
    file.read_to_string(&mut text)?;
    if file.limit() == 0 {
        let why = format!("it has more than {FILE_BYTES_MAX} bytes");
        return Err(io::Error::other(why));
    }
    Ok(text)
}

/// Ignores empty lines, and repeats of the first line.
fn parse(text: &str) -> Result<ChargeOutcome, &'static str> {
    let mut lines = text
        .trim_start_matches(BYTE_ORDER_MARK)
        .split(['\n', '\r'])
        .map(str::trim)
        .filter(|line| !line.is_empty());
    let first = lines
        .next()
        .ok_or("the script has written no outcome to $BILLING_OUTCOME")?;
    if lines.any(|line| line != first) {
        return Err("the script has written different lines to $BILLING_OUTCOME");
    }
    parse_line(first).ok_or(MALFORMED)
}

fn parse_line(line: &str) -> Option<ChargeOutcome> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let (kind, rest) = words.split_first()?;
    match *kind {
        "charged" => {
            let (payment_id, amount) = name_and_option(rest, "amount_minor=")?;
            let amount_minor = match amount {
                Some(text) => Some(text.parse::<i64>().ok().filter(|minor| *minor > 0)?),
                None => None,
            };
            Some(ChargeOutcome::Charged {
                payment_id: payment_id.to_owned(),
                amount_minor,
            })
        }
        "declined" => {
            let (code, retry) = name_and_option(rest, "retry=")?;
            let code = code.to_owned();
            let retry_in: Option<Duration> = match retry {
                Some("never") => return Some(ChargeOutcome::DeclinedForGood { code }),
                Some(span) => Some(humantime::parse_duration(span).ok()?),
                None => None,
            };
            Some(ChargeOutcome::Declined { code, retry_in })
        }
        "not_sent" if rest.is_empty() => {
            Some(ChargeOutcome::not_sent("the script has sent no request"))
        }
        "unknown" if rest.is_empty() => Some(ChargeOutcome::Unknown(
            "the script does not know the outcome".to_owned(),
        )),
        _ => None,
    }
}

/// Splits `[NAME] [OPTION=VALUE]` into the name, which may be empty, and the value. Returns `None`
/// for any other words, so that a misspelt option does not count as a name.
fn name_and_option<'w>(words: &[&'w str], option: &str) -> Option<(&'w str, Option<&'w str>)> {
    let value = words.last().and_then(|&last| last.strip_prefix(option));
    let names = if value.is_some() {
        words.split_last()?.1
    } else {
        words
    };
    match *names {
        [] => Some(("", value)),
        // An id in Base64 can end with `=`.
        [name] if !name.trim_end_matches('=').contains('=') => Some((name, value)),
        _ => None,
    }
}
