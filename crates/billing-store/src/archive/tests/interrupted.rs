//! Ends the archive's writes at each point of an upgrade, as a kill or a full disk does.

use std::io;
use std::sync::atomic::AtomicU64;

use redb::{BackendError, StorageBackend};

use super::*;
use crate::archive::files::ArchiveFiles;

/// The rows of the B-trees. The others go into runs, and the last one begins a merge.
const ROWS_BEFORE_UPGRADE: u64 = 2;
const ROWS: u64 = 6;

/// Files or one file, whose writes fail once `writes_left` is used up.
#[derive(Debug)]
struct Failing<T> {
    inner: T,
    writes_left: Arc<AtomicU64>,
}

impl ArchiveFiles for Failing<ArchiveFolder> {
    fn open(&self, name: &str) -> io::Result<Box<dyn StorageBackend>> {
        Ok(Box::new(Failing {
            inner: self.inner.open(name)?,
            writes_left: self.writes_left.clone(),
        }))
    }

    fn exists(&self, name: &str) -> io::Result<bool> {
        self.inner.exists(name)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.inner.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.inner.remove(name)
    }

    fn evict(&self, name: &str) -> io::Result<()> {
        self.inner.evict(name)
    }
}

impl<T> Failing<T> {
    fn count_write(&self) -> io::Result<()> {
        let one_less = |left: u64| left.checked_sub(1);
        self.writes_left
            .try_update(Ordering::Relaxed, Ordering::Relaxed, one_less)
            .map(drop)
            .map_err(|_| io::ErrorKind::StorageFull.into())
    }
}

impl StorageBackend for Failing<Box<dyn StorageBackend>> {
    fn len(&self) -> Result<u64, BackendError> {
        self.inner.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.inner.read(offset, out)
    }

    fn set_len(&self, length: u64) -> Result<(), BackendError> {
        self.count_write()?;
        self.inner.set_len(length)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(self.count_write()?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.count_write()?;
        self.inner.write(offset, data)
    }
}

fn append(archive: &Archive, number: u64) -> Result<(), StoreError> {
    let position = ArchivePosition {
        invoices: number,
        audit: 0,
    };
    let rows = [invoice(number, "ana")];
    archive.append_and_index(&rows, position, derive).map(drop)
}

/// Appends the rows after the upgrade, and returns the last one that was stored without an error.
fn append_until_failure(folder: &Path, writes: u64) -> Result<u64, StoreError> {
    let writes_left = Arc::new(AtomicU64::new(u64::MAX));
    let files = Box::new(Failing {
        inner: ArchiveFolder {
            path: folder.to_owned(),
            _lock: crate::file_system::durable_files::lock(folder)?,
        },
        writes_left: writes_left.clone(),
    });
    let database = ArchiveDatabase::open(files, ARCHIVE.into(), FolderSeed(7), CACHE_BYTES)?;
    let archive = Archive {
        segment_bytes: 1,
        ..Archive::new(database, FolderSeed(7))
    };
    archive.start_writing_runs();
    writes_left.store(writes, Ordering::Relaxed);
    let failed = (ROWS_BEFORE_UPGRADE + 1..=ROWS).find(|number| append(&archive, *number).is_err());
    Ok(failed.map_or(ROWS, |number| number - 1))
}

#[test]
#[ignore = "long"]
fn an_interrupted_write_or_merge_of_runs_loses_nothing() -> Result<(), StoreError> {
    for writes in 0.. {
        let folder = tempfile::tempdir().expect("a folder");
        let archive = open_before_upgrade(folder.path(), 7)?;
        (1..=ROWS_BEFORE_UPGRADE).try_for_each(|number| append(&archive, number))?;
        drop(archive);
        let stored = append_until_failure(folder.path(), writes)?;

        let archive = open_in(folder.path(), 7)?;
        check_all(&archive)?;
        assert_eq!(archive.health().borrow().found, 0, "after {writes} writes");
        let last = archive.position()?.invoices;
        assert!(last >= stored, "after {writes} writes");
        archive.append_and_index(&[], NOWHERE, derive)?;
        assert!(numbers(&archive, "ana")?.into_iter().eq(1..=last));
        (stored + 1..=ROWS).try_for_each(|number| append(&archive, number))?;
        assert!(numbers(&archive, "ana")?.into_iter().eq(1..=ROWS));
        assert_eq!(archive.names(None, b"", None, 99)?.found.len() as u64, ROWS);
        if stored == ROWS {
            break;
        }
    }
    Ok(())
}
