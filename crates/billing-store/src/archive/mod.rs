//! The archive: old invoices and audit records that have left the memory of the ledger. Each is
//! written once, never changed, and read seldom. redb stores them in one file, together with an
//! index that is derived from them.
//!
//! This file reads and writes rows. A *row* here is one archived record, and `records` has its
//! stored form. `index` derives the index, whose newest part is the `segment` in memory, and whose
//! rest `names` and `runs` store. `search` finds rows in it, with the help of `filters`. The other
//! files deal with damage: `blocks` and `check` find it, `database` replaces the damaged file, `salvage`
//! finds its intact rows, and `repair` fills the new one.
//!
//! Every call may block. A call that meets damage begins a repair (`archive/repair.rs`), and fails
//! with [`StoreError::ArchiveDamaged`] if it needs what the new file does not have yet.

mod blocks;
mod check;
mod database;
pub(crate) mod files;
mod filters;
pub(crate) mod health;
mod index;
mod names;
mod progress;
mod records;
mod repair;
mod runs;
mod salvage;
mod search;
mod segment;

use std::borrow::Cow;
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::BytesMut;
use parking_lot::Mutex;
use redb::{
    Database, ReadOnlyTable, ReadTransaction, ReadableDatabase, ReadableTable, TableDefinition,
    WriteTransaction,
};

use self::database::ArchiveDatabase;
use self::files::{ARCHIVE, ArchiveFolder};
use self::filters::KeyFilters;
use self::health::ArchiveStage;
use self::index::{DeriveSecondFields, SEGMENT_BYTES};
use self::names::{Destination, NAMES, NAMES_BY_KEY};
use self::segment::OpenSegment;
use crate::DiskSpace;
use crate::StoreError;
use crate::codec::{self, FolderSeed};
use crate::file_system::durable_files::FileLock;

pub use check::ArchiveCheckCursor;
pub use index::{ArchiveSums, DeriveIndexFields, IndexFields, KnownFields};
pub use search::{ArchivedNames, IndexEntry};
pub use segment::ArchiveSum;

/// Audit records that are kept. Older ones are removed, 1,024 at a time.
pub const AUDIT_KEPT_MAX: u64 = 100_000_000;
/// The free space that a write needs: redb writes new pages for all that it changes.
const FREE_BYTES_MIN: u64 = 6 * 1024 * 1024;
/// The most free space that indexing needs in addition. Each key may change another page of the
/// index.
const INDEX_FREE_BYTES_MAX: u64 = 256 * 1024 * 1024;
/// The most audit rows that one write removes. That is more than one write usually adds.
const AUDIT_REMOVED_PER_WRITE: usize = 32;
const FREE_SPACE_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Rows that one call of [`Archive::search_back`] reads.
const ROWS_SEARCHED_MAX: usize = 10_000;
/// The pages that redb keeps in memory.
const CACHE_BYTES: usize = 16 * 1024 * 1024;

type RowTable = TableDefinition<'static, u64, &'static [u8]>;
type PositionTable = TableDefinition<'static, u8, u64>;
const INVOICES: RowTable = TableDefinition::new("invoices");
const AUDIT: RowTable = TableDefinition::new("audit");
const AUDIT_FILTERS: RowTable = TableDefinition::new("audit filters");
/// The number up to which each table is complete.
const POSITION: PositionTable = TableDefinition::new("position");

/// The three kinds of rows in the archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ArchiveTable {
    Invoices,
    Audit,
    /// For each audit row, a Bloom filter of the invoices that it names.
    AuditFilters,
}

impl ArchiveTable {
    pub const ALL: [Self; 3] = [Self::Invoices, Self::Audit, Self::AuditFilters];

    fn rows(self) -> RowTable {
        match self {
            Self::Invoices => INVOICES,
            Self::Audit => AUDIT,
            Self::AuditFilters => AUDIT_FILTERS,
        }
    }

    /// The key for a record's checksum.
    fn key(self, number: u64) -> [u8; 9] {
        let mut key = [self as u8; 9];
        key[1..].copy_from_slice(&number.to_be_bytes());
        key
    }
}

/// One stored record. Its table and its number identify it on every node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ArchiveRow {
    pub table: ArchiveTable,
    pub number: u64,
    /// Only for invoices: the name by which they are sorted. Contains no zero byte.
    pub name: Vec<u8>,
    /// Only for invoices: a byte of the caller's choice, by which [`Archive::names`] can filter.
    pub tag: u8,
    pub value: Vec<u8>,
    /// Only for invoices, and never stored: with these, the index does not decode the value.
    pub known_fields: Option<KnownFields>,
}

