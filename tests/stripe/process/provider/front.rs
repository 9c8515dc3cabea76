//! A TLS proxy for a provider that speaks plain HTTP. It forwards bytes and does not parse them.

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use anyhow::Result;
use tokio::{
    io::{copy, split},
    net::{TcpListener, TcpStream},
    task::JoinHandle,
};
use tokio_rustls::{
    TlsAcceptor,
    rustls::{ServerConfig, pki_types::PrivateKeyDer},
};

/// A TLS proxy on a free port of 127.0.0.1. Dropping it stops new connections.
pub struct TlsProxy {
    /// Its address under the name `localhost`.
    pub url: String,
    /// The path of its self-signed certificate, for `--provider-ca`.
    pub authority: String,
    ended_by_provider: Arc<AtomicUsize>,
    listener: JoinHandle<()>,
}

impl TlsProxy {
    /// Forwards to `target`, the `host:port` of the plain provider. The certificate is for the host
    /// `name`, and is written to `folder`. `expired`: it was valid until 2020.
    pub async fn start(target: &str, folder: &Path, name: &str, expired: bool) -> Result<TlsProxy> {
        let mut params = rcgen::CertificateParams::new([name.to_owned()])?;
        if expired {
            params.not_after = rcgen::date_time_ymd(2020, 1, 1);
        }
        let key = rcgen::KeyPair::generate()?;
        let made = params.self_signed(&key)?;
        let authority = folder.join(format!("{name}-{expired}.pem"));
        std::fs::write(&authority, made.pem())?;
        let key = PrivateKeyDer::try_from(key.serialize_der()).map_err(anyhow::Error::msg)?;
        // rustls deprecates ring because it lacks post-quantum key exchange. No test needs that.
        #[expect(deprecated)]
        let config = ServerConfig::builder()
            .with_no_client_auth()
            .with_single_cert(vec![made.der().clone()], key)?;
        let acceptor = TlsAcceptor::from(Arc::new(config));

        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("https://localhost:{}", listener.local_addr()?.port());
        let ended_by_provider = Arc::new(AtomicUsize::new(0));
        let target = target.to_owned();
        let ended = ended_by_provider.clone();
        let listener = tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let acceptor = acceptor.clone();
                let target = target.clone();
                let ended = ended.clone();
                tokio::spawn(async move {
                    if forward(client, &acceptor, &target).await.unwrap_or(false) {
                        ended.fetch_add(1, Ordering::Relaxed);
                    }
                });
            }
        });
        Ok(TlsProxy {
            url,
            authority: authority.display().to_string(),
            ended_by_provider,
            listener,
        })
    }

    /// Number of connections that the provider closed. It keeps its connections open, and closes
    /// one only to lose a reply.
    pub fn replies_lost(&self) -> usize {
        self.ended_by_provider.load(Ordering::Relaxed)
    }
}

impl Drop for TlsProxy {
    fn drop(&mut self) {
        self.listener.abort();
    }
}

/// Forwards bytes until either side closes the connection. Returns whether the provider did.
async fn forward(client: TcpStream, acceptor: &TlsAcceptor, target: &str) -> Result<bool> {
    client.set_nodelay(true)?;
    let client = acceptor.accept(client).await?;
    let provider = TcpStream::connect(target).await?;
    provider.set_nodelay(true)?;
    let (mut client_in, mut client_out) = split(client);
    let (mut provider_in, mut provider_out) = split(provider);
    Ok(tokio::select! {
        copied = copy(&mut provider_in, &mut client_out) => copied.is_ok(),
        _ = copy(&mut client_in, &mut provider_out) => false,
    })
}
