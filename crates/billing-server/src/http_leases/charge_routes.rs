//! The routes of an application's own charge. The doc comments of the handlers are text of the
//! OpenAPI file.
//!
//! Only a permission has status 200. gRPC answers a refusal with OK, but `curl -f`, or a caller that
//! checks only the status, would then charge a paid invoice.

use axum::response::Response;
use billing_proto::status;
use billing_proto::v1::{self, begin_response::Answer};
use futures::TryFutureExt;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::charge_bodies::{BeginRequest, FinishRequest, FinishResponse, Permission};
use super::json::{self, JsonBody, ReportBody};
use super::payment_bodies::{
    AnswerLookUpRequest, ChargeStateResponse, GiveBackRequest, GiveBackResponse,
    ReportPaymentRequest,
};
use super::problem::{Code, Problem};
use super::services::{HttpCaller, Services};

/// Returns the routes with their descriptions.
pub fn all() -> OpenApiRouter<Services> {
    OpenApiRouter::new()
        .routes(routes!(begin))
        .routes(routes!(finish))
        .routes(routes!(report_payment))
        .routes(routes!(answer_look_up))
        .routes(routes!(give_back))
}

/// Asks for the permission to charge an invoice.
///
/// Needs the role `charger`. States the invoice if it is new, takes its lease, and opens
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
    let request: v1::BeginRequest = caller.convert("Begin", request)?;
    let mut charges = caller.own_charges();
    let mut state = None;
    let call = charges.begin(caller.request(request));
    let call = call.inspect_err(|error| state = status::charge_state(error));
    let begun = caller.response_to_new_work(call).await;
    let begun =
        begun.map_err(|failure| Problem::of_charge(failure).in_state(state.map(Into::into)))?;
    match begun.answer {
        Some(Answer::Permission(permission)) => Ok(json::response(&Permission::from(permission))),
        Some(Answer::Refusal(state)) => Err(Problem::no_permission(state.into())),
        _ => Err(empty_answer()),
    }
}

/// Records the outcome of an attempt, and ends its holder's lease.
///
/// Needs the role `charger`. A report also counts after the lease has ended. Safe to
/// repeat: repeat it until it succeeds or is refused.
#[utoipa::path(post, path = "/v1/charges/finish", request_body = FinishRequest, responses(
    (status = 200, description = "The report is recorded.", body = FinishResponse),
    (status = 409, description = "The cluster has refused the report, for example a `not_charged` that comes too early.", body = Problem, content_type = "application/problem+json"),
))]
async fn finish(
    caller: HttpCaller,
    ReportBody(request): ReportBody<FinishRequest>,
) -> Result<Response, Problem> {
    let request: v1::FinishRequest = caller.convert("Finish", request)?;
    let mut charges = caller.own_charges();
    let call = charges.finish(caller.request(request));
    let finished = caller.response(call).await.map_err(Problem::of_charge)?;
    let state = finished.state.ok_or_else(empty_answer)?.into();
    Ok(json::response(&FinishResponse { state }))
}

/// Records news about a payment, as a webhook brings it.
///
/// Needs the role `charger` or `clerk`. Any instance may send news, twice, late and in any order.
#[utoipa::path(post, path = "/v1/charges/report-payment", request_body = ReportPaymentRequest, responses(
    (status = 200, description = "The news is recorded.", body = ChargeStateResponse),
    (status = 409, description = "The cluster has refused the news, for example a failure for an unknown invoice.", body = Problem, content_type = "application/problem+json"),
))]
async fn report_payment(
    caller: HttpCaller,
    JsonBody(request): JsonBody<ReportPaymentRequest>,
) -> Result<Response, Problem> {
    let request: v1::ReportPaymentRequest = caller.convert("ReportPayment", request)?;
    let mut payments = caller.own_payments();
    let call = payments.report_payment(caller.request(request));
    let recorded = caller.response(call).await.map_err(Problem::of_charge)?;
    let state = recorded.state.ok_or_else(empty_answer)?.into();
    Ok(json::response(&ChargeStateResponse { state }))
}

/// Records what a look-up has found.
///
/// Needs the role `charger`. Start the look-up only after `begin` has given you its
/// ticket. If the look-up fails, do not call this route. Safe to repeat.
#[utoipa::path(post, path = "/v1/charges/answer-look-up", request_body = AnswerLookUpRequest, responses(
    (status = 200, description = "The answer is taken. After `not_before` with a `wait_ms` of 0, call `begin` again.", body = ChargeStateResponse),
    (status = 409, description = "The cluster has refused the answer, for example for an unknown key.", body = Problem, content_type = "application/problem+json"),
))]
async fn answer_look_up(
    caller: HttpCaller,
    ReportBody(request): ReportBody<AnswerLookUpRequest>,
) -> Result<Response, Problem> {
    let request: v1::AnswerLookUpRequest = caller.convert("AnswerLookUp", request)?;
    let mut payments = caller.own_payments();
    let call = payments.answer_look_up(caller.request(request));
    let recorded = caller.response(call).await.map_err(Problem::of_charge)?;
    let state = recorded.state.ok_or_else(empty_answer)?.into();
    Ok(json::response(&ChargeStateResponse { state }))
}

/// Gives back any permission of a `begin` whose answer has not reached you.
///
/// Needs the role `charger`. No later copy of that request gets a permission. Safe to
/// repeat.
#[utoipa::path(post, path = "/v1/charges/give-back", request_body = GiveBackRequest, responses(
    (status = 200, description = "The request has no permission any more.", body = GiveBackResponse),
    (status = 409, description = "The cluster has refused.", body = Problem, content_type = "application/problem+json"),
))]
async fn give_back(
    caller: HttpCaller,
    JsonBody(request): JsonBody<GiveBackRequest>,
) -> Result<Response, Problem> {
    let request: v1::GiveBackRequest = caller.convert("GiveBack", request)?;
    let mut payments = caller.own_payments();
    let call = payments.give_back(caller.request(request));
    let given = caller.response(call).await.map_err(Problem::of_charge)?;
    let state = given.state.map(Into::into);
    Ok(json::response(&GiveBackResponse { state }))
}

pub fn empty_answer() -> Problem {
    Problem::new(Code::OutcomeUnknown, "the node's answer is empty")
}
