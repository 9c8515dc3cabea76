//! Reads what has happened to invoices. Every node serves the same events, so a call continues at
//! another node with the same cursor.

use std::time::Duration;

use billing_proto::{Failure, status, v1};
use prost::Message;

use crate::calls::Repeat;
use crate::client::Client;
use crate::request_size::check_size;
use crate::unary::{self, Unary};

unary::unary! {
    EventService {
        ReadEvents(ReadEventsRequest) -> ReadEventsResponse,
    }
}

/// The longest wait that a node accepts.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// Why [`Client::read_events`] has failed. Nothing has changed.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EventsError {
    /// The cursor is too old, or from before a restore. Begin again with an empty one.
    #[error("{0}")]
    CursorGone(String),
    /// The cluster has refused the call, or has not answered. The cursor is still good.
    #[error(transparent)]
    Failed(Failure),
}

impl Client {
    /// Returns up to `limit` events after the cursor `after`. An empty cursor begins with the oldest
    /// event, and `now` after the newest one. `limit` is at most 1,000, and 0 stands for 100.
    ///
    /// While no event follows, waits for `wait`, but at most a minute. Pass the response's `cursor` to
    /// the next call, also if the response has no events.
    pub async fn read_events(
        &self,
        after: &str,
        limit: u32,
        wait: Duration,
    ) -> Result<v1::ReadEventsResponse, EventsError> {
        let mut request = v1::ReadEventsRequest {
            after: after.to_owned(),
            limit,
            ..Default::default()
        };
        let wait = wait.min(WAIT_MAX);
        let page = if after == "now" && !wait.is_zero() {
            // A repeat at another node would take a later "now", and skip the events in between.
            match self.read(request.clone()).await {
                Ok(page) if page.events.is_empty() => {
                    request.after = page.cursor;
                    self.wait_for_events(request, wait).await
                }
                other => other,
            }
        } else {
            self.wait_for_events(request, wait).await
        };
        page.map_err(|failure| match failure {
            Failure::NotApplied(gone) if status::is_cursor_gone(&gone) => {
                EventsError::CursorGone(gone.message().to_owned())
            }
            other => EventsError::Failed(other),
        })
    }

    /// A repeat waits only for the rest of `wait`, so that its answer comes within the call's time.
    async fn wait_for_events(
        &self,
        request: v1::ReadEventsRequest,
        wait: Duration,
    ) -> Result<v1::ReadEventsResponse, Failure> {
        check_size(request.encoded_len())?;
        let clock = &self.inner.env.clock;
        let begun_at = clock.monotonic();
        let send = |channel, mut request: v1::ReadEventsRequest| {
            let left = wait.saturating_sub(clock.monotonic().since(begun_at));
            request.wait_ms = u64::try_from(left.as_millis()).unwrap_or(u64::MAX);
            unary::call(channel, &request)
        };
        let method = v1::ReadEventsRequest::METHOD;
        let limits = self.time_limits().with_wait(wait);
        let call = Box::pin(self.call_with(method, Repeat::Freely, limits, request, send));
        Ok(call.await.map_err(Failure::of_read)?.value)
    }
}
