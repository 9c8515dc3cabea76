//! The format of the journal, a write-ahead log. It holds all changes since the last checkpoint, at
//! which sled's file was synced.
//!
//! ```text
//! 0      slot 0   journal version, epoch, length of the file
//! 4096   slot 1   the same
//! 8192   records  checksum, version, kind | epoch | sequence number | length | changes
//! ```
//!
//! Each checkpoint begins a new epoch. Records of older epochs stay in the file and are ignored.
//! Every record begins at a sector of its own, and only the last record may be unsynced. So a crash
//! can tear only the last record, and a bad record before a good one is damage. Why a replay is
//! safe: docs/internals/storage.md.

use std::path::Path;
use std::sync::Arc;

use crate::StoreError;
use crate::codec::{
    self, ENVELOPE_BYTES, FieldReader, FolderSeed, KIND_JOURNAL_HEAD, KIND_JOURNAL_RECORD,
};
use crate::file_system::durable_files::write_durably;
use crate::file_system::watched_file::WatchedFile;
use crate::log::high_water_mark::{SLOT_BYTES, SLOT_STRIDE, SLOTS};
use crate::log::medium::RecordBatch;

/// Fits 4,000 small appends between two checkpoints. A checkpoint takes one or two
/// milliseconds, and a replay of a full journal a few.
pub(crate) const JOURNAL_BYTES: u64 = 2 * 1024 * 1024;

const VERSION: u32 = 1;
const RECORDS_OFFSET: u64 = SLOT_STRIDE * SLOTS as u64;
/// A disk writes each sector completely or not at all.
const SECTOR_BYTES: u64 = 512;
const _: () = assert!(RECORDS_OFFSET.is_multiple_of(SECTOR_BYTES));
const _: () = assert!(JOURNAL_BYTES.is_multiple_of(SECTOR_BYTES));

const KEY_RECORD: &[u8] = b"journal";
/// Checksum, version, kind, epoch, sequence number, length of the body.
pub(crate) const RECORD_HEAD_BYTES: usize = ENVELOPE_BYTES + 8 + 8 + 4;
const REMOVE: u8 = 0;
const PUT: u8 = 1;

fn slot_key(slot: usize) -> [u8; 12] {
    let mut key = *b"journal head";
    key[7] = slot as u8;
    key
}

/// Returns the record for one of the two header slots. `bytes` is the length of the file.
pub(crate) fn encode_slot(seed: FolderSeed, slot: usize, epoch: u64, bytes: u64) -> Vec<u8> {
    let mut record = codec::begin(KIND_JOURNAL_HEAD);
    record.extend_from_slice(&VERSION.to_le_bytes());
    record.extend_from_slice(&epoch.to_le_bytes());
    record.extend_from_slice(&bytes.to_le_bytes());
    record.resize(SLOT_BYTES, 0);
    codec::seal(seed, &slot_key(slot), record)
}

/// The size of the batch as a record.
fn record_bytes(batch: &RecordBatch) -> usize {
    let changes = batch.iter().map(|(key, value)| {
        let value = value.as_ref().map_or(0, |value| 4 + value.len());
        1 + 1 + key.len() + value
    });
    RECORD_HEAD_BYTES + 4 + changes.sum::<usize>()
}

/// Returns the journal record for one batch.
pub(crate) fn encode_record(
    seed: FolderSeed,
    epoch: u64,
    sequence: u64,
    batch: &RecordBatch,
) -> Vec<u8> {
    let bytes = record_bytes(batch);
    let mut record = Vec::with_capacity(bytes);
    record.extend_from_slice(&codec::begin(KIND_JOURNAL_RECORD));
    record.extend_from_slice(&epoch.to_le_bytes());
    record.extend_from_slice(&sequence.to_le_bytes());
    record.extend_from_slice(&((bytes - RECORD_HEAD_BYTES) as u32).to_le_bytes());
    record.extend_from_slice(&(batch.len() as u32).to_le_bytes());
    for (key, value) in batch {
        record.push(if value.is_some() { PUT } else { REMOVE });
        record.push(u8::try_from(key.len()).expect("keys have at most 13 bytes"));
        record.extend_from_slice(key);
        if let Some(value) = value {
            record.extend_from_slice(&(value.len() as u32).to_le_bytes());
            record.extend_from_slice(value);
        }
    }
    assert_eq!(record.len(), bytes, "the record has the computed length");
    codec::seal(seed, KEY_RECORD, record)
}

