//! A simulated disk in memory for the same log and snapshot code as on a real one. A crash loses
//! everything that was not synced. Tests can also inject damage, errors and a full disk. It uses no
//! randomness and no clock of its own, so that a simulation repeats.
//!
//! A [`SimDisk`] survives its processes. [`SimDisk::open`] is the start of a process, and cuts off
//! the one before.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use billing_env::Clock;
use bytes::Bytes;
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use redb::BackendError;
use tokio::sync::mpsc;

use crate::archive::files::{ARCHIVE, ArchiveFiles};
use crate::codec::{KEY_LOG, KEY_PURGED, KEY_VOTE};
use crate::folder::identity;
use crate::log::front::{LogFront, QUEUED_REQUESTS_MAX};
use crate::log::high_water_mark::{HighWaterMark, SLOTS};
use crate::log::load;
use crate::log::medium::{LogMedium, RecordBatch};
use crate::log::records::{LogRecords, MemoryRecords, RecordReader};
use crate::log::view::SharedLog;
use crate::log::writer::{LogWriter, WriteRequest};
use crate::snapshot::files::SnapshotFiles;
use crate::snapshot::store::FileSnapshotStore;
use crate::{Archive, Disk, DiskSpace, Identity, StoreError};

/// The error that a simulated disk gives its callers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Fault {
    #[default]
    None,
    /// Every call fails.
    Broken,
    /// Writes fail because the disk is full.
    Full,
    /// Only reads fail.
    Unreadable,
}

/// The unsynced data that a crash leaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Crash {
    /// How many of the unsynced batches survive, oldest first. Each is complete or absent, like
    /// sled's.
    pub batches_kept: usize,
    /// Whether the unsynced slot of the `high` file is torn instead of unchanged.
    pub tear_high: bool,
}

/// Where [`SimDisk::flip`] changes a bit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FlipTarget {
    /// The n-th record of the log.
    Log(usize),
    Vote,
    Purged,
    High(usize),
    /// The n-th snapshot file.
    Snapshot(usize),
}

/// The journal's size, in packs. Small, so that simulations often fill it.
const JOURNAL_PACKS_MAX: usize = 64;

/// The archive is written in the background, so it takes longer than the log. In syncs.
const ARCHIVE_SYNCS: u32 = 10;

/// One node's disk. Clones share it.
#[derive(Clone)]
pub struct SimDisk {
    device: Arc<SimDevice>,
}

struct SimDevice {
    clock: Arc<dyn Clock>,
    sync_takes: Mutex<Duration>,
    contents: Mutex<DiskContents>,
}

/// A copy of everything durable on a disk.
#[derive(Clone, Default)]
pub struct Image {
    identity: Option<Identity>,
    records: MemoryRecords,
    high: [Vec<u8>; SLOTS],
    files: BTreeMap<String, Vec<u8>>,
    archive: BTreeMap<String, Vec<u8>>,
}

#[derive(Default)]
struct DiskContents {
    identity: Option<Identity>,
    /// What readers see.
    records: MemoryRecords,
    /// Written batches that readers do not see yet.
    unreadable: Vec<RecordBatch>,
    records_durable: MemoryRecords,
    /// Written batches that are not durable yet.
    unsynced: Vec<RecordBatch>,
    /// The keys of the packs that a crash brings back, and the merged packs that readers see
    /// instead.
    journal_packs: Vec<Vec<u8>>,
    merged: Vec<RecordBatch>,
    high: [Vec<u8>; SLOTS],
    high_durable: [Vec<u8>; SLOTS],
    files: BTreeMap<String, SimFile>,
    files_durable: BTreeMap<String, SimFile>,
    /// The archive's files. Their names are durable at once.
    archive: BTreeMap<String, Vec<u8>>,
    archive_durable: BTreeMap<String, Vec<u8>>,
    /// Counts the processes that have opened the disk. Calls of earlier ones fail.
    process: u64,
    fault: Fault,
    syncs: u64,
}

type SimFile = Arc<Mutex<FileBytes>>;

#[derive(Default)]
struct FileBytes {
    bytes: Vec<u8>,
    synced: usize,
}

impl SimDevice {
    fn sync_takes(&self) -> Duration {
        *self.sync_takes.lock()
    }

