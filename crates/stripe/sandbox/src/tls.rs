//! The TLS certificate and key of the sandbox. Never logs the key.

use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use billing_env::BoxIo;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem};
use rustls::{NamedGroup, ServerConfig};
use tokio_rustls::TlsAcceptor;

/// The time that a client has for the handshake. Then the connection is closed.
const HANDSHAKE_MAX: Duration = Duration::from_secs(10);

/// Why a certificate and its key cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("the certificate file holds no PEM certificate (-----BEGIN CERTIFICATE-----)")]
    NoCertificate,
    #[error("cannot read the certificate")]
    Certificate(#[source] pem::Error),
    #[error("cannot read a private key in PEM")]
    Key(#[source] pem::Error),
    #[error("the key does not belong to the certificate")]
    Mismatch(#[source] rustls::Error),
}

/// A server's certificate and key. Cheap to clone.
#[derive(Clone)]
pub struct Tls(TlsAcceptor);

impl Tls {
    /// Reads PEM: the server's certificate first, then any intermediate ones; and its private key.
    pub fn from_pem(certificates: &[u8], key: &[u8]) -> Result<Tls, TlsError> {
        let chain = CertificateDer::pem_slice_iter(certificates)
            .collect::<Result<Vec<_>, _>>()
            .map_err(TlsError::Certificate)?;
        if chain.is_empty() {
            return Err(TlsError::NoCertificate);
        }
        let key = PrivateKeyDer::from_pem_slice(key).map_err(TlsError::Key)?;
        // rustls deprecates ring because it lacks post-quantum key exchange. A test provider does
        // not need that.
        #[allow(deprecated)]
        let mut provider = rustls::crypto::ring::default_provider();
        // The simulation makes thousands of handshakes, and this group is by far the slowest.
        provider
            .kx_groups
            .retain(|group| group.name() != NamedGroup::secp384r1);
        let mut config = ServerConfig::builder_with_provider(Arc::new(provider))
            .with_safe_default_protocol_versions()
            .and_then(|builder| builder.with_no_client_auth().with_single_cert(chain, key))
            .map_err(TlsError::Mismatch)?;
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(Tls(TlsAcceptor::from(Arc::new(config))))
    }

    /// Does the server's part of the handshake.
    pub async fn accept(&self, io: BoxIo) -> io::Result<BoxIo> {
        let encrypted = tokio::time::timeout(HANDSHAKE_MAX, self.0.accept(io)).await??;
        Ok(Box::new(encrypted))
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Tls")
    }
}
