//! Refusals of the cluster as text for people.

use billing_core::Rejection;

use crate::text::span;

/// Returns the reason of a refusal, with durations such as `2h 5m` instead of milliseconds.
pub fn in_words(rejection: &Rejection) -> String {
    match rejection {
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
        other => other.to_string(),
    }
}
