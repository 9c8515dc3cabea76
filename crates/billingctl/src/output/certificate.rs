//! How a new certificate looks.

use super::{Json, Row, json::object};
use crate::{authority::Subject, text::moment};

/// A certificate that was written, with the paths of its two files.
pub struct Certificate {
    pub subject: Subject,
    pub cert: String,
    pub key: String,
    /// RFC 3339.
    pub expires_at: String,
}

impl Row for Certificate {
    const HEADERS: &'static [&'static str] = &["CERTIFICATE", "KEY", "ROLES", "HOSTS", "EXPIRES"];
    fn cells(&self) -> Vec<String> {
        vec![
            self.cert.clone(),
            self.key.clone(),
            self.subject.roles.join(","),
            self.subject.hosts.join(","),
            moment(&self.expires_at),
        ]
    }
    fn name(&self) -> String {
        self.subject.name.clone()
    }
    fn json(self) -> Json {
        let Subject { name, roles, hosts } = self.subject;
        object! { name, roles, hosts, cert: self.cert, key: self.key, expires_at: self.expires_at }
    }
}
