//! Runs the TLS handshakes of one listener side by side, so that a silent socket delays no other.
//! Tells a caller that is refused, such as one that speaks plain text, why.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use billing_env::{BoxFuture, BoxIo, Clock, MonoTime};
use billing_tls::{Accepted, HandshakeError, Port, Tls};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::io::AsyncWriteExt;
use tonic::Status;

use crate::connection::{Connection, METADATA_BYTES_MAX};

/// A follower watches its leader through a silent connection, which it replaces after 10 s.
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(10);
/// A listener warns of one refusal in this time, and logs the others at the level `debug`.
const WARN_EVERY: Duration = Duration::from_secs(10);
/// Concurrent calls on a refused connection: as many as hyper sends before it knows the limit.
const REFUSED_STREAMS_MAX: u32 = 100;

/// The handshakes under way. Each counts as an open connection of the listener, which bounds their
/// number.
pub(crate) struct Handshakes {
    listener: Arc<TlsListener>,
    running: FuturesUnordered<BoxFuture<'static, Option<Connection>>>,
}

struct TlsListener {
    tls: Tls,
    port: Port,
    clock: Arc<dyn Clock>,
    next_warning: Mutex<MonoTime>,
}

impl Handshakes {
    pub fn new(tls: Tls, port: Port, clock: Arc<dyn Clock>) -> Handshakes {
        Handshakes {
            listener: Arc::new(TlsListener {
                tls,
                port,
                clock,
                next_warning: Mutex::default(),
            }),
            running: FuturesUnordered::new(),
        }
    }

    /// Queues the TLS handshake of a connection. It fails after `HANDSHAKE_WITHIN`.
    pub fn begin(&mut self, connection: Connection) {
        let listener = self.listener.clone();
        self.running.push(Box::pin(async move {
            tokio::select! {
                biased;
                () = listener.clock.sleep(HANDSHAKE_WITHIN) => None,
                secured = listener.secure(connection) => secured,
            }
        }));
    }

    /// Drives all queued handshakes, and returns the connection of the next one that succeeds.
    /// Waits for ever if none is left. Safe to cancel.
    pub async fn succeeded(&mut self) -> Connection {
        while let Some(ended) = self.running.next().await {
            if let Some(connection) = ended {
                return connection;
            }
        }
        std::future::pending().await
    }
}

impl TlsListener {
    async fn secure(&self, mut connection: Connection) -> Option<Connection> {
        let from = connection.origin.address;
        match self.tls.accept(connection.io, self.port).await {
            Ok(Accepted::Secure(io, identity)) => {
                connection.io = io;
                connection.origin.certificate = identity.map(Arc::new);
                return Some(connection);
            }
            Ok(Accepted::Refused(io, why)) => {
                self.log_refusal(from, why);
                match self.port {
                    Port::Clients | Port::Nodes => refuse_grpc(io, why).await,
                    Port::Http => refuse_http(io, why).await,
                }
            }
            Err(error) if HandshakeError::find(&error).is_some() => {
                self.log_refusal(from, &error.to_string());
            }
            // Probes and followers connect and close without a handshake.
            Err(_) => {}
        }
        None
    }

    fn log_refusal(&self, from: SocketAddr, why: &str) {
        let now = self.clock.monotonic();
        let port = self.port;
        let mut next_warning = self.next_warning.lock();
        if now >= *next_warning {
            *next_warning = now + WARN_EVERY;
            tracing::warn!(%from, ?port, why, "a TLS handshake failed");
        } else {
            tracing::debug!(%from, ?port, why, "a TLS handshake failed");
        }
    }
}

/// Answers every call with UNAUTHENTICATED, which clients of every release take for "not applied".
/// Not with PERMISSION_DENIED: a node exits when another node answers that.
async fn refuse_grpc(io: BoxIo, why: &str) {
    let handshake = h2::server::Builder::new()
        .max_concurrent_streams(REFUSED_STREAMS_MAX)
        .max_header_list_size(METADATA_BYTES_MAX)
        .handshake::<_, &[u8]>(io);
    let Ok(mut calls) = handshake.await else {
        return;
    };
    while let Some(Ok((_, mut call))) = calls.accept().await {
        // Fails if the caller has cancelled the call.
        let _ = call.send_response(Status::unauthenticated(why).into_http(), true);
    }
}

async fn refuse_http(mut io: BoxIo, why: &str) {
    let response = format!(
        "HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\nconnection: close\r\n\r\n{why}\n"
    );
    if io.write_all(response.as_bytes()).await.is_ok() && io.shutdown().await.is_ok() {
        // Closing with an unread request resets the connection, and may discard the response.
        let _ = tokio::io::copy(&mut io, &mut tokio::io::sink()).await;
    }
}
