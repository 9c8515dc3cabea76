//! The HTTP side of a payment provider. It passes each request on, and decides nothing.

use anyhow::{Context, Result, bail};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response};
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use serde_json::Value;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

const BODY_BYTES_MAX: usize = 4_096;

/// The body of `POST /charges`.
#[derive(Clone, Debug, Deserialize)]
pub struct Charge {
    pub invoice_id: String,
    pub amount_minor: i64,
    /// The caller's own name for the request. A provider with keys takes it as the key.
    #[serde(default)]
    pub reference: String,
}

/// What a request asks of the provider.
pub enum Action {
    Charge(Charge),
    /// Lists the payments with this reference.
    Search(String),
    /// Lists the payments of the invoice with this id.
    SearchInvoice(String),
    ListReturns,
}

/// A request that waits for its answer.
pub struct Call {
    /// The instance that has sent it.
    pub caller: usize,
    pub action: Action,
    /// Takes the status and the body. If it is dropped, the connection closes without an answer.
    pub answer: oneshot::Sender<(u16, Value)>,
}

/// Accepts the requests of one instance. Each instance has a port of its own, so that a fault can
/// kill the sender of a request.
pub async fn serve(listener: TcpListener, caller: usize, calls: mpsc::Sender<Call>) {
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        while connections.try_join_next().is_some() {}
        let calls = calls.clone();
        let service = service_fn(move |request| pass_on(request, caller, calls.clone()));
        connections.spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}

async fn pass_on(
    request: Request<Incoming>,
    caller: usize,
    calls: mpsc::Sender<Call>,
) -> Result<Response<Full<Bytes>>> {
    let action = read_action(request).await?;
    let (answer, answered) = oneshot::channel();
    let call = Call {
        caller,
        action,
        answer,
    };
    calls.send(call).await.ok().context("the run has ended")?;
    let (status, body) = answered.await?;
    let response = Response::builder()
        .status(status)
        // Some HTTP libraries send again if a connection that they have used before breaks.
        .header("connection", "close")
        .header("content-type", "application/json");
    Ok(response.body(Full::from(body.to_string()))?)
}

async fn read_action(request: Request<Incoming>) -> Result<Action> {
    match (request.method(), request.uri().path()) {
        (&Method::GET, "/payments") => {
            let query = request.uri().query().unwrap_or_default();
            match query.split_once('=') {
                Some(("reference", reference)) => Ok(Action::Search(reference.to_owned())),
                Some(("invoice_id", id)) => Ok(Action::SearchInvoice(id.to_owned())),
                _ => bail!("no reference, and no invoice_id"),
            }
        }
        (&Method::GET, "/returns") => Ok(Action::ListReturns),
        _ => {
            let body = Limited::new(request.into_body(), BODY_BYTES_MAX).collect();
            let body = body.await.map_err(anyhow::Error::from_boxed)?.to_bytes();
            Ok(Action::Charge(serde_json::from_slice(&body)?))
        }
    }
}
