//! Fuzz targets for everything that this crate reads from the disk. Each is a plain function of
//! bytes that panics if a promise is broken.
//!
//! A checksum rejects nearly every changed input. So most targets exist twice: with checksums as
//! given, and with all of them corrected ([`Checksums::Corrected`]).

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

use crate::codec::{self, FieldReader, FolderSeed, KEY_VOTE, KIND_IDENTITY, seal, seal_body};
use crate::folder::identity;
use crate::log::high_water_mark::{self, SLOT_BYTES, SLOTS};
use crate::log::medium::RecordBatch;
use crate::log::records::{LogRecords, MemoryRecords};
use crate::log::view::SharedLog;
use crate::log::{journal, load};
use crate::snapshot::files::SnapshotFiles;
use crate::snapshot::store::{self, FileSnapshotStore};
use crate::{Identity, SnapshotId, StoreError};

#[cfg(test)]
mod tests;

const SEED: FolderSeed = FolderSeed(0x5eed);
const PLACE: &str = "fuzzed";

/// Whether a target corrects the input's checksums first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Checksums {
    AsGiven,
    Corrected,
}

impl Checksums {
    /// The record with its checksum. A record without a body has none to correct.
    fn on(self, key: &[u8], record: &[u8]) -> Vec<u8> {
        match self {
            Checksums::Corrected if record.len() > 6 => seal(SEED, key, record.to_vec()),
            Checksums::AsGiven | Checksums::Corrected => record.to_vec(),
        }
    }
}

const HIGH: [&[u8]; SLOTS] = [b"high 0", b"high 1"];

/// Reads a log from input bytes: `key length (1) | value length (2) | key | value`, repeated. The
/// keys [`HIGH`] are the slots of the `high` file.
fn log_from(bytes: &[u8], sealed: Checksums) -> (MemoryRecords, [Vec<u8>; SLOTS]) {
    let mut records = MemoryRecords::new();
    let mut high = [vec![0; SLOT_BYTES], vec![0; SLOT_BYTES]];
    let mut fields = FieldReader(bytes);
    while let Some((key, value)) = (|| {
        let key = fields.u8()?;
        let value = [fields.u8()?, fields.u8()?];
        let key = fields.bytes(usize::from(key))?;
        Some((key, fields.bytes(u16::from_le_bytes(value).into())?))
    })() {
        match HIGH.iter().position(|slot| *slot == key) {
            Some(slot) => {
                let mut record = value.to_vec();
                record.resize(SLOT_BYTES, 0);
                high[slot] = sealed.on(&high_water_mark::key(slot), &record);
            }
            None => {
                let record = sealed.on(key, value);
                records.insert(key.to_vec(), record.into());
            }
        }
    }
    (records, high)
}

/// The contents of a valid log.
#[derive(Debug, PartialEq)]
pub struct Log {
    pub purged: Option<(u64, Bytes)>,
    pub entries: Vec<(u64, Bytes)>,
    pub vote: Option<Bytes>,
    pub committed: Option<Bytes>,
}

/// Loads a log, and asserts that it is either refused or read completely and without a gap. `bytes`
/// as in [`log_from`]. Returns its contents, or `None` if it is refused.
pub fn log(bytes: &[u8], sealed: Checksums) -> Option<Log> {
    let (records, high) = log_from(bytes, sealed);
    let records = LogRecords {
        reader: Arc::new(records),
        seed: SEED,
        name: PLACE.into(),
    };
    let mut loaded = load::load(&records, &high).ok()?;
    let purged = loaded.purged.as_ref().map(|(purged, _)| purged.clone());
    let begins = match (&purged, loaded.packs.front()) {
        (Some(purged), _) => purged.index + 1,
        (None, Some(pack)) => pack.first,
        (None, None) => 0,
    };
    let behind = loaded.end.map_or(begins, |(last, _)| last + 1);
    let entries = records
        .read_entries(begins, behind, usize::MAX)
        .expect("what was found whole is read again");
    let found: Vec<u64> = entries.iter().map(|entry| entry.index).collect();
    assert!(
        found.iter().copied().eq(begins..behind),
        "{begins}..{behind}, but {found:?}"
    );
    assert!(
        entries.ends_with(loaded.tail.make_contiguous()),
        "the tail is the log's"
    );
    let log = Log {
        purged: purged.map(|purged| (purged.index, purged.marker)),
        entries: entries
            .into_iter()
            .map(|entry| (entry.index, entry.bytes))
            .collect(),
        vote: loaded.vote.clone(),
        committed: loaded.committed.clone(),
    };
    // The writer increases both numbers.
    assert!(loaded.vote_sequence < u64::MAX && loaded.high.sequence < u64::MAX);
    drop(SharedLog::new(&mut loaded));
    Some(log)
}

