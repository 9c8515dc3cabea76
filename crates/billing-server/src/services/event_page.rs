//! Reads one page of events from this node's audit log, which has the same indexes and hashes on every
//! node.
//!
//! An invoice is always read after the records of its events. So its `current` is never older than the
//! event, and each later change has a later event.

use std::collections::{BTreeMap, BTreeSet};

use billing_core::event_view::EventInvoiceView;
use billing_core::limits::PAGE_MAX;
use billing_core::{AuditRecord, ChainHash, InvoiceId, Ledger, OutOfBounds};
use billing_explain::events::{self, of_nodes};
use billing_proto::{status, v1};
use prost::Message;
use tonic::Status;

use super::audit;
use super::backend::Backend;
use super::failures::{disk_failed, out_of_bounds};

/// A page ends after about this many audit records, even without an event.
const RECORDS_MAX: usize = 10_000;
/// A page ends with the event that reaches this size. By default, gRPC clients refuse 4 MiB.
const PAGE_BYTES_MAX: usize = 1 << 20;
/// The first read of a page takes this many records for each event that is wanted. Each further read
/// takes twice as many as the one before.
const RECORDS_PER_EVENT: usize = 2;
/// Invoices that are read while no log entry is applied.
const INVOICES_AT_ONCE: usize = 64;
/// The length of a cursor's last part, in hexadecimal digits.
const CLUSTER_DIGITS: usize = 8;
/// The `after` that stands for the newest record.
const NOW: &str = "now";
const BEGIN_AGAIN: &str = "Begin again without a cursor, which repeats every invoice as it is now";

/// A caller's place in the audit log.
pub struct EventReader<'a> {
    backend: &'a Backend,
    /// The caller sees only the invoices that no worker charges.
    is_only_own: bool,
    /// Ends each cursor. A restore changes it, so it also ends a cursor whose record the backup had:
    /// that caller may have seen a `current` which the restore has lost.
    cluster: String,
    /// The index of the last record that was read. 0: begin with the oldest one.
    index: u64,
    cursor: String,
}

impl<'a> EventReader<'a> {
    /// Begins after the cursor `after`. First catches up with the leader, so that a follower knows the
    /// record of every cursor that another node has returned.
    pub async fn new(backend: &'a Backend, after: &str, is_only_own: bool) -> Result<Self, Status> {
        let cluster = blake3::hash(backend.node.cluster_name().as_bytes()).to_hex();
        let mut reader = Self {
            backend,
            is_only_own,
            cluster: cluster[..CLUSTER_DIGITS].to_owned(),
            index: 0,
            cursor: String::new(),
        };
        let given = match after {
            "" | NOW => None,
            cursor => Some(parse(cursor).map_err(out_of_bounds)?),
        };
        let newest = |ledger: &Ledger| {
            let index = ledger.audit_last_index();
            (index, ledger.audit_hash_before(index + 1))
        };
        let (newest @ 1.., Some(hash)) = backend.read(false, newest).await?.value else {
            return Err(status::not_applied("the cluster has no ledger yet"));
        };
        match given {
            Some((index, cluster)) if cluster != reader.cluster || index > newest => {
                return Err(other_history());
            }
            Some((index, _)) => {
                reader.index = index;
                after.clone_into(&mut reader.cursor);
            }
            None if after == NOW => reader.move_to(newest, &hash),
            None => {}
        }
        Ok(reader)
    }

    /// Returns up to `limit` events that this node has applied, and moves past them. Does not wait.
    pub async fn page(&mut self, limit: usize) -> Result<v1::ReadEventsResponse, Status> {
        let mut page = v1::ReadEventsResponse::default();
        let mut records_wanted = (limit * RECORDS_PER_EVENT).min(PAGE_MAX);
        let mut records_read = 0;
        let mut bytes = 0;
        while page.events.len() < limit && bytes < PAGE_BYTES_MAX && records_read < RECORDS_MAX {
            let records = self.next_records(records_wanted).await?;
            let Some(first) = records.first() else {
                page.cursor.clone_from(&self.cursor);
                return Ok(page);
            };
            page.lacks_oldest |= self.index == 0 && first.index > 1;
            records_read += records.len();
            records_wanted = (records_wanted * 2).min(PAGE_MAX);
            let mut rest = records.as_slice();
            while !rest.is_empty() && page.events.len() < limit && bytes < PAGE_BYTES_MAX {
                let events_max = (limit - page.events.len()).min(INVOICES_AT_ONCE);
                for event in self.take_events(&mut rest, events_max).await? {
                    bytes += event.encoded_len();
                    page.events.push(event);
                }
                // New log entries are applied between two reads.
                tokio::task::yield_now().await;
            }
        }
        let newest = self.backend.read(true, Ledger::audit_last_index).await?;
        page.has_more = self.index < newest.value;
        page.cursor.clone_from(&self.cursor);
        Ok(page)
    }

