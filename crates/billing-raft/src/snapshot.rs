//! What a snapshot contains, how it is written and read, and which one is the newest intact one.
//! Works on a copy of the ledger.

use std::collections::BTreeSet;
use std::sync::Arc;

use billing_core::Ledger;
use billing_store::{
    SNAPSHOT_CHUNK_BYTES, SnapshotId, SnapshotInfo, SnapshotStore, SnapshotSum, StoreError,
};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::codec::{self, CodecError};
use super::error::SnapshotError;
use super::pieces::{self, Offload, Pieces};
use super::types::{SnapshotMeta, TypeConfig, Vote};

/// An intact snapshot in this node's store.
#[derive(Debug, Clone)]
pub struct SnapshotFile {
    pub id: SnapshotId,
    pub sum: SnapshotSum,
    /// Every node id that was ever a member's, up to this snapshot.
    pub ids_used: Arc<BTreeSet<u64>>,
}

impl SnapshotFile {
    pub fn new(info: &SnapshotInfo, ids_used: BTreeSet<u64>) -> SnapshotFile {
        SnapshotFile {
            id: info.id,
            sum: info.sum,
            ids_used: Arc::new(ids_used),
        }
    }
}

/// openraft's metadata with the file in this node's store.
pub type Snapshot = openraft::type_config::alias::SnapshotOf<TypeConfig, SnapshotFile>;

/// The part of a snapshot before the ledger: openraft's metadata, and the ids that openraft does
/// not remember.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SnapshotDescription {
    pub meta: SnapshotMeta,
    /// Also the ids of removed members, because no id is used again.
    pub ids_used: BTreeSet<u64>,
}

impl SnapshotDescription {
    pub fn encode(&self) -> Result<Bytes, CodecError> {
        codec::encode("snapshot header", self)
    }

    pub fn decode(bytes: &[u8]) -> Result<SnapshotDescription, CodecError> {
        codec::decode("snapshot header", bytes)
    }
}

/// The first message of a snapshot that is sent to another node.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SnapshotHeader {
    pub vote: Vote,
    pub description: SnapshotDescription,
    pub bytes: u64,
    pub crc32c: u32,
}

/// Writes a snapshot of `description` and `ledger`, piece by piece and without the archived
/// records. Resolves when it is durable.
pub async fn write(
    store: &dyn SnapshotStore,
    description: &SnapshotDescription,
    ledger: Ledger,
    offload: Offload,
) -> Result<SnapshotFile, SnapshotError> {
    let index = description.meta.last_log_id.map_or(0, |last| last.index);
    let mut writer = store.create(index, description.encode()?).await?;
    let mut pieces = Pieces::of_ledger(ledger, offload, SNAPSHOT_CHUNK_BYTES)?;
    while let Some(piece) = pieces.next().await? {
        writer.write(piece).await?;
    }
    let info = writer.finish(None).await?;
    Ok(SnapshotFile::new(&info, description.ids_used.clone()))
}

/// Reads a snapshot. Every byte has been compared with its checksum when this resolves.
pub async fn read(
    store: &dyn SnapshotStore,
    id: SnapshotId,
    offload: Offload,
) -> Result<Ledger, SnapshotError> {
    pieces::read_ledger(store.read(id).await?, offload).await
}

/// Returns the newest intact snapshot, and adds it to `known`. Verifies the checksums of each
/// candidate that is not in `known` yet. Logs damaged ones and moves them aside.
pub async fn newest(
    store: &dyn SnapshotStore,
    known: &mut BTreeSet<SnapshotId>,
) -> Result<Option<Snapshot>, SnapshotError> {
    for info in store.list() {
        if !known.contains(&info.id) {
            match store.verify(info.id).await {
                Ok(()) => {}
                Err(error @ StoreError::SnapshotDamaged { .. }) => {
                    tracing::error!(%error, snapshot = %info.id, "a damaged snapshot was set aside");
                    continue;
                }
                Err(error) => return Err(error.into()),
            }
            known.insert(info.id);
        }
        let description = SnapshotDescription::decode(&info.meta)?;
        return Ok(Some(Snapshot {
            meta: description.meta,
            snapshot: SnapshotFile::new(&info, description.ids_used),
        }));
    }
    Ok(None)
}
