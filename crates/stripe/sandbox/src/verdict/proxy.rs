//! Stands between a caller and the server that it calls, so that the test (`Trial`) decides when a
//! reply is sent. Each run of the job and the worker have their own port, which tells their
//! requests apart.

use std::time::Duration;

use anyhow::Context;
use axum::body::{Body, to_bytes};
use axum::response::Response;
use billing_sandbox::{BODY_BYTES_MAX, CONNECTIONS_MAX, SandboxHandle};
use bytes::Bytes;
use http::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

/// Between two attempts to connect to a worker that is starting.
const CONNECT_PAUSE: Duration = Duration::from_millis(20);

/// A request that waits for its reply.
pub struct PendingRequest {
    /// The run of the job that sent it. `None`: billingd's worker did.
    pub run: Option<usize>,
    pub request: Request<Bytes>,
    /// Dropping it closes the connection without a reply.
    pub reply_to: oneshot::Sender<Response>,
}

/// A response, and its body as JSON.
pub type JsonResponse = (Response, Value);

/// Passes the requests of one caller to the trial. Dropping the future closes all connections.
pub async fn accept(
    listener: TcpListener,
    run: Option<usize>,
    requests: mpsc::Sender<PendingRequest>,
) -> std::io::Result<()> {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            Some(_) = connections.join_next() => {}
            accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => {
                connections.spawn(serve(accepted?.0, run, requests.clone()));
            }
        }
    }
}

async fn serve(stream: TcpStream, run: Option<usize>, requests: mpsc::Sender<PendingRequest>) {
    let requests = &requests;
    let service = service_fn(|request: Request<Incoming>| async move {
        let (parts, body) = request.into_parts();
        let request = Request::from_parts(parts, to_bytes(Body::new(body), BODY_BYTES_MAX).await?);
        let (reply_to, reply) = oneshot::channel();
        requests
            .send(PendingRequest {
                run,
                request,
                reply_to,
            })
            .await?;
        anyhow::Ok(reply.await?)
    });
    // Kills and lost replies end a connection with an error.
    let _ = http1::Builder::new()
        .serve_connection(TokioIo::new(stream), service)
        .await;
}

/// Lets the provider execute a request.
pub async fn ask_provider(
    provider: &SandboxHandle,
    request: &Request<Bytes>,
) -> anyhow::Result<JsonResponse> {
    let response = provider.answer(request.clone().map(Body::from)).await;
    read(response.context("the sandbox failed")?).await
}

/// Passes a request to the worker at `address`. Waits for a worker that is not running, as a load
/// balancer would. Fails if the worker dies before it has answered.
pub async fn ask_worker(address: &str, request: &Request<Bytes>) -> anyhow::Result<JsonResponse> {
    let stream = loop {
        match TcpStream::connect(address).await {
            Ok(stream) => break TokioIo::new(stream),
            Err(_) => tokio::time::sleep(CONNECT_PAUSE).await,
        }
    };
    let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await?;
    let answer = async move {
        let response = sender.send_request(request.clone().map(Body::from)).await?;
        read(response.map(Body::new)).await
    };
    // The connection ends when `answer` has dropped its sender.
    tokio::join!(answer, connection).0
}

async fn read(response: Response) -> anyhow::Result<JsonResponse> {
    let (parts, body) = response.into_parts();
    let body = to_bytes(body, usize::MAX).await?;
    let json = serde_json::from_slice(&body).unwrap_or_default();
    Ok((Response::from_parts(parts, body.into()), json))
}
