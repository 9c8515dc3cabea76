//! Refusals of the cluster as text for people.

use billing_proto::convert::timestamp;
use billing_types::{Rejection, WallTime};

use crate::prose::{about_action, with_commands};
use crate::text::{customer_name, moment, money, span, time};

/// The currencies of the two amounts that a refusal compares. The refusal itself names none. Empty:
/// not known, so the amount is shown in minor units.
#[derive(Clone, Copy, Debug, Default)]
pub struct Currencies<'a> {
    /// The currency of the invoice in the ledger.
    pub recorded: &'a str,
    /// The currency in the refused request.
    pub presented: &'a str,
}

/// Returns the reason of a refusal, with names, dates and durations such as `2h 5m` instead of ids
/// and milliseconds.
pub fn in_words(rejection: &Rejection) -> String {
    in_words_with(rejection, Currencies::default())
}

/// As [`in_words`], for a caller that knows the currencies.
pub fn in_words_with(rejection: &Rejection, currencies: Currencies<'_>) -> String {
    match rejection {
        Rejection::SubmittedOtherwise {
            invoice,
            field,
            recorded,
            presented,
        } => {
            let (label, recorded) = labelled(field, recorded, currencies.recorded);
            let (_, presented) = labelled(field, presented, currencies.presented);
            format!(
                "invoice {invoice} was submitted with {label} {recorded}, not {presented}; only \
                 its owner can correct it, under the same id"
            )
        }
        Rejection::HeldByOther {
            invoice,
            holder,
            expires_in_ms,
        } => {
            format!(
                "invoice {invoice} is held by {holder} for another {}",
                span(*expires_in_ms)
            )
        }
        Rejection::GrantsNotYet { in_ms } => {
            format!(
                "no lease is granted for another {} after a bootstrap or restore",
                span(*in_ms)
            )
        }
        Rejection::NotDue { invoice, due_in_ms } => {
            format!(
                "invoice {invoice} is not due for another {}",
                span(*due_in_ms)
            )
        }
        Rejection::Closing {
            invoice,
            number,
            look_up_in_ms,
        } => {
            format!(
                "attempt {number} of invoice {invoice} is closing: a look-up counts in {}",
                span(*look_up_in_ms)
            )
        }
        Rejection::TooEarly { invoice, in_ms } => {
            format!(
                "the provider may still complete a request for invoice {invoice} for another {}",
                span(*in_ms)
            )
        }
        Rejection::ClocksDisagree { apart_ms } => format!(
            "the wall clocks of the nodes are {} apart, and no node can tell which is right",
            span(*apart_ms)
        ),
        Rejection::InvalidArgument { field, bound } => {
            about_action(field, bound, currencies.recorded)
                .unwrap_or_else(|| with_commands(&rejection.to_string()))
        }
        Rejection::ChargesNotAllowed => with_commands(&rejection.to_string()),
        other => other.to_string(),
    }
}

/// Returns the name of an invoice's field and its value, both for people.
fn labelled<'a>(field: &'a str, value: &str, currency: &str) -> (&'a str, String) {
    match (field, value.parse::<u64>()) {
        ("amount_minor", Ok(minor)) => ("the amount", money(minor.into(), currency)),
        ("due_at", Ok(unix_ms)) => {
            let due = time(&timestamp(WallTime(unix_ms)));
            ("the due date", moment(&due))
        }
        // A node sends RFC 3339 in place of the ledger's milliseconds.
        ("due_at", Err(_)) => ("the due date", moment(value)),
        ("customer_id", _) => ("the customer", customer_name(value)),
        _ => (field, value.to_owned()),
    }
}
