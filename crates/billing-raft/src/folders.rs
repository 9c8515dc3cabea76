//! Records which data folder uses which node id, and keeps this node's vote in the same durable
//! record.
//!
//! Every data folder gets a random id when it is made. Before a node answers a call, it records the
//! caller's folder under the caller's node id, and refuses any other folder under that id from then
//! on. So a machine that lost its disk cannot vote again under its old node id, and two machines
//! with one node id are detected.
//!
//! The record has only members' folders, so its size is bounded. A removed node's id stays in the
//! replicated state, and calls from it are refused there.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use billing_core::rule;
use billing_store::{LogDisk, StoreError};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::codec::{self, CodecError};
use super::types::Vote;
use crate::bounds::MEMBERS_MAX;

/// The most bytes that one known folder takes in the record. The constant below is for the rest:
/// version, own id, vote and lengths.
const KNOWN_BYTES_MAX: usize = 10 + 8;
const FRAME_BYTES_MAX: usize = 1 + 8 + (1 + 10 + 10 + 1) + 1;
const _: () =
    assert!(FRAME_BYTES_MAX + MEMBERS_MAX * KNOWN_BYTES_MAX <= billing_store::VOTE_BYTES_MAX);

/// The random id of a data folder.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FolderId(pub [u8; 8]);

impl fmt::Display for FolderId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for FolderId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// What this node stores in the place of its vote: its folder's id, the vote, and the other
/// members' folders.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Record {
    pub own: FolderId,
    pub vote: Option<Vote>,
    /// The other members' folders by node id. This node's own folder is added once every other
    /// member has recorded it.
    pub known: BTreeMap<u64, FolderId>,
}

/// Clones share the record.
#[derive(Clone)]
pub struct Folders {
    disk: Arc<dyn LogDisk>,
    record: Arc<Mutex<Record>>,
    /// Held until a changed record is durable, so that concurrent saves do not undo each other.
    saving: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Debug, thiserror::Error)]
pub enum FoldersError {
    #[error(transparent)]
    Disk(#[from] StoreError),
    #[error(transparent)]
    Codec(#[from] CodecError),
}

impl Folders {
    /// Reads the record. A new folder gets its first record, with the id `fresh`.
    pub async fn open(disk: Arc<dyn LogDisk>, fresh: FolderId) -> Result<Folders, FoldersError> {
        let (record, save) = match disk.state()?.vote {
            Some(bytes) => (codec::decode("vote record", &bytes)?, false),
            None => (
                Record {
                    own: fresh,
                    vote: None,
                    known: BTreeMap::new(),
                },
                true,
            ),
        };
        let folders = Folders {
            disk,
            record: Arc::new(Mutex::new(record)),
            saving: Arc::default(),
        };
        if save {
            folders.save(|_| ()).await?;
        }
        Ok(folders)
    }

    /// Returns the id of this node's data folder.
    pub fn own(&self) -> FolderId {
        self.with(|record| record.own)
    }

    /// Returns the last vote that is durable.
    pub fn vote(&self) -> Option<Vote> {
        self.with(|record| record.vote)
    }

    /// The folder that is recorded for `node`.
    pub fn known(&self, node: u64) -> Option<FolderId> {
        self.with(|record| record.known.get(&node).copied())
    }

    /// Resolves when the vote is durable.
    pub async fn save_vote(&self, vote: Vote) -> Result<(), StoreError> {
        if !rule!(VotePersisted) {
            let mut record = self.record.lock();
            record.vote = Some(vote);
            return Ok(());
        }
        self.save(|record| record.vote = Some(vote)).await
    }

    /// Durably records `folder` as the folder of `node`, if `node` is a member and has none yet.
    /// That write also forgets the folders of former members. Returns the recorded folder if it is
    /// another one: the caller must refuse `folder` then.
    pub async fn admit(
        &self,
        node: u64,
        folder: FolderId,
        is_member: impl Fn(u64) -> bool,
    ) -> Result<Option<FolderId>, StoreError> {
        if self.known(node).is_none() && is_member(node) {
            self.save(|record| {
                // Removed members make room for new ones. Their calls are refused anyway.
                record.known.retain(|&known, _| is_member(known));
                record.known.entry(node).or_insert(folder);
            })
            .await?;
        }
        Ok(self.known(node).filter(|&known| known != folder))
    }

    /// Whether every other member has recorded this folder, as [`Folders::known_to_all`] stored in
    /// this process or an earlier one. `own` is this node's id.
    pub fn is_known_to_all(&self, own: u64) -> bool {
        self.known(own) == Some(self.own())
    }

    /// Records that every other member has recorded this folder under this node's id, `own`.
    /// Resolves when that is durable.
    pub async fn known_to_all(&self, own: u64) -> Result<(), StoreError> {
        self.save(|record| {
            record.known.insert(own, record.own);
        })
        .await
    }

    fn with<T>(&self, read: impl FnOnce(&Record) -> T) -> T {
        read(&self.record.lock())
    }

    /// Publishes the changed record only once it is durable, because answers rest on it.
    async fn save(&self, change: impl FnOnce(&mut Record)) -> Result<(), StoreError> {
        let _saving = self.saving.lock().await;
        let mut next = self.with(Record::clone);
        change(&mut next);
        let bytes = codec::encode("vote record", &next).map_err(|error| StoreError::Misuse {
            why: error.to_string(),
        })?;
        self.disk.save_vote(bytes).await?;
        *self.record.lock() = next;
        Ok(())
    }
}
