//! TLS to the provider. Trusts the public certificate authorities, or only those in the operator's
//! file.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use billing_env::BoxIo;
use rustls::pki_types::{CertificateDer, ServerName, pem::PemObject};
use rustls::{ClientConfig, RootCertStore};
use tokio_rustls::TlsConnector;

/// Why the TLS configuration was refused.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("cannot read the provider's CA from {path}: {why}")]
    Authority { path: PathBuf, why: String },
    #[error("{host} is not a valid name for a certificate")]
    Name { host: String },
    #[error(transparent)]
    Config(#[from] rustls::Error),
}

/// Performs the TLS handshake with one host.
pub struct TlsHandshake {
    connector: TlsConnector,
    name: ServerName<'static>,
}

impl TlsHandshake {
    /// Prepares the handshakes with `host`. `authority` is a PEM file whose certificates are
    /// trusted instead of the public CAs.
    pub fn new(host: &str, authority: Option<&Path>) -> Result<TlsHandshake, TlsError> {
        let bare = host.trim_start_matches('[').trim_end_matches(']');
        let name = ServerName::try_from(bare.to_owned()).map_err(|_| TlsError::Name {
            host: host.to_owned(),
        })?;
        let roots = match authority {
            None => RootCertStore {
                roots: webpki_roots::TLS_SERVER_ROOTS.to_vec(),
            },
            Some(path) => roots_of(path).map_err(|why| TlsError::Authority {
                path: path.to_owned(),
                why,
            })?,
        };
        // Deprecated because it has no post-quantum key exchange. An attacker who decrypts recorded
        // traffic years later finds an API key that was replaced long before.
        #[expect(deprecated)]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        Ok(TlsHandshake {
            connector: TlsConnector::from(Arc::new(config)),
            name,
        })
    }

    /// Performs the handshake, and returns the encrypted stream once the server has proven the
    /// host's name. Sends no byte of a request.
    pub async fn run(&self, io: BoxIo) -> std::io::Result<BoxIo> {
        let stream = self.connector.connect(self.name.clone(), io).await?;
        Ok(Box::new(stream))
    }
}

fn roots_of(path: &Path) -> Result<RootCertStore, String> {
    let mut roots = RootCertStore::empty();
    let pem = billing_env::read_small_file(path).map_err(|error| error.to_string())?;
    for certificate in CertificateDer::pem_slice_iter(&pem) {
        let certificate = certificate.map_err(|error| error.to_string())?;
        roots.add(certificate).map_err(|error| error.to_string())?;
    }
    if roots.is_empty() {
        return Err("the file contains no certificate in PEM format".to_owned());
    }
    Ok(roots)
}
