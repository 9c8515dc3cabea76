//! Reads the API key of a request. The key names the account, which has its own idempotency keys
//! and rate limit. A response never contains the whole key, because responses may be logged.

use std::fmt;

use http::header::{AUTHORIZATION, HeaderMap};

use crate::error::ApiError;

const TEST_KEYS: [&str; 4] = ["sk_test_", "rk_test_", "rkcs_test_", "pk_test_"];
const LIVE_KEYS: [&str; 3] = ["sk_live_", "rk_live_", "pk_live_"];

/// An accepted API key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiKey {
    /// The key itself, which identifies the account.
    pub account: String,
    pub live: bool,
}

impl ApiKey {
    /// Whether this is the key of a customer's browser.
    pub fn is_publishable(&self) -> bool {
        self.account.starts_with("pk_")
    }

    /// Returns the key as Stripe's messages show it: its prefix, asterisks, and its last four
    /// characters. The end of a short key is hidden too.
    pub fn masked(&self) -> String {
        const SHOWN: usize = 4;
        let secret = self.account.splitn(3, '_').nth(2).unwrap_or_default();
        let prefix = &self.account[..self.account.len() - secret.len()];
        let hidden = secret.chars().count().saturating_sub(SHOWN);
        // The end of a short key stays hidden, too: it would show most of the key.
        let end: String = if hidden > SHOWN {
            secret.chars().skip(hidden).collect()
        } else {
            String::new()
        };
        format!("{prefix}********{end}")
    }
}

/// The only key that a sandbox accepts from the network. `Debug` does not show it.
#[derive(Clone)]
pub struct RequiredKey(String);

impl RequiredKey {
    /// Returns `None` unless `key` is a test key. So a live key is never stored here.
    pub fn new(key: &str) -> Option<RequiredKey> {
        let is_test_key = TEST_KEYS.iter().any(|prefix| key.starts_with(prefix));
        is_test_key.then(|| RequiredKey(key.to_owned()))
    }

    /// Whether the request presents this key. The time does not depend on how many bytes match.
    pub(crate) fn admits(&self, headers: &HeaderMap) -> bool {
        let Ok(presented) = api_key(headers, false) else {
            return false;
        };
        let difference = self
            .0
            .bytes()
            .zip(presented.account.bytes())
            .fold(0, |difference, (ours, theirs)| difference | (ours ^ theirs));
        difference == 0 && self.0.len() == presented.account.len()
    }
}

impl fmt::Debug for RequiredKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RequiredKey")
    }
}

/// Reads the key from Basic (`-u sk_test_...:`) or Bearer authentication. Accepts any key with the
/// prefix of a test key, and with `live_keys` also that of a live key.
pub fn api_key(headers: &HeaderMap, live_keys: bool) -> Result<ApiKey, ApiError> {
    let header = headers
        .get(AUTHORIZATION)
        .and_then(|value| value.to_str().ok())
        .unwrap_or_default();
    let key = match header.split_once(' ') {
        Some(("Bearer", key)) => Some(key.trim().to_owned()),
        Some(("Basic", encoded)) => decode_base64(encoded.trim())
            .and_then(|bytes| String::from_utf8(bytes).ok())
            .and_then(|pair| pair.split(':').next().map(str::to_owned)),
        _ => None,
    };
    let Some(account) = key.filter(|key| !key.is_empty()) else {
        return Err(ApiError::unauthorized(
            "You did not provide an API key. Provide it with Bearer or Basic authentication, e.g. sk_test_sandbox.",
        ));
    };
    let has_prefix = |prefixes: &[&str]| prefixes.iter().any(|prefix| account.starts_with(prefix));
    let live = live_keys && has_prefix(&LIVE_KEYS);
    if !live && !has_prefix(&TEST_KEYS) {
        return Err(ApiError::unauthorized(
            "Invalid API Key provided: the sandbox takes test keys only (sk_test_...).",
        ));
    }
    Ok(ApiKey { account, live })
}

fn decode_base64(text: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::with_capacity(text.len() * 3 / 4);
    let mut bits = 0_u32;
    let mut count = 0;
    for letter in text.trim_end_matches('=').bytes() {
        let value = match letter {
            b'A'..=b'Z' => letter - b'A',
            b'a'..=b'z' => letter - b'a' + 26,
            b'0'..=b'9' => letter - b'0' + 52,
            b'+' => 62,
            b'/' => 63,
            _ => return None,
        };
        bits = (bits << 6) | u32::from(value);
        count += 6;
        if count >= 8 {
            count -= 8;
            bytes.push((bits >> count) as u8);
            bits &= (1 << count) - 1;
        }
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_masked_key_shows_the_end_of_long_keys_only() {
        let masked = |account: &str| {
            let account = account.to_owned();
            ApiKey {
                account,
                live: false,
            }
            .masked()
        };
        assert_eq!(masked("sk_test_51AbcdefGhij"), "sk_test_********Ghij");
        assert_eq!(masked("rkcs_test_ours"), "rkcs_test_********");
        assert_eq!(masked("rk_live_ours"), "rk_live_********");
        assert_eq!(masked("sk_test_\u{e4}\u{f6}\u{fc}"), "sk_test_********");
    }
}
