//! Keeps a node with a full disk alive while the others have free space. It takes no new log
//! entries until it has free space again, and it does not lead.

use std::sync::Arc;
use std::time::Duration;

use billing_env::Clock;
use billing_store::{DiskSpace, LogDisk};

use crate::node::membership::changes::MembershipChanges;
use crate::node::membership::rules::Change;
use crate::raft::free_space::{FreeSpace, PeerFreeSpace};

const CHECK_EVERY: Duration = Duration::from_secs(1);

/// Whether the log may take entries of the leader. The leader stops its own commands earlier, so a
/// new leader can always write its first entry.
fn takes_entries(space: DiskSpace) -> bool {
    space.for_log >= space.log_reserve() / 2
}

/// Resolves when the log has space for entries of the leader. The leader sends them again after a
/// time-out. Heartbeats do not wait for this.
pub(crate) async fn until_log_has_space(log: &dyn LogDisk, clock: &dyn Clock) {
    while log.space().is_some_and(|space| !takes_entries(space)) {
        clock.sleep(CHECK_EVERY).await;
    }
}

/// Watches this node's disk. When it is full, warns once, and hands this node's leadership to a
/// voter that has free space. Returns at once on a simulated disk.
pub(crate) async fn watch(
    changes: Arc<MembershipChanges>,
    log: Arc<dyn LogDisk>,
    others: PeerFreeSpace,
) {
    let node = changes.peers.node.clone();
    let mut was_full = false;
    while let Some(space) = log.space() {
        let is_full = FreeSpace::of(Some(space)) == FreeSpace::None;
        if is_full && !was_full {
            tracing::warn!(
                free_bytes = space.free,
                "the disk is full: free space or enlarge it, and this node continues by itself"
            );
        }
        was_full = is_full;
        if is_full && node.leadership().is_some() {
            hand_over_to_node_with_space(&changes, &others).await;
        }
        // Often enough that a leader does not use up its reserve meanwhile.
        node.env.clock.sleep(node.config.heartbeat).await;
    }
}

/// Asks the nodes that have free space to lead, one after the other. A learner or a node that lags
/// is refused.
async fn hand_over_to_node_with_space(changes: &Arc<MembershipChanges>, others: &PeerFreeSpace) {
    for (successor, free) in others.known() {
        if free == Some(FreeSpace::Enough) && changes.peers.node.leadership().is_some() {
            tracing::warn!(
                heir = successor,
                "another node is to lead, because its disk has room"
            );
            let change = Change::TransferLeader {
                to: Some(successor),
            };
            changes.change_as_leader(change).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_node_still_takes_the_first_entry_of_a_new_leader() {
        let mut space = DiskSpace {
            free: 0,
            size: 1 << 30,
            for_log: 0,
        };
        assert!(!takes_entries(space));
        space.for_log = space.log_reserve() - 1;
        assert_eq!(FreeSpace::of(Some(space)), FreeSpace::None);
        assert!(takes_entries(space));
    }
}
