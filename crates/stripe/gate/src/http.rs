//! HTTP/1.1 to the provider. Connecting, with the TLS handshake, and sending are separate steps,
//! because the gate checks its lease between them. Never repeats a request and never follows a
//! redirect.

use std::sync::LazyLock;
use std::time::Duration;

use billing_env::{Env, MonoTime, VERSION, within};
use bytes::Bytes;
use http::header::{HeaderMap, HeaderValue};
use http::{Method, Request, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1::SendRequest;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::endpoint::Endpoint;
use crate::https_proxy::HttpsProxy;
use crate::tls::TlsHandshake;
use crate::urgent::is_urgent;

/// The most connections to the provider for ordinary requests, and as many for urgent ones, for
/// which an API caller waits. A further request waits up to `CONNECT_TIMEOUT` for a free one.
pub const CONNECTIONS_MAX: usize = 64;
/// The most bytes of a response body. The outcome of a request with a longer response is unknown.
pub const ANSWER_BYTES_MAX: usize = 1024 * 1024;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest idle time before a connection is closed instead of reused. Servers close idle
/// connections, and one that closes as a charge is sent leaves its outcome unknown.
const IDLE_MAX: Duration = Duration::from_secs(4);
static USER_AGENT: LazyLock<String> = LazyLock::new(|| format!("billingd/{VERSION}"));

/// A request to the provider. `Connections` adds `Host` and `User-Agent`, the gate the credential.
#[derive(Clone, Debug)]
pub struct HttpRequest {
    pub method: Method,
    pub path: String,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl HttpRequest {
    pub fn get(path: String) -> HttpRequest {
        HttpRequest {
            method: Method::GET,
            path,
            headers: HeaderMap::new(),
            body: Bytes::new(),
        }
    }
}

/// Escapes an id for use in a path or a query, as a form does: a space becomes `+`.
pub fn path_segment(id: &str) -> String {
    form_urlencoded::byte_serialize(id.as_bytes()).collect()
}

/// A response that was read to its end.
#[derive(Clone, Debug)]
pub struct HttpResponse {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl HttpResponse {
    /// Builds a response without headers, for tests.
    #[cfg(any(test, fuzzing))]
    pub fn with(status: u16, body: impl AsRef<[u8]>) -> HttpResponse {
        HttpResponse {
            status: StatusCode::from_u16(status).expect("a status"),
            headers: HeaderMap::new(),
            body: Bytes::copy_from_slice(body.as_ref()),
        }
    }

    /// Returns the value of a header. None: the header is missing, or is not ASCII.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// Parses the body. The error is that of `describe_unreadable`.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, String> {
        serde_json::from_slice(&self.body).map_err(|_| self.describe_unreadable())
    }

    /// Returns the wait in the `Retry-After` header if that is a number of seconds. Ignores its
    /// other form, a date.
    pub fn retry_after(&self) -> Option<Duration> {
        self.header("retry-after")?
            .trim()
            .parse()
            .ok()
            .map(Duration::from_secs)
    }

    /// Names the likely cause of a response that is not in the provider's format. Knows a redirect
    /// and a web page. The text has the status, and never the body.
    pub fn describe_unreadable(&self) -> String {
        let status = self.status.as_u16();
        let start = self.body.trim_ascii_start();
        if let Some(target) = self
            .header("location")
            .filter(|_| self.status.is_redirection())
        {
            let target = target.split('?').next().unwrap_or_default();
            return format!(
                "{status}: a redirect to {target}, which is not followed: correct the provider's URL"
            );
        }
        if start.starts_with(b"<") {
            return format!(
                "{status} with a web page instead of an API response: a proxy or a guest network answered, or the provider's URL is wrong"
            );
        }
        format!("{status} with a body that is not in the provider's format")
    }
}

/// No connection was made, so nothing was sent.
#[derive(Debug, thiserror::Error)]
#[error("no connection to {address}: {cause}")]
pub struct NotConnected {
    address: String,
    cause: String,
}

/// The request was sent and no usable response came. The provider may have carried it out.
#[derive(Debug, thiserror::Error)]
pub enum NoResponse {
    #[error("no answer within {0:?}")]
    TimedOut(Duration),
    #[error("the connection broke: {0}")]
    Broke(#[from] hyper::Error),
    #[error("the response is unreadable: {0}")]
    Unreadable(String),
}

/// A pool of connections to one provider.
pub struct Connections {
    env: Env,
    address: String,
    host: HeaderValue,
    base_path: String,
    tls: Option<TlsHandshake>,
    proxy: Option<HttpsProxy>,
    slots: Semaphore,
    /// Urgent requests have slots of their own, so that they do not wait behind a batch of charges.
    urgent_slots: Semaphore,
    idle: Mutex<Vec<(SendRequest<Full<Bytes>>, MonoTime)>>,
}

/// An open connection that can send one request.
pub struct ReadyConnection<'a> {
    pool: &'a Connections,
    sender: SendRequest<Full<Bytes>>,
    _slot: SemaphorePermit<'a>,
}

impl Connections {
    /// Creates an empty pool. Without `tls` it speaks plain HTTP, and without `proxy` it connects
    /// directly.
    pub fn new(
        env: Env,
        endpoint: &Endpoint,
        tls: Option<TlsHandshake>,
        proxy: Option<HttpsProxy>,
    ) -> Result<Connections, http::Error> {
        Ok(Connections {
            env,
            address: endpoint.address(),
            host: HeaderValue::from_str(&endpoint.host_header())?,
            base_path: endpoint.base_path.clone(),
            tls,
            proxy,
            slots: Semaphore::new(CONNECTIONS_MAX),
            urgent_slots: Semaphore::new(CONNECTIONS_MAX),
            idle: Mutex::new(Vec::new()),
        })
    }

    /// Returns how many requests are connecting or wait for their response. Counts only the urgent
    /// ones for an urgent caller, and only the ordinary ones otherwise.
    pub fn in_use(&self) -> usize {
        CONNECTIONS_MAX - self.slots().available_permits()
    }

    fn slots(&self) -> &Semaphore {
        if is_urgent() {
            &self.urgent_slots
        } else {
            &self.slots
        }
    }

    /// Reuses or opens a connection, and waits if `CONNECTIONS_MAX` are in use. Fails after
    /// `CONNECT_TIMEOUT`. With TLS the handshake has proven the host's name. Sends no byte of a
    /// request.
    pub async fn connect(&self) -> Result<ReadyConnection<'_>, NotConnected> {
        let connected = within(&*self.env.clock, CONNECT_TIMEOUT, self.connect_unbounded())
            .await
            .unwrap_or_else(|| Err(format!("not within {CONNECT_TIMEOUT:?}")));
        connected.map_err(|cause| self.not_connected(cause))
    }

    async fn connect_unbounded(&self) -> Result<ReadyConnection<'_>, String> {
        let slot = self.slots().acquire().await.map_err(to_text)?;
        let sender = loop {
            let Some(mut sender) = self.take_idle() else {
                break self.open().await?;
            };
            // Fails if the server closed the connection meanwhile. Nothing was sent on it, so try
            // the next one.
            if sender.ready().await.is_ok() {
                break sender;
            }
        };
        Ok(ReadyConnection {
            pool: self,
            sender,
            _slot: slot,
        })
    }

    async fn open(&self) -> Result<SendRequest<Full<Bytes>>, String> {
        let net = &*self.env.net;
        let io = match &self.proxy {
            Some(proxy) => proxy.connect(net).await?,
            None => net.connect(&self.address).await.map_err(to_text)?,
        };
        let io = match &self.tls {
            None => io,
            Some(tls) => tls.run(io).await.map_err(explain_tls_error)?,
        };
        let handshake = hyper::client::conn::http1::handshake(TokioIo::new(io));
        let (mut sender, connection) = handshake.await.map_err(to_text)?;
        tokio::spawn(async move {
            if let Err(error) = connection.await {
                tracing::debug!(%error, "connection to the provider ended");
            }
        });
        sender.ready().await.map_err(to_text)?;
        Ok(sender)
    }

    fn take_idle(&self) -> Option<SendRequest<Full<Bytes>>> {
        let now = self.env.clock.monotonic();
        let mut idle = self.idle.lock();
        idle.retain(|(sender, since)| now.since(*since) < IDLE_MAX && !sender.is_closed());
        idle.pop().map(|(sender, _)| sender)
    }

    /// Describes an error of the connection, with advice if the URL may lack `https`. A server that
    /// expects TLS answers plain HTTP with a TLS alert, which hyper cannot parse.
    fn broke(&self, error: hyper::Error) -> NoResponse {
        if error.is_parse() && self.tls.is_none() {
            return NoResponse::Unreadable(
                "not HTTP; if the provider speaks TLS, its URL must begin with https://".to_owned(),
            );
        }
        NoResponse::Broke(error)
    }

    fn not_connected(&self, cause: String) -> NotConnected {
        let address = match &self.proxy {
            Some(proxy) => format!("{} through the proxy {}", self.address, proxy.address),
            None => self.address.clone(),
        };
        NotConnected { address, cause }
    }
}

