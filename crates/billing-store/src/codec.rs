//! The format of all records on the disk.
//!
//! A record is `checksum (CRC32C) | version | kind | body`. The checksum also covers the folder's
//! seed and the record's key, so a record from another folder or under another key fails like a
//! damaged one. A *pack* is a record of consecutive log entries. It also holds the *chain
//! checksum*, which covers all entries before it. That shows when the log has gone back to an
//! earlier state.
//!
//! Numbers are little endian, except in keys: sled orders keys by their bytes.

use bytes::Bytes;

use crate::{Entry, StoreError};

/// The format of a node's folder. Format 1 has no journal; `folder/mod.rs` upgrades it.
pub(crate) const FORMAT: u32 = 2;
pub(crate) const FORMAT_WITHOUT_JOURNAL: u32 = 1;
const RECORD_VERSION: u8 = 1;

/// A pack's size without its key. A value above 64 KiB could end in a file that sled never syncs.
pub(crate) const PACK_BYTES_MAX: usize = 60 * 1024;
/// No network message is as large as this, so a larger entry is a bug of the caller.
pub const ENTRY_BYTES_MAX: usize = 16 * 1024 * 1024;
pub const VOTE_BYTES_MAX: usize = 256;
/// The largest [`crate::Purged::marker`], and the largest committed position.
pub const MARKER_BYTES_MAX: usize = 4 * 1024;

pub(crate) const KIND_PACK: u8 = 1;
pub(crate) const KIND_PART: u8 = 2;
pub(crate) const KIND_VOTE: u8 = 3;
pub(crate) const KIND_PURGED: u8 = 4;
pub(crate) const KIND_COMMITTED: u8 = 5;
pub(crate) const KIND_HIGH: u8 = 6;
pub(crate) const KIND_IDENTITY: u8 = 7;
pub(crate) const KIND_SNAPSHOT: u8 = 8;
pub(crate) const KIND_SNAPSHOT_CHUNK: u8 = 9;
pub(crate) const KIND_SNAPSHOT_END: u8 = 10;
pub(crate) const KIND_JOURNAL_HEAD: u8 = 11;
pub(crate) const KIND_JOURNAL_RECORD: u8 = 12;
pub(crate) const KIND_ARCHIVED: u8 = 13;

pub(crate) const KEY_VOTE: &[u8] = b"v";
pub(crate) const KEY_PURGED: &[u8] = b"p";
pub(crate) const KEY_COMMITTED: &[u8] = b"c";
pub(crate) const KEY_LOG: u8 = b'l';

/// Checksum, version and kind: the bytes before a record's body.
pub(crate) const ENVELOPE_BYTES: usize = 6;
/// First index, two chain checksums, count.
const PACK_HEAD_BYTES: usize = ENVELOPE_BYTES + 8 + 4 + 4 + 4;
const ENTRY_HEAD_BYTES: usize = 4;
const PART_HEAD_BYTES: usize = ENVELOPE_BYTES + 8 + 4 + 4 + 4 + 4 + 8;
const PART_BYTES: usize = PACK_BYTES_MAX - PART_HEAD_BYTES;
const _: () = assert!(PACK_BYTES_MAX < 64 * 1024);

/// The initial value of every checksum in a node's folder. `identity::seed` computes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FolderSeed(pub u32);

/// A checksum over an entry and all entries before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ChainCrc(pub u32);

impl FolderSeed {
    /// Returns the chain checksum before the first entry of a new log.
    pub(crate) fn origin(self) -> ChainCrc {
        ChainCrc(crc32c::crc32c_append(self.0, b"origin"))
    }

    /// Returns the chain checksum after an installed snapshot, whose entries this log never had.
    /// `index` and `marker` are those of the snapshot's last entry, as in [`crate::Purged`].
    pub(crate) fn restart(self, index: u64, marker: &[u8]) -> ChainCrc {
        let crc = crc32c::crc32c_append(self.0, b"restart");
        ChainCrc(crc32c::crc32c_append(
            crc32c::crc32c_append(crc, &index.to_le_bytes()),
            marker,
        ))
    }
}

