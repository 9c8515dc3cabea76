//! Opens the archive's redb file, and replaces it by an empty one as soon as any call meets damage.
//! A B-tree with a damaged page cannot be repaired in place.

use std::io;
use std::path::Path;
use std::sync::Arc;

use parking_lot::RwLock;
use redb::{Database, StorageBackend};
use tokio::sync::{Notify, watch};

use super::blocks::CheckedBlocks;
use super::files::{ARCHIVE, ARCHIVE_SUMS, ARCHIVE_TEMPORARY, ARCHIVES_DAMAGED, ArchiveFiles};
use super::health::{ArchiveHealth, ArchiveStage};
use crate::codec::FolderSeed;
use crate::{StoreError, panics};

/// Verifying a smaller archive takes less than a second.
const ANNOUNCED_BYTES_MIN: u64 = 64 * 1024 * 1024;

/// The archive's redb database, and the state of its repair.
pub(crate) struct ArchiveDatabase {
    pub files: Box<dyn ArchiveFiles>,
    pub location: Arc<str>,
    /// A repair begins, and so resets `stage`, only while no call uses the database.
    pub health: watch::Sender<ArchiveHealth>,
    /// Notified when a repair begins.
    pub damaged: Notify,
    seed: FolderSeed,
    cache_bytes: usize,
    /// The error answers all calls after the file could not be opened again.
    opened: RwLock<Result<OpenDatabase, StoreError>>,
}

struct OpenDatabase {
    database: Database,
    blocks: CheckedBlocks,
}

impl ArchiveDatabase {
    /// Opens the archive, and creates it if the folder has none. A damaged or lost file is no
    /// error: an empty one replaces it, and a repair begins. A repair that the last process did not
    /// finish begins again.
    pub fn open(
        files: Box<dyn ArchiveFiles>,
        location: Arc<str>,
        seed: FolderSeed,
        cache_bytes: usize,
    ) -> Result<ArchiveDatabase, StoreError> {
        let archive = ArchiveDatabase {
            files,
            location,
            health: watch::Sender::default(),
            damaged: Notify::new(),
            seed,
            cache_bytes,
            opened: RwLock::new(Err(StoreError::Closed)),
        };
        let opening = |error: io::Error| archive.failed("opening", error);
        let exists = |name| archive.files.exists(name).map_err(opening);
        let was_repairing = exists(ARCHIVES_DAMAGED[0])?;
        if was_repairing {
            archive.begin_repair("it was damaged before this start");
        }
        // Checksums without an archive show that it was lost, unless its creation was interrupted.
        let is_new = was_repairing || !exists(ARCHIVE_SUMS)? || exists(ARCHIVE_TEMPORARY)?;
        if is_new && !exists(ARCHIVE)? {
            archive.create()?;
        }
        let opened = archive.open_or_replace()?;
        *archive.opened.write() = Ok(opened);
        Ok(archive)
    }

    /// Creates an empty archive. Creates the file under another name first: redb does not open one
    /// whose creation was interrupted.
    fn create(&self) -> Result<(), StoreError> {
        let create = || -> Result<(), redb::Error> {
            let [blocks, sums] =
                [ARCHIVE_TEMPORARY, ARCHIVE_SUMS].map(|name| self.files.open(name));
            let blocks = CheckedBlocks::new(blocks?, sums?, self.seed);
            blocks.set_len(0)?;
            let database = Database::builder().create_with_backend(blocks.clone())?;
            blocks.trust()?;
            database.close()?;
            Ok(self.files.rename(ARCHIVE_TEMPORARY, ARCHIVE)?)
        };
        create().map_err(|error| self.failed("creating", error))
    }

    fn open_file(&self) -> Result<OpenDatabase, StoreError> {
        let open = |name| self.files.open(name);
        let open = |name| open(name).map_err(|error| self.failed("opening", error));
        let blocks = CheckedBlocks::new(open(ARCHIVE)?, open(ARCHIVE_SUMS)?, self.seed);
        let open = || -> Result<Database, redb::Error> {
            let has_sums = blocks.has_sums()?;
            if !has_sums {
                if blocks.len()? >= ANNOUNCED_BYTES_MIN {
                    tracing::info!("verifying the whole archive once, to compute its checksums");
                }
                blocks.compute_sums()?;
            }
            let database = Database::builder()
                .set_cache_size(self.cache_bytes)
                .set_check_integrity_on_open(!has_sums)
                .create_with_backend(blocks.clone())?;
            blocks.trust()?;
            Ok(database)
        };
        let opened = panics::reading_archive(&self.location, || {
            open().map_err(|error| match error {
                redb::Error::Io(error) if error.kind() != io::ErrorKind::InvalidData => {
                    self.failed("opening", error)
                }
                // Such as a wrong magic number or version.
                error => StoreError::damaged(&*self.location, error.to_string()),
            })
        });
        let database = self.or_damage(&blocks, opened)?;
        Ok(OpenDatabase { database, blocks })
    }

    fn open_or_replace(&self) -> Result<OpenDatabase, StoreError> {
        match self.open_file() {
            Err(StoreError::Damaged { what, .. }) => self.replace(&what),
            opened => opened,
        }
    }

