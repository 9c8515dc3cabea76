//! The TLS settings of a node.

use std::net::SocketAddr;
use std::path::PathBuf;

use billing_tls::Tls;
use clap::Args;

use crate::address::Peer;
use crate::exit::Fatal;

#[derive(Debug, Clone, PartialEq, Eq, Args)]
pub struct TlsSettings {
    /// The CAs whose certificates this node trusts, as a PEM file. With --cert and --key it
    /// switches on TLS on all ports, and roles. The three files are reloaded when they change
    #[arg(long, value_name = "FILE", env = "BILLINGD_CACERT")]
    pub cacert: Option<PathBuf>,

    /// This node's certificate, followed by any intermediate ones. `billingctl cluster init-tls`
    /// creates it
    #[arg(long, value_name = "FILE", env = "BILLINGD_CERT")]
    pub cert: Option<PathBuf>,

    /// The private key of --cert
    #[arg(long, value_name = "FILE", env = "BILLINGD_KEY")]
    pub key: Option<PathBuf>,
}

impl TlsSettings {
    /// Whether any of the three files is given.
    #[must_use]
    pub fn is_on(&self) -> bool {
        self.cacert.is_some() || self.cert.is_some() || self.key.is_some()
    }

    /// The key of a setting that is missing although another of the three is given.
    pub(crate) fn missing(&self) -> Option<&'static str> {
        let files = [
            ("cacert", &self.cacert),
            ("cert", &self.cert),
            ("key", &self.key),
        ];
        let (key, _) = files.into_iter().find(|(_, file)| file.is_none())?;
        self.is_on().then_some(key)
    }

    /// Reads and checks the files. `None`: they are not all given. The certificate must name the
    /// hosts of `own`, except an unspecified one such as `0.0.0.0`.
    pub fn load(&self, own: Option<Peer>) -> Result<Option<Tls>, Fatal> {
        let (Some(cacert), Some(cert), Some(key)) = (&self.cacert, &self.cert, &self.key) else {
            return Ok(None);
        };
        let mut addresses = own.map_or_else(Vec::new, |own| vec![own.client, own.raft]);
        addresses.retain(|address| {
            let socket = address.parse::<SocketAddr>();
            !socket.is_ok_and(|socket| socket.ip().is_unspecified())
        });
        match Tls::for_node(cacert, cert, key, addresses) {
            Ok(tls) => Ok(Some(tls)),
            Err(error) => Err(Fatal::Settings(error.to_string())),
        }
    }
}
