//! Reloads the certificate files when they change, and closes connections whose peer is no longer
//! trusted.
//!
//! A thread does both, so that a slow file system never blocks a runtime.

use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;
use std::{fmt, thread};

use billing_env::{Readings, Stable};
use parking_lot::Mutex;

use crate::error::CredentialsError;
use crate::files::{Contents, Files, Loaded};
use crate::peer::Peer;

const CHECK_EVERY: Duration = Duration::from_millis(500);

/// The trusted CAs, and optionally this program's certificate and key. Changes to the files take
/// effect within two seconds: each constructor starts a thread that polls them. Cheap to clone.
#[derive(Clone)]
pub struct Tls(Arc<SharedTls>);

struct SharedTls {
    files: Files,
    loaded: Mutex<Arc<Loaded>>,
    /// One for each open connection whose peer presented a certificate.
    peers: Mutex<Vec<Peer>>,
}

impl Tls {
    /// Loads the TLS settings of a client that presents no certificate. `cacert` holds the trusted
    /// CAs as PEM.
    pub fn new(cacert: impl AsRef<Path>) -> Result<Tls, CredentialsError> {
        Tls::start(Files {
            cacert: cacert.as_ref().to_owned(),
            own: None,
            node_addresses: None,
        })
    }

    /// Loads the TLS settings of a client that presents the certificate in `cert`. Any intermediate
    /// certificates follow it in the same file.
    pub fn mutual(
        cacert: impl AsRef<Path>,
        cert: impl AsRef<Path>,
        key: impl AsRef<Path>,
    ) -> Result<Tls, CredentialsError> {
        Tls::start(Files {
            cacert: cacert.as_ref().to_owned(),
            own: Some((cert.as_ref().to_owned(), key.as_ref().to_owned())),
            node_addresses: None,
        })
    }

    /// Loads the TLS settings of a node that others reach at `addresses` (`host:port`). Refuses a
    /// certificate that other nodes with the same CAs would refuse, now and at each reload.
    pub fn for_node(
        cacert: &Path,
        cert: &Path,
        key: &Path,
        addresses: Vec<String>,
    ) -> Result<Tls, CredentialsError> {
        Tls::start(Files {
            cacert: cacert.to_owned(),
            own: Some((cert.to_owned(), key.to_owned())),
            node_addresses: Some(addresses),
        })
    }

    fn start(files: Files) -> Result<Tls, CredentialsError> {
        let shared = Arc::new(SharedTls {
            loaded: Mutex::new(Arc::new(files.load(files.read()?)?)),
            files,
            peers: Mutex::default(),
        });
        let weak = Arc::downgrade(&shared);
        thread::Builder::new()
            .name("certificates".to_owned())
            .spawn(move || follow(&weak))
            .map_err(|error| CredentialsError(format!("cannot start a thread: {error}")))?;
        Ok(Tls(shared))
    }

    /// When the certificate in use, or one of its intermediates, expires, in Unix seconds.
    #[must_use]
    pub fn certificate_expires_unix(&self) -> Option<i64> {
        self.loaded().certificate_expires_unix
    }

    /// When the CA of the certificate in use expires, in Unix seconds. Without a
    /// certificate, when the last CA expires.
    #[must_use]
    pub fn authority_expires_unix(&self) -> i64 {
        self.loaded().authority_expires_unix
    }

    /// Returns the certificate of each CA that is trusted now, in DER.
    #[must_use]
    pub fn authorities(&self) -> Vec<Vec<u8>> {
        self.loaded().authorities.clone()
    }

    /// Returns the version of the certificate files that is in use.
    pub(crate) fn loaded(&self) -> Arc<Loaded> {
        self.0.loaded.lock().clone()
    }

    /// Adds an open connection to those whose peer's certificate is checked again.
    pub(crate) fn watch(&self, peer: Peer) {
        self.0.peers.lock().push(peer);
    }

    fn reload(&self, contents: &Contents) -> Result<(), CredentialsError> {
        if *contents != self.loaded().contents {
            let loaded = self.0.files.load(contents.clone())?;
            let expires_unix = loaded.certificate_expires_unix;
            *self.0.loaded.lock() = Arc::new(loaded);
            tracing::info!(expires_unix, "certificates reloaded");
        }
        Ok(())
    }

    fn check_peers(&self) {
        let loaded = self.loaded();
        // Handshakes must not wait for the lock while thousands of signatures are verified.
        let mut peers = std::mem::take(&mut *self.0.peers.lock());
        peers.retain_mut(|peer| peer.stays_open(&loaded));
        self.0.peers.lock().append(&mut peers);
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Tls").field(&self.0.files).finish()
    }
}

/// Runs until the last [`Tls`] is dropped.
fn follow(shared: &Weak<SharedTls>) {
    let mut readings = Readings::default();
    loop {
        thread::sleep(CHECK_EVERY);
        let Some(tls) = shared.upgrade().map(Tls) else {
            return;
        };
        // Refused files are tried again, because a certificate may become valid later.
        if let Some(Stable { contents, is_new }) = readings.note(tls.0.files.read())
            && let Err(error) = contents.and_then(|contents| tls.reload(&contents))
            && is_new
        {
            tracing::warn!(%error, "the previous certificates stay in use");
        }
        tls.check_peers();
    }
}
