//! The HTTP server for webhooks. It limits what an unknown sender can use, and answers 200 only
//! when the gate (the payment provider's adapter) has recorded the event or found nothing to
//! record.
//!
//! billing-observe's listener does not fit: it has its own thread, socket and clock, so the
//! simulation cannot run it. It also gives a request only one second at shutdown.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use billing_env::{BoxIo, Clock, ConnectionLimit, ConnectionState, Listener, WhenBusy};
use billing_gate::{EventError, EventRecorder, Receipt, RowPayers};

use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::{Body, Incoming};
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::task::JoinSet;

use crate::stop::StopSignal;

/// A further connection replaces one whose request has not arrived, or waits. Each connection
/// carries one request.
const CONNECTIONS_MAX: usize = 128;
/// Longer headers get status 431.
const HEAD_BYTES_MAX: usize = 32 * 1024;
/// A longer body gets status 413.
const BODY_BYTES_MAX: usize = 512 * 1024;
/// The connection is closed unless the whole request has arrived by then.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// An event that is not recorded by then gets status 503.
const RECORD_TIMEOUT: Duration = Duration::from_secs(15);
/// The pause after `accept` has failed, for example for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(500);
/// Bad signatures are logged at most this often, because any sender can cause them.
const WARN_EVERY: Duration = Duration::from_secs(10);

struct WebhookServer {
    recorder: EventRecorder,
    rows: Option<Arc<dyn RowPayers>>,
    clock: Arc<dyn Clock>,
    /// The monotonic time from which the next bad signature is logged.
    warn_from_ns: AtomicU64,
}

/// Receives the provider's events and records them in the ledger, until `stop`. Then answers the
/// requests that have arrived, and returns. `rows` finds the provider's customer id in an invoice's
/// row, if the worker has a source.
pub async fn serve_webhooks(
    listener: Box<dyn Listener>,
    recorder: EventRecorder,
    rows: Option<Arc<dyn RowPayers>>,
    mut stop: StopSignal,
) {
    let server = Arc::new(WebhookServer {
        clock: recorder.client.env().clock.clone(),
        recorder,
        rows,
        warn_from_ns: AtomicU64::new(0),
    });
    let limit = ConnectionLimit::new(CONNECTIONS_MAX, WhenBusy::Wait, server.clock.clone());
    let mut listener = limit.apply(listener);
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            biased;
            () = stop.received() => break,
            Some(_) = connections.join_next() => {}
            accepted = listener.accept() => match accepted {
                Ok((io, sender)) => {
                    let state = limit.state_of(sender);
                    connections.spawn(server.clone().serve(io, state, stop.clone()));
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection for webhooks");
                    server.clock.sleep(ACCEPT_PAUSE).await;
                }
            },
        }
    }
    drop(listener);
    while connections.join_next().await.is_some() {}
}

impl WebhookServer {
    async fn serve(self: Arc<Self>, io: BoxIo, state: ConnectionState, mut stop: StopSignal) {
        let service = service_fn(|request| async {
            let (status, text) = self.answer(request, &state).await;
            Ok::<_, Infallible>(response(status, text))
        });
        let connection = http1::Builder::new()
            .keep_alive(false)
            .half_close(true) // Recording goes on when the sender stops waiting.
            .max_header_size(HEAD_BYTES_MAX)
            .serve_connection(TokioIo::new(io), service);
        // After a broken connection the provider sends the event again, so errors are dropped.
        let mut connection = pin!(connection);
        tokio::select! {
            _ = &mut connection => return,
            () = self.clock.sleep(READ_TIMEOUT) => {}
            () = stop.received() => {}
        }
        if state.is_busy() {
            // The response fits into the socket's buffer, so a slow reader cannot delay this.
            let _ = connection.await;
        }
    }

    /// Marks the connection as busy when it has read the whole request.
    async fn answer(
        &self,
        request: Request<Incoming>,
        state: &ConnectionState,
    ) -> (StatusCode, String) {
        let (head, body) = request.into_parts();
        let sender = self.recorder.gate.webhook_sender();
        if head.method != Method::POST {
            let provider = sender.map_or("the provider", |sender| sender.name);
            let why = format!("send {provider}'s events with POST");
            return (StatusCode::METHOD_NOT_ALLOWED, why);
        }
        let too_large = || {
            let why = format!("an event has at most {BODY_BYTES_MAX} bytes");
            (StatusCode::PAYLOAD_TOO_LARGE, why)
        };
        if body.size_hint().lower() > BODY_BYTES_MAX as u64 {
            return too_large();
        }
        // Copies each chunk, because `collect` would keep a buffer for each one-byte chunk.
        let mut chunks = Limited::new(body, BODY_BYTES_MAX);
        let mut body = Vec::new();
        while let Some(frame) = chunks.frame().await {
            match frame {
                Ok(frame) => body.extend_from_slice(&frame.into_data().unwrap_or_default()),
                Err(error) if error.is::<LengthLimitError>() => return too_large(),
                Err(error) => return (StatusCode::BAD_REQUEST, error.to_string()),
            }
        }
        state.set_busy(true);
        let signature = sender
            .and_then(|sender| head.headers.get(sender.signature_header))
            .and_then(|value| value.to_str().ok())
            .unwrap_or_default();
        let rows = self.rows.as_deref();
        let received = tokio::select! {
            received = self.recorder.receive_with(signature, &body, rows) => received,
            () = self.clock.sleep(RECORD_TIMEOUT) => {
                Err(EventError::TryLater("no answer from the cluster or the provider".to_owned()))
            }
        };
        self.recorder.gate.metrics().count_webhook(&received);
        let error = match received {
            Ok(Receipt::Recorded) => return (StatusCode::OK, "recorded".to_owned()),
            Ok(Receipt::Ignored(why)) => return (StatusCode::OK, format!("ignored: {why}")),
            Err(error) => error,
        };
        let (status, logged) = match error {
            EventError::Signature(_) => (StatusCode::BAD_REQUEST, self.may_warn()),
            EventError::Unusable(_) => (StatusCode::BAD_REQUEST, true),
            EventError::TryLater(_) => (StatusCode::SERVICE_UNAVAILABLE, true),
        };
        let why = format!("{:.500}", error.to_string());
        if logged {
            tracing::warn!(status = status.as_u16(), why, "webhook refused");
        }
        (status, why)
    }

    fn may_warn(&self) -> bool {
        let now = self.clock.monotonic();
        let due = now.0 >= self.warn_from_ns.load(Ordering::Relaxed);
        if due {
            self.warn_from_ns
                .store((now + WARN_EVERY).0, Ordering::Relaxed);
        }
        due
    }
}

fn response(status: StatusCode, text: String) -> Response<String> {
    let mut response = Response::new(text + "\n");
    *response.status_mut() = status;
    response.headers_mut().extend([
        (ALLOW, HeaderValue::from_static("POST")),
        (CONTENT_TYPE, HeaderValue::from_static("text/plain")),
    ]);
    response
}
