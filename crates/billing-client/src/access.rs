//! Sends the client's token with each call, and recognizes failures that only other credentials
//! can solve.

use std::task::{Context, Poll};

use billing_proto::Failure;
use billing_tls::Token;
use tonic::{Code, body::Body, transport};
use tower::Service;

/// Whether the call failed because of a certificate, a token or a missing role. Nothing was
/// applied, and a retry fails too until an operator acts.
#[must_use]
pub fn is_denied(failure: &Failure) -> bool {
    matches!(failure, Failure::NotApplied(status) if denies(status.code()))
}

pub(crate) fn denies(code: Code) -> bool {
    matches!(code, Code::Unauthenticated | Code::PermissionDenied)
}

/// A connection to one node that adds the token and the trace to each call.
#[derive(Clone)]
pub(crate) struct Channel {
    pub connection: transport::Channel,
    pub token: Option<Token>,
    pub trace_parent: fn() -> Option<String>,
}

impl Service<http::Request<Body>> for Channel {
    type Response = http::Response<Body>;
    type Error = transport::Error;
    type Future = transport::channel::ResponseFuture;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.connection.poll_ready(cx)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        if let Some(token) = &self.token {
            token.authorize(request.headers_mut());
        }
        if let Some(Ok(parent)) = (self.trace_parent)().map(http::HeaderValue::try_from) {
            request.headers_mut().insert("traceparent", parent);
        }
        self.connection.call(request)
    }
}
