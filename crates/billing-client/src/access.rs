//! Sends the client's token with each call, and recognizes failures that only other credentials
//! can solve.

use std::task::{Context, Poll};

use billing_env::BoxFuture;
use billing_proto::Failure;
use billing_tls::Token;
use tonic::{Code, Status, body::Body, transport};
use tower::Service;

use crate::same_cluster::{ClusterFolder, Target};
use crate::same_ledger::LedgerName;

/// Whether the call failed because of a certificate, a token or a missing role. Nothing was
/// applied, and a retry fails too until an operator acts.
#[must_use]
pub fn is_denied(failure: &Failure) -> bool {
    matches!(failure, Failure::NotApplied(status) if denies(status.code()))
}

/// Whether the code means that the node refused the caller's credentials or roles.
pub(crate) fn denies(code: Code) -> bool {
    matches!(code, Code::Unauthenticated | Code::PermissionDenied)
}

/// A connection to one node that adds the token and the `traceparent` header to each call. It also
/// checks that the node is of the endpoints' cluster and of the client's ledger: see
/// `same_cluster.rs` and `same_ledger.rs`.
#[derive(Clone)]
pub(crate) struct Channel {
    pub connection: transport::Channel,
    pub target: Target,
    pub folder: ClusterFolder,
    pub ledger: LedgerName,
    pub token: Option<Token>,
    pub trace_parent: fn() -> Option<String>,
}

impl Service<http::Request<Body>> for Channel {
    type Response = http::Response<Body>;
    type Error = Status;
    type Future = BoxFuture<'static, Result<Self::Response, Status>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.connection.poll_ready(cx).map_err(transport_failed)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let target = self.target;
        let folder = self.folder.clone();
        if let Err(status) = folder.address_call(target, request.uri_mut()) {
            return Box::pin(async { Err(status) });
        }
        let expected = self.ledger.address_call(&mut request);
        if let Some(token) = &self.token {
            token.authorize(request.headers_mut());
        }
        if let Some(Ok(parent)) = (self.trace_parent)().map(http::HeaderValue::try_from) {
            request.headers_mut().insert("traceparent", parent);
        }
        let sent = self.connection.call(request);
        Box::pin(async move {
            let response = sent.await.map_err(transport_failed)?;
            if let Some(expected) = expected {
                expected.check_response(response.headers())?;
            }
            folder.check_response(target, response.headers())?;
            Ok(response)
        })
    }
}

fn transport_failed(error: transport::Error) -> Status {
    Status::from_error(Box::new(error))
}
