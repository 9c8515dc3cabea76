//! Makes requests overlap. Requests with the same header `Sandbox-Race: COUNT NAME` pass their
//! checks, then wait until all COUNT have arrived, and are only then executed or answered.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use billing_env::{Clock, within};
use http::HeaderMap;
use tokio::sync::Barrier;

/// After this time, a request goes on without the missing ones.
const WAIT_MAX: Duration = Duration::from_secs(20);

/// The races that running requests belong to, by the value of their header.
#[derive(Default)]
pub struct Races(HashMap<String, Weak<Barrier>>);

impl Races {
    /// Adds a request to the race that its header names. Returns `None` if it has no valid header.
    pub fn join(&mut self, headers: &HeaderMap) -> Option<Racer> {
        let name = headers.get("sandbox-race")?.to_str().ok()?;
        let count = name.split_once(' ')?.0.parse().ok()?;
        self.0.retain(|_, race| race.strong_count() > 0);
        let race = self
            .0
            .get(name)
            .and_then(Weak::upgrade)
            .unwrap_or_else(|| Arc::new(Barrier::new(count)));
        self.0.insert(name.to_owned(), Arc::downgrade(&race));
        Some(Racer(race))
    }
}

/// A request that has not yet waited for the others of its race.
pub struct Racer(Arc<Barrier>);

impl Racer {
    /// Waits until all requests of the race have arrived, for `WAIT_MAX` at most.
    pub async fn wait_for_others(self, clock: &dyn Clock) {
        within(clock, WAIT_MAX, self.0.wait()).await;
    }
}
