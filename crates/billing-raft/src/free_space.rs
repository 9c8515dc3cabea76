//! Tells the leader which followers have little free space on their disks. A follower says so in
//! the gRPC metadata of its answers to appends. Heartbeats are appends, so the leader knows within
//! one heartbeat.

use std::collections::BTreeMap;
use std::sync::Arc;

use billing_store::DiskSpace;
use parking_lot::Mutex;
use tonic::metadata::{MetadataMap, MetadataValue};

/// The metadata of an answer. Absent: there is enough free space.
const FREE_SPACE_KEY: &str = "billing-disk-room";
const LOW: &str = "low";
const NONE: &str = "none";

/// How much more a node's log may grow. The order is from none to enough.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FreeSpace {
    /// Only the log's reserve is left. The node needs it for entries in flight, and to start again.
    None,
    /// The log has space for commands that continue work, such as the result of a charge, and not
    /// for new work.
    Low,
    Enough,
}

impl FreeSpace {
    /// Classifies the free space of a disk. A disk that does not tell its size counts as large
    /// enough.
    pub fn of(space: Option<DiskSpace>) -> FreeSpace {
        let Some(space) = space else {
            return FreeSpace::Enough;
        };
        if space.for_log < space.log_reserve() {
            FreeSpace::None
        } else if space.for_log < space.new_work_reserve() {
            FreeSpace::Low
        } else {
            FreeSpace::Enough
        }
    }

    /// Adds this level to the metadata of an answer to an append. Adds nothing for `Enough`.
    pub fn announce(self, metadata: &mut MetadataMap) {
        let word = match self {
            FreeSpace::None => NONE,
            FreeSpace::Low => LOW,
            FreeSpace::Enough => return,
        };
        metadata.insert(FREE_SPACE_KEY, MetadataValue::from_static(word));
    }

    fn announced(metadata: &MetadataMap) -> FreeSpace {
        match metadata.get(FREE_SPACE_KEY).map(|word| word.as_bytes()) {
            Some(word) if word == NONE.as_bytes() => FreeSpace::None,
            Some(_) => FreeSpace::Low,
            None => FreeSpace::Enough,
        }
    }
}

/// The free space that each other node has reported last. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct PeerFreeSpace(Arc<Mutex<BTreeMap<u64, Option<FreeSpace>>>>);

impl PeerFreeSpace {
    /// Records the free space that `node` named in its answer to an append.
    pub fn answered(&self, node: u64, metadata: &MetadataMap) {
        self.0
            .lock()
            .insert(node, Some(FreeSpace::announced(metadata)));
    }

    /// Records that `node` did not answer an append.
    pub fn did_not_answer(&self, node: u64) {
        self.0.lock().insert(node, None);
    }

    /// Returns the free space of each node that was sent an append. `None`: it does not answer.
    pub fn known(&self) -> BTreeMap<u64, Option<FreeSpace>> {
        self.0.lock().clone()
    }

    /// Whether any node has reported less than enough free space.
    pub fn any_lacks(&self) -> bool {
        let lacks = |free: &Option<FreeSpace>| free.is_some_and(|free| free < FreeSpace::Enough);
        self.0.lock().values().any(lacks)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1024 * 1024 * 1024;

    fn of(for_log: u64) -> FreeSpace {
        FreeSpace::of(Some(DiskSpace {
            free: 0,
            size: GIB,
            for_log,
        }))
    }

    #[test]
    fn the_leader_learns_the_free_space_of_a_follower_from_its_answer() {
        let free_by_node = PeerFreeSpace::default();
        for free in [FreeSpace::None, FreeSpace::Low, FreeSpace::Enough] {
            let mut metadata = MetadataMap::new();
            free.announce(&mut metadata);
            free_by_node.answered(2, &metadata);
            assert_eq!(free_by_node.known()[&2], Some(free));
            assert_eq!(free_by_node.any_lacks(), free < FreeSpace::Enough);
        }
    }

    #[test]
    fn new_work_ends_before_the_last_space_is_used() {
        assert_eq!(of(GIB / 2), FreeSpace::Enough);
        assert_eq!(of(20 << 20), FreeSpace::Low);
        assert_eq!(of(10 << 20), FreeSpace::None);
        assert_eq!(
            FreeSpace::of(None),
            FreeSpace::Enough,
            "its size is not known"
        );
    }
}
