//! The caller of a request: its address, its proved name and its roles.

use std::collections::BTreeSet;
use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;
use std::sync::Arc;

/// The longest name. The audit log stores it together with an IPv6 address.
pub const NAME_BYTES_MAX: usize = 64;

/// A group of calls that a caller may make.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Role {
    /// Reads, and changes nothing.
    Reader,
    /// Opens sessions, acquires leases and claims invoices.
    Worker,
    /// Submits invoices, charges them, and records what the payment provider reports.
    Gate,
    /// Overrides the ledger, and changes the cluster.
    Operator,
    /// Takes part in Raft.
    Node,
    /// Charges and cancels through a worker's HTTP API. A node accepts no call from it.
    Application,
    /// Records bank transfers and credit notes through a worker's HTTP API. A node accepts no call
    /// from it.
    Accounting,
    /// Makes backups.
    Backup,
    /// Records money on invoices, and decides about them. States no debt, and changes nothing else.
    Clerk,
    /// Takes leases, and charges and changes invoices that no worker charges.
    Charger,
}

impl Role {
    const ALL: [Role; 10] = [
        Role::Reader,
        Role::Worker,
        Role::Gate,
        Role::Operator,
        Role::Node,
        Role::Application,
        Role::Accounting,
        Role::Backup,
        Role::Clerk,
        Role::Charger,
    ];

    /// The name in certificates, token files and messages.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Role::Reader => "reader",
            Role::Worker => "worker",
            Role::Gate => "gate",
            Role::Operator => "operator",
            Role::Node => "node",
            Role::Application => "application",
            Role::Accounting => "accounting",
            Role::Backup => "backup",
            Role::Clerk => "clerk",
            Role::Charger => "charger",
        }
    }

    /// The roles, separated by commas.
    #[must_use]
    pub fn list(roles: &BTreeSet<Role>) -> String {
        let names: Vec<&str> = roles.iter().map(|role| role.as_str()).collect();
        names.join(",")
    }

    /// The roles that a caller with this role has. An operator may also make all calls of `backup`,
    /// `clerk` and `charger`, because each of those methods accepts both roles.
    #[must_use]
    pub fn includes(self) -> &'static [Role] {
        match self {
            Role::Reader => &[Role::Reader],
            Role::Worker => &[Role::Reader, Role::Worker],
            Role::Gate => &[Role::Reader, Role::Gate],
            Role::Operator => &[Role::Reader, Role::Worker, Role::Gate, Role::Operator],
            Role::Node => &[Role::Reader, Role::Node],
            Role::Application => &[Role::Application],
            Role::Accounting => &[Role::Accounting],
            Role::Backup => &[Role::Reader, Role::Backup],
            Role::Clerk => &[Role::Reader, Role::Clerk],
            Role::Charger => &[Role::Reader, Role::Charger],
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for Role {
    type Err = IdentityError;

    fn from_str(text: &str) -> Result<Role, IdentityError> {
        let found = Role::ALL.into_iter().find(|role| role.as_str() == text);
        found.ok_or(IdentityError::Role)
    }
}

/// Why a name or a role is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum IdentityError {
    /// The text names no role.
    #[error(
        "a role is one of reader, clerk, backup, charger, worker, gate, operator, node, \
         application and accounting"
    )]
    Role,
    /// The name is empty, too long, or not plain text.
    #[error("a name has 1 to {NAME_BYTES_MAX} bytes and no control characters")]
    Name,
}

/// A person or a program, as a certificate or a token proves it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Identity {
    name: String,
    roles: BTreeSet<Role>,
}

impl Identity {
    /// Creates an identity. Fails for a name that the audit log cannot store.
    pub fn new(
        name: &str,
        roles: impl IntoIterator<Item = Role>,
    ) -> Result<Identity, IdentityError> {
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) || name.contains(char::is_control) {
            return Err(IdentityError::Name);
        }
        Ok(Identity {
            name: name.to_owned(),
            roles: roles.into_iter().collect(),
        })
    }

    /// The name for the audit log.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The roles that the certificate or the token lists.
    #[must_use]
    pub fn roles(&self) -> &BTreeSet<Role> {
        &self.roles
    }
}

/// The other end of a connection. Every request has it as an extension.
#[derive(Clone, Debug)]
pub struct Origin {
    /// The caller's address.
    pub address: SocketAddr,
    /// The identity that the caller proved when it connected: with a certificate, or with the
    /// operator token on the node's Unix socket.
    pub certificate: Option<Arc<Identity>>,
    /// The node serves only certain Unix users, and could not confirm that the caller is one of
    /// them. Such a caller gets only probes and metrics.
    pub is_stranger: bool,
}

impl From<SocketAddr> for Origin {
    fn from(address: SocketAddr) -> Origin {
        Origin {
            address,
            certificate: None,
            is_stranger: false,
        }
    }
}
