//! The caller as a node that checks roles sees it: the roles that it has, and the sessions that it
//! owns.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;

use crate::token_file::sha256;
use crate::{Identity, Role};

/// The last bytes of a session's id in the ledger are a hash of its owner's name, the *tag*. So
/// every node knows the owner, and the ledger stores nothing else. Only an operator chooses names,
/// and two of 10,000 names share a tag with a probability of 2e-7.
const TAG_BYTES: usize = 6;
const TAG_AT: usize = 16 - TAG_BYTES;

/// The caller of a request. Requests have it as an extension if the node checks roles.
#[derive(Debug)]
pub struct Principal {
    identity: Option<Identity>,
    roles: BTreeSet<Role>,
    /// A caller with an identity owns the ids with this tag. An anonymous caller owns all others.
    tag: [u8; TAG_BYTES],
    pub(crate) revoked: Option<CancellationToken>,
}

/// The sessions that one caller owns, in a form that another node can check.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Owner {
    tag: [u8; TAG_BYTES],
    has_identity: bool,
}

impl Owner {
    /// Whether the session with this id in the ledger is the caller's.
    #[must_use]
    pub fn owns(self, session: &[u8; 16]) -> bool {
        session.ends_with(&self.tag) == self.has_identity
    }
}

impl Principal {
    /// Creates a caller with a proved identity. It owns the sessions of the name `owner`.
    pub(crate) fn proved(identity: Identity, owner: &str) -> Principal {
        let included = identity.roles().iter().flat_map(|role| role.includes());
        Principal {
            roles: included.copied().collect(),
            identity: Some(identity),
            tag: tag(owner),
            revoked: None,
        }
    }

    /// Creates a caller without an identity. It owns all sessions but those of the name `other`.
    pub(crate) fn anonymous(roles: &[Role], other: &str) -> Principal {
        Principal {
            identity: None,
            roles: roles.iter().copied().collect(),
            tag: tag(other),
            revoked: None,
        }
    }

    /// Returns the caller's proved name and roles. `None`: the caller presented neither a
    /// certificate nor a token.
    #[must_use]
    pub fn identity(&self) -> Option<&Identity> {
        self.identity.as_ref()
    }

    /// The caller's roles, and the roles that they include.
    #[must_use]
    pub fn roles(&self) -> &BTreeSet<Role> {
        &self.roles
    }

    /// Returns the signal that is cancelled when the caller's token is revoked or changed. `None`:
    /// the caller did not present a token from the token file.
    #[must_use]
    pub fn revoked(&self) -> Option<&CancellationToken> {
        self.revoked.as_ref()
    }

    /// Returns a value with which another node can check whether a session is this caller's.
    #[must_use]
    pub fn owner(&self) -> Owner {
        Owner {
            tag: self.tag,
            has_identity: self.identity.is_some(),
        }
    }

    /// Whether the session with this id in the ledger is the caller's.
    #[must_use]
    pub fn owns(&self, session: &[u8; 16]) -> bool {
        self.owner().owns(session)
    }

    /// Maps a session id from a request to the id in the ledger. An id that the caller owns stays
    /// the same, so the caller may also use the ids in responses. Any other id is hashed into one
    /// that the caller owns. So no id reaches another caller's session.
    ///
    /// Nodes of all releases must compute the same result.
    #[must_use]
    pub fn session(&self, mut id: [u8; 16]) -> [u8; 16] {
        if !self.owns(&id) {
            let hash = sha256(&id);
            id[..TAG_AT].copy_from_slice(&hash[..TAG_AT]);
            id[TAG_AT..].copy_from_slice(&match self.identity {
                Some(_) => self.tag,
                None => self.tag.map(|byte| !byte),
            });
        }
        id
    }
}

fn tag(name: &str) -> [u8; TAG_BYTES] {
    let hash = sha256(name.as_bytes());
    std::array::from_fn(|at| hash[at])
}
