//! Short names by which nodes and people compare tokens and CAs.

use crate::token_file::{TokenFile, sha256};

const DIGEST_BYTES: usize = 8;

/// Returns the first 16 hex digits of the SHA-256 hash. For a certificate in DER, they begin its
/// usual fingerprint.
#[must_use]
pub fn fingerprint(bytes: &[u8]) -> String {
    hex::encode(&sha256(bytes)[..DIGEST_BYTES])
}

/// Returns a digest of a set. The order of the items, and repeats, do not change it.
pub fn set_digest(items: impl IntoIterator<Item = impl AsRef<[u8]>>) -> String {
    let mut hashes: Vec<_> = items
        .into_iter()
        .map(|item| sha256(item.as_ref()))
        .collect();
    hashes.sort_unstable();
    hashes.dedup();
    fingerprint(hashes.as_flattened())
}

impl TokenFile {
    /// Returns a digest of the tokens with their names and roles. It reveals no hash of a token.
    #[must_use]
    pub fn digest(&self) -> String {
        set_digest(self.to_string().lines())
    }
}
