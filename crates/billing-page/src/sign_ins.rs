//! Keeps the tokens of signed-in browsers in memory. The node checks the token again on each call.
//!
//! Browsers send a cookie to every port of its host, so a sign-in also needs the *page secret*.
//! assets/page.js draws it, keeps it in the storage of this port alone, and sends it along.

use std::time::Duration;

use billing_env::BootTime;
use http::HeaderValue;

pub const SIGN_IN_TIME: Duration = Duration::from_hours(24);
/// One more ends the oldest sign-in.
const SIGN_INS_MAX: usize = 1_024;
/// One more ends the oldest sign-in of this token, so that one person cannot sign out the others.
const SIGN_INS_PER_TOKEN_MAX: usize = 16;

/// The name of the header, and of the field in a posted form.
pub const PAGE_SECRET: &str = "page-secret";

/// The two random numbers that together prove a sign-in.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct SignInKey {
    pub cookie: u128,
    pub page_secret: u128,
}

struct SignIn {
    key: SignInKey,
    authorization: HeaderValue,
    began: BootTime,
}

/// Oldest first.
#[derive(Default)]
pub struct SignIns(Vec<SignIn>);

impl SignIns {
    /// Stores a sign-in. At a limit, first ends the oldest one of this token, or else of all.
    pub fn begin(&mut self, key: SignInKey, authorization: HeaderValue, began: BootTime) {
        let same_token = |index: &usize| self.0[*index].authorization == authorization;
        let own: Vec<usize> = (0..self.0.len()).filter(same_token).collect();
        if own.len() >= SIGN_INS_PER_TOKEN_MAX {
            self.0.remove(own[0]);
        } else if self.0.len() >= SIGN_INS_MAX {
            self.0.remove(0);
        }
        self.0.push(SignIn {
            key,
            authorization,
            began,
        });
    }

    /// Returns the `Authorization` header of this sign-in. First drops all sign-ins that have
    /// expired.
    pub fn authorization(&mut self, key: SignInKey, now: BootTime) -> Option<HeaderValue> {
        self.0
            .retain(|sign_in| now.since(sign_in.began) < SIGN_IN_TIME);
        let found = self.0.iter().find(|sign_in| sign_in.key == key)?;
        Some(found.authorization.clone())
    }

    /// Whether a sign-in has this cookie. That proves nothing about the sender.
    pub fn has_cookie(&self, cookie: u128) -> bool {
        self.0.iter().any(|sign_in| sign_in.key.cookie == cookie)
    }

    pub fn end(&mut self, key: SignInKey) {
        self.0.retain(|sign_in| sign_in.key != key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(cookie: u128) -> SignInKey {
        SignInKey {
            cookie,
            page_secret: 7,
        }
    }

    #[test]
    fn sign_ins_are_bounded_and_expire() {
        let mut all = SignIns::default();
        let now = BootTime(0);
        all.begin(key(0), HeaderValue::from_static("ana"), now);
        for id in 1..2_000 {
            all.begin(key(id), HeaderValue::from_static("ben"), now);
        }
        assert!(all.authorization(key(0), now).is_some());
        assert!(all.authorization(key(1), now).is_none());
        for id in 2_000..4_000_u64 {
            all.begin(key(id.into()), id.into(), now);
        }
        assert_eq!(all.0.len(), SIGN_INS_MAX);
        assert!(all.authorization(key(3_999), now).is_some());
        assert!(all.authorization(key(3_999), BootTime(u64::MAX)).is_none());
    }
}