impl ArchiveRow {
    /// Returns the size of the name and the value together.
    pub fn bytes(&self) -> usize {
        self.name.len() + self.value.len()
    }
}

/// An [`ArchiveRow`] whose value is in its stored form.
struct SealedRow {
    table: ArchiveTable,
    number: u64,
    name: Vec<u8>,
    tag: u8,
    record: Vec<u8>,
}

/// The numbers up to which the archive is complete.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ArchivePosition {
    pub invoices: u64,
    pub audit: u64,
}

impl ArchivePosition {
    /// The higher of each number.
    fn max(self, other: Self) -> Self {
        Self {
            invoices: self.invoices.max(other.invoices),
            audit: self.audit.max(other.audit),
        }
    }

    /// Whether both numbers are at least those of `other`.
    fn reaches(self, other: Self) -> bool {
        self.max(other) == self
    }
}

/// One node's archive. Clones share it.
#[derive(Clone)]
pub struct Archive {
    database: Arc<ArchiveDatabase>,
    repair: Arc<Mutex<repair::RepairProgress>>,
    seed: FolderSeed,
    location: Arc<str>,
    /// An unreadable row has stopped the index, and that was logged.
    is_stuck: Arc<AtomicBool>,
    /// See [`Archive::start_compressing`].
    compresses: Arc<AtomicBool>,
    /// See [`Archive::start_writing_runs`].
    writes_runs: Arc<AtomicBool>,
    /// See [`Archive::start_second_index`].
    derive_second: Arc<OnceLock<DeriveSecondFields>>,
    /// May be outdated: see [`Archive::read_index`].
    segment: Arc<Mutex<Arc<OpenSegment>>>,
    /// See [`SEGMENT_BYTES`].
    segment_bytes: usize,
    /// The size of the rows that this process has read back to index them.
    older_bytes_read: Arc<AtomicUsize>,
    filters: Arc<KeyFilters>,
    #[cfg(feature = "sim")]
    write_delay: Option<WriteDelay>,
}

/// The wait of a simulated disk before a write. Its length may change between two writes.
#[cfg(feature = "sim")]
pub(crate) type WriteDelay = Arc<dyn Fn() -> billing_env::BoxFuture<'static, ()> + Send + Sync>;

impl Archive {
    /// Opens the archive in a node's folder, and creates it if the folder has none.
    pub(crate) fn open_in(
        folder: &Path,
        seed: FolderSeed,
        lock: Arc<FileLock>,
    ) -> Result<Self, StoreError> {
        let location = folder.join(ARCHIVE).display().to_string();
        let files = Box::new(ArchiveFolder {
            path: folder.to_owned(),
            _lock: lock,
        });
        let database = ArchiveDatabase::open(files, location.into(), seed, CACHE_BYTES)?;
        Ok(Self::new(database, seed))
    }

    /// Opens the archive of a simulated disk, which delays each write.
    #[cfg(feature = "sim")]
    pub(crate) fn open_simulated(
        files: Box<dyn files::ArchiveFiles>,
        seed: FolderSeed,
        write_delay: WriteDelay,
    ) -> Result<Self, StoreError> {
        let database = ArchiveDatabase::open(files, "the simulated archive".into(), seed, 0)?;
        Ok(Self {
            write_delay: Some(write_delay),
            // So that a short run seals and merges segments.
            segment_bytes: 2 * 1024,
            ..Self::new(database, seed)
        })
    }

    fn new(database: ArchiveDatabase, seed: FolderSeed) -> Self {
        Self {
            location: database.location.clone(),
            database: Arc::new(database),
            repair: Arc::default(),
            seed,
            is_stuck: Arc::default(),
            compresses: Arc::default(),
            writes_runs: Arc::default(),
            derive_second: Arc::default(),
            segment: Arc::default(),
            segment_bytes: SEGMENT_BYTES,
            older_bytes_read: Arc::default(),
            filters: Arc::default(),
            #[cfg(feature = "sim")]
            write_delay: None,
        }
    }

    /// Compresses the audit rows that are written from now on, until the archive is dropped.
    /// Versions before 0.5 cannot read them, so call this only once the upgrade is finished.
    pub fn start_compressing(&self) {
        self.compresses.store(true, Ordering::Relaxed);
    }

    /// Whether [`Archive::start_compressing`] was called.
    pub fn compresses(&self) -> bool {
        self.compresses.load(Ordering::Relaxed)
    }

    /// Writes the index in sorted runs from now on, until the archive is dropped. Versions before
    /// 0.7 would miss those entries, so call this only once the upgrade is finished.
    pub fn start_writing_runs(&self) {
        self.writes_runs.store(true, Ordering::Relaxed);
    }

