//! Finds out who has opened each connection of one listener, by a TLS handshake or by its Unix user.
//! These checks run side by side, so that a slow one delays no other. Tells a caller that is
//! refused, such as one that speaks plain text, why.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use billing_access::LocalUsers;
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
const HANDSHAKE_FAILED: &str = "a TLS handshake failed";
const OTHER_USERS_NODE: &str = "this node serves only the Unix user who runs it, and root: run all \
    nodes as one user, or give them certificates";

/// How a listener learns who calls.
pub(crate) enum Proof {
    Tls(Tls),
    UnixUser(LocalUsers),
}

/// The handshakes under way. Each counts as an open connection of the listener, which bounds their
/// number.
pub(crate) struct Handshakes {
    checker: Arc<Checker>,
    running: FuturesUnordered<BoxFuture<'static, Option<Connection>>>,
}

struct Checker {
    proof: Proof,
    port: Port,
    clock: Arc<dyn Clock>,
    next_warning: Mutex<MonoTime>,
}

impl Handshakes {
    pub fn new(proof: Proof, port: Port, clock: Arc<dyn Clock>) -> Handshakes {
        Handshakes {
            checker: Arc::new(Checker {
                proof,
                port,
                clock,
                next_warning: Mutex::default(),
            }),
            running: FuturesUnordered::new(),
        }
    }

    /// Queues the check of a connection to the address `to`. It fails after `HANDSHAKE_WITHIN`.
    pub fn begin(&mut self, connection: Connection, to: SocketAddr) {
        let checker = self.checker.clone();
        self.running.push(Box::pin(async move {
            tokio::select! {
                biased;
                () = checker.clock.sleep(HANDSHAKE_WITHIN) => None,
                checked = checker.check(connection, to) => checked,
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

impl Checker {
    async fn check(&self, connection: Connection, to: SocketAddr) -> Option<Connection> {
        match &self.proof {
            Proof::Tls(tls) => self.secure(tls, connection).await,
            Proof::UnixUser(users) => self.check_user(*users, connection, to).await,
        }
    }

    async fn check_user(
        &self,
        users: LocalUsers,
        mut connection: Connection,
        to: SocketAddr,
    ) -> Option<Connection> {
        let from = connection.origin.address;
        let Err(error) = users.check(&mut connection.io, from, to).await else {
            return Some(connection);
        };
        // Other failures are usual: Prometheus runs as another user, and a probe closes at once.
        if self.port == Port::Nodes && error.kind() == io::ErrorKind::PermissionDenied {
            self.log_refusal(from, &error.to_string(), "a node's connection was refused");
        } else {
            tracing::debug!(%from, port = ?self.port, %error, "a caller is a stranger");
        }
        match self.port {
            Port::Clients | Port::Http => {
                connection.origin.is_stranger = true;
                Some(connection)
            }
            Port::Nodes => {
                refuse_grpc(connection.io, OTHER_USERS_NODE).await;
                None
            }
        }
    }

    async fn secure(&self, tls: &Tls, mut connection: Connection) -> Option<Connection> {
        let from = connection.origin.address;
        match tls.accept(connection.io, self.port).await {
            Ok(Accepted::Secure(io, identity)) => {
                connection.io = io;
                connection.origin.certificate = identity.map(Arc::new);
                return Some(connection);
            }
            Ok(Accepted::Refused(io, why)) => {
                self.log_refusal(from, why, HANDSHAKE_FAILED);
                match self.port {
                    Port::Clients | Port::Nodes => refuse_grpc(io, why).await,
                    Port::Http => refuse_http(io, why).await,
                }
            }
            Err(error) if HandshakeError::find(&error).is_some() => {
                self.log_refusal(from, &error.to_string(), HANDSHAKE_FAILED);
            }
            // Probes and followers connect and close without a handshake.
            Err(_) => {}
        }
        None
    }

    fn log_refusal(&self, from: SocketAddr, why: &str, message: &str) {
        let now = self.clock.monotonic();
        let port = self.port;
        let mut next_warning = self.next_warning.lock();
        if now >= *next_warning {
            *next_warning = now + WARN_EVERY;
            tracing::warn!(%from, ?port, why, "{message}");
        } else {
            tracing::debug!(%from, ?port, why, "{message}");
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
