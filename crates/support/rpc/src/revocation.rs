//! Ends the calls and streams of a token when it is revoked.

use std::pin::Pin;
use std::task::{Context, Poll};

use billing_proto::status::outcome_unknown;
use futures::future::{BoxFuture, Either, select};
use http::{HeaderMap, Response};
use hyper::body::{Body as HttpBody, Bytes, Frame};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use tonic::Status;
use tonic::body::Body;

/// The error of a call whose token was revoked. Not UNAUTHENTICATED, which tells a client that
/// nothing was applied.
fn cut_off() -> Status {
    outcome_unknown("the caller's token was revoked or changed during the call")
}

/// Runs `call` and sends its response until `revoked` is cancelled.
pub(crate) fn until_revoked<E: 'static>(
    call: BoxFuture<'static, Result<Response<Body>, E>>,
    revoked: CancellationToken,
) -> BoxFuture<'static, Result<Response<Body>, E>> {
    Box::pin(async move {
        match select(Box::pin(revoked.cancelled_owned()), call).await {
            Either::Left(_) => Ok(cut_off().into_http()),
            Either::Right((response, revoked)) => {
                Ok(response?.map(|body| Body::new(RevocableBody { body, revoked })))
            }
        }
    })
}

struct RevocableBody {
    body: Body,
    revoked: Pin<Box<WaitForCancellationFutureOwned>>,
}

impl HttpBody for RevocableBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.body.is_end_stream() || self.revoked.as_mut().poll(cx).is_pending() {
            return Pin::new(&mut self.body).poll_frame(cx);
        }
        // The response stream owns the request stream, so no further request is read.
        self.body = Body::empty();
        let mut trailers = HeaderMap::new();
        let added = cut_off().add_header(&mut trailers);
        Poll::Ready(Some(added.map(|()| Frame::trailers(trailers))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}
