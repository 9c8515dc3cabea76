//! Creates and opens a node's folder. Opening never creates a node, and creating never overwrites
//! one. Opening upgrades a folder of an older format.
//!
//! ```text
//! lock         locked (flock) by the process that has the folder open
//! identity     format version, cluster, node; written last, so a folder without it is unfinished
//! creating     exists while the folder is being created; marks leftovers that may be removed
//! log/, high   sled's files and the log's high-water mark: log/sled_disk/
//! journal      the write-ahead log: log/journal.rs
//! snapshots/   the newest snapshots: snapshot/store.rs
//! archive*     old invoices and audit records: archive/files.rs
//! ```

pub(crate) mod identity;
mod permissions;

use std::fs;
use std::path::Path;
use std::sync::Arc;

use self::identity::{CLUSTER_BYTES_MAX, IDENTITY_FILE, Identity};
use self::permissions::{LOST_AND_FOUND, restrict_to_owner};
use crate::archive::files::{ARCHIVE, ARCHIVE_SUMS, ARCHIVE_TEMPORARY};
use crate::codec::FORMAT;
use crate::error::io;
use crate::file_system::durable_files::{
    FileLock, LOCK_FILE, lock, names, sync_folder, write_durably,
};
use crate::file_system::watched_file::WatchedFile;
use crate::log::journal::JOURNAL_BYTES;
use crate::log::sled_disk;
use crate::snapshot::files::SnapshotFolder;
use crate::snapshot::store::FileSnapshotStore;
use crate::{Archive, LogCheck, LogDisk, SnapshotStore, StoreError};

const IDENTITY_TEMPORARY: &str = "identity.tmp";
const CREATING: &str = "creating";
const SNAPSHOTS: &str = "snapshots";

/// A node's open disk. Clones share it. Its futures need a tokio runtime.
///
/// Another process can open the folder after the last clone, snapshot reader and snapshot writer is
/// dropped. Dropping the log waits until all queued changes are written.
#[derive(Clone)]
pub struct Disk {
    pub log: Arc<dyn LogDisk>,
    /// `None` on a simulated disk, which has no such files.
    pub log_check: Option<Arc<LogCheck>>,
    pub snapshots: Arc<dyn SnapshotStore>,
    pub archive: Archive,
    pub identity: Identity,
}

/// Reads whose folder it is, without locking it. `None` if the folder is missing, unfinished or
/// holds no node.
pub fn inspect(folder: &Path) -> Result<Option<Identity>, StoreError> {
    Ok(read_identity(folder)?.map(|(identity, _)| identity))
}

fn read_identity(folder: &Path) -> Result<Option<(Identity, u32)>, StoreError> {
    let path = folder.join(IDENTITY_FILE);
    match fs::read(&path) {
        Ok(file) => identity::decode(&path, &file).map(Some),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(StoreError::io("reading", &path, error)),
    }
}

/// Creates a node's folder, with its parents, and opens it.
///
/// Fails with [`StoreError::AlreadyMade`] if the folder holds a node, and with
/// [`StoreError::NotOurs`] if it holds other files. Removes leftovers of an interrupted creation.
/// After a crash there is either no node or a complete one.
pub fn create(folder: &Path, identity: &Identity) -> Result<Disk, StoreError> {
    create_with_journal(folder, identity, JOURNAL_BYTES)
}

/// Like [`create`], with a journal of `journal_bytes`: a multiple of 512, above 8 KiB. For tests
/// that need a journal which is soon full.
pub fn create_with_journal(
    folder: &Path,
    identity: &Identity,
    journal_bytes: u64,
) -> Result<Disk, StoreError> {
    if identity.cluster.is_empty() || identity.cluster.len() > CLUSTER_BYTES_MAX {
        return Err(StoreError::misuse(format!(
            "a cluster id has 1 to {CLUSTER_BYTES_MAX} bytes, not {}",
            identity.cluster.len()
        )));
    }
    fs::create_dir_all(folder).map_err(io("creating", folder))?;
    let lock = lock(folder)?;
    begin_creating(folder, None)?;
    sled_disk::create(folder, identity::seed(identity), journal_bytes)?;
    let snapshots = folder.join(SNAPSHOTS);
    fs::create_dir(&snapshots).map_err(io("creating", &snapshots))?;
    sync_folder(&snapshots)?;
    write_identity(folder, identity)?;
    sync_parent(folder)?;
    finish_creating(folder)?;
    open_locked(folder, identity.clone(), lock)
}

