//! Roles, identities and bearer tokens.

mod identity;

pub use identity::{Identity, IdentityError, NAME_BYTES_MAX, Origin, Role};
