//! Finds rows by their names and index keys. Reads no row's value.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::BytesMut;
use itertools::Itertools;
use redb::ReadableTable;

use super::health::ArchiveStage;
use super::names::{self, NAMES, NAMES_BY_KEY, NameReader};
use super::runs::Run;
use super::{AUDIT, Archive, open};
use crate::StoreError;

/// Names that one call reads, to find those with a tag.
const NAMES_READ_MAX: usize = 100_000;
/// A search for distinct keys reads this many entries, and then skips those of its last key. That
/// costs about as much.
const ENTRIES_PER_SEEK: usize = 256;
/// A search for fewer keys builds no filter, because that reads all keys of their kind.
const FILTERED_KEYS_MIN: usize = 64;

/// One key of one row.
#[derive(Clone, Copy, Debug)]
pub struct IndexEntry<'a> {
    pub key: &'a [u8],
    pub name: &'a [u8],
    pub number: u64,
    pub tag: u8,
}

impl<'a> IndexEntry<'a> {
    /// An entry of [`NAMES`] gets an empty key.
    fn parse(stored: &'a [u8]) -> Result<Self, redb::Error> {
        let parse = || {
            let (rest, [0, number @ .., tag]) = stored.split_last_chunk::<10>()? else {
                return None;
            };
            let mut parts = rest.rsplit(|byte| *byte == 0);
            let name = parts.next()?;
            Some(Self {
                key: parts.next().unwrap_or_default(),
                name,
                number: u64::from_be_bytes(*number),
                tag: *tag,
            })
        };
        parse().ok_or_else(|| redb::Error::Corrupted("an entry of the index is damaged".to_owned()))
    }
}

/// A page of [`Archive::names`].
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ArchivedNames {
    /// The name and the record number of each invoice.
    pub found: Vec<(Vec<u8>, u64)>,
    /// The next page begins after this name. `None`: there is none.
    pub read_to: Option<Vec<u8>>,
}

