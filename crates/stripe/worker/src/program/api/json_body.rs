//! Parses the JSON body of a request. A refusal names the wrong field, and states its rule.

use serde::de::{DeserializeOwned, IgnoredAny};
use serde_path_to_error::Segment;

use super::problem::{DAY, MINOR_UNITS, Problem};

/// Names that callers try, each with the field that they mean.
const MISTAKEN_NAMES: [(&str, &str); 2] = [("customer_id", "customer"), ("amount", "amount_minor")];

/// Parses a body that must be one JSON object. Fails with `invalid_request`.
pub fn parse_json<T: DeserializeOwned>(body: &[u8]) -> Result<T, Problem> {
    // serde would also read a struct from a list.
    if !body.trim_ascii_start().starts_with(b"{") {
        return Err(Problem::invalid("the body must be a JSON object"));
    }
    // Apart from the fields, because serde_json also calls some wrong values a syntax error.
    serde_json::from_slice::<IgnoredAny>(body)
        .map_err(|error| Problem::invalid(format!("the body is not valid JSON: {error}")))?;
    let mut reader = serde_json::Deserializer::from_slice(body);
    serde_path_to_error::deserialize(&mut reader).map_err(|error| {
        let (field, why) = describe(&error);
        Problem::invalid(why).with_param(Some(field))
    })
}

/// Returns the wrong field, and a sentence about it.
fn describe(error: &serde_path_to_error::Error<serde_json::Error>) -> (String, String) {
    // serde has no kinds of errors, so only its message tells them apart.
    let message = error.inner().to_string();
    let message = message
        .rsplit_once(" at line ")
        .map_or(&*message, |(text, _)| text);
    let named_after = |prefix: &str| message.strip_prefix(prefix)?.strip_suffix('`');
    if let Some(field) = named_after("missing field `") {
        let why = match expectation(field) {
            Some(expected) => format!("{field} is missing, and must be {expected}"),
            None => format!("{field} is missing"),
        };
        return (field.to_owned(), why);
    }
    if let Some(field) = named_after("duplicate field `") {
        return (field.to_owned(), format!("{field} is given twice"));
    }
    let field = error.path().to_string();
    let segments: Vec<_> = error.path().iter().collect();
    let expected = match segments[..] {
        [Segment::Map { key }, _] if key == "metadata" => Some("a string"),
        _ => expectation(&field),
    };
    let why = if message.starts_with("unknown field `") {
        unknown_field(&field, message)
    } else if let Some(expected) = expected {
        format!("{field} must be {expected}")
    } else {
        format!("{field} is invalid: {message}")
    };
    (field, why)
}

/// Refuses a field that the body does not have. serde's `message` ends with the known fields.
fn unknown_field(field: &str, message: &str) -> String {
    let known = message
        .rsplit_once(", expected one of ")
        .map_or("", |(_, known)| known);
    let meant = MISTAKEN_NAMES
        .into_iter()
        .find(|(mistaken, meant)| *mistaken == field && known.contains(&format!("`{meant}`")))
        .and_then(|(_, meant)| Some((meant, expectation(meant)?)));
    match meant {
        Some((meant, expected)) => {
            format!("{field} is not a field of this call: send {meant}, which must be {expected}")
        }
        None => format!("{field} is not a field of this call, which takes {known}"),
    }
}

/// Returns what a field of a request must be. A name means the same in all bodies.
fn expectation(field: &str) -> Option<&'static str> {
    Some(match field {
        "amount_minor" => MINOR_UNITS,
        "currency" => r#"a string with an ISO 4217 code, such as "EUR""#,
        "customer" => r#"a string with Stripe's id of the customer, such as "cus_42""#,
        "payment_method" => r#"a string with Stripe's id of a payment method, such as "pm_1""#,
        "mandate" => r#"a string with Stripe's id of a mandate, such as "mandate_1""#,
        "description" | "receipt_email" | "statement_descriptor_suffix" => "a string",
        "metadata" => r#"an object whose values are strings, such as {"order": "7"}"#,
        "retries" => r#""schedule" or "caller""#,
        "kind" => r#""transfer" or "credit_note""#,
        "date" => DAY,
        "even_if_paid" => "true or false",
        "after_attempt" => "a whole number: the invoice's newest attempt, such as 1",
        "replaces_revision" => "a whole number: the invoice's present revision, such as 1",
        _ => return None,
    })
}
