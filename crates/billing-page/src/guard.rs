//! Keeps other web sites from reading the web UI, or acting through the viewer's browser. The
//! checks use no cookie, because a browser also sends a client certificate without being asked.

use std::net::IpAddr;

use http::{HeaderMap, HeaderValue, Method, uri::Authority};

use crate::Options;

const RESPONSE_HEADERS: [(&str, &str); 7] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
         connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    ("cache-control", "no-store"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    // With `no-referrer`, browsers would send our own forms with `Origin: null`.
    ("referrer-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
];

/// Adds the security headers, which forbid caching, framing, and content from other sites.
pub fn add_response_headers(headers: &mut HeaderMap) {
    for (name, value) in RESPONSE_HEADERS {
        headers.insert(name, HeaderValue::from_static(value));
    }
}

pub fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

/// Refuses a request that another site has caused, unless it only follows a link. Without TLS, also
/// refuses a host name that is not this node's. Returns the host and port that the browser asked
/// for, or the reason for the refusal.
pub fn check(
    options: &Options,
    method: &Method,
    headers: &HeaderMap,
) -> Result<Authority, &'static str> {
    let host = check_host(options, headers)?;
    let reads = matches!(*method, Method::GET | Method::HEAD);
    let scheme = if options.tls { "https" } else { "http" };
    let allowed = match header(headers, "sec-fetch-site") {
        Some("same-origin") => true,
        // A link or a bookmark.
        Some(_) => reads && header(headers, "sec-fetch-dest") == Some("document"),
        // Browsers send `Sec-Fetch-Site` only over TLS and to loopback.
        None => reads || header(headers, "origin") == Some(&format!("{scheme}://{host}")),
    };
    if allowed {
        Ok(host)
    } else {
        Err("The request did not come from this page. Nothing was changed.")
    }
}

/// Returns the host and port that the client asked for. Without TLS, refuses a host name that is
/// not this node's.
pub fn check_host(options: &Options, headers: &HeaderMap) -> Result<Authority, &'static str> {
    let host: Authority = header(headers, "host")
        .and_then(|host| host.parse().ok())
        .ok_or("The request has no valid Host header.")?;
    // Another site can point its own name at this node (DNS rebinding). With TLS, the browser
    // refuses the node's certificate for that name.
    if !options.tls && !is_own_name(options, host.host()) {
        return Err(
            "Without TLS, this node answers only under an IP address, localhost, \
                    or a host name in the node's settings.",
        );
    }
    Ok(host)
}

fn is_own_name(options: &Options, name: &str) -> bool {
    let hosts = options
        .addresses
        .iter()
        .filter_map(|address| Some(address.rsplit_once(':')?.0));
    name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
        || hosts
            .chain(["localhost"])
            .any(|host| host.eq_ignore_ascii_case(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allows(tls: bool, method: Method, lines: &'static str) -> bool {
        let mut headers = HeaderMap::new();
        for (name, value) in lines.split(' ').filter_map(|line| line.split_once('=')) {
            headers.insert(name, HeaderValue::from_static(value));
        }
        let addresses = vec!["node1:7101".into()];
        check(&Options { tls, addresses }, &method, &headers).is_ok()
    }

    #[test]
    fn a_foreign_host_name_needs_tls() {
        for host in ["host=NODE1:8101", "host=[::1]:8101", "host=localhost"] {
            assert!(allows(false, Method::GET, host), "{host}");
        }
        for host in ["host=node1.example", "host=127.0.0.1.example"] {
            assert!(!allows(false, Method::GET, host), "{host}");
            assert!(allows(true, Method::GET, host), "{host}");
        }
    }

    #[test]
    fn only_the_page_itself_sends_forms() {
        for (headers, allowed) in [
            ("host=a:1 sec-fetch-site=same-origin", true),
            ("host=a:1 origin=https://a:1", true),
            ("host=a:1 origin=https://a:2", false),
            ("host=a:1 origin=http://a:1", false),
            ("host=a:1 origin=null", false),
            ("host=a:1", false),
            (
                "host=a:1 sec-fetch-site=same-site sec-fetch-dest=document",
                false,
            ),
        ] {
            assert_eq!(allows(true, Method::POST, headers), allowed, "{headers}");
        }
    }
}
