//! Keeps the log on a real disk: in the journal until it is full, then in sled.
//!
//! A change is durable once it is synced in the journal, and only then goes into sled. When the
//! journal is full, a checkpoint syncs sled's file and empties the journal. The reasons, and the
//! behaviour of sled 0.34.7 that this file works around: docs/internals/storage.md.

mod folder;
pub(super) mod segments;

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;

use self::segments::SEGMENT_BYTES;
use crate::StoreError;
use crate::codec::{FolderSeed, KEY_COMMITTED, PACK_BYTES_MAX};
use crate::error::io;
use crate::file_system::durable_files::{FileLock, sync_folder, write_durably};
use crate::file_system::figures::FolderSize;
use crate::file_system::space::SpaceMeter;
use crate::file_system::watched_file::WatchedFile;
use crate::log::check::LogFiles;
use crate::log::front::LogFront;
use crate::log::high_water_mark::{HighWaterMark, SLOT_BYTES, SLOT_STRIDE, SLOTS};
use crate::log::journal::{self, JOURNAL_BYTES, Journal};
use crate::log::load;
use crate::log::medium::{LogMedium, RecordBatch};
use crate::log::records::{LogRecords, RecordReader};
use crate::log::view::SharedLog;
use crate::log::writer::LogWriter;
use crate::log::writer_thread;
use crate::panics;

/// sled splits a leaf with more items.
const LEAF_ITEMS_MAX: usize = 17;
const LEAF_BYTES_MAX: usize = (LEAF_ITEMS_MAX + 1) * (PACK_BYTES_MAX + 1024);
const _: () = assert!(LEAF_BYTES_MAX < SEGMENT_BYTES / 4);
/// sled rewrites a whole leaf after this many changes, even small ones.
const CHANGES_PER_LEAF_WRITE: usize = 10;
/// sled's file is synced after this many bytes of changes. A small change counts as its share of a
/// leaf. sled writes up to five times as much, plus two pages of 1 MiB when it cleans up. All of
/// that must be less than a segment: see `sync_sled`.
const UNSYNCED_SLED_BYTES_MAX: usize = SEGMENT_BYTES / 16;
/// sled splits its cache into 256 shards, and each keeps its last leaf. A leaf has up to 1 MiB, so
/// the whole log stays in memory. Only a short log makes that small.
const CACHE_BYTES: u64 = 64 * 1024 * 1024;

const LOG_FOLDER: &str = "log";
const HIGH_FILE: &str = "high";
const JOURNAL_FILE: &str = "journal";

fn sled_error(doing: &'static str, path: &Path, error: sled::Error) -> StoreError {
    match error {
        sled::Error::Io(source) => StoreError::io(doing, path, source),
        // `Unsupported`: the folder was written with other settings than those of `open_sled`,
        // which never change.
        sled::Error::Corruption { .. } | sled::Error::Unsupported(_) => {
            StoreError::damaged(path.display().to_string(), error.to_string())
        }
        other => StoreError::io(doing, path, std::io::Error::other(other.to_string())),
    }
}

struct SledReader {
    /// The only handle, so dropping it closes sled. `None` only while that happens.
    db: Option<sled::Db>,
    path: PathBuf,
    name: Arc<str>,
    /// The log is verified, and sled has everything from the journal.
    recovered: AtomicBool,
}

impl Drop for SledReader {
    fn drop(&mut self) {
        let closed = self.db.take().map(|db| panics::closing(&self.name, db));
        if let Some(Err(error)) = closed {
            // Nothing is lost: the journal has every acknowledged entry.
            tracing::error!(%error, "sled did not close properly");
        }
    }
}

impl SledReader {
    fn db(&self) -> &sled::Db {
        self.db.as_ref().expect("closed only when dropped")
    }

    fn reading<T>(&self, read: impl FnOnce(&sled::Db) -> sled::Result<T>) -> Result<T, StoreError> {
        panics::reading(&self.name, || {
            read(self.db()).map_err(|error| sled_error("reading", &self.path, error))
        })
    }