/// Moves the files of a new node from the folder `made` into its parent folder, and removes `made`.
/// [`create`] must have created `made`. No process may have `made` open.
///
/// A restore needs this: it fills a new node before that node may be opened, and the node's folder
/// may be a mounted volume, which cannot be renamed. Fails like [`create`]. After a crash there is
/// either no node or a complete one.
pub fn move_up(made: &Path) -> Result<(), StoreError> {
    let folder = made
        .parent()
        .ok_or_else(|| StoreError::misuse("the root folder has no parent".to_owned()))?;
    let _lock = lock(folder)?;
    begin_creating(folder, Some(made))?;
    let move_file =
        |name: &str| fs::rename(made.join(name), folder.join(name)).map_err(io("moving", made));
    for name in names(made)? {
        if ![LOCK_FILE, IDENTITY_FILE].contains(&name.as_str()) {
            move_file(&name)?;
        }
    }
    sync_folder(folder)?;
    move_file(IDENTITY_FILE)?;
    sync_folder(folder)?;
    sync_parent(folder)?;
    fs::remove_dir_all(made).map_err(io("removing", made))?;
    finish_creating(folder)
}

/// Fails if [`create`] would refuse the folder. Changes nothing.
pub fn check_vacant(folder: &Path) -> Result<(), StoreError> {
    check_has_no_node(folder)?;
    if folder.exists() {
        is_unfinished(folder, None)?;
    }
    Ok(())
}

fn check_has_no_node(folder: &Path) -> Result<(), StoreError> {
    match inspect(folder)? {
        Some(found) => Err(StoreError::AlreadyMade {
            folder: folder.to_owned(),
            node: found.node,
        }),
        None => Ok(()),
    }
}

/// Checks that the folder may become a node's, removes leftovers, and marks it as unfinished.
/// `except` is a folder inside it that may exist.
fn begin_creating(folder: &Path, except: Option<&Path>) -> Result<(), StoreError> {
    check_has_no_node(folder)?;
    remove_leftovers(folder, except)?;
    restrict_to_owner(folder);
    write_durably(&folder.join(CREATING), b"")?;
    sync_folder(folder)
}

fn finish_creating(folder: &Path) -> Result<(), StoreError> {
    let mark = folder.join(CREATING);
    if mark.exists() {
        fs::remove_file(&mark).map_err(io("removing", &mark))?;
        sync_folder(folder)?;
    }
    Ok(())
}

/// Whether an interrupted creation left its mark. Without the mark, a folder with other files than
/// `except` is refused: it may hold a node that lost its identity file.
fn is_unfinished(folder: &Path, except: Option<&Path>) -> Result<bool, StoreError> {
    let names = names(folder)?;
    if names.iter().any(|name| name == CREATING) {
        return Ok(true);
    }
    let may_exist = |name: &str| {
        [LOCK_FILE, LOST_AND_FOUND].contains(&name)
            || except.is_some_and(|path| path.ends_with(name))
    };
    match names.iter().find(|name| !may_exist(name)) {
        Some(found) => Err(StoreError::NotOurs {
            folder: folder.to_owned(),
            found: format!("it holds {found}"),
        }),
        None => Ok(false),
    }
}

fn remove_leftovers(folder: &Path, except: Option<&Path>) -> Result<(), StoreError> {
    if !is_unfinished(folder, except)? {
        return Ok(());
    }
    for name in ["log", SNAPSHOTS] {
        let path = folder.join(name);
        if path.exists() {
            fs::remove_dir_all(&path).map_err(io("removing", &path))?;
        }
    }
    for name in [
        "high",
        "journal",
        ARCHIVE,
        ARCHIVE_SUMS,
        ARCHIVE_TEMPORARY,
        IDENTITY_TEMPORARY,
    ] {
        let path = folder.join(name);
        if path.exists() {
            fs::remove_file(&path).map_err(io("removing", &path))?;
        }
    }
    sync_folder(folder)
}

