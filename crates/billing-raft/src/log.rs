//! openraft's log and vote on a [`LogDisk`]. Every failure of the disk ends the node: nothing is
//! retried here, and nothing that failed is acknowledged.
//!
//! A *purge marker* is the log id of the last purged entry, which the disk keeps in place of the
//! purged entries.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;

use billing_core::rule;
use billing_store::{LogDisk, StoreError};
use bytes::Bytes;
use futures::Stream;
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{OptionalSend, RaftLogReader};
use parking_lot::Mutex;

use super::bounds::ENTRIES_IN_FLIGHT_MAX;
use super::codec::{self, CodecError};
use super::election_delay::ElectionDelay;
use super::fail_stop::FailStop;
use super::folders::Folders;
use super::types::{Entry, LogId, TypeConfig, Vote};

/// Bytes of entries in one replication message, without the last entry. Far below the largest
/// message accepted.
pub const APPEND_BYTES_MAX: usize = 1024 * 1024;
/// Bytes of entries read at a time for the state machine.
const APPLY_BYTES_MAX: usize = 1024 * 1024;
/// Decoded entries kept in memory, so that replication and apply need not read and decode new
/// entries. Older ones are read from disk. A decoded entry takes up to 250 KB.
const RECENT_ENTRIES_MAX: usize = 4 * ENTRIES_IN_FLIGHT_MAX;
/// Entries purged in one step. The log's writer acknowledges nothing during a step, so a step must
/// be short even with entries of the largest size.
const PURGED_AT_ONCE: u64 = 128;

/// The log, the vote, and the last index that is known to be committed. Clones share them.
#[derive(Clone)]
pub struct LogStore {
    disk: Arc<dyn LogDisk>,
    folders: Folders,
    recent: Arc<Mutex<BTreeMap<u64, Entry>>>,
    purging: Arc<Mutex<Purging>>,
    election_delay: ElectionDelay,
    fail_stop: FailStop,
}

/// How far the log is to be purged, and whether a task is doing it.
#[derive(Default)]
struct Purging {
    through: Option<LogId>,
    under_way: bool,
}

impl LogStore {
    /// Creates the store. It saves the Raft vote through `folders`, because the vote shares one
    /// durable record with the ids of the members' data folders. `fail_stop` ends the node if the
    /// disk fails or holds unreadable data. Each saved vote begins `election_delay`.
    pub fn new(
        disk: Arc<dyn LogDisk>,
        folders: Folders,
        election_delay: ElectionDelay,
        fail_stop: FailStop,
    ) -> LogStore {
        LogStore {
            disk,
            folders,
            recent: Arc::default(),
            purging: Arc::default(),
            election_delay,
            fail_stop,
        }
    }

    /// Purges in small steps until the target is reached, also when the target moves meanwhile.
    async fn purge_in_steps(&self) -> Result<(), StoreError> {
        loop {
            let purged = self.disk.state()?.purged.map(|purged| purged.index);
            let target = {
                let mut purging = self.purging.lock();
                match purging.through.filter(|target| purged < Some(target.index)) {
                    Some(target) => target,
                    None => {
                        purging.under_way = false;
                        return Ok(());
                    }
                }
            };
            let step = purged.map_or(0, |purged| purged + 1) + PURGED_AT_ONCE;
            let at_step = if step < target.index {
                self.disk.read(step..step + 1).await?.into_iter().next()
            } else {
                None
            };
            // Either this is the last step, or the log was purged beyond this step meanwhile.
            let (index, marker) = match at_step {
                Some(entry) => (step, self.log_id(&entry)),
                None => (target.index, Some(target)),
            };
            let Some(marker) = marker.and_then(|id| codec::encode("purge marker", &id).ok()) else {
                // Purge no further. If the entry was unreadable, `decode` is ending the node.
                return Ok(());
            };
            self.disk.purge_through(index, marker).await?;
        }
    }

    fn log_id(&self, stored: &billing_store::Entry) -> Option<LogId> {
        let entry = self.decode(vec![stored.clone()]).ok()?;
        entry.first().map(|entry| entry.log_id)
    }

