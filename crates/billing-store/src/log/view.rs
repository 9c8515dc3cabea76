//! The log as its callers see it: every submitted change counts at once, durable or not. Checks
//! each change before it is queued, and keeps the newest entries in memory.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

use crate::codec::ENTRY_BYTES_MAX;
use crate::file_system::figures::SyncTimes;
use crate::log::load::{LoadedLog, TAIL_BYTES_MAX};
use crate::log::sizes::LogSizes;
use crate::{Entry, LogState, Purged, StoreError};

/// Shared by the writer and its callers.
pub(crate) struct SharedLog {
    view: Mutex<LogView>,
    pub(crate) failure: watch::Sender<Option<StoreError>>,
    pub(crate) sync_times: SyncTimes,
}

pub(crate) struct LogView {
    pub(crate) state: LogState,
    /// The newest entries, up to the last one.
    tail: VecDeque<Entry>,
    tail_bytes: usize,
    /// Readers find the entries up to here on the medium, so these may leave the tail.
    readable_through: Option<u64>,
    /// The first entry of a log that was never purged.
    first: Option<u64>,
    /// The newest committed position, until the writer takes it.
    pub(crate) committed_hint: Option<Bytes>,
    /// Changes with each truncation and purge, so that a reader of the medium notices them.
    pub(crate) generation: u64,
    /// Truncations submitted so far.
    truncations: u64,
    pub(crate) sizes: LogSizes,
    pub(crate) closed: bool,
}

impl SharedLog {
    /// Builds the view of a loaded log. Takes the newest entries and the sizes out of `loaded`.
    pub(crate) fn new(loaded: &mut LoadedLog) -> Self {
        let tail = std::mem::take(&mut loaded.tail);
        let last = loaded.end.map(|(index, _)| index);
        let view = LogView {
            state: LogState {
                purged: loaded.purged.as_ref().map(|(purged, _)| purged.clone()),
                last,
                vote: loaded.vote.clone(),
                committed: loaded.committed.clone(),
            },
            tail_bytes: tail.iter().map(|entry| entry.bytes.len()).sum(),
            tail,
            readable_through: last,
            first: loaded.packs.front().map(|pack| pack.first),
            committed_hint: None,
            generation: 0,
            truncations: 0,
            sizes: std::mem::take(&mut loaded.sizes),
            closed: false,
        };
        Self {
            view: Mutex::new(view),
            failure: watch::Sender::new(None),
            sync_times: SyncTimes::new(),
        }
    }

    /// The view without a check whether the log still works.
    pub(crate) fn view_unchecked(&self) -> MutexGuard<'_, LogView> {
        self.view.lock()
    }

    /// The view, or an error if the log has failed or was closed.
    pub(crate) fn view(&self) -> Result<MutexGuard<'_, LogView>, StoreError> {
        let view = self.view_unchecked();
        if let Some(failure) = self.failure.borrow().as_ref() {
            return Err(StoreError::failed(failure));
        }
        if view.closed {
            return Err(StoreError::Closed);
        }
        Ok(view)
    }

    /// Marks the log as failed. Only the first failure is kept: it tells the process to exit, and
    /// every later call returns it.
    pub(crate) fn fail(&self, error: &StoreError) {
        let is_first = self.failure.send_if_modified(|failure| {
            let is_first = failure.is_none();
            if is_first {
                *failure = Some(error.clone());
            }
            is_first
        });
        if is_first {
            tracing::error!(%error, "the disk failed: this process must end");
        }
    }

    /// Returns the log's first failure, if it has failed.
    pub(crate) fn failure(&self) -> Option<StoreError> {
        self.failure.borrow().clone()
    }

    /// Removes and returns the committed position that the writer has yet to store.
    pub(crate) fn take_committed_hint(&self) -> Option<Bytes> {
        self.view_unchecked().committed_hint.take()
    }

    /// Records that readers find the entries up to `last` on the medium, so that these may leave
    /// the memory. `truncations` is the number of truncations that the writer has executed. The
    /// call does nothing while a further truncation is queued.
    pub(crate) fn mark_readable(&self, last: Option<u64>, truncations: u64) {
        let mut view = self.view_unchecked();
        // While another truncation is queued, `last` may name an entry that was appended after it
        // and is still in memory only.
        if truncations == view.truncations {
            view.readable_through = last;
            view.shrink_tail();
        }
    }
}

impl LogView {
    fn shrink_tail(&mut self) {
        while self.tail_bytes > TAIL_BYTES_MAX
            && self.tail.len() > 1
            && self
                .tail
                .front()
                .is_some_and(|entry| Some(entry.index) <= self.readable_through)
        {
            self.tail_bytes -= self.tail.pop_front().map_or(0, |entry| entry.bytes.len());
        }
    }

    fn purged(&self) -> Option<u64> {
        self.state.purged.as_ref().map(|purged| purged.index)
    }

