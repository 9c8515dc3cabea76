//! Reads the file in which the script of `charge run` states its outcome, or its look-up its answer.
//!
//! No error quotes the file, because the audit log keeps the error and the file can hold a secret.

use std::{
    fs::{self, File},
    io::{self, Read},
    path::Path,
    time::Duration,
};

use billing_client::{ChargeOutcome, Found, LookUpOutcome, PaymentFailure, PaymentStatus};
use billing_explain::typed::customer_id;
use billing_proto::{convert::timestamp, v1::RefundPurpose};
use billing_types::{Currency, WallTime, limits::FOUND_MAX};

/// A longer file states no outcome.
const OUTCOME_BYTES_MAX: u64 = 4_096;
/// A longer file is no answer. It holds the longest list that the cluster takes.
const ANSWER_BYTES_MAX: u64 = 1_024 * FOUND_MAX as u64;
const BYTE_ORDER_MARK: char = '\u{feff}';

/// Returns the outcome in the file. It is unknown unless the file has exactly one valid statement.
pub fn read(path: &Path) -> ChargeOutcome {
    let stated = read_lines(path, OUTCOME_BYTES_MAX).and_then(|lines| {
        let malformed = "the script's line in $BILLING_OUTCOME is not a valid outcome";
        parse_outcome(only_line(&lines)?).ok_or_else(|| malformed.to_owned())
    });
    stated.unwrap_or_else(ChargeOutcome::Unknown)
}

/// Returns the answer of a look-up, or why the file has neither one valid answer nor a valid list.
pub fn read_answer(path: &Path) -> Result<LookUpOutcome, String> {
    parse_answers(&read_lines(path, ANSWER_BYTES_MAX)?)
}

/// Lines that state a reference are a list. One invalid line spoils it, because it may stand for a
/// payment.
fn parse_answers(lines: &[String]) -> Result<LookUpOutcome, String> {
    let mut words = lines.iter().flat_map(|line| line.split_whitespace());
    if !words.any(|word| word.starts_with("reference=")) {
        let malformed = "its line in $BILLING_OUTCOME is not a valid answer";
        return parse_answer(only_line(lines)?).ok_or_else(|| malformed.to_owned());
    }
    if lines.len() > FOUND_MAX {
        return Err(format!("its list has more than {FOUND_MAX} lines"));
    }
    let all: Result<Vec<Found>, String> = (1..)
        .zip(lines)
        .map(|(number, line)| {
            parse_found(line).ok_or_else(|| {
                format!("entry {number} of its list in $BILLING_OUTCOME is not valid")
            })
        })
        .collect();
    all.map(LookUpOutcome::All)
}

/// Returns the lines that are not empty.
fn read_lines(path: &Path, bytes_max: u64) -> Result<Vec<String>, String> {
    let text = match read_text(path, bytes_max) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        Err(error) => return Err(format!("cannot read $BILLING_OUTCOME: {error}")),
    };
    Ok(text
        .trim_start_matches(BYTE_ORDER_MARK)
        .split(['\n', '\r'])
        .map(|line| line.trim().to_owned())
        .filter(|line| !line.is_empty())
        .collect())
}

fn read_text(path: &Path, bytes_max: u64) -> io::Result<String> {
    // Opening a named pipe would block.
    if !fs::metadata(path)?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    let mut file = File::open(path)?.take(bytes_max + 1);
    let mut text = String::new();
    file.read_to_string(&mut text)?;
    if file.limit() == 0 {
        let why = format!("it has more than {bytes_max} bytes");
        return Err(io::Error::other(why));
    }
    Ok(text)
}

/// Ignores repeats of the first line.
fn only_line(lines: &[String]) -> Result<&str, &'static str> {
    let first = lines
        .first()
        .ok_or("the script has written no outcome to $BILLING_OUTCOME")?;
    if lines.iter().any(|line| line != first) {
        return Err("the script has written different lines to $BILLING_OUTCOME");
    }
    Ok(first)
}

