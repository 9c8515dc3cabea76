//! An ordered set for members of which most leave soon. New members stay unsorted until the set is
//! read or many have gathered. The clone is cheap.

use std::cmp::Ordering;

use crate::cow::CowMap;
use crate::table::{Keyed, Table};

/// Usually more than are added between two reads, and few enough to sort in a tenth of a
/// millisecond.
const RECENT_MAX: usize = 1_024;

#[derive(Clone)]
pub(crate) struct RecentSet<K> {
    sorted: CowMap<K, ()>,
    /// Not yet in `sorted`.
    recent: Table<K>,
}

impl<K> Default for RecentSet<K> {
    fn default() -> Self {
        Self {
            sorted: CowMap::default(),
            recent: Table::default(),
        }
    }
}

impl<K: Keyed<Key = K> + Ord + Clone> RecentSet<K> {
    pub fn len(&self) -> usize {
        self.sorted.len() + self.recent.len()
    }

    /// Adds a key, which must not be a member yet.
    pub fn insert(&mut self, key: K) {
        debug_assert!(!self.sorted.contains(&key), "the key is a member already");
        if self.recent.len() == RECENT_MAX {
            for key in std::mem::take(&mut self.recent).values() {
                self.sorted.insert(key.clone(), ());
            }
        }
        self.recent.insert(key);
    }

    pub fn remove(&mut self, key: &K) {
        if self.recent.remove(key).is_none() {
            self.sorted.remove(key);
        }
    }

    /// Returns the members in order, from the first one above `after`, or from the start.
    pub fn iter_after<'a>(&'a self, after: Option<&K>) -> impl Iterator<Item = &'a K> + use<'a, K> {
        let mut recent: Vec<&K> = self
            .recent
            .values()
            .filter(|key| after.is_none_or(|after| *key > after))
            .collect();
        recent.sort_unstable();
        let sorted = self.sorted.iter_after(after).map(|(key, ())| key);
        merge_sorted(sorted, recent.into_iter())
    }
}

/// Merges two sorted sequences into one, without duplicates.
pub(crate) fn merge_sorted<'a, K: Ord + 'a>(
    left: impl Iterator<Item = &'a K>,
    right: impl Iterator<Item = &'a K>,
) -> impl Iterator<Item = &'a K> {
    let mut left = left.peekable();
    let mut right = right.peekable();
    std::iter::from_fn(move || match (left.peek(), right.peek()) {
        (Some(first), Some(second)) => match first.cmp(second) {
            Ordering::Less => left.next(),
            Ordering::Equal => right.next().and(left.next()),
            Ordering::Greater => right.next(),
        },
        (None, _) => right.next(),
        (_, None) => left.next(),
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::ids::InvoiceId;

    fn id(number: u64) -> InvoiceId {
        InvoiceId::new(&format!("inv-{number:05}")).expect("short")
    }

    #[test]
    fn a_set_matches_a_btree_set_and_its_clones_never_change() {
        let mut set = RecentSet::default();
        let mut model = BTreeSet::new();
        let mut clones = Vec::new();
        for step in 0..9_000_u64 {
            let number = step * 7_919 % 10_007;
            set.insert(id(number));
            model.insert(id(number));
            // One third of the members leave at once, one third much later, one third never.
            for leaves in [Some(step), step.checked_sub(2_500)].into_iter().flatten() {
                if leaves % 3 == u64::from(leaves != step) {
                    let number = leaves * 7_919 % 10_007;
                    set.remove(&id(number));
                    model.remove(&id(number));
                }
            }
            assert_eq!(set.len(), model.len());
            if step % 500 == 0 {
                let after = id(step);
                assert!(
                    set.iter_after(Some(&after))
                        .eq(model.range(after.clone()..).filter(|id| **id != after))
                );
                clones.push((set.clone(), model.clone()));
            }
        }
        clones.push((set, model));
        for (clone, then) in clones {
            assert!(clone.iter_after(None).eq(then.iter()));
        }
    }
}
