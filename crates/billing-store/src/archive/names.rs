//! The two sorted sets by which the archive finds rows. Each is the union of a B-tree, which every
//! release reads, and of sorted runs, which a node writes once its upgrade is finished. The set with
//! keys also has the batches of the open segment.
//!
//! An entry is a key and a zero byte if the set has keys, the row's name, a zero byte, the row's
//! number (u64, big-endian) and its tag. A B-tree has the tag as its value.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::{Bytes, BytesMut};
use itertools::Itertools;
use redb::{ReadOnlyTable, ReadTransaction, ReadableTable, TableDefinition, WriteTransaction};

use super::filters::{KeyFilter, KeyFilters};
use super::open;
use super::runs::{self, Entry, Run};
use super::segment::{self, Batch};

/// A write merges this many times what it adds. That keeps up with as many levels of runs.
const MERGED_PER_ADDED: usize = 16;
/// So that small writes also finish a large merge.
const MERGED_BYTES_MIN: usize = 256 * 1024;
/// redb reuses no page before the commit, so a write needs this much free space.
const MERGED_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Entries share buffers of this size.
const BUFFER_BYTES: usize = 1024;

/// The tables of one set.
#[derive(Clone, Copy)]
pub(super) struct NameSet {
    pub tree: TableDefinition<'static, &'static [u8], u8>,
    pub runs: TableDefinition<'static, &'static [u8], &'static [u8]>,
}

/// All invoices, without keys.
pub(super) const NAMES: NameSet = NameSet {
    tree: TableDefinition::new("names"),
    runs: TableDefinition::new("runs of names"),
};
/// The indexed rows, under each of their keys.
pub(super) const NAMES_BY_KEY: NameSet = NameSet {
    tree: TableDefinition::new("names by key"),
    runs: TableDefinition::new("runs of names by key"),
};

/// Where a write puts its entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Destination {
    Tree,
    Run,
}

/// Returns the entry of a row, which it takes from the end of `buffer`.
pub(super) fn entry(
    buffer: &mut BytesMut,
    key: Option<&[u8]>,
    name: &[u8],
    number: u64,
    tag: u8,
) -> Bytes {
    if buffer.capacity() < key.map_or(0, <[u8]>::len) + name.len() + 11 {
        *buffer = BytesMut::with_capacity(BUFFER_BYTES);
    }
    if let Some(key) = key {
        buffer.extend_from_slice(key);
        buffer.extend_from_slice(&[0]);
    }
    for part in [name, &[0], &number.to_be_bytes(), &[tag]] {
        buffer.extend_from_slice(part);
    }
    buffer.split().freeze()
}

/// Returns an entry without its tag, and the tag.
fn split_tag(entry: &[u8]) -> (&[u8], u8) {
    entry
        .split_last()
        .map_or((entry, 0), |(tag, rest)| (rest, *tag))
}

impl NameSet {
    /// Stores sorted entries, of which no two are equal.
    pub fn insert(
        self,
        transaction: &WriteTransaction,
        destination: Destination,
        entries: &[Bytes],
    ) -> Result<(), redb::Error> {
        if entries.is_empty() {
            return Ok(());
        }
        match destination {
            Destination::Tree => {
                let mut tree = transaction.open_table(self.tree)?;
                for entry in entries {
                    let (key, tag) = split_tag(entry);
                    tree.insert(key, tag)?;
                }
                Ok(())
            }
            Destination::Run => runs::add(&mut transaction.open_table(self.runs)?, entries),
        }
    }

    /// Continues the merges of runs, at the pace that keeps up with new entries of this size.
    pub fn merge(self, transaction: &WriteTransaction, added: usize) -> Result<(), redb::Error> {
        let mut table = transaction.open_table(self.runs)?;
        let bytes = MERGED_BYTES_MIN + MERGED_PER_ADDED * added;
        runs::merge(&mut table, bytes.min(MERGED_BYTES_MAX))
    }