    /// Ends the node when the disk failed or holds data that this binary cannot read. `Closed` is
    /// an orderly end.
    fn failed(&self, error: StoreError) -> io::Error {
        if !matches!(error, StoreError::Closed) {
            self.fail_stop.trip(error.clone());
        }
        error.into()
    }

    fn unreadable(&self, error: CodecError) -> io::Error {
        let for_openraft = io::Error::other(error.to_string());
        self.fail_stop.trip(error);
        for_openraft
    }

    fn cached(&self, range: &Range<u64>) -> Option<Vec<Entry>> {
        let recent = self.recent.lock();
        let found: Vec<Entry> = recent
            .range(range.clone())
            .map(|(_, entry)| entry.clone())
            .collect();
        // Only if the cache has the whole range. The disk knows where the log begins and ends.
        (found.len() as u64 == range.end.saturating_sub(range.start)).then_some(found)
    }

    fn decode(&self, entries: Vec<billing_store::Entry>) -> io::Result<Vec<Entry>> {
        entries
            .into_iter()
            .map(|stored| {
                let entry: Entry = codec::decode("log entry", &stored.bytes)
                    .map_err(|error| self.unreadable(error))?;
                if entry.log_id.index == stored.index {
                    Ok(entry)
                } else {
                    Err(self.unreadable(CodecError::Broken {
                        label: "log entry",
                        why: format!(
                            "it says index {} and lies at {}",
                            entry.log_id.index, stored.index
                        ),
                    }))
                }
            })
            .collect()
    }

    async fn read_from_disk(&self, range: Range<u64>, bytes_max: usize) -> io::Result<Vec<Entry>> {
        let stored = self.disk.read_some(range, bytes_max).await;
        self.decode(stored.map_err(|error| self.failed(error))?)
    }

    async fn read_some(&self, range: Range<u64>, bytes_max: usize) -> io::Result<Vec<Entry>> {
        match self.cached(&range) {
            Some(entries) => Ok(entries),
            None => self.read_from_disk(range, bytes_max).await,
        }
    }

    fn optional<T: serde::de::DeserializeOwned>(
        &self,
        label: &'static str,
        bytes: Option<Bytes>,
    ) -> io::Result<Option<T>> {
        bytes
            .map(|bytes| codec::decode(label, &bytes).map_err(|error| self.unreadable(error)))
            .transpose()
    }
}

