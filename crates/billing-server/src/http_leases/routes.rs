//! The four lease routes. Each is a POST with the lease's id in its body, because clients and
//! proxies rewrite slashes and dots in a path. The doc comments of the handlers are text of the
//! OpenAPI file.

use std::time::Duration;

use axum::Extension;
use axum::response::Response;
use billing_core::FencingToken;
use billing_observe::ExtraTime;
use billing_proto::ending::{Ending, read_ending};
use billing_proto::{Failure, v1};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::bodies::{
    AcquireRequest, GetRequest, GetResponse, Lease, ReleaseRequest, ReleaseResponse, RenewRequest,
};
use super::json::{self, JsonBody};
use super::problem::{Code, Problem};
use super::services::{HttpCaller, Services};

/// Returns the routes with their descriptions.
pub fn all() -> OpenApiRouter<Services> {
    OpenApiRouter::new()
        .routes(routes!(acquire))
        .routes(routes!(renew))
        .routes(routes!(release))
        .routes(routes!(get))
}

/// Takes a lease, or waits for it.
///
/// Needs the role `worker`. Safe to repeat with a `request_id`. If you hang up while you wait, you
/// leave the queue. After a wait, renew the lease before you work, and count its time from that
/// request. A lease is no permission to charge: `/v1/charges/begin` gives that.
#[utoipa::path(post, path = "/v1/leases/acquire", request_body = AcquireRequest, responses(
    (status = 200, description = "You hold the lease.", body = Lease),
    (status = 409, description = "The cluster has refused. A later try needs a new `request_id`.", body = Problem, content_type = "application/problem+json"),
    (status = 410, description = "The lease of this `request_id` has ended. Ask again with a new one.", body = Problem, content_type = "application/problem+json"),
    (status = 429, description = "Too many requests wait at this node. Repeat the request at another one.", body = Problem, content_type = "application/problem+json"),
))]
async fn acquire(
    caller: HttpCaller,
    Extension(extra_time): Extension<ExtraTime>,
    JsonBody(request): JsonBody<AcquireRequest>,
) -> Result<Response, Problem> {
    let request = v1::AcquireLeaseRequest::try_from(request)?;
    let wait = Duration::from_millis(request.wait_ms);
    let _permit = (!wait.is_zero()).then(|| caller.begin_wait()).transpose()?;
    extra_time.allow(wait);
    // The listener drops this future when the client hangs up, which withdraws the waiter.
    let mut leases = caller.leases();
    let call = leases.acquire_lease(caller.request(request));
    let granted = caller.response_to_new_work(call).await?;
    let mut lease = required(granted.lease)?;
    lease.open_attempt = granted.open_attempt.map(|attempt| (*attempt).into());
    Ok(json::response(&lease))
}

/// Extends a lease by its TTL, counted from now.
///
/// Needs the role `worker`. Safe to repeat.
#[utoipa::path(post, path = "/v1/leases/renew", request_body = RenewRequest, responses(
    (status = 200, description = "You still hold the lease.", body = Lease),
    (status = 410, description = "The lease has ended. Stop your work.", body = Problem, content_type = "application/problem+json"),
))]
async fn renew(
    caller: HttpCaller,
    JsonBody(request): JsonBody<RenewRequest>,
) -> Result<Response, Problem> {
    let request = v1::RenewLeaseRequest::try_from(request)?;
    let mut leases = caller.leases();
    let call = leases.renew_lease(caller.request(request));
    let lease = required(caller.response(call).await?.lease)?;
    Ok(json::response(&lease))
}

/// Ends a lease, and says whether you had lost it.
///
/// Needs the role `worker`. Safe to repeat.
#[utoipa::path(post, path = "/v1/leases/release", request_body = ReleaseRequest, responses(
    (status = 200, description = "The lease has ended, now or before.", body = ReleaseResponse),
))]
async fn release(
    caller: HttpCaller,
    JsonBody(request): JsonBody<ReleaseRequest>,
) -> Result<Response, Problem> {
    let request = v1::ReleaseLeaseRequest::try_from(request)?;
    let mut leases = caller.leases();
    let call = leases.release_lease(caller.request(request.clone()));
    let was_current = caller.response(call).await?.was_current;
    let lost = !was_current && ending(&caller, &request).await? == Ending::Revoked;
    Ok(json::response(&ReleaseResponse { lost }))
}

/// Reads how the lease had ended before this release.
async fn ending(caller: &HttpCaller, release: &v1::ReleaseLeaseRequest) -> Result<Ending, Failure> {
    let read_page = |page| async move {
        let mut invoices = caller.invoices();
        let call = invoices.get_invoice_history(caller.request(page));
        caller.response(call).await.map_err(Failure::of_read)
    };
    read_ending(&release.invoice_id, FencingToken(release.token), read_page).await
}

/// Reads the lease on an id.
///
/// Needs the role `reader`. The answer includes every change that was confirmed before the request.
#[utoipa::path(post, path = "/v1/leases/get", request_body = GetRequest, responses(
    (status = 200, description = "The lease, or null.", body = GetResponse),
))]
async fn get(
    caller: HttpCaller,
    JsonBody(request): JsonBody<GetRequest>,
) -> Result<Response, Problem> {
    let mut leases = caller.leases();
    let call = leases.get_lease(caller.request(v1::GetLeaseRequest::from(request)));
    let found = caller.response(call).await.map_err(Failure::of_read)?;
    let lease = found.lease.map(Lease::from);
    Ok(json::response(&GetResponse { lease }))
}

fn required(lease: Option<v1::Lease>) -> Result<Lease, Problem> {
    let missing = || Problem::new(Code::OutcomeUnknown, "the node's answer has no lease");
    lease.map(Lease::from).ok_or_else(missing)
}
