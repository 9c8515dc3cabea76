//! Reads the name, the roles and the dates of a certificate. Verifies nothing.

use billing_access::{Identity, Role};
use rustls::pki_types::{CertificateDer, ServerName};
use x509_parser::certificate::X509Certificate;

use crate::error::HandshakeError;

pub(crate) fn parse<'c>(der: &'c CertificateDer<'_>) -> Option<X509Certificate<'c>> {
    let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
    Some(certificate)
}

/// Returns the identity in the chain's first certificate. The common name is the name, and the
/// organizations are the roles. An organization that is no role, such as a company's name, is
/// ignored. `None` without exactly one usable name.
pub(crate) fn identity(chain: &[CertificateDer<'_>]) -> Option<Identity> {
    let certificate = parse(chain.first()?)?;
    let subject = certificate.subject();
    let mut names = subject.iter_common_name();
    let name = names.next().filter(|_| names.next().is_none())?;
    let roles = subject
        .iter_organization()
        .filter_map(|organization| organization.as_str().ok())
        .flat_map(|organization| organization.split(','))
        .filter_map(|role| role.trim().parse().ok());
    Identity::new(name.as_str().ok()?, roles).ok()
}

/// Whether the chain's identity has the role `node`.
pub(crate) fn is_node(chain: &[CertificateDer<'_>]) -> bool {
    identity(chain).is_some_and(|identity| identity.roles().contains(&Role::Node))
}

/// The earliest end of validity in the chain, in Unix seconds.
pub(crate) fn expires_unix(chain: &[CertificateDer<'_>]) -> Option<i64> {
    chain.iter().filter_map(parse).map(not_after).min()
}

/// When the CA of `chain` expires, in Unix seconds. If it is not among `authorities`, when
/// the last of them expires.
pub(crate) fn authority_expires_unix(
    authorities: &[CertificateDer<'_>],
    chain: &[CertificateDer<'_>],
) -> Option<i64> {
    let top = chain.last().and_then(parse);
    let issuer = top.as_ref().map(|top| top.issuer().as_raw());
    let authorities = || authorities.iter().filter_map(parse);
    let expires = authorities()
        .filter(|authority| Some(authority.subject().as_raw()) == issuer)
        .map(not_after)
        .max();
    expires.or_else(|| authorities().map(not_after).max())
}

fn not_after(certificate: X509Certificate<'_>) -> i64 {
    certificate.validity().not_after.timestamp()
}

/// The host of `host:port`, as a certificate must name it.
pub(crate) fn server_name(address: &str) -> Result<ServerName<'static>, HandshakeError> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    ServerName::try_from(host.trim_matches(['[', ']']).to_owned())
        .map_err(|_| HandshakeError(format!("{host:?} is neither a DNS name nor an IP address")))
}