    fn bytes(&self) -> u64 {
        let contents = self.contents.lock();
        let records: usize = contents
            .records
            .iter()
            .map(|(key, value)| key.len() + value.len())
            .sum();
        let files: usize = contents
            .files
            .values()
            .map(|file| file.lock().bytes.len())
            .sum();
        (records + files) as u64
    }
}

fn change(records: &mut MemoryRecords, batches: impl IntoIterator<Item = RecordBatch>) {
    for (key, value) in batches.into_iter().flatten() {
        match value {
            Some(value) => records.insert(key, value.into()),
            None => records.remove(&key),
        };
    }
}

impl DiskContents {
    fn crash(&mut self, crash: Crash) {
        self.process += 1;
        let kept = self.unsynced.drain(..).take(crash.batches_kept);
        change(&mut self.records_durable, kept);
        self.records = self.records_durable.clone();
        self.unreadable.clear();
        self.journal_packs.clear();
        self.merged.clear();
        for slot in 0..SLOTS {
            if crash.tear_high && self.high[slot] != self.high_durable[slot] {
                let torn = self.high[slot].len() / 2;
                let mut half = self.high[slot][..torn].to_vec();
                half.resize(self.high[slot].len(), 0xa5);
                self.high_durable[slot] = half;
            }
        }
        self.high = self.high_durable.clone();
        for file in self.files_durable.values() {
            let mut file = file.lock();
            let synced = file.synced;
            file.bytes.truncate(synced);
        }
        self.files = self.files_durable.clone();
        self.archive = self.archive_durable.clone();
    }

    fn check(&self, process: u64, doing: &'static str) -> Result<(), StoreError> {
        if self.process != process {
            return Err(StoreError::Closed);
        }
        let kind = match (self.fault, doing) {
            (Fault::None, _) | (Fault::Full, "syncing" | "reading") => return Ok(()),
            (Fault::Unreadable, "writing" | "syncing") => return Ok(()),
            (Fault::Broken | Fault::Unreadable, _) => std::io::Error::other("injected"),
            (Fault::Full, _) => std::io::ErrorKind::StorageFull.into(),
        };
        Err(StoreError::io(
            doing,
            std::path::Path::new("simulated"),
            kind,
        ))
    }

    fn make_readable(&mut self) {
        change(&mut self.records, self.unreadable.drain(..));
    }

    /// After this, a crash brings back the merged packs instead.
    fn drop_journal_packs(&mut self) {
        for key in self.journal_packs.drain(..) {
            self.records_durable.remove(&key);
        }
        change(&mut self.records_durable, self.merged.drain(..));
    }

    fn log_keys(&self) -> Vec<Vec<u8>> {
        self.records_durable
            .keys()
            .filter(|key| key.first() == Some(&KEY_LOG))
            .cloned()
            .collect()
    }
}

impl SimDisk {
    /// An empty disk. Each sync takes `sync_takes` on `clock`.
    pub fn new(clock: Arc<dyn Clock>, sync_takes: Duration) -> Self {
        Self {
            device: Arc::new(SimDevice {
                clock,
                sync_takes: Mutex::new(sync_takes),
                contents: Mutex::default(),
            }),
        }
    }

    /// Like [`crate::create`]. Call it on the tokio runtime of the simulated process.
    pub fn create(&self, identity: &Identity) -> Result<Disk, StoreError> {
        {
            let mut contents = self.device.contents.lock();
            if let Some(found) = &contents.identity {
                return Err(StoreError::AlreadyMade {
                    folder: "simulated".into(),
                    node: found.node,
                });
            }
            contents.identity = Some(identity.clone());
            let slot = HighWaterMark::OF_NEW_LOG.encode(identity::seed(identity), 0);
            contents.high_durable = [slot.clone(), vec![0; slot.len()]];
            contents.high = contents.high_durable.clone();
        }
        self.open(identity.node, Some(&identity.cluster))
    }

