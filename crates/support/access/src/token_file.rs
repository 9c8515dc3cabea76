//! Bearer tokens, and the file of their hashes. The file never contains a token.
//!
//! ```text
//! billingd-tokens 1
//! sha256:HEX worker,gate worker-1
//! ```

use std::collections::BTreeSet;
use std::path::Path;
use std::str::FromStr;
use std::{fmt, io};

use billing_env::RandomSource;
use ring::digest::{SHA256, digest};
use rustix::fs::{FlockOperation, OFlags, flock};

use crate::{Identity, Role, files};

const HEADER: &str = "billingd-tokens 1";
/// Holds more than 6,000 tokens. A larger file is neither read nor written.
const FILE_BYTES_MAX: usize = 1 << 20;
/// The node often runs as another user than the operator. A hash does not reveal its token.
const FILE_MODE: u32 = 0o644;
/// Lets secret scanners recognise a token.
const TOKEN_PREFIX: &str = "billingd_";
const TOKEN_RANDOM_BYTES: usize = 32;
const ID_BYTES: usize = 6;

pub(crate) type Hash = [u8; 32];

/// Returns the SHA-256 hash. A token has 256 random bits, so its hash needs no salt and no
/// comparison in constant time.
pub(crate) fn sha256(bytes: &[u8]) -> Hash {
    let mut hash = Hash::default();
    hash.copy_from_slice(digest(&SHA256, bytes).as_ref());
    hash
}

/// Generates a new random bearer token.
pub(crate) fn draw_token(random: &dyn RandomSource) -> String {
    let mut bytes = [0; TOKEN_RANDOM_BYTES];
    random.fill(&mut bytes);
    format!("{TOKEN_PREFIX}{}", hex::encode(bytes))
}

/// Whether the text has the form of a token. Does not check that any node accepts it.
pub(crate) fn is_token(text: &str) -> bool {
    text.strip_prefix(TOKEN_PREFIX)
        .is_some_and(|digits| hex::decode_to_slice(digits, &mut [0; TOKEN_RANDOM_BYTES]).is_ok())
}

/// Why a token file cannot be used. The message never quotes the file, which may be a secret that
/// was named by mistake.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TokenFileError {
    /// The file cannot be read or written.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The file has another format, or a newer version.
    #[error("a file of token hashes begins with the line `{HEADER}`")]
    Header,
    /// A line is invalid. Lines count from 1.
    #[error("line {0}: {1}")]
    Line(usize, String),
    /// The change would make the file too large. Nothing changed.
    #[error("the file would have more than {FILE_BYTES_MAX} bytes: revoke unused tokens")]
    Full,
}

/// One token of a file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TokenEntry {
    pub(crate) hash: Hash,
    /// The identity that the token proves.
    pub identity: Identity,
}

impl TokenEntry {
    /// The first digits of the hash. They tell the tokens of one name apart.
    #[must_use]
    pub fn id(&self) -> String {
        hex::encode(&self.hash[..ID_BYTES])
    }

    fn parse(line: &str) -> Result<TokenEntry, String> {
        let fields = line.strip_prefix("sha256:").and_then(|rest| {
            let (digits, rest) = rest.split_once(' ')?;
            Some((hex::FromHex::from_hex(digits).ok()?, rest.split_once(' ')?))
        });
        let (hash, (roles, name)) = fields.ok_or("expected `sha256:HEX ROLES NAME`")?;
        let roles: Result<BTreeSet<Role>, _> = roles.split(',').map(str::parse).collect();
        let identity = roles
            .and_then(|roles| Identity::new(name.trim(), roles))
            .map_err(|error| error.to_string())?;
        Ok(TokenEntry { hash, identity })
    }
}

/// Names the token for people, such as `token 3f9a01c27b5e of ana (operator)`.
impl fmt::Display for TokenEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.identity.name();
        let roles = Role::list(self.identity.roles());
        write!(f, "token {} of {name} ({roles})", self.id())
    }
}

/// The content of a token file. An empty file has no tokens.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TokenFile {
    /// Oldest first.
    pub entries: Vec<TokenEntry>,
}

impl TokenFile {
    /// Reads and parses a token file. Fails if any line is invalid.
    pub fn read(path: &Path) -> Result<TokenFile, TokenFileError> {
        read_text(path)?.parse()
    }

    /// Applies `change` to the file, which need not exist yet. Readers see the old or the new
    /// content, and other editors wait. Writes nothing if the content stays the same, and fails if
    /// it would become invalid or too large.
    pub fn edit<T>(
        path: &Path,
        change: impl FnOnce(&mut TokenFile) -> T,
    ) -> Result<T, TokenFileError> {
        // Replaces the target of a symbolic link, not the link.
        let path = path.canonicalize().or_else(|_| std::path::absolute(path))?;
        // Locks the folder, because each change replaces the file.
        let folder = files::folder_of(&path)?;
        flock(&folder, FlockOperation::LockExclusive).map_err(io::Error::from)?;
        let before = if path.try_exists()? {
            TokenFile::read(&path)?
        } else {
            TokenFile::default()
        };
        let mut after = before.clone();
        let result = change(&mut after);
        if after != before {
            let text = after.to_string();
            if text.len() > FILE_BYTES_MAX {
                return Err(TokenFileError::Full);
            }
            // One invalid entry, such as one without roles, would lock out all callers.
            text.parse::<TokenFile>()?;
            files::replace(&path, &text, FILE_MODE)?;
        }
        Ok(result)
    }

    /// Generates a token for `identity` and adds its hash. Returns the token and its entry.
    pub fn create(
        &mut self,
        identity: Identity,
        random: &dyn RandomSource,
    ) -> (String, TokenEntry) {
        let token = draw_token(random);
        let hash = sha256(token.as_bytes());
        let entry = TokenEntry { hash, identity };
        self.entries.push(entry.clone());
        (token, entry)
    }
}

/// Reads a token file as text. Refuses one that is not a regular file, or is too large.
pub(crate) fn read_text(path: &Path) -> io::Result<String> {
    files::read(files::open(path, OFlags::empty())?, FILE_BYTES_MAX)
}

impl FromStr for TokenFile {
    type Err = TokenFileError;

    fn from_str(text: &str) -> Result<TokenFile, TokenFileError> {
        let mut lines = (1..)
            .zip(text.lines().map(str::trim))
            .filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
        if lines.next().is_some_and(|(_, first)| first != HEADER) {
            return Err(TokenFileError::Header);
        }
        let mut entries = Vec::new();
        let mut hashes = BTreeSet::new();
        for (number, line) in lines {
            let invalid = |why| TokenFileError::Line(number, why);
            let entry = TokenEntry::parse(line).map_err(invalid)?;
            if !hashes.insert(entry.hash) {
                return Err(invalid("an earlier line has the same hash".to_owned()));
            }
            entries.push(entry);
        }
        Ok(TokenFile { entries })
    }
}

impl fmt::Display for TokenFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{HEADER}")?;
        for TokenEntry { hash, identity } in &self.entries {
            let hash = hex::encode(hash);
            let roles = Role::list(identity.roles());
            writeln!(f, "sha256:{hash} {roles} {}", identity.name())?;
        }
        Ok(())
    }
}