impl ChainCrc {
    /// Returns the chain checksum after one more entry.
    pub(crate) fn then(self, index: u64, bytes: &[u8]) -> ChainCrc {
        let crc = crc32c::crc32c_append(self.0, &index.to_le_bytes());
        let crc = crc32c::crc32c_append(crc, &(bytes.len() as u64).to_le_bytes());
        ChainCrc(crc32c::crc32c_append(crc, bytes))
    }
}

fn checksum(seed: FolderSeed, key: &[u8], covered: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c_append(seed.0, key), covered)
}

/// Begins a record; `seal` adds its checksum.
pub(crate) fn begin(kind: u8) -> Vec<u8> {
    begin_version(RECORD_VERSION, kind)
}

/// Like [`begin`], for a kind of record that has later versions. [`unseal`] reports those as
/// [`CheckedRecord::Newer`].
pub(crate) fn begin_version(version: u8, kind: u8) -> Vec<u8> {
    vec![0, 0, 0, 0, version, kind]
}

/// Completes a record from [`begin`] by writing its checksum.
pub(crate) fn seal(seed: FolderSeed, key: &[u8], mut record: Vec<u8>) -> Vec<u8> {
    let crc = checksum(seed, key, &record[4..]);
    record[..4].copy_from_slice(&crc.to_le_bytes());
    record
}

/// Returns a complete record with this body, to be stored under `key`.
pub(crate) fn seal_body(seed: FolderSeed, key: &[u8], kind: u8, body: &[u8]) -> Vec<u8> {
    let mut record = begin(kind);
    record.extend_from_slice(body);
    seal(seed, key, record)
}

/// The result of checking a record.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum CheckedRecord<'a> {
    Body(&'a [u8]),
    Damaged(&'static str),
    Newer(u32),
}

/// Verifies a record's checksum, version and kind, and returns its body or its defect.
pub(crate) fn unseal<'a>(
    seed: FolderSeed,
    key: &[u8],
    kind: u8,
    record: &'a [u8],
) -> CheckedRecord<'a> {
    if record.len() < ENVELOPE_BYTES {
        return CheckedRecord::Damaged("a record is cut short");
    }
    let (crc, covered) = record.split_at(4);
    if crc != checksum(seed, key, covered).to_le_bytes() {
        return CheckedRecord::Damaged(
            "a checksum does not match: the record is damaged, misplaced or of another folder",
        );
    }
    // Check the version after the checksum: a flipped bit in it is damage, not a newer format.
    if covered[0] > RECORD_VERSION {
        return CheckedRecord::Newer(u32::from(covered[0]));
    }
    if covered[1] != kind {
        return CheckedRecord::Damaged("a record has the wrong kind for its key");
    }
    CheckedRecord::Body(&covered[2..])
}

/// Verifies a record like [`unseal`], and returns its body. An error names `location`.
pub(crate) fn open_record<'a>(
    seed: FolderSeed,
    key: &[u8],
    kind: u8,
    record: &'a [u8],
    location: &str,
) -> Result<&'a [u8], StoreError> {
    match unseal(seed, key, kind, record) {
        CheckedRecord::Body(body) => Ok(body),
        CheckedRecord::Damaged(what) => Err(StoreError::damaged(location, what)),
        CheckedRecord::Newer(found) => Err(StoreError::NewerFormat {
            location: location.to_owned(),
            found,
            reads: u32::from(RECORD_VERSION),
        }),
    }
}

/// Reads fields from the front. Each method returns `None` if bytes are missing.
pub(crate) struct FieldReader<'a>(pub &'a [u8]);

