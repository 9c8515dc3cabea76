//! Checks the files of an open log, and `identity`, which a node otherwise reads only at a start.
//! Repairs the small ones from memory. See docs/internals/damage.md.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::StoreError;
use crate::file_system::durable_files::FileLock;
use crate::file_system::watched_file::WatchedFile;
use crate::log::sled_disk::segments::Segment;

/// What the checks have found since the log was opened.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LogHealth {
    /// Damaged files, repaired or not.
    pub found: u64,
    /// The newest damage. Empty if there was none.
    pub damage: String,
    /// That damage cannot be repaired, so the next start may fail. Never becomes false again.
    pub is_damaged: bool,
}

/// Where a check continues. The default is its beginning.
#[derive(Debug, Clone, Copy, Default)]
pub struct LogCheckCursor {
    /// The segment that was checked last. The older ones follow.
    checked: Option<u64>,
}

/// Lists the segments that sled needs. Fails with [`StoreError::Closed`] once the log is dropped.
pub(crate) type ListSegments =
    Box<dyn Fn() -> Result<BTreeMap<u64, Segment>, StoreError> + Send + Sync>;

/// The files that a [`LogCheck`] reads.
pub(crate) struct LogFiles {
    pub small: Vec<Arc<WatchedFile>>,
    pub sled_file: PathBuf,
    pub segments: ListSegments,
}

/// Checks the files of one log while it is written.
pub struct LogCheck {
    files: LogFiles,
    health: Mutex<LogHealth>,
    /// Lets one step run at a time, however many clients ask for one.
    running: Arc<tokio::sync::Mutex<()>>,
    /// A repair must never write into a folder that another process has opened.
    _lock: Arc<FileLock>,
}

impl LogCheck {
    pub(crate) fn new(files: LogFiles, lock: Arc<FileLock>) -> LogCheck {
        LogCheck {
            files,
            health: Mutex::default(),
            running: Arc::default(),
            _lock: lock,
        }
    }

    /// Returns the damage that the checks have found since the log was opened.
    pub fn health(&self) -> LogHealth {
        self.health.lock().clone()
    }

    /// Verifies the next segment of sled's file on the disk, newest first. The first step also
    /// verifies all small files, such as the journal, and repairs them from memory. Returns where
    /// to continue, or `None` when the check is complete. Damage is no error: see [`Self::health`].
    pub async fn step(
        self: Arc<Self>,
        cursor: LogCheckCursor,
    ) -> Result<Option<LogCheckCursor>, StoreError> {
        let running = Arc::clone(&self.running).lock_owned().await;
        let stepped = tokio::task::spawn_blocking(move || {
            let _running = running;
            if cursor.checked.is_none() {
                self.check_small_files()?;
            }
            self.check_segment_before(cursor.checked.unwrap_or(u64::MAX))
        });
        stepped.await.unwrap_or(Err(StoreError::Closed))
    }

    fn check_small_files(&self) -> Result<(), StoreError> {
        for file in &self.files.small {
            match file.check_and_repair() {
                Ok(false) => {}
                Ok(true) => self.note_repaired(&file.location()),
                Err(error) => self.note_unrepaired(error)?,
            }
        }
        Ok(())
    }

    fn check_segment_before(&self, before: u64) -> Result<Option<LogCheckCursor>, StoreError> {
        let segments = (self.files.segments)()?;
        let Some((&lsn, segment)) = segments.range(..before).next_back() else {
            return Ok(None);
        };
        // sled may have freed and overwritten the segment during the read.
        if let Err(error) = segment.check(&self.files.sled_file)
            && (self.files.segments)()?.contains_key(&lsn)
        {
            self.note_unrepaired(error)?;
        }
        Ok(Some(LogCheckCursor { checked: Some(lsn) }))
    }

    fn note_repaired(&self, file: &str) {
        tracing::error!(file, "a file was damaged, and is repaired from memory");
        let mut health = self.health.lock();
        health.found += 1;
        if !health.is_damaged {
            health.damage = format!("{file}: its contents had changed");
        }
    }

    /// Records the first damage that cannot be repaired. Passes on an error that is no damage.
    fn note_unrepaired(&self, error: StoreError) -> Result<(), StoreError> {
        let StoreError::Damaged { location, what } = error else {
            return Err(error);
        };
        let mut health = self.health.lock();
        if !health.is_damaged {
            let file = location.as_str();
            tracing::error!(
                file,
                what,
                "the log is damaged: replace this node while it runs"
            );
            health.found += 1;
            health.damage = format!("{location}: {what}");
            health.is_damaged = true;
        }
        Ok(())
    }
}
