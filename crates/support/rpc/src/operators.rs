//! Serves the client API on the Unix socket where local programs present the operator token.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use billing_access::{OperatorListener, OperatorToken};
use billing_env::{BoxFuture, Clock};
use futures::{StreamExt, stream};
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::UnixStream;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tonic::codegen::StdError;
use tower::ServiceExt;

use crate::ClientApi;

/// One more connection waits in the kernel's backlog. Only root and the node's user can open one.
const CONNECTIONS_MAX: usize = 1_024;
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(10);
const ACCEPT_RETRY: Duration = Duration::from_millis(50);

/// Serves `api` on the operator's Unix socket until `stop` is cancelled, then finishes the calls in
/// flight. Each connection begins with the handshake for `token`. With a wrong token, its calls
/// have no identity.
pub fn serve_operators(
    listener: OperatorListener,
    token: OperatorToken,
    api: ClientApi,
    clock: Arc<dyn Clock>,
    stop: CancellationToken,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let token = &token;
        let api = &api;
        let clock = &*clock;
        let stop = &stop;
        let connections = stream::unfold(listener, |listener| async move {
            loop {
                match stop.run_until_cancelled(listener.accept()).await? {
                    Ok(connection) => return Some((connection, listener)),
                    Err(error) => tracing::warn!(%error, "a connection could not be accepted"),
                }
                clock.sleep(ACCEPT_RETRY).await;
            }
        });
        let serve = |connection| async move {
            if let Err(error) = serve(connection, token, api.clone(), clock, stop).await {
                tracing::debug!(%error, "an operator's connection failed");
            }
        };
        connections
            .for_each_concurrent(CONNECTIONS_MAX, serve)
            .await;
    })
}

async fn serve(
    (mut stream, port): (UnixStream, SocketAddr),
    token: &OperatorToken,
    api: ClientApi,
    clock: &dyn Clock,
    stop: &CancellationToken,
) -> Result<(), StdError> {
    let origin = tokio::select! {
        origin = token.check(&mut stream, port) => origin?,
        () = clock.sleep(HANDSHAKE_WITHIN) => return Err("no token in time".into()),
    };
    let service = hyper::service::service_fn(move |mut request: http::Request<Incoming>| {
        request.extensions_mut().insert(origin.clone());
        api.clone().oneshot(request.map(Body::new))
    });
    let mut server = http2::Builder::new(TokioExecutor::new());
    server.max_concurrent_streams(crate::serve::STREAMS_PER_CONNECTION_MAX);
    let mut connection = pin!(server.serve_connection(TokioIo::new(stream), service));
    if let Some(ended) = stop.run_until_cancelled(&mut connection).await {
        return Ok(ended?);
    }
    connection.as_mut().graceful_shutdown();
    Ok(connection.await?)
}