impl<'a> FieldReader<'a> {
    pub(crate) fn bytes(&mut self, count: usize) -> Option<&'a [u8]> {
        let (head, rest) = self.0.split_at_checked(count)?;
        self.0 = rest;
        Some(head)
    }
    pub(crate) fn u8(&mut self) -> Option<u8> {
        self.bytes(1).map(|bytes| bytes[0])
    }
    pub(crate) fn u32(&mut self) -> Option<u32> {
        self.bytes(4)?.try_into().ok().map(u32::from_le_bytes)
    }
    pub(crate) fn u64(&mut self) -> Option<u64> {
        self.bytes(8)?.try_into().ok().map(u64::from_le_bytes)
    }
    /// Reads a number that the writer increases later. The largest `u64` was therefore never
    /// written, and is refused.
    pub(crate) fn u64_below_max(&mut self) -> Option<u64> {
        self.u64().filter(|number| *number < u64::MAX)
    }
    /// Reads a length and that many bytes, which must be the last ones.
    pub(crate) fn sized_rest(&mut self) -> Option<&'a [u8]> {
        let count = self.u32()? as usize;
        (self.0.len() == count).then(|| std::mem::take(&mut self.0))
    }
}

/// The key of the pack that begins with entry `first`, or of a part of a large entry.
pub(crate) fn log_key(first: u64, part: u32) -> Vec<u8> {
    let mut key = Vec::with_capacity(13);
    key.push(KEY_LOG);
    key.extend_from_slice(&first.to_be_bytes());
    if part > 0 {
        key.extend_from_slice(&part.to_be_bytes());
    }
    key
}

/// The first entry and the part number of a log key.
pub(crate) fn parse_log_key(key: &[u8]) -> Option<(u64, u32)> {
    let (tag, rest) = key.split_first()?;
    if *tag != KEY_LOG {
        return None;
    }
    match rest.len() {
        8 => Some((u64::from_be_bytes(rest.try_into().ok()?), 0)),
        12 => {
            let part = u32::from_be_bytes(rest[8..].try_into().ok()?);
            (part > 0).then_some((u64::from_be_bytes(rest[..8].try_into().ok()?), part))
        }
        _ => None,
    }
}

/// A key and its value.
type Record = (Vec<u8>, Vec<u8>);

type Get<'a> = &'a dyn Fn(&[u8]) -> Result<Option<Bytes>, StoreError>;

/// Describes a pack: the entries `first..=last` under one key, or one large entry under several.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PackRef {
    pub first: u64,
    pub last: u64,
    /// The number of keys. More than one only for a large entry.
    pub parts: u32,
    /// The chain checksum before the pack's first entry.
    pub before: ChainCrc,
}

/// Collects entries into one record.
#[derive(Debug)]
pub(crate) struct PackBuilder {
    pack: PackRef,
    after: ChainCrc,
    count: u32,
    record: Vec<u8>,
}

impl PackBuilder {
    /// Begins an empty pack whose first entry will be `first`. `before` is the chain checksum
    /// before that entry.
    pub(crate) fn new(first: u64, before: ChainCrc) -> Self {
        let mut record = begin(KIND_PACK);
        record.resize(PACK_HEAD_BYTES, 0);
        Self {
            pack: PackRef {
                first,
                last: first,
                parts: 1,
                before,
            },
            after: before,
            count: 0,
            record,
        }
    }

    /// Whether the pack has space for one more entry of `bytes`.
    pub(crate) fn fits(&self, bytes: usize) -> bool {
        self.record.len() + ENTRY_HEAD_BYTES + bytes <= PACK_BYTES_MAX
    }

    /// Adds the next entry. The caller must check [`PackBuilder::fits`] first.
    pub(crate) fn push(&mut self, entry: &Entry) {
        self.record
            .extend_from_slice(&(entry.bytes.len() as u32).to_le_bytes());
        self.record.extend_from_slice(&entry.bytes);
        self.pack.last = entry.index;
        self.after = self.after.then(entry.index, &entry.bytes);
        self.count += 1;
    }

