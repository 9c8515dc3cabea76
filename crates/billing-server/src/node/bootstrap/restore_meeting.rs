//! After a restore, a node takes part only once it has met every other node of the restore. Before
//! that it neither votes nor stands for election nor accepts log entries; it only sends and answers
//! hellos. docs/internals/elections.md proves that this keeps a node id from voting twice.
//!
//! A *hello* is the call in which two nodes check each other's cluster, id and data folder. This
//! node has *met* another one when that one has answered its hello.

use std::collections::BTreeSet;

use parking_lot::Mutex;

use crate::node::id_list;
use crate::raft::folders::Folders;
use crate::raft::replica::Replica;
use crate::raft::types::Membership;

/// The nodes that this node must meet before it takes part.
#[derive(Debug)]
pub(crate) struct RestoreMeeting {
    node: u64,
    /// `None`: this node takes part. Empty: it has met all, and this is not durable yet.
    missing: Mutex<Option<BTreeSet<u64>>>,
}

impl RestoreMeeting {
    /// Finds out which nodes this node must meet: all other members if it starts from a restore and
    /// has not met them before, and otherwise none. Call this once the state is read from disk, and
    /// before openraft runs.
    pub fn due(node: u64, replica: &Replica, folders: &Folders) -> RestoreMeeting {
        let state = replica.state();
        // A node that joins later may get the snapshot of the restore too. It must not wait for the
        // restored nodes, because it may be the replacement of one.
        let due = state.ledger.awaits_restore()
            && is_restored_node(&state.membership, node)
            && !folders.is_known_to_all(node);
        let members = state.membership.membership().nodes().map(|(&id, _)| id);
        let missing = due.then(|| members.filter(|&id| id != node).collect());
        RestoreMeeting {
            node,
            missing: Mutex::new(missing),
        }
    }

    /// Whether this node may vote and accept log entries.
    pub fn is_over(&self) -> bool {
        self.missing.lock().is_none()
    }

    /// Returns a message that names the nodes not met yet, or `None` once this node takes part.
    pub fn why_not_yet(&self) -> Option<String> {
        self.missing().map(|missing| why(self.node, &missing))
    }

    /// Returns the nodes that have not answered yet, or `None` once this node takes part.
    pub fn missing(&self) -> Option<BTreeSet<u64>> {
        self.missing.lock().clone()
    }

    /// Records that node `other` has answered a hello.
    pub fn met(&self, other: u64) {
        if let Some(missing) = &mut *self.missing.lock() {
            missing.remove(&other);
        }
    }

    /// Lets this node take part. Call this once it is durable that the node has met all others.
    pub fn end(&self) {
        *self.missing.lock() = None;
    }
}

/// Whether the restore wrote `membership`, with `node` in it. The restore writes its entry as node
/// 0, an id that no leader has.
fn is_restored_node(membership: &Membership, node: u64) -> bool {
    let entry = membership.log_id();
    entry.is_some_and(|entry| entry.leader_id.node_id == 0)
        && membership.membership().get_node(&node).is_some()
}

fn why(node: u64, missing: &BTreeSet<u64>) -> String {
    let whom = match missing.len() {
        0 => "is about to write down that it has met all others".to_owned(),
        1 => format!("has not met node {} yet", id_list(missing)),
        _ => format!("has not met nodes {} yet", id_list(missing)),
    };
    format!(
        "the cluster is being restored: node {node} {whom}, and takes no part before it has met everybody: start all nodes of the restore"
    )
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use billing_core::Ledger;
    use billing_env::Env;
    use billing_store::{Identity, LogDisk};

    use super::*;
    use crate::raft::clock::LeaderClock;
    use crate::raft::fail_stop::FailStop;
    use crate::raft::folders::FolderId;
    use crate::raft::types::{LeaderId, LogId, Peer};

    async fn folders(disk: &Arc<dyn LogDisk>, drawn: u8) -> Folders {
        Folders::open(disk.clone(), FolderId([drawn; 8]))
            .await
            .expect("a record")
    }

    /// Nodes 1 and 2, as of an entry from `leader`.
    fn membership(leader: u64) -> Membership {
        let peer = |id| Peer {
            raft: format!("node-{id}:7201"),
            client: format!("node-{id}:7101"),
        };
        let nodes = BTreeMap::from([1, 2].map(|id| (id, peer(id))));
        let members = openraft::Membership::new(vec![BTreeSet::from([1, 2])], nodes);
        let leader_id = LeaderId {
            term: 1,
            node_id: leader,
        };
        Membership::new(Some(LogId::new(leader_id, 7)), members.expect("members"))
    }

    fn replica(awaits_restore: bool) -> Replica {
        let clock = LeaderClock::new(2, Env::real().clock);
        let replica = Replica::new(clock, FailStop::new(|_| {}));
        let mut ledger = Ledger::new(billing_core::Config::default());
        if awaits_restore {
            ledger.await_restore();
        }
        replica.state_mut().ledger = ledger;
        replica.state_mut().membership = membership(0);
        replica
    }

    #[tokio::test]
    async fn a_meeting_is_due_only_after_a_restore_and_until_it_is_recorded() {
        let folder = tempfile::tempdir().expect("a folder");
        let identity = Identity {
            cluster: "demo+1".into(),
            node: 2,
            created_unix_ms: 0,
        };
        let disk = billing_store::create(&folder.path().join("node"), &identity).expect("a disk");
        let first = folders(&disk.log, 1).await;
        assert!(RestoreMeeting::due(2, &replica(false), &first).is_over());
        assert!(!RestoreMeeting::due(2, &replica(true), &first).is_over());
        // The first folder knows node 1, and node 1 may not know it.
        first
            .admit(1, FolderId([7; 8]), |_| true)
            .await
            .expect("admitted");
        let again = folders(&disk.log, 2).await;
        assert!(!RestoreMeeting::due(2, &replica(true), &again).is_over());
        again.known_to_all(2).await.expect("written down");
        let again = folders(&disk.log, 3).await;
        assert!(RestoreMeeting::due(2, &replica(true), &again).is_over());
        assert_eq!(again.own(), FolderId([1; 8]));
        assert_eq!(again.known(1), Some(FolderId([7; 8])));
    }

    #[test]
    fn a_node_that_has_joined_is_no_restored_node() {
        assert!(is_restored_node(&membership(0), 2));
        assert!(!is_restored_node(&membership(0), 3), "before its entry");
        assert!(!is_restored_node(&membership(1), 2), "after its entry");
    }

    #[test]
    fn a_node_names_the_nodes_that_it_waits_for() {
        let meeting = RestoreMeeting {
            node: 2,
            missing: Mutex::new(Some(BTreeSet::from([1, 3]))),
        };
        let why = meeting.why_not_yet().unwrap_or_default();
        assert!(why.contains("node 2 has not met nodes 1, 3 yet"), "{why}");
        meeting.met(1);
        let why = meeting.why_not_yet().unwrap_or_default();
        assert!(why.contains("node 2 has not met node 3 yet"), "{why}");
        meeting.met(3);
        assert!(!meeting.is_over(), "not before it is written down");
        meeting.end();
        assert_eq!(meeting.why_not_yet(), None);
    }
}