    /// Whether [`Archive::start_writing_runs`] was called.
    pub fn writes_runs(&self) -> bool {
        self.writes_runs.load(Ordering::Relaxed)
    }

    /// A nearly full disk has no space for merges, without which the runs would pile up.
    fn destination(&self) -> Destination {
        if self.writes_runs() && self.has_space_to_index() {
            Destination::Run
        } else {
            Destination::Tree
        }
    }

    /// Waits until the disk has space for a megabyte of records. Await this before
    /// [`Archive::append`], because the node exits after a failed write.
    pub async fn until_writable(&self) {
        let mut has_warned = false;
        while DiskSpace::of(Path::new(&*self.location))
            .is_some_and(|space| space.free < FREE_BYTES_MIN)
        {
            if !has_warned {
                tracing::warn!("the disk is full: old invoices stay in memory until it has room");
                has_warned = true;
            }
            tokio::time::sleep(FREE_SPACE_POLL_INTERVAL).await;
        }
        #[cfg(feature = "sim")]
        if let Some(delay) = &self.write_delay {
            delay().await;
        }
    }

    /// Stores the rows durably, and raises the archive's position to `position`. Does not extend
    /// the index. If it meets damage, it begins a repair and writes to the new file.
    ///
    /// A row that exists already is replaced by the same one: after a restart, a node archives
    /// again what its newest snapshot does not cover.
    pub fn append(&self, rows: &[ArchiveRow], position: ArchivePosition) -> Result<(), StoreError> {
        self.append_after(ArchivePosition::default(), rows, position)
    }

    /// Like [`Archive::append`], for rows that follow `after`. Always stores the rows, but raises
    /// the position only if the archive is complete up to `after`. Once a repair has begun, the
    /// archive may end before `after`.
    pub fn append_after(
        &self,
        after: ArchivePosition,
        rows: &[ArchiveRow],
        position: ArchivePosition,
    ) -> Result<(), StoreError> {
        retry_after_damage(|| {
            self.write(|transaction| {
                self.insert(transaction, rows)?;
                if advance(transaction, ArchivePosition::default())?.reaches(after) {
                    advance(transaction, position).map(drop)
                } else {
                    Ok(())
                }
            })
        })
    }

    /// Stores the rows like [`Archive::append`], and then extends the index: by these rows, and by
    /// a segment of older ones if it lags. Also removes some audit rows beyond the newest
    /// [`AUDIT_KEPT_MAX`] records. Returns true if the index still lags; the caller should then
    /// call again, with or without rows.
    ///
    /// The index stays behind while the disk is nearly full, and stops before an unreadable row.
    /// While a repair has not restored all rows, this only stores `rows`, and remembers `position`
    /// for [`Archive::finish_fetching`].
    pub fn append_and_index(
        &self,
        rows: &[ArchiveRow],
        position: ArchivePosition,
        derive: DeriveIndexFields,
    ) -> Result<bool, StoreError> {
        let store = |transaction: &WriteTransaction| {
            self.insert(transaction, rows)?;
            if self.stage() < ArchiveStage::Indexing {
                // Position and index must not pass the rows that the repair has yet to store.
                self.repair.lock().note_appended(position);
                return Ok(());
            }
            advance(transaction, position)?;
            self.remove_old_audit(transaction, position.audit, derive)?;
            self.continue_merges(transaction, rows.iter().map(ArchiveRow::bytes).sum())
        };
        retry_after_damage(|| {
            if !rows.is_empty() {
                self.write(store)?;
            }
            self.extend_index(rows, derive)
        })
    }

    fn stage(&self) -> ArchiveStage {
        self.database.health.borrow().stage
    }

    fn write<T>(
        &self,
        change: impl FnOnce(&WriteTransaction) -> Result<T, redb::Error>,
    ) -> Result<T, StoreError> {
        self.database
            .shared("writing", |database| commit(database, change))
    }

    /// Runs `read` in a read transaction. Fails while a repair has not reached the stage `needed`.
    fn read<T>(
        &self,
        needed: ArchiveStage,
        read: impl FnOnce(&ReadTransaction) -> Result<T, redb::Error>,
    ) -> Result<T, StoreError> {
        self.database.shared("reading", |database| {
            if self.stage() < needed {
                return Err(redb::Error::Io(self.database.incomplete().into()));
            }
            read(&database.begin_read()?)
        })
    }

