//! Removes incomplete snapshots of sled before sled opens its folder. sled would take one for its
//! newest snapshot, and then report damage.
//!
//! sled 0.34.7 opens its folder in these steps:
//!
//! 1. Create `blobs/` and `conf` if they are missing; open and lock `db`.
//! 2. Read the `snap.*` file whose name sorts last, even if it is an incomplete
//!    `snap.N.generating`.
//! 3. Read `db` from that snapshot on, and clear the rest of the last segment.
//! 4. Write `snap.N.generating`, sync it, rename it to `snap.N`, and remove all other `snap.*`.
//! 5. Clear the segments of `db` that the new snapshot does not need.

use std::fs;
use std::path::{Path, PathBuf};

use crate::StoreError;
use crate::error::io;
use crate::file_system::durable_files::FileLock;

/// The suffix of a snapshot that sled is still writing.
const UNFINISHED: &str = ".generating";
/// A snapshot ends with its length and checksum.
const TRAILER_BYTES: usize = 8 + 4;

/// Waits until sled's own lock is free, and removes sled's incomplete snapshots. Does nothing if
/// sled's file does not exist. The caller must hold the node's lock.
pub(crate) fn prepare(folder: &Path) -> Result<(), StoreError> {
    let path = folder.join("db");
    if !path.exists() {
        return Ok(());
    }
    // If this process had sled open before, its threads may hold this lock a moment longer.
    let _lock = FileLock::wait_for(&path)?;
    remove_torn_snapshots(folder)
}

/// The files beside `db` that sled reads at a start. It changes none of them while it runs.
pub(crate) fn small_files(folder: &Path) -> Result<Vec<PathBuf>, StoreError> {
    let mut files = vec![folder.join("conf")];
    for entry in fs::read_dir(folder).map_err(io("reading", folder))? {
        let entry = entry.map_err(io("reading", folder))?;
        if entry.file_name().to_string_lossy().starts_with("snap.") {
            files.push(entry.path());
        }
    }
    Ok(files)
}

/// Removes an incomplete snapshot that a kill or a full disk left in step 4.
///
/// That is safe, because sled had not begun step 5: the older snapshot still matches `db`. A
/// complete snapshot stays, even without its final name. After a power cut, `db` may already be
/// changed by step 5 while the renaming is lost, and then the older snapshot no longer matches. The
/// folder needs no sync: a file that reappears is removed at the next start.
fn remove_torn_snapshots(folder: &Path) -> Result<(), StoreError> {
    let entries = fs::read_dir(folder).map_err(io("reading", folder))?;
    for entry in entries {
        let entry = entry.map_err(io("reading", folder))?;
        if !entry.file_name().to_string_lossy().ends_with(UNFINISHED) {
            continue;
        }
        let path = entry.path();
        let snapshot = fs::read(&path).map_err(io("reading", &path))?;
        if !is_whole(&snapshot) {
            fs::remove_file(&path).map_err(io("removing", &path))?;
            tracing::info!(file = %path.display(), "removed an incomplete snapshot of sled");
        }
    }
    Ok(())
}

/// The check that sled itself makes.
fn is_whole(snapshot: &[u8]) -> bool {
    let Some(contents) = snapshot.len().checked_sub(TRAILER_BYTES) else {
        return false;
    };
    contents > 0
        && snapshot[snapshot.len() - 4..] == crc32fast::hash(&snapshot[..contents]).to_le_bytes()
}
