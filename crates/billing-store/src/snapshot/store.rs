//! Writes, reads and checks snapshot files.
//!
//! A snapshot is written under a temporary name, synced, renamed, and listed after a sync of the
//! folder. The file is a sequence of `length | record`: a head (index, serial, the caller's meta),
//! numbered chunks, and an end of fixed length (bytes, index, checksum of the contents).

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;

use crate::codec::{
    self, CheckedRecord, ENVELOPE_BYTES, FieldReader, FolderSeed, KIND_SNAPSHOT,
    KIND_SNAPSHOT_CHUNK, KIND_SNAPSHOT_END,
};
use crate::error::is_lost;
use crate::snapshot::files::SnapshotFiles;
use crate::{
    SNAPSHOT_CHUNK_BYTES, SNAPSHOT_META_BYTES_MAX, SNAPSHOTS_KEPT, SnapshotId, SnapshotInfo,
    SnapshotReader, SnapshotStore, SnapshotSum, SnapshotWriter, StoreError, StoreFuture,
};

const SUFFIX: &str = ".snap";
const SUFFIX_TEMPORARY: &str = ".tmp";
/// The newest damaged snapshot keeps this name, for analysis.
const DAMAGED_FILE: &str = "damaged";

const KEY_HEAD: &[u8] = b"head";
const KEY_END: &[u8] = b"end";
const END_FRAME_BYTES: u64 = (4 + ENVELOPE_BYTES + 8 + 8 + 4) as u64;
const FRAME_BYTES_MAX: usize = SNAPSHOT_META_BYTES_MAX + 1024;
const _: () = assert!(SNAPSHOT_CHUNK_BYTES + ENVELOPE_BYTES < FRAME_BYTES_MAX);

fn chunk_key(id: SnapshotId, number: u64) -> Vec<u8> {
    let mut key = b"chunk".to_vec();
    for part in [id.index, id.serial, number] {
        key.extend_from_slice(&part.to_be_bytes());
    }
    key
}

fn frame(record: &[u8]) -> Vec<u8> {
    let mut frame = (record.len() as u32).to_le_bytes().to_vec();
    frame.extend_from_slice(record);
    frame
}

fn head_frame(seed: FolderSeed, id: SnapshotId, meta: &[u8]) -> Vec<u8> {
    let mut head = codec::begin(KIND_SNAPSHOT);
    head.extend_from_slice(&id.index.to_le_bytes());
    head.extend_from_slice(&id.serial.to_le_bytes());
    head.extend_from_slice(&(meta.len() as u32).to_le_bytes());
    head.extend_from_slice(meta);
    frame(&codec::seal(seed, KEY_HEAD, head))
}

fn chunk_frame(seed: FolderSeed, id: SnapshotId, number: u64, chunk: &[u8]) -> Vec<u8> {
    let key = chunk_key(id, number);
    frame(&codec::seal_body(seed, &key, KIND_SNAPSHOT_CHUNK, chunk))
}

fn end_frame(seed: FolderSeed, id: SnapshotId, sum: SnapshotSum) -> Vec<u8> {
    let mut end = codec::begin(KIND_SNAPSHOT_END);
    end.extend_from_slice(&sum.bytes.to_le_bytes());
    end.extend_from_slice(&id.index.to_le_bytes());
    end.extend_from_slice(&sum.crc32c.to_le_bytes());
    let end = frame(&codec::seal(seed, KEY_END, end));
    assert_eq!(
        end.len() as u64,
        END_FRAME_BYTES,
        "the end has a fixed length"
    );
    end
}

pub(crate) fn file_name(id: SnapshotId) -> String {
    format!("{id}{SUFFIX}")
}

/// Returns the id in a snapshot's file name, or `None` for any other file.
pub(crate) fn parse_name(name: &str) -> Option<SnapshotId> {
    let (index, serial) = name.strip_suffix(SUFFIX)?.split_once('-')?;
    let id = SnapshotId {
        index: index.parse().ok()?,
        serial: serial.parse().ok()?,
    };
    (file_name(id) == name).then_some(id)
}