    /// Returns the stored form of a row. An invoice is never compressed: its few hundred bytes are
    /// mostly ids and hashes.
    fn seal(&self, row: &ArchiveRow) -> SealedRow {
        let key = row.table.key(row.number);
        let record = if self.compresses() && row.table != ArchiveTable::Invoices {
            records::seal_compressed(self.seed, &key, &row.value)
        } else {
            records::seal(self.seed, &key, &row.value)
        };
        SealedRow {
            table: row.table,
            number: row.number,
            name: row.name.clone(),
            tag: row.tag,
            record,
        }
    }

    /// Verifies the checksum of a stored row, and returns its value.
    fn unseal<'a>(
        &self,
        table: ArchiveTable,
        number: u64,
        record: &'a [u8],
    ) -> Result<Cow<'a, [u8]>, redb::Error> {
        let value = records::open(self.seed, &table.key(number), record, &self.location);
        value.map_err(|error| redb::Error::Io(error.into()))
    }

    fn insert(
        &self,
        transaction: &WriteTransaction,
        rows: &[ArchiveRow],
    ) -> Result<(), redb::Error> {
        let sealed: Vec<_> = rows.iter().map(|row| self.seal(row)).collect();
        self.insert_sealed(transaction, &sealed)
    }

    fn insert_sealed(
        &self,
        transaction: &WriteTransaction,
        rows: &[SealedRow],
    ) -> Result<(), redb::Error> {
        for table in ArchiveTable::ALL {
            let mut stored = transaction.open_table(table.rows())?;
            for row in rows.iter().filter(|row| row.table == table) {
                stored.insert(row.number, row.record.as_slice())?;
            }
        }
        let mut buffer = BytesMut::new();
        let mut entries: Vec<_> = rows
            .iter()
            .filter(|row| row.table == ArchiveTable::Invoices)
            .map(|row| names::entry(&mut buffer, None, &row.name, row.number, row.tag))
            .collect();
        entries.sort_unstable();
        entries.dedup();
        NAMES.insert(transaction, self.destination(), &entries)?;
        if self.destination() == Destination::Run {
            NAMES.merge(transaction, entries.iter().map(|entry| entry.len()).sum())?;
        }
        Ok(())
    }

    /// Removes the audit rows that are too far below `newest`, with their keys. A node that has
    /// fetched many of them removes them over several writes.
    fn remove_old_audit(
        &self,
        transaction: &WriteTransaction,
        newest: u64,
        derive: DeriveIndexFields,
    ) -> Result<(), redb::Error> {
        let oldest = newest.saturating_sub(AUDIT_KEPT_MAX);
        let mut stored = transaction.open_table(AUDIT)?;
        let mut filters = transaction.open_table(AUDIT_FILTERS)?;
        let mut entries = Vec::new();
        for _ in 0..AUDIT_REMOVED_PER_WRITE {
            let first = stored.first()?.map(|(number, _)| number.value());
            let Some(number) = first.filter(|first| *first < oldest) else {
                break;
            };
            filters.remove(number)?;
            let table = ArchiveTable::Audit;
            let derived = match stored.remove(number)? {
                Some(record) => derive(table, &self.unseal(table, number, record.value())?),
                None => None,
            };
            entries.extend(
                derived
                    .unwrap_or_default()
                    .entries(&mut BytesMut::new(), number),
            );
        }
        NAMES_BY_KEY.remove(transaction, entries)
    }

    /// Whether the disk has space for a write to the index. A write cannot change more pages than
    /// the file has.
    fn has_space_to_index(&self) -> bool {
        let path = Path::new(&*self.location);
        DiskSpace::of(path).is_none_or(|space| {
            let size = path.metadata().map_or(0, |file| file.len());
            space.free >= FREE_BYTES_MIN + size.min(INDEX_FREE_BYTES_MAX)
        })
    }

    /// Returns the numbers up to which the archive has all rows. Also works during a repair.
    pub fn position(&self) -> Result<ArchivePosition, StoreError> {
        retry_after_damage(|| self.read(ArchiveStage::Salvaging, position_in))
    }

    /// Returns the value of one row, or `None` if there is no such row. Fails until a repair has
    /// restored all rows.
    pub fn get(&self, table: ArchiveTable, number: u64) -> Result<Option<Vec<u8>>, StoreError> {
        let found = self.scan(table, number, number, 0)?;
        Ok(found.into_iter().next().map(|(_, value)| value))
    }

    /// Returns the numbers and values of the rows `first..=last`. Stops after the row with which
    /// the values exceed `bytes_max`. Fails until a repair has restored all rows.
    pub fn scan(
        &self,
        table: ArchiveTable,
        first: u64,
        last: u64,
        bytes_max: usize,
    ) -> Result<Vec<(u64, Vec<u8>)>, StoreError> {
        self.read(ArchiveStage::Indexing, |transaction| {
            let Some(stored) = open(transaction, table.rows())? else {
                return Ok(Vec::new());
            };
            let mut records = Vec::new();
            let mut bytes = 0;
            for found in stored.range(first..=last)? {
                let (number, record) = found?;
                let value = self.unseal(table, number.value(), record.value())?;
                bytes += codec::ENVELOPE_BYTES + value.len();
                records.push((number.value(), value.into_owned()));
                if bytes > bytes_max {
                    break;
                }
            }
            Ok(records)
        })
    }

    /// Searches `range` from the highest number down, and returns the numbers of up to `max` rows
    /// whose value `matches`. Also returns the number below which to continue, or `None` if there
    /// are no further rows. One call reads at most 10,000 rows.
    pub fn search_back(
        &self,
        table: ArchiveTable,
        range: Range<u64>,
        max: usize,
        matches: impl Fn(&[u8]) -> bool,
    ) -> Result<(Vec<u64>, Option<u64>), StoreError> {
        self.read(ArchiveStage::Indexing, |transaction| {
            let Some(stored) = open(transaction, table.rows())?.filter(|_| !range.is_empty())
            else {
                return Ok((Vec::new(), None));
            };
            let mut found = Vec::new();
            let mut examined = range.end;
            for (nth, row) in stored.range(range)?.rev().enumerate() {
                let (number, record) = row?;
                if nth == ROWS_SEARCHED_MAX || found.len() == max {
                    return Ok((found, Some(examined)));
                }
                examined = number.value();
                if matches(&self.unseal(table, examined, record.value())?) {
                    found.push(number.value());
                }
            }
            Ok((found, None))
        })
    }

    /// Returns a [`StoreError::Damaged`] that says that record `number` is missing. Checks nothing,
    /// and begins no repair.
    pub fn lacks(&self, number: u64) -> StoreError {
        self.damaged(&format!("record {number} is missing"))
    }

    /// Returns a [`StoreError::Damaged`] that names this archive. Begins no repair.
    pub fn damaged(&self, what: &str) -> StoreError {
        StoreError::damaged(&*self.location, what.to_owned())
    }
}

