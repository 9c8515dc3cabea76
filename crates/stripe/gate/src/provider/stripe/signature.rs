//! Verifies the `Stripe-Signature` header of a webhook. Reads no clock and does not parse the body.

use std::fmt;

use ring::hmac;

use crate::webhooks::{BadSignature, WebhookSecrets};

pub(super) const HEADER: &str = "Stripe-Signature";
/// How far a signature's time may be from ours, as in Stripe's libraries. Stripe signs each
/// delivery again, so late events pass.
const TOLERANCE_S: u64 = 300;
/// Signatures in one header. Stripe sends one for each active secret; checking one hashes the body.
const SIGNATURES_MAX: usize = 8;
const SECRET_PREFIX: &str = "whsec_";

/// The text is not a list of signing secrets.
#[derive(Debug, thiserror::Error)]
#[error("expected one or more signing secrets (whsec_...), separated by line breaks or commas")]
pub struct BadSecrets;

impl fmt::Display for BadSignature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            BadSignature::Malformed => write!(
                f,
                "the {HEADER} header needs a time and 1 to {SIGNATURES_MAX} v1 signatures"
            ),
            BadSignature::NoMatch => f.write_str(
                "no signature matches: the signing secret is wrong, or the body was changed",
            ),
            BadSignature::OutOfTolerance(apart_s) => write!(
                f,
                "the signature's time is {apart_s} s from the worker's: a replay, or a wrong clock"
            ),
        }
    }
}

impl WebhookSecrets {
    /// Reads Stripe's signing secrets, separated by white space or commas. Fails if there is none,
    /// or if one does not begin with `whsec_`.
    pub fn new(text: &str) -> Result<WebhookSecrets, BadSecrets> {
        let keys = text
            .split(|letter: char| letter.is_whitespace() || letter == ',')
            .filter(|secret| !secret.is_empty())
            .map(|secret| match secret.strip_prefix(SECRET_PREFIX) {
                None | Some("") => Err(BadSecrets),
                // The prefix is part of the key.
                Some(_) => Ok(hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes())),
            })
            .collect::<Result<Vec<_>, _>>()?;
        if keys.is_empty() {
            return Err(BadSecrets);
        }
        Ok(WebhookSecrets::of_keys(keys))
    }

    /// Checks that one of the secrets has signed `body` within `TOLERANCE_S` of `now_s` (Unix
    /// seconds). Compares signatures in constant time, and ignores all schemes but `v1`.
    pub fn verify(&self, header: &str, body: &[u8], now_s: u64) -> Result<(), BadSignature> {
        let values = |name| {
            header
                .split(',')
                .filter_map(move |field| field.trim().strip_prefix(name))
        };
        let signed_s: u64 = values("t=")
            .next()
            .and_then(|time| time.parse().ok())
            .ok_or(BadSignature::Malformed)?;
        if !(1..=SIGNATURES_MAX).contains(&values("v1=").count()) {
            return Err(BadSignature::Malformed);
        }
        let signed = [format!("{signed_s}.").as_bytes(), body].concat();
        let keys = self.keys();
        let matches = |signature: Vec<u8>| {
            keys.iter()
                .any(|key| hmac::verify(key, &signed, &signature).is_ok())
        };
        if !values("v1=").flat_map(hex::decode).any(matches) {
            return Err(BadSignature::NoMatch);
        }
        match now_s.abs_diff(signed_s) {
            0..=TOLERANCE_S => Ok(()),
            apart_s => Err(BadSignature::OutOfTolerance(apart_s)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::BadSignature::{Malformed, NoMatch, OutOfTolerance};
    use super::*;

    // Signed by `WebhookSignature.generate_signature_header` of Stripe's Python library 17.2.0,
    // with the secrets `whsec_old` and `whsec_new`.
    const BODY: &[u8] = "{\"name\": \"Zoë\"}\n".as_bytes();
    const AT: u64 = 1_800_000_000;
    const OLD: &str = "df2fb4b9245ea58c221dc9797cdbf87f47871693dddab9bc51d9e5550e8df07f";
    const NEW: &str = "0c14d6dcf1f5c1f27724f334a08a5d75aad55eb5add6f829c2bacb4ee5ae2fc3";

    #[test]
    fn only_a_whole_v1_signature_of_our_secret_is_accepted() -> Result<(), BadSecrets> {
        let secrets = WebhookSecrets::new("whsec_other\r\nwhsec_new\n")?;
        let nine = format!(",v1={NEW}").repeat(9);
        for (header, expected) in [
            (format!("t={AT},v1={NEW}"), Ok(())),
            (format!("t={AT},v1={OLD},v1={NEW},v0=00"), Ok(())),
            (format!("t={AT},v1={OLD}"), Err(NoMatch)),
            (format!("t={AT},v1={}", &NEW[..32]), Err(NoMatch)),
            (format!("t={AT},v1="), Err(NoMatch)),
            (format!("t={},t={AT},v1={NEW}", AT + 1), Err(NoMatch)),
            (format!("t={AT},v0={NEW}"), Err(Malformed)),
            (format!("t={AT}{nine}"), Err(Malformed)),
            (format!("v1={NEW}"), Err(Malformed)),
        ] {
            assert_eq!(secrets.verify(&header, BODY, AT), expected, "{header}");
        }
        Ok(())
    }

    #[test]
    fn a_signature_is_valid_for_one_body_and_five_minutes() -> Result<(), BadSecrets> {
        let secrets = WebhookSecrets::new("whsec_old")?;
        let verify = |body, now_s| secrets.verify(&format!("t={AT},v1={OLD}"), body, now_s);
        assert_eq!(verify(BODY, AT + 300), Ok(()));
        assert_eq!(verify(BODY, AT + 301), Err(OutOfTolerance(301)));
        assert_eq!(verify(BODY, AT - 301), Err(OutOfTolerance(301)));
        assert_eq!(verify(BODY.trim_ascii(), AT), Err(NoMatch));
        Ok(())
    }

    #[test]
    fn an_empty_secret_or_an_api_key_is_refused() {
        for text in ["", " ,\n", "whsec_", "sk_test_a", "whsec_a # old"] {
            assert!(WebhookSecrets::new(text).is_err(), "{text}");
        }
    }
}
