//! Names the caller of a command for the audit log: the name that it gives itself, and its address.
//! The name is no proof of identity, and no rule of the ledger reads it.

use billing_access::Origin;
use billing_core::Actor;
use billing_core::limits::TEXT_BYTES_MAX;
use tonic::Extensions;

/// The name of a caller that acquires, claims, submits or charges.
pub const CLIENT: &str = "client";
/// The name of a caller that overrides: force-release, resolve, cancel, requeue, pause, allow.
pub const OPERATOR: &str = "operator";

/// The caller of one request, or of all requests on a stream.
#[derive(Clone)]
pub struct Caller {
    extensions: Extensions,
    /// Most requests are recorded for `client@ADDRESS`, so a stream makes that name once.
    client: Actor,
}

impl Caller {
    pub fn new(extensions: Extensions) -> Caller {
        let client = actor(CLIENT, &extensions);
        Caller { extensions, client }
    }

    pub fn actor(&self, name: &str) -> Actor {
        if name == CLIENT {
            self.client.clone()
        } else {
            actor(name, &self.extensions)
        }
    }
}

/// Returns `name@address`, with the name cut short where both together would be too long.
pub fn actor(name: &str, extensions: &Extensions) -> Actor {
    let address = match extensions.get::<Origin>() {
        Some(origin) => format!("@{}", origin.address.ip()),
        None => String::new(),
    };
    let room = TEXT_BYTES_MAX.saturating_sub(address.len());
    let mut end = name.len().min(room);
    while !name.is_char_boundary(end) {
        end -= 1;
    }
    // A name with control characters is invalid; the bounds of its request refuse it a moment
    // later.
    Actor::new(&format!("{}{address}", &name[..end])).unwrap_or_else(|_| Actor::ledger())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_name_is_cut_and_the_address_kept() {
        let mut extensions = Extensions::default();
        extensions.insert(Origin::from(std::net::SocketAddr::from((
            [127, 0, 0, 1],
            5000,
        ))));
        assert_eq!(actor("ana", &extensions).as_str(), "ana@127.0.0.1");
        let long = "ü".repeat(64);
        let cut = actor(&long, &extensions);
        assert!(cut.as_str().ends_with("ü@127.0.0.1"), "{cut}");
        assert!(cut.as_str().len() <= TEXT_BYTES_MAX);
    }
}
