//! Writes and verifies statements, the signed reports of a reconciliation: lines of JSON, each with
//! the hash of the line before, and a signature over the last hash.
//! docs/stripe/reference/reconcile.md#the-format defines the format.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

use anyhow::ensure;
use jiff::Timestamp;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

use super::key::{PublicKey, SigningKey};
use super::new_file::NewFile;
use crate::reconcile::audit::AuditAnchor;
use crate::reconcile::report::{Compared, Scope, Summary};

const FORMAT: &str = "billingd-statement";
const VERSION: u32 = 1;
/// A longer line is neither written nor accepted.
const LINE_BYTES_MAX: u64 = 1 << 20;

#[derive(Serialize, Deserialize)]
struct Line<T> {
    #[serde(rename = "type")]
    kind: String,
    /// The hash of the line before. In the header: of the previous statement, if there is one.
    previous: Option<String>,
    #[serde(flatten)]
    content: T,
}

/// The first line.
#[derive(Debug, Serialize, Deserialize)]
pub struct Header {
    pub version: u32,
    pub public_key: String,
    #[serde(flatten)]
    pub scope: Scope,
}

/// The line before the signature.
#[derive(Debug, Serialize, Deserialize)]
pub struct Closing {
    pub signed_at: Timestamp,
    pub audit: AuditAnchor,
    #[serde(flatten)]
    pub summary: Summary,
}

#[derive(Serialize, Deserialize)]
struct Signature {
    signature: String,
}

/// A statement that is not signed yet.
pub struct StatementWriter {
    file: NewFile,
    key: SigningKey,
    previous: Option<String>,
}

impl StatementWriter {
    /// Begins a statement, and writes its header. `previous`: the hash of the statement before this
    /// one.
    pub fn create(
        path: &Path,
        key: SigningKey,
        scope: &Scope,
        previous: Option<String>,
    ) -> anyhow::Result<StatementWriter> {
        let header = Header {
            version: VERSION,
            public_key: key.public().to_string(),
            scope: scope.clone(),
        };
        let mut writer = StatementWriter {
            file: NewFile::create(path)?,
            key,
            previous,
        };
        writer.write(FORMAT, header)?;
        Ok(writer)
    }

    /// Writes one line for each payment, repair and finding of a result.
    pub fn add(&mut self, compared: &Compared) -> anyhow::Result<()> {
        for payment in &compared.payments {
            self.write("payment", payment)?;
        }
        for finding in &compared.fixed {
            self.write("fixed", finding)?;
        }
        for finding in &compared.findings {
            self.write("finding", finding)?;
        }
        Ok(())
    }

    /// Writes the summary and the signature, makes the file appear under its final name, and
    /// returns the statement's hash.
    pub fn finish(
        mut self,
        summary: &Summary,
        audit: AuditAnchor,
        signed_at: Timestamp,
    ) -> anyhow::Result<String> {
        let closing = Closing {
            signed_at,
            audit,
            summary: summary.clone(),
        };
        let hash = self.write("summary", closing)?.to_owned();
        let signature = self.key.sign(&signed_text(&hash));
        self.write("signature", Signature { signature })?;
        self.file.publish()?;
        Ok(hash)
    }

    /// Returns the line's hash.
    fn write(&mut self, kind: &str, content: impl Serialize) -> anyhow::Result<&str> {
        let bytes = encode(&Line {
            kind: kind.to_owned(),
            previous: self.previous.take(),
            content,
        })?;
        ensure!(
            bytes.len() as u64 <= LINE_BYTES_MAX,
            "the statement's {kind} line is too long"
        );
        self.file.write(&bytes)?;
        Ok(self.previous.insert(hash_of(&bytes)))
    }
}

/// A statement whose chain and signature hold.
#[derive(Debug, Serialize)]
pub struct Verified {
    pub hash: String,
    /// The hash of the previous statement.
    pub previous: Option<String>,
    #[serde(flatten)]
    pub header: Header,
    #[serde(flatten)]
    pub closing: Closing,
}

/// Why a statement is not accepted. Never quotes the file, whose text is not trusted.
#[derive(Debug, thiserror::Error)]
pub enum VerifyError {
    #[error(transparent)]
    Unreadable(#[from] io::Error),
    #[error("it has version {0}, and this program reads version {VERSION}")]
    Version(u32),
    #[error("line {0} is damaged, or is no line of a statement")]
    Malformed(u64),
    #[error("its line ends were converted to those of Windows: use the original file")]
    LineEnds,
    #[error(
        "line {0} does not follow the line before it: a line was changed, removed, added or moved"
    )]
    Chain(u64),
    #[error("it ends without a signature: the file was cut off")]
    Truncated,
    #[error("it was signed with another key")]
    OtherKey,
    #[error("the signature does not match its content")]
    Signature,
    #[error("text follows the signature")]
    Appended,
}

/// Checks the statement's chain of hashes and its signature by `key`, and returns its hash, header
/// and summary. Reads every byte, in constant memory.
pub fn verify_file(path: &Path, key: &PublicKey) -> Result<Verified, VerifyError> {
    verify(BufReader::new(File::open(path)?), key)
}

