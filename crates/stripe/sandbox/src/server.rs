//! Starts a sandbox and serves its connections. `SandboxHandle` reaches the same service without
//! HTTP.

use std::fs::File;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::response::{IntoResponse, Response};
use billing_env::{BoxIo, Env, Listener};
use futures::FutureExt;
use http::header::CONTENT_TYPE;
use http::{Request, StatusCode};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use serde_json::Value;
use tokio::sync::{Semaphore, oneshot};
use tokio::task::JoinHandle;
use tower::ServiceExt;

use crate::error::ApiError;
use crate::faults::Faults;
use crate::limits::CONNECTIONS_MAX;
use crate::routes;
use crate::service::{ResponseLost, Service};
use crate::settings::Settings;
use crate::webhooks::{WebhookEndpoint, WebhookSender};

/// Why a sandbox did not start. It does not listen.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(
        "cannot listen on {address} (another process there? --listen 127.0.0.1:0 takes a free port)"
    )]
    Listen { address: String, source: io::Error },
    #[error("cannot append the books to {path}")]
    Journal { path: String, source: io::Error },
    #[error("cannot continue with the state in {path}")]
    State { path: String, source: io::Error },
    #[error("live keys are accepted only over TLS (--live needs --tls-cert and --tls-key)")]
    LiveWithoutTls,
}

/// A running sandbox. Dropping it stops it.
pub struct Sandbox {
    address: std::net::SocketAddr,
    sandbox_handle: SandboxHandle,
    stop: oneshot::Sender<()>,
    accepting: JoinHandle<()>,
}

impl Sandbox {
    /// Listens on `address` (port 0 selects a free port) and serves requests on the current
    /// runtime. Refuses `settings.live` without TLS.
    pub async fn start(env: Env, settings: Settings, address: &str) -> Result<Sandbox, StartError> {
        if settings.live && settings.tls.is_none() {
            return Err(StartError::LiveWithoutTls);
        }
        let sandbox_handle = SandboxHandle::new(env.clone(), settings)?;
        let listen_error = |source| StartError::Listen {
            address: address.to_owned(),
            source,
        };
        let listener = env.net.listen(address).await.map_err(listen_error)?;
        let local = listener.local_addr().map_err(listen_error)?;
        let (stop, stopped) = oneshot::channel();
        let accepting = tokio::spawn(accept(listener, sandbox_handle.clone(), stopped));
        Ok(Sandbox {
            address: local,
            sandbox_handle,
            stop,
            accepting,
        })
    }

    /// The address, with the actual port.
    pub fn local_addr(&self) -> std::net::SocketAddr {
        self.address
    }

    pub fn sandbox_handle(&self) -> SandboxHandle {
        self.sandbox_handle.clone()
    }

    /// Stops accepting connections and closes the open ones. Requests that have begun still
    /// complete.
    pub async fn stop(self) {
        // If the accept loop has already ended, nothing receives this signal.
        let _ = self.stop.send(());
        if let Err(error) = self.accepting.await {
            tracing::error!(%error, "the accept loop failed");
        }
    }
}

/// Direct access to the provider, without HTTP: its books and its faults. Cheap to clone.
#[derive(Clone)]
pub struct SandboxHandle {
    service: Arc<Service>,
    router: Router,
}

impl SandboxHandle {
    /// Creates a sandbox that listens on no port. Opens the journal and replays the state file, if
    /// the settings name them.
    pub fn new(env: Env, settings: Settings) -> Result<SandboxHandle, StartError> {
        let journal = settings
            .journal
            .as_ref()
            .map(|path| {
                let file = File::options().create(true).append(true).open(path);
                let path = path.display().to_string();
                file.map_err(|source| StartError::Journal { path, source })
            })
            .transpose()?;
        let service = Arc::new(Service::new(env, settings, journal));
        if let Some(path) = &service.settings.state_file {
            let restored = service.restore(path, routes::route);
            restored.map_err(|source| StartError::State {
                path: path.display().to_string(),
                source,
            })?;
        }
        let router = routes::router(service.clone());
        Ok(SandboxHandle { service, router })
    }

    /// The books (the charges of each invoice, and totals), as `GET /_config/books` returns them.
    pub fn books(&self) -> Value {
        self.service.books()
    }

    /// Forgets all stored responses, as after the retention. Returns their number.
    pub fn forget_keys(&self) -> usize {
        self.service.state().keys.forget_all()
    }

    /// Hides all PaymentIntents and charges from the API, as if another account were used. The
    /// books and the idempotency keys stay. Returns the number of hidden PaymentIntents.
    pub fn forget_objects(&self) -> usize {
        self.service.state().provider.forget_objects()
    }

