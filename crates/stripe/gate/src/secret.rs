//! The provider's secret key. Only the `Authorization` header contains it. `Debug`, logs and errors
//! never show it.

use std::path::Path;

use bytes::Bytes;
use http::HeaderValue;

/// A secret key. Comes from a file or the environment, because other users of the machine can read
/// a process's arguments.
#[derive(Clone)]
pub struct SecretKey(String);

/// Whether a key moves real money.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyMode {
    Live,
    Test,
}

/// Why a key was refused. Never contains the key.
#[derive(Debug, thiserror::Error)]
pub enum SecretError {
    #[error("cannot read the provider's key from {path}")]
    Unreadable {
        path: String,
        source: std::io::Error,
    },
    #[error("the provider's key is empty")]
    Empty,
    #[error(
        "the provider's key contains a space or an unprintable character: is it the key alone?"
    )]
    Malformed,
    #[error(
        "the provider's key is neither a test key (sk_test_, rk_test_, rkcs_test_) nor a live one (sk_live_, rk_live_)"
    )]
    UnknownKind,
}

impl SecretKey {
    /// Accepts a key with any prefix, and drops the white space around it. Refuses an empty key,
    /// and one with a space or another character that is not printable ASCII.
    pub fn of_any_provider(text: &str) -> Result<SecretKey, SecretError> {
        let key = text.trim();
        if key.is_empty() {
            return Err(SecretError::Empty);
        }
        if !key.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(SecretError::Malformed);
        }
        Ok(SecretKey(key.to_owned()))
    }

    /// Returns the text of a key file, without checking it.
    pub fn read(path: &Path) -> Result<String, SecretError> {
        billing_env::read_small_text(path).map_err(|source| SecretError::Unreadable {
            path: path.display().to_string(),
            source,
        })
    }

    pub(crate) fn is_same(&self, other: &SecretKey) -> bool {
        self.0 == other.0
    }

    pub(crate) fn starts_with(&self, prefix: &str) -> bool {
        self.0.starts_with(prefix)
    }

    /// Returns the mode that any provider's key names in its prefix, as in `live_...` or
    /// `sk_sbox_...`. None: it names none.
    pub(crate) fn named_mode(&self) -> Option<KeyMode> {
        let (prefix, _) = self.0.rsplit_once(['_', '-'])?;
        prefix
            .split(['_', '-'])
            .take(2)
            .find_map(|word| match word.to_ascii_lowercase().as_str() {
                "live" | "prod" | "production" => Some(KeyMode::Live),
                "test" | "sandbox" | "sbox" => Some(KeyMode::Test),
                _ => None,
            })
    }

    /// Returns the `Authorization` header, marked as sensitive. Replaces `{key}` in the template.
    pub(crate) fn authorization(&self, template: &str) -> Result<HeaderValue, http::Error> {
        let mut value = HeaderValue::from_str(&template.replace("{key}", &self.0))?;
        value.set_sensitive(true);
        Ok(value)
    }

    /// Returns the text with each occurrence of the key replaced by `[key]`.
    pub(crate) fn hidden_in(&self, text: Bytes) -> Bytes {
        let key = self.0.as_bytes();
        if !text.windows(key.len()).any(|part| part == key) {
            return text;
        }
        let text = String::from_utf8_lossy(&text);
        Bytes::from(text.replace(&self.0, "[key]"))
    }
}

impl std::fmt::Debug for SecretKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self.named_mode() {
            Some(KeyMode::Live) => "SecretKey(live, redacted)",
            Some(KeyMode::Test) => "SecretKey(test, redacted)",
            None => "SecretKey(redacted)",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_never_shown() {
        let key = SecretKey::new(" sk_live_abcdef\n").expect("a key");
        assert_eq!(key.mode(), Some(KeyMode::Live));
        assert!(!format!("{key:?}").contains("abcdef"));
        for bad in ["", " \n", "sk_live_a b", "hunter2"] {
            let error = SecretKey::new(bad).map(|_| ()).expect_err(bad);
            assert!(bad.trim().is_empty() || !error.to_string().contains(bad));
        }
        // stripe-mock repeats the header in its errors.
        let repeated = Bytes::from("Authorization was 'Bearer sk_live_abcdef'");
        assert_eq!(key.hidden_in(repeated), "Authorization was 'Bearer [key]'");
    }
}
