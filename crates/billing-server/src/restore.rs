//! `billingd restore`: creates a node's folder from a backup, offline. Refuses a damaged backup, an
//! existing folder, and a clock that is behind the backup.
//!
//! All nodes of the new cluster are made from the same file, the same peers and the same restore
//! id, which the first node draws. `cluster_name` says why nodes that were made differently never
//! work together, and `node/bootstrap/restore_meeting.rs` covers a restore that is repeated for one
//! node.

use std::io::{ErrorKind, Read, Seek};
use std::path::Path;

use billing_core::{Ledger, WallTime};
use billing_env::Env;
use billing_proto::backup::{self, BackupError, Whole};
use billing_proto::restore::RestoreId;
use billing_store::{Disk, Identity, StoreError};
use bytes::Bytes;

use crate::address::Peer;
use crate::cluster_name;
use crate::config::{Config, members};
use crate::exit::Fatal;
use crate::raft::archivist::ArchiveCopy;
use crate::raft::error::SnapshotError;
use crate::raft::folders::FolderId;
use crate::raft::restore::{RestoreError, fill};

/// The subfolder in which a restore works. At the end, `move_up` moves its files into the node's
/// folder, which may be a mounted volume and cannot be renamed.
const UNFINISHED: &str = "restoring";
const COPY_FOR_NODE: &str = "Only its owner can read a backup, so restore a copy that belongs to the node's user. With the package: \
    sudo install -m 600 -o billingd FILE /var/backups/billingd/restore.backup";

/// A verified backup and the id of its restore, from which every node of the new cluster is made.
pub struct Source<R> {
    file: R,
    whole: Whole,
    ledger: Ledger,
    id: RestoreId,
}

impl<R: Read + Seek> Source<R> {
    /// Reads and verifies the whole backup, and refuses it if this machine's clock is behind it.
    /// The error is a message for the operator.
    pub fn read(mut file: R, id: RestoreId, env: &Env) -> Result<Source<R>, String> {
        let (whole, ledger) = backup::verify(&mut file, |_| {}).map_err(|error| match error {
            BackupError::Io(error) => error.to_string(),
            other => format!("{other}; nothing was changed"),
        })?;
        backup::check_clock(&whole, &ledger, WallTime(env.clock.wall_ms()))
            .map_err(|error| format!("{error}; nothing was changed"))?;
        Ok(Source {
            file,
            whole,
            ledger,
            id,
        })
    }

    /// The identity of the folder of `node`, which is one of `peers`.
    pub fn identity(&self, node: u64, peers: &[Peer], env: &Env) -> Identity {
        Identity {
            cluster: Bytes::from(cluster_name::restored(&self.whole, self.id, peers)),
            node,
            created_unix_ms: env.clock.wall_ms(),
        }
    }

    /// Writes the backup's archive and ledger to a new disk, with `peers` as the members. The disk
    /// must have been created with [`Source::identity`]. After a crash in here the disk is
    /// incomplete, and no node may start from it.
    pub async fn fill(
        mut self,
        disk: &Disk,
        node: u64,
        peers: &[Peer],
        env: &Env,
    ) -> Result<(), RestoreError> {
        let mut drawn = [0; 8];
        env.random.fill(&mut drawn);
        let index = self.whole.header.applied_index;
        if self.ledger.release_in_use() > 1 {
            let copied = copy_archive(&mut self.file, &self.ledger, disk);
            copied.map_err(SnapshotError::Store)?;
        }
        let folder = FolderId(drawn);
        let members = members(peers);
        fill(disk, node, folder, members, self.ledger, index).await
    }
}

/// Copies the archived records of a backup to a new disk.
fn copy_archive(
    from: &mut (impl Read + Seek),
    ledger: &Ledger,
    disk: &Disk,
) -> Result<(), StoreError> {
    let mut copy = ArchiveCopy::to(&disk.archive, ledger);
    let copied = backup::verify_with(from, |_| {}, &mut |archived| copy.add(archived));
    match copied {
        Ok((_, ledger)) => copy.finish(&ledger),
        Err(error) => Err(StoreError::from(std::io::Error::from(error))),
    }
}