    /// Like [`crate::open`]. First crashes an earlier process: its unsynced data is lost, and its
    /// later calls fail. Call it on the tokio runtime of the simulated process.
    pub fn open(&self, node: u64, cluster: Option<&[u8]>) -> Result<Disk, StoreError> {
        let (identity, number) = {
            let mut contents = self.device.contents.lock();
            contents.crash(Crash::default());
            (contents.identity.clone(), contents.process)
        };
        let Some(identity) = identity else {
            return Err(StoreError::Empty {
                folder: "simulated".into(),
                node,
            });
        };
        identity::check_owner(std::path::Path::new("simulated"), &identity, node, cluster)?;
        let seed = identity::seed(&identity);
        let process = SimProcess {
            device: Arc::clone(&self.device),
            number,
        };
        let records = LogRecords {
            reader: Arc::new(process.clone()),
            seed,
            name: "simulated".into(),
        };
        let high = process.contents("reading")?.high.clone();
        let mut loaded = load::load(&records, &high)?;
        let shared = Arc::new(SharedLog::new(&mut loaded));
        let writer = LogWriter::new(
            process.clone(),
            records.clone(),
            Arc::clone(&shared),
            loaded,
        );
        let (sender, inbox) = mpsc::channel(QUEUED_REQUESTS_MAX);
        tokio::spawn(run(writer, inbox, Arc::clone(&self.device.clock)));
        let submit = Box::new(move |request| {
            use mpsc::error::TrySendError;
            sender.try_send(request).map_err(|error| match error {
                TrySendError::Full(request) | TrySendError::Closed(request) => request,
            })
        });
        let device = Arc::clone(&self.device);
        let log = LogFront::new(
            shared,
            records,
            submit,
            Box::new(move || device.bytes()),
            None,
            Box::new(()),
        );
        let device = Arc::clone(&self.device);
        let write_delay = Arc::new(move || device.clock.sleep(ARCHIVE_SYNCS * device.sync_takes()));
        let archive = Archive::open_simulated(Box::new(process.clone()), seed, write_delay)?;
        let snapshots = FileSnapshotStore::open(process, seed)?;
        Ok(Disk {
            log: Arc::new(log),
            log_check: None,
            snapshots: Arc::new(snapshots),
            archive,
            identity,
        })
    }

    /// Ends the process that has the disk open. `crash` says which unsynced data survives.
    pub fn crash(&self, crash: Crash) {
        self.device.contents.lock().crash(crash);
    }

    /// The number of unsynced batches.
    pub fn unsynced(&self) -> usize {
        self.device.contents.lock().unsynced.len()
    }

    /// The number of syncs so far, of all kinds.
    pub fn syncs(&self) -> u64 {
        self.device.contents.lock().syncs
    }

    /// Changes how long a sync takes.
    pub fn set_sync_takes(&self, sync_takes: Duration) {
        *self.device.sync_takes.lock() = sync_takes;
    }

    /// Makes later calls fail as `fault` says, until another fault is set.
    pub fn set_fault(&self, fault: Fault) {
        self.device.contents.lock().fault = fault;
    }

    /// Flips one bit of durable data. Returns false if there is no data at `target`. `bit` wraps
    /// around at the end of that data.
    pub fn flip(&self, target: FlipTarget, bit: usize) -> bool {
        let mut contents = self.device.contents.lock();
        let flip = |bytes: &mut Vec<u8>| {
            let at = bit / 8 % bytes.len().max(1);
            bytes.get_mut(at).is_some_and(|byte| {
                *byte ^= 1 << (bit % 8);
                true
            })
        };
        let key = match target {
            FlipTarget::High(slot) => {
                return contents.high_durable.get_mut(slot).is_some_and(flip);
            }
            FlipTarget::Snapshot(n) => {
                let file = contents.files_durable.values().nth(n).cloned();
                return file.is_some_and(|file| flip(&mut file.lock().bytes));
            }
            FlipTarget::Log(n) => contents.log_keys().get(n).cloned(),
            FlipTarget::Vote => Some(KEY_VOTE.to_vec()),
            FlipTarget::Purged => Some(KEY_PURGED.to_vec()),
        };
        let record = key.and_then(|key| contents.records_durable.get_mut(&key));
        record.is_some_and(|record| {
            let mut bytes = record.to_vec();
            let flipped = flip(&mut bytes);
            *record = bytes.into();
            flipped
        })
    }

    /// Changes the bytes of the archive's file, also under a running process.
    pub fn damage_archive(&self, damage: impl Fn(&mut [u8])) {
        let contents = &mut *self.device.contents.lock();
        for files in [&mut contents.archive, &mut contents.archive_durable] {
            if let Some(bytes) = files.get_mut(ARCHIVE) {
                damage(bytes);
            }
        }
    }

    /// The number of records of the log.
    pub fn log_records(&self) -> usize {
        self.device.contents.lock().log_keys().len()
    }

