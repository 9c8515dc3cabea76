//! Sends a plain HTTP request to a process of `billingctl dev`, and reads only the status.

use std::io;

use billing_env::Env;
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
    let mut stream = env.net.connect(&port.to_string()).await?;
    let length = form.len();
    let request = format!(
        "{method} {path} HTTP/1.1\r\nHost: {port}\r\nConnection: close\r\n\
         Content-Length: {length}\r\n\r\n{form}"
    );
    stream.write_all(request.as_bytes()).await?;
    let mut start = [0; "HTTP/1.1 200".len()];
    stream.read_exact(&mut start).await?;
    String::from_utf8_lossy(&start)
        .strip_prefix("HTTP/1.1 ")
        .and_then(|status| status.parse().ok())
        .ok_or_else(|| io::Error::other("the response is not HTTP"))
}
