//! The form of Stripe's secret keys.

use crate::secret::{KeyMode, SecretError, SecretKey};

impl SecretKey {
    /// Accepts a live or a test key of Stripe, and refuses any other. Drops the white space around
    /// it.
    pub fn new(text: &str) -> Result<SecretKey, SecretError> {
        let key = SecretKey::of_any_provider(text)?;
        if key.mode().is_none() {
            return Err(SecretError::UnknownKind);
        }
        Ok(key)
    }

    /// Returns whether this is a live or a test key of Stripe. None: the key does not have Stripe's
    /// form. `stripe sandbox create` gives the keys that begin with `rkcs_test_`.
    pub fn mode(&self) -> Option<KeyMode> {
        let starts = |prefixes: &[&str]| prefixes.iter().any(|prefix| self.starts_with(prefix));
        if starts(&["sk_live_", "rk_live_"]) {
            Some(KeyMode::Live)
        } else if starts(&["sk_test_", "rk_test_", "rkcs_test_"]) {
            Some(KeyMode::Test)
        } else {
            None
        }
    }
}