pub(crate) struct FileSnapshotStore<F: SnapshotFiles> {
    shared: Arc<SharedSnapshots<F>>,
}

struct SharedSnapshots<F: SnapshotFiles> {
    files: Arc<F>,
    seed: FolderSeed,
    state: Mutex<SnapshotList>,
}

#[derive(Default)]
struct SnapshotList {
    /// Newest first.
    listed: Vec<SnapshotInfo>,
    damaged: Vec<StoreError>,
    serial_last: u64,
}

/// Errors about damaged snapshots that one process keeps. More would tell the operator nothing new.
const DAMAGED_REPORTS_MAX: usize = 16;

impl<F: SnapshotFiles> SharedSnapshots<F> {
    fn damaged(&self, id: SnapshotId, what: &str) -> StoreError {
        StoreError::SnapshotDamaged {
            what: what.to_owned(),
            location: self.files.display_path(&file_name(id)),
        }
    }

    /// Fails if `bytes` more do not fit beside the log's reserve. The snapshot already has
    /// `written` bytes on the disk.
    fn check_free_space(&self, written: u64, bytes: u64) -> Result<(), StoreError> {
        let Some(space) = self.files.space() else {
            return Ok(());
        };
        // A snapshot never stops new work, not even while it is written.
        let reserve = space.new_work_reserve();
        if space.free >= bytes.saturating_add(reserve) {
            return Ok(());
        }
        Err(StoreError::NoSpaceForSnapshot {
            bytes: written.saturating_add(bytes),
            free: written.saturating_add(space.free),
            reserve,
        })
    }

    /// Appends to a snapshot that has `written` bytes so far. A full disk only ends this snapshot:
    /// its file holds nothing that was acknowledged.
    fn append(
        &self,
        handle: &mut F::Handle,
        written: u64,
        record: &[u8],
    ) -> Result<(), StoreError> {
        let bytes = record.len() as u64;
        self.check_free_space(written, bytes)?;
        let appended = self.files.append(handle, record);
        appended.map_err(|error| postpone_if_disk_full(error, written, bytes))
    }