fn verify(mut file: impl BufRead, key: &PublicKey) -> Result<Verified, VerifyError> {
    #[derive(Deserialize)]
    struct Versioned {
        version: u32,
    }
    let mut before = read_line(&mut file, 1)?;
    let first: Line<Versioned> = decode(&before, 1)?;
    match (first.kind.as_str(), first.content.version) {
        (FORMAT, VERSION) => {}
        (FORMAT, other) => return Err(VerifyError::Version(other)),
        _ => return Err(VerifyError::Malformed(1)),
    }
    let header: Header = decode(&before, 1)?;
    if header.public_key != key.to_string() {
        return Err(VerifyError::OtherKey);
    }
    let mut number = 1;
    let (last, hash) = loop {
        number += 1;
        let bytes = read_line(&mut file, number)?;
        let hash = hash_of(&before);
        let line: Line<()> = decode(&bytes, number)?;
        if line.previous.as_ref() != Some(&hash) {
            return Err(VerifyError::Chain(number));
        }
        if line.kind == "signature" {
            break (bytes, hash);
        }
        before = bytes;
    };
    let line: Line<Signature> = decode(&last, number)?;
    // No hash covers the last line, so it must have exactly the writer's form.
    if encode(&line)? != last || !key.verifies(&signed_text(&hash), &line.content.signature) {
        return Err(VerifyError::Signature);
    }
    if !file.fill_buf()?.is_empty() {
        return Err(VerifyError::Appended);
    }
    Ok(Verified {
        hash,
        previous: first.previous,
        header,
        closing: decode(&before, number - 1)?,
    })
}

fn read_line(file: &mut impl BufRead, number: u64) -> Result<Vec<u8>, VerifyError> {
    let mut bytes = Vec::new();
    file.take(LINE_BYTES_MAX).read_until(b'\n', &mut bytes)?;
    match bytes[..] {
        [.., b'\r', b'\n'] => Err(VerifyError::LineEnds),
        [.., b'\n'] => Ok(bytes),
        _ if bytes.len() as u64 == LINE_BYTES_MAX => Err(VerifyError::Malformed(number)),
        _ => Err(VerifyError::Truncated),
    }
}

fn encode(line: &Line<impl Serialize>) -> io::Result<Vec<u8>> {
    let mut bytes = serde_json::to_vec(line)?;
    bytes.push(b'\n');
    Ok(bytes)
}

fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8], number: u64) -> Result<T, VerifyError> {
    serde_json::from_slice(bytes).map_err(|_| VerifyError::Malformed(number))
}

fn hash_of(line: &[u8]) -> String {
    hex::encode(digest(&SHA256, line))
}

/// The prefix keeps a signature for another purpose from passing as that of a statement.
fn signed_text(hash: &str) -> String {
    format!("{FORMAT} {VERSION} {hash}")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Auditors keep statements for years. Never write this file again.
    const STATEMENT: &str = include_str!("../../tests/statement-v1.jsonl");
    const PUBLIC_KEY: &str = "56ec7ecd0b76e691e69ba4285c88378dd4045ac6a5ddaab11851e1672e6a5ba5";

    fn check(bytes: impl AsRef<[u8]>) -> Result<Verified, VerifyError> {
        verify(bytes.as_ref(), &PUBLIC_KEY.parse().expect("a key"))
    }

    fn lines() -> Vec<&'static str> {
        STATEMENT.split_inclusive('\n').collect()
    }

    #[test]
    fn a_statement_of_version_1_verifies_with_its_key_only() {
        let printed = check(STATEMENT).expect("it is authentic").to_string();
        assert!(
            printed.contains("4 charged, 1 twice, 0 missing"),
            "{printed}"
        );
        let other = "11".repeat(32).parse().expect("a key");
        assert!(matches!(
            verify(STATEMENT.as_bytes(), &other),
            Err(VerifyError::OtherKey)
        ));
        let newer = STATEMENT.replace("\"version\":1", "\"version\":2");
        assert!(matches!(check(newer), Err(VerifyError::Version(2))));
    }

    #[test]
    #[ignore = "long"]
    fn every_changed_byte_and_every_cut_is_noticed() {
        for position in 0..STATEMENT.len() {
            let mut bytes = STATEMENT.as_bytes().to_vec();
            assert!(matches!(
                check(&bytes[..position]),
                Err(VerifyError::Truncated)
            ));
            bytes[position] ^= 1;
            assert!(check(bytes).is_err(), "byte {position}");
        }
    }

    #[test]
    fn every_removed_repeated_or_moved_line_is_noticed() {
        let count = lines().len();
        for position in 0..count {
            let mut removed = lines();
            let mut repeated = lines();
            let mut moved = lines();
            repeated.insert(position, removed.remove(position));
            moved.swap(position, (position + 1) % count);
            for changed in [removed, repeated, moved] {
                assert!(check(changed.concat()).is_err(), "line {position}");
            }
        }
    }

    #[test]
    fn a_recomputed_chain_or_a_field_in_the_last_line_fails_the_signature() {
        let summary = lines()[lines().len() - 2];
        let changed = summary.replace("\"twice\":1", "\"twice\":0");
        let rechained = STATEMENT
            .replace(summary, &changed)
            .replace(&hash_of(summary.as_bytes()), &hash_of(changed.as_bytes()));
        let extended = STATEMENT.replace("\"signature\":", "\"ok\":true,\"signature\":");
        for forged in [rechained, extended] {
            assert!(matches!(check(forged), Err(VerifyError::Signature)));
        }
    }
}
