//! Stores a growing set of byte strings as sorted runs in one redb table. An insertion into a B-tree
//! rewrites a page for each string, and a run fills whole pages. See docs/internals/storage.md.
//!
//! Each insertion adds one run of level 0. Four runs of a level are merged into one of the next. A merge
//! moves the lowest entries first, and can stop after any of them, because a reader takes the union
//! of all runs.
//!
//! A row of the table is a *block* of consecutive entries. Its key is the run and the block's last
//! entry. Its value has each entry behind its length (u16).

use std::ops::Range;

use bytes::Bytes;
use itertools::Itertools;
use redb::{AccessGuard, ReadableTable, Table};

/// How many runs of one level become one run of the next. With more, a write is cheaper and a
/// search reads more runs.
const RUNS_PER_MERGE: u64 = 4;
/// With its key, such a block fills one of redb's pages.
const BLOCK_BYTES_MAX: usize = 4_064;
const LENGTH_BYTES: usize = size_of::<u16>();
/// One step of a merge holds about this much in memory.
const MERGE_STEP_BYTES: usize = 512 * 1024;

type RunKey = &'static [u8];
pub(super) type RunTable<'a> = Table<'a, RunKey, &'static [u8]>;
pub(super) type Entry = Result<Bytes, redb::Error>;
type Block<'a> = (AccessGuard<'a, RunKey>, AccessGuard<'a, &'static [u8]>);

/// A table with runs, in a read or write transaction.
pub(super) trait Runs: ReadableTable<RunKey, &'static [u8]> {}
impl<T: ReadableTable<RunKey, &'static [u8]>> Runs for T {}

/// Identifies a run. Run `n` of a level is merged from the runs `4n` to `4n + 3` of the level below.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Run {
    level: u8,
    number: u64,
}

impl Run {
    const ID_BYTES: usize = 9;

    /// Returns the key of a block that ends with `entry`. The keys of older runs are lower.
    fn key(self, entry: &[u8]) -> Vec<u8> {
        [&[!self.level], self.number.to_be_bytes().as_slice(), entry].concat()
    }

    fn of_key(key: &[u8]) -> Result<Run, redb::Error> {
        let [level, number @ ..] = key.first_chunk::<{ Run::ID_BYTES }>().ok_or_else(damaged)?;
        Ok(Run {
            level: !level,
            number: u64::from_be_bytes(*number),
        })
    }

    /// Returns a key above those of all its blocks.
    fn end(self) -> Vec<u8> {
        let number = self.number + 1;
        Run { number, ..self }.key(&[])
    }

    /// Returns the run into which this one is merged.
    fn parent(self) -> Run {
        Run {
            level: self.level + 1,
            number: self.number / RUNS_PER_MERGE,
        }
    }

    /// Returns the number of writes up to and including the last one of this run.
    fn writes(self) -> u64 {
        (self.number + 1) * RUNS_PER_MERGE.pow(self.level.into())
    }

    /// Returns its entries from `from` on, in order. `to` is the first one to leave out.
    pub fn entries<'a, T: Runs>(
        self,
        table: &'a T,
        from: &'a [u8],
        to: Option<&'a [u8]>,
    ) -> Result<impl Iterator<Item = Entry> + use<'a, T>, redb::Error> {
        let is_past = move |entry: &[u8]| to.is_some_and(|to| entry >= to);
        let blocks = self.blocks(table, from)?;
        Ok(blocks
            .take_while_inclusive(move |block| {
                let last = |(key, _): &Block<'_>| !is_past(&key.value()[Run::ID_BYTES..]);
                block.as_ref().is_ok_and(last)
            })
            .map(move |block| decode(block?.1.value(), |entry| entry >= from && !is_past(entry)))
            .flatten_ok())
    }

    /// Returns up to `max` of its entries in `range`, from the highest down.
    pub fn last_entries(
        self,
        table: &impl Runs,
        range: Range<&[u8]>,
        max: usize,
    ) -> Result<Vec<Bytes>, redb::Error> {
        let highest = self.blocks(table, range.end)?.next();
        let lower = self.key(range.start)..self.key(range.end);
        let lower = table.range(lower.start.as_slice()..lower.end.as_slice())?;
        let mut found = Vec::new();
        for block in highest.into_iter().chain(lower.rev()) {
            let entries = decode(block?.1.value(), |entry| range.contains(&entry))?;
            found.extend(entries.into_iter().rev());
            if found.len() >= max {
                break;
            }
        }
        found.truncate(max);
        Ok(found)
    }

    /// Returns its blocks, from the first one that may hold `from`.
    fn blocks<'a>(
        self,
        table: &'a impl Runs,
        from: &[u8],
    ) -> Result<redb::Range<'a, RunKey, &'static [u8]>, redb::Error> {
        Ok(table.range(self.key(from).as_slice()..self.end().as_slice())?)
    }

    /// Stores sorted entries, which no block of the run may overlap.
    fn store(self, table: &mut RunTable<'_>, entries: &[Bytes]) -> Result<(), redb::Error> {
        let mut block = Vec::with_capacity(BLOCK_BYTES_MAX);
        for (nth, entry) in entries.iter().enumerate() {
            let length = u16::try_from(entry.len());
            let length = length.map_err(|_| redb::Error::ValueTooLarge(entry.len()))?;
            block.extend_from_slice(&length.to_le_bytes());
            block.extend_from_slice(entry);
            // The last entry also stands in the key.
            let fits = |next: &Bytes| {
                block.len() + LENGTH_BYTES + 2 * next.len() + Run::ID_BYTES <= BLOCK_BYTES_MAX
            };
            if !entries.get(nth + 1).is_some_and(fits) {
                table.insert(self.key(entry).as_slice(), block.as_slice())?;
                block.clear();
            }
        }
        Ok(())
    }

    /// Removes the unwanted entries from the first block that may hold `from`. Returns whether it
    /// had any.
    fn filter_block(
        self,
        table: &mut RunTable<'_>,
        from: &[u8],
        is_wanted: impl Fn(&[u8]) -> bool,
    ) -> Result<bool, redb::Error> {
        let (key, mut entries) = match self.blocks(table, from)?.next().transpose()? {
            Some((key, block)) => (key.value().to_vec(), decode(block.value(), |_| true)?),
            None => return Ok(false),
        };
        let count = entries.len();
        entries.retain(|entry| is_wanted(entry));
        if entries.len() < count {
            table.remove(key.as_slice())?;
            self.store(table, &entries)?;
        }
        Ok(entries.len() < count)
    }
}