    /// Removes the n-th record of the log. Returns false if there is none.
    pub fn lose_record(&self, n: usize) -> bool {
        let mut contents = self.device.contents.lock();
        let key = contents.log_keys().get(n).cloned();
        key.is_some_and(|key| contents.records_durable.remove(&key).is_some())
    }

    /// Exchanges the contents of two records of the log. Returns false if one does not exist.
    pub fn exchange_records(&self, one: usize, other: usize) -> bool {
        let mut contents = self.device.contents.lock();
        let keys = contents.log_keys();
        let (Some(one), Some(other)) = (keys.get(one), keys.get(other)) else {
            return false;
        };
        let records = &mut contents.records_durable;
        let values = (records[one].clone(), records[other].clone());
        records.insert(one.clone(), values.1);
        records.insert(other.clone(), values.0);
        true
    }

    /// Returns a copy of everything durable, for [`SimDisk::put_back`].
    pub fn image(&self) -> Image {
        let contents = self.device.contents.lock();
        let files = contents.files_durable.iter();
        Image {
            identity: contents.identity.clone(),
            records: contents.records_durable.clone(),
            high: contents.high_durable.clone(),
            files: files
                .map(|(name, file)| (name.clone(), file.lock().bytes.clone()))
                .collect(),
            archive: contents.archive_durable.clone(),
        }
    }

    /// Replaces the log's records, with the vote, by those of an earlier image or another disk, as
    /// if the disk had lost its latest writes. The high-water mark stays. Ends the process that has
    /// the disk open.
    pub fn put_back_log(&self, image: &Image) {
        let mut contents = self.device.contents.lock();
        contents.process += 1;
        contents.unsynced.clear();
        contents.records_durable = image.records.clone();
    }

    /// Replaces everything by an earlier image. Ends the process that has the disk open.
    pub fn put_back(&self, image: &Image) {
        let mut contents = self.device.contents.lock();
        let file = |bytes: &Vec<u8>| {
            Arc::new(Mutex::new(FileBytes {
                bytes: bytes.clone(),
                synced: bytes.len(),
            }))
        };
        contents.process += 1;
        contents.unsynced.clear();
        contents.identity = image.identity.clone();
        contents.records_durable = image.records.clone();
        contents.high_durable = image.high.clone();
        contents.archive_durable = image.archive.clone();
        contents.files_durable = image
            .files
            .iter()
            .map(|(name, bytes)| (name.clone(), file(bytes)))
            .collect();
    }
}

async fn run(
    mut writer: LogWriter<SimProcess>,
    mut inbox: mpsc::Receiver<WriteRequest>,
    clock: Arc<dyn Clock>,
) {
    let error = match serve(&mut writer, &mut inbox, &*clock).await {
        Ok(()) => return,
        Err(error) => error,
    };
    writer.fail(&error);
    while let Some(request) = inbox.recv().await {
        (request.caller.done)(Err(StoreError::failed(&error)));
    }
}

async fn serve(
    writer: &mut LogWriter<SimProcess>,
    inbox: &mut mpsc::Receiver<WriteRequest>,
    clock: &dyn Clock,
) -> Result<(), StoreError> {
    loop {
        let first = match writer.high_due_in() {
            None => inbox.recv().await,
            Some(wait) => tokio::select! {
                biased;
                first = inbox.recv() => first,
                () = clock.sleep(wait) => {
                    writer.update_high().await?;
                    continue;
                }
            },
        };
        let Some(first) = first else {
            return writer.flush().await;
        };
        let mut requests = vec![first];
        while let Ok(request) = inbox.try_recv() {
            requests.push(request);
        }
        if writer.execute(requests).await? {
            return Ok(());
        }
    }
}

/// A process that has the disk open. Its calls fail once another one has opened the disk.
#[derive(Clone)]
struct SimProcess {
    device: Arc<SimDevice>,
    number: u64,
}

impl SimProcess {
    fn contents(&self, doing: &'static str) -> Result<MutexGuard<'_, DiskContents>, StoreError> {
        let contents = self.device.contents.lock();
        contents.check(self.number, doing)?;
        Ok(contents)
    }
}

impl RecordReader for SimProcess {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        Ok(self.contents("reading")?.records.get(key).cloned())
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        limit: usize,
    ) -> Result<Vec<(Vec<u8>, Bytes)>, StoreError> {
        self.contents("reading")?.records.scan(from, to, limit)
    }

