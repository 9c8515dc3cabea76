//! Reads a log's records from any medium, and checks them. A *pack* is a record of consecutive log
//! entries.

use std::sync::Arc;

use bytes::Bytes;

use crate::codec::{self, DecodedPack, FolderSeed, KEY_LOG};
use crate::{Entry, StoreError};

/// Ordered records by key.
pub(crate) trait RecordReader: Send + Sync + 'static {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError>;

    /// Up to `limit` records with keys in `from..to`, in order.
    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        limit: usize,
    ) -> Result<Vec<(Vec<u8>, Bytes)>, StoreError>;

    /// The record with the largest key in `from..=to`.
    fn last_in(&self, from: &[u8], to: &[u8]) -> Result<Option<(Vec<u8>, Bytes)>, StoreError>;

    /// Whether a read may block its thread.
    fn blocks(&self) -> bool;
}

/// Records in memory, for the simulated disk and for tests.
#[cfg(any(test, fuzzing, feature = "sim"))]
pub(crate) type MemoryRecords = std::collections::BTreeMap<Vec<u8>, Bytes>;

#[cfg(any(test, fuzzing, feature = "sim"))]
impl RecordReader for MemoryRecords {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        Ok(self.get(key).cloned())
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        limit: usize,
    ) -> Result<Vec<(Vec<u8>, Bytes)>, StoreError> {
        Ok(self
            .range(from.to_vec()..to.to_vec())
            .take(limit)
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect())
    }

    fn last_in(&self, from: &[u8], to: &[u8]) -> Result<Option<(Vec<u8>, Bytes)>, StoreError> {
        let last = self.range(from.to_vec()..=to.to_vec()).next_back();
        Ok(last.map(|(key, value)| (key.clone(), value.clone())))
    }

    fn blocks(&self) -> bool {
        false
    }
}

/// Reads and checks the records of one log. The writer uses it, and so do callers that read old
/// entries.
#[derive(Clone)]
pub(crate) struct LogRecords {
    pub reader: Arc<dyn RecordReader>,
    pub seed: FolderSeed,
    /// The log's name in messages.
    pub name: Arc<str>,
}

impl LogRecords {
    /// Returns a [`StoreError::Damaged`] that names this log.
    pub(crate) fn damaged(&self, what: impl Into<String>) -> StoreError {
        StoreError::damaged(&*self.name, what)
    }

    /// The checked body of the record under `key`.
    pub(crate) fn body(&self, key: &[u8], kind: u8) -> Result<Option<Bytes>, StoreError> {
        let Some(record) = self.reader.get(key)? else {
            return Ok(None);
        };
        let body = codec::open_record(self.seed, key, kind, &record, &self.name)?;
        Ok(Some(record.slice_ref(body)))
    }

    /// Decodes the pack that begins with `record`.
    pub(crate) fn unpack(&self, key: &[u8], record: &Bytes) -> Result<DecodedPack, StoreError> {
        codec::unpack(self.seed, key, record, &self.name, &|key| {
            self.reader.get(key)
        })
    }

    /// Returns the last pack that begins at or before entry `index`. If the log lacks that entry,
    /// the pack may end before it.
    pub(crate) fn pack_with(&self, index: u64) -> Result<Option<DecodedPack>, StoreError> {
        let mut to = codec::log_key(index, 0);
        loop {
            let Some((key, record)) = self.reader.last_in(&[KEY_LOG], &to)? else {
                return Ok(None);
            };
            match codec::parse_log_key(&key) {
                Some((_, 0)) => return self.unpack(&key, &record).map(Some),
                Some((first, _)) => to = codec::log_key(first, 0),
                None => return Err(self.damaged("an unknown key")),
            }
        }
    }

    /// Reads the entries `from..to`, in order and without a gap. Stops after `bytes_max` bytes, but
    /// not before the first entry. Returns fewer entries if the log has fewer.
    pub(crate) fn read_entries(
        &self,
        from: u64,
        to: u64,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, StoreError> {
        let mut entries: Vec<Entry> = Vec::new();
        let mut bytes = 0;
        let mut next = from;
        while next < to {
            let Some(unpacked) = self.pack_with(next)? else {
                break;
            };
            let last = unpacked.pack.last;
            for entry in unpacked.entries {
                if entry.index < next || entry.index >= to {
                    continue;
                }
                bytes += entry.bytes.len();
                entries.push(entry);
                if bytes >= bytes_max {
                    return Ok(entries);
                }
            }
            if last < next {
                break;
            }
            next = last.saturating_add(1);
        }
        Ok(entries)
    }
}