fn damaged() -> redb::Error {
    redb::Error::Corrupted("a block of the index is damaged".to_owned())
}

/// Returns the wanted entries of a block.
fn decode(block: &[u8], is_wanted: impl Fn(&[u8]) -> bool) -> Result<Vec<Bytes>, redb::Error> {
    let mut entries = Vec::new();
    // Most searches want no entry of a block, so the copy waits for the first one.
    let mut copy = None;
    let mut rest = block;
    while !rest.is_empty() {
        let (length, behind) = rest.split_first_chunk().ok_or_else(damaged)?;
        let length = u16::from_le_bytes(*length).into();
        let entry;
        (entry, rest) = behind.split_at_checked(length).ok_or_else(damaged)?;
        if is_wanted(entry) {
            let copy = copy.get_or_insert_with(|| Bytes::copy_from_slice(block));
            let end = block.len() - rest.len();
            entries.push(copy.slice(end - length..end));
        }
    }
    Ok(entries)
}

/// Returns all runs, the oldest first.
pub(super) fn list(table: &impl Runs) -> Result<Vec<Run>, redb::Error> {
    let mut runs = Vec::new();
    let mut from = Vec::new();
    while let Some((key, _)) = table.range(from.as_slice()..)?.next().transpose()? {
        let run = Run::of_key(key.value())?;
        runs.push(run);
        from = run.end();
    }
    Ok(runs)
}

/// Whether a merge has begun to fill this run, or to empty it.
pub(super) fn is_in_merge(run: Run, all: &[Run]) -> bool {
    all.iter()
        .any(|other| other.parent() == run || *other == run.parent())
}

/// Returns how many writes these runs stand for.
fn writes_of(runs: &[Run]) -> u64 {
    runs.iter().map(|run| run.writes()).max().unwrap_or(0)
}

/// Returns how many writes the table has had, and how many of them have no run of their own any more.
#[cfg(feature = "sim")]
pub(super) fn writes_and_merged(table: &impl Runs) -> Result<(u64, u64), redb::Error> {
    let runs = list(table)?;
    let writes = writes_of(&runs);
    let unmerged = runs.iter().filter(|run| run.level == 0).count();
    Ok((writes, writes - unmerged as u64))
}

/// Returns each entry of the sorted sources once, in order. An error comes as soon as it is met.
pub(super) fn union(sources: Vec<impl Iterator<Item = Entry>>) -> impl Iterator<Item = Entry> {
    sources
        .into_iter()
        .kmerge_by(|one, other| one.as_ref().ok() < other.as_ref().ok())
        .dedup_by(|one, other| matches!((one, other), (Ok(one), Ok(other)) if one == other))
}

/// Stores sorted entries as a new run.
pub(super) fn add(table: &mut RunTable<'_>, entries: &[Bytes]) -> Result<(), redb::Error> {
    let number = writes_of(&list(table)?);
    Run { level: 0, number }.store(table, entries)
}

/// Removes an entry from the oldest run that has it.
pub(super) fn remove(
    table: &mut RunTable<'_>,
    runs: &[Run],
    entry: &[u8],
) -> Result<(), redb::Error> {
    for run in runs {
        if run.filter_block(table, entry, |other| other != entry)? {
            break;
        }
    }
    Ok(())
}