    /// A panic during recovery means damage, because sled then writes data that it has just read.
    /// Later a panic while writing is a bug.
    fn writing<T>(
        &self,
        write: impl FnOnce(&sled::Db) -> sled::Result<T>,
    ) -> Result<T, StoreError> {
        let write = || write(self.db()).map_err(|error| sled_error("writing", &self.path, error));
        if self.recovered.load(Ordering::Relaxed) {
            write()
        } else {
            panics::reading(&self.name, write)
        }
    }
}

fn owned(pair: (sled::IVec, sled::IVec)) -> (Vec<u8>, Bytes) {
    (pair.0.to_vec(), Bytes::copy_from_slice(&pair.1))
}

impl RecordReader for SledReader {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        let value = self.reading(|db| db.get(key))?;
        Ok(value.map(|value| Bytes::copy_from_slice(&value)))
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        limit: usize,
    ) -> Result<Vec<(Vec<u8>, Bytes)>, StoreError> {
        self.reading(|db| {
            db.range(from..to)
                .take(limit)
                .map(|pair| pair.map(owned))
                .collect()
        })
    }

    fn last_in(&self, from: &[u8], to: &[u8]) -> Result<Option<(Vec<u8>, Bytes)>, StoreError> {
        let last = self.reading(|db| db.range(from..=to).next_back().transpose())?;
        Ok(last.map(owned))
    }

    fn blocks(&self) -> bool {
        true
    }
}

pub(crate) struct SledMedium {
    reader: Arc<SledReader>,
    /// sled's file, opened a second time: sled's own `flush` does not sync it.
    sled_file: File,
    sled_file_path: PathBuf,
    /// Bytes that sled was given since its file was synced.
    unsynced_sled_bytes: usize,
    journal: Journal,
    last_write: LastWrite,
    /// The newest committed hint, until the next checkpoint gives it to sled. Only a start reads
    /// it, and each change in sled brings the next rewrite of a leaf and the next sync nearer.
    hint_for_sled: RecordBatch,
    high: Arc<WatchedFile>,
    started: Instant,
}

/// How far the last batch has come.
enum LastWrite {
    /// Durable and readable.
    Finished,
    /// Written to the journal, but not synced.
    JournalUnsynced(RecordBatch),
    /// Durable in the journal. sled does not have it yet.
    JournalSynced(RecordBatch),
    /// Larger than the journal, so only sled has it. Not synced.
    SledUnsynced,
}

impl SledMedium {
    fn records(&self, seed: FolderSeed) -> LogRecords {
        LogRecords {
            reader: self.reader.clone(),
            seed,
            name: self.reader.name.clone(),
        }
    }

    /// Gives sled a batch that is durable in the journal. Inserts record by record, since sled's
    /// own batches need two more rounds through its threads. A crash may leave a part of the batch
    /// in sled; the next start completes it from the journal.
    fn put_in_sled(&mut self, batch: RecordBatch) -> Result<(), StoreError> {
        for (key, value) in batch {
            let mut bytes = key.len() + value.as_ref().map_or(0, Vec::len);
            let old = self.reader.writing(|db| match value {
                Some(value) => db.insert(key, value),
                None => db.remove(key),
            })?;
            bytes += old.map_or(0, |old| old.len());
            self.unsynced_sled_bytes += bytes.max(LEAF_BYTES_MAX / CHANGES_PER_LEAF_WRITE);
            if self.unsynced_sled_bytes >= UNSYNCED_SLED_BYTES_MAX {
                self.sync_sled()?;
            }
        }
        Ok(())
    }

    /// Gives sled a batch that the journal does not have. After a crash sled has all of it or
    /// nothing.
    fn put_in_sled_atomically(&self, batch: RecordBatch) -> Result<(), StoreError> {
        let mut changes = sled::Batch::default();
        for (key, value) in batch {
            match value {
                Some(value) => changes.insert(key, value),
                None => changes.remove(key),
            }
        }
        self.reader.writing(|db| db.apply_batch(changes))
    }

