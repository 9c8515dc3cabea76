//! An ordered map with a cheap clone. Clones share their entries, and a write copies only the part
//! that it changes. So a snapshot can be written while the ledger applies new log entries. A small
//! map is one vector, because most sessions hold one lease.
//!
//! With `imbl` 7 in place of this map and of `table.rs`, an acquire and a release took 1.2 times
//! the instructions, and an open invoice 1.2 times the memory.

use serde::de::{MapAccess, Visitor};
use serde::ser::SerializeMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

// A search touches two or three cache lines. A write to a shared map copies all of them.
const FEW_MAX: usize = 16;
// The first write after a clone copies a leaf and touches everything that its entries point at.
const LEAF_MAX: usize = 48;
const BRANCH_MAX: usize = 128; // A clone increments one counter per branch.

#[derive(Clone)]
pub enum CowMap<K, V> {
    Few(Vec<(K, V)>),
    Many(Box<Tree<K, V>>),
}

pub struct Tree<K, V> {
    branches: Vec<Branch<K, V>>,
    len: usize,
    /// Position of the last search, since one command reads the same record several times. It may
    /// be wrong, so it is checked before it is used.
    hint: AtomicU64,
}

#[derive(Clone)]
struct Branch<K, V> {
    /// Lower than or equal to every key in this branch, and higher than every key in the previous
    /// one.
    floor: K,
    leaves: Arc<Vec<Leaf<K, V>>>,
}

#[derive(Clone)]
struct Leaf<K, V> {
    /// Like `Branch::floor`, for one leaf. Saves a pointer hop during a search.
    floor: K,
    entries: Arc<Vec<(K, V)>>,
}

/// Indexes of the branch, the leaf and the entry.
type Position = (usize, usize, usize);

impl<K: Clone, V: Clone> Clone for Tree<K, V> {
    fn clone(&self) -> Self {
        Self {
            branches: self.branches.clone(),
            len: self.len,
            hint: AtomicU64::new(0),
        }
    }
}

impl<K, V> Default for CowMap<K, V> {
    fn default() -> Self {
        Self::Few(Vec::new())
    }
}

/// The part that holds `key` or would hold it: the last one whose floor is not above it. The first
/// part also takes lower keys.
fn part_for<T, K: Ord>(parts: &[T], key: &K, floor: impl Fn(&T) -> &K) -> usize {
    parts
        .partition_point(|part| floor(part) <= key)
        .saturating_sub(1)
}

/// How many entries stay in the old part when a full one is split. Growing keys are always added to
/// the last part, so that one keeps most of its entries.
fn kept_in_split(full: usize, last: bool) -> usize {
    if last { full * 7 / 8 } else { full / 2 }
}

impl<K: Ord + Clone, V: Clone> Tree<K, V> {
    fn entries(&self, branch: usize, leaf: usize) -> Option<&[(K, V)]> {
        let leaf = self.branches.get(branch)?.leaves.get(leaf)?;
        Some(&leaf.entries)
    }

    /// Ok: the position of the key. Err: the position at which to insert it.
    fn search(&self, key: &K) -> Result<Position, Position> {
        let hint = self.hint.load(Ordering::Relaxed) as usize;
        let branch = hint >> 32;
        let leaf = hint >> 16 & 0xffff;
        let slot = hint & 0xffff;
        let guess = self
            .entries(branch, leaf)
            .and_then(|entries| entries.get(slot));
        if guess.is_some_and(|(known, _)| known == key) {
            return Ok((branch, leaf, slot));
        }
        let branch = part_for(&self.branches, key, |branch| &branch.floor);
        let leaves = &self.branches[branch].leaves;
        let leaf = part_for(leaves, key, |leaf| &leaf.floor);
        match find_slot(&leaves[leaf].entries, key) {
            Ok(slot) => {
                self.set_hint((branch, leaf, slot));
                Ok((branch, leaf, slot))
            }
            Err(slot) => Err((branch, leaf, slot)),
        }
    }

    fn set_hint(&self, (branch, leaf, slot): Position) {
        let hint = (branch << 32 | leaf << 16 | slot) as u64;
        self.hint.store(hint, Ordering::Relaxed);
    }

    fn value_mut(&mut self, (branch, leaf, slot): Position) -> &mut V {
        let leaves = Arc::make_mut(&mut self.branches[branch].leaves);
        &mut Arc::make_mut(&mut leaves[leaf].entries)[slot].1
    }

