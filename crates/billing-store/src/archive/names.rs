//! The two sorted sets by which the archive finds rows. Each is the union of a B-tree, which every
//! release reads, and of sorted runs, which a node writes once its upgrade is finished.
//!
//! An entry is a key and a zero byte if the set has keys, the row's name, a zero byte, the row's
//! number (u64, big-endian) and its tag. A B-tree has the tag as its value.

use std::ops::Range;

use bytes::Bytes;
use itertools::{Either, Itertools};
use redb::{ReadOnlyTable, ReadTransaction, ReadableTable, TableDefinition, WriteTransaction};

use super::open;
use super::runs::{self, Entry, Run};

/// A write merges this many times what it adds. That keeps up with as many levels of runs.
const MERGED_PER_ADDED: usize = 16;
/// So that small writes also finish a large merge.
const MERGED_BYTES_MIN: usize = 256 * 1024;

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

/// Returns the entry of a row.
pub(super) fn entry(key: Option<&[u8]>, name: &[u8], number: u64, tag: u8) -> Bytes {
    let number = number.to_be_bytes();
    match key {
        Some(key) => [key, &[0], name, &[0], &number, &[tag]].concat().into(),
        None => [name, &[0], &number, &[tag]].concat().into(),
    }
}

/// Returns an entry without its tag, and the tag.
fn split_tag(entry: &[u8]) -> (&[u8], u8) {
    entry
        .split_last()
        .map_or((entry, 0), |(tag, rest)| (rest, *tag))
}

impl NameSet {
    pub fn insert(
        self,
        transaction: &WriteTransaction,
        destination: Destination,
        mut entries: Vec<Bytes>,
    ) -> Result<(), redb::Error> {
        if entries.is_empty() {
            return Ok(());
        }
        entries.sort_unstable();
        entries.dedup();
        match destination {
            Destination::Tree => {
                let mut tree = transaction.open_table(self.tree)?;
                for entry in &entries {
                    let (key, tag) = split_tag(entry);
                    tree.insert(key, tag)?;
                }
            }
            Destination::Run => {
                let mut table = transaction.open_table(self.runs)?;
                runs::add(&mut table, &entries)?;
                let added: usize = entries.iter().map(Bytes::len).sum();
                runs::merge(&mut table, MERGED_BYTES_MIN + MERGED_PER_ADDED * added)?;
            }
        }
        Ok(())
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

    pub fn reader(self, transaction: &ReadTransaction) -> Result<NameReader, redb::Error> {
        let runs = match open(transaction, self.runs)? {
            Some(table) => Some((runs::list(&table)?, table)),
            None => None,
        };
        Ok(NameReader {
            tree: open(transaction, self.tree)?,
            runs,
        })
    }
}

/// Reads one set. A table is None if nothing was written to it yet.
pub(super) struct NameReader {
    tree: Option<ReadOnlyTable<&'static [u8], u8>>,
    runs: Option<(Vec<Run>, ReadOnlyRuns)>,
}

type ReadOnlyRuns = ReadOnlyTable<&'static [u8], &'static [u8]>;

impl NameReader {
    /// Returns the entries from `from` on, in order. `to` is the first one to leave out.
    pub fn entries<'a>(
        &'a self,
        from: &'a [u8],
        to: Option<&'a [u8]>,
    ) -> Result<impl Iterator<Item = Entry> + use<'a>, redb::Error> {
        let mut sources = Vec::new();
        if let Some(tree) = &self.tree {
            let found = match to {
                Some(to) => tree.range(from..to)?,
                None => tree.range(from..)?,
            };
            sources.push(Either::Left(with_tags(found)));
        }
        if let Some((runs, table)) = &self.runs {
            for run in runs {
                sources.push(Either::Right(run.entries(table, from, to)?));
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
