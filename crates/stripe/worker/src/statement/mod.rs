//! Signed statements of a reconciliation: their key, their format, and their verification. Connects
//! to nothing.

mod format;
mod key;
mod new_file;

use std::fmt;
use std::path::PathBuf;

pub(crate) use self::format::StatementWriter;
pub use self::format::{Verified, VerifyError, verify_file};
pub use self::key::{PublicKey, SigningKey};

/// Why a series of statements was not verified.
#[derive(Debug, thiserror::Error)]
pub enum SeriesError {
    #[error("{}", path.display())]
    File { path: PathBuf, source: VerifyError },
    #[error("{} does not continue the statement before it", path.display())]
    NotConsecutive { path: PathBuf },
}

/// Verifies statements, the oldest first. Each must continue the one before it.
pub fn verify_all(files: &[PathBuf], key: &PublicKey) -> Result<Vec<Verified>, SeriesError> {
    let mut statements: Vec<Verified> = Vec::new();
    for path in files {
        let statement = verify_file(path, key).map_err(|source| SeriesError::File {
            path: path.clone(),
            source,
        })?;
        let continues = statements
            .last()
            .is_none_or(|last| statement.previous.as_ref() == Some(&last.hash));
        if !continues {
            return Err(SeriesError::NotConsecutive { path: path.clone() });
        }
        statements.push(statement);
    }
    Ok(statements)
}

impl fmt::Display for Verified {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Verified {
            hash,
            previous,
            header,
            closing,
        } = self;
        writeln!(
            f,
            "authentic: statement {hash}, signed {}",
            billing_explain::text::moment(&closing.signed_at.to_string())
        )?;
        if let Some(previous) = previous {
            writeln!(f, "continues: statement {previous}")?;
        }
        writeln!(
            f,
            "audit log: record {}, hash {}",
            closing.audit.index, closing.audit.hash
        )?;
        write!(f, "{}{}", header.scope, closing.summary)
    }
}