    /// Makes everything in sled durable. At most one new segment may begin between two calls:
    /// sled's recovery takes all older segments for complete, even if a power cut lost a part.
    fn sync_sled(&mut self) -> Result<(), StoreError> {
        self.reader.writing(|db| db.flush())?;
        self.sled_file
            .sync_data()
            .map_err(io("syncing", &self.sled_file_path))?;
        self.unsynced_sled_bytes = 0;
        Ok(())
    }

    /// Like [`SledMedium::sync_sled`], after sled has got the committed hint.
    fn sync_sled_with_hint(&mut self) -> Result<(), StoreError> {
        let hint = std::mem::take(&mut self.hint_for_sled);
        self.put_in_sled(hint)?;
        self.sync_sled()
    }

    /// Makes the last batch durable.
    fn sync_last_write(&mut self) -> Result<(), StoreError> {
        match std::mem::replace(&mut self.last_write, LastWrite::Finished) {
            LastWrite::Finished => {}
            LastWrite::JournalUnsynced(batch) => {
                self.journal.sync()?;
                self.last_write = LastWrite::JournalSynced(batch);
            }
            LastWrite::JournalSynced(batch) => self.last_write = LastWrite::JournalSynced(batch),
            LastWrite::SledUnsynced => {
                self.sync_sled()?;
                // Both slots must have the new epoch before the batch is acknowledged. With the old
                // epoch, a replay would put older records over this batch.
                self.journal.sync()?;
            }
        }
        Ok(())
    }

    /// Makes the last batch durable and readable.
    fn finish_last_write(&mut self) -> Result<(), StoreError> {
        self.sync_last_write()?;
        match std::mem::replace(&mut self.last_write, LastWrite::Finished) {
            LastWrite::JournalSynced(mut batch) => {
                self.hint_for_sled.extend(batch.remove_entry(KEY_COMMITTED));
                self.put_in_sled(batch)
            }
            _ => Ok(()),
        }
    }

    /// Makes everything durable in sled, then empties the journal.
    fn checkpoint(&mut self) -> Result<(), StoreError> {
        assert!(
            matches!(self.last_write, LastWrite::Finished),
            "sled must have everything before the journal is emptied"
        );
        self.sync_sled_with_hint()?;
        self.journal.begin_epoch()
    }

    fn read_high(&self) -> Result<[Vec<u8>; SLOTS], StoreError> {
        let contents = self.high.contents();
        let mut slots: [Vec<u8>; SLOTS] = Default::default();
        for (slot, record) in slots.iter_mut().enumerate() {
            let at = slot * SLOT_STRIDE as usize;
            let cut_short = || StoreError::damaged(self.high.location(), "the file is cut short");
            *record = contents
                .get(at..at + SLOT_BYTES)
                .ok_or_else(cut_short)?
                .to_vec();
        }
        Ok(slots)
    }

    /// The files that the next start reads.
    fn files(&self) -> Result<LogFiles, StoreError> {
        let mut small = vec![Arc::clone(&self.journal.file), Arc::clone(&self.high)];
        for path in folder::small_files(&self.reader.path)? {
            small.push(Arc::new(WatchedFile::open(&path)?));
        }
        // A check must not keep sled open.
        let reader = Arc::downgrade(&self.reader);
        Ok(LogFiles {
            small,
            sled_file: self.sled_file_path.clone(),
            segments: Box::new(move || {
                let reader = reader.upgrade().ok_or(StoreError::Closed)?;
                Ok(segments::in_use(reader.db()))
            }),
        })
    }
}

impl LogMedium for SledMedium {
    fn write_batch(&mut self, batch: RecordBatch) -> Result<(), StoreError> {
        // Finish the previous batch first, so that a crash can tear only the journal's last record.
        self.finish_last_write()?;
        if !self.journal.fits(&batch) {
            self.checkpoint()?;
        }
        if !self.journal.fits(&batch) {
            // Larger than the empty journal. This batch is synced in sled before the journal gets
            // its next record, so a replay never overwrites it with something older.
            self.last_write = LastWrite::SledUnsynced;
            return self.put_in_sled_atomically(batch);
        }
        self.journal.append(&batch)?;
        self.last_write = LastWrite::JournalUnsynced(batch);
        Ok(())
    }

