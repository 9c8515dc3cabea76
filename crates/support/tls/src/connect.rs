//! The caller's side of a handshake with a node.

use std::io;
use std::time::Duration;

use billing_env::{BoxFuture, BoxIo, Env, within};
use rustls::pki_types::{CertificateDer, ServerName};
use tokio::io::AsyncBufReadExt;
use tokio_rustls::{TlsConnector, client::TlsStream};

use crate::error::{HandshakeError, NOT_A_NODE, explain_handshake};
use crate::{Tls, certificate, stream};

impl Tls {
    /// Connects to a node's gRPC port, and returns once both ends have accepted each other. TCP may
    /// take `timeout`, and the handshake twice as long, since it needs two round trips. Refuses a
    /// server whose certificate lacks the role `node`. The connection fails later if that
    /// certificate expires or loses its CA.
    pub fn connect(
        &self,
        env: &Env,
        address: &str,
        timeout: Duration,
    ) -> BoxFuture<'static, io::Result<BoxIo>> {
        let tls = self.clone();
        let env = env.clone();
        let address = address.to_owned();
        Box::pin(async move {
            let host = certificate::server_name(&address)?;
            let io = in_time(&env, timeout, env.net.connect(&address)).await?;
            let secured = in_time(&env, timeout.saturating_mul(2), tls.handshake(io, host)).await;
            secured.map_err(|error| explain_handshake(error, "node"))
        })
    }

    /// Connects to a node, and returns when the certificate that it presents, or one of its
    /// intermediates, expires, in Unix seconds.
    pub async fn node_certificate_expires_unix(&self, env: &Env, address: &str) -> io::Result<i64> {
        let host = certificate::server_name(address)?;
        let connector = TlsConnector::from(self.loaded().client.clone());
        let io = env.net.connect(address).await?;
        let stream = connector.connect(host, io).await?;
        certificate::expires_unix(chain(&stream)).ok_or(io::ErrorKind::InvalidData.into())
    }

    async fn handshake(self, io: BoxIo, host: ServerName<'static>) -> io::Result<BoxIo> {
        let loaded = self.loaded();
        let connector = TlsConnector::from(loaded.client.clone());
        let mut stream = connector.connect(host.clone(), io).await?;
        if !certificate::is_node(chain(&stream)) {
            return Err(HandshakeError(format!("the server's certificate {NOT_A_NODE}")).into());
        }
        // In TLS 1.3 the client finishes before the node has checked the client's certificate. A
        // request sent now would get an unknown outcome if the node refuses. So wait for the node's
        // HTTP/2 settings, which it sends unasked.
        if stream.fill_buf().await?.is_empty() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(stream::watched(self, loaded, stream.into(), Some(host)))
    }
}

fn chain(stream: &TlsStream<BoxIo>) -> &[CertificateDer<'static>] {
    stream.get_ref().1.peer_certificates().unwrap_or_default()
}

pub(crate) async fn in_time(
    env: &Env,
    timeout: Duration,
    step: impl Future<Output = io::Result<BoxIo>>,
) -> io::Result<BoxIo> {
    let late = || {
        io::Error::new(
            io::ErrorKind::TimedOut,
            format!("did not answer within {timeout:?}"),
        )
    };
    within(&*env.clock, timeout, step).await.ok_or_else(late)?
}