    /// Adds entries to the view. Refuses all of them if one is too large or does not follow the
    /// last.
    pub(crate) fn append(&mut self, entries: &[Entry]) -> Result<(), StoreError> {
        let mut next = self.state.last.map(|last| last.wrapping_add(1));
        for entry in entries {
            if next.is_some_and(|next| next != entry.index) || entry.index == u64::MAX {
                let last = self
                    .state
                    .last
                    .map_or("nothing".to_owned(), |last| format!("entry {last}"));
                return Err(StoreError::misuse(format!(
                    "entry {} does not follow {last}",
                    entry.index
                )));
            }
            if entry.bytes.len() > ENTRY_BYTES_MAX {
                return Err(StoreError::EntryTooLarge {
                    bytes: entry.bytes.len(),
                    bytes_max: ENTRY_BYTES_MAX,
                });
            }
            next = Some(entry.index + 1);
        }
        if self.state.last.is_none()
            && let Some(entry) = entries.first()
        {
            self.first = Some(entry.index);
        }
        let bytes: usize = entries.iter().map(|entry| entry.bytes.len()).sum();
        if let Some(entry) = entries.last() {
            self.state.last = Some(entry.index);
            self.sizes.append(entry.index, bytes);
        }
        self.tail_bytes += bytes;
        self.tail.extend(entries.iter().cloned());
        Ok(())
    }

    /// Removes the entries after `last_kept` from the view. Refuses an index below the purge point.
    pub(crate) fn truncate_after(&mut self, last_kept: Option<u64>) -> Result<(), StoreError> {
        if last_kept < self.purged() {
            return Err(StoreError::misuse(format!(
                "{last_kept:?} lies below the purge point {:?}",
                self.purged()
            )));
        }
        self.truncations += 1;
        if last_kept >= self.state.last {
            return Ok(());
        }
        let is_empty = last_kept == self.purged() || last_kept < self.first;
        self.state.last = if is_empty { self.purged() } else { last_kept };
        while self
            .tail
            .back()
            .is_some_and(|entry| Some(entry.index) > self.state.last)
        {
            self.tail_bytes -= self.tail.pop_back().map_or(0, |entry| entry.bytes.len());
        }
        self.sizes.truncate_after(self.state.last);
        self.readable_through = self.readable_through.min(self.state.last);
        self.generation += 1;
        Ok(())
    }

    /// Moves the view's purge point forward, and removes the entries up to it. Does nothing for an
    /// index at or below the purge point. Refuses one that would leave a gap before the first
    /// entry.
    pub(crate) fn purge_through(&mut self, purged: &Purged) -> Result<(), StoreError> {
        if Some(purged.index) <= self.purged() {
            return Ok(());
        }
        if self.purged().is_none()
            && self.state.last.is_some()
            && self.first.is_some_and(|first| purged.index + 1 < first)
        {
            return Err(StoreError::misuse(format!(
                "{} lies before the first entry {:?}",
                purged.index, self.first
            )));
        }
        self.sizes
            .purge_through(purged.index, self.state.last <= Some(purged.index));
        self.state.last = self.state.last.max(Some(purged.index));
        self.state.purged = Some(purged.clone());
        while self
            .tail
            .front()
            .is_some_and(|entry| entry.index <= purged.index)
        {
            self.tail_bytes -= self.tail.pop_front().map_or(0, |entry| entry.bytes.len());
        }
        self.generation += 1;
        Ok(())
    }

    /// The oldest entry in the log.
    pub(crate) fn first_kept(&self) -> Option<u64> {
        let all = self.existing_part(&(0..u64::MAX));
        (!all.is_empty()).then_some(all.start)
    }

    /// The part of `range` that is neither purged nor still to be appended.
    fn existing_part(&self, range: &Range<u64>) -> Range<u64> {
        let begin = self
            .purged()
            .map_or(self.first.unwrap_or(0), |purged| purged + 1);
        let end = self.state.last.map_or(0, |last| last + 1);
        range.start.max(begin)..range.end.min(end)
    }

    /// Splits `range` into the part that must be read from the medium, and the entries behind it
    /// that are in memory. If all are in memory, stops once `bytes_max` is reached.
    pub(crate) fn read(&self, range: &Range<u64>, bytes_max: usize) -> (Range<u64>, Vec<Entry>) {
        let range = self.existing_part(range);
        let tail_first = self.tail.front().map_or(range.end, |entry| entry.index);
        let on_disk = range.start..range.end.min(tail_first);
        let in_range = |entry: &&Entry| entry.index < range.end;
        if !on_disk.is_empty() {
            let in_memory = self.tail.iter().take_while(in_range).cloned().collect();
            return (on_disk, in_memory);
        }
        let mut in_memory = Vec::new();
        if !range.is_empty() {
            let skipped = usize::try_from(range.start - tail_first).unwrap_or(usize::MAX);
            let mut bytes = 0;
            for entry in self.tail.iter().skip(skipped).take_while(in_range) {
                bytes += entry.bytes.len();
                in_memory.push(entry.clone());
                if bytes >= bytes_max {
                    break;
                }
            }
        }
        (on_disk, in_memory)
    }
}
