//! Executes all changes of a log, one after the other: packs queued entries into records, syncs
//! once for all of them, then acknowledges. The first error stops the writer for good.
//!
//! A *pack* is a record of consecutive entries. A *commit* here is one write and sync, not Raft's
//! commit. The *committed hint* is Raft's committed position, which may be lost. The `high` file
//! holds the high-water mark: how far the log is durable, and the last vote.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::OwnedSemaphorePermit;

use crate::codec::{self, ChainCrc, KEY_COMMITTED, KEY_PURGED, KEY_VOTE, PackBuilder, PackRef};
use crate::log::high_water_mark::{HighWaterMark, SLOTS};
use crate::log::load::{self, LoadedLog};
use crate::log::medium::{LogMedium, RecordBatch};
use crate::log::pack_merger::PackMerger;
use crate::log::records::LogRecords;
use crate::log::view::SharedLog;
use crate::{DurableCallback, Entry, Purged, StoreError};

/// While appends continue, the `high` file is synced this often. After a power cut, a damaged disk
/// can lose only younger entries without notice.
pub(crate) const HIGH_SYNC_INTERVAL: Duration = Duration::from_millis(100);
/// The `high` file is written, without a sync, this often. After a kill -9, a damaged disk can lose
/// only younger entries without notice.
const HIGH_WRITE_INTERVAL: Duration = Duration::from_millis(10);
/// The first commit after a pause of this length carries the committed hint. If no other commit
/// follows, that saves the hint's own write and sync: a third of all that an idle node writes.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// A large append is committed in parts of about this size, so that each part fits into the
/// journal.
const COMMIT_BYTES_MAX: usize = 512 * 1024;

/// One change that a caller has queued.
pub(crate) struct WriteRequest {
    pub change: LogChange,
    pub caller: WaitingCaller,
}

pub(crate) struct WaitingCaller {
    pub done: DurableCallback,
    /// The request's place in the bounded queue. Dropped when the request is answered.
    pub _permit: OwnedSemaphorePermit,
}

pub(crate) enum LogChange {
    Append(Vec<Entry>),
    Vote(Bytes),
    TruncateAfter(Option<u64>),
    PurgeThrough(Purged),
    Close,
}

pub(crate) struct LogWriter<M> {
    medium: M,
    records: LogRecords,
    shared: Arc<SharedLog>,
    /// All packs that readers can find on the medium, oldest first.
    packs: VecDeque<PackRef>,
    purged: Option<(u64, ChainCrc)>,
    /// Index and chain checksum of the last entry, or of the purge point if no entry is left.
    end: Option<(u64, ChainCrc)>,
    vote: Option<Bytes>,
    vote_sequence: u64,
    /// Changes for the next commit, except packs.
    batch: RecordBatch,
    /// The pack that the next entry goes into.
    open_pack: Option<PackBuilder>,
    /// Full packs for the next commit. A large entry has no record here: its parts are in `batch`.
    full_packs: Vec<(PackRef, Option<Vec<u8>>)>,
    /// Bytes of the entries in the next commit.
    uncommitted_bytes: usize,
    merger: PackMerger,
    /// The journal holds packs under keys that sled never gets.
    has_journal_packs: bool,
    /// The next commit contains more than the committed hint.
    must_sync: bool,
    must_sync_high: bool,
    /// The last synced commit was the first after a pause, so it has the committed hint.
    last_commit_has_hint: bool,
    waiting: Vec<WaitingCaller>,
    /// Truncations executed so far.
    truncations: u64,
    high: HighFile,
}

/// The newest content of the `high` file, and when to write and sync it again.
struct HighFile {
    written: HighWaterMark,
    written_at: Duration,
    /// The log is durable further than `written` says.
    needs_write: bool,
    /// This slot is on the disk. Writes go to the other one.
    synced_slot: usize,
    synced_at: Duration,
    /// The log is durable further than the synced slot says.
    needs_sync: bool,
}

impl HighFile {
    fn write_due_at(&self) -> Duration {
        self.written_at + HIGH_WRITE_INTERVAL
    }

    fn sync_due_at(&self) -> Duration {
        self.synced_at + HIGH_SYNC_INTERVAL
    }

    fn is_sync_due(&self, now: Duration) -> bool {
        self.needs_sync && now >= self.sync_due_at()
    }