    /// Removes entries that were inserted once.
    pub fn remove(
        self,
        transaction: &WriteTransaction,
        mut entries: Vec<Bytes>,
    ) -> Result<(), redb::Error> {
        if entries.is_empty() {
            return Ok(());
        }
        entries.sort_unstable();
        let mut tree = transaction.open_table(self.tree)?;
        let mut table = transaction.open_table(self.runs)?;
        let all = runs::list(&table)?;
        for entry in &entries {
            if tree.remove(split_tag(entry).0)?.is_none() {
                runs::remove(&mut table, &all, entry)?;
            }
        }
        Ok(())
    }

    /// Returns a reader of the stored entries together with these `batches`.
    pub fn reader<'a>(
        self,
        transaction: &ReadTransaction,
        batches: &'a [Batch],
    ) -> Result<NameReader<'a>, redb::Error> {
        let runs = match open(transaction, self.runs)? {
            Some(table) => Some((runs::list(&table)?, table)),
            None => None,
        };
        Ok(NameReader {
            tree: open(transaction, self.tree)?,
            runs,
            batches,
        })
    }
}

/// Reads one set. A table is None if nothing was written to it yet.
pub(super) struct NameReader<'a> {
    tree: Option<ReadOnlyTable<&'static [u8], u8>>,
    runs: Option<(Vec<Run>, ReadOnlyRuns)>,
    batches: &'a [Batch],
}

type ReadOnlyRuns = ReadOnlyTable<&'static [u8], &'static [u8]>;

impl NameReader<'_> {
    /// Returns the filters for the keys that begin with the byte `kind`.
    pub fn filters(
        &self,
        built: &KeyFilters,
        found: u64,
        kind: u8,
    ) -> Result<BTreeMap<Run, KeyFilter>, redb::Error> {
        match &self.runs {
            Some((runs, table)) => built.of_runs(table, runs, found, kind),
            None => Ok(BTreeMap::new()),
        }
    }

    /// Returns the entries from `from` on, in order. `to` is the first one to leave out. Reads only
    /// the runs that `may_have` any.
    pub fn entries<'b>(
        &'b self,
        from: &'b [u8],
        to: Option<&'b [u8]>,
        may_have: &dyn Fn(Run) -> bool,
    ) -> Result<impl Iterator<Item = Entry> + use<'b>, redb::Error> {
        let mut sources = Vec::new();
        if let Some(tree) = &self.tree {
            let found = match to {
                Some(to) => tree.range(from..to)?,
                None => tree.range(from..)?,
            };
            sources.push(Box::new(with_tags(found)) as Box<dyn Iterator<Item = Entry>>);
        }
        if let Some((runs, table)) = &self.runs {
            for run in runs.iter().filter(|run| may_have(**run)) {
                sources.push(Box::new(run.entries(table, from, to)?));
            }
        }
        for batch in self.batches {
            let found = segment::between(batch, from, to);
            if !found.is_empty() {
                sources.push(Box::new(found.iter().cloned().map(Ok)));
            }
        }
        Ok(runs::union(sources))
    }

    /// Returns up to `max` entries in `range`, from the highest down.
    pub fn last_entries(&self, range: Range<&[u8]>, max: usize) -> Result<Vec<Bytes>, redb::Error> {
        let mut found = Vec::new();
        if let Some(tree) = &self.tree {
            let entries = with_tags(tree.range(range.clone())?);
            found = entries.rev().take(max).try_collect()?;
        }
        if let Some((runs, table)) = &self.runs {
            for run in runs {
                found.extend(run.last_entries(table, range.clone(), max)?);
            }
        }
        for batch in self.batches {
            let entries = segment::between(batch, range.start, Some(range.end));
            found.extend(entries.iter().rev().take(max).cloned());
        }
        found.sort_unstable();
        Ok(found.into_iter().rev().dedup().take(max).collect())
    }
}

/// Turns the rows of a B-tree into entries.
fn with_tags<'a>(
    rows: redb::Range<'a, &'static [u8], u8>,
) -> impl DoubleEndedIterator<Item = Entry> + use<'a> {
    rows.map(|row| {
        let (key, tag) = row?;
        Ok([key.value(), &[tag.value()]].concat().into())
    })
}
