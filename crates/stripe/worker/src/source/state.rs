//! The file in which a worker remembers the operator's confirmation and its position in the audit
//! log. Without the file, the worker asks again and reads the log from its start.
//!
//! A second file beside it has the mapping that was confirmed last, because a worker that still
//! runs with the previous mapping keeps replacing the first one.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufReader, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};

use super::registration::Registration;

const VERSION: u32 = 1;
/// Above the size of a state with the most ids of the greatest length.
const BYTES_MAX: u64 = 16 << 20;

/// The contents of the file `--source-state`, as JSON.
#[derive(Debug, Default, Deserialize, Serialize)]
pub struct SourceState {
    version: u32,
    /// The mode, the database, and the settings that turn rows into invoices. The confirmation and
    /// the position hold only for this mapping.
    mapping: String,
    /// The operator has confirmed the totals of this mapping.
    pub confirmed: bool,
    /// Each result up to this audit record is in the table, or its invoice is in `unwritten`.
    pub audit_index: u64,
    /// That record's hash. After a restore, another record may have the same index.
    pub audit_hash: Vec<u8>,
    /// The invoices whose rows were locked or have refused their results.
    pub unwritten: BTreeSet<String>,
    /// The payments that the database has refused since it last accepted one.
    #[serde(default)]
    pub refused_in_a_row: usize,
    /// The row and the token of the last payment that this worker wrote. If the row no longer has
    /// that fence, the database has lost writes.
    #[serde(default, rename = "witness")]
    pub last_payment: Option<(String, u64)>,
    /// Paid invoices whose rows the database has lost.
    #[serde(default)]
    pub lost: BTreeSet<String>,
    /// The fingerprint that this worker has last bound to the source's name in the ledger.
    #[serde(default)]
    pub registered: Option<Registration>,
    /// How far the worker had read the audit log under earlier mappings.
    #[serde(default)]
    pub audit_index_before: u64,
    /// The application removes paid rows, so a missing row is no sign of a restore. Each run finds
    /// that out anew.
    #[serde(skip)]
    pub archives_paid_rows: bool,
    /// When a worker began this state, in unix milliseconds. It does not know which older results
    /// were written.
    #[serde(default)]
    pub since_ms: i64,
}

impl SourceState {
    /// Reads the file, and fails if it is not a worker's state. If it is missing or empty, returns
    /// a new state.
    ///
    /// If it has another mapping or version, also returns a new state. That keeps only
    /// `registered`, and the fields needed to notice that the database has lost paid rows.
    pub fn read(path: &Path, mapping: String, now_ms: u64) -> Result<SourceState> {
        let mut bytes = Vec::new();
        match File::open(path).and_then(|file| file.take(BYTES_MAX).read_to_end(&mut bytes)) {
            Err(error) if error.kind() == ErrorKind::NotFound => 0,
            read => read.with_context(|| format!("cannot read {}", path.display()))?,
        };
        let is_confirmed = last_confirmed(path).as_ref() == Some(&mapping);
        let mut state = match serde_json::from_slice::<SourceState>(&bytes) {
            Ok(state) if state.version == VERSION && state.mapping == mapping => state,
            Err(_) if !bytes.is_empty() => bail!(
                "{} is not a worker's state: delete it, or name another file with --source-state",
                path.display()
            ),
            earlier => {
                // The database may have been restored under another name.
                let earlier = earlier.unwrap_or_default();
                // The two versions of billing.toml keep their fences in different places.
                let is_alike = kind(&earlier.mapping) == kind(&mapping);
                SourceState {
                    version: VERSION,
                    mapping,
                    since_ms: now_ms.cast_signed(),
                    last_payment: earlier.last_payment.filter(|_| is_alike),
                    audit_index_before: earlier.audit_index.max(earlier.audit_index_before),
                    lost: earlier.lost,
                    registered: earlier.registered,
                    ..SourceState::default()
                }
            }
        };
        state.confirmed |= is_confirmed;
        Ok(state)
    }

    /// Stores the operator's confirmation so that it survives a power failure. `path` is absolute.
    pub fn confirm(&mut self, path: &Path) -> Result<()> {
        self.confirmed = true;
        self.write(path)?;
        let folder = path.parent().unwrap_or(path);
        let target = confirmation_file(path);
        let store = || -> Result<()> {
            let mut file = tempfile::NamedTempFile::new_in(folder)?;
            file.write_all(self.mapping.as_bytes())?;
            file.as_file().sync_all()?;
            file.persist(&target)?;
            Ok(File::open(folder)?.sync_all()?)
        };
        store().with_context(|| format!("cannot write {}", target.display()))
    }

    /// Whether the state file at `path` has a confirmed mapping for the SQLite file at the
    /// canonical path `database`.
    pub fn has_confirmed(path: &Path, database: &Path) -> bool {
        let read = || -> Result<bool> {
            let state: SourceState =
                serde_json::from_reader(BufReader::new(File::open(path)?.take(BYTES_MAX)))?;
            Ok(state.confirmed && state.mapping.contains(&serde_json::to_string(database)?))
        };
        read().unwrap_or(false)
    }

    /// Replaces the file in one step, so workers may share it. `path` is absolute.
    pub fn write(&self, path: &Path) -> Result<()> {
        let replace = || -> Result<()> {
            let mut file = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(path))?;
            file.write_all(&serde_json::to_vec(self)?)?;
            file.persist(path)?;
            Ok(())
        };
        replace().with_context(|| {
            format!(
                "cannot write {} (--source-state names another file)",
                path.display()
            )
        })
    }
}

/// Returns the mapping that an operator has confirmed last. Deleting the state file withdraws it.
pub fn last_confirmed(state_file: &Path) -> Option<String> {
    if !state_file.exists() {
        return None;
    }
    let file = File::open(confirmation_file(state_file)).ok()?;
    std::io::read_to_string(file.take(BYTES_MAX)).ok()
}

fn confirmation_file(state_file: &Path) -> PathBuf {
    let mut path = state_file.as_os_str().to_owned();
    path.push(".confirmed");
    path.into()
}

/// Returns the mode and the version of billing.toml. They stand before the mapping's JSON.
fn kind(mapping: &str) -> Option<&str> {
    mapping.split('[').next()
}