    /// Whether the log has not changed for [`PAUSE_MIN`].
    fn is_paused(&self, now: Duration) -> bool {
        !self.needs_sync && now >= self.synced_at + PAUSE_MIN
    }

    fn unsynced_slot(&self) -> usize {
        (self.synced_slot + 1) % SLOTS
    }
}

/// When a commit answers the waiting callers.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Acknowledge {
    /// As soon as this commit is durable.
    WhenDurable,
    /// Not in this commit: more of their changes follow.
    Later,
}

impl<M: LogMedium> LogWriter<M> {
    pub(crate) fn new(
        medium: M,
        records: LogRecords,
        shared: Arc<SharedLog>,
        loaded: LoadedLog,
    ) -> Self {
        let now = medium.now();
        // After a kill -9 the log may reach further than the `high` file says.
        let high_is_outdated = loaded.high.durable_end != loaded.end;
        Self {
            medium,
            merger: PackMerger::new(records.seed),
            records,
            shared,
            packs: loaded.packs,
            purged: loaded.purged.map(|(purged, chain)| (purged.index, chain)),
            end: loaded.end,
            vote: loaded.vote,
            vote_sequence: loaded.vote_sequence,
            batch: RecordBatch::new(),
            open_pack: None,
            full_packs: Vec::new(),
            uncommitted_bytes: 0,
            has_journal_packs: false,
            must_sync: false,
            must_sync_high: false,
            last_commit_has_hint: false,
            waiting: Vec::new(),
            truncations: 0,
            high: HighFile {
                written: loaded.high,
                written_at: now,
                needs_write: high_is_outdated,
                synced_slot: loaded.high_slot,
                synced_at: now,
                needs_sync: high_is_outdated,
            },
        }
    }

    pub(crate) fn shared(&self) -> Arc<SharedLog> {
        self.shared.clone()
    }

    /// Returns the log's name, for messages.
    pub(crate) fn name(&self) -> &str {
        &self.records.name
    }

    /// How long until [`LogWriter::update_high`] must run. `None` if the `high` file is current.
    pub(crate) fn high_due_in(&self) -> Option<Duration> {
        let write = self.high.needs_write.then(|| self.high.write_due_at());
        let sync = self.high.needs_sync.then(|| self.high.sync_due_at());
        let due = write.into_iter().chain(sync).min()?;
        Some(due.saturating_sub(self.medium.now()))
    }

    /// Executes queued requests, syncs them, and answers their callers. Returns true after a
    /// request to close. After an error the log is marked as failed, all callers have been
    /// answered, and the writer must not be used again.
    pub(crate) async fn execute(
        &mut self,
        requests: Vec<WriteRequest>,
    ) -> Result<bool, StoreError> {
        let outcome = self.execute_all(requests).await;
        if let Err(error) = &outcome {
            self.fail(error);
        }
        outcome
    }

    async fn execute_all(&mut self, requests: Vec<WriteRequest>) -> Result<bool, StoreError> {
        let mut changes = Vec::with_capacity(requests.len());
        for request in requests {
            changes.push(request.change);
            self.waiting.push(request.caller);
        }
        let mut closes = false;
        for change in changes {
            closes |= matches!(change, LogChange::Close);
            self.execute_one(change).await?;
        }
        if !rule!(FlushedBeforeAcknowledged) {
            self.acknowledge();
        }
        let acknowledge = if closes {
            Acknowledge::Later
        } else {
            Acknowledge::WhenDurable
        };
        match self.commit(acknowledge).await {
            Err(_) if !rule!(FailedWriteStopsNode) => {}
            committed => committed?,
        }
        if closes {
            self.put_all_merged()?;
            self.medium.close()?;
        }
        self.acknowledge();
        Ok(closes)
    }

    async fn execute_one(&mut self, change: LogChange) -> Result<(), StoreError> {
        match change {
            LogChange::Append(entries) => {
                for entry in &entries {
                    self.append(entry);
                    if self.uncommitted_bytes >= COMMIT_BYTES_MAX {
                        // A crash may leave only this part of the append. That is safe, because the
                        // append is not acknowledged yet.
                        self.commit(Acknowledge::Later).await?;
                    }
                }
            }
            LogChange::Vote(vote) => self.save_vote(vote),
            LogChange::TruncateAfter(last_kept) => self.truncate_after(last_kept).await?,
            LogChange::PurgeThrough(purged) => self.purge_through(purged).await?,
            LogChange::Close => {
                self.must_sync = true;
                self.must_sync_high = true;
            }
        }
        Ok(())
    }