impl ReadyConnection<'_> {
    /// Sends the request once, and reads the whole response within `timeout`. Then returns the
    /// connection to the pool. After `NoResponse` the provider may or may not have carried it out.
    pub async fn send(
        mut self,
        request: HttpRequest,
        timeout: Duration,
    ) -> Result<HttpResponse, NoResponse> {
        let path = format!("{}{}", self.pool.base_path, request.path);
        let mut message = Request::new(Full::new(request.body));
        *message.method_mut() = request.method;
        *message.uri_mut() = path
            .parse()
            .map_err(|_| NoResponse::Unreadable(format!("{path} is not a valid path")))?;
        *message.headers_mut() = request.headers;
        let host = self.pool.host.clone();
        message.headers_mut().insert(http::header::HOST, host);
        message
            .headers_mut()
            .entry(http::header::USER_AGENT)
            .or_insert(HeaderValue::from_static(USER_AGENT.as_str()));
        let env = self.pool.env.clone();
        let exchange = async {
            let sent = self.sender.send_request(message).await;
            let response = sent.map_err(|error| self.pool.broke(error))?;
            let status = response.status();
            let headers = response.headers().clone();
            let body = Limited::new(response.into_body(), ANSWER_BYTES_MAX)
                .collect()
                .await
                .map_err(|error| NoResponse::Unreadable(error.to_string()))?
                .to_bytes();
            Ok::<_, NoResponse>(HttpResponse {
                status,
                headers,
                body,
            })
        };
        let answer = within(&*env.clock, timeout, exchange)
            .await
            .unwrap_or(Err(NoResponse::TimedOut(timeout)))?;
        // Only a connection whose response was read to its end is reused.
        let now = env.clock.monotonic();
        self.pool.idle.lock().push((self.sender, now));
        Ok(answer)
    }
}

fn to_text(error: impl ToString) -> String {
    error.to_string()
}

/// Describes the handshake's error, with a next step for the operator.
fn explain_tls_error(error: std::io::Error) -> String {
    let advice = match error.to_string() {
        known if known.contains("UnknownIssuer") => {
            "; for a certificate of a private CA, name its file with --provider-ca"
        }
        known if known.contains("expired") || known.contains("not valid yet") => {
            "; if the provider's certificate is good, this machine's clock is wrong"
        }
        known if known.contains("InvalidContentType") => {
            "; the server does not speak TLS on this port: a provider on this machine may need an http:// URL"
        }
        _ => "",
    };
    format!("the TLS handshake failed, so nothing was sent: {error}{advice}")
}
