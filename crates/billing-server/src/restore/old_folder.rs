//! Reads the data folder of a node whose cluster is lost, and makes a backup of it. Writes no log
//! entry, vote or record to that folder, so the node can still start from it.
//!
//! The backup has every entry of the log, also beyond the last one that the node knows to be
//! committed. A leader answers its client before it tells the other nodes of the commit, so those
//! entries may have been acknowledged. If one was not, its client got no answer, and must expect
//! either outcome.

use std::io::{self, BufWriter, Write};
use std::ops::Range;
use std::path::Path;

use billing_core::{Archived, Ledger, WallTime};
use billing_proto::backup::{self, CHUNK_BYTES_MAX, Composer};
use billing_proto::{convert, v1};
use billing_store::{Disk, Identity, LogDisk, StoreError};
use openraft::{EntryPayload, Membership};

use crate::raft::archivist::Archivist;
use crate::raft::error::SnapshotError;
use crate::raft::fail_stop::FailStop;
use crate::raft::log::APPEND_BYTES_MAX;
use crate::raft::snapshot::{self, Snapshot};
use crate::raft::types::{Entry, LogId};
use crate::raft::{Offload, Peer, codec};

/// The open and locked folder of a stopped node.
pub struct OldFolder {
    disk: Disk,
    snapshot: Option<Snapshot>,
    /// The log entries that follow the snapshot.
    entries: Range<u64>,
    /// The last of them, or else the snapshot's last entry.
    pub last: Option<LogId>,
    /// The members after that entry.
    pub membership: Membership<u64, Peer>,
}

impl OldFolder {
    /// Opens the folder of `node`, and verifies its log and its newest snapshot.
    pub async fn open(path: &Path, node: u64) -> Result<OldFolder, SnapshotError> {
        let disk = billing_store::open(path, node, None)?;
        let snapshot = snapshot::newest(&*disk.snapshots, &mut Default::default()).await?;
        let meta = snapshot.as_ref().map(|snapshot| snapshot.meta.clone());
        let meta = meta.unwrap_or_default();
        let entries = entries_after(&*disk.log, meta.last_log_id).await?;
        let mut last = meta.last_log_id;
        let mut membership = meta.last_membership.membership().clone();
        for_each_entry(&*disk.log, entries.clone(), |entry| {
            last = Some(entry.log_id);
            if let EntryPayload::Membership(changed) = entry.payload {
                membership = changed;
            }
        })
        .await?;
        Ok(OldFolder {
            disk,
            snapshot,
            entries,
            last,
            membership,
        })
    }

    pub fn identity(&self) -> &Identity {
        &self.disk.identity
    }

    /// Applies the log to the snapshot, and writes the result as a backup that was made at `now`,
    /// but not before its last entry. Fails if the archive lacks records. The records that the log
    /// archives stay in memory.
    pub async fn back_up(&self, to: impl Write, now: WallTime) -> Result<(), SnapshotError> {
        let mut ledger = match &self.snapshot {
            Some(newest) => {
                snapshot::read(&*self.disk.snapshots, newest.snapshot.id, Offload::Thread).await?
            }
            None => Ledger::new(billing_core::Config::default()),
        };
        let archive = self.disk.archive.clone();
        let archivist = Archivist::new(archive, Offload::Inline, FailStop::new(|_| {}));
        archivist.require(&ledger).await?;
        archivist.check_has_all_records().await?;
        let mut stored = archivist.all(&ledger).peekable();

        let mut invoices = Vec::new();
        let mut audit = Vec::new();
        for_each_entry(&*self.disk.log, self.entries.clone(), |entry| {
            if let EntryPayload::Normal(proposal) = entry.payload {
                let batch = proposal.batch();
                let applied = ledger.apply(batch.stamp, &batch.commands);
                invoices.extend(applied.archived.into_iter().map(Archived::Invoice));
                audit.extend(applied.archived_audit.into_iter().map(Archived::Audit));
            }
        })
        .await?;
        // A backup has all invoices before the first audit record.
        let mut invoices = invoices.into_iter().map(Ok);
        let archived = std::iter::from_fn(|| {
            stored
                .next_if(|record| matches!(record, Ok(Archived::Invoice(_))))
                .or_else(|| invoices.next())
                .or_else(|| stored.next())
        });
        let archived = archived.chain(audit.into_iter().map(Ok));

        let ledger_id = ledger.ledger_id().map(ToString::to_string);
        let header = v1::BackupHeader {
            format: 0,
            ledger_format: u32::from(ledger.format()),
            ledger_id: ledger_id.unwrap_or_default(),
            applied_index: self.last.map_or(0, |last| last.index),
            cluster_time_ms: ledger.now().0,
            wall_time: Some(convert::timestamp(now.max(ledger.wall()))),
            node_id: self.identity().node,
            version: billing_env::VERSION.to_owned(),
            state_hash: ledger.state_hash().to_vec(),
        };
        write_backup(to, header, &ledger, archived).map_err(StoreError::from)?;
        Ok(())
    }
}

/// The indexes of the entries that continue a snapshot which ends at `snapshot`.
async fn entries_after(
    log: &dyn LogDisk,
    snapshot: Option<LogId>,
) -> Result<Range<u64>, SnapshotError> {
    let state = log.state()?;
    let reaches = snapshot.map(|last| last.index);
    if let Some(purged) = state.purged.filter(|purged| Some(purged.index) > reaches) {
        let purged = purged.index;
        return Err(SnapshotError::Gap { purged, reaches });
    }
    let first = reaches.map_or(0, |index| index + 1);
    // A node may stop after it has received a snapshot, and before it has dropped the entries of a
    // former leader that the snapshot replaces.
    let mut is_replaced = false;
    for_each_entry(log, first.saturating_sub(1)..first, |entry| {
        is_replaced = Some(entry.log_id) != snapshot;
    })
    .await?;
    Ok(match state.last {
        Some(last) if !is_replaced => first..last + 1,
        Some(_) | None => first..first,
    })
}

/// Passes the entries of `range` that the log has to `take`, in order.
async fn for_each_entry(
    log: &dyn LogDisk,
    mut range: Range<u64>,
    mut take: impl FnMut(Entry),
) -> Result<(), SnapshotError> {
    while !range.is_empty() {
        let entries = log.read_some(range.clone(), APPEND_BYTES_MAX).await?;
        let Some(newest) = entries.last() else { break };
        range.start = newest.index + 1;
        for stored in &entries {
            take(codec::decode("log entry", &stored.bytes)?);
        }
    }
    Ok(())
}

fn write_backup(
    mut to: impl Write,
    header: v1::BackupHeader,
    ledger: &Ledger,
    archived: impl Iterator<Item = io::Result<Archived>>,
) -> io::Result<()> {
    let (mut composer, first) = Composer::begin(header);
    backup::write(&mut to, &first)?;
    let chunks = ChunkWriter {
        composer: &mut composer,
        to: &mut to,
    };
    let mut chunks = BufWriter::with_capacity(CHUNK_BYTES_MAX, chunks);
    ledger.write_with(&mut chunks, archived)?;
    chunks.flush()?;
    drop(chunks);
    backup::write(&mut to, &composer.end())
}

/// Makes a chunk of a backup from each write.
struct ChunkWriter<'a, W> {
    composer: &'a mut Composer,
    to: W,
}

impl<W: Write> Write for ChunkWriter<'_, W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let length = bytes.len().min(CHUNK_BYTES_MAX);
        backup::write(&mut self.to, &self.composer.chunk(bytes[..length].to_vec()))?;
        Ok(length)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}