    fn open_record<'a>(
        &self,
        id: SnapshotId,
        key: &[u8],
        kind: u8,
        record: &'a [u8],
    ) -> Result<&'a [u8], StoreError> {
        match codec::unseal(self.seed, key, kind, record) {
            CheckedRecord::Body(body) => Ok(body),
            CheckedRecord::Damaged(what) => Err(self.damaged(id, what)),
            CheckedRecord::Newer(found) => Err(StoreError::NewerFormat {
                location: self.files.display_path(&file_name(id)),
                found,
                reads: codec::FORMAT,
            }),
        }
    }

    /// Reads the record at `offset`, and returns the offset of the next one.
    fn read_frame(
        &self,
        id: SnapshotId,
        handle: &F::Handle,
        offset: u64,
    ) -> Result<(Vec<u8>, u64), StoreError> {
        let read = |offset, length| match self.files.read_at(handle, offset, length) {
            Ok(bytes) => bytes.ok_or_else(|| self.damaged(id, "the file is cut short")),
            Err(StoreError::Io { source, .. }) if is_lost(&source) => {
                Err(self.damaged(id, "a block cannot be read"))
            }
            Err(error) => Err(error),
        };
        let length = read(offset, 4)?;
        let length = FieldReader(&length)
            .u32()
            .map_or(0, |length| length as usize);
        if length > FRAME_BYTES_MAX {
            return Err(self.damaged(id, "a length is above its bound"));
        }
        let record = read(offset + 4, length)?;
        Ok((record, offset + 4 + length as u64))
    }

    /// Reads and checks head and end. Also returns where the chunks begin and end.
    fn read_info(
        &self,
        id: SnapshotId,
        handle: &F::Handle,
    ) -> Result<(SnapshotInfo, u64, u64), StoreError> {
        let (record, chunks_begin) = self.read_frame(id, handle, 0)?;
        let mut head = FieldReader(self.open_record(id, KEY_HEAD, KIND_SNAPSHOT, &record)?);
        let parsed = (|| {
            Some((
                SnapshotId {
                    index: head.u64()?,
                    serial: head.u64()?,
                },
                Bytes::copy_from_slice(head.sized_rest()?),
            ))
        })();
        let (stored_id, meta) = parsed.ok_or_else(|| self.damaged(id, "its head is cut short"))?;
        if stored_id != id {
            return Err(self.damaged(id, "its head is from another snapshot"));
        }
        let length = self.files.length(handle)?;
        let chunks_end = length
            .checked_sub(END_FRAME_BYTES)
            .filter(|end| *end >= chunks_begin)
            .ok_or_else(|| self.damaged(id, "the file is cut short"))?;
        let (record, _) = self.read_frame(id, handle, chunks_end)?;
        let mut end = FieldReader(self.open_record(id, KEY_END, KIND_SNAPSHOT_END, &record)?);
        let parsed = (|| Some((end.u64()?, end.u64()?, end.u32()?)))();
        let (bytes, stored_index, crc32c) =
            parsed.ok_or_else(|| self.damaged(id, "its end is cut short"))?;
        if stored_index != id.index {
            return Err(self.damaged(id, "its end is from another snapshot"));
        }
        Ok((
            SnapshotInfo {
                id,
                meta,
                sum: SnapshotSum { bytes, crc32c },
            },
            chunks_begin,
            chunks_end,
        ))
    }

    fn open(&self, id: SnapshotId) -> Result<ReadProgress<F::Handle>, StoreError> {
        let Some(handle) = self.files.open(&file_name(id))? else {
            // The store takes a snapshot from the list before it removes the file.
            let is_listed = self.state.lock().listed.iter().any(|info| info.id == id);
            return Err(if is_listed {
                self.damaged(id, "the file is missing")
            } else {
                StoreError::NoSnapshot { id: id.to_string() }
            });
        };
        let (info, offset, chunks_end) = self.read_info(id, &handle)?;
        Ok(ReadProgress {
            info,
            handle,
            offset,
            chunks_end,
            number: 0,
            sum: SnapshotSum::default(),
        })
    }

    fn read_chunk(
        &self,
        reading: &mut ReadProgress<F::Handle>,
    ) -> Result<Option<Bytes>, StoreError> {
        let id = reading.info.id;
        if reading.offset == reading.chunks_end {
            if reading.sum != reading.info.sum {
                return Err(self.damaged(id, "chunks are missing"));
            }
            return Ok(None);
        }
        let (record, next) = self.read_frame(id, &reading.handle, reading.offset)?;
        if next > reading.chunks_end {
            return Err(self.damaged(id, "a chunk is too long"));
        }
        let body = self.open_record(
            id,
            &chunk_key(id, reading.number),
            KIND_SNAPSHOT_CHUNK,
            &record,
        )?;
        let chunk = Bytes::copy_from_slice(body);
        reading.offset = next;
        reading.number += 1;
        reading.sum.add(&chunk);
        Ok(Some(chunk))
    }

    /// Renames a damaged snapshot, removes it from the list, and keeps the error for
    /// [`SnapshotStore::damaged`].
    fn quarantine(&self, id: SnapshotId, error: &StoreError) {
        tracing::error!(%error, "a damaged snapshot is not used any more");
        self.state.lock().listed.retain(|info| info.id != id);
        if let Err(error) = self.files.rename(&file_name(id), DAMAGED_FILE) {
            tracing::warn!(%error, "the damaged snapshot could not be renamed");
        }
        let mut state = self.state.lock();
        if state.damaged.len() < DAMAGED_REPORTS_MAX {
            state.damaged.push(error.clone());
        }
    }

    fn checked<T>(&self, id: SnapshotId, outcome: Result<T, StoreError>) -> Result<T, StoreError> {
        if let Err(error @ StoreError::SnapshotDamaged { .. }) = &outcome {
            self.quarantine(id, error);
        }
        outcome
    }

    fn finish(
        &self,
        mut writing: WriteProgress<F::Handle>,
        expected: Option<SnapshotSum>,
    ) -> Result<SnapshotInfo, StoreError> {
        let SnapshotInfo { id, sum, .. } = writing.info;
        if let Some(expected) = expected
            && expected != sum
        {
            let what = format!(
                "{} bytes arrived, {} were sent, and the checksums differ",
                sum.bytes, expected.bytes
            );
            return Err(self.damaged(id, &what));
        }
        let end = end_frame(self.seed, id, sum);
        self.append(&mut writing.handle, sum.bytes, &end)?;
        if rule!(SnapshotSynced) {
            self.files.sync(&writing.handle)?;
        }
        self.files.rename(&temporary_name(id), &file_name(id))?;
        self.files.sync_folder()?;
        self.list_and_prune(writing.info.clone())?;
        Ok(writing.info)
    }

    /// Lists a complete snapshot, and removes all but the newest [`SNAPSHOTS_KEPT`].
    fn list_and_prune(&self, info: SnapshotInfo) -> Result<(), StoreError> {
        let old = {
            let mut state = self.state.lock();
            state.listed.push(info);
            state.listed.sort_by_key(|info| std::cmp::Reverse(info.id));
            let kept = state.listed.len().min(SNAPSHOTS_KEPT);
            state.listed.split_off(kept)
        };
        old.iter()
            .try_for_each(|info| self.files.remove(&file_name(info.id)))
    }
}

