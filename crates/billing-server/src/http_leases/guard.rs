//! Turns away requests that are not meant for these routes or for this ledger.
//!
//! Keeps web pages from using the routes through a visitor's browser, which can reach a loopback
//! port and sends its client certificate without being asked. No route reads the web UI's cookie.

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use billing_page::Options;
use billing_rpc::LedgerName;
use http::header::ORIGIN;

use super::problem::{Code, Problem};

/// Refuses a request with an `Origin` header, which browsers add to every POST. Without TLS, also
/// refuses a host name that is not this node's, as the web UI does.
pub async fn only_programs(
    State(options): State<Options>,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    if request.headers().contains_key(ORIGIN) {
        let why = "these routes are for programs, not for web pages: send no Origin header";
        return Err(Problem::new(Code::Forbidden, why));
    }
    billing_page::check_host(&options, request.headers())
        .map_err(|why| Problem::new(Code::Forbidden, why))?;
    Ok(next.run(request).await)
}

/// Refuses a request whose header `Billing-Ledger` names another ledger, and names this node's in
/// each response.
pub async fn only_this_ledger(
    State(ledger): State<LedgerName>,
    request: Request,
    next: Next,
) -> Response {
    let mut response = match ledger.check(request.headers()) {
        Ok(()) => next.run(request).await,
        Err(refusal) if refusal.code() == tonic::Code::Unavailable => {
            Problem::new(Code::Unavailable, refusal.message()).into_response()
        }
        Err(refusal) => Problem::new(Code::OtherLedger, refusal.message()).into_response(),
    };
    ledger.add_to(response.headers_mut());
    response
}
