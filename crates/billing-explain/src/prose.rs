//! Reads from billingd's own sentences the facts that have no field, because an older worker has
//! stored only the words, or an audit record or a refusal has only those. No other file may take a
//! note, a reason or a refusal apart. These texts are released, so they do not change.

use billing_types::debt::ROW_CLOSED;
use billing_types::limits::{TTL_MS_MAX, TTL_MS_MIN};
use billing_types::{RetryInMs, StopReason};

use crate::text::{customer_name, money, span};

/// Begins the reason with which a worker cancels a row that may repeat a lost one. Workers before
/// 0.4 have stored only these words.
pub const REPEAT_REASON: &str = "it may repeat a paid invoice that the database has lost";
/// Begins the reason with which a worker holds an invoice after a restore.
pub const HOLD_REASON: &str = "a payment from before the restore is still running";

/// Begins the last part of a note. The code of the newest decline follows.
const DECLINED: &str = "declined: ";

/// The words for billingd's own machinery, in the singular.
const TECHNICAL_WORDS: [&str; 6] = [
    "attempt",
    "billingctl",
    "cluster",
    "lease",
    "revision",
    "worker",
];

/// The parts of refusals that name a gRPC method, each with what a person would type or has typed.
const METHOD_PHRASES: [(&str, &str); 9] = [
    (
        "call AllowCharges",
        "run `billingctl cluster allow-charges`",
    ),
    (" or StateDebts", ""),
    (
        "with StateDebts",
        "with `billingctl invoice submit --correct-attempted`",
    ),
    (
        "only Begin and Finish of OwnChargeService",
        "only charge_once and `billingctl charge run`",
    ),
    ("attempt of BeginCharge", "attempt of a worker"),
    (
        "one that Begin has returned",
        "one that `billingctl invoice explain` shows",
    ),
    (
        "as BeginCharge returned it",
        "as `billingctl invoice get` shows it",
    ),
    (
        "one that AcquireLease returned",
        "one that `billingctl lease acquire` printed",
    ),
    (
        "as AcquireLease returned it",
        "as `billingctl lease acquire` printed it",
    ),
];

/// Replaces the gRPC methods in the text of a refusal by commands.
pub(crate) fn with_commands(refusal: &str) -> String {
    let mut text = refusal.to_owned();
    for (method, command) in METHOD_PHRASES {
        text = text.replace(method, command);
    }
    text
}

/// Leaves out the gRPC method with which a node's demand for a role or a token begins. Any other
/// message stays as it is.
pub fn without_method(message: &str) -> String {
    let is_demand = |rest: &str| rest.starts_with("the role ") || rest.starts_with("a token");
    match message.split_once(" needs ") {
        Some((method, rest)) if method.starts_with(char::is_uppercase) && is_demand(rest) => {
            format!("this needs {rest}")
        }
        _ => message.to_owned(),
    }
}

/// Returns the payment that follows [`HOLD_REASON`]. The ledger has no other record of that payment.
pub fn held_payment(reason: &str) -> Option<&str> {
    let rest = reason.strip_prefix(HOLD_REASON)?.strip_prefix(": ")?;
    rest.split_once(". ").map(|(payment, _)| payment)
}

/// Whether a worker has postponed a row with this reason because it may replace another row.
pub fn is_about_copy(reason: &str) -> bool {
    reason.starts_with("it may replace ") || reason.starts_with("it looks like the paid row ")
}

/// Returns the note without its part that names the amount due.
pub(crate) fn without_amount_due(note: &str) -> String {
    let parts: Vec<_> = note
        .split("; ")
        .filter(|part| !part.starts_with("still due: "))
        .collect();
    parts.join("; ")
}

/// Whether the note has nothing but the code of a decline. A released CSV column leaves it out.
pub(crate) fn has_only_decline(note: &str) -> bool {
    note.starts_with(DECLINED)
}

/// Whether a reason without an `UnpaidCause` only repeats this decline. A worker names the code, and
/// the provider's message to the cardholder has the word "your".
pub(crate) fn repeats_decline(reason: &str, code: &str) -> bool {
    let mut words = reason.split(' ');
    words.any(|word| word.eq_ignore_ascii_case("your")) || reason.contains(&format!("({code}"))
}

