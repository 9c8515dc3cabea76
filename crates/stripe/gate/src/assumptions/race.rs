//! Sends requests that must overlap at the provider, and tells whether they did.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use http::{HeaderValue, StatusCode};

use super::probe::{ExperimentResult, NotConfirmed, Probe, ProbeReply, TestAttempt};
use crate::provider::ProviderCall;

/// A header with the value `COUNT NAME`. The sandbox answers too fast for requests to overlap, so
/// it holds the requests of one name until `COUNT` have arrived. Other providers ignore the header.
const RACE_HEADER: &str = "sandbox-race";

/// The replies of a race, in the order of its requests.
pub struct Race {
    pub replies: Vec<ProbeReply>,
    /// The provider answered one request before the last one was sent.
    answered_early: bool,
}

impl Race {
    /// Sends the requests in their order, `gap` apart, and returns all replies. Opens all
    /// connections first. Repeats no request, because a repeat would come too late. Notes each
    /// reply for the probe's clean-up. Fails if a request gets no response, or one with 401, 403 or
    /// 5xx.
    pub async fn run(
        probe: &Probe,
        calls: Vec<(&TestAttempt, ProviderCall<'_>)>,
        gap: Duration,
    ) -> ExperimentResult<Race> {
        let name = format!("{} {:016x}", calls.len(), probe.env.random.next_u64());
        let name = HeaderValue::try_from(name)
            .map_err(|error| NotConfirmed::Unknown(error.to_string()))?;
        let connections = try_join_all(calls.iter().map(|_| probe.connect())).await?;
        let answered = &AtomicBool::new(false);
        let answered_early = &AtomicBool::new(false);
        let mut exchanges = Vec::new();
        for ((position, connection), (attempt, call)) in (0..).zip(connections).zip(calls) {
            let mut request = probe.request(attempt, call)?;
            request.headers.insert(RACE_HEADER, name.clone());
            exchanges.push(async move {
                probe.env.clock.sleep(gap * position).await;
                // Each turn lets the runtime write an earlier request and read waiting responses.
                for _ in 0..position {
                    tokio::task::yield_now().await;
                }
                answered_early.fetch_or(answered.load(Ordering::Relaxed), Ordering::Relaxed);
                let response = probe.send_once(connection, request).await;
                answered.store(true, Ordering::Relaxed);
                Ok(probe.record(attempt, call, response?))
            });
        }
        // Waits for all responses, so that `clean_up` knows of each payment.
        let replies = join_all(exchanges).await;
        Ok(Race {
            replies: replies.into_iter().collect::<ExperimentResult<_>>()?,
            answered_early: answered_early.load(Ordering::Relaxed),
        })
    }

    /// Returns `result`, or `Unknown` if the requests did not overlap. A broken assumption always
    /// counts.
    pub fn judge(&self, result: ExperimentResult) -> ExperimentResult {
        let admitted = self.replies.iter().filter(|reply| !is_rate_limited(reply));
        let why = match result {
            Err(NotConfirmed::Broken(_)) => return result,
            _ if admitted.count() < 2 => "the provider's rate limit let at most one through",
            _ if self.answered_early => "the provider answered one before the last was sent",
            _ => return result,
        };
        let why = format!("the requests did not overlap: {why}");
        Err(NotConfirmed::Unknown(why))
    }
}

/// Whether the rate limit has kept the request out of the race. Stripe also answers 429 while
/// another request changes the same object, but such a request did overlap.
fn is_rate_limited(reply: &ProbeReply) -> bool {
    reply.response.status == StatusCode::TOO_MANY_REQUESTS && !reply.hints.object_locked
}
