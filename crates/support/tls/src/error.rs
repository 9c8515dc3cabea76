//! Says why a file or a handshake is refused, and what the operator can do about it.

use std::error::Error;
use std::path::Path;
use std::{fmt, io};

use rustls::{AlertDescription, CertificateError};

/// A certificate, a key or a token cannot be used. The message never contains a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct CredentialsError(pub(crate) String);

impl CredentialsError {
    /// Creates an error that names the file and describes its defect.
    pub(crate) fn in_file(path: &Path, why: impl fmt::Display) -> CredentialsError {
        CredentialsError(format!("{}: {why}", path.display()))
    }
}

/// One end refused the connection before any request was sent. Unlike after a network error, a
/// retry fails too until an operator changes a file or a flag.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct HandshakeError(pub(crate) String);

impl HandshakeError {
    /// Looks for a refused handshake in `error` and its causes.
    #[must_use]
    pub fn find<'e>(error: &'e (dyn Error + 'static)) -> Option<&'e HandshakeError> {
        std::iter::successors(Some(error), |&error| error.source())
            .find_map(|error| error.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref())
    }
}

impl From<HandshakeError> for io::Error {
    fn from(error: HandshakeError) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidData, error)
    }
}

/// Turns an error of rustls into a [`HandshakeError`], and leaves a network error as it is. `peer`
/// names the other end: `node` or `caller`.
pub(crate) fn explain_handshake(error: io::Error, peer: &str) -> io::Error {
    let Some(cause) = error.get_ref().and_then(|cause| cause.downcast_ref()) else {
        return error;
    };
    let why = match cause {
        rustls::Error::InvalidCertificate(_) => {
            format!("the {peer}'s certificate {}", explain_certificate(cause))
        }
        rustls::Error::InvalidMessage(_) => format!(
            "the {peer} does not speak TLS: give --cacert, --cert and --key to both ends, or to neither"
        ),
        rustls::Error::NoCertificatesPresented
        | rustls::Error::AlertReceived(AlertDescription::CertificateRequired) => {
            NODES_ONLY.to_owned()
        }
        rustls::Error::AlertReceived(
            AlertDescription::UnknownCA | AlertDescription::DecryptError,
        ) => format!(
            "the {peer} does not trust the CA of our certificate: use a --cert from a CA in the {peer}'s --cacert"
        ),
        rustls::Error::AlertReceived(AlertDescription::CertificateExpired) => format!(
            "the {peer} says that our certificate has expired or is not valid yet: check both clocks, or {RENEW}"
        ),
        rustls::Error::NoApplicationProtocol
        | rustls::Error::AlertReceived(AlertDescription::NoApplicationProtocol) => {
            "wrong port: gRPC uses that of --listen, and HTTP that of --http-listen".to_owned()
        }
        rustls::Error::AlertReceived(alert) => {
            format!("the {peer} refused the TLS handshake ({alert:?}): the {peer}'s log says why")
        }
        other => format!("the TLS handshake with the {peer} failed: {other}"),
    };
    HandshakeError(why).into()
}

pub(crate) const RENEW: &str = "renew it with `billingctl cluster issue-cert --renew`";
pub(crate) const NODES_ONLY: &str =
    "this port needs a certificate with the role node: clients use the port of --listen";
pub(crate) const NOT_A_NODE: &str = "does not belong to a node: it needs a name (CN) and the role node (O=node), as from `billingctl cluster issue-cert --node`";

/// Says why rustls refused a certificate, in words that complete the sentence "the certificate
/// ...".
pub(crate) fn explain_certificate(error: &rustls::Error) -> String {
    let rustls::Error::InvalidCertificate(error) = error else {
        return format!("cannot be used: {error}");
    };
    match error {
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "is not signed by a CA in --cacert: use the cluster's ca.crt, and append any intermediate certificate to the file of --cert".to_owned()
        }
        CertificateError::ExpiredContext { .. } => format!("has expired: {RENEW}"),
        CertificateError::NotValidYetContext { .. } => {
            "is not valid yet: check the clocks".to_owned()
        }
        CertificateError::NotValidForNameContext {
            expected,
            presented,
        } => {
            // rustls lists them as `DnsName("a")` and `IpAddress(10.0.0.1)`.
            let hosts: Vec<_> = presented
                .iter()
                .filter_map(|name| name.split(['(', ')']).nth(1))
                .map(|host| host.trim_matches('"'))
                .collect();
            format!(
                "is for the hosts [{}], not for {}: use one of them, or add the host with `billingctl cluster issue-cert --renew --node`",
                hosts.join(", ").escape_debug(),
                expected.to_str()
            )
        }
        CertificateError::InvalidPurposeContext { .. } => {
            "lacks an extended key usage: a client needs clientAuth, and a node also serverAuth".to_owned()
        }
        other => format!("cannot be used: {other}"),
    }
}
