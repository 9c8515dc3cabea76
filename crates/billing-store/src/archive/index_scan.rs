//! Reads the index in the order of its keys, without the rows.

use std::ops::ControlFlow;

use super::health::ArchiveStage;
use super::{Archive, NAMES_BY_KEY, open};
use crate::StoreError;

/// One key of one row.
#[derive(Clone, Copy, Debug)]
pub struct IndexEntry<'a> {
    pub key: &'a [u8],
    pub name: &'a [u8],
    pub number: u64,
    pub tag: u8,
}

impl<'a> IndexEntry<'a> {
    fn parse(stored: &'a [u8], tag: u8) -> Option<Self> {
        let (rest, number) = stored.split_last_chunk()?;
        let mut parts = rest.split(|byte| *byte == 0);
        Some(Self {
            key: parts.next()?,
            name: parts.next()?,
            number: u64::from_be_bytes(*number),
            tag,
        })
    }
}

impl Archive {
    /// Shows `visit` each entry from the key `first` on, until it breaks. Fails during a repair.
    pub fn scan_index(
        &self,
        first: &[u8],
        mut visit: impl FnMut(IndexEntry<'_>) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        self.read(ArchiveStage::Whole, |transaction| {
            let Some(stored) = open(transaction, NAMES_BY_KEY)? else {
                return Ok(());
            };
            for found in stored.range(first..)? {
                let (entry, tag) = found?;
                let entry = IndexEntry::parse(entry.value(), tag.value());
                if entry.is_some_and(|entry| visit(entry).is_break()) {
                    break;
                }
            }
            Ok(())
        })
    }
}