fn half_open(range: &impl RangeBounds<u64>) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(&index) => index,
        Bound::Excluded(&index) => index.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(&index) => index.saturating_add(1),
        Bound::Excluded(&index) => index,
        Bound::Unbounded => u64::MAX,
    };
    start..end.max(start)
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        self.read_some(half_open(&range), usize::MAX).await
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, io::Error> {
        // The cache does not know the sizes of its entries. A batch has at most 48 KiB, so this
        // many fit into a message.
        let cached_max = (APPEND_BYTES_MAX / crate::bounds::BATCH_BYTES_MAX) as u64;
        match self.cached(&(start..end.min(start + cached_max))) {
            Some(entries) => Ok(entries),
            None => self.read_from_disk(start..end, APPEND_BYTES_MAX).await,
        }
    }

    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = Result<Entry, io::Error>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        // Read in pieces: after a long outage the committed and unapplied entries may be the whole
        // log.
        let range = half_open(&range);
        futures::stream::unfold(
            (self.clone(), range, Vec::new().into_iter()),
            |(log, mut range, mut ready): (LogStore, Range<u64>, std::vec::IntoIter<Entry>)| async move {
                if let Some(entry) = ready.next() {
                    return Some((Ok(entry), (log, range, ready)));
                }
                if range.is_empty() {
                    return None;
                }
                match log.read_some(range.clone(), APPLY_BYTES_MAX).await {
                    Ok(entries) => {
                        range.start = entries.last()?.log_id.index + 1;
                        ready = entries.into_iter();
                        ready.next().map(|entry| (Ok(entry), (log, range, ready)))
                    }
                    Err(error) => {
                        range.start = range.end;
                        Some((Err(error), (log, range, ready)))
                    }
                }
            },
        )
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.folders.vote())
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogStore;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let state = self.disk.state().map_err(|error| self.failed(error))?;
        let purged: Option<LogId> =
            self.optional("purge marker", state.purged.map(|purged| purged.marker))?;
        // A purge counts from the moment that it was accepted, also while it is still running.
        let purged = purged.max(self.purging.lock().through);
        let last = match state.last {
            None => None,
            Some(index) if purged.is_some_and(|purged| purged.index == index) => purged,
            Some(index) => self
                .try_get_log_entries(index..=index)
                .await?
                .last()
                .map(|entry| entry.log_id),
        };
        Ok(LogState {
            last_purged_log_id: purged,
            last_log_id: last,
        })
    }

    async fn get_log_reader(&mut self) -> LogStore {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let save = self.folders.save_vote(*vote);
        let saved = self.election_delay.begin_after(save).await;
        saved.map_err(|error| self.failed(error))
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        let Some(committed) = committed else {
            return Ok(());
        };
        let bytes = codec::encode("committed", &committed)?;
        self.disk
            .save_committed(bytes)
            .await
            .map_err(|error| self.failed(error))
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        let state = self.disk.state().map_err(|error| self.failed(error))?;
        let committed: Option<LogId> = self.optional("committed", state.committed)?;
        let Some(committed) = committed else {
            return Ok(None);
        };
        // The other nodes can commit an entry before it is on this disk. After a crash the saved
        // index may therefore be beyond the end of the log, or name an entry that was replaced. It
        // counts only if the log has exactly that entry.
        let purged = self.get_log_state().await?.last_purged_log_id;
        if purged.is_some_and(|purged| committed.index <= purged.index)
            || !rule!(CommittedComparedWithLog)
        {
            return Ok(Some(committed));
        }
        let entries = self
            .try_get_log_entries(committed.index..=committed.index)
            .await?;
        let stored = entries.last().map(|entry| entry.log_id);
        Ok(stored.filter(|stored| *stored == committed))
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: IOFlushed<TypeConfig>,
    ) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut stored = Vec::new();
        {
            let mut recent = self.recent.lock();
            for entry in entries {
                let bytes = codec::encode_entry(&entry)?;
                stored.push(billing_store::Entry {
                    index: entry.log_id.index,
                    bytes,
                });
                recent.insert(entry.log_id.index, entry);
            }
            while recent.len() > RECENT_ENTRIES_MAX {
                recent.pop_first();
            }
        }
        let fail_stop = self.fail_stop.clone();
        let done = Box::new(move |result: Result<(), StoreError>| match result {
            Ok(()) => callback.io_completed(Ok(())),
            Err(StoreError::Closed) => callback.io_completed(Err(StoreError::Closed.into())),
            // The entries are never acknowledged, because the process ends here.
            Err(error) => fail_stop.trip(error),
        });
        self.disk
            .append(stored, done)
            .await
            .map_err(|error| self.failed(error))
    }

    async fn truncate_after(&mut self, last_kept: Option<LogId>) -> Result<(), io::Error> {
        {
            let mut recent = self.recent.lock();
            match last_kept {
                Some(kept) => drop(recent.split_off(&(kept.index + 1))),
                None => recent.clear(),
            }
        }
        self.disk
            .truncate_after(last_kept.map(|kept| kept.index))
            .await
            .map_err(|error| self.failed(error))
    }

    async fn purge(&mut self, through: LogId) -> Result<(), io::Error> {
        {
            let mut recent = self.recent.lock();
            while recent
                .first_key_value()
                .is_some_and(|(&index, _)| index <= through.index)
            {
                recent.pop_first();
            }
        }
        let last = self.disk.state().map_err(|error| self.failed(error))?.last;
        let through = match last {
            Some(last) if !rule!(PurgeEndsAtSnapshot) && last > through.index => LogId {
                index: last - 1,
                ..through
            },
            Some(_) | None => through,
        };
        if last <= Some(through.index) {
            // The purge follows an installed snapshot and empties the log. The next append
            // continues after it, so it must wait for this one step.
            let marker = codec::encode("purge marker", &through)?;
            let purged = self.disk.purge_through(through.index, marker).await;
            return purged.map_err(|error| self.failed(error));
        }
        // openraft need not wait. After a crash during the purge the log only has more entries than
        // necessary.
        let begins = {
            let mut purging = self.purging.lock();
            purging.through = purging.through.max(Some(through));
            !std::mem::replace(&mut purging.under_way, true)
        };
        if begins {
            let log = self.clone();
            crate::runtime::spawn(async move {
                if let Err(error) = log.purge_in_steps().await {
                    log.failed(error);
                }
            });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use billing_store::Identity;
    use openraft::EntryPayload;

    use super::*;
    use crate::folders::FolderId;
    use crate::types::{LeaderId, log_id_at as at};

    fn entry(index: u64) -> io::Result<billing_store::Entry> {
        let entry = Entry {
            log_id: at(index),
            payload: EntryPayload::Blank,
        };
        let bytes = codec::encode_entry(&entry)?;
        Ok(billing_store::Entry { index, bytes })
    }

    fn purged(log: &LogStore) -> io::Result<Option<u64>> {
        Ok(log.disk.state()?.purged.map(|purged| purged.index))
    }

    async fn empty(folder: &std::path::Path) -> io::Result<LogStore> {
        let identity = Identity {
            cluster: "demo".into(),
            node: 1,
            created_unix_ms: 0,
        };
        let disk = billing_store::create(&folder.join("node"), &identity)?;
        let folders = Folders::open(disk.log.clone(), FolderId([1; 8]))
            .await
            .map_err(io::Error::other)?;
        Ok(LogStore::new(
            disk.log.clone(),
            folders,
            ElectionDelay::new(Arc::new(billing_env::RealClock)),
            FailStop::new(|_| {}),
        ))
    }

    async fn appended(log: &LogStore, indexes: Range<u64>) -> io::Result<()> {
        let entries = indexes.map(entry).collect::<io::Result<Vec<_>>>()?;
        let (sender, durable) = tokio::sync::oneshot::channel();
        let done = Box::new(move |result: Result<(), StoreError>| {
            let _ = sender.send(result);
        });
        log.disk.append(entries, done).await?;
        Ok(durable.await.map_err(io::Error::other)??)
    }

    /// The other nodes may commit an entry before this disk has it.
    #[tokio::test]
    async fn a_committed_index_counts_only_where_the_log_has_that_entry() -> io::Result<()> {
        let folder = tempfile::tempdir()?;
        let mut log = empty(folder.path()).await?;
        appended(&log, 0..10).await?;
        assert_eq!(log.read_committed().await?, None);
        log.save_committed(Some(at(7))).await?;
        assert_eq!(log.read_committed().await?, Some(at(7)));
        log.save_committed(Some(at(12))).await?;
        assert_eq!(log.read_committed().await?, None, "beyond the end");
        let other = LogId::new(
            LeaderId {
                term: 2,
                node_id: 1,
            },
            7,
        );
        log.save_committed(Some(other)).await?;
        assert_eq!(log.read_committed().await?, None, "another entry is there");
        log.purge(at(5)).await?;
        log.save_committed(Some(at(4))).await?;
        assert_eq!(log.read_committed().await?, Some(at(4)), "gone by");
        Ok(())
    }

    #[tokio::test]
    async fn a_long_purge_runs_in_the_background_to_its_end() -> io::Result<()> {
        let folder = tempfile::tempdir()?;
        let mut log = empty(folder.path()).await?;
        appended(&log, 0..2_000).await?;

        log.purge(at(1_500)).await?;
        log.purge(at(1_700)).await?;
        assert_eq!(purged(&log)?, None, "nothing of it was waited for");
        let all = async {
            while purged(&log)? != Some(1_700) {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            io::Result::Ok(())
        };
        let patience = Duration::from_secs(60);
        tokio::time::timeout(patience, all).await??;
        let kept = log.try_get_log_entries(1_690..1_710).await?;
        assert_eq!(kept.first().map(|entry| entry.log_id), Some(at(1_701)));
        let state = log.get_log_state().await?;
        assert_eq!(state.last_purged_log_id, Some(at(1_700)));
        assert_eq!(state.last_log_id, Some(at(1_999)));

        // After an installed snapshot, the next append must find the purge done.
        log.purge(at(5_000)).await?;
        assert_eq!(purged(&log)?, Some(5_000));
        Ok(())
    }
}
