//! Keeps the tokens of signed-in browsers in memory. A cookie holds only a random id, because
//! browsers send it to every port of the host. The node checks the token again on each call.

use std::time::Duration;

use billing_env::BootTime;
use http::HeaderValue;

pub const SIGN_IN_TIME: Duration = Duration::from_hours(24);
/// One more ends the oldest sign-in.
const SIGN_INS_MAX: usize = 1_024;
/// One more ends the oldest sign-in of this token, so that one person cannot sign out the others.
const SIGN_INS_PER_TOKEN_MAX: usize = 16;

struct SignIn {
    id: u128,
    authorization: HeaderValue,
    began: BootTime,
}

/// Oldest first.
#[derive(Default)]
pub struct SignIns(Vec<SignIn>);

impl SignIns {
    /// Stores a sign-in. At a limit, first ends the oldest one of this token, or else of all.
    pub fn begin(&mut self, id: u128, authorization: HeaderValue, began: BootTime) {
        let same_token = |index: &usize| self.0[*index].authorization == authorization;
        let own: Vec<usize> = (0..self.0.len()).filter(same_token).collect();
        if own.len() >= SIGN_INS_PER_TOKEN_MAX {
            self.0.remove(own[0]);
        } else if self.0.len() >= SIGN_INS_MAX {
            self.0.remove(0);
        }
        self.0.push(SignIn {
            id,
            authorization,
            began,
        });
    }

    /// Returns the `Authorization` header of this sign-in. First drops all sign-ins that have
    /// expired.
    pub fn authorization(&mut self, id: u128, now: BootTime) -> Option<HeaderValue> {
        self.0
            .retain(|sign_in| now.since(sign_in.began) < SIGN_IN_TIME);
        let found = self.0.iter().find(|sign_in| sign_in.id == id)?;
        Some(found.authorization.clone())
    }

    pub fn end(&mut self, id: u128) {
        self.0.retain(|sign_in| sign_in.id != id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sign_ins_are_bounded_and_expire() {
        let mut all = SignIns::default();
        let now = BootTime(0);
        all.begin(0, HeaderValue::from_static("ana"), now);
        for id in 1..2_000 {
            all.begin(id, HeaderValue::from_static("ben"), now);
        }
        assert!(all.authorization(0, now).is_some());
        assert!(all.authorization(1, now).is_none());
        for id in 2_000..4_000_u64 {
            all.begin(id.into(), id.into(), now);
        }
        assert_eq!(all.0.len(), SIGN_INS_MAX);
        assert!(all.authorization(3_999, now).is_some());
        assert!(all.authorization(3_999, BootTime(u64::MAX)).is_none());
    }
}