/// Reads the batch in a record's body. Returns `None` if the body is malformed.
pub(crate) fn decode_batch(body: &[u8]) -> Option<RecordBatch> {
    let mut fields = FieldReader(body);
    let mut batch = RecordBatch::new();
    for _ in 0..fields.u32()? {
        let kind = fields.u8()?;
        let key_bytes = usize::from(fields.u8()?);
        let key = fields.bytes(key_bytes)?.to_vec();
        let value = match kind {
            REMOVE => None,
            PUT => {
                let value_bytes = fields.u32()? as usize;
                Some(fields.bytes(value_bytes)?.to_vec())
            }
            _ => return None,
        };
        batch.insert(key, value);
    }
    fields.0.is_empty().then_some(batch)
}

struct JournalRecord<'a> {
    epoch: u64,
    sequence: u64,
    body: &'a [u8],
}

impl JournalRecord<'_> {
    /// Where the next record begins.
    fn next_offset(&self, offset: u64) -> u64 {
        offset + sectors((RECORD_HEAD_BYTES + self.body.len()) as u64)
    }
}

fn sectors(bytes: u64) -> u64 {
    bytes.next_multiple_of(SECTOR_BYTES)
}

/// The record at `offset`, if it is complete and of epoch `epoch_min` or later.
fn record_at<'a>(
    seed: FolderSeed,
    contents: &'a [u8],
    offset: u64,
    epoch_min: u64,
    location: &str,
) -> Result<Option<JournalRecord<'a>>, StoreError> {
    let found = (|| {
        let rest = contents.get(offset as usize..)?;
        let mut fields = FieldReader(rest.get(ENVELOPE_BYTES..)?);
        let epoch = fields.u64()?;
        let sequence = fields.u64()?;
        let length = fields.u32()?;
        // Checked before the checksum, which takes longer. Most sectors hold no record, or an old
        // one.
        if epoch < epoch_min || rest.get(5) != Some(&KIND_JOURNAL_RECORD) {
            return None;
        }
        let record = rest.get(..RECORD_HEAD_BYTES.checked_add(length as usize)?)?;
        Some((epoch, sequence, record))
    })();
    let Some((epoch, sequence, record)) = found else {
        return Ok(None);
    };
    match codec::open_record(seed, KEY_RECORD, KIND_JOURNAL_RECORD, record, location) {
        Ok(_) => Ok(Some(JournalRecord {
            epoch,
            sequence,
            body: &record[RECORD_HEAD_BYTES..],
        })),
        Err(newer @ StoreError::NewerFormat { .. }) => Err(newer),
        Err(_) => Ok(None),
    }
}

/// The newest epoch in the slots, and its slot. One unreadable slot is a torn write or bit rot, two
/// are damage.
fn newest_slot(
    seed: FolderSeed,
    contents: &[u8],
    location: &str,
) -> Result<(u64, usize), StoreError> {
    let mut newest: Option<(u64, usize)> = None;
    for slot in 0..SLOTS {
        let at = (slot as u64 * SLOT_STRIDE) as usize;
        let record = &contents[at..at + SLOT_BYTES];
        let body =
            match codec::open_record(seed, &slot_key(slot), KIND_JOURNAL_HEAD, record, location) {
                Ok(body) => body,
                Err(newer @ StoreError::NewerFormat { .. }) => return Err(newer),
                Err(_) => {
                    tracing::warn!(
                        slot,
                        file = location,
                        "one slot is torn or damaged, using the other one"
                    );
                    continue;
                }
            };
        let mut fields = FieldReader(body);
        let parsed = (|| Some((fields.u32()?, fields.u64_below_max()?, fields.u64()?)))();
        let (version, epoch, bytes) =
            parsed.ok_or_else(|| StoreError::damaged(location, "a slot has an invalid format"))?;
        if version > VERSION {
            return Err(StoreError::NewerFormat {
                location: location.to_owned(),
                found: version,
                reads: VERSION,
            });
        }
        if bytes != contents.len() as u64 {
            return Err(StoreError::damaged(
                location,
                format!(
                    "the file has {} bytes, it was made with {bytes}",
                    contents.len()
                ),
            ));
        }
        if newest.is_none_or(|(other, _)| other < epoch) {
            newest = Some((epoch, slot));
        }
    }
    newest.ok_or_else(|| {
        StoreError::damaged(
            location,
            "no slot can be read, so the current epoch is unknown",
        )
    })
}

