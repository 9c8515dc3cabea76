//! The route that serves events. The doc comment of the handler is text of the OpenAPI file.

use std::time::Duration;

use axum::Extension;
use axum::extract::RawQuery;
use axum::response::Response;
use billing_explain::events::json::EventPage;
use billing_observe::ExtraTime;
use billing_proto::{Failure, status, v1};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::json;
use super::problem::{Code, Problem};
use super::services::{HttpCaller, Services};

/// Returns the route with its description.
pub fn all() -> OpenApiRouter<Services> {
    OpenApiRouter::new().routes(routes!(read_events))
}

/// Returns the changes of invoices after a cursor, and may wait for the first one.
///
/// Needs the role `reader`. A caller with the role `charger` alone gets only invoices that
/// `get-own-invoice` shows. Safe to repeat.
#[utoipa::path(get, path = "/v1/events", params(
    ("after" = Option<String>, Query, description = "The `cursor` of your last page or event. Without it: from the oldest event. `now`: after the newest one."),
    ("limit" = Option<u32>, Query, description = "The most events on the page. Without it: 100.", minimum = 1, maximum = 1000),
    ("wait_ms" = Option<u64>, Query, description = "How long to wait while no event follows the cursor. Without it: no wait.", minimum = 0, maximum = 60000),
), responses(
    (status = 200, description = "A page, which can be empty although more follows.", body = EventPage),
    (status = 410, description = "The cursor is too old, or from before a restore. Begin again without `after`.", body = Problem, content_type = "application/problem+json"),
))]
async fn read_events(
    caller: HttpCaller,
    Extension(extra_time): Extension<ExtraTime>,
    RawQuery(query): RawQuery,
) -> Result<Response, Problem> {
    let request: v1::ReadEventsRequest =
        caller.convert("ReadEvents", EventQuery(query.unwrap_or_default()))?;
    let wait = Duration::from_millis(request.wait_ms);
    let _permit = (!wait.is_zero())
        .then(|| caller.begin_waiting_read())
        .transpose()?;
    extra_time.allow(wait);
    let mut events = caller.events();
    let call = events.read_events(caller.request(request));
    match caller.response(call).await.map_err(Failure::of_read) {
        Ok(page) => Ok(json::response(&EventPage::from(page))),
        Err(Failure::NotApplied(gone)) if status::is_cursor_gone(&gone) => {
            Err(Problem::new(Code::CursorGone, gone.message()))
        }
        Err(failure) => Err(Problem::of_charge(failure)),
    }
}

/// The part of the URL after its `?`.
struct EventQuery(String);

impl TryFrom<EventQuery> for v1::ReadEventsRequest {
    type Error = Problem;

    fn try_from(query: EventQuery) -> Result<Self, Problem> {
        let mut request = Self::default();
        for (name, value) in form_urlencoded::parse(query.0.as_bytes()) {
            match (&*name, value.parse::<u32>()) {
                ("after", _) => request.after = value.into_owned(),
                ("limit", Ok(limit @ 1..)) => request.limit = limit,
                ("limit", _) => return Err(Problem::invalid("limit must be 1 to 1000")),
                ("wait_ms", Ok(wait_ms)) => request.wait_ms = wait_ms.into(),
                ("wait_ms", _) => return Err(Problem::invalid("wait_ms must be 0 to 60000")),
                _ => {
                    let why = "the parameters are after, limit and wait_ms";
                    return Err(Problem::invalid(why));
                }
            }
        }
        Ok(request)
    }
}
