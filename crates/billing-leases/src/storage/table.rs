//! A hash table with a cheap clone. Clones share their pages, and a write copies only the page that
//! it changes. Has no order.

use std::sync::Arc;

use billing_types::InvoiceId;

/// A record that contains its own key.
pub trait Keyed {
    type Key: Ord;
    fn key(&self) -> &Self::Key;
    /// The lowest bits select the bucket.
    fn hash(key: &Self::Key) -> u64;
}

impl Keyed for InvoiceId {
    type Key = Self;
    fn key(&self) -> &Self {
        self
    }
    fn hash(key: &Self) -> u64 {
        hash_bytes(key.as_str().as_bytes())
    }
}

impl<T: Keyed> Keyed for Arc<T> {
    type Key = T::Key;
    fn key(&self) -> &T::Key {
        self.as_ref().key()
    }
    fn hash(key: &T::Key) -> u64 {
        T::hash(key)
    }
}

/// Linear hashing: the table grows by one bucket at a time, so no single insertion has to move all
/// records.
#[derive(Clone)]
pub struct Table<T> {
    pages: Vec<Arc<Page<T>>>,
    buckets: usize,
    len: usize,
}

/// The first write after a clone copies a page and touches everything that its records point at.
type Page<T> = [Vec<Entry<T>>; PAGE_BUCKETS];

#[derive(Clone)]
struct Entry<T> {
    hash: u64,
    record: T,
}

const PAGE_BUCKETS: usize = 16;
const BUCKET_RECORDS: usize = 4; // On average. Above it, one more bucket is added.

impl<T> Default for Table<T> {
    fn default() -> Self {
        Self {
            pages: Vec::new(),
            buckets: 0,
            len: 0,
        }
    }
}

impl<T: Keyed + Clone> Table<T> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Page and index of the hash's bucket. A bucket that does not exist yet is still part of the
    /// one with the highest bit cleared.
    fn position(&self, hash: u64) -> (usize, usize) {
        let mask = self.buckets.next_power_of_two() - 1;
        let hash = hash as usize;
        let full = hash & mask;
        let bucket = if full < self.buckets {
            full
        } else {
            hash & mask >> 1
        };
        (bucket / PAGE_BUCKETS, bucket % PAGE_BUCKETS)
    }

    fn bucket(&self, hash: u64) -> Option<&Vec<Entry<T>>> {
        let (page, nth) = self.position(hash);
        Some(&self.pages.get(page)?[nth])
    }

    fn bucket_mut(&mut self, hash: u64) -> Option<&mut Vec<Entry<T>>> {
        let (page, nth) = self.position(hash);
        Some(&mut Arc::make_mut(self.pages.get_mut(page)?)[nth])
    }

    pub fn get(&self, key: &T::Key) -> Option<&T> {
        let hash = T::hash(key);
        let mut known = self.bucket(hash)?.iter();
        let found = known.find(|known| known.hash == hash && known.record.key() == key);
        found.map(|found| &found.record)
    }

    pub fn contains(&self, key: &T::Key) -> bool {
        self.get(key).is_some()
    }

    pub fn get_mut(&mut self, key: &T::Key) -> Option<&mut T> {
        let hash = T::hash(key);
        let mut known = self.bucket_mut(hash)?.iter_mut();
        let found = known.find(|known| known.hash == hash && known.record.key() == key);
        found.map(|found| &mut found.record)
    }

    /// Stores a record, and returns the previous one with the same key.
    pub fn insert(&mut self, record: T) -> Option<T> {
        if let Some(known) = self.get_mut(record.key()) {
            return Some(std::mem::replace(known, record));
        }
        self.len += 1;
        if self.len > self.buckets * BUCKET_RECORDS {
            self.split();
        }
        let hash = T::hash(record.key());
        if let Some(bucket) = self.bucket_mut(hash) {
            bucket.push(Entry { hash, record });
        }
        None
    }

    /// Adds one bucket, and moves the records that belong to it.
    fn split(&mut self) {
        if self.buckets.is_multiple_of(PAGE_BUCKETS) {
            self.pages
                .push(Arc::new(std::array::from_fn(|_| Vec::new())));
        }
        let opened = self.buckets;
        let before = if opened == 0 {
            Vec::new()
        } else {
            let from = opened - (1 << opened.ilog2());
            let page = Arc::make_mut(&mut self.pages[from / PAGE_BUCKETS]);
            std::mem::take(&mut page[from % PAGE_BUCKETS])
        };
        self.buckets += 1;
        for known in before {
            if let Some(bucket) = self.bucket_mut(known.hash) {
                bucket.push(known);
            }
        }
    }

    pub fn remove(&mut self, key: &T::Key) -> Option<T> {
        let hash = T::hash(key);
        let bucket = self.bucket_mut(hash)?;
        let at = bucket
            .iter()
            .position(|known| known.hash == hash && known.record.key() == key)?;
        let removed = bucket.swap_remove(at);
        self.len -= 1;
        // A small table keeps its page, because it may be empty after each command.
        if self.len == 0 && self.pages.len() > 1 {
            *self = Self::default();
        }
        Some(removed.record)
    }

    /// Returns all records, in an order that depends on earlier insertions and removals. Sort them
    /// before the order can affect replicated state.
    pub fn values(&self) -> impl Iterator<Item = &T> {
        self.pages
            .iter()
            .flat_map(|page| page.iter())
            .flatten()
            .map(|known| &known.record)
    }
}