/// Replaces the error of a write to a full disk by one that does not end the node. The snapshot has
/// `written` bytes on the disk, and needs at least `bytes` more.
fn postpone_if_disk_full(error: StoreError, written: u64, bytes: u64) -> StoreError {
    match error {
        StoreError::DiskFull { .. } => StoreError::NoSpaceForSnapshot {
            bytes: written.saturating_add(bytes),
            free: written,
            reserve: 0,
        },
        error => error,
    }
}

fn temporary_name(id: SnapshotId) -> String {
    format!("{id}{SUFFIX_TEMPORARY}")
}

impl<F: SnapshotFiles> FileSnapshotStore<F> {
    /// Opens the folder of snapshots, and lists the newest [`SNAPSHOTS_KEPT`]. Removes older and
    /// unfinished ones, and renames those whose head or end is damaged. Does not read the chunks.
    pub(crate) fn open(files: F, seed: FolderSeed) -> Result<Self, StoreError> {
        let shared = Arc::new(SharedSnapshots {
            files: Arc::new(files),
            seed,
            state: Mutex::default(),
        });
        for name in shared.files.names()? {
            if name.ends_with(SUFFIX_TEMPORARY) {
                shared.files.remove(&name)?;
                continue;
            }
            let Some(id) = parse_name(&name) else {
                continue;
            };
            {
                let mut state = shared.state.lock();
                state.serial_last = state.serial_last.max(id.serial);
            }
            match shared.open(id) {
                Ok(reading) => shared.list_and_prune(reading.info)?,
                Err(error @ StoreError::SnapshotDamaged { .. }) => shared.quarantine(id, &error),
                Err(error) => return Err(error),
            }
        }
        Ok(Self { shared })
    }
}

impl<F: SnapshotFiles> SnapshotStore for FileSnapshotStore<F> {
    fn list(&self) -> Vec<SnapshotInfo> {
        self.shared.state.lock().listed.clone()
    }

    fn damaged(&self) -> Vec<StoreError> {
        self.shared.state.lock().damaged.clone()
    }

    fn check_free_space(&self, bytes: u64) -> Result<(), StoreError> {
        self.shared.check_free_space(0, bytes)
    }