/// Opens a table for reading. Returns `None` if nothing was written to it yet.
fn open<K: redb::Key, V: redb::Value>(
    transaction: &ReadTransaction,
    table: TableDefinition<'static, K, V>,
) -> Result<Option<ReadOnlyTable<K, V>>, redb::Error> {
    match transaction.open_table(table) {
        Err(redb::TableError::TableDoesNotExist(_)) => Ok(None),
        stored => Ok(Some(stored?)),
    }
}

/// Returns the numbers up to which the archive has all rows.
fn position_in(transaction: &ReadTransaction) -> Result<ArchivePosition, redb::Error> {
    let Some(stored) = open(transaction, POSITION)? else {
        return Ok(ArchivePosition::default());
    };
    Ok(ArchivePosition {
        invoices: stored.get(0)?.map_or(0, |number| number.value()),
        audit: stored.get(1)?.map_or(0, |number| number.value()),
    })
}

/// Raises the position up to which the archive is complete, and returns it.
fn advance(
    transaction: &WriteTransaction,
    position: ArchivePosition,
) -> Result<ArchivePosition, redb::Error> {
    let mut stored = transaction.open_table(POSITION)?;
    let mut raise = |place: u8, number: u64| -> Result<u64, redb::Error> {
        let number = number.max(stored.get(place)?.map_or(0, |before| before.value()));
        stored.insert(place, number)?;
        Ok(number)
    };
    Ok(ArchivePosition {
        invoices: raise(0, position.invoices)?,
        audit: raise(1, position.audit)?,
    })
}

fn commit<T>(
    database: &Database,
    change: impl FnOnce(&WriteTransaction) -> Result<T, redb::Error>,
) -> Result<T, redb::Error> {
    let mut transaction = database.begin_write()?;
    // Otherwise the first start after a crash would read the whole file.
    transaction.set_quick_repair(true);
    let result = change(&transaction)?;
    transaction.commit()?;
    Ok(result)
}

/// Repeats `call` if it meets damage, so that it runs on the new file. The loop ends, because only
/// a few damaged files are replaced.
fn retry_after_damage<T>(call: impl Fn() -> Result<T, StoreError>) -> Result<T, StoreError> {
    loop {
        match call() {
            Err(StoreError::ArchiveDamaged { .. }) => {}
            outcome => return outcome,
        }
    }
}

#[cfg(test)]
mod tests;
