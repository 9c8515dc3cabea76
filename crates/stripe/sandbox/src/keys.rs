//! Idempotency keys as Stripe documents them. A key stores the first response once the request
//! began to execute (2xx, 402 or 5xx), and forgets it after the retention.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use billing_env::MonoTime;
use bytes::Bytes;
use http::StatusCode;

use crate::form::Params;

/// A stored response.
#[derive(Clone, Debug)]
pub struct StoredResponse {
    pub status: StatusCode,
    pub body: Bytes,
    pub request_id: String,
}

/// What to do with a request.
pub enum KeyCheck {
    /// The key is new: execute the request, then call `store` or `drop_claim`.
    Execute,
    Replay(StoredResponse),
    /// The key was first used for this other path.
    OtherPath(String),
    /// The key was first used with other parameters.
    OtherParameters,
    /// The first request with this key is still executed.
    InUse,
}

struct Entry {
    path: String,
    params: Params,
    since: MonoTime,
    response: Option<StoredResponse>,
}

/// Idempotency keys by account and key. The queue is ordered by age, so pruning takes constant time
/// per request.
pub struct Keys {
    retention: Duration,
    entries: HashMap<(String, String), Entry>,
    by_age: VecDeque<(MonoTime, (String, String))>,
}

impl Keys {
    pub fn new(retention: Duration) -> Keys {
        Keys {
            retention,
            entries: HashMap::new(),
            by_age: VecDeque::new(),
        }
    }

    /// Forgets expired keys, and checks a request against the earlier use of its idempotency key.
    /// Reserves a new key for this request.
    pub fn claim(
        &mut self,
        account: &str,
        key: &str,
        path: &str,
        params: &Params,
        now: MonoTime,
    ) -> KeyCheck {
        self.prune(now);
        let name = (account.to_owned(), key.to_owned());
        if let Some(entry) = self.entries.get(&name) {
            return match &entry.response {
                _ if entry.path != path => KeyCheck::OtherPath(entry.path.clone()),
                _ if entry.params != *params => KeyCheck::OtherParameters,
                Some(response) => KeyCheck::Replay(response.clone()),
                None => KeyCheck::InUse,
            };
        }
        let entry = Entry {
            path: path.to_owned(),
            params: params.clone(),
            since: now,
            response: None,
        };
        self.by_age.push_back((now, name.clone()));
        self.entries.insert(name, entry);
        KeyCheck::Execute
    }

    /// Stores the response under a claimed key, so that retries get it again.
    pub fn store(&mut self, account: &str, key: &str, response: StoredResponse) {
        if let Some(entry) = self.entries.get_mut(&(account.to_owned(), key.to_owned())) {
            entry.response = Some(response);
        }
    }

    /// Forgets a key that `claim` has reserved for a request that was not executed. A retry then
    /// counts as a new request.
    pub fn drop_claim(&mut self, account: &str, key: &str) {
        self.entries.remove(&(account.to_owned(), key.to_owned()));
    }

    /// Forgets all stored responses, as if they were older than the retention. Keys of running
    /// requests stay. Returns the number of forgotten keys.
    pub fn forget_all(&mut self) -> usize {
        let before = self.entries.len();
        self.entries.retain(|_, entry| entry.response.is_none());
        before - self.entries.len()
    }

    fn prune(&mut self, now: MonoTime) {
        while let Some((since, _)) = self.by_age.front() {
            if now.since(*since) < self.retention {
                return;
            }
            let Some((since, name)) = self.by_age.pop_front() else {
                return;
            };
            // A key that was dropped and used again has a younger queue entry of its own.
            let stale = self
                .entries
                .get(&name)
                .is_some_and(|entry| entry.since == since && entry.response.is_some());
            if stale {
                self.entries.remove(&name);
            }
        }
    }
}