fn sync_parent(folder: &Path) -> Result<(), StoreError> {
    match folder.parent() {
        // A relative path of one component has an empty parent: the current folder.
        Some(parent) if parent.as_os_str().is_empty() => sync_folder(Path::new(".")),
        Some(parent) => sync_folder(parent),
        None => Ok(()),
    }
}

/// Writes or replaces the identity file, durably.
fn write_identity(folder: &Path, identity: &Identity) -> Result<(), StoreError> {
    let temporary = folder.join(IDENTITY_TEMPORARY);
    write_durably(&temporary, &identity::encode(identity))?;
    sync_folder(folder)?;
    fs::rename(&temporary, folder.join(IDENTITY_FILE)).map_err(io("renaming", &temporary))?;
    sync_folder(folder)
}

/// Upgrades a folder to the newest format. The identity file is replaced last: after a crash before
/// that, the folder still has the older format, and the next start upgrades it again.
fn upgrade(folder: &Path, identity: &Identity, format: u32) -> Result<(), StoreError> {
    if format == FORMAT {
        // An earlier upgrade may have been killed before the new identity file was durable. It must
        // be before anything is acknowledged.
        return sync_folder(folder);
    }
    sled_disk::add_journal(folder, identity::seed(identity))?;
    write_identity(folder, identity)?;
    tracing::info!(folder = %folder.display(), from = format, to = FORMAT, "upgraded");
    Ok(())
}

/// Locks and opens the folder of node `node`. `cluster` is compared if it is known. Blocks while it
/// replays the journal and verifies the whole log.
///
/// It also removes the rights of other users, upgrades an older format, and removes unfinished
/// snapshots. A damaged snapshot is renamed, and a damaged archive begins its repair. Fails if the
/// folder holds no node or another node, is locked, or has a damaged log.
pub fn open(folder: &Path, node: u64, cluster: Option<&[u8]>) -> Result<Disk, StoreError> {
    if !folder.is_dir() {
        return Err(StoreError::Empty {
            folder: folder.to_owned(),
            node,
        });
    }
    let Some((found, _)) = read_identity(folder)? else {
        return Err(missing_identity(folder, node));
    };
    identity::check_owner(folder, &found, node, cluster)?;
    let lock = lock(folder)?;
    restrict_to_owner(folder);
    finish_creating(folder)?;
    // Read the format again: before the lock, another process may have upgraded the folder.
    let format = read_identity(folder)?.map_or(FORMAT, |(_, format)| format);
    upgrade(folder, &found, format)?;
    open_locked(folder, found, lock)
}

/// Why a folder has no identity file: it holds no node, or a damaged one.
fn missing_identity(folder: &Path, node: u64) -> StoreError {
    let names = match names(folder) {
        Ok(names) => names,
        Err(error) => return error,
    };
    let is_unfinished = names.iter().any(|name| name == CREATING);
    let log = names
        .iter()
        .find(|name| ["log", "high", "journal"].contains(&name.as_str()));
    match log {
        Some(found) if !is_unfinished => StoreError::damaged(
            folder.join(IDENTITY_FILE).display().to_string(),
            format!("the file is missing, but there is a {found}"),
        ),
        _ => StoreError::Empty {
            folder: folder.to_owned(),
            node,
        },
    }
}

fn open_locked(folder: &Path, identity: Identity, lock: Arc<FileLock>) -> Result<Disk, StoreError> {
    let seed = identity::seed(&identity);
    // Snapshots first: this removes unfinished ones, which may have filled the disk, and the log
    // needs space to open.
    let files = SnapshotFolder::new(folder.join(SNAPSHOTS), Arc::clone(&lock));
    let snapshots = FileSnapshotStore::open(files, seed)?;
    let archive = Archive::open_in(folder, seed, Arc::clone(&lock))?;
    let identity_file = WatchedFile::open(&folder.join(IDENTITY_FILE))?;
    let (log, mut log_files) = sled_disk::open(folder, seed, Arc::clone(&lock))?;
    log_files.small.push(Arc::new(identity_file));
    Ok(Disk {
        log: Arc::new(log),
        log_check: Some(Arc::new(LogCheck::new(log_files, lock))),
        snapshots: Arc::new(snapshots),
        archive,
        identity,
    })
}