/// Hashes eight bytes at a time: multiply to 128 bits and fold the halves, as wyhash does. The last
/// eight bytes may overlap earlier bytes, so only shorter inputs are read byte by byte.
pub fn hash_bytes(bytes: &[u8]) -> u64 {
    const ODD: u64 = 0x9e37_79b9_7f4a_7c15; // 2^64 divided by the golden ratio.
    let fold = |word: u64| {
        let wide = u128::from(word) * u128::from(ODD);
        (wide as u64) ^ (wide >> 64) as u64
    };
    let last = match bytes.last_chunk() {
        Some(last) => u64::from_le_bytes(*last),
        None => bytes
            .iter()
            .fold(0, |word, byte| word << 8 | u64::from(*byte)),
    };
    let (eights, _) = bytes.as_chunks();
    let hash = eights.iter().fold(fold(bytes.len() as u64), |hash, eight| {
        fold(hash ^ u64::from_le_bytes(*eight))
    });
    fold(hash ^ last)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    /// A key with only three different hashes, to force collisions.
    #[derive(Clone, Debug, PartialEq, Eq)]
    struct Record(u64, u64);

    impl Keyed for Record {
        type Key = u64;
        fn key(&self) -> &u64 {
            &self.0
        }
        fn hash(key: &u64) -> u64 {
            key % 3
        }
    }

    #[test]
    fn keys_with_equal_hashes_are_distinguished() {
        let mut table = Table::default();
        let mut model = BTreeMap::new();
        for step in 0..4_000_u64 {
            let key = step * 7_919 % 23;
            if step % 5 < 3 {
                let before = table.insert(Record(key, step));
                assert_eq!(before.map(|record| record.1), model.insert(key, step));
            } else {
                let removed = table.remove(&key);
                assert_eq!(removed.map(|record| record.1), model.remove(&key));
            }
            if let Some(record) = table.get_mut(&(step % 23)) {
                record.1 += 1;
            }
            model.entry(step % 23).and_modify(|value| *value += 1);
            assert_eq!(table.len(), model.len());
            for (key, value) in &model {
                assert_eq!(table.get(key), Some(&Record(*key, *value)));
            }
            let mut names: Vec<u64> = table.values().map(|record| record.0).collect();
            names.sort_unstable();
            assert!(names.iter().eq(model.keys()));
        }
    }

    #[derive(Clone)]
    struct Spread(u64);

    impl Keyed for Spread {
        type Key = u64;
        fn key(&self) -> &u64 {
            &self.0
        }
        fn hash(key: &u64) -> u64 {
            hash_bytes(&key.to_le_bytes())
        }
    }

    #[test]
    fn every_record_is_found_while_the_table_grows_and_a_clone_never_changes() {
        let mut table = Table::default();
        let mut clones = Vec::new();
        for key in 0..5_000 {
            table.insert(Spread(key));
            if key % 7 == 0 {
                assert!(table.remove(&(key / 2)).is_some() || key / 2 % 7 == 0);
            }
            if key % 499 == 0 {
                let held: Vec<u64> = table.values().map(|record| record.0).collect();
                assert!(held.iter().all(|key| table.contains(key)));
                assert_eq!(held.len(), table.len());
                clones.push((table.clone(), held));
            }
        }
        for (clone, held) in clones {
            assert!(clone.values().map(|record| record.0).eq(held));
        }
        let most = table
            .pages
            .iter()
            .flat_map(|page| page.iter())
            .map(Vec::len);
        assert!(
            most.max() < Some(8 * BUCKET_RECORDS),
            "the records are spread over the buckets"
        );
    }

    #[test]
    fn similar_keys_have_different_lowest_bits() {
        let mut tops = [0_u32; 16];
        for n in 0..16_000 {
            let key = format!("inv-{n:09}");
            tops[(hash_bytes(key.as_bytes()) % 16) as usize] += 1;
        }
        assert!(
            tops.iter().all(|top| (800..1_200).contains(top)),
            "{tops:?}"
        );
    }
}
