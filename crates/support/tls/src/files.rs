//! Reads the PEM files, checks that they fit together, and builds rustls' configurations from them.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::client::danger::ServerCertVerifier;
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, RootCertStore, ServerConfig};

use crate::certificate::{self, server_name};
use crate::error::{CredentialsError, NOT_A_NODE, RENEW, explain_certificate};

/// One of a node's listeners.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Port {
    /// gRPC for clients. A certificate is optional.
    Clients,
    /// gRPC for other nodes. A certificate with the role `node` is required.
    Nodes,
    /// HTTP/1.1. A certificate is optional.
    Http,
}

/// The files of one process.
#[derive(Debug)]
pub(crate) struct Files {
    pub cacert: PathBuf,
    /// The certificate and its key.
    pub own: Option<(PathBuf, PathBuf)>,
    /// For a node: the addresses that its certificate must name. `None`: a client.
    pub node_addresses: Option<Vec<String>>,
}

/// The bytes of the files. Not `Debug`, because they include the key.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Contents {
    cacert: Vec<u8>,
    cert: Vec<u8>,
    key: Vec<u8>,
}

/// One version of the files, ready for handshakes.
pub(crate) struct Loaded {
    pub contents: Contents,
    pub client: Arc<ClientConfig>,
    /// Empty without an own certificate.
    pub servers: Vec<(Port, Arc<ServerConfig>)>,
    pub certificate_expires_unix: Option<i64>,
    pub authority_expires_unix: i64,
    /// The trusted CAs, in DER.
    pub authorities: Vec<Vec<u8>>,
    client_verifier: Arc<dyn ClientCertVerifier>,
    server_verifier: Arc<WebPkiServerVerifier>,
}

impl Files {
    pub fn read(&self) -> Result<Contents, CredentialsError> {
        let mut contents = Contents {
            cacert: read(&self.cacert)?,
            ..Contents::default()
        };
        if let Some((cert, key)) = &self.own {
            contents.cert = read(cert)?;
            contents.key = read(key)?;
        }
        Ok(contents)
    }

    /// Parses the files' bytes, and builds rustls' configurations. Refuses an own certificate that
    /// has expired or does not match its key. For a node, also checks its certificate as the other
    /// nodes will.
    pub fn load(&self, contents: Contents) -> Result<Loaded, CredentialsError> {
        // rustls deprecates ring because it lacks post-quantum key exchange.
        #[allow(deprecated)]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let authorities = certificates(&self.cacert, &contents.cacert)?;
        let own = self
            .own
            .as_ref()
            .map(|(cert, key)| certified_key(cert, key, &contents, &provider))
            .transpose()?
            .map(Arc::new);
        let loaded = Loaded::new(contents, &authorities, own.as_ref(), &provider)
            .map_err(|error| CredentialsError::in_file(&self.cacert, error))?;
        if let (Some(own), Some((cert, _)), Some(addresses)) =
            (own, &self.own, &self.node_addresses)
        {
            loaded
                .check_node(&own.cert, addresses)
                .map_err(|why| CredentialsError::in_file(cert, format!("the certificate {why}")))?;
        }
        Ok(loaded)
    }
}

