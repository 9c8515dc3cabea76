//! Remembers the ended sessions, and finds one by its id or the oldest one. A busy ledger has a
//! million of them, so they are stored packed: about 50 bytes each, with the index.

use std::ops::Range;
use std::sync::Arc;

use super::cow::CowMap;
use super::table::hash_bytes;
use crate::records::{EndedKind, EndedSession};
use billing_types::{ClusterTime, SessionId};

/// About 70 records. A look-up that finds its hash in the index decodes one block.
const BLOCK_BYTES: usize = 2_048;

/// An index key has 24 bits of the id's hash, and then the number of a block. Numbers begin anew at
/// each start, and last for ten years at 200,000 leases a second.
const BLOCK_NUMBER_MASK: u64 = (1 << 40) - 1;

/// The ended sessions whose ids are still refused. The clone is cheap.
#[derive(Clone, Default)]
pub(crate) struct EndedSessions {
    /// The sessions that clients had opened.
    pub opened: EndedQueue,
    /// The sessions that the ledger had opened for a single lease.
    pub implicit: EndedQueue,
}

impl EndedSessions {
    /// Builds both queues from records in any order. Fails with an id that occurs twice.
    pub fn load(mut records: Vec<EndedSession>) -> Result<Self, SessionId> {
        // This is the order of `packed`, so only a snapshot of an earlier release needs sorting.
        records.sort_unstable_by_key(|ended| (is_implicit(ended), ended.at, ended.id));
        let mut loaded = Self::default();
        for ended in records {
            if loaded.contains(&ended.id) {
                return Err(ended.id);
            }
            loaded.insert(ended);
        }
        Ok(loaded)
    }

    pub fn get(&self, id: &SessionId) -> Option<EndedSession> {
        self.implicit.get(id).or_else(|| self.opened.get(id))
    }

    pub fn contains(&self, id: &SessionId) -> bool {
        self.get(id).is_some()
    }

    /// Adds a session. Its id must be new, and it must not have ended before another of its kind.
    pub fn insert(&mut self, ended: EndedSession) {
        if is_implicit(&ended) {
            self.implicit.push(ended);
        } else {
            self.opened.push(ended);
        }
    }

    pub fn remove(&mut self, id: &SessionId) -> Option<EndedSession> {
        self.implicit.remove(id).or_else(|| self.opened.remove(id))
    }

    pub fn values(&self) -> impl Iterator<Item = EndedSession> {
        self.opened.iter().chain(self.implicit.iter())
    }

    /// Returns all records as a snapshot has them, one or more at a time.
    pub fn packed(&self) -> impl Iterator<Item = Arc<Vec<u8>>> {
        self.opened.packed().chain(self.implicit.packed())
    }
}

fn is_implicit(ended: &EndedSession) -> bool {
    match ended.how {
        EndedKind::Opened => false,
        EndedKind::Leased { .. } | EndedKind::Refused(_) | EndedKind::Absent(_) => true,
    }
}

/// Ended sessions, ordered by the time of their end and then by id. The ledger forgets them in this
/// order, so the order is part of its rules.
#[derive(Clone, Default)]
pub(crate) struct EndedQueue {
    /// Packed records in order, by the number of their block. No block is empty.
    blocks: CowMap<u64, Arc<Vec<u8>>>,
    /// The number of the block that takes the next record.
    open_block: u64,
    /// One [`index_key`] for each record in `blocks`.
    index: CowMap<u64, ()>,
    /// The sessions that have ended in the newest millisecond. They are packed once it is over,
    /// because their order is not final until then.
    newest: CowMap<SessionId, EndedSession>,
}

/// A packed record, and its place.
struct PackedRecord {
    ended: EndedSession,
    block: u64,
    bytes: Range<usize>,
}

fn index_key(id: &SessionId, block: u64) -> u64 {
    (hash_bytes(id.as_bytes()) & !BLOCK_NUMBER_MASK) | block
}

/// Appends the bytes of a record to `buffer`.
fn pack(ended: &EndedSession, buffer: &mut Vec<u8>) {
    // Fails only for a sequence of unknown length, which no record has.
    postcard::to_extend(ended, buffer).expect("a record is packed into memory");
}

fn to_bytes(ended: &EndedSession) -> Vec<u8> {
    let mut bytes = Vec::new();
    pack(ended, &mut bytes);
    bytes
}