    fn create(&self, index: u64, meta: Bytes) -> StoreFuture<'_, Box<dyn SnapshotWriter>> {
        Box::pin(async move {
            if meta.len() > SNAPSHOT_META_BYTES_MAX {
                return Err(StoreError::misuse(format!(
                    "meta has {} bytes, the bound is {SNAPSHOT_META_BYTES_MAX}",
                    meta.len()
                )));
            }
            let serial = {
                let mut state = self.shared.state.lock();
                state.serial_last += 1;
                state.serial_last
            };
            let id = SnapshotId { index, serial };
            let seed = self.shared.seed;
            let shared = Arc::clone(&self.shared);
            let writing = self
                .shared
                .files
                .run(move |files| {
                    let head = head_frame(seed, id, &meta);
                    shared.check_free_space(0, head.len() as u64)?;
                    let name = temporary_name(id);
                    let created = files.create(&name);
                    let mut handle = created
                        .map_err(|error| postpone_if_disk_full(error, 0, head.len() as u64))?;
                    if let Err(error) = shared.append(&mut handle, 0, &head) {
                        // The next start removes the file if this fails.
                        let _ = files.remove(&name);
                        return Err(error);
                    }
                    let sum = SnapshotSum::default();
                    Ok(WriteProgress {
                        info: SnapshotInfo { id, meta, sum },
                        handle,
                        number: 0,
                    })
                })
                .await?;
            let writer = ChunkWriter {
                shared: Arc::clone(&self.shared),
                id,
                writing: Some(writing),
                buffer: BytesMut::new(),
            };
            Ok(Box::new(writer) as Box<dyn SnapshotWriter>)
        })
    }

    fn read(&self, id: SnapshotId) -> StoreFuture<'_, Box<dyn SnapshotReader>> {
        Box::pin(async move {
            let shared = Arc::clone(&self.shared);
            let reading = self
                .shared
                .files
                .run(move |_| shared.checked(id, shared.open(id)))
                .await?;
            let info = reading.info.clone();
            Ok(Box::new(ChunkReader {
                shared: Arc::clone(&self.shared),
                info,
                reading: Some(reading),
            }) as Box<dyn SnapshotReader>)
        })
    }

    fn verify(&self, id: SnapshotId) -> StoreFuture<'_, ()> {
        Box::pin(async move {
            let mut reader = self.read(id).await?;
            while reader.next().await?.is_some() {}
            Ok(())
        })
    }
}

struct WriteProgress<H> {
    /// Its sum covers the chunks so far.
    info: SnapshotInfo,
    handle: H,
    /// The number of the next chunk.
    number: u64,
}

struct ChunkWriter<F: SnapshotFiles> {
    shared: Arc<SharedSnapshots<F>>,
    id: SnapshotId,
    /// `None` during a write, and after one that failed or was cancelled.
    writing: Option<WriteProgress<F::Handle>>,
    buffer: BytesMut,
}

const ABANDONED: &str = "an earlier write of this snapshot failed or was cancelled";

impl<F: SnapshotFiles> ChunkWriter<F> {
    async fn write_chunk(&mut self, chunk: Bytes) -> Result<(), StoreError> {
        let mut writing = self
            .writing
            .take()
            .ok_or_else(|| StoreError::misuse(ABANDONED))?;
        let shared = Arc::clone(&self.shared);
        let step = self.shared.files.run(move |_| {
            let record = chunk_frame(shared.seed, writing.info.id, writing.number, &chunk);
            shared.append(&mut writing.handle, writing.info.sum.bytes, &record)?;
            writing.number += 1;
            writing.info.sum.add(&chunk);
            Ok(writing)
        });
        self.writing = Some(step.await?);
        Ok(())
    }
}

impl<F: SnapshotFiles> SnapshotWriter for ChunkWriter<F> {
    fn write(&mut self, mut piece: Bytes) -> StoreFuture<'_, ()> {
        Box::pin(async move {
            while !piece.is_empty() {
                let chunk_space = SNAPSHOT_CHUNK_BYTES - self.buffer.len();
                self.buffer
                    .extend_from_slice(&piece.split_to(chunk_space.min(piece.len())));
                if self.buffer.len() == SNAPSHOT_CHUNK_BYTES {
                    let chunk = self.buffer.split().freeze();
                    self.write_chunk(chunk).await?;
                }
            }
            Ok(())
        })
    }

    fn finish(
        mut self: Box<Self>,
        expected: Option<SnapshotSum>,
    ) -> StoreFuture<'static, SnapshotInfo> {
        Box::pin(async move {
            if !self.buffer.is_empty() {
                let chunk = self.buffer.split().freeze();
                self.write_chunk(chunk).await?;
            }
            let writing = self
                .writing
                .take()
                .ok_or_else(|| StoreError::misuse(ABANDONED))?;
            let shared = Arc::clone(&self.shared);
            let step = self
                .shared
                .files
                .run(move |_| shared.finish(writing, expected));
            step.await
        })
    }
}