/// The epoch's batches in order, up to the first incomplete record.
fn read_epoch(
    seed: FolderSeed,
    contents: &[u8],
    epoch: u64,
    location: &str,
) -> Result<Vec<RecordBatch>, StoreError> {
    let mut batches = Vec::new();
    let mut offset = RECORDS_OFFSET;
    while let Some(found) = record_at(seed, contents, offset, epoch, location)? {
        if (found.epoch, found.sequence) != (epoch, batches.len() as u64) {
            break; // The loop below reports it.
        }
        let batch = decode_batch(found.body).ok_or_else(|| {
            StoreError::damaged(
                location,
                format!("record {} has an invalid format", found.sequence),
            )
        })?;
        batches.push(batch);
        offset = found.next_offset(offset);
    }
    // The next record may be torn by a crash. All records behind it were written after it was
    // durable, so a complete one there means damage.
    let ended_at = batches.len();
    while offset < contents.len() as u64 {
        if let Some(found) = record_at(seed, contents, offset, epoch, location)? {
            let what = if found.epoch > epoch {
                format!(
                    "its epoch is {epoch}, but it holds a record of epoch {}",
                    found.epoch
                )
            } else {
                format!(
                    "record {ended_at} cannot be read, but record {} behind it can",
                    found.sequence
                )
            };
            return Err(StoreError::damaged(location, what));
        }
        offset += SECTOR_BYTES;
    }
    Ok(batches)
}

/// The epoch and its batches, from the file's contents.
#[cfg(any(test, fuzzing))]
pub(crate) fn read(
    seed: FolderSeed,
    contents: &[u8],
    location: &str,
) -> Result<(u64, Vec<RecordBatch>), StoreError> {
    let (epoch, _) = newest_slot(seed, contents, location)?;
    Ok((epoch, read_epoch(seed, contents, epoch, location)?))
}

/// Corrects the checksum of the slot or record at `at`.
#[cfg(any(test, fuzzing))]
pub(crate) fn correct_checksums(seed: FolderSeed, contents: &mut [u8], at: usize) {
    let slot = (0..SLOTS).find(|slot| at == *slot * SLOT_STRIDE as usize);
    let bytes = match slot {
        Some(_) => Some(SLOT_BYTES),
        None => contents
            .get(at + RECORD_HEAD_BYTES - 4..at + RECORD_HEAD_BYTES)
            .and_then(|length| FieldReader(length).u32())
            .map(|length| RECORD_HEAD_BYTES + length as usize),
    };
    let record = bytes.and_then(|bytes| contents.get_mut(at..at.checked_add(bytes)?));
    if let Some(record) = record {
        let sealed = match slot {
            Some(slot) => codec::seal(seed, &slot_key(slot), record.to_vec()),
            None => codec::seal(seed, KEY_RECORD, record.to_vec()),
        };
        record.copy_from_slice(&sealed);
    }
}

/// Creates an empty journal, or replaces an existing one. Its name is durable only after a sync of
/// the folder.
pub(crate) fn create(path: &Path, seed: FolderSeed, bytes: u64) -> Result<(), StoreError> {
    assert!(bytes > RECORDS_OFFSET && bytes.is_multiple_of(SECTOR_BYTES));
    let mut contents = vec![0; bytes as usize];
    for slot in 0..SLOTS {
        let at = (slot as u64 * SLOT_STRIDE) as usize;
        contents[at..at + SLOT_BYTES].copy_from_slice(&encode_slot(seed, slot, 1, bytes));
    }
    write_durably(path, &contents)
}

/// An open journal. It has no free space until its first [`Journal::begin_epoch`], so that records
/// are replayed before they are overwritten.
pub(crate) struct Journal {
    pub file: Arc<WatchedFile>,
    seed: FolderSeed,
    bytes: u64,
    epoch: u64,
    /// The number of the next record.
    sequence: u64,
    offset: u64,
    /// This slot is on the disk with the current epoch. A new epoch is written to the other one
    /// first.
    slot: usize,
}

impl Journal {
    /// Opens the journal and returns the batches of its newest epoch. Changes nothing. Fails if the
    /// file is damaged, but accepts a torn last record.
    pub(crate) fn open(
        path: &Path,
        seed: FolderSeed,
    ) -> Result<(Self, Vec<RecordBatch>), StoreError> {
        let file = Arc::new(WatchedFile::open_writable(path)?);
        let location = file.location();
        let contents = file.contents();
        let bytes = contents.len() as u64;
        if bytes <= RECORDS_OFFSET {
            return Err(StoreError::damaged(location, "the file is cut short"));
        }
        let (epoch, slot) = newest_slot(seed, &contents, &location)?;
        let batches = read_epoch(seed, &contents, epoch, &location)?;
        drop(contents);
        let journal = Self {
            file,
            seed,
            bytes,
            epoch,
            sequence: batches.len() as u64,
            offset: bytes,
            slot,
        };
        Ok((journal, batches))
    }