    /// Answers all waiting callers with the error, and makes later calls fail too.
    pub(crate) fn fail(&mut self, error: &StoreError) {
        self.shared.fail(error);
        for caller in self.waiting.drain(..) {
            (caller.done)(Err(StoreError::failed(error)));
        }
    }

    /// Tells all waiting callers that their changes are durable.
    fn acknowledge(&mut self) {
        for caller in self.waiting.drain(..) {
            (caller.done)(Ok(()));
        }
    }

    fn append(&mut self, entry: &Entry) {
        let seed = self.records.seed;
        let before = self.end.map_or(seed.origin(), |(_, chain)| chain);
        if codec::is_large(entry.bytes.len()) {
            self.finish_open_pack();
            let (pack, records) = codec::split(seed, before, entry);
            self.batch
                .extend(records.into_iter().map(|(key, record)| (key, Some(record))));
            self.full_packs.push((pack, None));
        } else {
            if self
                .open_pack
                .as_ref()
                .is_some_and(|open| !open.fits(entry.bytes.len()))
            {
                self.finish_open_pack();
            }
            self.open_pack
                .get_or_insert_with(|| PackBuilder::new(entry.index, before))
                .push(entry);
        }
        self.end = Some((entry.index, before.then(entry.index, &entry.bytes)));
        self.uncommitted_bytes += entry.bytes.len();
        self.must_sync = true;
    }

    fn finish_open_pack(&mut self) {
        let Some(open) = self.open_pack.take() else {
            return;
        };
        let (pack, record) = open.finish(self.records.seed);
        self.full_packs.push((pack, Some(record)));
    }

    /// Writes the next commit to the medium, unsynced.
    ///
    /// Small packs go into the journal as they are, and the merger collects them for sled. That
    /// needs space in the journal, and works only for commits without large entries. All other
    /// commits go to journal and sled in the same form.
    fn write(&mut self) -> Result<(), StoreError> {
        if self.batch.is_empty() && self.full_packs.is_empty() {
            return Ok(());
        }
        let mut batch = std::mem::take(&mut self.batch);
        let mut packs = Vec::with_capacity(self.full_packs.len());
        let mut records = RecordBatch::new();
        for (pack, record) in self.full_packs.drain(..) {
            packs.push(pack);
            if let Some(record) = record {
                records.insert(codec::log_key(pack.first, 0), Some(record));
            }
        }
        let has_space = self.medium.journal_has_space(&batch, &records);
        if has_space && packs.len() == records.len() && !packs.is_empty() {
            for (pack, record) in packs.iter().zip(records.values().flatten()) {
                self.packs.extend(self.merger.add(pack, record));
            }
            self.has_journal_packs = true;
            return self.medium.write_batch_with_journal_packs(batch, records);
        }
        if !has_space || !packs.is_empty() {
            self.put_all_merged()?;
        }
        self.packs.extend(packs);
        batch.extend(records);
        self.medium.write_batch(batch)
    }

    /// Puts every durable entry into sled. Call it only when all writes are synced.
    fn put_all_merged(&mut self) -> Result<(), StoreError> {
        self.packs.extend(self.merger.finish_open_pack());
        self.put_finished_packs()
    }

    fn put_finished_packs(&mut self) -> Result<(), StoreError> {
        let finished = self.merger.take_finished();
        if finished.is_empty() {
            return Ok(());
        }
        self.medium.put_merged(finished)
    }

    /// Empties the journal if it holds packs under their own keys. This must happen before entries
    /// are removed or changed, since a replay would bring those packs back.
    async fn drop_journal_packs(&mut self) -> Result<(), StoreError> {
        self.put_all_merged()?;
        if std::mem::take(&mut self.has_journal_packs) {
            self.medium.drop_journal_packs().await?;
        }
        Ok(())
    }

    /// The last entry that readers can find on the medium.
    fn last_readable(&self) -> Option<u64> {
        match self.merger.first_unfinished() {
            Some(first) => first.checked_sub(1),
            None => self.end.map(|(index, _)| index),
        }
    }

