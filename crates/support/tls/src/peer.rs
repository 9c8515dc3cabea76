//! Checks the certificate of an open connection again when it expires or the CAs change.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use futures::task::AtomicWaker;
use rustls::pki_types::{CertificateDer, ServerName};

use crate::certificate;
use crate::error::explain_certificate;
use crate::files::{Loaded, now_unix};

/// The other end of an open connection.
pub(crate) struct Peer {
    chain: Vec<CertificateDer<'static>>,
    /// `None`: the peer is the client.
    host: Option<ServerName<'static>>,
    expires_unix: i64,
    verified_by: Arc<Loaded>,
    close: Weak<CloseSignal>,
}

/// Tells a connection to fail.
#[derive(Default)]
pub(crate) struct CloseSignal {
    pub closed: AtomicBool,
    pub reader: AtomicWaker,
}

impl Peer {
    pub fn new(
        chain: &[CertificateDer<'static>],
        host: Option<ServerName<'static>>,
        verified_by: Arc<Loaded>,
        close: &Arc<CloseSignal>,
    ) -> Peer {
        Peer {
            chain: chain.to_vec(),
            host,
            expires_unix: certificate::expires_unix(chain).unwrap_or(i64::MIN),
            verified_by,
            close: Arc::downgrade(close),
        }
    }

    /// Verifies the peer's certificate again if it has expired or the files were reloaded, and
    /// closes the connection if that fails. Returns false if the connection is closed or was
    /// dropped.
    pub fn stays_open(&mut self, loaded: &Arc<Loaded>) -> bool {
        let Some(close) = self.close.upgrade() else {
            return false;
        };
        if Arc::ptr_eq(&self.verified_by, loaded) && now_unix() <= self.expires_unix {
            return true;
        }
        self.verified_by = loaded.clone();
        let Err(error) = loaded.verify(&self.chain, self.host.as_ref()) else {
            return true;
        };
        let identity = certificate::identity(&self.chain);
        tracing::info!(
            peer = identity.as_ref().map(|identity| identity.name()),
            "closing a connection: the certificate that opened it {}",
            explain_certificate(&error)
        );
        close.closed.store(true, Ordering::Release);
        close.reader.wake();
        false
    }
}
