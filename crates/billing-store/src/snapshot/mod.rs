//! A node's snapshots of the ledger. A snapshot exists complete and verified, or not at all.
//!
//! This file is the interface. `store` implements it and defines the file format. `files` has the
//! file operations, which the simulated disk replaces.

pub(crate) mod files;
pub(crate) mod store;

use std::fmt;

use bytes::Bytes;

use crate::{StoreError, StoreFuture};

/// The size of a chunk in the file and in memory.
pub const SNAPSHOT_CHUNK_BYTES: usize = 64 * 1024;
/// The newest two: one may still be on its way to a follower while the next one is installed.
pub const SNAPSHOTS_KEPT: usize = 2;
pub const SNAPSHOT_META_BYTES_MAX: usize = 1024 * 1024;

/// Identifies a snapshot on one node. The higher index is newer. `serial` distinguishes snapshots
/// of the same index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SnapshotId {
    /// The last log entry that the snapshot contains; 0 if none.
    pub index: u64,
    pub serial: u64,
}

impl fmt::Display for SnapshotId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:020}-{:010}", self.index, self.serial)
    }
}

/// Length and CRC32C of a snapshot's contents. The sender states them, the receiver checks them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SnapshotSum {
    pub bytes: u64,
    pub crc32c: u32,
}

impl SnapshotSum {
    /// Extends the length and the checksum by the next chunk.
    pub(crate) fn add(&mut self, chunk: &[u8]) {
        self.bytes += chunk.len() as u64;
        self.crc32c = crc32c::crc32c_append(self.crc32c, chunk);
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotInfo {
    pub id: SnapshotId,
    /// The caller's own header.
    pub meta: Bytes,
    pub sum: SnapshotSum,
}

/// The newest [`SNAPSHOTS_KEPT`] snapshots of one node.
pub trait SnapshotStore: Send + Sync + 'static {
    /// Returns the usable snapshots, newest first. Headers are verified when the store is opened,
    /// contents when they are read.
    fn list(&self) -> Vec<SnapshotInfo>;

    fn latest(&self) -> Option<SnapshotInfo> {
        self.list().into_iter().next()
    }

    /// One error for each damaged snapshot that was found. These files are renamed and not listed.
    fn damaged(&self) -> Vec<StoreError>;

    /// Fails with [`StoreError::NoSpaceForSnapshot`] if a snapshot of `bytes` does not fit on the
    /// disk beside the log's reserve.
    fn check_free_space(&self, bytes: u64) -> Result<(), StoreError>;

    /// Begins a new snapshot. It exists only after [`SnapshotWriter::finish`].
    fn create(&self, index: u64, meta: Bytes) -> StoreFuture<'_, Box<dyn SnapshotWriter>>;

    /// Opens a snapshot. Fails with [`StoreError::NoSnapshot`] if it was removed.
    fn read(&self, id: SnapshotId) -> StoreFuture<'_, Box<dyn SnapshotReader>>;

    /// Reads a snapshot and checks every checksum. Fails with [`StoreError::SnapshotDamaged`], and
    /// removes the snapshot from the list then.
    fn verify(&self, id: SnapshotId) -> StoreFuture<'_, ()>;
}

/// Writes one new snapshot. If it is dropped before `finish`, it removes its file.
pub trait SnapshotWriter: Send {
    /// Appends a piece of any size. Fails with [`StoreError::NoSpaceForSnapshot`] when the disk has
    /// no space for it. The snapshot must be dropped then, and may be written again later.
    fn write(&mut self, piece: Bytes) -> StoreFuture<'_, ()>;

    /// Completes the snapshot, and resolves when it is durable and listed. Then removes all but the
    /// newest [`SNAPSHOTS_KEPT`]. If the contents differ from `expected`, fails with
    /// [`StoreError::SnapshotDamaged`] and keeps nothing.
    fn finish(self: Box<Self>, expected: Option<SnapshotSum>)
    -> StoreFuture<'static, SnapshotInfo>;
}

/// Reads one snapshot, chunk by chunk.
pub trait SnapshotReader: Send {
    fn info(&self) -> &SnapshotInfo;

    /// The next verified chunk of at most [`SNAPSHOT_CHUNK_BYTES`]. `None` at the end, after the
    /// checksum over all chunks matched. After [`StoreError::SnapshotDamaged`], discard all chunks
    /// and fetch the snapshot again.
    fn next(&mut self) -> StoreFuture<'_, Option<Bytes>>;
}
