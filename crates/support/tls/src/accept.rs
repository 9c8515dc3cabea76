//! The node's side of a handshake.

use std::io;

use billing_access::Identity;
use billing_env::{BoxFuture, BoxIo};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio_rustls::TlsAcceptor;

use crate::error::{NODES_ONLY, explain_handshake};
use crate::{Port, Tls, certificate, stream};

/// The first byte that a TLS client sends: the record type "handshake".
const HANDSHAKE_RECORD: u8 = 22;

/// A connection after its handshake.
pub enum Accepted {
    /// The connection may be served. With the identity in the caller's certificate, if any.
    Secure(BoxIo, Option<Identity>),
    /// The connection must not be served. It stays open only to tell the caller this reason.
    Refused(BoxIo, &'static str),
}

impl Tls {
    /// Does the server's side of a TLS handshake, without a time-out. Returns `Refused` for a
    /// caller that speaks plain text, and on the port for nodes for a certificate without the role
    /// `node`. A `Secure` connection fails later if the caller's certificate expires or loses its
    /// CA.
    pub fn accept(&self, io: BoxIo, port: Port) -> BoxFuture<'static, io::Result<Accepted>> {
        let tls = self.clone();
        Box::pin(async move {
            // Later reads bypass a buffer this small.
            let mut io = BufReader::with_capacity(1, io);
            let first = io.fill_buf().await?.first().copied();
            let io: BoxIo = Box::new(io);
            if first.ok_or(io::ErrorKind::UnexpectedEof)? != HANDSHAKE_RECORD {
                let why = match port {
                    Port::Clients => {
                        "this node speaks only TLS: pass --cacert, and either --cert and --key, or --token-file"
                    }
                    Port::Nodes => {
                        "this port for nodes speaks only TLS: start every node with --cacert, --cert and --key"
                    }
                    Port::Http => "this node speaks only TLS: use https://",
                };
                return Ok(Accepted::Refused(io, why));
            }
            let loaded = tls.loaded();
            let Some((_, config)) = loaded.servers.iter().find(|(of, _)| *of == port) else {
                return Err(io::Error::other("a listener needs a certificate"));
            };
            let accepted = TlsAcceptor::from(config.clone()).accept(io).await;
            let stream = accepted.map_err(|error| explain_handshake(error, "caller"))?;
            let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
            if port == Port::Nodes && !certificate::is_node(chain) {
                return Ok(Accepted::Refused(Box::new(stream), NODES_ONLY));
            }
            let identity = certificate::identity(chain);
            let io = stream::watched(tls, loaded, stream.into(), None);
            Ok(Accepted::Secure(io, identity))
        })
    }
}