/// Decodes the records of the block with this number.
fn unpack(block: u64, packed: &[u8]) -> impl Iterator<Item = PackedRecord> {
    let mut start = 0;
    std::iter::from_fn(move || {
        if start == packed.len() {
            return None;
        }
        // Only `pack` writes these bytes.
        let (ended, rest) =
            postcard::take_from_bytes(&packed[start..]).expect("a packed record is unpacked");
        let bytes = start..packed.len() - rest.len();
        start = bytes.end;
        Some(PackedRecord {
            ended,
            block,
            bytes,
        })
    })
}

impl EndedQueue {
    pub fn len(&self) -> usize {
        self.index.len() + self.newest.len()
    }

    /// Returns the session that the ledger forgets next.
    pub fn oldest(&self) -> Option<EndedSession> {
        self.iter().next()
    }

    /// Whether the records are in order, and the index has exactly their keys.
    pub fn is_consistent(&self) -> bool {
        let order: Vec<(ClusterTime, SessionId)> =
            self.iter().map(|ended| (ended.at, ended.id)).collect();
        let is_indexed = |record: PackedRecord| {
            self.index
                .contains(&index_key(&record.ended.id, record.block))
        };
        order.len() == self.len()
            && order.is_sorted_by(|one, next| one < next)
            && self.packed_records().all(is_indexed)
    }

    fn packed_records(&self) -> impl Iterator<Item = PackedRecord> {
        self.blocks
            .iter()
            .flat_map(|(block, packed)| unpack(*block, packed))
    }

    fn iter(&self) -> impl Iterator<Item = EndedSession> {
        self.packed_records()
            .map(|record| record.ended)
            .chain(self.newest.values().cloned())
    }

    fn packed(&self) -> impl Iterator<Item = Arc<Vec<u8>>> {
        let newest = self.newest.values().map(|ended| Arc::new(to_bytes(ended)));
        self.blocks.values().cloned().chain(newest)
    }

    fn get(&self, id: &SessionId) -> Option<EndedSession> {
        match self.newest.get(id) {
            Some(ended) => Some(ended.clone()),
            None => self.find_packed(id).map(|record| record.ended),
        }
    }

    /// Searches the blocks that have a record with the id's hash, and compares the whole id.
    fn find_packed(&self, id: &SessionId) -> Option<PackedRecord> {
        let hash_bits = index_key(id, 0);
        let keys = self.index.iter_after(hash_bits.checked_sub(1).as_ref());
        for (key, ()) in keys {
            if key & !BLOCK_NUMBER_MASK != hash_bits {
                break;
            }
            let block = key & BLOCK_NUMBER_MASK;
            let mut records = unpack(block, self.blocks.get(&block)?);
            if let Some(record) = records.find(|record| record.ended.id == *id) {
                return Some(record);
            }
        }
        None
    }

    fn push(&mut self, ended: EndedSession) {
        let newest_at = self.newest.first().map(|(_, newest)| newest.at);
        if newest_at.is_some_and(|at| at != ended.at) {
            let mut record = Vec::new();
            for older in std::mem::take(&mut self.newest).values() {
                record.clear();
                pack(older, &mut record);
                self.push_packed(&older.id, &record);
            }
        }
        self.newest.insert(ended.id, ended);
    }

    fn push_packed(&mut self, id: &SessionId, record: &[u8]) {
        let open = self.blocks.get(&self.open_block);
        if open.is_some_and(|packed| packed.len() + record.len() > BLOCK_BYTES) {
            self.open_block += 1;
        }
        // Two records with the same hash bits need two blocks, so that each has a key of its own.
        while self
            .index
            .insert(index_key(id, self.open_block), ())
            .is_some()
        {
            self.open_block += 1;
        }
        if let Some(packed) = self.blocks.get_mut(&self.open_block) {
            Arc::make_mut(packed).extend_from_slice(record);
        } else {
            let mut packed = Vec::with_capacity(BLOCK_BYTES);
            packed.extend_from_slice(record);
            self.blocks.insert(self.open_block, Arc::new(packed));
        }
    }

