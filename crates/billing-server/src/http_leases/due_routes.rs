//! The route that hands out due invoices. The doc comments of the handler, the types and their fields
//! are text of the OpenAPI file.

use std::time::Duration;

use axum::Extension;
use axum::response::Response;
use billing_observe::ExtraTime;
use billing_proto::{Failure, v1};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::charge_bodies::{provider, zero_if_unset};
use super::json::{self, JsonBody};
use super::problem::Problem;
use super::services::{HttpCaller, Services};

/// Returns the route with its description.
pub fn all() -> OpenApiRouter<Services> {
    OpenApiRouter::new().routes(routes!(get_due_invoices))
}

/// Which due invoices you want.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct GetDueInvoicesRequest {
    /// As in `begin`. An invoice has the provider of its newest submission, or else of its first `begin`.
    #[schema(min_length = 1, max_length = 64, example = "mollie")]
    provider: Option<String>,
    /// Only ids that begin with this text.
    #[schema(max_length = 128)]
    prefix: Option<String>,
    /// The most ids to return. Ask only for as many as you can begin at once. Default: 100.
    #[schema(minimum = 1, maximum = 1_000)]
    limit: Option<u32>,
    /// How long to wait while no invoice is due. Default: no wait.
    #[schema(minimum = 0, maximum = 60_000)]
    wait_ms: Option<u64>,
}

/// The invoices for which `begin` would be of use now.
#[derive(Serialize, ToSchema)]
struct DueInvoices {
    invoice_ids: Vec<String>,
}

/// Returns invoices for which an attempt may begin, or a look-up, a check or a probe is due.
///
/// Needs the role `charger`. This is only advice, so an id that two callers get does no harm. An id
/// whose state no call changes comes again after ten seconds, and then at doubling intervals of up to
/// an hour.
#[utoipa::path(post, path = "/v1/charges/get-due-invoices", request_body = GetDueInvoicesRequest, responses(
    (status = 200, description = "The ids, which may be none.", body = DueInvoices),
))]
async fn get_due_invoices(
    caller: HttpCaller,
    Extension(extra_time): Extension<ExtraTime>,
    JsonBody(body): JsonBody<GetDueInvoicesRequest>,
) -> Result<Response, Problem> {
    let request = v1::GetDueInvoicesRequest {
        provider: provider(body.provider)?,
        prefix: body.prefix.unwrap_or_default(),
        limit: zero_if_unset("limit", body.limit)?,
        wait_ms: body.wait_ms.unwrap_or(0),
    };
    let wait = Duration::from_millis(request.wait_ms);
    let _permit = (!wait.is_zero())
        .then(|| caller.begin_waiting_read())
        .transpose()?;
    extra_time.allow(wait);
    let mut invoices = caller.own_invoices();
    let call = invoices.get_due_invoices(caller.request(request));
    let due = caller.response(call).await.map_err(Failure::of_read);
    let invoice_ids = due.map_err(Problem::of_charge)?.invoice_ids;
    Ok(json::response(&DueInvoices { invoice_ids }))
}