/// Removes the first word that begins with `option`, and returns its value. A second one stays, and
/// makes the line invalid.
fn take_option<'w>(words: &mut Vec<&'w str>, option: &str) -> Option<&'w str> {
    let at = words.iter().position(|word| word.starts_with(option))?;
    words.remove(at).strip_prefix(option)
}

/// Splits a line into its words and its currency. Only a payment that has not failed has one.
fn words_and_currency(line: &str) -> Option<(Vec<&str>, Option<Currency>)> {
    let mut words: Vec<&str> = line.split_whitespace().collect();
    let code = match words.first() {
        Some(&("charged" | "pending")) => take_option(&mut words, "currency="),
        _ => None,
    };
    Some((words, code.map(Currency::new).transpose().ok()?))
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
    let (words, currency) = words_and_currency(line)?;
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
        ["no_answer"] => Some(ChargeOutcome::no_answer("the script's request is over")),
        ["unknown"] => Some(ChargeOutcome::Unknown(
            "the script does not know the outcome".to_owned(),
        )),
        words => {
            let outcome = ChargeOutcome::from(parse_payment(words)?);
            Some(match currency {
                Some(currency) => outcome.currency(currency.as_str()),
                None => outcome,
            })
        }
    }
}

/// Reads a payment as a look-up writes it.
fn parse_found_payment(words: &[&str]) -> Option<PaymentStatus> {
    match words {
        // Only a look-up may use this word. From a script, `failed timeout` has always been an
        // unknown outcome, and as a decline it would permit a second charge.
        ["failed", rest @ ..] => parse_failure(rest),
        words => parse_payment(words),
    }
}

/// Reads `PAYMENT_ID ID amount_minor=N`.
fn parse_money_back<'w>(words: &[&'w str]) -> Option<(&'w str, &'w str, i64)> {
    let [payment_id, id, amount] = *words else {
        return None;
    };
    let amount_minor = parse_amount(amount.strip_prefix("amount_minor=")?)?;
    (is_name(payment_id) && is_name(id)).then_some((payment_id, id, amount_minor))
}

/// Reads the one status of the asked attempt.
fn parse_answer(line: &str) -> Option<LookUpOutcome> {
    let (words, currency) = words_and_currency(line)?;
    let answer = match words.as_slice() {
        ["no_payment"] => LookUpOutcome::NoPayment,
        ["returned", rest @ ..] => {
            let (payment_id, id, amount_minor) = parse_money_back(rest)?;
            LookUpOutcome::returned(payment_id, id, amount_minor)
        }
        ["refunded", rest @ ..] => {
            let (payment_id, id, amount_minor) = parse_money_back(rest)?;
            LookUpOutcome::refunded(payment_id, id, amount_minor)
        }
        words => parse_found_payment(words)?.into(),
    };
    Some(match currency {
        Some(currency) => answer.currency(currency.as_str()),
        None => answer,
    })
}

/// Reads a line of a list. An empty value says that the provider shows none.
fn parse_found(line: &str) -> Option<Found> {
    let (mut words, currency) = words_and_currency(line)?;
    let reference = Some(take_option(&mut words, "reference=")?).filter(|text| !text.is_empty());
    let mut stated = |option| take_option(&mut words, option).filter(|text| !text.is_empty());
    let at = stated("at_unix_ms=");
    let customer = stated("customer_id=");
    let purpose = stated("purpose=");
    let mut found = match words.as_slice() {
        ["returned", rest @ ..] => {
            let (payment_id, id, amount_minor) = parse_money_back(rest)?;
            Found::returned(payment_id, id, amount_minor, reference)
        }
        ["refunded", rest @ ..] => {
            let (payment_id, id, amount_minor) = parse_money_back(rest)?;
            Found::refunded(payment_id, id, amount_minor, reference)
        }
        ["reversed", payment_id, id] if is_name(payment_id) && is_name(id) => {
            Found::reversed(payment_id, id, reference)
        }
        words => match parse_found_payment(words)? {
            PaymentStatus::Charged { payment_id, .. } if payment_id.is_empty() => return None,
            status => Found::new(status, reference),
        },
    };
    if let Some(currency) = currency {
        found = found.currency(currency.as_str());
    }
    if let Some(unix_ms) = at {
        found = found.at(timestamp(WallTime(unix_ms.parse().ok()?)).try_into().ok()?);
    }
    // A customer that no invoice can have counts as not stated.
    if let Some(Ok(id)) = customer.map(customer_id) {
        found = found.customer_id(id.as_str());
    }
    match (words.first(), purpose) {
        (_, None) => Some(found),
        (Some(&"refunded"), Some("goodwill")) => Some(found.purpose(RefundPurpose::Goodwill)),
        (Some(&"refunded"), Some("overpayment")) => Some(found.purpose(RefundPurpose::Overpayment)),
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
        [name] if is_name(name) => Some((name, value)),
        _ => None,
    }
}

