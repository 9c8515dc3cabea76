//! The open segment: the part of the index that is only in memory. It has the newest rows, until
//! there are enough of them to be worth one sorted run. A start derives it from those rows again.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use itertools::Itertools;

use super::progress::IndexProgress;

/// The entries of smaller writes are sorted together, so that a search has few batches to read.
const BATCH_ENTRIES_MIN: usize = 4_096;

/// The sorted entries of one or several writes.
pub(super) type Batch = Arc<[Bytes]>;

/// The number and the total of the amounts with one name, over all indexed rows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ArchiveSum {
    pub count: u64,
    pub amount: u128,
}

impl ArchiveSum {
    pub(super) fn add(&mut self, other: ArchiveSum) {
        self.count += other.count;
        self.amount += other.amount;
    }
}

/// The stored index that a segment continues.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct StoredIndex {
    /// See [`crate::ArchiveHealth::found`]. Each repair begins another file.
    pub found: u64,
    pub progress: IndexProgress,
}

/// A clone shares the entries.
#[derive(Clone, Default)]
pub(super) struct OpenSegment {
    pub after: StoredIndex,
    /// How far the stored index and this segment reach together.
    pub progress: IndexProgress,
    /// The size of the values from which a start would derive it.
    pub row_bytes: usize,
    pub batches: Vec<Batch>,
    pub sums: BTreeMap<Vec<u8>, ArchiveSum>,
}

impl OpenSegment {
    pub fn empty(after: StoredIndex) -> OpenSegment {
        OpenSegment {
            after,
            progress: after.progress,
            ..OpenSegment::default()
        }
    }

    /// Adds entries in any order.
    pub fn add(&mut self, mut entries: Vec<Bytes>) {
        if entries.is_empty() {
            return;
        }
        entries.sort_unstable();
        let small = self.batches.pop_if(|last| last.len() < BATCH_ENTRIES_MIN);
        let earlier = small.iter().flat_map(|batch| batch.iter().cloned());
        self.batches.push(earlier.merge(entries).collect());
    }

    /// Returns all entries in order.
    pub fn entries(&self) -> Vec<Bytes> {
        let batches = self.batches.iter().map(|batch| batch.iter());
        batches.kmerge().dedup().cloned().collect()
    }
}

/// Returns the batch's entries from `from` on. `to` is the first one to leave out.
pub(super) fn between<'a>(batch: &'a [Bytes], from: &[u8], to: Option<&[u8]>) -> &'a [Bytes] {
    let rest = &batch[batch.partition_point(|entry| entry[..] < *from)..];
    let is_within = |entry: &Bytes| to.is_none_or(|to| entry[..] < *to);
    // Most searches find nothing in a batch.
    if rest.first().is_some_and(is_within) {
        &rest[..rest.partition_point(is_within)]
    } else {
        &[]
    }
}
