//! The route for several calls in one request. Gives each call to the route that it names, as a
//! request of its own, and never reads a call's body. The doc comments of the handler, the types and
//! their fields are text of the OpenAPI file.

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Router};
use futures::future::join_all;
use http::header::RETRY_AFTER;
use http::request::Parts;
use serde::Deserialize;
use tower::ServiceExt;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::json::{self, BatchBody};
use super::problem::{Code, Problem};
use super::services::{HttpCaller, InBatch, Services};

const CALLS_MAX: usize = 64;

/// Returns the route with its description. A call may name any of `routes`.
pub fn route(routes: Router) -> OpenApiRouter<Services> {
    let routes: Router = routes.fallback(async || unknown_route()).with_state(());
    OpenApiRouter::new()
        .routes(routes!(batch))
        .layer(Extension(routes))
}

/// Calls that do not depend on each other.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct BatchRequest {
    #[schema(max_items = 64)]
    calls: Vec<BatchCall>,
}

/// One call of a batch.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct BatchCall {
    /// The path after `/v1/`: a route of leases or charges, except `charges/get-due-invoices`.
    #[schema(example = "leases/get")]
    route: String,
    /// The JSON that the call would send alone, as a string, so that a damaged body fails alone.
    #[schema(example = r#"{"id": "reports/daily"}"#)]
    body: String,
}

/// One answer for each call, in the order of the calls.
#[derive(ToSchema)]
struct BatchResponse {
    answers: Vec<BatchAnswer>,
}

/// The response that the call would have got alone.
#[derive(ToSchema)]
struct BatchAnswer {
    /// The call's HTTP status.
    status: u16,
    /// Whether the response would have had the header `Retry-After`, because the node is full.
    retry_after: bool,
    /// The route's answer, or a `Problem`.
    #[schema(value_type = Object)]
    body: String,
}

impl BatchAnswer {
    async fn of(response: Response) -> BatchAnswer {
        let (head, body) = response.into_parts();
        // Each route has its whole body in memory.
        let body = to_bytes(body, usize::MAX).await.unwrap_or_default();
        let body = str::from_utf8(&body).unwrap_or_default().trim_end();
        BatchAnswer {
            status: head.status.as_u16(),
            retry_after: head.headers.contains_key(RETRY_AFTER),
            body: if body.starts_with('{') { body } else { "{}" }.to_owned(),
        }
    }

    /// The body is JSON already, so serde would have to parse it again.
    fn to_json(&self) -> String {
        format!(
            r#"{{"status":{},"retry_after":{},"body":{}}}"#,
            self.status, self.retry_after, self.body
        )
    }
}

impl IntoResponse for BatchResponse {
    fn into_response(self) -> Response {
        let answers: Vec<String> = self.answers.iter().map(BatchAnswer::to_json).collect();
        json::response_of_text(format!(r#"{{"answers":[{}]}}"#, answers.join(",")))
    }
}

/// Makes several calls at once.
///
/// Each call has the role check, the limits and the answer that it has alone. The calls run in any
/// order, and one that fails undoes no other. None may wait for a lease. If the whole request gets a
/// status from 400 to 499, no call has run.
#[utoipa::path(post, path = "/v1/batch", request_body = BatchRequest, responses(
    (status = 200, description = "All calls have ended. Only a call's own status says whether it has succeeded.", body = BatchResponse),
))]
async fn batch(
    caller: HttpCaller,
    Extension(routes): Extension<Router>,
    mut head: Parts,
    BatchBody(request): BatchBody<BatchRequest>,
) -> Result<BatchResponse, Problem> {
    caller.refuse_if_unknown()?;
    if request.calls.len() > CALLS_MAX {
        let why = format!("a batch has at most {CALLS_MAX} calls");
        return Err(Problem::invalid(why));
    }
    head.extensions.insert(InBatch);
    let calls = request.calls.into_iter();
    let answers = join_all(calls.map(|call| answer(routes.clone(), head.clone(), call))).await;
    Ok(BatchResponse { answers })
}

/// `head` is that of the batch, so the call has the same caller.
async fn answer(routes: Router, mut head: Parts, call: BatchCall) -> BatchAnswer {
    let Ok(uri) = format!("/v1/{}", call.route).parse() else {
        return BatchAnswer::of(unknown_route().into_response()).await;
    };
    head.uri = uri;
    let request = Request::from_parts(head, Body::from(call.body));
    BatchAnswer::of(routes.oneshot(request).await.into_response()).await
}

fn unknown_route() -> Problem {
    let why = "a batch takes the routes of leases and charges, such as charges/begin, except \
        charges/get-due-invoices";
    Problem::new(Code::NotFound, why)
}
