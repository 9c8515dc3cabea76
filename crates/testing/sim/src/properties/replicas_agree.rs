//! Invariant I7: the same log gives the same state on every node, also after crashes and snapshots.
//! No node goes back to an earlier index.
//!
//! `docs/internals/ledger.md` lists the numbered invariants.

use std::collections::BTreeMap;

use billing_core::ClusterTime;

use super::{Observation, Property, PropertyResult};

#[derive(Default)]
pub struct ReplicasAgree {
    /// By index: the first state seen there, and its node.
    hashes: BTreeMap<u64, ([u8; 32], u64)>,
    applied: BTreeMap<u64, u64>,
}

impl Property for ReplicasAgree {
    fn observe(&mut self, observation: &Observation<'_>) -> PropertyResult {
        for (&id, node) in observation.nodes {
            let state = node.state;
            let (hash, first) = *self.hashes.entry(state.index).or_insert((state.hash, id));
            if hash != state.hash {
                return Err((
                    None,
                    format!("nodes {first} and {id} differ at index {}", state.index),
                ));
            }
            let before = self.applied.insert(id, state.index).unwrap_or(0);
            if state.index < before {
                return Err((
                    None,
                    format!("node {id} went back from index {before} to {}", state.index),
                ));
            }
        }
        Ok(())
    }

    fn crashed(&mut self, node: u64) {
        self.applied.remove(&node);
    }

    fn restored(&mut self, _kept: u64, _last: ClusterTime) {
        // The new log begins at the backup's index.
        self.hashes.clear();
        self.applied.clear();
    }
}
