//! Parses the provider's URL.

use std::fmt;
use std::str::FromStr;

/// The provider's address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    pub host: String,
    pub port: u16,
    /// True for `https`.
    pub tls: bool,
    /// Precedes every path, such as `/api`. May be empty.
    pub base_path: String,
}

/// Why a URL was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadUrl {
    #[error(
        "{0} is no URL: write https://HOST, or http://HOST:PORT for a provider on this machine"
    )]
    Malformed(String),
    #[error(
        "the provider's URL must not hold a user name, a password or a query: the key comes from a file or the environment"
    )]
    CredentialOrQuery,
}

impl Endpoint {
    /// Returns an endpoint for plain HTTP to `host:port`, for tests and the simulation.
    ///
    /// # Errors
    ///
    /// `address` is not of that form.
    pub fn plain(address: &str) -> Result<Endpoint, BadUrl> {
        format!("http://{address}").parse()
    }

    /// Returns `host:port`.
    #[must_use]
    pub fn address(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    /// Whether the provider runs on this machine.
    pub(crate) fn is_loopback(&self) -> bool {
        billing_env::loopback_or_insecure(&self.address(), false).is_ok()
    }

    /// Returns the value of the `Host` header, without the scheme's default port.
    #[must_use]
    pub fn host_header(&self) -> String {
        if self.port == default_port(self.tls) {
            self.host.clone()
        } else {
            self.address()
        }
    }
}

fn default_port(tls: bool) -> u16 {
    if tls { 443 } else { 80 }
}

impl FromStr for Endpoint {
    type Err = BadUrl;

    fn from_str(url: &str) -> Result<Endpoint, BadUrl> {
        // The URL may contain a password, so the error does not repeat it.
        if url.contains('@') || url.contains('?') {
            return Err(BadUrl::CredentialOrQuery);
        }
        let malformed = || BadUrl::Malformed(url.to_owned());
        let uri: http::Uri = url.parse().map_err(|_| malformed())?;
        let tls = match uri.scheme_str() {
            Some("https") => true,
            Some("http") => false,
            Some(_) | None => return Err(malformed()),
        };
        let host = uri.host().filter(|host| !host.is_empty());
        // `Uri` accepts "host:" and "host:99999" and reports no port for them.
        let authority = uri.authority().ok_or_else(malformed)?.as_str();
        let host = host.ok_or_else(malformed)?;
        if uri.port().is_none() && authority != host {
            return Err(malformed());
        }
        Ok(Endpoint {
            host: host.to_owned(),
            port: uri.port_u16().unwrap_or(default_port(tls)),
            tls,
            base_path: uri.path().trim_end_matches('/').to_owned(),
        })
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.tls { "https" } else { "http" };
        write!(f, "{scheme}://{}{}", self.host_header(), self.base_path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_read_as_people_type_them() {
        for (typed, address, host) in [
            ("https://pay.example", "pay.example:443", "pay.example"),
            ("https://pay.example/", "pay.example:443", "pay.example"),
            ("http://127.0.0.1:7301", "127.0.0.1:7301", "127.0.0.1:7301"),
            ("https://a.test:8443/v2/", "a.test:8443", "a.test:8443"),
            ("http://[::1]:9", "[::1]:9", "[::1]:9"),
            ("http://pay.example", "pay.example:80", "pay.example"),
        ] {
            let endpoint: Endpoint = typed.parse().expect(typed);
            assert_eq!(
                [endpoint.address(), endpoint.host_header()],
                [address, host]
            );
            assert_eq!(endpoint.tls, typed.starts_with("https:"), "{typed}");
        }
        let based: Endpoint = "https://pay.example/v2/".parse().expect("a path");
        assert_eq!(
            (based.base_path.as_str(), based.to_string().as_str()),
            ("/v2", "https://pay.example/v2")
        );
        for wrong in [
            "",
            "api.pay.example",
            "127.0.0.1:9",
            "ftp://a",
            "https://",
            "http://a:",
            "http://a:99999",
            "http://a b",
        ] {
            assert!(wrong.parse::<Endpoint>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_url_with_a_password_is_not_repeated() {
        let refused = "https://user:sk_live_abc@api.pay.example".parse::<Endpoint>();
        let said = refused.expect_err("a password").to_string();
        assert!(!said.contains("sk_live"), "{said}");
    }
}
