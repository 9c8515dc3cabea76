//! Tells which stored runs lack a key, so that a search for many keys reads the disk only after a
//! hit. A filter has a hash of each key of one run and one kind, which is the key's first byte. It
//! takes four bytes for each key, and only a node that makes such searches builds it.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::runs::{self, Run, Runs};

/// The sorted hashes of the keys.
#[derive(Clone)]
pub(super) struct KeyFilter(Arc<[u32]>);

impl KeyFilter {
    fn of(table: &impl Runs, run: Run, kind: u8) -> Result<KeyFilter, redb::Error> {
        let from = [kind];
        let to = kind.checked_add(1).map(|next| [next]);
        let mut hashes = Vec::new();
        for entry in run.entries(table, &from, to.as_ref().map(<[u8; 1]>::as_slice))? {
            hashes.extend(entry?.split(|byte| *byte == 0).next().map(crc32c::crc32c));
        }
        hashes.sort_unstable();
        Ok(KeyFilter(hashes.into()))
    }

    pub fn may_have(&self, key: &[u8]) -> bool {
        self.0.binary_search(&crc32c::crc32c(key)).is_ok()
    }
}

/// The filters that were built, by [`crate::ArchiveHealth::found`], kind and run.
#[derive(Default)]
pub(super) struct KeyFilters(Mutex<BTreeMap<(u64, u8, Run), KeyFilter>>);

impl KeyFilters {
    /// Returns the filters of these runs, which are all that the table has. Builds none for a run
    /// while a merge moves entries into it or out of it. An earlier filter stays right, because a
    /// complete run gains no entry.
    pub fn of_runs(
        &self,
        table: &impl Runs,
        all: &[Run],
        found: u64,
        kind: u8,
    ) -> Result<BTreeMap<Run, KeyFilter>, redb::Error> {
        let mut built = self.0.lock();
        built.retain(|(file, _, run), _| *file == found && all.contains(run));
        let mut filters = BTreeMap::new();
        for &run in all {
            let key = (found, kind, run);
            if !built.contains_key(&key) && !runs::is_in_merge(run, all) {
                built.insert(key, KeyFilter::of(table, run, kind)?);
            }
            filters.extend(built.get(&key).map(|filter| (run, filter.clone())));
        }
        Ok(filters)
    }
}