    fn journal_has_space(&self, batch: &RecordBatch, journal_packs: &RecordBatch) -> bool {
        self.journal.fits_both(batch, journal_packs)
    }

    fn write_batch_with_journal_packs(
        &mut self,
        batch: RecordBatch,
        journal_packs: RecordBatch,
    ) -> Result<(), StoreError> {
        self.finish_last_write()?;
        let mut both = journal_packs;
        both.extend(batch.clone());
        self.journal.append(&both)?;
        self.last_write = LastWrite::JournalUnsynced(batch);
        Ok(())
    }

    fn put_merged(&mut self, batch: RecordBatch) -> Result<(), StoreError> {
        self.put_in_sled(batch)
    }

    async fn drop_journal_packs(&mut self) -> Result<(), StoreError> {
        self.finish_last_write()?;
        self.checkpoint()
    }

    async fn sync(&mut self) -> Result<(), StoreError> {
        self.sync_last_write()
    }

    fn make_readable(&mut self) -> Result<(), StoreError> {
        self.finish_last_write()
    }

    fn write_high(&mut self, slot: usize, record: &[u8]) -> Result<(), StoreError> {
        self.high.write_at(record, slot as u64 * SLOT_STRIDE)
    }

    async fn sync_high(&mut self) -> Result<(), StoreError> {
        self.high.sync()?;
        // A committed hint may still be unsynced. Finish it now, while no caller waits, instead of
        // before the next append.
        self.finish_last_write()
    }

    fn close(&mut self) -> Result<(), StoreError> {
        self.checkpoint()
    }

    fn now(&self) -> Duration {
        self.started.elapsed()
    }
}

fn open_sled(path: &Path) -> Result<sled::Db, StoreError> {
    folder::prepare(path)?;
    // Never change these settings: sled refuses a folder that was written with others.
    let config = sled::Config::new()
        .path(path)
        .mode(sled::Mode::HighThroughput)
        .cache_capacity(CACHE_BYTES)
        .segment_size(SEGMENT_BYTES)
        // No background flushes: the journal decides when sled writes.
        .flush_every_ms(None);
    panics::reading(&path.display().to_string().into(), || {
        let opened = config.open();
        opened.map_err(|error| sled_error("opening", path, error))
    })
}

/// Creates an empty log in `folder`. It is durable when this returns.
pub(crate) fn create(
    folder: &Path,
    seed: FolderSeed,
    journal_bytes: u64,
) -> Result<(), StoreError> {
    let path = folder.join(LOG_FOLDER);
    let db = open_sled(&path)?;
    db.flush()
        .map_err(|error| sled_error("writing", &path, error))?;
    panics::closing(&path.display().to_string().into(), db)?;
    for file in ["db", "conf"] {
        let file = path.join(file);
        let opened = File::open(&file).map_err(io("opening", &file))?;
        opened.sync_all().map_err(io("syncing", &file))?;
    }
    sync_folder(&path)?;
    let high_path = folder.join(HIGH_FILE);
    let mut contents = vec![0; (SLOT_STRIDE * SLOTS as u64) as usize];
    contents[..SLOT_BYTES].copy_from_slice(&HighWaterMark::OF_NEW_LOG.encode(seed, 0));
    write_durably(&high_path, &contents)?;
    journal::create(&folder.join(JOURNAL_FILE), seed, journal_bytes)?;
    sync_folder(folder)
}

/// Adds a journal to a log of the format without one. It is durable when this returns. Overwrites
/// the journal of an interrupted upgrade, which is always empty.
pub(crate) fn add_journal(folder: &Path, seed: FolderSeed) -> Result<(), StoreError> {
    journal::create(&folder.join(JOURNAL_FILE), seed, JOURNAL_BYTES)?;
    sync_folder(folder)
}

