//! The Ed25519 keys that sign and verify statements, the reports of a reconciliation. The private
//! key stays in a file that only its owner can read.

use std::fs::File;
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::{Context, anyhow, ensure};
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};

use super::new_file::NewFile;

/// A key has fewer than 100 bytes. The rest of a longer file is not read.
const KEY_BYTES_MAX: u64 = 1_024;
/// Precedes the seed in a key of PKCS #8 version 1 (RFC 8410), the form that OpenSSL writes.
const PKCS8_PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// The private key. Its file is PKCS #8 in DER.
pub struct SigningKey(Ed25519KeyPair);

impl SigningKey {
    /// Writes a new key. Fails if the file exists.
    pub fn create(path: &Path) -> anyhow::Result<()> {
        let mut seed = [0; 32];
        File::open("/dev/urandom")?.read_exact(&mut seed)?;
        let mut file = NewFile::create(path)?;
        file.write(&[PKCS8_PREFIX, &seed].concat())?;
        file.publish()
    }

    /// Reads a key from its file. Fails if other users have access to that file.
    pub fn read(path: &Path) -> anyhow::Result<SigningKey> {
        let name = path.display();
        let unreadable = || format!("cannot read the signing key {name}");
        let file = File::open(path).with_context(unreadable)?;
        let mode = file.metadata()?.permissions().mode();
        let mut bytes = Vec::new();
        file.take(KEY_BYTES_MAX)
            .read_to_end(&mut bytes)
            .with_context(unreadable)?;
        let key = Ed25519KeyPair::from_pkcs8_maybe_unchecked(&bytes).map_err(|_| {
            anyhow!("{name} is no Ed25519 key in DER: create one with `billing-worker statement key NEW_FILE`")
        })?;
        ensure!(
            mode & 0o077 == 0,
            "other users have access to the signing key: run chmod 600 {name}"
        );
        Ok(SigningKey(key))
    }

    pub fn public(&self) -> PublicKey {
        PublicKey(self.0.public_key().as_ref().to_vec())
    }

    /// Returns the signature in hexadecimal digits.
    pub fn sign(&self, message: &str) -> String {
        hex::encode(self.0.sign(message.as_bytes()))
    }
}

/// The public key. Its text is 64 hexadecimal digits.
#[derive(Clone, Debug)]
pub struct PublicKey(Vec<u8>);

impl PublicKey {
    /// Whether `signature` is this key's signature of `message`. Accepts only the spelling that
    /// `SigningKey::sign` returns.
    pub fn verifies(&self, message: &str, signature: &str) -> bool {
        let key = UnparsedPublicKey::new(&ED25519, &self.0);
        hex::decode(signature).is_ok_and(|bytes| {
            hex::encode(&bytes) == signature && key.verify(message.as_bytes(), &bytes).is_ok()
        })
    }
}

impl std::str::FromStr for PublicKey {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<PublicKey, Self::Err> {
        hex::decode(text.trim())
            .ok()
            .filter(|bytes| bytes.len() == 32)
            .map(PublicKey)
            .ok_or("expected the 64 hexadecimal digits that `billing-worker statement key` prints")
    }
}

impl std::fmt::Display for PublicKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&hex::encode(&self.0))
    }
}