/// Continues the merges that are due, until about `bytes_max` are moved.
pub(super) fn merge(table: &mut RunTable<'_>, bytes_max: usize) -> Result<(), redb::Error> {
    let mut bytes = 0;
    while bytes < bytes_max {
        let runs = list(table)?;
        let writes = writes_of(&runs);
        // The lowest level first. So all four runs are complete before their merge begins.
        let parent = runs
            .iter()
            .map(|run| run.parent())
            .filter(|parent| parent.writes() <= writes)
            .min_by_key(|parent| parent.level);
        let Some(parent) = parent else {
            break;
        };
        let children = runs.into_iter().filter(|run| run.parent() == parent);
        let step_bytes = MERGE_STEP_BYTES.min(bytes_max - bytes);
        bytes += move_lowest(table, &children.collect_vec(), parent, step_bytes)?;
    }
    Ok(())
}

/// Moves about `bytes_max` of the lowest entries of `children` to the end of `parent`. Returns
/// their size.
fn move_lowest(
    table: &mut RunTable<'_>,
    children: &[Run],
    parent: Run,
    bytes_max: usize,
) -> Result<usize, redb::Error> {
    let sources = children.iter().map(|run| run.entries(&*table, &[], None));
    let mut moved = Vec::new();
    let mut bytes = 0;
    for entry in union(sources.try_collect()?) {
        let entry = entry?;
        bytes += LENGTH_BYTES + entry.len();
        moved.push(entry);
        if bytes >= bytes_max {
            break;
        }
    }
    let last = moved.last().ok_or_else(damaged)?;
    for run in children {
        let blocks = run.key(&[])..=run.key(last);
        let blocks = blocks.start().as_slice()..=blocks.end().as_slice();
        table.retain_in(blocks, |_, _| false)?;
        run.filter_block(table, &[], |entry| entry > last)?;
    }
    parent.store(table, &moved)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::{RngExt, SeedableRng, rngs::StdRng};
    use redb::{Database, TableDefinition, backends::InMemoryBackend};

    use super::*;

    const RUNS: TableDefinition<'static, RunKey, &[u8]> = TableDefinition::new("runs");

    fn in_table(
        test: impl FnOnce(&mut RunTable<'_>) -> Result<(), redb::Error>,
    ) -> Result<(), redb::Error> {
        let database = Database::builder().create_with_backend(InMemoryBackend::new())?;
        test(&mut database.begin_write()?.open_table(RUNS)?)
    }

    /// Few values, so that entries repeat, and up to 900 bytes, so that runs have many blocks.
    fn draw(random: &mut StdRng) -> Bytes {
        let value: u16 = random.random_range(0..2_000);
        let copies = usize::from(value % 450 + 1);
        value.to_be_bytes().repeat(copies).into()
    }

    fn read(table: &impl Runs, from: &[u8], to: Option<&[u8]>) -> Result<Vec<Bytes>, redb::Error> {
        let runs = list(table)?;
        let sources = runs.iter().map(|run| run.entries(table, from, to));
        union(sources.try_collect()?).collect()
    }

    #[test]
    fn reads_see_the_whole_set_however_far_the_merges_are() -> Result<(), redb::Error> {
        in_table(|table| {
            let mut random = StdRng::seed_from_u64(1);
            let mut set = BTreeSet::new();
            for _ in 0..150 {
                let count = random.random_range(0..30);
                let added: BTreeSet<_> = (0..count).map(|_| draw(&mut random)).collect();
                add(table, &added.iter().cloned().collect_vec())?;
                set.extend(added);
                merge(table, random.random_range(0..40_000))?;

                let removed = draw(&mut random);
                set.remove(&removed);
                for run in list(table)? {
                    remove(table, &[run], &removed)?;
                }

                assert!(read(table, &[], None)?.iter().eq(&set));
                let mut ends = [draw(&mut random), draw(&mut random)];
                ends.sort();
                let [from, to] = ends;
                let wanted = set.range(from.clone()..to.clone());
                assert!(read(table, &from, Some(&to))?.iter().eq(wanted.clone()));
                let mut last = BTreeSet::new();
                for run in list(table)? {
                    last.extend(run.last_entries(table, &from[..]..&to[..], 9)?);
                }
                assert!(last.iter().rev().take(9).eq(wanted.rev().take(9)));
            }
            Ok(())
        })
    }

    #[test]
    fn each_level_keeps_at_most_three_runs() -> Result<(), redb::Error> {
        in_table(|table| {
            for write in 0..255_u8 {
                add(table, &[Bytes::from(vec![write])])?;
                merge(table, usize::MAX)?;
            }
            let levels = list(table)?.iter().map(|run| run.level).collect_vec();
            assert_eq!(levels, [3, 3, 3, 2, 2, 2, 1, 1, 1, 0, 0, 0]);
            Ok(())
        })
    }
}
