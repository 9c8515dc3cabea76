//! The callers' side of a log, for every medium: checks each call, queues changes for the writer,
//! and reads entries.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use prometheus_client::metrics::histogram::Histogram;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot, watch};

use crate::codec::{MARKER_BYTES_MAX, VOTE_BYTES_MAX};
use crate::file_system::figures::DiskFigures;
use crate::file_system::space::SpaceMeter;
use crate::log::records::LogRecords;
use crate::log::view::{LogView, SharedLog};
use crate::log::writer::{LogChange, WaitingCaller, WriteRequest};
use crate::{
    DiskSpace, DurableCallback, Entry, LogDisk, LogState, Purged, StoreError, StoreFuture,
};

/// Requests that are queued or being written. At the bound, callers wait.
pub(crate) const QUEUED_REQUESTS_MAX: usize = 1024;
/// Bytes of these requests, counted in steps of [`QUEUE_STEP_BYTES`]. At the bound, callers wait.
const QUEUED_BYTES_MAX: usize = 64 * 1024 * 1024;
const QUEUE_STEP_BYTES: usize = QUEUED_BYTES_MAX / QUEUED_REQUESTS_MAX;

/// The one implementation of [`LogDisk`].
pub(crate) struct LogFront {
    shared: Arc<SharedLog>,
    records: LogRecords,
    queue: Arc<Semaphore>,
    submit: SubmitRequest,
    bytes_on_disk: BytesOnDisk,
    /// `None` on a simulated disk, which has no size.
    space: Option<SpaceMeter>,
    /// Must outlive the log, such as the writer's thread. The last field, so that it is dropped
    /// last.
    _keep: Box<dyn std::any::Any + Send + Sync>,
}

/// Hands a request to the writer, or gives it back if the writer is gone. The channel is never
/// full: a request needs a permit of [`LogFront`]'s semaphore first.
pub(crate) type SubmitRequest = Box<dyn Fn(WriteRequest) -> Result<(), WriteRequest> + Send + Sync>;

/// The disk space that the node uses.
pub(crate) type BytesOnDisk = Box<dyn Fn() -> u64 + Send + Sync>;

impl LogFront {
    pub(crate) fn new(
        shared: Arc<SharedLog>,
        records: LogRecords,
        submit: SubmitRequest,
        bytes_on_disk: BytesOnDisk,
        space: Option<SpaceMeter>,
        keep: Box<dyn std::any::Any + Send + Sync>,
    ) -> Self {
        Self {
            shared,
            records,
            queue: Arc::new(Semaphore::new(QUEUED_REQUESTS_MAX)),
            submit,
            bytes_on_disk,
            space,
            _keep: keep,
        }
    }

    async fn wait_for_queue_capacity(
        &self,
        bytes: usize,
    ) -> Result<OwnedSemaphorePermit, StoreError> {
        let steps = bytes
            .div_ceil(QUEUE_STEP_BYTES)
            .clamp(1, QUEUED_REQUESTS_MAX);
        let permits = u32::try_from(steps).unwrap_or(u32::MAX);
        Arc::clone(&self.queue)
            .acquire_many_owned(permits)
            .await
            .map_err(|_| StoreError::Closed)
    }

    /// Updates the view and queues the change under one lock, so that both see the same order.
    /// Calls `done` in every case.
    fn queue(
        &self,
        permit: OwnedSemaphorePermit,
        change: LogChange,
        done: DurableCallback,
        update: impl FnOnce(&mut LogView) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let updated = self.shared.view().and_then(|mut view| {
            update(&mut view)?;
            Ok(view)
        });
        let view = match updated {
            Ok(view) => view,
            Err(error) => {
                done(Err(error.clone()));
                return Err(error);
            }
        };
        let submitted = (self.submit)(WriteRequest {
            change,
            caller: WaitingCaller {
                done,
                _permit: permit,
            },
        });
        drop(view);
        let Err(request) = submitted else {
            return Ok(());
        };
        // The writer ends without a failure only by a panic. The log must not be used then either.
        let gone = StoreError::misuse("the log's writer is gone");
        self.shared.fail(&gone);
        let error = StoreError::failed(&self.shared.failure().unwrap_or(gone));
        (request.caller.done)(Err(error.clone()));
        Err(error)
    }

    /// Queues a change and waits until it is durable.
    async fn submit_and_wait(
        &self,
        bytes: usize,
        change: LogChange,
        update: impl FnOnce(&mut LogView) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let permit = self.wait_for_queue_capacity(bytes).await?;
        let (done, outcome) = oneshot::channel();
        let done: DurableCallback = Box::new(move |result| {
            let _ = done.send(result); // The caller may have stopped waiting.
        });
        self.queue(permit, change, done, update)?;
        match outcome.await {
            Ok(result) => result,
            Err(_) => Err(self
                .shared
                .failure()
                .map_or(StoreError::Closed, |first| StoreError::failed(&first))),
        }
    }

