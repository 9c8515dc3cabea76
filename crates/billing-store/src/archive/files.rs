//! The files of the archive: in a node's folder, or on a simulated disk.

use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use redb::StorageBackend;
use redb::backends::FileBackend;

use crate::file_system::durable_files::FileLock;
use crate::file_system::page_cache;

pub(crate) const ARCHIVE: &str = "archive";
pub(crate) const ARCHIVE_SUMS: &str = "archive.sums";
pub(crate) const ARCHIVE_TEMPORARY: &str = "archive.tmp";
/// Damaged archives until their records are copied. There are several if the new archive is damaged
/// too before it is complete. A file with the first name tells the next start that a repair is
/// under way.
pub(crate) const ARCHIVES_DAMAGED: [&str; 4] = [
    "archive.damaged",
    "archive.damaged.2",
    "archive.damaged.3",
    "archive.damaged.4",
];
/// With a number after it: a damaged archive that is left to the operator. Such a file does not
/// make the next start begin a repair.
pub(crate) const ARCHIVE_KEPT: &str = "archive.kept";

/// The file operations that the archive needs. A renamed or removed name is durable when the call
/// returns.
pub(crate) trait ArchiveFiles: Send + Sync {
    /// Opens a file for reading and writing, and creates it if it is missing.
    fn open(&self, name: &str) -> io::Result<Box<dyn StorageBackend>>;
    fn exists(&self, name: &str) -> io::Result<bool>;
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    fn remove(&self, name: &str) -> io::Result<()>;
    /// Makes the next reads of the file come from the disk, and not from the kernel's cache.
    fn evict(&self, name: &str) -> io::Result<()>;
}

pub(crate) struct ArchiveFolder {
    pub path: PathBuf,
    pub _lock: Arc<FileLock>,
}

impl ArchiveFolder {
    fn sync(&self) -> io::Result<()> {
        File::open(&self.path)?.sync_all()
    }
}

impl ArchiveFiles for ArchiveFolder {
    fn open(&self, name: &str) -> io::Result<Box<dyn StorageBackend>> {
        let file = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(self.path.join(name))?;
        Ok(Box::new(FileBackend::new(file)))
    }

    fn exists(&self, name: &str) -> io::Result<bool> {
        self.path.join(name).try_exists()
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.path.join(from), self.path.join(to))?;
        self.sync()
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        fs::remove_file(self.path.join(name))?;
        self.sync()
    }

    fn evict(&self, name: &str) -> io::Result<()> {
        let file = File::open(self.path.join(name))?;
        page_cache::evict(&file, 0, None)
    }
}