    /// Does the same as a `POST` of `form` to a path under `/_config/`, for a simulation without a
    /// connection. Returns the response, or the error as JSON.
    pub fn configure(&self, path: &str, form: &str) -> Result<Value, Value> {
        self.answer_at_once("POST", path, form)
    }

    /// Executes a request of the API at once, without a key and without faults, as for a customer
    /// or in the dashboard. `path` begins with `/v1/` or `/_config/`, and may have a query.
    pub fn execute(&self, method: &str, path: &str, form: &str) -> Result<Value, Value> {
        if path.starts_with("/v1/") {
            self.answer_at_once(method, &format!("/_config{path}"), form)
        } else {
            self.answer_at_once(method, path, form)
        }
    }

    fn answer_at_once(&self, method: &str, path: &str, form: &str) -> Result<Value, Value> {
        let no_route = || ApiError::no_route(method, path).to_json();
        if !path.starts_with("/_config/") {
            return Err(no_route());
        }
        let answer = async {
            let request = Request::builder()
                .method(method)
                .uri(path)
                .body(form.to_owned().into())
                .ok()?;
            let (parts, body) = self.answer(request).await?.into_parts();
            let body = axum::body::to_bytes(body, usize::MAX).await.ok()?;
            Some((parts.status, serde_json::from_slice(&body).ok()?))
        };
        match answer.now_or_never().flatten().ok_or_else(no_route)? {
            (StatusCode::OK, value) => Ok(value),
            (_, error) => Err(error),
        }
    }

    /// Answers a request as if it came over a connection. `None`: a fault lost the response.
    pub async fn answer(&self, request: Request<Body>) -> Option<Response> {
        let Ok(response) = self.router.clone().oneshot(request).await;
        let lost = response.extensions().get::<ResponseLost>().is_some();
        (!lost).then_some(response)
    }

    /// Returns the sender of this sandbox's webhooks. Create only one. Fails if the file of the
    /// delivered events cannot be opened.
    pub fn webhook_sender(&self, endpoint: WebhookEndpoint) -> io::Result<WebhookSender> {
        WebhookSender::open(self.service.clone(), endpoint)
    }

    pub fn set_faults(&self, faults: Faults) {
        self.service.state().faults = faults;
    }
}

async fn accept(
    mut listener: Box<dyn Listener>,
    sandbox_handle: SandboxHandle,
    mut stopped: oneshot::Receiver<()>,
) {
    let slots = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let mut connections = tokio::task::JoinSet::new();
    loop {
        let accepted = tokio::select! {
            _ = &mut stopped => break,
            Some(_) = connections.join_next(), if !connections.is_empty() => continue,
            slot = slots.clone().acquire_owned() => match slot {
                Ok(slot) => tokio::select! {
                    _ = &mut stopped => break,
                    accepted = listener.accept() => accepted.map(|(io, _)| (io, slot)),
                },
                Err(_) => break,
            },
        };
        match accepted {
            Ok((io, slot)) => {
                let sandbox_handle = sandbox_handle.clone();
                connections.spawn(async move {
                    serve_connection(io, sandbox_handle).await;
                    drop(slot);
                });
            }
            Err(error) => {
                // Usually the process has no file descriptors left, until a connection ends.
                tracing::warn!(%error, "accept failed");
                sandbox_handle
                    .service
                    .env
                    .clock
                    .sleep(Duration::from_millis(50))
                    .await;
            }
        }
    }
}

/// The response to a request without [`Settings::required_key`].
fn wrong_key() -> Response {
    let message = "Invalid API Key provided: this sandbox takes only the key in its --key-file.";
    let body = ApiError::unauthorized(message).to_json().to_string();
    let headers = [(CONTENT_TYPE, "application/json")];
    (StatusCode::UNAUTHORIZED, headers, body).into_response()
}

/// Serves HTTP/1.1 on one connection until it ends, over TLS if the settings have a certificate.
pub async fn serve_connection(io: BoxIo, sandbox_handle: SandboxHandle) {
    let io = match &sandbox_handle.service.settings.tls {
        None => io,
        Some(tls) => match tls.accept(io).await {
            Ok(encrypted) => encrypted,
            Err(error) => return tracing::debug!(%error, "TLS handshake failed"),
        },
    };
    let service = service_fn(move |request: Request<Incoming>| {
        let sandbox_handle = sandbox_handle.clone();
        async move {
            if let Some(key) = &sandbox_handle.service.settings.required_key
                && !key.admits(request.headers())
            {
                return Ok(wrong_key());
            }
            sandbox_handle
                .answer(request.map(Body::new))
                .await
                .ok_or(ResponseLost)
        }
    });
    let served = hyper::server::conn::http1::Builder::new()
        .timer(TokioTimer::new())
        .serve_connection(TokioIo::new(io), service)
        .await;
    if let Err(error) = served {
        tracing::debug!(%error, "connection ended");
    }
}
