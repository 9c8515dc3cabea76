//! Sends a plain HTTP request to a process of `billingctl dev`.

use std::io;

use billing_env::Env;
use http_body_util::BodyExt;
use hyper::{Request, body::Bytes, client::conn::http1, header::HOST};
use hyper_util::rt::TokioIo;

use super::ports::Port;

pub const OK: u16 = 200;
pub const BAD_REQUEST: u16 = 400;

/// Returns the status of the response. `path` and `form`, the body, must be encoded already.
pub async fn status(
    env: &Env,
    port: Port,
    method: &str,
    path: &str,
    form: &str,
) -> io::Result<u16> {
    let (status, _) = send(env, port, method, path, form).await?;
    Ok(status)
}

/// Posts a form to the sandbox, and returns the id of the object that it has created.
pub async fn create(env: &Env, port: Port, path: &str, form: &str) -> io::Result<String> {
    let (_, body) = send(env, port, "POST", path, form).await?;
    let object: serde_json::Value = serde_json::from_slice(&body)?;
    let id = object["id"].as_str().map(str::to_owned);
    id.ok_or_else(|| io::Error::other(object["error"]["message"].to_string()))
}

/// Returns the status and the body of the response.
async fn send(
    env: &Env,
    port: Port,
    method: &str,
    path: &str,
    form: &str,
) -> io::Result<(u16, Bytes)> {
    let request = Request::builder()
        .method(method)
        .uri(path)
        .header(HOST, port.to_string())
        .body(form.to_owned())
        .map_err(io::Error::other)?;
    let stream = TokioIo::new(env.net.connect(&port.to_string()).await?);
    let (mut sender, connection) = http1::handshake(stream).await.map_err(io::Error::other)?;
    let exchange = async move {
        let (head, body) = sender.send_request(request).await?.into_parts();
        hyper::Result::Ok((head.status.as_u16(), body.collect().await?.to_bytes()))
    };
    // hyper also passes an error of the connection to the exchange.
    let (response, _) = tokio::join!(exchange, connection);
    response.map_err(io::Error::other)
}
