//! Lets a call for an own charge wait for a place in its lane, for as long as the cluster answers
//! the calls before it.

use std::{pin::pin, time::Duration};

use billing_env::within;
use billing_proto::{Failure, status::not_applied};
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::{calls::TimeLimits, client::Client, lanes::Lane};

/// A call's place in its lane. The next caller gets it when this is dropped.
pub(crate) struct OpenCall<'a> {
    /// The time that the call has left.
    pub limits: TimeLimits,
    _place: SemaphorePermit<'a>,
}

impl Client {
    /// Waits for a place in the lane. `limit` counts from now or from the cluster's last answer,
    /// whichever is later. So a caller outlasts any queue that moves, and a dead cluster costs all
    /// callers one `limit` together.
    pub(crate) async fn open_call(
        &self,
        lane: Lane,
        limit: Duration,
    ) -> Result<OpenCall<'_>, Failure> {
        let places = self.inner.lanes.places(lane);
        let mut limits = TimeLimits {
            call: limit,
            is_own_charge: true,
            needs_ledger: true,
            ..self.time_limits()
        };
        let place = match places.try_acquire() {
            Ok(place) => place,
            Err(_) => {
                let (place, left) = self.wait_for_place(places, limits).await.ok_or_else(|| {
                    Failure::NotApplied(not_applied(format!(
                        "no node has answered this client for {limit:?}; the request was never sent"
                    )))
                })?;
                limits.call = left;
                place
            }
        };
        Ok(OpenCall {
            limits,
            _place: place,
        })
    }

    /// Returns the place and the time left. None: too little is left for an answer.
    async fn wait_for_place<'a>(
        &self,
        places: &'a Semaphore,
        limits: TimeLimits,
    ) -> Option<(SemaphorePermit<'a>, Duration)> {
        let clock = &*self.inner.env.clock;
        let begun_at = clock.monotonic();
        let time_left = || {
            let counted_from = begun_at.max(self.inner.copies.last_answer_at());
            let passed = clock.monotonic().since(counted_from);
            limits.call.saturating_sub(passed)
        };
        let mut acquiring = pin!(places.acquire());
        while !time_left().is_zero() {
            if let Some(place) = within(clock, time_left(), &mut acquiring).await {
                // `acquire` fails only on a closed semaphore. We never close this one.
                let place = place.ok()?;
                let left = time_left();
                return (left > limits.reserve()).then_some((place, left));
            }
        }
        None
    }
}