/// Opens all files, and returns the journal's batches, which sled may lack. Verifies the journal
/// before it opens sled.
fn open_medium(
    folder: &Path,
    seed: FolderSeed,
) -> Result<(SledMedium, Vec<RecordBatch>), StoreError> {
    let path = folder.join(LOG_FOLDER);
    let sled_file_path = path.join("db");
    let high = Arc::new(WatchedFile::open_writable(&folder.join(HIGH_FILE))?);
    for needed in [&sled_file_path, &path.join("conf")] {
        // sled would create an empty log if its files were missing.
        if !needed.is_file() {
            return Err(StoreError::damaged(
                needed.display().to_string(),
                "the file is missing",
            ));
        }
    }
    let (journal, batches) = Journal::open(&folder.join(JOURNAL_FILE), seed)?;
    let db = open_sled(&path)?;
    let sled_file = File::open(&sled_file_path).map_err(io("opening", &sled_file_path))?;
    let medium = SledMedium {
        reader: Arc::new(SledReader {
            db: Some(db),
            name: path.display().to_string().into(),
            path,
            recovered: AtomicBool::new(false),
        }),
        sled_file,
        sled_file_path,
        unsynced_sled_bytes: 0,
        journal,
        last_write: LastWrite::Finished,
        hint_for_sled: RecordBatch::new(),
        high,
        started: Instant::now(),
    };
    Ok((medium, batches))
}

/// Replays the journal into sled and verifies the log. Empties the journal only after that, so that
/// the next start finds the same damage again.
fn recover(
    medium: &mut SledMedium,
    records: &LogRecords,
    batches: Vec<RecordBatch>,
) -> Result<load::LoadedLog, StoreError> {
    // After a kill, the journal's last record may be only in the kernel's cache.
    medium.journal.sync()?;
    // Later batches overwrite earlier ones, so each key is written once.
    medium.put_in_sled(batches.into_iter().flatten().collect())?;
    let loaded = load::load(records, &medium.read_high()?)?;
    medium.checkpoint()?;
    medium.reader.recovered.store(true, Ordering::Relaxed);
    Ok(loaded)
}