/// Messages for the operator after a restore.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restored {
    /// The restored ledger and the restore id.
    pub summary: String,
    /// How to restore the other nodes, after the first one.
    pub next: Option<String>,
}

/// Creates the folder of `config` from `file`. Without `given_id` this is the first node of the
/// restore, and an id is drawn. Refuses a backup of another ledger than `--ledger-id`, a folder
/// that is not empty, and the remains of an interrupted restore. Returns the messages for the
/// operator.
pub fn run(
    file: &Path,
    given_id: Option<RestoreId>,
    config: &Config,
    env: &Env,
) -> Result<Restored, Fatal> {
    let refused = |why: String| Fatal::Settings(format!("{}: {why}", file.display()));
    let opened = billing_env::open_regular_file(file).map_err(|error| {
        if error.kind() == ErrorKind::PermissionDenied {
            refused(format!("{error}. {COPY_FOR_NODE}"))
        } else {
            refused(error.to_string())
        }
    })?;
    let id = given_id.unwrap_or_else(|| {
        let mut drawn = [0; RestoreId::BYTES];
        env.random.fill(&mut drawn);
        RestoreId(drawn)
    });
    let source = Source::read(opened, id, env).map_err(refused)?;
    let header = &source.whole.header;
    if let Some(named) = &config.settings.ledger_id
        && named.as_str() != header.ledger_id
    {
        return Err(refused(format!(
            "it is a backup of ledger {}, not of {named}; nothing was changed",
            header.ledger_id
        )));
    }
    let ledger_id = header.ledger_id.clone();
    let index = header.applied_index;
    let folder = &config.settings.data_dir;
    let unfinished = folder.join(UNFINISHED);
    if unfinished.exists() {
        return Err(Fatal::Settings(format!(
            "an interrupted restore has left {}: remove it, then repeat the command",
            unfinished.display()
        )));
    }
    billing_store::check_vacant(folder).map_err(not_vacant)?;
    let identity = source.identity(config.settings.node_id, &config.settings.peers, env);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Fatal::Bug(format!("the runtime cannot start: {error}")))?;
    runtime.block_on(async {
        let disk = billing_store::create(&unfinished, &identity)?;
        let filled = source
            .fill(&disk, config.settings.node_id, &config.settings.peers, env)
            .await;
        filled.map_err(fatal)
    })?;
    // Ends the log's thread, which has files open in the folder that is moved now.
    drop(runtime);
    billing_store::move_up(&unfinished).map_err(not_vacant)?;
    let summary = format!(
        "restored ledger {} as of entry {index} into {}: node {} of {}\nrestore id: {id}",
        ledger_id,
        folder.display(),
        config.settings.node_id,
        config.settings.peers.len()
    );
    let next = (given_id.is_none() && config.settings.peers.len() > 1).then(|| {
        format!(
            "restore each of the other nodes with --restore-id {id}, the same file and the same --peers: without that id a node \
             belongs to another restore. Then start all nodes: none works before it has met all others"
        )
    });
    Ok(Restored { summary, next })
}

/// The error for a folder that is not empty, which a restore never overwrites.
fn not_vacant(error: StoreError) -> Fatal {
    match error {
        StoreError::AlreadyMade { .. } | StoreError::NotOurs { .. } => Fatal::RestoreOver(error),
        other => Fatal::Store(other),
    }
}

fn fatal(error: RestoreError) -> Fatal {
    use crate::raft::folders::FoldersError;
    match error {
        RestoreError::Snapshot(SnapshotError::Store(error))
        | RestoreError::Folder(FoldersError::Disk(error)) => Fatal::Store(error),
        RestoreError::Members(_) => Fatal::Settings(error.to_string()),
        RestoreError::Snapshot(_) | RestoreError::Folder(_) => Fatal::Bug(error.to_string()),
    }
}
