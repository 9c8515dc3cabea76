//! Sends a plain HTTP request to a process of `billingctl dev`.

use std::io;

use billing_env::{BoxIo, Env};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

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
    let mut stream = send(env, port, method, path, form).await?;
    let mut start = [0; "HTTP/1.1 200".len()];
    stream.read_exact(&mut start).await?;
    String::from_utf8_lossy(&start)
        .strip_prefix("HTTP/1.1 ")
        .and_then(|status| status.parse().ok())
        .ok_or_else(|| io::Error::other("the response is not HTTP"))
}

/// Posts a form to the sandbox, and returns the id of the object that it has created.
pub async fn create(env: &Env, port: Port, path: &str, form: &str) -> io::Result<String> {
    let mut response = String::new();
    send(env, port, "POST", path, form)
        .await?
        .read_to_string(&mut response)
        .await?;
    let (_, body) = response.split_once("\r\n\r\n").unwrap_or_default();
    let object: serde_json::Value = serde_json::from_str(body)?;
    let id = object["id"].as_str().map(str::to_owned);
    id.ok_or_else(|| io::Error::other(object["error"]["message"].to_string()))
}

async fn send(env: &Env, port: Port, method: &str, path: &str, form: &str) -> io::Result<BoxIo> {
    let mut stream = env.net.connect(&port.to_string()).await?;
    let length = form.len();
    let request = format!(
        "{method} {path} HTTP/1.1\r\nHost: {port}\r\nConnection: close\r\n\
         Content-Length: {length}\r\n\r\n{form}"
    );
    stream.write_all(request.as_bytes()).await?;
    Ok(stream)
}
