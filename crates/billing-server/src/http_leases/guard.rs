//! Turns away requests that are not meant for these routes or for this ledger, and those of a Unix
//! user that the node does not serve.
//!
//! Keeps web pages from using the routes through a visitor's browser, which can reach a loopback
//! port and sends its client certificate without being asked. No route reads the web UI's cookie.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use billing_access::{Origin, STRANGER_REFUSAL};
use billing_page::Options;
use billing_rpc::LedgerName;
use http::header::ORIGIN;
use http::{HeaderMap, HeaderName, HeaderValue};

use super::problem::{Code, Problem};
use crate::node::Node;

/// Says whether the node that answers is the leader. It names no other node, because a client must
/// call only the addresses that its user has listed.
const IS_LEADER: HeaderName = HeaderName::from_static("billing-is-leader");

/// This node, and the names under which it and its ledger answer.
pub struct ThisNode {
    pub node: Node,
    pub page: Options,
    pub ledger: LedgerName,
}

/// Runs all checks, and tells each program this node's ledger and whether it is the leader. They are
/// one layer, because each layer clones and boxes all layers below it for each request.
pub async fn check(State(own): State<Arc<ThisNode>>, request: Request, next: Next) -> Response {
    let origin = request.extensions().get::<Origin>();
    if origin.is_some_and(|origin| origin.is_stranger) {
        return Problem::new(Code::Forbidden, STRANGER_REFUSAL).into_response();
    }
    if let Err(problem) = only_programs(&own.page, request.headers()) {
        return problem.into_response();
    }
    let mut response = match only_this_ledger(&own.ledger, request.headers()) {
        Ok(()) => next.run(request).await,
        Err(problem) => problem.into_response(),
    };
    own.ledger.add_to(response.headers_mut());
    let is_leader = own.node.leader_elsewhere().is_none() && own.node.leader_hint().is_some();
    let is_leader = HeaderValue::from_static(if is_leader { "true" } else { "false" });
    response.headers_mut().insert(IS_LEADER, is_leader);
    response
}

/// Refuses a request with an `Origin` header, which browsers add to every POST. Without TLS, also
/// refuses a host name that is not this node's, as the web UI does.
fn only_programs(options: &Options, headers: &HeaderMap) -> Result<(), Problem> {
    if headers.contains_key(ORIGIN) {
        let why = "these routes are for programs, not for web pages: send no Origin header";
        return Err(Problem::new(Code::Forbidden, why));
    }
    billing_page::check_host(options, headers).map_err(|why| Problem::new(Code::Forbidden, why))?;
    Ok(())
}

/// Refuses a request whose header `Billing-Ledger` names another ledger.
fn only_this_ledger(ledger: &LedgerName, headers: &HeaderMap) -> Result<(), Problem> {
    ledger.check(headers).map_err(|refusal| {
        let code = if refusal.code() == tonic::Code::Unavailable {
            Code::Unavailable
        } else {
            Code::OtherLedger
        };
        Problem::new(code, refusal.message())
    })
}
