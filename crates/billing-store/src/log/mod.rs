//! A node's Raft log, with its vote and its purge point. This file is the interface.
//!
//! A change passes through the other files in this order:
//!
//! 1. `front` checks the call and queues the change. `view` shows it to readers at once.
//! 2. `writer`, on its `writer_thread`, combines the queued entries into *packs*: records of
//!    consecutive entries. It syncs once for all of them, and then answers the callers.
//! 3. A `medium` stores the records. The real one is `sled_disk`: it syncs them in the `journal`,
//!    a write-ahead log, and then moves them into sled.
//! 4. `high_water_mark` records how far the log is durable.
//!
//! `load` verifies the log at each start, and `check` verifies its files while the node runs.

pub(crate) mod check;
pub(crate) mod front;
pub(crate) mod high_water_mark;
pub(crate) mod journal;
pub(crate) mod load;
pub(crate) mod medium;
mod pack_merger;
pub(crate) mod records;
mod sizes;
pub(crate) mod sled_disk;
pub(crate) mod view;
pub(crate) mod writer;
mod writer_thread;

use std::future::Future;
use std::ops::Range;
use std::pin::Pin;

use bytes::Bytes;
use prometheus_client::metrics::histogram::Histogram;
use tokio::sync::watch;

use crate::{DiskFigures, DiskSpace, StoreError};

/// One entry of the Raft log. Indexes are consecutive. A new log may begin at any index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub index: u64,
    pub bytes: Bytes,
}

/// The last purged entry, also called the purge point. `marker` is the caller's own description of
/// it: Raft stores its log id there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Purged {
    pub index: u64,
    pub marker: Bytes,
}

/// The log after all submitted changes, durable or not.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LogState {
    pub purged: Option<Purged>,
    /// The last entry, or the purged index if no entry is left. `None` in a new log.
    pub last: Option<u64>,
    pub vote: Option<Bytes>,
    pub committed: Option<Bytes>,
}

/// Called once, when a change is durable or has failed. Runs on the writer's thread, so it must be
/// quick and must not block.
pub type DurableCallback = Box<dyn FnOnce(Result<(), StoreError>) + Send>;

/// The result of a call to the log or to the snapshots. Changes take effect in the order in which
/// they entered the queue. Dropping a future after that does not undo its change.
pub type StoreFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, StoreError>> + Send + 'a>>;

/// The log, the vote and the purge point of one node.
///
/// The first failed write or sync stops the log: nothing is written, acknowledged or retried after
/// it, and every call returns [`StoreError::Failed`]. The process must then end;
/// [`LogDisk::failure`] reports it.
pub trait LogDisk: Send + Sync + 'static {
    /// Returns the purge point, the last index, the vote and the committed position, from memory.
    fn state(&self) -> Result<LogState, StoreError>;

    /// Appends entries after the last one; an empty log accepts any first index. The future
    /// resolves when the entries are readable. `done` is called when they are durable, or with the
    /// error. Waits while the queue is full. A future dropped before that changes nothing, and its
    /// `done` is never called.
    fn append(&self, entries: Vec<Entry>, done: DurableCallback) -> StoreFuture<'_, ()>;

    /// Saves Raft's vote. Resolves when it is durable in the log and in the high-water mark.
    fn save_vote(&self, vote: Bytes) -> StoreFuture<'_, ()>;

    /// Saves the committed position as a hint, without a sync. After a crash the hint may be
    /// missing, old, or beyond the end of the log.
    fn save_committed(&self, committed: Bytes) -> StoreFuture<'_, ()>;

    /// Removes all entries after `last_kept`, or all entries if it is `None`. Resolves when that is
    /// durable. `last_kept` must not be below the purge point.
    fn truncate_after(&self, last_kept: Option<u64>) -> StoreFuture<'_, ()>;

    /// Removes the entries up to and including `index`. If `index` is beyond the last entry, as
    /// after an installed snapshot, the log continues at `index + 1`. An index at or below the
    /// purge point changes nothing. Resolves when the purge is durable.
    fn purge_through(&self, index: u64, marker: Bytes) -> StoreFuture<'_, ()>;

    /// Returns the entries of `range` without a gap. Entries that are purged or not yet appended
    /// are left out. Recent entries come from memory.
    fn read(&self, range: Range<u64>) -> StoreFuture<'_, Vec<Entry>>;

    /// Like [`LogDisk::read`], but stops after `bytes_max` bytes. Returns at least one entry if
    /// there is one.
    fn read_some(&self, range: Range<u64>, bytes_max: usize) -> StoreFuture<'_, Vec<Entry>>;

    /// Returns the disk's sync times and its use of space, for operators.
    fn figures(&self) -> DiskFigures;

    /// The durations of all syncs since the log was opened.
    fn sync_seconds(&self) -> Histogram;

    /// The free space, measured now. It takes some microseconds. `None` if the file system does not
    /// say, and on a simulated disk.
    fn space(&self) -> Option<DiskSpace>;

    /// Bytes of the entries after `index`, to within half a megabyte. Does not read the disk.
    fn bytes_after(&self, index: u64) -> u64;

    /// An index with at least `bytes` of entries after it, and not much more. `None` if the log has
    /// less.
    fn index_before_newest(&self, bytes: u64) -> Option<u64>;

    /// Subscribes to the log's first failure. The process must exit when the value becomes `Some`.
    fn failure(&self) -> watch::Receiver<Option<StoreError>>;

    /// Makes everything durable and stops the log. Later calls return [`StoreError::Closed`].
    fn close(&self) -> StoreFuture<'_, ()>;
}
