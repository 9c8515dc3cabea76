//! Roles, identities and bearer tokens. docs/reference/access.md describes them for operators.

mod access;
mod digest;
mod files;
mod identity;
mod local_socket;
mod local_users;
mod node_socket;
mod operator_token;
mod principal;
mod sock_diag;
mod socket_table;
mod token_file;
mod unix_user;

pub use access::{Access, UnknownToken};
pub use digest::{fingerprint, set_digest};
pub use identity::{Identity, IdentityError, NAME_BYTES_MAX, Origin, Role};
pub use local_socket::has_local_sockets;
pub use local_users::{LocalUsers, STRANGER_REFUSAL};
pub use node_socket::SameUserNet;
pub use operator_token::{OperatorListener, OperatorNet, OperatorToken};
pub use principal::{Owner, Principal};
pub use token_file::{TokenEntry, TokenFile, TokenFileError};
