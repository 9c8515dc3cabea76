//! Derives the index from the rows, in bulk. The keys and sums of the newest rows gather in the open
//! segment, in memory. When that is full, one write *seals* it: its keys become one sorted run. So
//! the stored index always lags, which every release expects. See docs/internals/storage.md.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::{Bytes, BytesMut};
use redb::{ReadTransaction, ReadableTable, TableDefinition, WriteTransaction};

use super::health::ArchiveStage;
use super::names::{self, Destination, NAMES_BY_KEY};
use super::progress::{INDEXED, IndexProgress};
use super::segment::{ArchiveSum, OpenSegment, StoredIndex};
use super::{
    AUDIT, Archive, ArchivePosition, ArchiveRow, ArchiveTable, INVOICES, open, position_in,
};
use crate::StoreError;
use crate::codec::{self, KIND_ARCHIVED};

/// A segment is sealed once it is derived from values of this size, which about 29,000 charges
/// have. A start decodes that much again.
pub(super) const SEGMENT_BYTES: usize = 32 * 1024 * 1024;
/// One step of a lagging index reads a segment of older rows, and at least this much.
const STEP_BYTES_MIN: usize = 32 * 1024;
/// A step beside new rows reads no more, because callers may wait for those. The first segment after
/// a start is exempt, so that no search finds the index lagging only because of that start.
const BUSY_STEP_BYTES_MAX: usize = 1024 * 1024;
/// After a step, one write continues the merges for each part of this size.
const OLDER_BYTES_PER_MERGE: usize = 4 * 1024 * 1024;
/// The keys of a row have under half of its size.
const ROW_BYTES_PER_KEY_BYTE: usize = 2;

/// The [`ArchiveSum`] of each name in [`IndexFields::amounts`]. See `INDEXED_INVOICES` in `progress.rs`.
pub(super) const SUMS: TableDefinition<'static, &[u8], &[u8]> = TableDefinition::new("sums 3");

/// The fields that the index takes from one row.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct IndexFields {
    /// As in [`ArchiveRow`].
    pub name: Vec<u8>,
    pub tag: u8,
    /// The row is found by each of these. None contains a zero byte.
    pub keys: Vec<Vec<u8>>,
    /// Each amount is added to the sum with this name.
    pub amounts: Vec<(Vec<u8>, u64)>,
}

impl IndexFields {
    /// The entries of the row with this number in [`NAMES_BY_KEY`].
    pub(super) fn entries(
        &self,
        buffer: &mut BytesMut,
        number: u64,
    ) -> impl Iterator<Item = Bytes> {
        self.keys
            .iter()
            .map(move |key| names::entry(buffer, Some(key), &self.name, number, self.tag))
    }
}

/// The fields of a row in both indexes. They must equal the fields that each index derives from the
/// value, because a repair or a lagging index derives them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KnownFields {
    pub first: IndexFields,
    /// For [`Archive::start_second_index`].
    pub second: IndexFields,
}

/// Computes the index fields from the value of a row, or returns `None` if the value is unreadable.
/// Must give the same result every time.
pub type DeriveIndexFields = fn(ArchiveTable, &[u8]) -> Option<IndexFields>;

/// Like [`DeriveIndexFields`], for [`Archive::start_second_index`].
pub(super) type DeriveSecondFields = Box<dyn Fn(&[u8]) -> Option<IndexFields> + Send + Sync>;

/// All sums at one moment.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ArchiveSums {
    /// They include the invoices up to this number.
    pub last: u64,
    pub by_name: Vec<(Vec<u8>, ArchiveSum)>,
}

/// One extension of the open segment.
struct Step<'a> {
    archive: &'a Archive,
    transaction: &'a ReadTransaction,
    /// The rows that were just written, so their values need not be inflated or decoded.
    written: BTreeMap<(ArchiveTable, u64), &'a ArchiveRow>,
    /// The size of the values of the other rows that the step has read.
    older_bytes: usize,
    older_bytes_max: usize,
    segment: OpenSegment,
    entries: Vec<Bytes>,
    buffer: BytesMut,
}

