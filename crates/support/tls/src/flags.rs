//! The flags with which a client program names its certificates and its token.

use std::marker::PhantomData;
use std::path::PathBuf;

use crate::{Credentials, CredentialsError, Tls, Token};

const HEADING: &str = "TLS and identity";

/// The environment variables of one program.
pub trait ClientVariables {
    /// For `--cacert`.
    const CACERT: &str;
    /// For `--cert`.
    const CERT: &str;
    /// For `--key`.
    const KEY: &str;
    /// For `--token-file`.
    const TOKEN_FILE: &str;
}

/// The flags. They may stand before or after a subcommand.
#[derive(Clone, Debug, clap::Args)]
pub struct ClientFlags<V: ClientVariables> {
    /// Connect to the nodes with TLS, and trust the CAs in this PEM file.
    #[arg(long, global = true, value_name = "FILE", env = V::CACERT, hide_env_values = true,
          help_heading = HEADING)]
    pub cacert: Option<PathBuf>,
    /// The certificate that proves your name and roles to the nodes.
    #[arg(long, global = true, value_name = "FILE", env = V::CERT, hide_env_values = true,
          help_heading = HEADING)]
    pub cert: Option<PathBuf>,
    /// The private key of --cert.
    #[arg(long = "key", alias = "tls-key", global = true, value_name = "FILE", env = V::KEY,
          hide_env_values = true, help_heading = HEADING)]
    pub tls_key: Option<PathBuf>,
    /// A file with a bearer token, instead of --cert and --key.
    #[arg(long, global = true, value_name = "FILE", env = V::TOKEN_FILE, hide_env_values = true,
          help_heading = HEADING)]
    pub token_file: Option<PathBuf>,
    #[arg(skip)]
    variables: PhantomData<V>,
}

impl<V: ClientVariables> ClientFlags<V> {
    /// Reads the files that the flags name, and returns the client's credentials. Fails if `--cert`
    /// or `--key` is given without the other one, or without `--cacert`.
    pub fn load(&self) -> Result<Credentials, CredentialsError> {
        let missing = |flag: &str, variable: &str| {
            Err(CredentialsError(format!(
                "--{flag} (or {variable}) is missing: a certificate needs --cacert, --cert and --key"
            )))
        };
        let tls = match (&self.cacert, &self.cert, &self.tls_key) {
            (None, None, None) => None,
            (Some(cacert), None, None) => Some(Tls::new(cacert)?),
            (Some(cacert), Some(cert), Some(key)) => Some(Tls::mutual(cacert, cert, key)?),
            (_, Some(_), None) => return missing("key", V::KEY),
            (_, None, Some(_)) => return missing("cert", V::CERT),
            (None, Some(_), Some(_)) => return missing("cacert", V::CACERT),
        };
        let token = self.token_file.as_ref().map(Token::read).transpose()?;
        Ok(Credentials { tls, token })
    }
}
