//! Leases and charge attempts as JSON, and as labelled values for people.

use billing_proto::v1;

use crate::{
    json::{Json, enum_name, hex, object},
    text::span,
};

impl From<v1::Lease> for Json {
    fn from(lease: v1::Lease) -> Json {
        object! {
            v1::Lease {
                invoice_id, token: token.to_string(), holder, session_id: hex(&session_id),
                expires_in_ms,
            } = lease
        }
    }
}

/// The invoice, the token, the holder and the time left.
pub fn lease_lines(lease: &v1::Lease) -> Vec<(&'static str, String)> {
    vec![
        ("invoice", lease.invoice_id.clone()),
        ("token", lease.token.to_string()),
        ("holder", lease.holder.clone()),
        ("expires in", span(lease.expires_in_ms)),
    ]
}

impl From<v1::ChargeTerms> for Json {
    fn from(terms: v1::ChargeTerms) -> Json {
        object! {
            v1::ChargeTerms {
                provider, account, live, fingerprint: hex(&fingerprint), valid_for_ms,
                in_flight_max_ms, can_look_up, sticky,
            } = terms
        }
    }
}

impl From<v1::ChargeAttempt> for Json {
    fn from(attempt: v1::ChargeAttempt) -> Json {
        let state = attempt_state(&attempt);
        let v1::ChargeAttempt {
            number,
            idempotency_key,
            token,
            send_within_ms,
            provider_object,
            taken_over,
            state: _, // Shown together with `withdrawn`.
            terms,
            look_up_in_ms,
            withdrawn: _,
        } = attempt;
        object! {
            number, idempotency_key, token: token.to_string(), send_within_ms, provider_object,
            taken_over, state, look_up_in_ms,
        }
        .and("terms", terms)
    }
}

/// Returns the name of the attempt's state, such as `OPEN`. A withdrawn attempt is `WITHDRAWN`,
/// regardless of its state.
pub fn attempt_state(attempt: &v1::ChargeAttempt) -> String {
    if attempt.withdrawn {
        return "WITHDRAWN".to_owned();
    }
    enum_name(
        attempt.state,
        v1::AttemptState::as_str_name,
        "ATTEMPT_STATE_",
    )
}

/// Returns the labelled values of an attempt: its number and state, its idempotency key, its
/// account, and its object at the provider.
pub fn attempt_lines(attempt: &v1::ChargeAttempt) -> Vec<(&'static str, String)> {
    let taken_over = if attempt.taken_over {
        ", taken over"
    } else {
        ""
    };
    let state = attempt_state(attempt);
    vec![
        ("attempt", format!("{} {state}{taken_over}", attempt.number)),
        ("key", attempt.idempotency_key.clone()),
        (
            "provider",
            attempt.terms.as_ref().map(account).unwrap_or_default(),
        ),
        ("object", attempt.provider_object.clone()),
    ]
}

/// Formats the provider, the account and the mode: `stripe acct_1 LIVE`.
pub fn account(terms: &v1::ChargeTerms) -> String {
    if is_own_charge(terms) {
        return "the application's own".to_owned();
    }
    format!("{} {} {}", terms.provider, terms.account, mode(terms))
}

/// Returns `LIVE` or `test`. Real money is in upper case, so that it stands out. Empty for an
/// application's own charge, whose mode the ledger does not know.
pub fn mode(terms: &v1::ChargeTerms) -> &'static str {
    if is_own_charge(terms) {
        ""
    } else if terms.live {
        "LIVE"
    } else {
        "test"
    }
}

fn is_own_charge(terms: &v1::ChargeTerms) -> bool {
    terms.provider == "manual" && terms.account == "application"
}
