//! Finds where the other members of the cluster reach this node: in the membership that its data
//! folder holds, in the log or else in the newest snapshot.

use billing_store::Disk;
use openraft::{EntryPayload, Membership};

use crate::exit::Fatal;
use crate::raft::Peer;
use crate::raft::codec;
use crate::raft::log::APPEND_BYTES_MAX;
use crate::raft::snapshot::SnapshotDescription;
use crate::raft::types::Entry;

/// Returns the addresses that the stored membership has for `node`. `None`: it lacks `node`, or has
/// no other member, so that no node has to find this one.
pub async fn recorded_address(disk: &Disk, node: u64) -> Result<Option<Peer>, Fatal> {
    let snapshot = disk.snapshots.latest();
    let snapshot_index = snapshot.as_ref().map_or(0, |info| info.id.index);
    let mut address = match snapshot {
        Some(info) => {
            let membership = SnapshotDescription::decode(&info.meta)?
                .meta
                .last_membership;
            address_in(membership.membership(), node)
        }
        None => None,
    };
    let log = disk.log.state()?;
    let purged = log.purged.map_or(0, |purged| purged.index);
    let mut next = snapshot_index.max(purged) + 1;
    // The membership after the last entry counts, committed or not, as in Raft itself.
    while let Some(last) = log.last.filter(|last| *last >= next) {
        let entries = disk.log.read_some(next..last + 1, APPEND_BYTES_MAX).await?;
        let Some(newest) = entries.last() else { break };
        next = newest.index + 1;
        for stored in &entries {
            let entry: Entry = codec::decode("log entry", &stored.bytes)?;
            if let EntryPayload::Membership(membership) = &entry.payload {
                address = address_in(membership, node);
            }
        }
    }
    Ok(address)
}

fn address_in(membership: &Membership<u64, Peer>, node: u64) -> Option<Peer> {
    let has_others = membership.nodes().any(|(&id, _)| id != node);
    membership.get_node(&node).filter(|_| has_others).cloned()
}