impl Step<'_> {
    fn is_over(&self) -> bool {
        self.older_bytes >= self.older_bytes_max
    }

    /// Adds the rows of a table above the number `last`, and returns the last one that it has added.
    fn add_rows(
        &mut self,
        table: ArchiveTable,
        mut last: u64,
        known: fn(&KnownFields) -> &IndexFields,
        derive: impl Fn(&[u8]) -> Option<IndexFields>,
    ) -> Result<u64, redb::Error> {
        if let Some(stored) = open(self.transaction, table.rows())? {
            for row in stored.range(last + 1..)? {
                let (number, record) = row?;
                let number = number.value();
                let written = self.written.get(&(table, number)).copied();
                let value = match written {
                    Some(row) => Cow::Borrowed(row.value.as_slice()),
                    None if self.is_over() => return Ok(last),
                    None => self.archive.unseal(table, number, record.value())?,
                };
                let fields = match written.and_then(|row| row.known_fields.as_ref()) {
                    Some(fields) => Some(Cow::Borrowed(known(fields))),
                    None => derive(&value).map(Cow::Owned),
                };
                let Some(fields) = fields else {
                    if !self.archive.is_stuck.swap(true, Ordering::Relaxed) {
                        let what =
                            "the archive cannot be indexed: this release cannot read a record";
                        tracing::error!(?table, after = last, "{what}");
                    }
                    return Ok(last);
                };
                self.add_fields(number, &fields);
                self.segment.row_bytes += value.len();
                if written.is_none() {
                    self.older_bytes += value.len();
                }
                last = number;
            }
        }
        // A backup leaves out the invoices that were replaced, so the last numbers may have no row.
        if table == ArchiveTable::Invoices {
            last = last.max(position_in(self.transaction)?.invoices);
        }
        Ok(last)
    }

    fn add_fields(&mut self, number: u64, fields: &IndexFields) {
        self.entries
            .extend(fields.entries(&mut self.buffer, number));
        for (name, amount) in &fields.amounts {
            let amount = u128::from(*amount);
            let sum = self.segment.sums.entry(name.clone()).or_default();
            sum.add(ArchiveSum { count: 1, amount });
        }
    }
}

impl Archive {
    /// Also indexes all invoices under the keys that `derive` returns, from the first row on. These
    /// keys have their own progress, so the other keys and the sums stay usable meanwhile. Only the
    /// first call has an effect.
    pub fn start_second_index(
        &self,
        derive: impl Fn(&[u8]) -> Option<IndexFields> + Send + Sync + 'static,
    ) {
        self.derive_second.get_or_init(|| Box::new(derive));
    }

    /// Whether [`Archive::start_second_index`] was called.
    pub fn has_second_index(&self) -> bool {
        self.derive_second.get().is_some()
    }

    /// Returns the same archive, whose writes seal a segment after rows of this size. A test can
    /// then store an index without many rows.
    #[must_use]
    pub fn with_segment_bytes(self, segment_bytes: usize) -> Archive {
        Archive {
            segment_bytes,
            ..self
        }
    }

    /// Like [`Archive::read`], with the open segment that continues the transaction's index.
    pub(super) fn read_index<T>(
        &self,
        needed: ArchiveStage,
        read: impl FnOnce(&ReadTransaction, &OpenSegment) -> Result<T, redb::Error>,
    ) -> Result<T, StoreError> {
        // The segment comes first. If it is sealed meanwhile, the transaction has all of it.
        let segment = self.segment.lock().clone();
        self.read(needed, |transaction| {
            let stored = self.stored_index(IndexProgress::stored_in(transaction)?);
            if segment.after == stored {
                read(transaction, &segment)
            } else {
                read(transaction, &OpenSegment::empty(stored))
            }
        })
    }

    fn stored_index(&self, progress: IndexProgress) -> StoredIndex {
        let found = self.database.health.borrow().found;
        StoredIndex { found, progress }
    }

    /// Adds the rows that were just `written` and a step of older ones to the open segment, and seals
    /// that if it is full. Returns whether more rows can be added at once.
    pub(super) fn extend_index(
        &self,
        written: &[ArchiveRow],
        derive: DeriveIndexFields,
    ) -> Result<bool, StoreError> {
        let may_seal = self.has_space_to_index();
        let step_bytes = self.segment_bytes.max(STEP_BYTES_MIN);
        let older_bytes_max = if written.is_empty() {
            step_bytes
        } else {
            let exempt = step_bytes.saturating_sub(self.older_bytes_read.load(Ordering::Relaxed));
            exempt.max(BUSY_STEP_BYTES_MAX.min(step_bytes))
        };
        let extend = |transaction: &ReadTransaction, segment: &OpenSegment| {
            let is_blocked = segment.row_bytes >= self.segment_bytes && !may_seal;
            if is_blocked || self.stage() < ArchiveStage::Indexing {
                return Ok(None);
            }
            let mut step = Step {
                archive: self,
                transaction,
                written: written
                    .iter()
                    .map(|row| ((row.table, row.number), row))
                    .collect(),
                older_bytes: 0,
                older_bytes_max,
                segment: segment.clone(),
                entries: Vec::new(),
                buffer: BytesMut::new(),
            };
            let mut progress = segment.progress;
            for (table, last) in [
                (ArchiveTable::Invoices, &mut progress.invoices),
                (ArchiveTable::Audit, &mut progress.audit),
            ] {
                let derive = |value: &[u8]| derive(table, value);
                *last = step.add_rows(table, *last, |known| &known.first, derive)?;
            }
            if let Some(derive) = self.derive_second.get() {
                let table = ArchiveTable::Invoices;
                progress.second =
                    step.add_rows(table, progress.second, |known| &known.second, derive)?;
            }
            let lags = step.is_over();
            step.segment.progress = progress;
            step.segment.add(step.entries);
            Ok(Some((Arc::new(step.segment), step.older_bytes, lags)))
        };
        let Some((segment, older_bytes, lags)) =
            self.read_index(ArchiveStage::Salvaging, extend)?
        else {
            return Ok(false);
        };
        *self.segment.lock() = segment.clone();
        self.older_bytes_read
            .fetch_add(older_bytes, Ordering::Relaxed);
        if segment.row_bytes >= self.segment_bytes && may_seal {
            self.write(|transaction| self.seal_segment(transaction, &segment))?;
            *self.segment.lock() = Arc::default();
            for _ in 0..older_bytes / OLDER_BYTES_PER_MERGE {
                self.write(|transaction| self.continue_merges(transaction, OLDER_BYTES_PER_MERGE))?;
            }
        }
        Ok(lags)
    }

