//! The bearer tokens and the CAs that one node accepts, and how they differ from another node's.
//! The cluster replicates neither: each node reads its own files.

use std::collections::BTreeSet;

use billing_access::{Access, TokenFile, TokenFileError, fingerprint, set_digest};
use billing_proto::v1;
use billing_tls::Tls;

/// The tokens and the CAs of one node.
pub struct Accepted {
    pub tokens: TokenFile,
    /// Certificates in DER.
    pub authorities: Vec<Vec<u8>>,
}

impl Accepted {
    /// Returns the tokens and the CAs that this running node accepts now.
    pub fn now(access: Option<&Access>, tls: Option<&Tls>) -> Accepted {
        Accepted {
            tokens: access.map(Access::token_file).unwrap_or_default(),
            authorities: tls.map(Tls::authorities).unwrap_or_default(),
        }
    }

    /// Reads another node's answer. `None`: it has not listed its tokens, because it checks no
    /// roles or the caller lacks the role.
    pub fn from_answer(answer: v1::GetAccessResponse) -> Result<Option<Accepted>, TokenFileError> {
        let Some(file) = answer.token_file else {
            return Ok(None);
        };
        Ok(Some(Accepted {
            tokens: file.parse()?,
            authorities: answer.authorities,
        }))
    }

    /// Returns a digest that is equal on nodes with the same CAs.
    pub fn authorities_digest(&self) -> String {
        set_digest(&self.authorities)
    }

    /// Names each token and each CA that this node accepts, and `other` does not. A token with
    /// another name or other roles counts as another token.
    pub fn beyond(&self, other: &Accepted) -> Vec<String> {
        let known: BTreeSet<_> = other.tokens.entries.iter().collect();
        let tokens = self
            .tokens
            .entries
            .iter()
            .filter(|token| !known.contains(token))
            .map(ToString::to_string);
        let authorities = self
            .authorities
            .iter()
            .filter(|authority| !other.authorities.contains(authority))
            .map(|authority| format!("CA {}", fingerprint(authority)));
        tokens.chain(authorities).collect()
    }
}
