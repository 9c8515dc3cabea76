//! The HTTP client of all tests. It opens a new connection for each request, and never retries,
//! follows a redirect or uses a proxy.

use std::{fmt, time::Duration};

use anyhow::{Context, Result, ensure};
use http_body_util::BodyExt;
use hyper::{HeaderMap, Uri, client::conn::http1};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

/// Only a server that hangs takes this long.
const RESPONSE_WITHIN: Duration = Duration::from_secs(120);

/// Gets a URL such as `http://127.0.0.1:7100/livez`. Every status counts as a response.
pub async fn get(url: &str) -> Result<Response> {
    let uri: Uri = url.parse()?;
    ensure!(uri.scheme_str() == Some("http"), "not plain HTTP: {url}");
    let address = uri.authority().context("no host")?.as_str();
    let path = uri.path_and_query().map_or("/", |path| path.as_str());
    Request::new(&format!("GET {path}")).send(address).await
}

/// A request that can be sent any number of times.
#[derive(Debug, Clone)]
pub struct Request {
    line: String,
    headers: Vec<(String, String)>,
    body: String,
}

impl Request {
    /// Creates a request. `line` is the method and the path, such as `POST /v1/refunds`.
    pub fn new(line: &str) -> Request {
        Request {
            line: line.to_owned(),
            headers: Vec::new(),
            body: String::new(),
        }
    }

    /// Adds a header. A `Host` header replaces the default one.
    pub fn header(mut self, name: &str, value: &str) -> Request {
        self.headers.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Adds an `Authorization` header with a bearer token.
    pub fn bearer(self, token: &str) -> Request {
        self.header("Authorization", &format!("Bearer {token}"))
    }

    /// Sets the body and its media type.
    pub fn body(mut self, content_type: &str, body: &str) -> Request {
        self.body = body.to_owned();
        self.header("Content-Type", content_type)
    }

    /// Sets a body that is an encoded form, such as `amount=100&currency=eur`.
    pub fn form(self, form: &str) -> Request {
        self.body("application/x-www-form-urlencoded", form)
    }

    /// Sets a JSON body.
    pub fn json(self, body: &Value) -> Request {
        self.body("application/json", &body.to_string())
    }

    /// Sends the request in plain text to `address` (`host:port`).
    pub async fn send(&self, address: &str) -> Result<Response> {
        let stream = TcpStream::connect(address)
            .await
            .with_context(|| format!("cannot connect to {address}"))?;
        self.exchange(stream, address).await
    }

    /// Sends the request to the host `localhost` over an open connection, such as one with TLS.
    pub async fn send_over(&self, stream: impl AsyncRead + AsyncWrite + Unpin) -> Result<Response> {
        self.exchange(stream, "localhost").await
    }

    /// Fails if the connection ends before the whole response has arrived. Dropping the future
    /// closes the connection.
    async fn exchange(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin,
        host: &str,
    ) -> Result<Response> {
        let request = self.build(host)?;
        let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
        let exchange = async move {
            let (head, body) = sender.send_request(request).await?.into_parts();
            let body = body.collect().await?.to_bytes();
            anyhow::Ok(Response {
                status: head.status.as_u16(),
                headers: head.headers,
                body: String::from_utf8_lossy(&body).into_owned(),
            })
        };
        // hyper also passes an error of the connection to the exchange.
        let both = async { tokio::join!(exchange, connection).0 };
        let response = tokio::time::timeout(RESPONSE_WITHIN, both)
            .await
            .unwrap_or_else(|late| Err(late.into()));
        response.with_context(|| format!("no response to {}", self.line))
    }

    fn build(&self, host: &str) -> Result<hyper::Request<String>> {
        let (method, path) = self.line.split_once(' ').context("no method")?;
        let mut request = hyper::Request::builder().method(method).uri(path);
        for (name, value) in &self.headers {
            request = request.header(name, value);
        }
        let mut request = request.body(self.body.clone())?;
        request.headers_mut().entry("host").or_insert(host.parse()?);
        Ok(request)
    }
}

/// A whole response. It displays as its status, a space and its body.
#[derive(Debug, Clone)]
pub struct Response {
    pub status: u16,
    pub headers: HeaderMap,
    /// Bytes that are not UTF-8 are replaced.
    pub body: String,
}

impl Response {
    /// Fails unless the status is 200.
    pub fn ok(self) -> Result<Response> {
        ensure!(self.status == 200, "the server answered {self}");
        Ok(self)
    }

    /// The first value of a header.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// Parses the body.
    pub fn json(&self) -> Result<Value> {
        serde_json::from_str(&self.body).with_context(|| format!("not JSON: {self}"))
    }
}

impl fmt::Display for Response {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {}", self.status, self.body)
    }
}