/// Builds a file from sections: `offset in units of 64 bytes (2) | length (2) | bytes`, repeated.
/// The rest of the file is zero.
fn sections_in_file(bytes: &[u8], file_bytes: usize) -> (Vec<u8>, Vec<usize>) {
    const UNIT_BYTES: usize = 64;
    let mut file = vec![0; file_bytes];
    let mut places = Vec::new();
    let mut fields = FieldReader(bytes);
    while let Some((at, section)) = (|| {
        let head = fields.u32()?;
        let at = (head & 0xffff) as usize * UNIT_BYTES;
        Some((at, fields.bytes((head >> 16) as usize)?))
    })() {
        let end = (at + section.len()).min(file.len());
        if let Some(there) = file.get_mut(at..end) {
            there.copy_from_slice(&section[..there.len()]);
            places.push(at);
        }
    }
    (file, places)
}

const JOURNAL_BYTES: usize = 16 * 1024;

/// Reads a journal, and returns its epoch and its batches. `bytes` as in [`sections_in_file`].
pub(crate) fn journal(bytes: &[u8], sealed: Checksums) -> Option<(u64, Vec<RecordBatch>)> {
    let (mut file, places) = sections_in_file(bytes, JOURNAL_BYTES);
    if sealed == Checksums::Corrected {
        places
            .into_iter()
            .for_each(|at| journal::correct_checksums(SEED, &mut file, at));
    }
    journal::read(SEED, &file, PLACE).ok()
}

/// Asserts that a batch which can be decoded survives another round trip.
pub fn journal_batch(bytes: &[u8]) {
    let Some(batch) = journal::decode_batch(bytes) else {
        return;
    };
    let record = journal::encode_record(SEED, 3, 7, &batch);
    let again = journal::decode_batch(&record[journal::RECORD_HEAD_BYTES..]);
    assert_eq!(again, Some(batch));
}

/// Reads the newer slot of the `high` file, which holds the log's high-water mark, and asserts that
/// it survives a round trip. `bytes` are both slots, one after the other.
pub(crate) fn high(
    bytes: &[u8],
    sealed: Checksums,
) -> Option<(high_water_mark::HighWaterMark, usize)> {
    let (first, second) = bytes.split_at(bytes.len().min(SLOT_BYTES));
    let slots = [(0, first), (1, second)].map(|(slot, record)| {
        let mut record = record.to_vec();
        record.resize(SLOT_BYTES, 0);
        sealed.on(&high_water_mark::key(slot), &record)
    });
    let (found, slot) = high_water_mark::newest_slot(SEED, &slots, PLACE).ok()?;
    let mut again = slots;
    again[slot] = found.encode(SEED, slot);
    let chosen =
        high_water_mark::newest_slot(SEED, &again, PLACE).expect("what was written is read");
    assert_eq!(chosen, (found.clone(), slot));
    Some((found, slot))
}

/// Reads an identity file, and asserts that it survives a round trip.
pub fn identity(bytes: &[u8], sealed: Checksums) -> Option<(Identity, u32)> {
    let mut file = bytes.to_vec();
    if sealed == Checksums::Corrected && file.len() > identity::PREFIX_BYTES {
        let crc = crc32c::crc32c(&file[..identity::PREFIX_BYTES - 4]).to_le_bytes();
        file[identity::PREFIX_BYTES - 4..identity::PREFIX_BYTES].copy_from_slice(&crc);
        let body = file.split_off(identity::PREFIX_BYTES);
        file.extend(seal_body(FolderSeed(0), b"identity", KIND_IDENTITY, &body));
    }
    let (found, format) = identity::decode(Path::new(PLACE), &file).ok()?;
    let again = identity::decode(Path::new(PLACE), &identity::encode(&found))
        .expect("what was written is read");
    assert_eq!(again.0, found);
    Some((found, format))
}

/// The error of every write.
fn read_only() -> StoreError {
    StoreError::misuse("this one is only read")
}

/// A folder with one file.
struct OneFile {
    name: String,
    bytes: Arc<[u8]>,
}

impl SnapshotFiles for OneFile {
    type Handle = Arc<[u8]>;

    fn names(&self) -> Result<Vec<String>, StoreError> {
        Ok(vec![self.name.clone()])
    }

    fn create(&self, _name: &str) -> Result<Self::Handle, StoreError> {
        Err(read_only())
    }

    fn open(&self, name: &str) -> Result<Option<Self::Handle>, StoreError> {
        Ok((name == self.name).then(|| self.bytes.clone()))
    }

    fn append(&self, _handle: &mut Self::Handle, _bytes: &[u8]) -> Result<(), StoreError> {
        Err(read_only())
    }

