//! What a client presents to a node, and the rule that a token never crosses a network in plain
//! text.

use std::io;
use std::path::Path;
use std::time::Duration;

use billing_env::{BoxFuture, BoxIo, Env, loopback_or_insecure};
use http::header::{AUTHORIZATION, HeaderMap, HeaderValue};

use crate::connect::in_time;
use crate::{CredentialsError, HandshakeError, Tls, files};

const TOKEN_BYTES_MAX: usize = 1_024;

/// A bearer token. `Debug` does not show it.
#[derive(Clone, Debug)]
pub struct Token(HeaderValue);

impl Token {
    /// Creates a token from its text. Ignores white space around the token. Refuses anything but
    /// one word of at most 1,024 printable ASCII characters.
    pub fn new(token: &str) -> Result<Token, CredentialsError> {
        let token = token.trim();
        let is_word = (1..=TOKEN_BYTES_MAX).contains(&token.len())
            && token.bytes().all(|byte| byte.is_ascii_graphic());
        match HeaderValue::try_from(format!("Bearer {token}")) {
            Ok(mut header) if is_word => {
                header.set_sensitive(true);
                Ok(Token(header))
            }
            Ok(_) | Err(_) => Err(CredentialsError(format!(
                "a token is one word of at most {TOKEN_BYTES_MAX} characters, as `billingctl token create` prints it"
            ))),
        }
    }

    /// Reads the token from a file, once.
    pub fn read(path: impl AsRef<Path>) -> Result<Token, CredentialsError> {
        let path = path.as_ref();
        Token::new(&String::from_utf8_lossy(&files::read(path)?))
            .map_err(|why| CredentialsError::in_file(path, why))
    }

    /// Adds the token to the headers of a request.
    pub fn authorize(&self, headers: &mut HeaderMap) {
        headers.insert(AUTHORIZATION, self.0.clone());
    }
}

/// How a client connects, and how it proves its identity. The default is plain text and no proof.
#[derive(Clone, Debug, Default)]
pub struct Credentials {
    /// `None`: plain text.
    pub tls: Option<Tls>,
    /// Sent with every call.
    pub token: Option<Token>,
}

impl Credentials {
    /// Whether these credentials may be sent to `address`. False if the token would leave this
    /// machine in plain text.
    #[must_use]
    pub fn may_call(&self, address: &str) -> bool {
        self.token.is_none() || self.tls.is_some() || loopback_or_insecure(address, false).is_ok()
    }

    /// Connects to a node's gRPC port. TCP may take `timeout`; see [`Tls::connect`] for the
    /// handshake. Fails unless [`Credentials::may_call`] allows the address.
    pub fn connect(
        &self,
        env: &Env,
        address: &str,
        timeout: Duration,
    ) -> BoxFuture<'static, io::Result<BoxIo>> {
        match &self.tls {
            Some(tls) => tls.connect(env, address, timeout),
            None if self.may_call(address) => {
                let (env, connecting) = (env.clone(), env.net.connect(address));
                Box::pin(async move { in_time(&env, timeout, connecting).await })
            }
            None => Box::pin(async {
                let why = "a token is sent to another machine only over TLS: pass --cacert";
                Err(HandshakeError(why.to_owned()).into())
            }),
        }
    }
}
