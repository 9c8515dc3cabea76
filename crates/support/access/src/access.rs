//! Identifies the caller of a request by its token or its connection, and reloads the token file.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use billing_env::{Clock, Readings};
use parking_lot::RwLock;
use tokio_util::sync::CancellationToken;

use crate::token_file::{Hash, read_text, sha256};
use crate::{Identity, OperatorToken, Origin, Principal, Role, TokenEntry, TokenFile};

/// Time between two reads of the token file. A change counts once two reads agree.
const READ_EVERY: Duration = Duration::from_millis(250);
/// The name of a caller that sends the operator token as a bearer token.
const OPERATOR_TOKEN_NAME: &str = "operator-token";

/// The request has an `authorization` header that proves no identity.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "this node does not know the bearer token: it is wrong, revoked, or not yet in the node's token file"
)]
pub struct UnknownToken;

/// The callers that one node knows.
pub struct Access {
    tokens: RwLock<BTreeMap<Hash, Arc<Principal>>>,
    /// The file from which `tokens` were read.
    file: RwLock<TokenFile>,
    operator_token: Option<Hash>,
    /// True: only the operator has an identity, and other callers need none.
    operator_only: bool,
}

impl Access {
    /// Creates the access rules under which every caller needs a certificate, one of `tokens`, or
    /// the operator token.
    #[must_use]
    pub fn new(tokens: TokenFile, operator_token: Option<&OperatorToken>) -> Access {
        let access = Access {
            tokens: RwLock::default(),
            file: RwLock::default(),
            operator_token: operator_token.map(|token| token.hash),
            operator_only: false,
        };
        access.set_tokens(tokens);
        access
    }

    /// Creates the access rules under which only an operator needs a token. A caller without a
    /// token has the roles reader, worker and gate.
    #[must_use]
    pub fn operator_only(token: &OperatorToken) -> Access {
        Access {
            operator_only: true,
            ..Access::new(TokenFile::default(), Some(token))
        }
    }

    /// Identifies a caller by its `authorization` header, and fails if that is not a known bearer
    /// token. Without the header, uses the identity that the connection has proved. A caller with
    /// neither is anonymous, and has no role except under [`Access::operator_only`].
    pub fn identify(
        &self,
        origin: Option<&Origin>,
        authorization: Option<&[u8]>,
    ) -> Result<Arc<Principal>, UnknownToken> {
        if let Some(header) = authorization {
            return self.bearer(header).ok_or(UnknownToken);
        }
        let anonymous = |roles| Principal::anonymous(roles, OPERATOR_TOKEN_NAME);
        let proved = origin.and_then(|origin| origin.certificate.as_deref());
        Ok(Arc::new(match proved {
            Some(identity) => self.principal(identity),
            None if self.operator_only => anonymous(&[Role::Reader, Role::Worker, Role::Gate]),
            None => anonymous(&[]),
        }))
    }

    fn bearer(&self, header: &[u8]) -> Option<Arc<Principal>> {
        const SCHEME: &[u8] = b"Bearer ";
        let (scheme, token) = header.split_at_checked(SCHEME.len())?;
        if !scheme.eq_ignore_ascii_case(SCHEME) {
            return None;
        }
        let hash = sha256(token.trim_ascii());
        if self.operator_token == Some(hash) {
            let identity = Identity::new(OPERATOR_TOKEN_NAME, [Role::Operator]).ok()?;
            return Some(Arc::new(self.principal(&identity)));
        }
        self.tokens.read().get(&hash).cloned()
    }

    fn principal(&self, identity: &Identity) -> Principal {
        let owner = if self.operator_only {
            OPERATOR_TOKEN_NAME
        } else {
            identity.name()
        };
        Principal::proved(identity.clone(), owner)
    }

    /// Returns the tokens that are accepted now, without the operator token.
    #[must_use]
    pub fn token_file(&self) -> TokenFile {
        self.file.read().clone()
    }

    /// Accepts the tokens of `file` from now on. Revokes tokens that are missing or changed in it.
    pub fn set_tokens(&self, file: TokenFile) {
        let mut tokens = self.tokens.write();
        self.file.write().clone_from(&file);
        let mut old = std::mem::take(&mut *tokens);
        for TokenEntry { hash, identity } in file.entries {
            let unchanged = old.get(&hash).and_then(|old| old.identity()) == Some(&identity);
            let kept = if unchanged { old.remove(&hash) } else { None };
            let principal = kept.unwrap_or_else(|| {
                let mut principal = self.principal(&identity);
                principal.revoked = Some(CancellationToken::new());
                Arc::new(principal)
            });
            tokens.insert(hash, principal);
        }
        old.values()
            .filter_map(|principal| principal.revoked())
            .for_each(CancellationToken::cancel);
    }

    /// Polls the token file for ever, and reloads it once two reads show the same change. While the
    /// file is missing or invalid, all its tokens are revoked: the change may have been meant to
    /// revoke one.
    pub async fn follow(self: Arc<Self>, path: PathBuf, clock: Arc<dyn Clock>) {
        let mut readings = Readings::default();
        loop {
            clock.sleep(READ_EVERY).await;
            let file = path.clone();
            let read = move || read_text(&file).map_err(|error| error.to_string());
            // Fails only when the runtime shuts down.
            let Ok(text) = tokio::task::spawn_blocking(read).await else {
                return;
            };
            if let Some(changed) = readings.note(text).filter(|stable| stable.is_new) {
                let parse = |text: String| text.parse::<TokenFile>().map_err(|e| e.to_string());
                let tokens = changed.contents.and_then(parse);
                let file = path.display();
                match &tokens {
                    Ok(read) => tracing::info!(%file, tokens = read.entries.len(), "tokens loaded"),
                    Err(error) => {
                        tracing::error!(%file, error, "tokens are refused until this file is valid");
                    }
                }
                self.set_tokens(tokens.unwrap_or_default());
            }
        }
    }
}