/// Opens the log, replays the journal into sled, verifies the log, and empties the journal. Then
/// starts the writer's thread. Also returns the log's files, for later checks. After an I/O error
/// in the replay, the folder stays locked until the process exits.
pub(crate) fn open(
    folder: &Path,
    seed: FolderSeed,
    lock: Arc<FileLock>,
) -> Result<(LogFront, LogFiles), StoreError> {
    let (mut medium, batches) = open_medium(folder, seed)?;
    let records = medium.records(seed);
    // sled writes and syncs once more when it is dropped. That must not happen after a failed write
    // or sync, so sled is leaked then, and the folder stays locked until the process ends.
    let leaked_on_failure = (records.clone(), Arc::clone(&lock));
    let mut loaded = match recover(&mut medium, &records, batches) {
        Ok(loaded) => loaded,
        Err(error) => {
            if matches!(error, StoreError::Io { .. } | StoreError::DiskFull { .. }) {
                std::mem::forget(leaked_on_failure);
            }
            return Err(error);
        }
    };
    let files = medium.files()?;
    let shared = Arc::new(SharedLog::new(&mut loaded));
    let writer = LogWriter::new(medium, records.clone(), Arc::clone(&shared), loaded);
    let (submit, thread) = writer_thread::start(writer, leaked_on_failure)?;
    let size = FolderSize::new(folder);
    let log = LogFront::new(
        shared,
        records,
        submit,
        Box::new(move || size.get()),
        Some(SpaceMeter::new(folder, folder.join(LOG_FOLDER).join("db"))),
        Box::new((thread, lock)),
    );
    Ok((log, files))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::codec::{self, KEY_COMMITTED, KEY_VOTE, KIND_COMMITTED, KIND_VOTE};
    use crate::log::load::LoadedLog;
    use crate::log::writer_thread::block_on;

    const SEED: FolderSeed = FolderSeed(0x5eed);
    const SMALL: u64 = 64 * 1024;

    fn made(folder: &Path) -> SledMedium {
        fs::create_dir_all(folder).expect("creates");
        create(folder, SEED, SMALL).expect("creates");
        opened(folder).0
    }

    fn opened(folder: &Path) -> (SledMedium, LoadedLog) {
        let (mut medium, batches) = open_medium(folder, SEED).expect("opens");
        let records = medium.records(SEED);
        let loaded = recover(&mut medium, &records, batches).expect("recovers");
        (medium, loaded)
    }

    /// The n-th vote. Every third batch removes the committed hint, the others write it.
    fn vote(n: u64) -> RecordBatch {
        let body = load::vote_body(n, format!("vote {n}").repeat(20).as_bytes());
        let vote = codec::seal_body(SEED, KEY_VOTE, KIND_VOTE, &body);
        let hint = codec::seal_body(SEED, KEY_COMMITTED, KIND_COMMITTED, &n.to_le_bytes());
        RecordBatch::from([
            (KEY_VOTE.to_vec(), Some(vote)),
            (
                KEY_COMMITTED.to_vec(),
                (!n.is_multiple_of(3)).then_some(hint),
            ),
        ])
    }

    fn write(medium: &mut SledMedium, votes: std::ops::RangeInclusive<u64>) {
        for n in votes {
            medium.write_batch(vote(n)).expect("applies");
            block_on(medium.sync()).expect("syncs");
            medium.make_readable().expect("settles");
        }
    }

    fn check(folder: &Path, n: u64, when: &str) {
        let loaded = opened(folder).1;
        assert_eq!(loaded.vote_sequence, n, "{when}");
        let hint = loaded.committed.map(|hint| hint.to_vec());
        let expected = (!n.is_multiple_of(3)).then(|| n.to_le_bytes().to_vec());
        assert_eq!(hint, expected, "{when}");
    }

    /// Replaces `to` by the folder as a kill at this moment leaves it.
    fn copied(from: &Path, to: &Path) {
        fs::remove_dir_all(to).ok();
        fs::create_dir_all(to).expect("creates");
        for entry in fs::read_dir(from).expect("reads") {
            let entry = entry.expect("reads");
            if entry.file_type().expect("type").is_dir() {
                copied(&entry.path(), &to.join(entry.file_name()));
            } else {
                fs::copy(entry.path(), to.join(entry.file_name())).expect("copies");
            }
        }
    }

    #[test]
    fn sled_gets_a_change_only_after_it_is_durable_in_the_journal() {
        let folder = tempfile::tempdir().expect("a folder");
        let mut medium = made(folder.path());
        let in_sled = |medium: &SledMedium| {
            let record = medium.reader.get(KEY_VOTE).expect("reads");
            record.map(|record| record.to_vec())
        };
        medium.write_batch(vote(1)).expect("applies");
        assert_eq!(in_sled(&medium), None);
        // The second write first finishes the first one, so that a crash can tear only one record.
        medium.write_batch(vote(2)).expect("applies");
        assert_eq!(in_sled(&medium), vote(1)[KEY_VOTE]);
        block_on(medium.sync()).expect("syncs");
        medium.make_readable().expect("settles");
        assert_eq!(in_sled(&medium), vote(2)[KEY_VOTE]);
        // The committed hint is written without a sync, and finished with the `high` file's next
        // sync.
        medium.write_batch(vote(3)).expect("applies");
        block_on(medium.sync_high()).expect("syncs");
        assert_eq!(in_sled(&medium), vote(3)[KEY_VOTE]);
    }

    #[test]
    #[ignore = "long"]
    fn a_crash_between_any_two_steps_of_a_checkpoint_loses_nothing() {
        let folder = tempfile::tempdir().expect("a folder");
        let node = folder.path().join("node");
        let crashed = folder.path().join("crashed");
        let mut medium = made(&node);
        write(&mut medium, 1..=21);
        let read = |file: &str| fs::read(node.join(file)).expect("reads");
        let db_before = read("log/db");
        let journal_before = read(JOURNAL_FILE);
        medium.sync_sled_with_hint().expect("syncs");
        let db_after = read("log/db");
        assert_ne!(db_before, db_after, "sled wrote nothing before");
        medium.journal.begin_epoch().expect("begins");
        let journal_after = read(JOURNAL_FILE);
        write(&mut medium, 22..=22);
        let journal_later = read(JOURNAL_FILE);

        let stride = SLOT_STRIDE as usize;
        let first = medium.journal.slot();
        let slot = first * stride..first * stride + SLOT_BYTES;
        let mut one_slot = journal_before.clone();
        one_slot[slot.clone()].copy_from_slice(&journal_after[slot.clone()]);
        let mut torn_slot = journal_before.clone();
        let half = slot.start..slot.start + SLOT_BYTES / 2;
        torn_slot[half.clone()].copy_from_slice(&journal_after[half]);
        let first_used = db_after.len().min(db_before.len());
        let mut changed = (0..first_used)
            .filter(|&at| db_before[at] != db_after[at])
            .peekable();
        let mut last = 0;
        let begins = *changed.peek().expect("something changed");
        changed.for_each(|at| last = at);

        let crash_with = |db: &[u8], journal: &[u8]| {
            copied(&node, &crashed);
            fs::write(crashed.join("log/db"), db).expect("writes");
            fs::write(crashed.join(JOURNAL_FILE), journal).expect("writes");
        };
        let check_at = |db: &[u8], journal: &[u8], n: u64, when: &str| {
            crash_with(db, journal);
            check(&crashed, n, when);
        };
        check_at(&db_before, &journal_before, 21, "before the checkpoint");
        for cut in (begins..last).step_by((last - begins).div_ceil(24)) {
            let mut torn = db_before.clone();
            torn[..cut].copy_from_slice(&db_after[..cut]);
            let when = format!("sled's write torn at {cut}");
            check_at(&torn, &journal_before, 21, &when);
        }
        check_at(&db_after, &journal_before, 21, "sled is synced");
        check_at(&db_after, &torn_slot, 21, "the new epoch is torn");
        check_at(&db_after, &one_slot, 21, "one slot has the new epoch");
        check_at(&db_after, &journal_after, 21, "both slots have it");
        check_at(&db_after, &journal_later, 22, "it has a record");
        // The new epoch without the checkpoint's sync of sled must lose data, or this test could
        // not fail.
        crash_with(&db_before, &journal_after);
        assert_ne!(opened(&crashed).1.vote_sequence, 21, "the check can fail");
    }

    #[test]
    fn a_batch_larger_than_the_journal_is_durable_and_not_overwritten_by_a_replay() {
        let folder = tempfile::tempdir().expect("a folder");
        let node = folder.path().join("node");
        let crashed = folder.path().join("crashed");
        let mut medium = made(&node);
        write(&mut medium, 1..=5);
        let mut large = vote(7);
        let entry = crate::Entry {
            index: 1,
            bytes: Bytes::from(vec![1; 150_000]),
        };
        for (key, record) in codec::split(SEED, SEED.origin(), &entry).1 {
            large.insert(key, Some(record));
        }
        medium.write_batch(large).expect("applies");
        block_on(medium.sync()).expect("syncs");
        copied(&node, &crashed);
        check(&crashed, 7, "after the large one");
        let first_part = opened(&crashed).0.reader.get(&codec::log_key(1, 0));
        assert!(first_part.expect("reads").is_some(), "the entry came along");
        write(&mut medium, 8..=9);
        copied(&node, &crashed);
        check(&crashed, 9, "after smaller ones behind it");
    }

    #[test]
    fn closing_empties_the_journal() {
        let folder = tempfile::tempdir().expect("a folder");
        let mut medium = made(folder.path());
        write(&mut medium, 1..=5);
        medium.close().expect("closes");
        drop(medium);
        let (medium, batches) = open_medium(folder.path(), SEED).expect("opens");
        assert_eq!(batches, Vec::<RecordBatch>::new());
        drop(medium);
        check(folder.path(), 5, "after the close");
    }
}
