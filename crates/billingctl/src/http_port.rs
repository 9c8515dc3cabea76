//! Recognizes an HTTP port, such as that of the web UI or of a worker's API, that was named as a
//! node's endpoint. A gRPC call to such a port fails only with "broken pipe".

use std::{io, time::Duration};

use billing_env::{Env, within};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// The first bytes of every gRPC client: the preface of HTTP/2, and an empty SETTINGS frame.
const GRPC_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
/// Has no credentials, and changes nothing.
const HTTP_REQUEST: &[u8] = b"HEAD / HTTP/1.0\r\n\r\n";
const HTTP_ANSWER: [u8; 5] = *b"HTTP/";

/// Whether the server at `address` answers in HTTP/1 within `timeout`. Our HTTP ports with TLS do
/// that too, to tell the caller to use `https://`.
///
/// A node answers the preface, so it never gets an HTTP request.
pub async fn is_http_port(env: &Env, address: &str, timeout: Duration) -> bool {
    let ask = async {
        match first_bytes(env, address, GRPC_PREFACE).await {
            Ok(bytes) => Ok(bytes),
            // Most HTTP/1 servers close the connection without an answer.
            Err(_) => first_bytes(env, address, HTTP_REQUEST).await,
        }
    };
    let answer = within(&*env.clock, timeout, ask).await;
    matches!(answer, Some(Ok(HTTP_ANSWER)))
}

/// Sends `request` over a new connection, and returns how the answer begins.
async fn first_bytes(env: &Env, address: &str, request: &[u8]) -> io::Result<[u8; 5]> {
    let mut connection = env.net.connect(address).await?;
    connection.write_all(request).await?;
    let mut bytes = [0; 5];
    connection.read_exact(&mut bytes).await?;
    Ok(bytes)
}
