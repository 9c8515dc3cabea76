//! Time limits and pauses, counted by the client's own clock so that the simulation controls them.

use std::{future::Future, time::Duration};

use billing_env::{Clock, RandomSource, doubled, within};
use tonic::Status;

/// The first pause between two attempts of a call is at most this long; each later one at most
/// twice as long as the one before, up to `BACK_OFF_MAX`.
const BACK_OFF_FIRST: Duration = Duration::from_millis(25);
/// Short enough that a client finds a new leader soon after its election.
const BACK_OFF_MAX: Duration = Duration::from_millis(500);
/// The same after a node has said that it is full. Only fewer requests help it.
const BACK_OFF_FULL_MAX: Duration = Duration::from_secs(2);

/// As [`within`], for a response or a part of one. A time-out becomes DEADLINE_EXCEEDED, with a
/// message that begins with `missed`.
pub(crate) async fn received_within<T>(
    clock: &dyn Clock,
    limit: Duration,
    missed: &str,
    response: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    match within(clock, limit, response).await {
        Some(received) => received,
        None => Err(Status::deadline_exceeded(format!(
            "{missed} within {limit:?}"
        ))),
    }
}

/// Pauses that double and are random in their second half.
#[derive(Default)]
pub(crate) struct BackOff {
    pauses: u32,
}

impl BackOff {
    /// Returns the length of the next pause, and doubles the range of the one after it, up to
    /// `BACK_OFF_MAX`, or `BACK_OFF_FULL_MAX` if the last node `is_full`.
    pub fn next(&mut self, random: &dyn RandomSource, is_full: bool) -> Duration {
        let max = if is_full {
            BACK_OFF_FULL_MAX
        } else {
            BACK_OFF_MAX
        };
        let at_most = doubled(BACK_OFF_FIRST, self.pauses, max);
        self.pauses = self.pauses.saturating_add(1);
        // Never zero: a node that refuses at once must not be called in a tight loop.
        at_most / 2 + random.jitter(at_most / 2)
    }
}
