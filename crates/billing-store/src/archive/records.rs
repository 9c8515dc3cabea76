//! The stored form of an archived row: a record with a checksum, whose body may be compressed.
//!
//! | record version | body |
//! |---|---|
//! | 1 | the row's value |
//! | 2 | the value's length (u32), and the value as a zlib stream |
//!
//! Compressed bytes never leave this node's file. Other nodes and backups get the value, so no
//! comparison depends on the compressor. Versions 0.2 to 0.4 refuse record version 2 as a newer
//! format, and do not take it for damage.

use std::borrow::Cow;

use flate2::{Compress, Compression, Decompress, FlushCompress, FlushDecompress, Status};

use crate::StoreError;
use crate::codec::{self, CheckedRecord, ENVELOPE_BYTES, FieldReader, FolderSeed, KIND_ARCHIVED};

const COMPRESSED_VERSION: u8 = 2;
/// A longer value is stored as it is, so no record makes a reader allocate more than this.
const DECOMPRESSED_BYTES_MAX: usize = codec::ENTRY_BYTES_MAX;
/// The fastest level that computes Huffman codes for each value. Level 1 has fixed ones.
const LEVEL: Compression = Compression::new(2);

/// Returns the record with the value as it is.
pub(super) fn seal(seed: FolderSeed, key: &[u8], value: &[u8]) -> Vec<u8> {
    codec::seal_body(seed, key, KIND_ARCHIVED, value)
}

/// Returns the record with the compressed value, or like [`seal`] if that is no longer.
pub(super) fn seal_compressed(seed: FolderSeed, key: &[u8], value: &[u8]) -> Vec<u8> {
    match compress(value) {
        Some(body) => seal_compressed_body(seed, key, &body),
        None => seal(seed, key, value),
    }
}

fn seal_compressed_body(seed: FolderSeed, key: &[u8], body: &[u8]) -> Vec<u8> {
    let mut record = codec::begin_version(COMPRESSED_VERSION, KIND_ARCHIVED);
    record.extend_from_slice(body);
    codec::seal(seed, key, record)
}

/// Verifies a record's checksum, and only then decompresses it. Returns the row's value. An error
/// names `location`.
pub(super) fn open<'a>(
    seed: FolderSeed,
    key: &[u8],
    record: &'a [u8],
    location: &str,
) -> Result<Cow<'a, [u8]>, StoreError> {
    match codec::unseal(seed, key, KIND_ARCHIVED, record) {
        CheckedRecord::Body(value) => Ok(Cow::Borrowed(value)),
        CheckedRecord::Newer(version) if version == u32::from(COMPRESSED_VERSION) => {
            decompress(&record[ENVELOPE_BYTES..])
                .map(Cow::Owned)
                .ok_or_else(|| StoreError::damaged(location, "a record cannot be decompressed"))
        }
        CheckedRecord::Newer(found) => Err(StoreError::NewerFormat {
            location: location.to_owned(),
            found,
            reads: u32::from(COMPRESSED_VERSION),
        }),
        CheckedRecord::Damaged(what) => Err(StoreError::damaged(location, what)),
    }
}

/// Returns the body of a compressed record. `None`: it would not be shorter than the value, or the
/// value is too long.
fn compress(value: &[u8]) -> Option<Vec<u8>> {
    if value.len() > DECOMPRESSED_BYTES_MAX {
        return None;
    }
    let mut body = Vec::with_capacity(value.len());
    body.extend_from_slice(&u32::try_from(value.len()).ok()?.to_le_bytes());
    // `compress_vec` fills only the spare capacity.
    let status = Compress::new(LEVEL, true).compress_vec(value, &mut body, FlushCompress::Finish);
    (status.ok()? == Status::StreamEnd && body.len() < value.len()).then_some(body)
}

/// Returns the value in the body of a compressed record. `None`: the body is not one complete
/// stream of the stated length.
fn decompress(body: &[u8]) -> Option<Vec<u8>> {
    let mut fields = FieldReader(body);
    let length = fields.u32()? as usize;
    if length > DECOMPRESSED_BYTES_MAX {
        return None;
    }
    let stream = fields.0;
    let mut value = Vec::with_capacity(length);
    let mut decoder = Decompress::new(true);
    let status = decoder.decompress_vec(stream, &mut value, FlushDecompress::Finish);
    let is_whole = status.ok()? == Status::StreamEnd
        && value.len() == length
        && decoder.total_in() == stream.len() as u64;
    is_whole.then_some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEED: FolderSeed = FolderSeed(7);
    const KEY: &[u8] = b"key";

    #[test]
    #[ignore = "long"]
    fn a_value_is_compressed_only_if_that_saves_room() -> Result<(), StoreError> {
        for (value, is_compressed) in [
            (Vec::new(), false),
            (b"short".to_vec(), false),
            (b"ana acquires inv-7. ".repeat(1_000), true),
            (vec![0; DECOMPRESSED_BYTES_MAX], true),
            (vec![0; DECOMPRESSED_BYTES_MAX + 1], false),
        ] {
            let record = seal_compressed(SEED, KEY, &value);
            assert_eq!(record.len() < value.len(), is_compressed, "{}", value.len());
            assert!(open(SEED, KEY, &record, "test")? == value);
        }
        Ok(())
    }

    /// Versions 0.2 to 0.4 read each row with `open_record`.
    #[test]
    fn an_earlier_release_takes_a_compressed_record_for_a_newer_format() {
        let record = seal_compressed(SEED, KEY, &[0; 1_000]);
        let read = codec::open_record(SEED, KEY, KIND_ARCHIVED, &record, "test");
        assert!(matches!(
            read,
            Err(StoreError::NewerFormat { found: 2, .. })
        ));
    }

    #[test]
    fn a_bad_body_with_a_right_checksum_is_damage() {
        let good = compress(&[7; 100_000]).expect("it is shorter");
        let with_length = |length: u32| [length.to_le_bytes().as_slice(), &good[4..]].concat();
        let mut wrong_sum = good.clone();
        wrong_sum[good.len() - 1] ^= 1;
        for (case, body) in [
            ("empty", Vec::new()),
            ("cut short", good[..good.len() - 1].to_vec()),
            ("bytes after the stream", [good.as_slice(), &[0]].concat()),
            ("a wrong sum in the stream", wrong_sum),
            ("more than it states", with_length(99_999)),
            ("less than it states", with_length(100_001)),
            ("a length of 4 GB", with_length(u32::MAX)),
        ] {
            let record = seal_compressed_body(SEED, KEY, &body);
            let read = open(SEED, KEY, &record, "test");
            assert!(matches!(read, Err(StoreError::Damaged { .. })), "{case}");
        }
    }
}