    /// Adds a record to the next commit.
    fn put(&mut self, key: &[u8], kind: u8, body: &[u8]) {
        let record = codec::seal_body(self.records.seed, key, kind, body);
        self.batch.insert(key.to_vec(), Some(record));
    }

    fn save_vote(&mut self, vote: Bytes) {
        self.vote_sequence += 1;
        let body = load::vote_body(self.vote_sequence, &vote);
        self.put(KEY_VOTE, codec::KIND_VOTE, &body);
        self.vote = Some(vote);
        self.must_sync = true;
        self.must_sync_high = true;
    }

    async fn truncate_after(&mut self, last_kept: Option<u64>) -> Result<(), StoreError> {
        // Commit first: the new end's chain checksum is read back from the medium.
        self.commit(Acknowledge::Later).await?;
        self.truncations += 1;
        if self.end.map(|(index, _)| index) <= last_kept {
            return Ok(());
        }
        self.drop_journal_packs().await?;
        let end = match (last_kept, self.purged) {
            (Some(index), Some((purged, chain))) if index <= purged => Some((purged, chain)),
            (None, Some(purged)) => Some(purged),
            (Some(index), _) if self.packs.front().is_some_and(|pack| pack.first <= index) => {
                Some((index, self.chain_at(index)?))
            }
            _ => None,
        };
        // Lower and sync the `high` file before the log gets shorter. In the other order a crash
        // would leave a log that ends below its high-water mark, which counts as damage.
        self.end = end;
        self.write_high()?;
        self.sync_high().await?;
        while let Some(pack) = self.packs.back().copied() {
            if end.is_some_and(|(index, _)| pack.last <= index) {
                break;
            }
            self.packs.pop_back();
            self.remove(&pack);
            if let Some((index, _)) = end
                && pack.first <= index
                && Some(index) > self.purged.map(|(purged, _)| purged)
            {
                self.shorten(&pack, index)?;
                break;
            }
        }
        self.must_sync = true;
        self.commit(Acknowledge::Later).await
    }

    fn remove(&mut self, pack: &PackRef) {
        for part in 0..pack.parts {
            self.batch.insert(codec::log_key(pack.first, part), None);
        }
    }

    /// Rewrites a pack under its own key, with its entries up to `last`.
    fn shorten(&mut self, pack: &PackRef, last: u64) -> Result<(), StoreError> {
        let entries = self.unpack(pack.first)?.entries;
        let mut kept = PackBuilder::new(pack.first, pack.before);
        entries
            .iter()
            .filter(|entry| entry.index <= last)
            .for_each(|entry| kept.push(entry));
        let (pack, record) = kept.finish(self.records.seed);
        self.batch
            .insert(codec::log_key(pack.first, 0), Some(record));
        self.packs.push_back(pack);
        Ok(())
    }

    fn unpack(&self, index: u64) -> Result<codec::DecodedPack, StoreError> {
        let found = self.records.pack_with(index)?;
        found
            .filter(|found| found.pack.last >= index)
            .ok_or_else(|| {
                let what = format!("entry {index} was written and is not there");
                self.records.damaged(what)
            })
    }

    fn chain_at(&self, index: u64) -> Result<ChainCrc, StoreError> {
        let unpacked = self.unpack(index)?;
        Ok(unpacked
            .entries
            .iter()
            .filter(|entry| entry.index <= index)
            .fold(unpacked.pack.before, |chain, entry| {
                chain.then(entry.index, &entry.bytes)
            }))
    }

    async fn purge_through(&mut self, purged: Purged) -> Result<(), StoreError> {
        if self.purged.is_some_and(|(index, _)| purged.index <= index) {
            return Ok(());
        }
        self.commit(Acknowledge::Later).await?;
        self.drop_journal_packs().await?;
        let chain = match self.end {
            Some((last, chain)) if purged.index == last => chain,
            Some((last, _)) if purged.index < last => match self.packs.front() {
                Some(pack) if pack.first <= purged.index => self.chain_at(purged.index)?,
                // The purge ends directly before the log's first entry.
                _ => self
                    .packs
                    .front()
                    .map_or(self.records.seed.origin(), |pack| pack.before),
            },
            _ => self.records.seed.restart(purged.index, &purged.marker),
        };
        while let Some(pack) = self
            .packs
            .front()
            .copied()
            .filter(|pack| pack.last <= purged.index)
        {
            self.packs.pop_front();
            self.remove(&pack);
        }
        let body = load::purged_body(&purged, chain);
        self.put(KEY_PURGED, codec::KIND_PURGED, &body);
        self.purged = Some((purged.index, chain));
        if self.end.is_none_or(|(last, _)| last <= purged.index) {
            self.end = self.purged;
            self.must_sync_high = true;
        }
        self.must_sync = true;
        Ok(())
    }

