//! Splits the URL of a database server, and reads its options for TLS.

use std::net::IpAddr;

use percent_encoding::percent_decode_str;

use crate::error::{Error, setup_error};

/// Options of Prisma, Rails, SQLAlchemy, Symfony and Supabase for their own pools and drivers.
const IGNORED_OPTIONS: &str = "pgbouncer connection_limit pool_timeout socket_timeout \
    statement_cache_size prepared_statement_cache_size sslaccept pool max_connections timeout \
    checkout_timeout idle_timeout reaping_frequency prepared_statements advisory_locks \
    min_messages reconnect encoding client_encoding charset collation serverVersion \
    server_version supa workaround";

/// A URL without its scheme.
pub struct Url<'a> {
    /// User, password, host and database, still percent-encoded.
    pub address: &'a str,
    options: Vec<&'a str>,
}

impl<'a> Url<'a> {
    /// Splits a URL without its scheme into address and options. Drops the [`IGNORED_OPTIONS`].
    /// Refuses an `@` that does not end the user and password.
    pub fn split(text: &'a str) -> Result<Url<'a>, Error> {
        // A password may contain a question mark.
        let (user, rest) = text.split_at(text.find('@').map_or(0, |at| at + 1));
        if rest.contains('@') {
            return Err(setup_error!(
                "the database's URL has more than one @: write the others as %40"
            ));
        }
        // The drivers would take all text before the @ for the user, and errors would show it.
        if user
            .split(':')
            .next()
            .is_some_and(|name| name.contains('?'))
        {
            return Err(setup_error!(
                "an option in the database's URL has an @: write it as %40"
            ));
        }
        let (place, options) = rest.split_once('?').unwrap_or((rest, ""));
        let mut url = Url {
            address: &text[..user.len() + place.len()],
            options: options.split_terminator('&').collect(),
        };
        url.take(IGNORED_OPTIONS);
        Ok(url)
    }

    /// Removes the options with these space-separated names, and returns the last one's value.
    pub fn take(&mut self, names: &str) -> Option<String> {
        let mut found = None;
        self.options.retain(|option| {
            let (name, value) = option.split_once('=').unwrap_or((option, ""));
            let is_wanted = names.split_whitespace().any(|wanted| wanted == name);
            if is_wanted {
                found = Some(percent_decode_str(value).decode_utf8_lossy().into_owned());
            }
            !is_wanted
        });
        found
    }

    /// The name of an option that is left.
    pub fn first_option(&self) -> Option<&str> {
        self.options.first()?.split('=').next()
    }

    /// The URL with the options that are left.
    pub fn join(&self, scheme: &str) -> String {
        format!("{scheme}://{}?{}", self.address, self.options.join("&"))
    }
}

/// Whether to use TLS with this `sslmode`. The default, `prefer`, uses it if a CA is named or the
/// server is not local. Fails for an unknown mode. With TLS, the drivers always verify the
/// certificate and the host name.
pub fn needs_tls(mode: Option<&str>, has_authority: bool, is_local: bool) -> Result<bool, Error> {
    match &*mode.unwrap_or("prefer").to_lowercase().replace('_', "-") {
        "disable" | "disabled" | "false" => Ok(false),
        "allow" | "prefer" | "preferred" => Ok(has_authority || !is_local),
        "require" | "required" | "true" | "verify-ca" | "verify-full" | "verify-identity" => {
            Ok(true)
        }
        _ => Err(setup_error!(
            "unknown sslmode: write verify-full or disable"
        )),
    }
}

/// Adds advice for the operator to an error of TLS. The drivers pass rustls's error on only as
/// text.
pub fn with_tls_advice(why: &str) -> String {
    let remedy = if why.contains("not valid for name") {
        "the CA is right, but the server needs a certificate with the host name of the URL: install one"
    } else {
        "name a private CA in the URL with sslrootcert=FILE"
    };
    format!("{why}; {remedy}, or use sslmode=disable if you trust the network")
}

pub fn is_loopback(host: &str) -> bool {
    let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host == "localhost" || ip.is_ok_and(|ip| ip.is_loopback())
}