    #[cfg(test)]
    pub(crate) fn slot(&self) -> usize {
        self.slot
    }

    /// Whether the rest of the journal has space for the batch.
    pub(crate) fn fits(&self, batch: &RecordBatch) -> bool {
        self.has_space(record_bytes(batch))
    }

    /// Whether both batches fit into one record.
    pub(crate) fn fits_both(&self, one: &RecordBatch, other: &RecordBatch) -> bool {
        self.has_space(record_bytes(one) + record_bytes(other))
    }

    fn has_space(&self, bytes: usize) -> bool {
        self.offset + sectors(bytes as u64) <= self.bytes
    }

    /// Writes one record, unsynced. The previous record must be synced.
    pub(crate) fn append(&mut self, batch: &RecordBatch) -> Result<(), StoreError> {
        assert!(self.fits(batch), "the record must fit into the journal");
        let record = encode_record(self.seed, self.epoch, self.sequence, batch);
        self.file.write_at(&record, self.offset)?;
        self.offset += sectors(record.len() as u64);
        self.sequence += 1;
        Ok(())
    }

    /// Makes the written records durable, which must precede every acknowledgement. Fails if the
    /// file or its folder was deleted.
    pub(crate) fn sync(&self) -> Result<(), StoreError> {
        self.file.sync()?;
        self.file.check_in_place()
    }

    /// Empties the journal by beginning a new epoch. sled must have all its records durably.
    pub(crate) fn begin_epoch(&mut self) -> Result<(), StoreError> {
        self.epoch += 1;
        self.slot = (self.slot + 1) % SLOTS;
        self.write_slot(self.slot)?;
        self.sync()?;
        // Synced together with the next record. Until then the first slot is enough.
        self.write_slot((self.slot + 1) % SLOTS)?;
        self.sequence = 0;
        self.offset = RECORDS_OFFSET;
        Ok(())
    }