impl<F: SnapshotFiles> Drop for ChunkWriter<F> {
    fn drop(&mut self) {
        // After `finish` the temporary name no longer exists.
        if let Err(error) = self.shared.files.remove(&temporary_name(self.id)) {
            tracing::warn!(%error, "an unfinished snapshot was not removed; the next start removes it");
        }
    }
}

struct ReadProgress<H> {
    info: SnapshotInfo,
    handle: H,
    offset: u64,
    chunks_end: u64,
    number: u64,
    sum: SnapshotSum,
}

struct ChunkReader<F: SnapshotFiles> {
    shared: Arc<SharedSnapshots<F>>,
    info: SnapshotInfo,
    /// `None` during a read, and after one that failed or was cancelled.
    reading: Option<ReadProgress<F::Handle>>,
}

impl<F: SnapshotFiles> SnapshotReader for ChunkReader<F> {
    fn info(&self) -> &SnapshotInfo {
        &self.info
    }

    fn next(&mut self) -> StoreFuture<'_, Option<Bytes>> {
        Box::pin(async move {
            let mut reading = self.reading.take().ok_or_else(|| {
                StoreError::misuse("an earlier read of this snapshot failed or was cancelled")
            })?;
            let shared = Arc::clone(&self.shared);
            let step = self.shared.files.run(move |_| {
                let outcome = shared.read_chunk(&mut reading);
                let chunk = shared.checked(reading.info.id, outcome)?;
                Ok((chunk, reading))
            });
            let (chunk, reading) = step.await?;
            self.reading = Some(reading);
            Ok(chunk)
        })
    }
}

/// The bytes of a snapshot file with the given chunks.
#[cfg(test)]
pub(crate) fn write_whole(
    seed: FolderSeed,
    id: SnapshotId,
    meta: &[u8],
    chunks: &[Vec<u8>],
) -> Vec<u8> {
    let mut file = head_frame(seed, id, meta);
    let mut sum = SnapshotSum::default();
    for (chunk, number) in chunks.iter().zip(0..) {
        file.extend(chunk_frame(seed, id, number, chunk));
        sum.add(chunk);
    }
    file.extend(end_frame(seed, id, sum));
    file
}

/// Reads a whole snapshot: meta and contents.
#[cfg(any(test, fuzzing))]
pub(crate) fn read_whole<F: SnapshotFiles>(
    store: &FileSnapshotStore<F>,
    id: SnapshotId,
) -> Result<(Bytes, Vec<u8>), StoreError> {
    let mut reading = store.shared.open(id)?;
    let mut contents = Vec::new();
    while let Some(chunk) = store.shared.read_chunk(&mut reading)? {
        contents.extend_from_slice(&chunk);
    }
    Ok((reading.info.meta, contents))
}

/// Corrects the checksums of all records.
#[cfg(any(test, fuzzing))]
pub(crate) fn correct_checksums(seed: FolderSeed, id: SnapshotId, file: &mut [u8]) {
    let mut at = 0;
    let mut nth = 0;
    while let Some(length) = file
        .get(at..at + 4)
        .and_then(|head| FieldReader(head).u32())
    {
        let end = (at + 4).saturating_add(length as usize);
        let last = end == file.len();
        let Some(record) = file.get_mut(at + 4..end).filter(|record| record.len() > 6) else {
            return;
        };
        let key = match nth {
            0 => KEY_HEAD.to_vec(),
            _ if last => KEY_END.to_vec(),
            nth => chunk_key(id, nth - 1),
        };
        let sealed = codec::seal(seed, &key, record.to_vec());
        record.copy_from_slice(&sealed);
        at = end;
        nth += 1;
    }
}
