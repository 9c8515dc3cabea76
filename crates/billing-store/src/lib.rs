//! A node's disk: the Raft log, the vote, snapshots, and the folder's identity.
//!
//! Stores bytes under indexes, and never looks at their meaning. [`LogDisk`] is the log,
//! [`SnapshotStore`] keeps snapshots, [`Archive`] keeps old records, and a [`Disk`] has all three. How the files work together:
//! docs/internals/storage.md.

/// `billing_core::rule!`, without a dependency on billing-core in the builds that are shipped.
#[cfg(not(feature = "sabotage"))]
macro_rules! rule {
    ($rule:ident) => {
        true
    };
}
#[cfg(feature = "sabotage")]
macro_rules! rule {
    ($rule:ident) => {
        billing_core::rule!($rule)
    };
}

mod archive;
mod archive_blocks;
mod archive_database;
mod archive_folder;
mod archive_health;
mod archive_salvage;
mod codec;
mod durable_files;
mod error;
mod figures;
mod folder;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod high;
mod identity;
mod journal;
mod load;
mod log;
mod log_check;
mod log_front;
mod log_medium;
mod log_records;
mod log_sizes;
mod log_view;
mod pack_merger;
pub mod panics;
mod permissions;
#[cfg(feature = "sim")]
pub mod sim;
mod sled_disk;
mod sled_folder;
mod sled_segments;
mod snapshot;
mod snapshot_files;
mod snapshots;
mod space;
mod watched_file;
mod writer;
mod writer_thread;

pub use archive::{
    AUDIT_KEPT_MAX, Archive, ArchivePosition, ArchiveRow, ArchiveSum, ArchiveSums, ArchiveTable,
    ArchivedNames, CheckCursor, Derive, Derived,
};
pub use archive_health::{ArchiveHealth, ArchiveStage, RepairObstacle};
pub use codec::{ENTRY_BYTES_MAX, MARKER_BYTES_MAX, VOTE_BYTES_MAX};
pub use error::{FETCH_AGAIN, REJOIN, StoreError};
pub use figures::DiskFigures;
#[cfg(feature = "sim")]
pub use folder::create_with_journal;
pub use folder::{Disk, check_vacant, create, inspect, move_up, open};
pub use identity::{CLUSTER_BYTES_MAX, Identity};
pub use log::{DurableCallback, Entry, LogDisk, LogState, Purged, StoreFuture};
pub use log_check::{LogCheck, LogCursor, LogHealth};
pub use snapshot::{
    SNAPSHOT_CHUNK_BYTES, SNAPSHOT_META_BYTES_MAX, SNAPSHOTS_KEPT, SnapshotId, SnapshotInfo,
    SnapshotReader, SnapshotStore, SnapshotSum, SnapshotWriter,
};
pub use space::DiskSpace;