    fn remove(&mut self, id: &SessionId) -> Option<EndedSession> {
        if let Some(ended) = self.newest.remove(id) {
            return Some(ended);
        }
        let record = self.find_packed(id)?;
        let packed = Arc::make_mut(self.blocks.get_mut(&record.block)?);
        packed.drain(record.bytes);
        if packed.is_empty() {
            self.blocks.remove(&record.block);
        } else if packed.len() < packed.capacity() / 4 {
            // Waiters that return can leave one record in each block.
            packed.shrink_to_fit();
        }
        self.index.remove(&index_key(id, record.block));
        Some(record.ended)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;
    use crate::records::QueuePlace;
    use billing_types::FencingToken;
    use billing_types::Rejection;

    /// Ids that are in no order.
    fn id(number: u64) -> SessionId {
        let mixed = u128::from(number).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
        SessionId::new(mixed.to_be_bytes())
    }

    /// An implicit session of any kind.
    fn ended(number: u64, at_ms: u64) -> EndedSession {
        let at = ClusterTime(at_ms);
        let how = match number % 3 {
            0 => EndedKind::Leased {
                token: FencingToken(number),
            },
            1 => EndedKind::Refused(Box::new(Rejection::GrantsNotYet { in_ms: number })),
            _ => EndedKind::Absent(QueuePlace {
                deadline: at,
                ticket: number,
            }),
        };
        let id = id(number);
        EndedSession { id, at, how }
    }

    fn bytes(ended: EndedSession) -> Vec<u8> {
        to_bytes(&ended)
    }

    fn all_bytes(sessions: &EndedSessions) -> Vec<u8> {
        sessions.packed().flat_map(|part| part.to_vec()).collect()
    }

    #[test]
    fn sessions_are_forgotten_by_time_and_id_and_a_clone_never_changes() {
        let mut sessions = EndedSessions::default();
        let mut model = BTreeMap::new();
        let mut clones = Vec::new();
        // The time stands still for a while, so that the newest sessions are the oldest too.
        let at_ms = |number: u64| number.clamp(2_000, 8_000) / 37;
        let place = |number: u64| (at_ms(number), id(number));
        for number in 0..10_000 {
            assert!(!sessions.contains(&id(number)));
            sessions.insert(ended(number, at_ms(number)));
            model.insert(place(number), bytes(ended(number, at_ms(number))));
            let earlier = number.saturating_sub(number * 7 % 600);
            let found = sessions.get(&id(earlier)).map(bytes);
            assert_eq!(found.as_ref(), model.get(&place(earlier)));
            if number % 3 == 0 {
                let removed = sessions.remove(&id(earlier)).map(bytes);
                assert_eq!(removed, model.remove(&place(earlier)));
            }
            if model.len() > 500 {
                let oldest = sessions.implicit.oldest().unwrap();
                let removed = sessions.remove(&oldest.id).map(bytes);
                assert_eq!(removed, model.pop_first().map(|(_, record)| record));
            }
            assert_eq!(sessions.implicit.len(), model.len());
            if number % 1_000 == 999 {
                let wanted: Vec<u8> = model.values().flatten().copied().collect();
                clones.push((sessions.clone(), wanted));
                let mut records: Vec<_> = sessions.values().collect();
                records.reverse();
                sessions = EndedSessions::load(records).unwrap();
            }
        }
        for (clone, wanted) in clones {
            assert!(clone.implicit.is_consistent());
            assert_eq!(all_bytes(&clone), wanted);
        }
    }

    #[test]
    fn two_ids_with_the_same_hash_bits_are_distinguished() {
        let mut seen = BTreeMap::new();
        let with_earlier = |number| Some((seen.insert(index_key(&id(number), 0), number)?, number));
        let mut collisions = (0..).filter_map(with_earlier);
        let (one, other) = collisions.next().unwrap();
        let mut sessions = EndedSessions::default();
        sessions.insert(ended(one, 1));
        sessions.insert(ended(other + 1, 2));
        assert!(!sessions.contains(&id(other)));
        sessions.insert(ended(other, 2));
        sessions.insert(ended(other + 2, 3));
        assert!(sessions.implicit.is_consistent());
        assert!(sessions.remove(&id(one)).is_some());
        assert!(sessions.contains(&id(other)) && !sessions.contains(&id(one)));
        let left: BTreeSet<_> = sessions.values().map(|ended| ended.id).collect();
        assert_eq!(left, (other..=other + 2).map(id).collect());
    }

    #[test]
    fn an_id_that_has_ended_twice_is_refused() {
        let opened = EndedSession {
            how: EndedKind::Opened,
            ..ended(7, 1)
        };
        let loaded = EndedSessions::load(vec![ended(7, 5), ended(8, 6), opened]);
        assert_eq!(loaded.err(), Some(id(7)));
    }
}
