//! The two routes of an application's own charge. The doc comments of the handlers are text of the
//! OpenAPI file.
//!
//! Only a permission has status 200. gRPC answers a refusal with OK, but `curl -f`, or a caller that
//! checks only the status, would then charge a paid invoice.

use axum::response::Response;
use billing_proto::v1::{self, begin_response::Answer};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::charge_bodies::{BeginRequest, FinishRequest, FinishResponse, Permission};
use super::json::{self, JsonBody, ReportBody};
use super::problem::{Code, Problem};
use super::services::{HttpCaller, Services};

/// Returns the routes with their descriptions.
pub fn all() -> OpenApiRouter<Services> {
    OpenApiRouter::new()
        .routes(routes!(begin))
        .routes(routes!(finish))
}

/// Asks for the permission to charge an invoice.
///
/// Needs the roles `worker` and `gate`. States the invoice if it is new, takes its lease, and opens
/// an attempt. After status 200, send one request to your provider, with your library's retries
/// off, and then call `finish`. After a lost answer or status 503, repeat the request with `repeat`
/// set.
#[utoipa::path(post, path = "/v1/charges/begin", request_body = BeginRequest, responses(
    (status = 200, description = "You may charge, once.", body = Permission),
    (status = 409, description = "Do not charge. With the code `no_permission`, `state` says why.", body = Problem, content_type = "application/problem+json"),
    (status = 410, description = "Do not charge. The lease of this `request_id` or `token` has ended.", body = Problem, content_type = "application/problem+json"),
))]
async fn begin(
    caller: HttpCaller,
    JsonBody(request): JsonBody<BeginRequest>,
) -> Result<Response, Problem> {
    let request = v1::BeginRequest::try_from(request)?;
    let mut charges = caller.own_charges();
    let call = charges.begin(caller.request(request));
    let begun = caller.response(call).await.map_err(Problem::of_charge)?;
    match begun.answer {
        Some(Answer::Permission(permission)) => Ok(json::response(&Permission::from(permission))),
        Some(Answer::Refusal(state)) => Err(Problem::no_permission(state.into())),
        _ => Err(empty_answer()),
    }
}

/// Records the outcome of an attempt, and ends its holder's lease.
///
/// Needs the roles `worker` and `gate`. A report also counts after the lease has ended. Safe to
/// repeat: repeat it until it succeeds or is refused.
#[utoipa::path(post, path = "/v1/charges/finish", request_body = FinishRequest, responses(
    (status = 200, description = "The report is recorded.", body = FinishResponse),
    (status = 409, description = "The cluster has refused the report, for example a `not_charged` that comes too early.", body = Problem, content_type = "application/problem+json"),
))]
async fn finish(
    caller: HttpCaller,
    ReportBody(request): ReportBody<FinishRequest>,
) -> Result<Response, Problem> {
    let request = v1::FinishRequest::try_from(request)?;
    let mut charges = caller.own_charges();
    let call = charges.finish(caller.request(request));
    let finished = caller.response(call).await.map_err(Problem::of_charge)?;
    let state = finished.state.ok_or_else(empty_answer)?.into();
    Ok(json::response(&FinishResponse { state }))
}

fn empty_answer() -> Problem {
    Problem::new(Code::OutcomeUnknown, "the node's answer is empty")
}