    fn insert(&mut self, key: K, value: V) -> Option<V> {
        let (at, nth, slot) = match self.search(&key) {
            Ok(place) => return Some(std::mem::replace(self.value_mut(place), value)),
            Err(place) => place,
        };
        self.len += 1;
        let last_branch = at + 1 == self.branches.len();
        let branch = &mut self.branches[at];
        let leaves = Arc::make_mut(&mut branch.leaves);
        // Only possible in the very first leaf.
        if key < leaves[nth].floor {
            leaves[nth].floor = key.clone();
            if key < branch.floor {
                branch.floor = key.clone();
            }
        }
        let last_leaf = last_branch && nth + 1 == leaves.len();
        let entries = Arc::make_mut(&mut leaves[nth].entries);
        if entries.len() == entries.capacity() {
            // A copied leaf has no spare capacity, and `insert` would double it.
            entries.reserve_exact(LEAF_MAX + 1 - entries.len());
        }
        entries.insert(slot, (key, value));
        if entries.len() <= LEAF_MAX {
            self.set_hint((at, nth, slot));
            return None;
        }
        let mut upper = Vec::with_capacity(LEAF_MAX + 1);
        upper.extend(entries.drain(kept_in_split(LEAF_MAX, last_leaf)..));
        let leaf = Leaf {
            floor: upper[0].0.clone(),
            entries: Arc::new(upper),
        };
        leaves.insert(nth + 1, leaf);
        if leaves.len() > BRANCH_MAX {
            let upper: Vec<_> = leaves
                .drain(kept_in_split(BRANCH_MAX, last_branch)..)
                .collect();
            let branch = Branch {
                floor: upper[0].floor.clone(),
                leaves: Arc::new(upper),
            };
            self.branches.insert(at + 1, branch);
        }
        None
    }

    fn remove(&mut self, key: &K) -> Option<V> {
        let (at, nth, slot) = self.search(key).ok()?;
        self.len -= 1;
        let leaves = Arc::make_mut(&mut self.branches[at].leaves);
        let entries = Arc::make_mut(&mut leaves[nth].entries);
        let (_, value) = entries.remove(slot);
        let left = entries.len();
        if left == 0 {
            leaves.remove(nth);
        } else if left < LEAF_MAX / 4
            && nth > 0
            && leaves[nth - 1].entries.len() + left <= LEAF_MAX / 2
        {
            let mut tail = leaves.remove(nth);
            let tail = std::mem::take(Arc::make_mut(&mut tail.entries));
            Arc::make_mut(&mut leaves[nth - 1].entries).extend(tail);
        } else {
            return Some(value);
        }
        let left = leaves.len();
        if left == 0 {
            self.branches.remove(at);
        } else if left < BRANCH_MAX / 4
            && at > 0
            && self.branches[at - 1].leaves.len() + left <= BRANCH_MAX / 2
        {
            let mut tail = self.branches.remove(at);
            let tail = std::mem::take(Arc::make_mut(&mut tail.leaves));
            Arc::make_mut(&mut self.branches[at - 1].leaves).extend(tail);
        }
        Some(value)
    }
}

fn find_slot<K: Ord, V>(entries: &[(K, V)], key: &K) -> Result<usize, usize> {
    entries.binary_search_by(|(known, _)| known.cmp(key))
}

impl<K: Ord + Clone, V: Clone> CowMap<K, V> {
    /// Builds a map from entries in the order of their keys, without comparing them.
    pub fn from_sorted(entries: impl IntoIterator<Item = (K, V)>) -> Self {
        let mut entries = entries.into_iter().peekable();
        let mut branches = Vec::new();
        let mut len = 0;
        while entries.peek().is_some() {
            let mut leaves = Vec::new();
            while leaves.len() < BRANCH_MAX * 3 / 4 && entries.peek().is_some() {
                let mut leaf = Vec::with_capacity(LEAF_MAX + 1);
                leaf.extend(entries.by_ref().take(LEAF_MAX * 3 / 4));
                len += leaf.len();
                leaves.push(Leaf {
                    floor: leaf[0].0.clone(),
                    entries: Arc::new(leaf),
                });
            }
            branches.push(Branch {
                floor: leaves[0].floor.clone(),
                leaves: Arc::new(leaves),
            });
        }
        if len == 0 {
            return Self::default();
        }
        let hint = AtomicU64::new(0);
        Self::Many(Box::new(Tree {
            branches,
            len,
            hint,
        }))
    }