    async fn read_entries(
        &self,
        range: Range<u64>,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, StoreError> {
        loop {
            let (on_disk, mut in_memory, generation) = {
                let view = self.shared.view()?;
                let (on_disk, in_memory) = view.read(&range, bytes_max);
                (on_disk, in_memory, view.generation)
            };
            if on_disk.is_empty() {
                return Ok(in_memory);
            }
            let mut entries = self.read_from_disk(on_disk.clone(), bytes_max).await?;
            let begins_right = entries
                .first()
                .is_some_and(|entry| entry.index == on_disk.start);
            let bytes: usize = entries.iter().map(|entry| entry.bytes.len()).sum();
            if begins_right && bytes >= bytes_max {
                return Ok(entries);
            }
            let ends_right = entries
                .last()
                .is_some_and(|entry| entry.index + 1 == on_disk.end);
            if begins_right && ends_right {
                let mut left = bytes_max - bytes;
                in_memory.retain(|entry| {
                    let keep = left > 0;
                    left = left.saturating_sub(entry.bytes.len());
                    keep
                });
                entries.extend(in_memory);
                return Ok(entries);
            }
            if self.shared.view()?.generation == generation {
                let what = format!("entries {on_disk:?} were durable and are not there");
                let error = self.records.damaged(what);
                self.shared.fail(&error);
                return Err(error);
            }
            // A truncation or purge removed some of the entries meanwhile: read again.
        }
    }

    async fn read_from_disk(
        &self,
        range: Range<u64>,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, StoreError> {
        let records = self.records.clone();
        let blocks = records.reader.blocks();
        let read = move || records.read_entries(range.start, range.end, bytes_max);
        let outcome = match tokio::runtime::Handle::try_current() {
            Ok(runtime) if blocks => match runtime.spawn_blocking(read).await {
                Ok(outcome) => outcome,
                Err(_) => Err(self.records.damaged("reading it panicked")),
            },
            _ => read(),
        };
        if let Err(error) = &outcome {
            self.shared.fail(error);
        }
        outcome
    }
}

impl LogDisk for LogFront {
    fn state(&self) -> Result<LogState, StoreError> {
        Ok(self.shared.view()?.state.clone())
    }

    fn append(&self, entries: Vec<Entry>, done: DurableCallback) -> StoreFuture<'_, ()> {
        Box::pin(async move {
            let bytes = entries.iter().map(|entry| entry.bytes.len()).sum();
            let permit = match self.wait_for_queue_capacity(bytes).await {
                Ok(permit) => permit,
                Err(error) => {
                    done(Err(error.clone()));
                    return Err(error);
                }
            };
            let copy = entries.clone();
            self.queue(permit, LogChange::Append(entries), done, |view| {
                view.append(&copy)
            })
        })
    }

    fn save_vote(&self, vote: Bytes) -> StoreFuture<'_, ()> {
        Box::pin(async move {
            if vote.len() > VOTE_BYTES_MAX {
                return Err(StoreError::misuse(format!(
                    "a vote has {} bytes, the bound is {VOTE_BYTES_MAX}",
                    vote.len()
                )));
            }
            let saved = vote.clone();
            self.submit_and_wait(vote.len(), LogChange::Vote(vote), move |view| {
                view.state.vote = Some(saved);
                Ok(())
            })
            .await
        })
    }

    fn save_committed(&self, committed: Bytes) -> StoreFuture<'_, ()> {
        Box::pin(async move {
            if committed.len() > MARKER_BYTES_MAX {
                return Err(StoreError::misuse(format!(
                    "a committed position has {} bytes, the bound is {MARKER_BYTES_MAX}",
                    committed.len()
                )));
            }
            // Does not wake the writer, which takes the newest hint with a later commit.
            let mut view = self.shared.view()?;
            view.state.committed = Some(committed.clone());
            view.committed_hint = Some(committed);
            Ok(())
        })
    }

    fn truncate_after(&self, last_kept: Option<u64>) -> StoreFuture<'_, ()> {
        let change = LogChange::TruncateAfter(last_kept);
        Box::pin(self.submit_and_wait(0, change, move |view| view.truncate_after(last_kept)))
    }

    fn purge_through(&self, index: u64, marker: Bytes) -> StoreFuture<'_, ()> {
        Box::pin(async move {
            if marker.len() > MARKER_BYTES_MAX || index == u64::MAX {
                return Err(StoreError::misuse(format!(
                    "purge through {index} with a marker of {} bytes, the bound is {MARKER_BYTES_MAX}",
                    marker.len()
                )));
            }
            let purged = Purged { index, marker };
            let change = LogChange::PurgeThrough(purged.clone());
            self.submit_and_wait(0, change, move |view| view.purge_through(&purged))
                .await
        })
    }

    fn read(&self, range: Range<u64>) -> StoreFuture<'_, Vec<Entry>> {
        Box::pin(self.read_entries(range, usize::MAX))
    }

    fn read_some(&self, range: Range<u64>, bytes_max: usize) -> StoreFuture<'_, Vec<Entry>> {
        Box::pin(self.read_entries(range, bytes_max.max(1)))
    }

    fn figures(&self) -> DiskFigures {
        let first_index = self.shared.view_unchecked().first_kept();
        let (sync_p50, sync_p99) = self.shared.sync_times.percentiles().unzip();
        let space = LogDisk::space(self);
        let sync_running = self.shared.sync_times.running();
        DiskFigures {
            sync_p50,
            sync_p99: sync_p99.map(|p99| p99.max(sync_running)),
            sync_running,
            first_index,
            bytes: (self.bytes_on_disk)(),
            space,
            full_in: self.space.as_ref().and_then(|meter| meter.full_in(space?)),
        }
    }

    fn sync_seconds(&self) -> Histogram {
        self.shared.sync_times.seconds.clone()
    }

    fn space(&self) -> Option<DiskSpace> {
        let entry_bytes = self.shared.view_unchecked().sizes.all();
        self.space.as_ref()?.space(entry_bytes)
    }

    fn bytes_after(&self, index: u64) -> u64 {
        self.shared.view_unchecked().sizes.after(index)
    }

    fn index_before_newest(&self, bytes: u64) -> Option<u64> {
        let view = self.shared.view_unchecked();
        view.sizes.index_before_newest(bytes)
    }

    fn failure(&self) -> watch::Receiver<Option<StoreError>> {
        self.shared.failure.subscribe()
    }

    fn close(&self) -> StoreFuture<'_, ()> {
        Box::pin(self.submit_and_wait(0, LogChange::Close, |view| {
            view.closed = true;
            Ok(())
        }))
    }
}
