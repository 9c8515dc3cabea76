//! The check of the certificates: those of the nodes, the operator's own, and their CA.

use super::{Check, check::Findings};
use crate::text::span;

/// The same as in the alert `BillingdCertificateExpires`.
const WARN_WITHIN_MS: u64 = 14 * 24 * 60 * 60 * 1_000;

/// A certificate in use.
#[derive(Clone, Copy)]
pub enum Certificate {
    Node(u64),
    Own,
    Authority,
}

impl Certificate {
    fn name(self) -> String {
        match self {
            Certificate::Node(id) => format!("the certificate of node {id}"),
            Certificate::Own => "your certificate".to_owned(),
            Certificate::Authority => "the CA".to_owned(),
        }
    }

    fn renewal(self) -> &'static str {
        match self {
            Certificate::Node(_) | Certificate::Own => {
                "renew it with `billingctl cluster issue-cert --renew`, and replace its files"
            }
            Certificate::Authority => "replace the CA as docs/reference/certificates.md describes",
        }
    }
}

/// When each certificate expires, in Unix seconds, or why it could not be read.
pub struct Expiries(pub Vec<(Certificate, Result<i64, String>)>);

impl Expiries {
    /// Warns of each certificate that expires within 14 days, or could not be read.
    pub fn check(&self, now_ms: u64) -> Check {
        let mut found = Findings::default();
        let mut first_ms = u64::MAX;
        for (certificate, expires) in &self.0 {
            let name = certificate.name();
            let expires_ms = match expires {
                Ok(unix) => u64::try_from(*unix).unwrap_or(0).saturating_mul(1_000),
                Err(why) => {
                    found.warn(format!("cannot read {name}: {why}"), "");
                    continue;
                }
            };
            let left_ms = expires_ms.saturating_sub(now_ms);
            first_ms = first_ms.min(left_ms);
            if left_ms < WARN_WITHIN_MS {
                let said = format!("{name} expires in {}", span(left_ms));
                found.warn(said, certificate.renewal());
            }
        }
        let ok = format!("the first certificate expires in {}", span(first_ms));
        found.check("tls", ok)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_named_two_weeks_before_it_expires() {
        let days = |days: i64| Ok(days * 86_400);
        let mut expiries = Expiries(vec![
            (Certificate::Node(2), days(20)),
            (Certificate::Authority, days(14)),
        ]);
        assert_eq!(
            expiries.check(0).said,
            "the first certificate expires in 14d"
        );
        assert_eq!(expiries.check(1).said, "the CA expires in 13d 23h");
        expiries.0[0].1 = Err("reset".to_owned());
        let unread = "cannot read the certificate of node 2: reset";
        assert_eq!(expiries.check(0), Check::warn("tls", unread, ""));
    }
}