    fn last_in(&self, from: &[u8], to: &[u8]) -> Result<Option<(Vec<u8>, Bytes)>, StoreError> {
        self.contents("reading")?.records.last_in(from, to)
    }

    fn blocks(&self) -> bool {
        false
    }
}

impl LogMedium for SimProcess {
    fn write_batch(&mut self, batch: RecordBatch) -> Result<(), StoreError> {
        let mut contents = self.contents("writing")?;
        let is_record = |(key, value): &(&Vec<u8>, &Option<Vec<u8>>)| {
            key.first() == Some(&KEY_LOG) && value.is_some()
        };
        // Packs are written like this when the journal is full or after a merge. The committed hint
        // alone changes nothing here.
        let records = batch.iter().filter(is_record).count();
        if records > 0 && contents.journal_packs.len() + records >= JOURNAL_PACKS_MAX {
            contents.drop_journal_packs();
        }
        contents.unreadable.push(batch.clone());
        contents.unsynced.push(batch);
        Ok(())
    }

    fn journal_has_space(&self, _batch: &RecordBatch, journal_packs: &RecordBatch) -> bool {
        self.device.contents.lock().journal_packs.len() + journal_packs.len() < JOURNAL_PACKS_MAX
    }

    fn write_batch_with_journal_packs(
        &mut self,
        mut batch: RecordBatch,
        journal_packs: RecordBatch,
    ) -> Result<(), StoreError> {
        let mut contents = self.contents("writing")?;
        contents.journal_packs.extend(journal_packs.keys().cloned());
        contents.unreadable.push(batch.clone());
        batch.extend(journal_packs);
        contents.unsynced.push(batch);
        Ok(())
    }

    fn put_merged(&mut self, batch: RecordBatch) -> Result<(), StoreError> {
        let mut contents = self.contents("writing")?;
        change(&mut contents.records, [batch.clone()]);
        contents.merged.push(batch);
        Ok(())
    }

    async fn drop_journal_packs(&mut self) -> Result<(), StoreError> {
        LogMedium::sync(self).await?;
        self.contents("syncing")?.drop_journal_packs();
        Ok(())
    }

    async fn sync(&mut self) -> Result<(), StoreError> {
        self.device.clock.sleep(self.device.sync_takes()).await;
        let contents = &mut *self.contents("syncing")?;
        change(&mut contents.records_durable, contents.unsynced.drain(..));
        contents.syncs += 1;
        Ok(())
    }

    fn make_readable(&mut self) -> Result<(), StoreError> {
        self.contents("syncing")?.make_readable();
        Ok(())
    }

    fn write_high(&mut self, slot: usize, record: &[u8]) -> Result<(), StoreError> {
        self.contents("writing")?.high[slot] = record.to_vec();
        Ok(())
    }

    async fn sync_high(&mut self) -> Result<(), StoreError> {
        self.device.clock.sleep(self.device.sync_takes()).await;
        let mut contents = self.contents("syncing")?;
        contents.high_durable = contents.high.clone();
        contents.make_readable();
        contents.syncs += 1;
        Ok(())
    }

    fn close(&mut self) -> Result<(), StoreError> {
        self.contents("syncing")?.drop_journal_packs();
        Ok(())
    }

    fn now(&self) -> Duration {
        Duration::from_nanos(self.device.clock.monotonic().0)
    }
}

impl ArchiveFiles for SimProcess {
    fn open(&self, name: &str) -> io::Result<Box<dyn redb::StorageBackend>> {
        let mut contents = self.contents("reading")?;
        contents.archive.entry(name.to_owned()).or_default();
        contents.archive_durable.entry(name.to_owned()).or_default();
        Ok(Box::new(SimArchiveFile {
            process: self.clone(),
            name: name.to_owned(),
        }))
    }

    fn exists(&self, name: &str) -> io::Result<bool> {
        Ok(self.contents("reading")?.archive.contains_key(name))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let contents = &mut *self.contents("writing")?;
        for files in [&mut contents.archive, &mut contents.archive_durable] {
            let bytes = files.remove(from).ok_or(io::ErrorKind::NotFound)?;
            files.insert(to.to_owned(), bytes);
        }
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let mut contents = self.contents("writing")?;
        contents.archive.remove(name);
        contents.archive_durable.remove(name);
        Ok(())
    }

    fn evict(&self, _name: &str) -> io::Result<()> {
        Ok(())
    }
}

