//! Reads the file in which the script of `charge run` states its outcome, or its look-up its answer.
//!
//! No error quotes the file, because the audit log keeps the error and the file can hold a secret.

use std::{
    fs::{self, File},
    io::{self, Read},
    path::Path,
    time::Duration,
};

use billing_client::{ChargeOutcome, LookUpOutcome, PaymentFailure, PaymentStatus};

/// A longer file states no outcome.
const FILE_BYTES_MAX: u64 = 4_096;
const BYTE_ORDER_MARK: char = '\u{feff}';

/// Returns the outcome in the file. It is unknown unless the file has exactly one valid statement.
pub fn read(path: &Path) -> ChargeOutcome {
    let stated = read_line(path).and_then(|line| {
        let malformed = "the script's line in $BILLING_OUTCOME is not a valid outcome";
        parse_outcome(&line).ok_or_else(|| malformed.to_owned())
    });
    stated.unwrap_or_else(ChargeOutcome::Unknown)
}

/// Returns the answer of a look-up, or why the file has not exactly one valid answer.
pub fn read_answer(path: &Path) -> Result<LookUpOutcome, String> {
    let malformed = "its line in $BILLING_OUTCOME is not a valid answer";
    parse_answer(&read_line(path)?).ok_or_else(|| malformed.to_owned())
}

fn read_line(path: &Path) -> Result<String, String> {
    let text = match read_text(path) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        Err(error) => return Err(format!("cannot read $BILLING_OUTCOME: {error}")),
    };
    Ok(only_line(&text)?.to_owned())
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
fn only_line(text: &str) -> Result<&str, &'static str> {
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
    Ok(first)
}

/// Reads the lines that the script and the look-up have in common.
fn parse_payment(words: &[&str]) -> Option<PaymentStatus> {
    match words {
        ["charged", rest @ ..] => {
            let (payment_id, amount) = name_and_option(rest, "amount_minor=")?;
            let amount_minor = match amount {
                Some(text) => Some(parse_amount(text)?),
                None => None,
            };
            Some(PaymentStatus::Charged {
                payment_id: payment_id.to_owned(),
                amount_minor,
            })
        }
        ["pending", rest @ ..] => {
            let (payment_id, span) = name_and_option(rest, "expected_in=")?;
            let expected_in = span.map(humantime::parse_duration).transpose().ok()?;
            (!payment_id.is_empty()).then(|| PaymentStatus::Pending {
                payment_id: payment_id.to_owned(),
                expected_in,
            })
        }
        ["payment_failed", rest @ ..] => parse_failure(rest),
        _ => None,
    }
}

/// Reads `PAYMENT_ID [CODE] [retry=WAIT]`. Without an id, the author may mean that the command
/// itself has failed.
fn parse_failure(words: &[&str]) -> Option<PaymentStatus> {
    let (payment_id, rest) = words.split_first().filter(|(id, _)| is_name(id))?;
    let (code, retry) = name_and_option(rest, "retry=")?;
    let failure = PaymentFailure::new(code);
    Some(PaymentStatus::Failed {
        payment_id: (*payment_id).to_owned(),
        failure: match retry {
            Some("never") => failure.never(),
            Some(span) => failure.retry_in(humantime::parse_duration(span).ok()?),
            None => failure,
        },
    })
}

fn parse_amount(text: &str) -> Option<i64> {
    text.parse().ok().filter(|minor| *minor > 0)
}

fn parse_outcome(line: &str) -> Option<ChargeOutcome> {
    let words: Vec<&str> = line.split_whitespace().collect();
    match words.as_slice() {
        ["declined", rest @ ..] => {
            let (code, retry) = name_and_option(rest, "retry=")?;
            let code = code.to_owned();
            let retry_in: Option<Duration> = match retry {
                Some("never") => return Some(ChargeOutcome::DeclinedForGood { code }),
                Some(span) => Some(humantime::parse_duration(span).ok()?),
                None => None,
            };
            Some(ChargeOutcome::Declined { code, retry_in })
        }
        ["not_sent"] => Some(ChargeOutcome::not_sent("the script has sent no request")),
        ["unknown"] => Some(ChargeOutcome::Unknown(
            "the script does not know the outcome".to_owned(),
        )),
        words => parse_payment(words).map(Into::into),
    }
}

fn parse_answer(line: &str) -> Option<LookUpOutcome> {
    let words: Vec<&str> = line.split_whitespace().collect();
    match words.as_slice() {
        ["no_payment"] => Some(LookUpOutcome::NoPayment),
        // Only a look-up may use this word. From a script, `failed timeout` has always been an
        // unknown outcome, and as a decline it would permit a second charge.
        ["failed", rest @ ..] => parse_failure(rest).map(Into::into),
        [kind @ ("returned" | "refunded"), payment_id, id, amount]
            if is_name(payment_id) && is_name(id) =>
        {
            let amount_minor = parse_amount(amount.strip_prefix("amount_minor=")?)?;
            if *kind == "returned" {
                Some(LookUpOutcome::returned(payment_id, id, amount_minor))
            } else {
                Some(LookUpOutcome::refunded(payment_id, id, amount_minor))
            }
        }
        words => parse_payment(words).map(Into::into),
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
        [name] if is_name(name) => Some((name, value)),
        _ => None,
    }
}

/// Whether the word is no option. An id in Base64 can end with `=`.
fn is_name(word: &str) -> bool {
    !word.trim_end_matches('=').contains('=')
}
