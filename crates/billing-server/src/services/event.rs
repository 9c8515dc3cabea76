//! EventService: answers with a page of events, and lets a caller wait for the first one. A waiting
//! caller has no queue, only its place in the audit log.

use std::time::Duration;

use billing_core::OutOfBounds;
use billing_core::limits::PAGE_MAX;
use billing_proto::v1::event_service_server::EventService;
use billing_proto::{status, v1};
use tonic::{Request, Response, Status};

use super::caller::Caller;
use super::event_page::EventReader;
use super::failures::out_of_bounds;
use super::state::Services;

/// The callers that may wait at one node. A further one gets RESOURCE_EXHAUSTED.
pub const EVENT_WAITERS_MAX: usize = 256;
const WAIT_MS_MAX: u64 = 60_000;
const LIMIT_DEFAULT: usize = 100;
/// The pause before a waiting caller's next read. Under load, one read then covers many log entries.
const READ_EVERY: Duration = Duration::from_millis(20);

#[tonic::async_trait]
impl EventService for Services {
    async fn read_events(
        &self,
        request: Request<v1::ReadEventsRequest>,
    ) -> Result<Response<v1::ReadEventsResponse>, Status> {
        let is_only_own = Caller::new(request.extensions()).is_only_charger();
        let request = request.into_inner();
        let (limit, wait) = limit_and_wait(&request).map_err(out_of_bounds)?;
        let node = &self.backend.node;
        // Subscribed before the first read, so that no applied entry is missed.
        let mut applied = node.applied();
        let mut reader = EventReader::new(&self.backend, &request.after, is_only_own).await?;
        let mut page = reader.page(limit).await?;
        if wait.is_zero() || is_worth_sending(&page) {
            return Ok(Response::new(page));
        }

        let full = |_| status::queue_full("callers that wait for events", EVENT_WAITERS_MAX);
        let _permit = self.event_waiters.try_acquire().map_err(full)?;
        let mut time_up = node.sleep(wait);
        let stops = || status::not_applied("this node shuts down: read on at another one");
        while !is_worth_sending(&page) {
            tokio::select! {
                biased;
                () = self.backend.stopping() => return Err(stops()),
                why = node.cut_off() => return Err(status::not_applied(why)),
                () = &mut time_up => break,
                changed = applied.changed() => changed.map_err(|_| stops())?,
            }
            node.sleep(READ_EVERY).await;
            applied.mark_unchanged();
            page = reader.page(limit).await?;
        }
        Ok(Response::new(page))
    }
}

fn limit_and_wait(request: &v1::ReadEventsRequest) -> Result<(usize, Duration), OutOfBounds> {
    let limit = match request.limit as usize {
        0 => LIMIT_DEFAULT,
        limit @ ..=PAGE_MAX => limit,
        _ => return Err(OutOfBounds::new("limit", "at most 1000")),
    };
    if request.wait_ms > WAIT_MS_MAX {
        return Err(OutOfBounds::new("wait_ms", "at most 60000"));
    }
    Ok((limit, Duration::from_millis(request.wait_ms)))
}

fn is_worth_sending(page: &v1::ReadEventsResponse) -> bool {
    !page.events.is_empty() || page.has_more || page.lacks_oldest
}
