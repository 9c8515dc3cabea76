//! Files and folders that are on the disk when a call returns, and the lock that gives a node's
//! folder to one process.

use std::fs::{File, OpenOptions};
use std::io::Write;
use std::path::Path;
use std::sync::Arc;

use crate::StoreError;
use crate::error::io;

pub(crate) const LOCK_FILE: &str = "lock";

/// Pages of a file stay in the kernel's cache in units as large as the first write, up to
/// megabytes. Each later small write or sync then walks the whole unit, so a file is written page
/// by page.
pub(crate) const PAGE_BYTES: usize = 4 * 1024;

/// An exclusive lock on a file. Released when dropped, and when the process ends for any reason.
pub(crate) struct FileLock(File);

impl FileLock {
    /// Locks the file, and waits while another open file has the lock.
    pub fn wait_for(path: &Path) -> Result<FileLock, StoreError> {
        let file = File::open(path).map_err(io("opening", path))?;
        file.lock().map_err(io("locking", path))?;
        Ok(FileLock(file))
    }
}

impl Drop for FileLock {
    /// Closing is not enough: a child that another thread is starting shares the lock until its
    /// `exec`.
    fn drop(&mut self) {
        let _ = self.0.unlock(); // If this fails, closing the file releases the lock.
    }
}

/// Locks a node's folder, or fails at once if another process has it.
pub(crate) fn lock(folder: &Path) -> Result<Arc<FileLock>, StoreError> {
    let path = folder.join(LOCK_FILE);
    let file = OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .open(&path)
        .map_err(io("opening", &path))?;
    match rustix::fs::flock(&file, rustix::fs::FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(Arc::new(FileLock(file))),
        Err(rustix::io::Errno::WOULDBLOCK) => Err(StoreError::Locked {
            folder: folder.to_owned(),
        }),
        Err(error) => Err(StoreError::io("locking", &path, error.into())),
    }
}

/// The names in a folder, sorted.
pub(crate) fn names(folder: &Path) -> Result<Vec<String>, StoreError> {
    let mut names = Vec::new();
    for entry in std::fs::read_dir(folder).map_err(io("reading", folder))? {
        let name = entry.map_err(io("reading", folder))?.file_name();
        names.push(name.to_string_lossy().into_owned());
    }
    names.sort();
    Ok(names)
}

/// Makes new, renamed and removed names in the folder durable.
pub(crate) fn sync_folder(path: &Path) -> Result<(), StoreError> {
    File::open(path)
        .and_then(|folder| folder.sync_all())
        .map_err(io("syncing", path))
}

/// Writes and syncs a file. Its name is durable only after [`sync_folder`].
pub(crate) fn write_durably(path: &Path, contents: &[u8]) -> Result<(), StoreError> {
    let mut file = File::create(path).map_err(io("creating", path))?;
    for page in contents.chunks(PAGE_BYTES) {
        file.write_all(page).map_err(io("writing", path))?;
    }
    file.sync_all().map_err(io("syncing", path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dropped_lock_is_free_although_a_child_shares_its_file() {
        let folder = tempfile::tempdir().expect("a folder");
        let held = lock(folder.path()).expect("free");
        // A fork copies the descriptor in the same way.
        let _inherited = held.0.try_clone().expect("a copy");
        let refused = lock(folder.path());
        assert!(matches!(refused, Err(StoreError::Locked { .. })));
        drop(held);
        lock(folder.path()).expect("free again");
    }
}
