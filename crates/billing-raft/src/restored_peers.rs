//! Notices a restored cluster of this ledger at a member's address. Such a node refuses every call,
//! and names its cluster in the refusal.
//!
//! Only answers to this node's own calls count. So the other node has passed the authentication of
//! nodes, and a restore at any other address is never noticed.

use billing_core::{Detail, FencingToken, RestoredCluster};
use tokio::sync::watch;
use tonic::Status;

/// The gRPC metadata of such a refusal: `TOKEN NAME`.
const RESTORED_CLUSTER: &str = "billing-restored-cluster";

/// Adds the name and the newest fencing token of this restored cluster to a refusal.
pub fn announce(refusal: &mut Status, cluster: &str, token_last: FencingToken) {
    // A cluster's name is ASCII.
    if let Ok(value) = format!("{} {cluster}", token_last.0).parse() {
        refusal.metadata_mut().insert(RESTORED_CLUSTER, value);
    }
}

/// Returns the cluster that a refusal from `address` announces.
pub fn announced(address: &str, refusal: &Status) -> Option<RestoredCluster> {
    let value = refusal.metadata().get(RESTORED_CLUSTER)?.to_str().ok()?;
    let (token, name) = value.split_once(' ')?;
    Some(RestoredCluster {
        name: Detail::new(name).ok()?,
        address: Detail::new(address).ok()?,
        token_last: FencingToken(token.parse().ok()?),
    })
}

/// The latest restore that this process has heard of. Clones share it.
#[derive(Clone, Default)]
pub struct LatestRestore(watch::Sender<Option<RestoredCluster>>);

impl LatestRestore {
    /// Call this with each error of a call to a member.
    pub fn note_refusal(&self, address: &str, refusal: &Status) {
        if let Some(other) = announced(address, refusal) {
            self.note(other);
        }
    }

    pub fn note(&self, other: RestoredCluster) {
        self.0.send_if_modified(|latest| {
            let is_later = latest
                .iter()
                .all(|known| known.token_last < other.token_last);
            if is_later {
                *latest = Some(other);
            }
            is_later
        });
    }

    pub fn forget(&self) {
        self.0.send_replace(None);
    }

    pub fn get(&self) -> Option<RestoredCluster> {
        self.0.borrow().clone()
    }

    pub fn subscribe(&self) -> watch::Receiver<Option<RestoredCluster>> {
        self.0.subscribe()
    }
}