impl Loaded {
    /// No session is resumed, because a resumed session skips the check of the certificate.
    fn new(
        contents: Contents,
        authorities: &[CertificateDer<'static>],
        own: Option<&Arc<CertifiedKey>>,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Loaded, Box<dyn std::error::Error>> {
        let mut roots = RootCertStore::empty();
        for authority in authorities {
            roots.add(authority.clone())?;
        }
        let roots = Arc::new(roots);
        let server_verifier =
            WebPkiServerVerifier::builder_with_provider(roots.clone(), provider.clone()).build()?;
        let clients = WebPkiClientVerifier::builder_with_provider(roots, provider.clone());
        let required = clients.clone().build()?;
        let optional = clients.allow_unauthenticated().build()?;
        let resolver = own.map(|own| Arc::new(SingleCertAndKey::from(own.clone())));

        let client = ClientConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()?
            .with_webpki_verifier(server_verifier.clone());
        let mut client = match &resolver {
            Some(resolver) => client.with_client_cert_resolver(resolver.clone()),
            None => client.with_no_client_auth(),
        };
        client.alpn_protocols = vec!["h2".into()];
        client.resumption = Resumption::disabled();

        let mut servers = Vec::new();
        if let Some(resolver) = resolver {
            for (port, verifier, protocol) in [
                (Port::Clients, &optional, "h2"),
                (Port::Nodes, &required, "h2"),
                (Port::Http, &optional, "http/1.1"),
            ] {
                let mut server = ServerConfig::builder_with_provider(provider.clone())
                    .with_safe_default_protocol_versions()?
                    .with_client_cert_verifier(verifier.clone())
                    .with_cert_resolver(resolver.clone());
                server.alpn_protocols = vec![protocol.into()];
                server.session_storage = Arc::new(NoServerSessionStorage {});
                server.send_tls13_tickets = 0;
                servers.push((port, Arc::new(server)));
            }
        }
        let chain = own.map_or(&[][..], |own| &own.cert);
        Ok(Loaded {
            contents,
            client: Arc::new(client),
            servers,
            certificate_expires_unix: certificate::expires_unix(chain),
            authority_expires_unix: certificate::authority_expires_unix(authorities, chain)
                .ok_or("holds no certificate")?,
            authorities: authorities.iter().map(|der| der.to_vec()).collect(),
            client_verifier: required,
            server_verifier,
        })
    }

    /// Verifies a chain against the trusted CAs, at the current time. With `host` it must be a
    /// server's chain for that name, and otherwise a client's.
    pub fn verify(
        &self,
        chain: &[CertificateDer<'_>],
        host: Option<&ServerName<'_>>,
    ) -> Result<(), rustls::Error> {
        let [leaf, intermediates @ ..] = chain else {
            return Err(rustls::Error::NoCertificatesPresented);
        };
        let servers = &self.server_verifier;
        let clients = &self.client_verifier;
        let now = UnixTime::now();
        if let Some(host) = host {
            servers.verify_server_cert(leaf, intermediates, host, &[], now)?;
        } else {
            clients.verify_client_cert(leaf, intermediates, now)?;
        }
        Ok(())
    }

    /// Checks a node's own certificate as the other nodes will.
    fn check_node(&self, chain: &[CertificateDer<'_>], addresses: &[String]) -> Result<(), String> {
        if !certificate::is_node(chain) {
            return Err(NOT_A_NODE.to_owned());
        }
        let explain = |error| explain_certificate(&error);
        self.verify(chain, None).map_err(explain)?;
        for address in addresses {
            let host = server_name(address).map_err(|error| format!("cannot be used: {error}"))?;
            self.verify(chain, Some(&host)).map_err(explain)?;
        }
        Ok(())
    }
}

/// Reads a file of at most 1 MiB. The error names the file.
pub(crate) fn read(path: &Path) -> Result<Vec<u8>, CredentialsError> {
    billing_env::read_small_file(path).map_err(|error| {
        let why = format!("{error}: check the path, and that this user may read the file");
        CredentialsError::in_file(path, why)
    })
}

fn certificates(path: &Path, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, CredentialsError> {
    let why = match CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>() {
        Ok(all) if all.is_empty() => {
            "holds no certificate: name a PEM file with `BEGIN CERTIFICATE`"
        }
        Ok(all) if all.iter().all(|der| certificate::parse(der).is_some()) => return Ok(all),
        Ok(_) | Err(_) => "holds an incomplete or damaged certificate: copy the file again",
    };
    Err(CredentialsError::in_file(path, why))
}

fn certified_key(
    cert: &Path,
    key: &Path,
    contents: &Contents,
    provider: &CryptoProvider,
) -> Result<CertifiedKey, CredentialsError> {
    let wrong_cert = |why: &str| CredentialsError::in_file(cert, format!("the certificate {why}"));
    let wrong_key = |why: &str| CredentialsError::in_file(key, why);
    let chain = certificates(cert, &contents.cert)?;
    if let Some(leaf) = chain.first().and_then(certificate::parse) {
        let end = leaf.validity().not_after;
        if end.timestamp() < now_unix() {
            return Err(wrong_cert(&format!("expired on {end}: {RENEW}")));
        }
    }
    // The parser's own error may quote a line of the key.
    let private = PrivateKeyDer::from_pem_slice(&contents.key).map_err(|_| {
        wrong_key("holds no complete private key: name a PEM file without a passphrase")
    })?;
    CertifiedKey::from_der(chain, private, provider).map_err(|error| match error {
        rustls::Error::InconsistentKeys(_) => wrong_key(&format!(
            "is not the key of {}: use the two files that were issued together",
            cert.display()
        )),
        rustls::Error::InvalidCertificate(why) => {
            wrong_cert(&format!("must be valid X.509 of version 3: {why}"))
        }
        _ => wrong_key("must be RSA of 2048 to 4096 bits, ECDSA P-256 or P-384, or Ed25519"),
    })
}

/// Returns the time by which rustls judges certificates, in Unix seconds.
pub(crate) fn now_unix() -> i64 {
    UnixTime::now().as_secs().cast_signed()
}