    fn write_slot(&self, slot: usize) -> Result<(), StoreError> {
        let record = encode_slot(self.seed, slot, self.epoch, self.bytes);
        self.file.write_at(&record, slot as u64 * SLOT_STRIDE)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::PathBuf;

    use super::*;

    const SEED: FolderSeed = FolderSeed(0x5eed);
    const BYTES: u64 = 32 * 1024;

    /// Some of these are a few hundred bytes long, others a few sectors. Later batches overwrite
    /// and remove earlier keys.
    fn batch(n: u64) -> RecordBatch {
        let value = format!("value {n} ").repeat(10 + 50 * (n as usize % 4));
        RecordBatch::from([
            (format!("k{}", n % 7).into_bytes(), Some(value.into_bytes())),
            (format!("k{}", (n + 3) % 7).into_bytes(), None),
            (vec![], Some(vec![])),
        ])
    }

    struct Scene {
        _folder: tempfile::TempDir,
        path: PathBuf,
    }

    impl Scene {
        fn new() -> Self {
            let folder = tempfile::tempdir().expect("a folder");
            let path = folder.path().join("journal");
            create(&path, SEED, BYTES).expect("creates");
            Self {
                _folder: folder,
                path,
            }
        }

        /// Begins an epoch and writes `records` records.
        fn epoch(&self, records: u64) -> Journal {
            self.epoch_of(0..records)
        }

        fn epoch_of(&self, records: std::ops::Range<u64>) -> Journal {
            let (mut journal, _) = Journal::open(&self.path, SEED).expect("opens");
            journal.begin_epoch().expect("begins");
            for n in records {
                journal.append(&batch(n)).expect("appends");
            }
            journal
        }

        fn bytes(&self) -> Vec<u8> {
            fs::read(&self.path).expect("reads")
        }

        fn put(&self, bytes: &[u8]) {
            fs::write(&self.path, bytes).expect("writes");
        }

        fn found(&self) -> Result<u64, String> {
            let (_, batches) = Journal::open(&self.path, SEED).map_err(|error| {
                assert!(matches!(error, StoreError::Damaged { .. }), "{error}");
                error.to_string()
            })?;
            for (n, found) in batches.iter().enumerate() {
                assert_eq!(*found, batch(n as u64), "as it was written");
            }
            Ok(batches.len() as u64)
        }

        fn damaged(&self, expected: &str) {
            match self.found() {
                Ok(records) => panic!("{records} records, expected: {expected}"),
                Err(told) => {
                    assert!(told.contains(expected), "{told}\nexpected: {expected}");
                    assert!(told.contains("billingd join"), "says what to do: {told}");
                }
            }
        }
    }

    /// The byte range of each record.
    fn places(records: u64) -> Vec<std::ops::Range<usize>> {
        let mut at = RECORDS_OFFSET as usize;
        let offset = |n| {
            let begins = at;
            at += sectors(record_bytes(&batch(n)) as u64) as usize;
            begins..begins + record_bytes(&batch(n))
        };
        (0..records).map(offset).collect()
    }

    #[test]
    fn a_torn_last_record_is_absent_wherever_it_was_torn() {
        let scene = Scene::new();
        // Leave bytes of an older epoch where the torn record will be.
        drop(scene.epoch_of(1..12));
        drop(scene.epoch(7));
        let without = scene.bytes();
        let mut journal = scene.epoch(7);
        journal.append(&batch(7)).expect("appends");
        let with = scene.bytes();
        let last = places(8)[7].clone();
        assert!(last.len() as u64 > 2 * SECTOR_BYTES, "a few sectors");
        assert_eq!(scene.found(), Ok(8));
        let check = |torn: &[u8], how: &str| {
            scene.put(torn);
            let whole = torn == with;
            assert_eq!(scene.found(), Ok(if whole { 8 } else { 7 }), "{how}");
            whole
        };
        let mut whole = 0;
        for cut in last.clone() {
            let mut torn = with.clone();
            torn[cut..].copy_from_slice(&without[cut..]);
            whole += usize::from(check(&torn, &format!("cut at {cut} of {last:?}")));
        }
        assert!(whole < 8, "what was there before differs: {whole}");
        // Sectors may reach the disk in any order.
        for sectors in 0..1 << last.len().div_ceil(SECTOR_BYTES as usize) {
            let mut torn = with.clone();
            for (n, at) in last.clone().step_by(SECTOR_BYTES as usize).enumerate() {
                let sector = at..at + SECTOR_BYTES as usize;
                if sectors & (1 << n) == 0 {
                    torn[sector.clone()].copy_from_slice(&without[sector]);
                }
            }
            check(&torn, &format!("{sectors:b}"));
        }
    }

    #[test]
    fn a_flipped_bit_before_the_last_record_is_damage() {
        let scene = Scene::new();
        drop(scene.epoch(6));
        let good = scene.bytes();
        for (n, offset) in places(6).into_iter().enumerate() {
            // Flip every byte of the head, and some of the body.
            let body = offset.start + RECORD_HEAD_BYTES;
            for at in (offset.start..body).chain((body..offset.end).step_by(11)) {
                let mut bytes = good.clone();
                bytes[at] ^= 1 << (at % 8);
                scene.put(&bytes);
                if n < 5 {
                    scene.damaged("behind it can");
                } else {
                    assert_eq!(scene.found(), Ok(5), "the last one counts as torn");
                }
            }
        }
    }

    #[test]
    fn a_lost_write_before_the_last_record_is_damage() {
        let scene = Scene::new();
        drop(scene.epoch(6));
        let good = scene.bytes();
        for offset in &places(6)[..5] {
            let mut bytes = good.clone();
            bytes[offset.clone()].fill(0);
            scene.put(&bytes);
            scene.damaged("behind it can");
        }
    }

    #[test]
    fn records_of_older_epochs_do_not_count() {
        let scene = Scene::new();
        drop(scene.epoch(12));
        drop(scene.epoch(3));
        assert_eq!(scene.found(), Ok(3));
        // A record of an older epoch stays invalid even with the newer epoch's number, because the
        // checksum covers that number.
        let mut bytes = scene.bytes();
        let newer = places(12)[0].start;
        let older = places(12)[3].start;
        let epoch = bytes[newer + ENVELOPE_BYTES..newer + ENVELOPE_BYTES + 8].to_vec();
        let field = older + ENVELOPE_BYTES..older + ENVELOPE_BYTES + 8;
        assert_ne!(bytes[field.clone()], epoch, "records follow each other");
        bytes[field].copy_from_slice(&epoch);
        scene.put(&bytes);
        assert_eq!(scene.found(), Ok(3));
        drop(scene.epoch(0));
        assert_eq!(scene.found(), Ok(0));
    }

    #[test]
    fn one_slot_may_be_lost_and_two_are_damage() {
        let scene = Scene::new();
        drop(scene.epoch(9));
        drop(scene.epoch(4));
        let good = scene.bytes();
        let broken = |slots: &[u64], how: fn(&mut [u8])| {
            let mut bytes = good.clone();
            for slot in slots {
                let at = (slot * SLOT_STRIDE) as usize;
                how(&mut bytes[at..at + SLOT_BYTES]);
            }
            scene.put(&bytes);
        };
        for how in [
            |slot: &mut [u8]| slot.fill(0),
            |slot: &mut [u8]| {
                slot[9] ^= 4;
            },
        ] {
            for slot in [0, 1] {
                broken(&[slot], how);
                assert_eq!(scene.found(), Ok(4), "without slot {slot}");
                drop(scene.epoch(2));
                assert_eq!(
                    scene.found(),
                    Ok(2),
                    "it goes on, and the slot is whole again"
                );
            }
            broken(&[0, 1], how);
            scene.damaged("no slot can be read");
        }
    }

    #[test]
    fn the_newer_slot_counts_before_the_other_one_is_written() {
        let scene = Scene::new();
        for records in 1..=4 {
            let before = scene.bytes();
            let slot = scene.epoch(records).slot();
            let mut bytes = scene.bytes();
            let at = (slot + 1) % SLOTS * SLOT_STRIDE as usize;
            bytes[at..at + SLOT_BYTES].copy_from_slice(&before[at..at + SLOT_BYTES]);
            scene.put(&bytes);
            assert_eq!(scene.found(), Ok(records));
            let (mut journal, _) = Journal::open(&scene.path, SEED).expect("opens");
            assert_eq!(journal.slot(), slot);
            journal.begin_epoch().expect("begins");
            assert_ne!(
                journal.slot(),
                slot,
                "the only good one is not written first"
            );
        }
    }

    #[test]
    fn slots_of_an_older_epoch_than_a_record_are_damage() {
        let scene = Scene::new();
        drop(scene.epoch(5));
        let before = scene.bytes();
        drop(scene.epoch(1));
        let mut bytes = scene.bytes();
        let head = ..RECORDS_OFFSET as usize;
        bytes[head].copy_from_slice(&before[head]);
        scene.put(&bytes);
        scene.damaged("holds a record of epoch");
    }

    #[test]
    fn a_journal_that_is_missing_short_or_of_another_folder_is_damage() {
        let scene = Scene::new();
        drop(scene.epoch(4));
        let good = scene.bytes();
        for bytes in [0, 1, 511, 8192, 9000, good.len() - 512, good.len() - 1] {
            scene.put(&good[..bytes]);
            scene.damaged(if bytes <= 8192 {
                "cut short"
            } else {
                "made with"
            });
        }
        fs::remove_file(&scene.path).expect("removes");
        scene.damaged("missing");
        create(&scene.path, FolderSeed(7), BYTES).expect("creates");
        scene.damaged("no slot can be read");
        // Records of another folder do not count under valid slots either.
        drop(
            Journal::open(&scene.path, FolderSeed(7)).map(|(mut journal, _)| {
                journal.begin_epoch().expect("begins");
                journal.append(&batch(0)).expect("appends");
            }),
        );
        let mut mixed = scene.bytes();
        mixed[..RECORDS_OFFSET as usize].copy_from_slice(&good[..RECORDS_OFFSET as usize]);
        scene.put(&mixed);
        assert_eq!(scene.found(), Ok(0));
    }

    #[test]
    fn an_opened_journal_has_no_room_before_a_new_epoch() {
        let scene = Scene::new();
        drop(scene.epoch(2));
        let (mut journal, batches) = Journal::open(&scene.path, SEED).expect("opens");
        assert_eq!(batches.len(), 2);
        assert!(!journal.fits(&batch(0)), "what was found comes first");
        journal.begin_epoch().expect("begins");
        let mut records = 0;
        while journal.fits(&batch(records)) {
            journal.append(&batch(records)).expect("appends");
            records += 1;
        }
        drop(journal);
        assert_eq!(scene.bytes().len() as u64, BYTES, "it never grows");
        assert_eq!(scene.found(), Ok(records));
    }
}