/// A file of the archive. Takes no time on the clock.
struct SimArchiveFile {
    process: SimProcess,
    name: String,
}

impl SimArchiveFile {
    fn bytes(&self, doing: &'static str) -> io::Result<MappedMutexGuard<'_, Vec<u8>>> {
        let contents = self.process.contents(doing)?;
        let bytes = MutexGuard::try_map(contents, |disk| disk.archive.get_mut(&self.name));
        bytes.map_err(|_| io::ErrorKind::NotFound.into())
    }
}

impl fmt::Debug for SimArchiveFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "simulated {}", self.name)
    }
}

impl redb::StorageBackend for SimArchiveFile {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.bytes("reading")?.len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let bytes = self.bytes("reading")?;
        let from = usize::try_from(offset).unwrap_or(usize::MAX);
        let found = bytes.get(from..from.saturating_add(out.len()));
        out.copy_from_slice(found.ok_or(io::Error::from(io::ErrorKind::UnexpectedEof))?);
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        let len = usize::try_from(len).map_err(io::Error::other)?;
        self.bytes("writing")?.resize(len, 0);
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        let bytes = self.bytes("syncing")?.clone();
        let mut contents = self.process.contents("syncing").map_err(io::Error::from)?;
        contents.archive_durable.insert(self.name.clone(), bytes);
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let mut bytes = self.bytes("writing")?;
        let from = usize::try_from(offset).unwrap_or(usize::MAX);
        let place = bytes.get_mut(from..from.saturating_add(data.len()));
        place
            .ok_or(io::Error::from(io::ErrorKind::UnexpectedEof))?
            .copy_from_slice(data);
        Ok(())
    }
}

impl SnapshotFiles for SimProcess {
    type Handle = SimFile;

    fn names(&self) -> Result<Vec<String>, StoreError> {
        Ok(self.contents("reading")?.files.keys().cloned().collect())
    }

    fn create(&self, name: &str) -> Result<SimFile, StoreError> {
        let file = SimFile::default();
        self.contents("writing")?
            .files
            .insert(name.to_owned(), Arc::clone(&file));
        Ok(file)
    }

    fn open(&self, name: &str) -> Result<Option<SimFile>, StoreError> {
        Ok(self.contents("reading")?.files.get(name).cloned())
    }

    fn append(&self, handle: &mut SimFile, bytes: &[u8]) -> Result<(), StoreError> {
        let _checked = self.contents("writing")?;
        handle.lock().bytes.extend_from_slice(bytes);
        Ok(())
    }

    fn sync(&self, handle: &SimFile) -> Result<(), StoreError> {
        self.contents("syncing")?.syncs += 1;
        let mut file = handle.lock();
        file.synced = file.bytes.len();
        Ok(())
    }

    fn length(&self, handle: &SimFile) -> Result<u64, StoreError> {
        Ok(handle.lock().bytes.len() as u64)
    }

    fn read_at(
        &self,
        handle: &SimFile,
        offset: u64,
        length: usize,
    ) -> Result<Option<Vec<u8>>, StoreError> {
        let _checked = self.contents("reading")?;
        let from = usize::try_from(offset).unwrap_or(usize::MAX);
        let to = from.saturating_add(length);
        Ok(handle.lock().bytes.get(from..to).map(<[u8]>::to_vec))
    }

    fn rename(&self, from: &str, to: &str) -> Result<(), StoreError> {
        let mut contents = self.contents("writing")?;
        if let Some(file) = contents.files.remove(from) {
            contents.files.insert(to.to_owned(), file);
        }
        Ok(())
    }

    fn remove(&self, name: &str) -> Result<(), StoreError> {
        self.contents("writing")?.files.remove(name);
        Ok(())
    }

    fn sync_folder(&self) -> Result<(), StoreError> {
        let mut contents = self.contents("syncing")?;
        contents.files_durable = contents.files.clone();
        contents.syncs += 1;
        Ok(())
    }

    fn space(&self) -> Option<DiskSpace> {
        None
    }

    fn display_path(&self, name: &str) -> String {
        format!("simulated {name}")
    }

    async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        let before = self.device.contents.lock().syncs;
        let outcome = work(self);
        let synced = self.device.contents.lock().syncs > before;
        if synced {
            self.device.clock.sleep(self.device.sync_takes()).await;
        }
        outcome
    }
}