    /// Reads the records that follow the cursor. Fails unless they continue its hash without a gap.
    async fn next_records(&self, records_max: usize) -> Result<Vec<AuditRecord>, Status> {
        let (records, previous) = audit::read(self.backend, self.index + 1, records_max).await?;
        if self.index == 0 {
            return Ok(records);
        }
        if records
            .first()
            .is_some_and(|first| first.index != self.index + 1)
        {
            let why = "the cursor is too old: the cluster no longer has the events after it";
            return Err(status::cursor_gone(format!("{why}. {BEGIN_AGAIN}")));
        }
        if self.cursor_of(self.index, &previous) != self.cursor {
            return Err(other_history());
        }
        Ok(records)
    }

    /// Takes records from the start of `rest` until `events_max` of them are events, and moves past
    /// them. Returns the events that the caller may see.
    async fn take_events(
        &mut self,
        rest: &mut &[AuditRecord],
        events_max: usize,
    ) -> Result<Vec<v1::Event>, Status> {
        let mut found = Vec::new();
        let mut last = None;
        while found.len() < events_max
            && let Some(record) = rest.split_off_first()
        {
            found.extend(record.event_invoice().map(|id| (record, id)));
            last = Some(record);
        }
        let invoices = self
            .invoices(found.iter().map(|(_, id)| id).collect())
            .await?;
        let mut events = Vec::new();
        for (record, id) in &found {
            let current = invoices.get(id);
            if !self.is_only_own || current.is_some_and(|current| current.is_own) {
                let cursor = self.cursor_of(record.index, &record.hash);
                events.push(of_nodes::event(record, cursor, id, current));
            }
        }
        if let Some(last) = last {
            self.move_to(last.index, &last.hash);
        }
        Ok(events)
    }

    /// Reads the invoices from the memory or the archive. Leaves out unknown ones.
    async fn invoices(
        &self,
        ids: BTreeSet<&InvoiceId>,
    ) -> Result<BTreeMap<InvoiceId, EventInvoiceView>, Status> {
        let mut found = BTreeMap::new();
        let mut archived = BTreeMap::new();
        let look = |ledger: &Ledger| {
            for id in ids {
                if let Some(number) = ledger.archived_number(id) {
                    archived.insert(number, id);
                } else if let Some(view) = ledger.event_invoice(id, None) {
                    found.insert(id.clone(), view);
                }
            }
        };
        self.backend.read(true, look).await?;
        if archived.is_empty() {
            return Ok(found);
        }
        let archives = self.backend.node.peer_archives();
        let records = archives.records(archived.keys().copied().collect()).await;
        let records = records.map_err(disk_failed)?;
        let show = |ledger: &Ledger| {
            found.extend(records.iter().filter_map(|stored| {
                let id = *archived.get(&stored.number)?;
                Some((id.clone(), ledger.event_invoice(id, Some(&stored.record))?))
            }));
        };
        self.backend.read(true, show).await?;
        Ok(found)
    }

    fn move_to(&mut self, index: u64, hash: &ChainHash) {
        self.index = index;
        self.cursor = self.cursor_of(index, hash);
    }

    fn cursor_of(&self, index: u64, hash: &ChainHash) -> String {
        format!("{}-{}", events::cursor(index, hash), self.cluster)
    }
}

/// Returns the index of a cursor's record, and the part that names its cluster.
fn parse(cursor: &str) -> Result<(u64, &str), OutOfBounds> {
    let parts = cursor
        .rsplit_once('-')
        .filter(|(_, cluster)| cluster.len() == CLUSTER_DIGITS)
        .and_then(|(record, cluster)| Some((events::cursor_index(record)?, cluster)));
    parts.ok_or(OutOfBounds::new(
        "after",
        "empty, `now`, or a cursor that a node has returned",
    ))
}

fn other_history() -> Status {
    let why = "the cursor is from before a restore, or of another cluster. Finish the steps of a \
               restore first, because until then the ledger lacks the newest payments";
    status::cursor_gone(format!("{why}. {BEGIN_AGAIN}"))
}
