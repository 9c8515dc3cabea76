//! TLS for clients and nodes, with certificates that are reloaded when their files change. See
//! docs/reference/certificates.md.

#![warn(missing_docs)]

mod accept;
mod certificate;
mod connect;
mod credentials;
mod error;
mod files;
#[cfg(feature = "flags")]
mod flags;
mod peer;
mod reload;
mod stream;

pub use accept::Accepted;
pub use credentials::{Credentials, Token};
pub use error::{CredentialsError, HandshakeError};
pub use files::Port;
#[cfg(feature = "flags")]
pub use flags::{ClientFlags, ClientVariables};
pub use reload::Tls;
