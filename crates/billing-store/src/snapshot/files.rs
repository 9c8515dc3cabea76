//! The file operations that snapshots need, and their implementation for a real folder. Every call
//! may block.

use std::fs::{self, File};
use std::future::Future;
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;

use crate::file_system::durable_files::{self, FileLock};
use crate::{DiskSpace, StoreError};

/// A folder without subfolders. Files are written once, from beginning to end.
pub(crate) trait SnapshotFiles: Send + Sync + 'static {
    type Handle: Send + 'static;

    /// Returns the names of all files, sorted.
    fn names(&self) -> Result<Vec<String>, StoreError>;
    /// Creates a file, or empties an existing one.
    fn create(&self, name: &str) -> Result<Self::Handle, StoreError>;
    /// Opens a file for reading; `None` if it does not exist. The handle stays valid after a rename
    /// or removal.
    fn open(&self, name: &str) -> Result<Option<Self::Handle>, StoreError>;
    fn append(&self, handle: &mut Self::Handle, bytes: &[u8]) -> Result<(), StoreError>;
    fn sync(&self, handle: &Self::Handle) -> Result<(), StoreError>;
    fn length(&self, handle: &Self::Handle) -> Result<u64, StoreError>;
    /// Reads `length` bytes at `offset`. Returns `None` if the file ends earlier.
    fn read_at(
        &self,
        handle: &Self::Handle,
        offset: u64,
        length: usize,
    ) -> Result<Option<Vec<u8>>, StoreError>;
    /// Renames a file, and replaces an existing file `to`.
    fn rename(&self, from: &str, to: &str) -> Result<(), StoreError>;
    fn remove(&self, name: &str) -> Result<(), StoreError>;
    /// Makes created, renamed and removed names durable.
    fn sync_folder(&self) -> Result<(), StoreError>;
    /// Returns the disk's free space, or `None` if it is not known.
    fn space(&self) -> Option<DiskSpace>;
    /// The file's path, for messages.
    fn display_path(&self, name: &str) -> String;

    /// Runs blocking work outside the async threads.
    fn run<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<T, StoreError> + Send + 'static,
    ) -> impl Future<Output = Result<T, StoreError>> + Send;
}

pub(crate) struct SnapshotFolder {
    folder: PathBuf,
    _lock: Arc<FileLock>,
}

impl SnapshotFolder {
    pub(crate) fn new(folder: PathBuf, lock: Arc<FileLock>) -> Self {
        Self {
            folder,
            _lock: lock,
        }
    }

    fn error(&self, doing: &'static str, name: &str, error: std::io::Error) -> StoreError {
        StoreError::io(doing, &self.folder.join(name), error)
    }
}

impl SnapshotFiles for SnapshotFolder {
    type Handle = File;

    fn names(&self) -> Result<Vec<String>, StoreError> {
        // With a slash at its end, as in the other errors about this folder.
        durable_files::names(&self.folder.join(""))
    }

    fn create(&self, name: &str) -> Result<File, StoreError> {
        File::create(self.folder.join(name)).map_err(|error| self.error("creating", name, error))
    }

    fn open(&self, name: &str) -> Result<Option<File>, StoreError> {
        match File::open(self.folder.join(name)) {
            Ok(file) => Ok(Some(file)),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(self.error("opening", name, error)),
        }
    }

    fn append(&self, handle: &mut File, bytes: &[u8]) -> Result<(), StoreError> {
        handle
            .write_all(bytes)
            .map_err(|error| self.error("writing a snapshot in", "", error))
    }

    fn sync(&self, handle: &File) -> Result<(), StoreError> {
        handle
            .sync_all()
            .map_err(|error| self.error("syncing a snapshot in", "", error))
    }

    fn length(&self, handle: &File) -> Result<u64, StoreError> {
        let metadata = handle
            .metadata()
            .map_err(|error| self.error("reading a snapshot in", "", error))?;
        Ok(metadata.len())
    }

    fn read_at(
        &self,
        handle: &File,
        offset: u64,
        length: usize,
    ) -> Result<Option<Vec<u8>>, StoreError> {
        let mut bytes = vec![0; length];
        match handle.read_exact_at(&mut bytes, offset) {
            Ok(()) => Ok(Some(bytes)),
            Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => Ok(None),
            Err(error) => Err(self.error("reading a snapshot in", "", error)),
        }
    }

    fn rename(&self, from: &str, to: &str) -> Result<(), StoreError> {
        fs::rename(self.folder.join(from), self.folder.join(to))
            .map_err(|error| self.error("renaming", from, error))
    }

    fn remove(&self, name: &str) -> Result<(), StoreError> {
        match fs::remove_file(self.folder.join(name)) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(self.error("removing", name, error))
            }
            _ => Ok(()),
        }
    }

    fn sync_folder(&self) -> Result<(), StoreError> {
        durable_files::sync_folder(&self.folder)
    }

    fn space(&self) -> Option<DiskSpace> {
        DiskSpace::of(&self.folder)
    }

    fn display_path(&self, name: &str) -> String {
        self.folder.join(name).display().to_string()
    }

    async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        let files = Arc::clone(self);
        match tokio::task::spawn_blocking(move || work(&files)).await {
            Ok(outcome) => outcome,
            // The runtime is shutting down.
            Err(_) => Err(StoreError::Closed),
        }
    }
}
