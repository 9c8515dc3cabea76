//! The releases that the other nodes run. Each call between nodes names the caller's release, and
//! so does the answer to a hello.

use std::collections::BTreeMap;
use std::sync::Arc;

use billing_core::release::{OLDEST_SERVED, RELEASE};
use parking_lot::Mutex;
use tonic::Status;
use tonic::metadata::MetadataMap;

/// The gRPC metadata with the sender's release. Version 0.1 sends none.
const RELEASE_KEY: &str = "billing-release";

/// Adds this program's release to the metadata of a call or an answer.
pub fn announce_release(metadata: &mut MetadataMap) {
    metadata.insert(RELEASE_KEY, RELEASE.into());
}

/// The release that each other node has named last. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct PeerReleases(Arc<Mutex<BTreeMap<u64, u32>>>);

impl PeerReleases {
    /// Records the release that `node` names in this metadata. At a new node, forgets the others
    /// that are not members, so the map stays as small as the membership.
    pub fn record(&self, node: u64, metadata: &MetadataMap, is_member: impl Fn(u64) -> bool) {
        let named = metadata.get(RELEASE_KEY);
        let release = named.and_then(|value| value.to_str().ok()?.parse().ok());
        let mut known = self.0.lock();
        if known.insert(node, release.unwrap_or(1)).is_none() {
            known.retain(|&id, _| id == node || is_member(id));
        }
    }

    /// Returns the release that `node` has named last, if this node has heard from it.
    pub fn of(&self, node: u64) -> Option<u32> {
        self.0.lock().get(&node).copied()
    }

    /// Refuses a node that has last named a release before [`OLDEST_SERVED`]. After
    /// FAILED_PRECONDITION, every version logs the reason, goes on running and keeps its data.
    pub fn check(&self, node: u64) -> Result<(), Status> {
        if self.of(node).is_some_and(|release| release < OLDEST_SERVED) {
            return Err(Status::failed_precondition(format!(
                "node {node} runs a version before 0.8, which cannot be in one cluster with this \
                 one: stop it, and start it with the new version"
            )));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_node_is_refused_until_it_names_a_newer_release() {
        let releases = PeerReleases::default();
        let mut metadata = MetadataMap::new();
        assert!(releases.check(2).is_ok(), "no call has come yet");
        releases.record(2, &metadata, |_| true);
        assert!(releases.check(2).is_err(), "version 0.1 names no release");
        metadata.insert(RELEASE_KEY, (OLDEST_SERVED - 1).into());
        releases.record(2, &metadata, |_| true);
        assert!(releases.check(2).is_err());
        announce_release(&mut metadata);
        releases.record(2, &metadata, |_| true);
        assert!(releases.check(2).is_ok());
    }
}
