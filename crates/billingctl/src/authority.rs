//! A private certificate authority, and the certificates that it signs. Touches no file.

use std::{error::Error, time::Duration};

use billing_access::Role;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};
use time::OffsetDateTime;
use x509_parser::pem::Pem;

use crate::args::NodeHosts;

const AUTHORITY_VALID_FOR: Duration = Duration::from_hours(3_653 * 24);
/// A new certificate must also work on a machine whose clock is behind.
const BACKDATED_BY: Duration = Duration::from_hours(1);
/// Every node's certificate names them, for probes and tunnels on the node's own machine.
const LOOPBACK_HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// The holder of a certificate.
#[derive(Clone)]
pub struct Subject {
    pub name: String,
    pub roles: Vec<&'static str>,
    /// Empty unless it is a node, or a worker that serves the HTTP API.
    pub hosts: Vec<String>,
}

impl Subject {
    /// A person or a program with these roles, and without hosts.
    pub fn client(name: &str, roles: &[Role]) -> Subject {
        Subject {
            name: name.to_owned(),
            roles: roles.iter().map(|role| role.as_str()).collect(),
            hosts: Vec::new(),
        }
    }

    /// Sets the hosts that the certificate is valid for. No client takes its holder for a node,
    /// because it lacks that role.
    pub fn serving(self, hosts: Vec<String>) -> Subject {
        Subject { hosts, ..self }
    }

    /// The holder `node-ID`, with the role of a node. Its certificate is valid for the node's hosts
    /// and for loopback.
    pub fn node(node: &NodeHosts) -> Subject {
        let loopback = LOOPBACK_HOSTS
            .map(String::from)
            .into_iter()
            .filter(|host| !node.hosts.contains(host));
        Subject {
            name: format!("node-{}", node.id),
            roles: vec![Role::Node.as_str()],
            hosts: node.hosts.iter().cloned().chain(loopback).collect(),
        }
    }
}

/// A new certificate with its new ECDSA P-256 key.
pub struct Issued {
    pub subject: Subject,
    pub certificate_pem: String,
    pub key_pem: String,
    pub expires: OffsetDateTime,
}

pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    expires: OffsetDateTime,
}

impl Authority {
    /// Creates a CA for ten years with a new key, and returns it with its own certificate and key.
    /// `id` goes into its name, so that two CAs can be told apart.
    pub fn create(id: u64, now: OffsetDateTime) -> Result<(Authority, Issued), rcgen::Error> {
        let expires = now + AUTHORITY_VALID_FOR;
        let mut params = params(&format!("billingd authority {id:016x}"), &[], now, expires)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let own = Issued {
            subject: Subject::client("ca", &[]),
            certificate_pem: params.self_signed(&key)?.pem(),
            key_pem: key.serialize_pem(),
            expires,
        };
        let issuer = Issuer::new(params, key);
        Ok((Authority { issuer, expires }, own))
    }

    /// Loads the CA whose key is `key_pem`. `bundle_pem` holds two certificates while one is
    /// replaced. Fails if none has this key and is unexpired.
    pub fn open(
        bundle_pem: &str,
        key_pem: &str,
        now: OffsetDateTime,
    ) -> Result<Authority, Box<dyn Error>> {
        let key = KeyPair::from_pem(key_pem)
            .map_err(|_| "ca.key is no PKCS #8 private key without a passphrase")?;
        for pem in Pem::iter_from_buffer(bundle_pem.as_bytes()) {
            let pem = pem?;
            let certificate = pem.parse_x509()?;
            let public_key = &certificate.public_key().subject_public_key.data;
            let expires = certificate.validity().not_after.to_datetime();
            if **public_key == *key.public_key_raw() && certificate.is_ca() && now < expires {
                let issuer = Issuer::from_ca_cert_der(&pem.contents.as_slice().into(), key)?;
                return Ok(Authority { issuer, expires });
            }
        }
        Err("ca.crt has expired, or ca.key is not its key".into())
    }

    /// Creates a key and signs its certificate, which has the roles in its organization field. It
    /// expires after `valid_for`, or with the CA if that is sooner. Only a subject with hosts may
    /// use it as a server.
    pub fn issue(
        &self,
        subject: Subject,
        now: OffsetDateTime,
        valid_for: Duration,
    ) -> Result<Issued, rcgen::Error> {
        let expires = self.expires.min(now + valid_for.min(AUTHORITY_VALID_FOR));
        let mut params = params(&subject.name, &subject.hosts, now, expires)?;
        let name = &mut params.distinguished_name;
        name.push(DnType::OrganizationName, subject.roles.join(","));
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.insert_extended_key_usage(ExtendedKeyUsagePurpose::ClientAuth);
        if !subject.hosts.is_empty() {
            params.insert_extended_key_usage(ExtendedKeyUsagePurpose::ServerAuth);
        }
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        Ok(Issued {
            subject,
            certificate_pem: params.signed_by(&key, &self.issuer)?.pem(),
            key_pem: key.serialize_pem(),
            expires,
        })
    }
}

fn params(
    name: &str,
    hosts: &[String],
    now: OffsetDateTime,
    expires: OffsetDateTime,
) -> Result<CertificateParams, rcgen::Error> {
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = now - BACKDATED_BY;
    params.not_after = expires;
    Ok(params)
}