    /// Returns the damage that a read of `blocks` has met, or else `outcome`. After one failed
    /// read, redb fails all calls with another error, which would hide the damage.
    fn or_damage<T>(
        &self,
        blocks: &CheckedBlocks,
        outcome: Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        match blocks.damage() {
            Some(what) => Err(StoreError::damaged(&*self.location, what)),
            None => outcome,
        }
    }

    fn begin_repair(&self, what: &str) {
        let archive = &*self.location;
        tracing::error!(archive, what, "the archive is damaged; repairing it");
        self.health.send_modify(|health| {
            *health = ArchiveHealth {
                stage: ArchiveStage::Salvaging,
                found: health.found + 1,
                damage: what.to_owned(),
                obstacle: None,
            }
        });
        self.damaged.notify_one();
    }

    /// Renames the closed file, and opens an empty one.
    fn replace(&self, what: &str) -> Result<OpenDatabase, StoreError> {
        self.begin_repair(what);
        let renaming = |error: io::Error| self.failed("renaming", error);
        for name in ARCHIVES_DAMAGED {
            if !self.files.exists(name).map_err(renaming)? {
                // Creates the file if it was removed: its new name marks the repair.
                drop(self.files.open(ARCHIVE).map_err(renaming)?);
                self.files.rename(ARCHIVE, name).map_err(renaming)?;
                self.create()?;
                return self.open_file();
            }
        }
        let what = format!("{what}, and the disk has damaged every new copy too");
        Err(StoreError::damaged(&*self.location, what))
    }

    /// Renames the damaged file, opens an empty one and begins a repair. Skips all that if another
    /// repair has begun since the caller read `found`, which is [`ArchiveHealth::found`]. Returns
    /// the error for the call that met the damage.
    pub fn quarantine(&self, found: u64, what: &str) -> StoreError {
        let mut opened = self.opened.write();
        if opened.is_ok() && self.health.borrow().found == found {
            *opened = Err(StoreError::Closed);
            *opened = self.replace(what);
        }
        match &*opened {
            Ok(_) => self.incomplete(),
            Err(error) => error.clone(),
        }
    }

    /// Returns [`StoreError::ArchiveDamaged`], for a call that needs a later stage of the repair.
    pub fn incomplete(&self) -> StoreError {
        let health = self.health.borrow();
        StoreError::ArchiveDamaged {
            location: self.location.to_string(),
            what: health.damage.clone(),
            outlook: health.outlook(),
        }
    }

    /// Runs `work` on the database, concurrently with other calls. Damage begins a repair. `work`
    /// must not call this function again. `doing` names the operation in errors.
    pub fn shared<T>(
        &self,
        doing: &'static str,
        work: impl FnOnce(&Database) -> Result<T, redb::Error>,
    ) -> Result<T, StoreError> {
        self.run(self.opened.read(), doing, work)
    }

    /// Like [`ArchiveDatabase::shared`], while no other call uses the database.
    pub fn exclusive<T>(
        &self,
        doing: &'static str,
        work: impl FnOnce(&Database) -> Result<T, redb::Error>,
    ) -> Result<T, StoreError> {
        self.run(self.opened.write(), doing, work)
    }

    fn run<T>(
        &self,
        guard: impl std::ops::Deref<Target = Result<OpenDatabase, StoreError>>,
        doing: &'static str,
        work: impl FnOnce(&Database) -> Result<T, redb::Error>,
    ) -> Result<T, StoreError> {
        let found = self.health.borrow().found;
        let opened = guard.as_ref().map_err(Clone::clone)?;
        let outcome = work(&opened.database).map_err(|error| self.failed(doing, error));
        let outcome = self.or_damage(&opened.blocks, outcome);
        drop(guard);
        match outcome {
            Err(StoreError::Damaged { what, .. }) => Err(self.quarantine(found, &what)),
            outcome => outcome,
        }
    }

    /// Closes and opens the file. That checks what redb reads only at a start, and empties the
    /// caches, which would hide damage on the disk. Damage begins a repair. After an error, all
    /// later calls fail too.
    pub fn reopen(&self) -> Result<(), StoreError> {
        let mut opened = self.opened.write();
        let before = std::mem::replace(&mut *opened, Err(StoreError::Closed));
        *opened = before.and_then(|OpenDatabase { database, blocks }| {
            let closed = database
                .close()
                .map_err(|error| self.failed("closing", error));
            match self.or_damage(&blocks, closed) {
                Ok(()) => {}
                Err(StoreError::Damaged { what, .. }) => return self.replace(&what),
                Err(error) => return Err(error),
            }
            for name in [ARCHIVE, ARCHIVE_SUMS] {
                // If this fails, the check reads from the cache.
                let _ = self.files.evict(name);
            }
            self.open_or_replace()
        });
        opened.as_ref().map(drop).map_err(Clone::clone)
    }

    fn failed(&self, doing: &'static str, error: impl Into<redb::Error>) -> StoreError {
        let location = &*self.location;
        match error.into() {
            redb::Error::Io(error) => match error.downcast::<StoreError>() {
                Ok(error) => error,
                Err(error) => StoreError::io(doing, Path::new(location), error),
            },
            redb::Error::Corrupted(what) => StoreError::damaged(location, what),
            other => StoreError::io(doing, Path::new(location), io::Error::other(other)),
        }
    }
}