    /// Writes and syncs all changes so far, and answers the waiting callers as soon as these are
    /// durable. Work for readers and for the next start follows after that.
    async fn commit(&mut self, acknowledge: Acknowledge) -> Result<(), StoreError> {
        self.finish_open_pack();
        self.uncommitted_bytes = 0;
        let now = self.medium.now();
        let high_sync_is_due = self.high.is_sync_due(now);
        let ends_pause = self.must_sync && self.high.is_paused(now);
        if high_sync_is_due || self.must_sync_high || ends_pause {
            self.add_committed_hint();
        }
        self.write()?;
        if std::mem::take(&mut self.must_sync) {
            self.last_commit_has_hint = ends_pause;
            let began = self.medium.now();
            self.medium.sync().await?;
            let took = self.medium.now().saturating_sub(began);
            self.shared.sync_times.record(took);
            if acknowledge == Acknowledge::WhenDurable && !self.must_sync_high {
                self.acknowledge();
            }
            self.medium.make_readable()?;
            self.put_finished_packs()?;
            self.high.needs_write = true;
            self.high.needs_sync = true;
            if self.medium.now() >= self.high.write_due_at() {
                self.write_high()?;
            }
            self.shared
                .mark_readable(self.last_readable(), self.truncations);
        }
        if std::mem::take(&mut self.must_sync_high) || high_sync_is_due {
            self.sync_high().await?;
        }
        Ok(())
    }

    /// Adds the newest committed position to the next commit. It changes with every entry and may
    /// be lost, so it is written only after a pause, or with a sync of the `high` file.
    fn add_committed_hint(&mut self) {
        if let Some(committed) = self.shared.take_committed_hint() {
            self.put(KEY_COMMITTED, codec::KIND_COMMITTED, &committed);
        }
    }

    /// Syncs the `high` file if that is due, after the committed hint unless the last commit has
    /// it. Otherwise writes that file without a sync, if it is outdated.
    pub(crate) async fn update_high(&mut self) -> Result<(), StoreError> {
        if self.high.is_sync_due(self.medium.now()) {
            return if self.last_commit_has_hint {
                self.sync_high().await
            } else {
                self.flush().await
            };
        }
        if self.high.needs_write {
            self.write_high()?;
        }
        Ok(())
    }

    /// Writes the committed hint. Then writes and syncs the `high` file, unless it is current on
    /// the disk.
    pub(crate) async fn flush(&mut self) -> Result<(), StoreError> {
        self.add_committed_hint();
        self.write()?;
        self.sync_high().await
    }

    /// Writes the log's durable end and the vote into the unsynced slot. Without a sync this
    /// survives a kill -9, but no power cut.
    fn write_high(&mut self) -> Result<(), StoreError> {
        let high = HighWaterMark {
            sequence: self.high.written.sequence + 1,
            durable_end: self.end,
            vote_sequence: self.vote_sequence,
            vote: self.vote.clone(),
        };
        let slot = self.high.unsynced_slot();
        self.medium
            .write_high(slot, &high.encode(self.records.seed, slot))?;
        self.high.written = high;
        self.high.written_at = self.medium.now();
        self.high.needs_write = false;
        self.high.needs_sync = true;
        Ok(())
    }

    async fn sync_high(&mut self) -> Result<(), StoreError> {
        if !self.high.needs_sync {
            return Ok(());
        }
        if self.high.needs_write {
            self.write_high()?;
        }
        self.medium.sync_high().await?;
        self.high.synced_slot = self.high.unsynced_slot();
        self.high.synced_at = self.medium.now();
        self.high.needs_sync = false;
        Ok(())
    }
}

#[cfg(test)]
mod tests;