    /// Returns the index of the pack's first entry.
    pub(crate) fn first(&self) -> u64 {
        self.pack.first
    }

    /// Whether all entries of a finished pack fit too.
    pub(crate) fn fits_pack(&self, record: &[u8]) -> bool {
        self.record.len() + record.len() - PACK_HEAD_BYTES <= PACK_BYTES_MAX
    }

    /// Adds all entries of a finished pack, which must follow directly.
    pub(crate) fn push_pack(&mut self, pack: &PackRef, record: &[u8]) {
        assert_eq!(pack.before, self.after, "packs must be consecutive");
        let (head, entries) = record.split_at(PACK_HEAD_BYTES);
        let (_, _, after, count) = pack_head(&mut FieldReader(&head[ENVELOPE_BYTES..]))
            .expect("a finished pack has a head");
        self.record.extend_from_slice(entries);
        self.pack.last = pack.last;
        self.after = after;
        self.count += count;
    }

    /// Returns the pack's description and its complete record.
    pub(crate) fn finish(mut self, seed: FolderSeed) -> (PackRef, Vec<u8>) {
        let head = &mut self.record[ENVELOPE_BYTES..PACK_HEAD_BYTES];
        head[..8].copy_from_slice(&self.pack.first.to_le_bytes());
        head[8..12].copy_from_slice(&self.pack.before.0.to_le_bytes());
        head[12..16].copy_from_slice(&self.after.0.to_le_bytes());
        head[16..20].copy_from_slice(&self.count.to_le_bytes());
        let record = seal(seed, &log_key(self.pack.first, 0), self.record);
        (self.pack, record)
    }
}

/// Whether an entry is too large for a pack, and is split into parts.
pub(crate) fn is_large(bytes: usize) -> bool {
    PACK_HEAD_BYTES + ENTRY_HEAD_BYTES + bytes > PACK_BYTES_MAX
}

/// Splits a large entry into parts of about 60 KiB. Returns its description, and the key and the
/// record of each part.
pub(crate) fn split(seed: FolderSeed, before: ChainCrc, entry: &Entry) -> (PackRef, Vec<Record>) {
    split_by(PART_BYTES, seed, before, entry)
}

/// Like [`split`], with smaller parts. Readers accept parts of any size.
pub(crate) fn split_by(
    part_bytes: usize,
    seed: FolderSeed,
    before: ChainCrc,
    entry: &Entry,
) -> (PackRef, Vec<Record>) {
    let after = before.then(entry.index, &entry.bytes);
    let parts = entry.bytes.len().div_ceil(part_bytes) as u32;
    let records = entry
        .bytes
        .chunks(part_bytes)
        .enumerate()
        .map(|(part, chunk)| {
            let part = part as u32;
            let mut record = begin(KIND_PART);
            record.extend_from_slice(&entry.index.to_le_bytes());
            record.extend_from_slice(&before.0.to_le_bytes());
            record.extend_from_slice(&after.0.to_le_bytes());
            record.extend_from_slice(&part.to_le_bytes());
            record.extend_from_slice(&parts.to_le_bytes());
            record.extend_from_slice(&(entry.bytes.len() as u64).to_le_bytes());
            record.extend_from_slice(chunk);
            let key = log_key(entry.index, part);
            let record = seal(seed, &key, record);
            (key, record)
        });
    (
        PackRef {
            first: entry.index,
            last: entry.index,
            parts,
            before,
        },
        records.collect(),
    )
}

/// A decoded pack.
pub(crate) struct DecodedPack {
    pub pack: PackRef,
    pub after: ChainCrc,
    pub entries: Vec<Entry>,
}