    /// Stores the segment's keys and sums with its progress, so a crash never makes a row count
    /// twice. Does nothing if a repair has replaced the index that it continues.
    fn seal_segment(
        &self,
        transaction: &WriteTransaction,
        segment: &OpenSegment,
    ) -> Result<(), redb::Error> {
        let mut indexed = transaction.open_table(INDEXED)?;
        if self.stored_index(IndexProgress::read(&indexed)?) != segment.after {
            return Ok(());
        }
        segment.progress.store(&mut indexed)?;
        NAMES_BY_KEY.insert(transaction, self.destination(), &segment.entries())?;
        let mut stored = transaction.open_table(SUMS)?;
        for (name, added) in &segment.sums {
            let mut sum = *added;
            if let Some(record) = stored.get(name.as_slice())? {
                sum.add(self.open_sum(name, record.value())?);
            }
            let body = [
                sum.count.to_be_bytes().as_slice(),
                &sum.amount.to_be_bytes(),
            ]
            .concat();
            let record = codec::seal_body(self.seed, name, KIND_ARCHIVED, &body);
            stored.insert(name.as_slice(), record.as_slice())?;
        }
        Ok(())
    }

    /// Merges sealed segments at the pace at which rows come, so that no write takes long.
    pub(super) fn continue_merges(
        &self,
        transaction: &WriteTransaction,
        row_bytes: usize,
    ) -> Result<(), redb::Error> {
        match self.destination() {
            Destination::Run => NAMES_BY_KEY.merge(transaction, row_bytes / ROW_BYTES_PER_KEY_BYTE),
            Destination::Tree => Ok(()),
        }
    }

    /// Returns how many sealed segments the index has, and how many of them are merged with others.
    /// Fails during a repair.
    #[cfg(feature = "sim")]
    pub fn sealed_and_merged_segments(&self) -> Result<(u64, u64), StoreError> {
        self.read(ArchiveStage::Whole, |transaction| {
            match open(transaction, NAMES_BY_KEY.runs)? {
                Some(table) => super::runs::writes_and_merged(&table),
                None => Ok((0, 0)),
            }
        })
    }

    fn open_sum(&self, name: &[u8], record: &[u8]) -> Result<ArchiveSum, redb::Error> {
        let read = || {
            let body = codec::open_record(self.seed, name, KIND_ARCHIVED, record, &self.location);
            let (count, amount) = body.ok()?.split_first_chunk()?;
            Some(ArchiveSum {
                count: u64::from_be_bytes(*count),
                amount: u128::from_be_bytes(amount.try_into().ok()?),
            })
        };
        read().ok_or_else(|| redb::Error::Corrupted("a sum is damaged".to_owned()))
    }

    /// Whether the first index lacks a row.
    pub(super) fn index_lags(&self) -> Result<bool, StoreError> {
        self.read_index(ArchiveStage::Salvaging, |transaction, segment| {
            let indexed = segment.progress;
            let mut lags = indexed.invoices < position_in(transaction)?.invoices;
            for (rows, last) in [(INVOICES, indexed.invoices), (AUDIT, indexed.audit)] {
                if let Some(stored) = open(transaction, rows)? {
                    lags |= stored.range(last + 1..)?.next().is_some();
                }
            }
            Ok(lags)
        })
    }

    /// Returns the numbers up to which the index has all rows. Fails during a repair.
    pub fn indexed(&self) -> Result<ArchivePosition, StoreError> {
        self.read_index(ArchiveStage::Whole, |_, segment| {
            Ok(ArchivePosition {
                invoices: segment.progress.invoices,
                audit: segment.progress.audit,
            })
        })
    }

    /// Returns the number up to which the second index has all invoices. Fails during a repair.
    pub fn indexed_second(&self) -> Result<u64, StoreError> {
        self.read_index(ArchiveStage::Whole, |_, segment| {
            Ok(segment.progress.second)
        })
    }

    /// Returns the count and the total for each name in [`IndexFields::amounts`], and the last
    /// invoice that they include. Fails during a repair.
    pub fn sums(&self) -> Result<ArchiveSums, StoreError> {
        self.read_index(ArchiveStage::Whole, |transaction, segment| {
            let mut sums = segment.sums.clone();
            if let Some(stored) = open(transaction, SUMS)? {
                for row in stored.iter()? {
                    let (name, record) = row?;
                    let sum = self.open_sum(name.value(), record.value())?;
                    sums.entry(name.value().to_vec()).or_default().add(sum);
                }
            }
            Ok(ArchiveSums {
                last: segment.progress.invoices,
                by_name: sums.into_iter().collect(),
            })
        })
    }
}