impl Archive {
    /// Shows `visit` each entry from the key `first` on, until it breaks. Fails during a repair.
    pub fn scan_index(
        &self,
        first: &[u8],
        mut visit: impl FnMut(IndexEntry<'_>) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        self.read_index(ArchiveStage::Whole, |transaction, segment| {
            let reader = NAMES_BY_KEY.reader(transaction, &segment.batches)?;
            for entry in reader.entries(first, None, &|_| true)? {
                if visit(IndexEntry::parse(&entry?)?).is_break() {
                    break;
                }
            }
            Ok(())
        })
    }

    /// The numbers of up to `max` indexed audit rows below `before` that have this key, from the
    /// highest down. Fails during a repair.
    pub fn audit_with(&self, key: &[u8], before: u64, max: usize) -> Result<Vec<u64>, StoreError> {
        self.read_index(ArchiveStage::Whole, |transaction, segment| {
            let Some(rows) = open(transaction, AUDIT)? else {
                return Ok(Vec::new());
            };
            // An earlier release removes old rows without their keys.
            let oldest = rows.first()?.map_or(0, |(number, _)| number.value());
            let bound = |number: u64| [key, &[0, 0], &number.to_be_bytes()].concat();
            let from = bound(oldest.min(before));
            let to = bound(before);
            let reader = NAMES_BY_KEY.reader(transaction, &segment.batches)?;
            let entries = reader.last_entries(from.as_slice()..to.as_slice(), max)?;
            entries
                .iter()
                .map(|entry| Ok(IndexEntry::parse(entry)?.number))
                .collect()
        })
    }

    /// Returns up to `max` distinct index keys ([`super::IndexFields::keys`]) that begin with
    /// `prefix`, in order. Fails during a repair.
    pub fn keys(&self, prefix: &[u8], max: usize) -> Result<Vec<Vec<u8>>, StoreError> {
        self.read_index(ArchiveStage::Whole, |transaction, segment| {
            let reader = NAMES_BY_KEY.reader(transaction, &segment.batches)?;
            let mut keys: Vec<Vec<u8>> = Vec::new();
            loop {
                let from = keys.last().map_or(prefix.to_vec(), |last| above(last));
                let mut read = 0;
                for entry in reader
                    .entries(&from, None, &|_| true)?
                    .take(ENTRIES_PER_SEEK)
                {
                    let entry = entry?;
                    let key = IndexEntry::parse(&entry)?.key;
                    if keys.len() == max || !key.starts_with(prefix) {
                        return Ok(keys);
                    }
                    if keys.last().is_none_or(|last| last != key) {
                        keys.push(key.to_vec());
                    }
                    read += 1;
                }
                if read < ENTRIES_PER_SEEK {
                    return Ok(keys);
                }
            }
        })
    }

    /// Returns a page of archived invoices whose names come after `after`, sorted by name. With
    /// `key`, only the indexed invoices that have it. With `tag`, only the invoices that have it.
    ///
    /// The page ends after `max` records, or after 100,000 were read, so it may be short or empty.
    /// All records of one name stay on one page, even beyond `max`.
    pub fn names(
        &self,
        key: Option<&[u8]>,
        after: &[u8],
        tag: Option<u8>,
        max: usize,
    ) -> Result<ArchivedNames, StoreError> {
        let page = |reader: NameReader<'_>| page_of_names(&reader, key, after, tag, max, &|_| true);
        match key {
            Some(_) => self.read_index(ArchiveStage::Whole, |transaction, segment| {
                page(NAMES_BY_KEY.reader(transaction, &segment.batches)?)
            }),
            None => self.read(ArchiveStage::Indexing, |transaction| {
                page(NAMES.reader(transaction, &[])?)
            }),
        }
    }

    /// Returns the first page of [`Archive::names`] for each key. That is faster for sorted keys, and
    /// for many that begin with the same byte.
    pub fn names_of_each(
        &self,
        keys: &[Vec<u8>],
        max: usize,
    ) -> Result<Vec<ArchivedNames>, StoreError> {
        let kind = keys.iter().map(|key| key.first()).all_equal_value().ok();
        let filtered_kind = kind.flatten().filter(|_| keys.len() >= FILTERED_KEYS_MIN);
        self.read_index(ArchiveStage::Whole, |transaction, segment| {
            let reader = NAMES_BY_KEY.reader(transaction, &segment.batches)?;
            let filters = match filtered_kind {
                Some(kind) => reader.filters(&self.filters, segment.after.found, *kind)?,
                None => BTreeMap::new(),
            };
            let page = |key: &Vec<u8>| {
                let may_have = |run| filters.get(&run).is_none_or(|filter| filter.may_have(key));
                page_of_names(&reader, Some(key), &[], None, max, &may_have)
            };
            keys.iter().map(page).collect()
        })
    }
}

/// Returns bytes that sort above each entry with this key, and below those of the next key.
fn above(key: &[u8]) -> Vec<u8> {
    [key, &[1]].concat()
}

fn page_of_names(
    reader: &NameReader<'_>,
    key: Option<&[u8]>,
    after: &[u8],
    tag: Option<u8>,
    max: usize,
    may_have: &dyn Fn(Run) -> bool,
) -> Result<ArchivedNames, redb::Error> {
    let from = names::entry(&mut BytesMut::new(), key, after, u64::MAX, u8::MAX);
    let to = key.map(above);
    let mut page = ArchivedNames::default();
    for (nth, entry) in reader.entries(&from, to.as_deref(), may_have)?.enumerate() {
        let entry = entry?;
        let entry = IndexEntry::parse(&entry)?;
        let is_full = page.found.len() >= max || nth >= NAMES_READ_MAX;
        // An invoice may have several records, and they stay on one page.
        if is_full && page.read_to.as_deref() != Some(entry.name) {
            return Ok(page);
        }
        page.read_to = Some(entry.name.to_vec());
        if tag.is_none_or(|tag| tag == entry.tag) {
            page.found.push((entry.name.to_vec(), entry.number));
        }
    }
    page.read_to = None;
    Ok(page)
}
