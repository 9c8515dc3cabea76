//! Fills new data folders from a backup so that they start as one cluster: the same snapshot, a log
//! that begins after it, and a membership of their own.

use std::collections::{BTreeMap, BTreeSet};

use billing_core::Ledger;
use billing_store::Disk;

use super::codec;
use super::error::SnapshotError;
use super::folders::{FolderId, Folders, FoldersError};
use super::pieces::Offload;
use super::snapshot::{self, SnapshotDescription};
use super::types::{LeaderId, LogId, Membership, Peer, SnapshotMeta, Vote};

/// The term of the snapshot's last entry. The first election is in the next term. The entry is from
/// node 0, an id that no node has.
const TERM: u64 = 1;

#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    #[error(transparent)]
    Folder(#[from] FoldersError),
    #[error("these members make no cluster: {0}")]
    Members(String),
}

/// Fills the new data folder of `node`: writes a snapshot of `ledger` with all `members` as voters,
/// an empty log that begins after `index`, and a first vote. Then closes the log. `index` is the
/// last entry that the ledger has. The stored ledger refuses clients until `Restore` is applied.
/// Everything is durable when this resolves. After a crash in the middle the folder must not be
/// started.
pub async fn fill(
    disk: &Disk,
    node: u64,
    folder: FolderId,
    members: BTreeMap<u64, Peer>,
    mut ledger: Ledger,
    index: u64,
) -> Result<(), RestoreError> {
    ledger.await_restore();
    let last = LogId {
        leader_id: LeaderId {
            term: TERM,
            node_id: 0,
        },
        index,
    };
    let voters: BTreeSet<u64> = members.keys().copied().collect();
    let membership = openraft::Membership::new(vec![voters.clone()], members)
        .map_err(|error| RestoreError::Members(error.to_string()))?;
    let description = SnapshotDescription {
        meta: SnapshotMeta {
            last_log_id: Some(last),
            last_membership: Membership::new(Some(last), membership),
        },
        ids_used: voters,
    };
    snapshot::write(&*disk.snapshots, &description, ledger, Offload::Inline).await?;
    let marker = codec::encode("purge marker", &last).map_err(SnapshotError::Codec)?;
    let purged = disk.log.purge_through(index, marker).await;
    purged.map_err(SnapshotError::Store)?;
    let folders = Folders::open(disk.log.clone(), folder).await?;
    let voted = folders.save_vote(Vote::new(TERM, node)).await;
    voted.map_err(SnapshotError::Store)?;
    disk.log.close().await.map_err(SnapshotError::Store)?;
    Ok(())
}
