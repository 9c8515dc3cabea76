//! Finds the rows in a damaged redb file without its B-trees: reads each block as if it were a leaf
//! with `u64` keys. The caller keeps only rows whose own checksum matches. Rows never change, so an
//! old copy in a free page is as good as the current one.
//!
//! A leaf has its type, a spare byte, the number of rows (u16), the end of each value (u32), the
//! keys, and the values. All numbers are little-endian. It may span several blocks.

use std::io;

use redb::StorageBackend;

use super::blocks::BLOCK_BYTES;
use crate::codec::{ENTRY_BYTES_MAX, ENVELOPE_BYTES, FieldReader, KIND_ARCHIVED};
use crate::error::is_lost;

const LEAF: u8 = 1;

/// Reads the block at `offset` as a redb leaf, and returns the key and the record of each value
/// that looks like an archived row. The list is empty if the block is unreadable or is not a leaf.
/// Verifies no checksum.
pub(crate) fn rows_at(file: &dyn StorageBackend, offset: u64) -> io::Result<Vec<(u64, Vec<u8>)>> {
    let read = |from: usize, length: usize| {
        let mut bytes = vec![0; length];
        match file
            .read(offset + from as u64, &mut bytes)
            .map_err(io::Error::from)
        {
            Ok(()) => Ok(Some(bytes)),
            Err(error) if is_lost(&error) => Ok(None),
            Err(error) => Err(error),
        }
    };
    let block = read(0, BLOCK_BYTES)?.unwrap_or_default();
    let part = |from: usize, length: usize| match block.get(from..from + length) {
        Some(bytes) => Ok(Some(bytes.to_vec())),
        None => read(from, length),
    };
    let mut rows = Vec::new();
    for (key, from, end) in value_ranges(&block).unwrap_or_default() {
        let length = end.saturating_sub(from);
        if (ENVELOPE_BYTES..=ENTRY_BYTES_MAX).contains(&length)
            && part(from + ENVELOPE_BYTES - 1, 1)?.is_some_and(|kind| kind == [KIND_ARCHIVED])
        {
            rows.extend(part(from, length)?.map(|record| (key, record)));
        }
    }
    Ok(rows)
}

/// Each key, and where its value begins and ends. `None`: this is no such leaf.
fn value_ranges(block: &[u8]) -> Option<Vec<(u64, usize, usize)>> {
    let (&[LEAF, _, low, high], rest) = block.split_first_chunk()? else {
        return None;
    };
    let count = usize::from(u16::from_le_bytes([low, high]));
    let (ends, keys) = rest.split_at_checked(4 * count)?;
    let mut ends = FieldReader(ends);
    let mut keys = FieldReader(keys);
    let mut from = 4 + 12 * count;
    let place = |_| {
        let end = ends.u32()? as usize;
        Some((keys.u64()?, std::mem::replace(&mut from, end), end))
    };
    (0..count).map(place).collect()
}