    fn sync(&self, _handle: &Self::Handle) -> Result<(), StoreError> {
        Err(read_only())
    }

    fn length(&self, handle: &Self::Handle) -> Result<u64, StoreError> {
        Ok(handle.len() as u64)
    }

    fn read_at(
        &self,
        handle: &Self::Handle,
        offset: u64,
        length: usize,
    ) -> Result<Option<Vec<u8>>, StoreError> {
        // Allocates first, like a real file, so that the test's memory bound covers it.
        let mut bytes = vec![0; length];
        let from = usize::try_from(offset).unwrap_or(usize::MAX);
        let there = handle.get(from..from.saturating_add(length));
        Ok(there.map(|there| {
            bytes.copy_from_slice(there);
            bytes
        }))
    }

    fn rename(&self, _from: &str, _to: &str) -> Result<(), StoreError> {
        Ok(())
    }

    fn remove(&self, _name: &str) -> Result<(), StoreError> {
        Ok(())
    }

    fn sync_folder(&self) -> Result<(), StoreError> {
        Ok(())
    }

    fn space(&self) -> Option<crate::DiskSpace> {
        None
    }

    fn display_path(&self, name: &str) -> String {
        name.to_owned()
    }

    async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        work(self)
    }
}

const SNAPSHOT: SnapshotId = SnapshotId {
    index: 41,
    serial: 2,
};

/// Reads a snapshot file, and returns its meta and contents if all of it is valid.
pub fn snapshot(bytes: &[u8], sealed: Checksums) -> Option<(Bytes, Vec<u8>)> {
    let mut bytes = bytes.to_vec();
    if sealed == Checksums::Corrected {
        store::correct_checksums(SEED, SNAPSHOT, &mut bytes);
    }
    let file = OneFile {
        name: store::file_name(SNAPSHOT),
        bytes: bytes.into(),
    };
    let store = FileSnapshotStore::open(file, SEED).ok()?;
    store::read_whole(&store, SNAPSHOT).ok()
}

/// Asserts that only the exact spelling which the store writes is parsed as a snapshot's name.
pub fn snapshot_name(bytes: &[u8]) {
    if let Ok(name) = std::str::from_utf8(bytes)
        && let Some(id) = store::parse_name(name)
    {
        assert_eq!(store::file_name(id), name);
    }
}

/// One record in the form that [`log_from`] reads.
#[cfg(test)]
fn record(key: &[u8], value: &[u8]) -> Vec<u8> {
    let mut bytes = vec![u8::try_from(key.len()).unwrap_or(u8::MAX)];
    bytes.extend_from_slice(&u16::try_from(value.len()).unwrap_or(u16::MAX).to_le_bytes());
    bytes.extend_from_slice(key);
    bytes.extend_from_slice(value);
    bytes
}

/// Opens one record, and asserts that it is either refused or gives exactly its body.
pub fn envelope(bytes: &[u8], sealed: Checksums) -> Option<Vec<u8>> {
    let record = sealed.on(KEY_VOTE, bytes);
    let body = codec::open_record(SEED, KEY_VOTE, codec::KIND_VOTE, &record, PLACE).ok()?;
    assert_eq!(
        seal_body(SEED, KEY_VOTE, codec::KIND_VOTE, body)[6..],
        record[6..]
    );
    Some(body.to_vec())
}

pub type Body = fn(&[u8]);

/// All targets by name.
pub const BODIES: &[(&str, Body)] = &[
    ("store_envelope", |bytes| {
        drop(envelope(bytes, Checksums::AsGiven))
    }),
    ("store_envelope_right", |bytes| {
        drop(envelope(bytes, Checksums::Corrected))
    }),
    ("store_log", |bytes| drop(log(bytes, Checksums::AsGiven))),
    ("store_log_right", |bytes| {
        drop(log(bytes, Checksums::Corrected))
    }),
    ("store_high", |bytes| drop(high(bytes, Checksums::AsGiven))),
    ("store_high_right", |bytes| {
        drop(high(bytes, Checksums::Corrected))
    }),
    ("store_journal", |bytes| {
        drop(journal(bytes, Checksums::AsGiven))
    }),
    ("store_journal_right", |bytes| {
        drop(journal(bytes, Checksums::Corrected))
    }),
    ("store_journal_batch", journal_batch),
    ("store_identity", |bytes| {
        drop(identity(bytes, Checksums::AsGiven))
    }),
    ("store_identity_right", |bytes| {
        drop(identity(bytes, Checksums::Corrected))
    }),
    ("store_snapshot", |bytes| {
        drop(snapshot(bytes, Checksums::AsGiven))
    }),
    ("store_snapshot_right", |bytes| {
        drop(snapshot(bytes, Checksums::Corrected))
    }),
    ("store_snapshot_name", snapshot_name),
];