/// Verifies and decodes the pack under `key`. Fetches the other parts of a large entry with `get`.
pub(crate) fn unpack(
    seed: FolderSeed,
    key: &[u8],
    record: &Bytes,
    location: &str,
    get: Get<'_>,
) -> Result<DecodedPack, StoreError> {
    let Some((first, 0)) = parse_log_key(key) else {
        return Err(StoreError::damaged(
            location,
            "an unknown key, or a part without its first part",
        ));
    };
    let damaged = |what: &str| StoreError::damaged(location, format!("entry {first}: {what}"));
    // Both formats check this byte: `open_record` compares it under the checksum.
    if record.get(5) == Some(&KIND_PART) {
        return unpack_parts(seed, first, record, location, get);
    }
    let body = open_record(
        seed,
        key,
        KIND_PACK,
        record,
        &format!("{location}, entry {first}"),
    )?;
    let mut fields = FieldReader(body);
    let (stored_first, before, after, count) =
        pack_head(&mut fields).ok_or_else(|| damaged("a record is cut short"))?;
    if stored_first != first || count == 0 || first.checked_add(u64::from(count)).is_none() {
        return Err(damaged("a record is under the wrong key"));
    }
    let mut entries = Vec::new();
    let mut chain = before;
    for index in first..first + u64::from(count) {
        let entry = fields
            .u32()
            .and_then(|length| fields.bytes(length as usize));
        let bytes = record.slice_ref(entry.ok_or_else(|| damaged("a record is cut short"))?);
        chain = chain.then(index, &bytes);
        entries.push(Entry { index, bytes });
    }
    if chain != after || !fields.0.is_empty() {
        return Err(damaged("its chain checksum does not match its entries"));
    }
    let pack = PackRef {
        first,
        last: first + u64::from(count) - 1,
        parts: 1,
        before,
    };
    Ok(DecodedPack {
        pack,
        after,
        entries,
    })
}

fn unpack_parts(
    seed: FolderSeed,
    index: u64,
    record: &Bytes,
    location: &str,
    get: Get<'_>,
) -> Result<DecodedPack, StoreError> {
    let damaged =
        |what: &str| StoreError::damaged(location, format!("large entry {index}: {what}"));
    let mut whole = Vec::new();
    let mut shape = None;
    let mut part = 0;
    loop {
        let key = log_key(index, part);
        let stored = if part == 0 {
            record.clone()
        } else {
            get(&key)?.ok_or_else(|| damaged("a part is missing"))?
        };
        let body = open_record(
            seed,
            &key,
            KIND_PART,
            &stored,
            &format!("{location}, large entry {index}"),
        )?;
        let mut fields = FieldReader(body);
        let (stored_index, before, after, stored_part, parts, total) =
            part_head(&mut fields).ok_or_else(|| damaged("a part is cut short"))?;
        let this = (before, after, parts, total);
        if stored_index != index
            || stored_part != part
            || parts == 0
            || *shape.get_or_insert(this) != this
            || total > ENTRY_BYTES_MAX as u64
        {
            return Err(damaged("a part is under the wrong key"));
        }
        whole.extend_from_slice(fields.0);
        part += 1;
        if part < parts {
            continue;
        }
        let bytes = Bytes::from(whole);
        if bytes.len() as u64 != total || before.then(index, &bytes) != after {
            return Err(damaged("its parts are from different entries"));
        }
        let pack = PackRef {
            first: index,
            last: index,
            parts,
            before,
        };
        return Ok(DecodedPack {
            pack,
            after,
            entries: vec![Entry { index, bytes }],
        });
    }
}

fn pack_head(fields: &mut FieldReader<'_>) -> Option<(u64, ChainCrc, ChainCrc, u32)> {
    Some((
        fields.u64_below_max()?,
        ChainCrc(fields.u32()?),
        ChainCrc(fields.u32()?),
        fields.u32()?,
    ))
}

fn part_head(fields: &mut FieldReader<'_>) -> Option<(u64, ChainCrc, ChainCrc, u32, u32, u64)> {
    Some((
        fields.u64_below_max()?,
        ChainCrc(fields.u32()?),
        ChainCrc(fields.u32()?),
        fields.u32()?,
        fields.u32()?,
        fields.u64()?,
    ))
}