    pub fn len(&self) -> usize {
        match self {
            Self::Few(few) => few.len(),
            Self::Many(tree) => tree.len,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn get(&self, key: &K) -> Option<&V> {
        match self {
            Self::Few(few) => find_slot(few, key).ok().map(|slot| &few[slot].1),
            Self::Many(tree) => {
                let (branch, leaf, slot) = tree.search(key).ok()?;
                Some(&tree.branches[branch].leaves[leaf].entries[slot].1)
            }
        }
    }

    pub fn contains(&self, key: &K) -> bool {
        self.get(key).is_some()
    }

    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        match self {
            Self::Few(few) => {
                let slot = find_slot(few, key).ok()?;
                Some(&mut few[slot].1)
            }
            Self::Many(tree) => {
                let place = tree.search(key).ok()?;
                Some(tree.value_mut(place))
            }
        }
    }

    /// Sets the value of a key, and returns its previous value.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self {
            Self::Few(few) => {
                match find_slot(few, &key) {
                    Ok(slot) => return Some(std::mem::replace(&mut few[slot].1, value)),
                    Err(slot) => {
                        if few.is_empty() {
                            few.reserve_exact(1);
                        }
                        few.insert(slot, (key, value));
                    }
                }
                if few.len() > FEW_MAX {
                    *self = Self::from_sorted(std::mem::take(few));
                }
                None
            }
            Self::Many(tree) => tree.insert(key, value),
        }
    }

    pub fn remove(&mut self, key: &K) -> Option<V> {
        match self {
            Self::Few(few) => {
                let slot = find_slot(few, key).ok()?;
                Some(few.remove(slot).1)
            }
            Self::Many(tree) => {
                let value = tree.remove(key)?;
                if tree.len == 0 {
                    *self = Self::default();
                }
                Some(value)
            }
        }
    }

    pub fn first(&self) -> Option<(&K, &V)> {
        self.iter().next()
    }

    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.iter_after(None)
    }

    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// Returns the entries in order, from the first key above `after`, or from the start.
    pub fn iter_after<'a>(
        &'a self,
        after: Option<&K>,
    ) -> impl Iterator<Item = (&'a K, &'a V)> + use<'a, K, V> {
        let (few, branches) = match self {
            Self::Few(few) => (few.as_slice(), [].as_slice()),
            Self::Many(tree) => ([].as_slice(), tree.branches.as_slice()),
        };
        let mut start = 0;
        let mut branch = 0;
        let mut leaf = 0;
        let mut slot = 0;
        if let Some(after) = after {
            start = few.partition_point(|(key, _)| key <= after);
            branch = part_for(branches, after, |branch| &branch.floor);
            if let Some(first) = branches.get(branch) {
                leaf = part_for(&first.leaves, after, |leaf| &leaf.floor);
                let entries = &first.leaves[leaf].entries;
                slot = entries.partition_point(|(key, _)| key <= after);
            }
        }
        let skipped = move |nth: usize, skip: usize| if nth == 0 { skip } else { 0 };
        let many = branches[branch..]
            .iter()
            .enumerate()
            .flat_map(move |(nth, branch)| &branch.leaves[skipped(nth, leaf)..])
            .enumerate()
            .flat_map(move |(nth, leaf)| &leaf.entries[skipped(nth, slot)..]);
        few[start..]
            .iter()
            .chain(many)
            .map(|(key, value)| (key, value))
    }
}

impl<K: Ord + Clone + Serialize, V: Clone + Serialize> Serialize for CowMap<K, V> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let mut map = to.serialize_map(Some(self.len()))?;
        for (key, value) in self.iter() {
            map.serialize_entry(key, value)?;
        }
        map.end()
    }
}

impl<'de, K, V> Deserialize<'de> for CowMap<K, V>
where
    K: Ord + Clone + Deserialize<'de>,
    V: Clone + Deserialize<'de>,
{
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct Entries<K, V>(PhantomData<(K, V)>);

        impl<'de, K, V> Visitor<'de> for Entries<K, V>
        where
            K: Ord + Clone + Deserialize<'de>,
            V: Clone + Deserialize<'de>,
        {
            type Value = CowMap<K, V>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a map")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Self::Value, A::Error> {
                let mut map = CowMap::default();
                while let Some((key, value)) = entries.next_entry()? {
                    map.insert(key, value);
                }
                Ok(map)
            }
        }

        from.deserialize_map(Entries(PhantomData))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::rngs::Xoshiro256PlusPlus;
    use rand::{RngExt, SeedableRng};
    use std::collections::BTreeMap;

    #[test]
    #[ignore = "long"]
    fn a_map_matches_a_btree_map_and_its_clones_never_change() {
        let mut map = CowMap::default();
        let mut model = BTreeMap::new();
        let mut random = Xoshiro256PlusPlus::seed_from_u64(7);
        let mut draw = |below: u64| random.random_range(0..below);
        let mut clones: Vec<(CowMap<u64, u64>, BTreeMap<u64, u64>)> = Vec::new();
        for step in 0..60_000_u64 {
            let key = if step % 3 == 0 { step } else { draw(3_000) };
            if draw(5) < 3 {
                assert_eq!(map.insert(key, step), model.insert(key, step));
            } else {
                assert_eq!(map.remove(&key), model.remove(&key));
            }
            let changed = draw(3_000);
            if let Some(value) = map.get_mut(&changed) {
                *value += 1;
            }
            model.entry(changed).and_modify(|value| *value += 1);
            assert_eq!(map.get(&changed), model.get(&changed));
            if step % 97 == 0 {
                let start = draw(3_000);
                assert!(map.iter_after(Some(&start)).eq(model.range(start + 1..)));
                assert!(map.iter_after(None).eq(model.iter()));
                assert_eq!(map.first(), model.first_key_value());
            }
            assert_eq!(map.len(), model.len());
            if step % 9_973 == 0 {
                clones.push((map.clone(), map.iter().map(|(k, v)| (*k, *v)).collect()));
            }
        }
        for (clone, then) in clones {
            assert!(clone.iter().eq(then.iter()));
        }
        for key in model.keys() {
            assert!(map.remove(key).is_some());
        }
        assert!(map.is_empty() && map.first().is_none());
    }
}