/// Whether the word is no option. An id in Base64 can end with `=`.
fn is_name(word: &str) -> bool {
    !word.trim_end_matches('=').contains('=')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(text: &str) -> Result<LookUpOutcome, String> {
        let lines: Vec<String> = text.lines().map(str::to_owned).collect();
        parse_answers(&lines)
    }

    #[test]
    fn lines_with_a_reference_are_a_list() {
        let list = "charged p1 currency=eur reference= customer_id=cus_42 amount_minor=4900
            pending p2 reference=R2 at_unix_ms=1800000000000
            failed p3 poor reference=R3 at_unix_ms= customer_id=
            returned p1 d1 amount_minor=100 reference=
            reversed p1 d1 reference=
            refunded p1 r1 amount_minor=200 purpose=goodwill reference=";
        let charged = PaymentStatus::Charged {
            payment_id: "p1".to_owned(),
            amount_minor: Some(4_900),
        };
        let at = timestamp(WallTime(1_800_000_000_000)).try_into().unwrap();
        let expected = vec![
            Found::new(charged, None)
                .currency("EUR")
                .customer_id("cus_42"),
            Found::new(PaymentStatus::pending("p2"), Some("R2")).at(at),
            Found::new(PaymentStatus::failed("p3", "poor"), Some("R3")),
            Found::returned("p1", "d1", 100, None),
            Found::reversed("p1", "d1", None),
            Found::refunded("p1", "r1", 200, None).purpose(RefundPurpose::Goodwill),
        ];
        assert_eq!(answer(list), Ok(expected.into()));
    }

    #[test]
    fn one_invalid_line_spoils_a_list() {
        for line in [
            "charged p2",
            "no_payment",
            "no_payment reference=",
            "charged reference=R2",
            "charged p2 reference=Order 12",
            "charged p2 reference=R2 reference=R3",
            "charged p2 reference=R2 currency=euro",
            "charged p2 reference=R2 at_unix_ms=today",
            "charged p2 reference=R2 purpose=goodwill",
            "declined reference=R2",
            "reversed p2 reference=R2",
        ] {
            let why = "entry 2 of its list in $BILLING_OUTCOME is not valid";
            let list = format!("failed p1 reference=R1\n{line}");
            assert_eq!(answer(&list), Err(why.to_owned()), "{line}");
        }
        assert!(answer(&"failed p1 reference=R1\n".repeat(FOUND_MAX)).is_ok());
        assert!(answer(&"failed p1 reference=R1\n".repeat(FOUND_MAX + 1)).is_err());
    }

    #[test]
    fn only_a_charged_or_pending_payment_has_a_currency() {
        let charged = ChargeOutcome::charged("p1").currency("USD");
        assert_eq!(parse_outcome("charged p1 currency=usd"), Some(charged));
        let pending = LookUpOutcome::pending("p1").currency("USD");
        assert_eq!(answer("pending p1 currency=USD"), Ok(pending));
        for line in [
            "charged p1 currency=",
            "charged p1 currency=EUR currency=USD",
            "declined currency=EUR",
            "no_answer currency=EUR",
        ] {
            assert_eq!(parse_outcome(line), None, "{line}");
        }
    }
}