/// Returns why a worker has cancelled or held an invoice. Workers before 0.4 store only the words.
pub fn stop_reason(reason: &str) -> Option<StopReason> {
    if reason == ROW_CLOSED {
        Some(StopReason::RowClosed)
    } else if reason.starts_with(REPEAT_REASON) {
        Some(StopReason::RowRepeated)
    } else if reason.starts_with(HOLD_REASON) {
        Some(StopReason::PaymentRunning)
    } else {
        None
    }
}

/// Replaces each percent-encoded customer id by the name. A worker's reason, such as
/// `customer Acme%20Ltd has no payment method`, is stored with the id.
pub fn with_customer_names(reason: &str) -> String {
    let words: Vec<_> = reason.split(' ').map(customer_name).collect();
    words.join(" ")
}

/// Replaces the seconds with which the detail of a decline ends by a span such as `1d 1h`.
pub(crate) fn with_span(detail: &str, retry_in: Option<RetryInMs>) -> String {
    let replaced = retry_in.and_then(|wait| {
        let text = detail.strip_suffix(&format!("{} s)", wait.get() / 1_000))?;
        Some(format!("{text}{})", span(wait.get())))
    });
    replaced.unwrap_or_else(|| detail.to_owned())
}

/// Rewords the bounds of an operator's action, which name fields of the API and minor units. None:
/// the ledger's own words are good enough.
pub(crate) fn about_action(field: &str, bound: &str, currency: &str) -> Option<String> {
    match field {
        "ttl_ms" => Some(match bound.strip_prefix("at most ") {
            Some(rest) => {
                let (max_ms, why) = rest.split_once(", ")?;
                format!(
                    "--ttl must be at most {}, {why}",
                    span(max_ms.parse().ok()?)
                )
            }
            None => format!(
                "--ttl must be from {} to {}",
                span(TTL_MS_MIN),
                span(TTL_MS_MAX)
            ),
        }),
        "confirmed" => bound.strip_prefix("true: ").map(str::to_owned),
        "version" => Some("the invoice has changed since it was read".to_owned()),
        "number" => {
            Some("the invoice has no such action, or it can no longer be undone".to_owned())
        }
        "amount_minor" if !currency.is_empty() => {
            let (limit, why) = bound.split_once(", ")?;
            let (at_most, minor) = match limit.strip_prefix("at most ") {
                Some(minor) => ("at most ", minor),
                None => ("", limit),
            };
            let limit = money(minor.parse().ok()?, currency);
            Some(format!("the amount must be {at_most}{limit}, {why}"))
        }
        _ => None,
    }
}

/// Whether a text names a command-line flag or a part of billingd's machinery. It only decides
/// whether a clerk sees a free text at once, or under "Technical details".
pub fn is_technical(text: &str) -> bool {
    let is_technical_word = |word: &str| {
        let singular = word.trim_suffix('s');
        TECHNICAL_WORDS.contains(&singular)
    };
    // A customer id such as `City%20Lease%20Ltd` is one word.
    let lower_case = text.to_lowercase();
    let mut words = lower_case
        .split_whitespace()
        .map(|word| word.trim_end_matches("'s"))
        .map(|word| word.trim_matches(|c: char| !c.is_alphabetic()));
    text.contains(" --") || text.contains("billing-worker") || words.any(is_technical_word)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_technical_text_has_a_flag_or_a_whole_word_of_the_machinery() {
        assert!(is_technical("Workers stopped"));
        assert!(is_technical(
            "it has failed, and --skip-search charges without it"
        ));
        assert!(!is_technical("please release it"));
        assert!(!is_technical("customer City%20Lease%20Ltd has no card"));
    }

    #[test]
    fn a_demand_for_a_role_or_a_token_names_no_method() {
        for (message, shown) in [
            (
                "Pause needs the role operator",
                "this needs the role operator",
            ),
            ("Begin needs a token. Run it", "this needs a token. Run it"),
            ("--live needs a token", "--live needs a token"),
            ("Node 2 needs a restart", "Node 2 needs a restart"),
        ] {
            assert_eq!(without_method(message), shown);
        }
    }
}
