//! Remembers which release each other member runs.

use std::collections::BTreeMap;

use parking_lot::Mutex;

/// The release that each other member named in its last call or answer to this node.
#[derive(Debug, Default)]
pub(crate) struct Releases(Mutex<BTreeMap<u64, u32>>);

impl Releases {
    /// Forgets nodes that are members no more, so the map stays as small as the membership.
    pub fn record<T>(&self, from: u64, release: u32, members: impl FnOnce() -> BTreeMap<u64, T>) {
        let mut known = self.0.lock();
        if known.insert(from, release).is_none() {
            let members = members();
            known.retain(|id, _| *id == from || members.contains_key(id));
        }
    }

    pub fn of(&self, node: u64) -> Option<u32> {
        self.0.lock().get(&node).copied()
    }
}
