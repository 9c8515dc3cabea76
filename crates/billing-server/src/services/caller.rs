//! The caller of a command, and its name in the audit log. No rule of the ledger reads that name.
//!
//! A proved identity is recorded as `ana (10.0.0.7)`. Every other name ends with `@10.0.0.7`, so a
//! caller cannot choose a name that passes for a proved one.

use std::fmt::Write as _;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use billing_access::{Origin, Principal};
use billing_core::limits::TEXT_BYTES_MAX;
use billing_core::{Actor, Command, IfUnchanged, SeenInvoice};
use tonic::{Extensions, Status};

/// The name of a caller that acquires, claims, submits or charges.
pub const CLIENT: &str = "client";
/// The name of a caller that overrides: force-release, resolve, cancel, requeue, pause, allow.
pub const OPERATOR: &str = "operator";

/// The caller of one request, or of all requests on a stream.
#[derive(Clone)]
pub struct Caller {
    address: Option<IpAddr>,
    principal: Option<Arc<Principal>>,
    /// Most requests have the same actor, so a stream makes it once.
    usual: OnceLock<Actor>,
    /// Set if the call is a form of this node's web UI. No request from the network has it.
    seen: Option<Box<SeenInvoice>>,
}

impl Caller {
    /// Reads who the caller is from the extensions of its request.
    pub fn new(extensions: &Extensions) -> Caller {
        Caller {
            // A listener on `[::]` sees an IPv4 caller as `::ffff:a.b.c.d`.
            address: extensions
                .get::<Origin>()
                .map(|origin| origin.address.ip().to_canonical()),
            principal: extensions.get().cloned(),
            usual: OnceLock::new(),
            seen: extensions.get().cloned().map(Box::new),
        }
    }

    /// Makes the command of a form depend on the version of the invoice that the form has shown.
    /// Call it after the checks of roles, which do not look into the result.
    pub fn if_unchanged(&self, command: Command) -> Command {
        match self.seen.as_deref().cloned() {
            Some(seen) => Command::IfUnchanged(Box::new(IfUnchanged { seen, command })),
            None => command,
        }
    }

    /// Returns the caller's roles and identity; it may be anonymous. `None`: this node checks no
    /// roles.
    pub fn principal(&self) -> Option<&Principal> {
        self.principal.as_deref()
    }

    /// Refuses a caller whose roles do not allow `method`. Allows everything on a node that checks
    /// no roles.
    pub fn permit(&self, method: &str) -> Result<(), Status> {
        self.principal()
            .map_or(Ok(()), |caller| billing_rpc::permit(caller, method))
    }

    /// The caller's name and IP address for the audit log. On a node that checks roles, the name is
    /// its proved identity or `anonymous`. Otherwise it is `name`.
    pub fn actor(&self, name: &str) -> Actor {
        let make = || match self.principal().map(Principal::identity) {
            Some(Some(identity)) => joined(identity.name(), self.address, [" (", ")"]),
            Some(None) => joined("anonymous", self.address, ["@", ""]),
            None => joined(name, self.address, ["@", ""]),
        };
        if name == CLIENT || self.principal.is_some() {
            self.usual.get_or_init(make).clone()
        } else {
            make()
        }
    }
}

/// The caller of a request with these extensions, for the audit log.
pub fn actor(name: &str, extensions: &Extensions) -> Actor {
    Caller::new(extensions).actor(name)
}

/// Joins the name and the address, which stands between `open` and `close`. Cuts the name short
/// where both together would be too long. Each call comes here, so this builds only one string.
fn joined(name: &str, address: Option<IpAddr>, [open, close]: [&str; 2]) -> Actor {
    let mut text = String::with_capacity(TEXT_BYTES_MAX);
    if let Some(address) = address {
        // Writing to a string cannot fail.
        let _ = write!(text, "{open}{address}{close}");
    }
    let bytes_left = TEXT_BYTES_MAX.saturating_sub(text.len());
    let mut end = name.len().min(bytes_left);
    while !name.is_char_boundary(end) {
        end -= 1;
    }
    text.insert_str(0, &name[..end]);
    // A name with control characters is invalid; the bounds of its request refuse it a moment
    // later.
    Actor::new(&text).unwrap_or_else(|_| Actor::ledger())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ipv4_caller_of_an_ipv6_listener_keeps_its_address() -> Result<(), std::net::AddrParseError>
    {
        let address: std::net::SocketAddr = "[::ffff:127.0.0.1]:5000".parse()?;
        let mut extensions = Extensions::default();
        extensions.insert(Origin::from(address));
        assert_eq!(actor("ana", &extensions).as_str(), "ana@127.0.0.1");
        Ok(())
    }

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
