//! Stands between the job and the provider, so that the trial decides when a reply is sent. Each
//! run has its own port, which tells the requests of overlapping runs apart.

use anyhow::Context;
use axum::body::{Body, to_bytes};
use axum::response::Response;
use billing_sandbox::{BODY_BYTES_MAX, CONNECTIONS_MAX, Witness};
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

/// A request of the job.
pub struct JobRequest {
    pub run: usize,
    pub request: Request<Bytes>,
    /// Dropping it closes the connection without a reply.
    pub reply_to: oneshot::Sender<Response>,
}

/// Passes the requests of one run to the trial. Dropping the future closes all connections.
pub async fn accept(
    listener: TcpListener,
    run: usize,
    requests: mpsc::Sender<JobRequest>,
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

async fn serve(stream: TcpStream, run: usize, requests: mpsc::Sender<JobRequest>) {
    let requests = &requests;
    let service = service_fn(|request: Request<Incoming>| async move {
        let (parts, body) = request.into_parts();
        let request = Request::from_parts(parts, to_bytes(Body::new(body), BODY_BYTES_MAX).await?);
        let (reply_to, reply) = oneshot::channel();
        requests
            .send(JobRequest {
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

/// Lets the provider execute a request. Returns the response, and its body as JSON.
pub async fn forward(
    provider: &Witness,
    request: &Request<Bytes>,
) -> anyhow::Result<(Response, Value)> {
    let response = provider.answer(request.clone().map(Body::from)).await;
    let (parts, body) = response.context("the sandbox failed")?.into_parts();
    let body = to_bytes(body, usize::MAX).await?;
    let json = serde_json::from_slice(&body).unwrap_or_default();
    Ok((Response::from_parts(parts, body.into()), json))
}
