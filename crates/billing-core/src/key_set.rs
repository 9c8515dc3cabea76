//! A sorted set of millions of random keys, in little more than their own 16 bytes each.
//!
//! A clone shares its memory. Random insertions into a plain [`CowMap`] would soon copy every leaf
//! while a snapshot is written. So the keys are kept in sorted arrays, called *runs*, which are
//! seldom copied. New keys collect in a small vector beside their run.

use std::sync::Arc;

use crate::cow::CowMap;
use crate::recent::merge_sorted;

/// A longer run is split.
const RUN_MAX: usize = 2_048;
/// A run's new keys are merged into it once there are this many.
const RECENT_MAX: usize = 64;

#[derive(Clone, Default)]
pub(crate) struct KeySet {
    /// The runs, each under an upper bound of its keys. The last bound is `u128::MAX`.
    runs: CowMap<u128, Run>,
    len: usize,
}

/// Both parts are sorted.
#[derive(Clone, Default)]
struct Run {
    older: Arc<[u128]>,
    recent: Vec<u128>,
}

impl Run {
    fn of(keys: &[u128]) -> Self {
        Self {
            older: keys.into(),
            recent: Vec::new(),
        }
    }

    fn iter_from(&self, first: u128) -> impl Iterator<Item = u128> {
        let [older, recent] = [&*self.older, &*self.recent]
            .map(|keys| keys[keys.partition_point(|key| *key < first)..].iter());
        merge_sorted(older, recent).copied()
    }
}

impl KeySet {
    /// Builds the set from keys that are sorted and distinct.
    pub fn from_sorted(keys: &[u128]) -> Self {
        let runs = keys.chunks(RUN_MAX / 2).map(|run| match run.last() {
            Some(last) if Some(last) != keys.last() => (*last, Run::of(run)),
            Some(_) | None => (u128::MAX, Run::of(run)),
        });
        Self {
            runs: CowMap::from_sorted(runs),
            len: keys.len(),
        }
    }

    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn contains(&self, key: u128) -> bool {
        self.iter_from(key).next() == Some(key)
    }

    /// Returns the keys in order, from the first one that is not below `first`.
    pub fn iter_from(&self, first: u128) -> impl Iterator<Item = u128> {
        let runs = self.runs.iter_after(first.checked_sub(1).as_ref());
        runs.flat_map(move |(_, run)| run.iter_from(first))
    }

    /// The run that has this key or would get it.
    fn run_mut(&mut self, key: u128) -> &mut Run {
        if self.runs.is_empty() {
            self.runs.insert(u128::MAX, Run::default());
        }
        let found = self.runs.iter_after(key.checked_sub(1).as_ref()).next();
        let bound = found.map_or(u128::MAX, |(bound, _)| *bound);
        self.runs.get_mut(&bound).expect("no run is ever removed")
    }

    /// Adds a key. Returns false if the set has it already.
    pub fn insert(&mut self, key: u128) -> bool {
        let run = self.run_mut(key);
        let (Err(_), Err(slot)) = (
            run.older.binary_search(&key),
            run.recent.binary_search(&key),
        ) else {
            return false;
        };
        run.recent.insert(slot, key);
        if run.recent.len() == RECENT_MAX {
            let keys: Vec<_> = run.iter_from(0).collect();
            let (lower, upper) = keys.split_at(if keys.len() > RUN_MAX { RUN_MAX / 2 } else { 0 });
            *run = Run::of(upper);
            if let Some(bound) = lower.last() {
                self.runs.insert(*bound, Run::of(lower));
            }
        }
        self.len += 1;
        true
    }

    /// Removes a key. Returns false if the set does not have it.
    pub fn remove(&mut self, key: u128) -> bool {
        let run = self.run_mut(key);
        if let Ok(slot) = run.recent.binary_search(&key) {
            run.recent.remove(slot);
        } else if let Ok(slot) = run.older.binary_search(&key) {
            run.older = [&run.older[..slot], &run.older[slot + 1..]].concat().into();
        } else {
            return false;
        }
        self.len -= 1;
        true
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::table::hash_bytes;

    /// One of 20,000 keys, among them the lowest and the highest.
    fn key(step: u64) -> u128 {
        u128::from(hash_bytes(&step.to_le_bytes()) % 20_000).wrapping_sub(10_000)
    }

    #[test]
    #[ignore = "long"]
    fn it_behaves_like_a_btree_set_and_a_clone_never_changes() {
        let mut set = KeySet::default();
        let mut wanted = BTreeSet::new();
        let mut clones = Vec::new();
        for step in 0..90_000 {
            let key = key(step);
            match step % 4 {
                0 => assert_eq!(set.remove(key), wanted.remove(&key)),
                _ => assert_eq!(set.insert(key), wanted.insert(key)),
            }
            let next = key.wrapping_add(1);
            assert_eq!(set.contains(next), wanted.contains(&next));
            assert!(
                set.iter_from(next)
                    .take(2)
                    .eq(wanted.range(next..).take(2).copied())
            );
            if step % 30_000 == 9_999 {
                let keys: Vec<_> = wanted.iter().copied().collect();
                clones.push((set.clone(), keys.clone()));
                if step > 30_000 {
                    set = KeySet::from_sorted(&keys);
                }
            }
        }
        clones.push((set, wanted.into_iter().collect()));
        for (clone, keys) in clones {
            assert!(clone.runs.len() > 1 && clone.len() == keys.len());
            assert!(clone.iter_from(0).eq(keys));
        }
    }
}
