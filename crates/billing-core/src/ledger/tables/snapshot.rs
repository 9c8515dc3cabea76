//! Writes the ledger into a snapshot or backup, and reads it back. Only records are stored;
//! indexes, queues and digests are computed again. Damaged bytes are an error, never a panic.
//!
//! The records of archived invoices are not part of a snapshot, because each node has them on its
//! disk already. A backup has them.
//!
//! Format: the format number (u16), then parts. Each part has a kind (u8), a length (u32) and
//! packed records. Numbers are little-endian. The parts have a fixed order, and the last one is
//! `End`.

use std::collections::BTreeMap;
use std::io;
use std::io::{Read, Write};
use std::sync::Arc;

use billing_leases::storage::load::SessionLoader;
use billing_types::decode_error::DecodeError;
use billing_types::limits::AUDIT_CHUNK_RECORDS;
use billing_types::release::Formats;
use billing_types::snapshot::StoredLedger;
use billing_types::{
    BadSnapshot, ChainHash, Evidence, InvoiceId, LedgerId, ProviderId, decode_error, rule,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::archive::{Archive, Totals};
use super::index::{LaneQueues, index_entries};
use super::invoice_table::Record;
use super::listing::{CustomerKeys, Listing};
use super::packed::unpack;
use crate::cow::CowMap;
use crate::ledger::Ledger;
use crate::ledger::record::{AuditLog, Config, DueKey, IndexEntries, Invoice, Lane, Scalars};
use crate::reply::{ArchivedAudit, ArchivedInvoice};

/// The newest format. A ledger is written in the oldest format that holds its state, so that nodes
/// of two releases can exchange snapshots until the upgrade is finished. An older binary refuses a
/// newer format.
const FORMAT: u16 = Formats::NEWEST.ledger;
pub(crate) const FORMAT_OLDEST: u16 = Formats::OLDEST.ledger;

// A part ends after the record that reaches this size.
const PAGE_BYTES: usize = 64 * 1_024;
// No part comes near this size, so a larger length means damage.
const PART_BYTES_MAX: u32 = 256 << 20;

// A million records per second would reach it after 146,000 years. Above it, indexes could
// overflow.
const AUDIT_FIRST_MAX: u64 = 1 << 62;

/// An archived invoice or chunk of audit records, as a backup has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Archived {
    Invoice(ArchivedInvoice),
    Audit(ArchivedAudit),
}

/// The contents of a part, by its number in the snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
enum PartKind {
    Head = 1,
    Ended,
    Invoices,
    Sessions,
    Audit,
    End,
    Notes,
    ChargesPaused,
    Release,
    /// The totals of the archive.
    Archive,
    /// The keys of the archived invoices.
    ArchiveKeys,
    ArchivedInvoices,
    ArchivedAudit,
    Extensions,
    LedgerExtension,
}

impl PartKind {
    /// All kinds, in the order in which their parts follow each other.
    const ORDER: [Self; 15] = [
        Self::Head,
        Self::Release,
        Self::LedgerExtension,
        Self::ChargesPaused,
        Self::Ended,
        Self::Invoices,
        Self::Notes,
        Self::Extensions,
        Self::Sessions,
        Self::Archive,
        Self::ArchiveKeys,
        Self::ArchivedInvoices,
        Self::ArchivedAudit,
        Self::Audit,
        Self::End,
    ];

    fn from_byte(byte: u8) -> Option<Self> {
        Self::ORDER.into_iter().find(|kind| *kind as u8 == byte)
    }

    fn position(self) -> Option<usize> {
        Self::ORDER.iter().position(|kind| *kind == self)
    }
}

#[derive(Serialize, Deserialize)]
struct Head {
    config: Config,
    scalars: Scalars,
    paused: BTreeMap<ProviderId, Evidence>,
    audit_first: u64,
    audit_anchor: ChainHash,
}

fn damaged(what: impl Into<String>) -> BadSnapshot {
    BadSnapshot::Torn(what.into())
}

/// Packs records into parts.
struct PartWriter<'a, W> {
    to: &'a mut W,
    body: Vec<u8>,
}

impl<W: Write> PartWriter<'_, W> {
    /// Writes all records of one kind, in as many parts as they need.
    fn add<T: Serialize>(
        &mut self,
        kind: PartKind,
        records: impl IntoIterator<Item = T>,
    ) -> io::Result<()> {
        for record in records {
            self.push(kind, &record)?;
        }
        self.close(kind)
    }

    /// Adds one record. Call `close` before a record of another kind.
    fn push<T: Serialize>(&mut self, kind: PartKind, record: &T) -> io::Result<()> {
        self.append(record)?;
        self.close_if_full(kind)
    }

    /// Like `push`, for whole records that are packed already.
    fn push_packed(&mut self, kind: PartKind, records: &[u8]) -> io::Result<()> {
        self.body.extend_from_slice(records);
        self.close_if_full(kind)
    }

    /// Adds the id of an invoice and its `fields`, if it has them.
    fn push_of<T: Serialize>(
        &mut self,
        kind: PartKind,
        id: &InvoiceId,
        fields: Option<T>,
    ) -> io::Result<()> {
        fields.map_or(Ok(()), |fields| self.push(kind, &(id, fields)))
    }

    /// Like `push_of`, for fields that are packed already.
    fn push_packed_of(
        &mut self,
        kind: PartKind,
        id: &InvoiceId,
        fields: Option<&[u8]>,
    ) -> io::Result<()> {
        let Some(fields) = fields else {
            return Ok(());
        };
        self.append(id)?;
        self.push_packed(kind, fields)
    }

    fn append<T: Serialize>(&mut self, value: &T) -> io::Result<()> {
        postcard::to_extend(value, &mut self.body).map_err(io::Error::other)
    }

    fn close_if_full(&mut self, kind: PartKind) -> io::Result<()> {
        if self.body.len() >= PAGE_BYTES {
            self.close(kind)
        } else {
            Ok(())
        }
    }

    fn close(&mut self, kind: PartKind) -> io::Result<()> {
        if !self.body.is_empty() {
            write_part(self.to, kind, &self.body)?;
            self.body.clear();
        }
        Ok(())
    }
}

fn write_part(to: &mut impl Write, kind: PartKind, body: &[u8]) -> io::Result<()> {
    let length = u32::try_from(body.len()).map_err(io::Error::other)?;
    to.write_all(&[kind as u8])?;
    to.write_all(&length.to_le_bytes())?;
    to.write_all(body)
}

/// Reads one part. Allocates only for bytes that exist, not for a damaged length.
fn read_part(from: &mut impl Read, body: &mut Vec<u8>) -> Result<PartKind, BadSnapshot> {
    let mut start = [0; 5];
    from.read_exact(&mut start)?;
    let [kind, length @ ..] = start;
    let length = u32::from_le_bytes(length);
    let kind = PartKind::from_byte(kind)
        .ok_or_else(|| damaged(format!("it has a part of kind {kind}")))?;
    if length > PART_BYTES_MAX {
        return Err(damaged(format!("it has a part of {length} bytes")));
    }
    body.clear();
    let read = from.take(length.into()).read_to_end(body)?;
    if read != length as usize {
        return Err(damaged("it ends within a part"));
    }
    Ok(kind)
}

fn unreadable(what: &str, error: &DecodeError) -> BadSnapshot {
    let why = decode_error::describe(error);
    damaged(format!("{what} cannot be read: {why}"))
}

/// Reads the next record of a part.
fn read_record<T: DeserializeOwned>(body: &mut &[u8]) -> Result<T, BadSnapshot> {
    let (record, rest) =
        postcard::take_from_bytes(body).map_err(|error| unreadable("a record", &error))?;
    *body = rest;
    Ok(record)
}

impl Ledger {
    /// The newest format that [`Ledger::write_to`] writes.
    pub const FORMAT: u16 = FORMAT;

    /// Returns the format in which [`Ledger::write_to`] writes this ledger.
    #[must_use]
    pub fn format(&self) -> u16 {
        self.format
    }

    /// Writes a snapshot of the ledger, without the archived records. Writes it in many small
    /// parts, so `to` needs no buffer. Another thread can write a clone while this ledger applies
    /// new log entries.
    ///
    /// # Errors
    /// Errors of `to`.
    pub fn write_to<W: Write>(&self, to: &mut W) -> io::Result<()> {
        self.write_with(to, std::iter::empty())
    }

    /// Writes the ledger together with what it has archived, for a backup. `archived` has first the
    /// invoices and then the audit records. Leaves out each invoice record that is not the current
    /// one of an archived invoice.
    ///
    /// # Errors
    /// Errors of `to` and of `archived`.
    pub fn write_with<W: Write>(
        &self,
        to: &mut W,
        archived: impl IntoIterator<Item = io::Result<Archived>>,
    ) -> io::Result<()> {
        if !rule!(SnapshotKeepsWaiters) && self.cx.sessions.waiter_count() > 0 {
            let mut lossy = self.clone();
            billing_leases::withdraw_all_waiters(&mut lossy);
            return lossy.write_with(to, archived);
        }
        to.write_all(&self.format.to_le_bytes())?;
        let mut parts = PartWriter {
            to,
            body: Vec::with_capacity(2 * PAGE_BYTES),
        };
        let head = Head {
            config: self.cx.config.clone(),
            scalars: self.cx.scalars.clone(),
            paused: self.cx.paused.clone(),
            audit_first: self.cx.audit.first_index(),
            audit_anchor: self.cx.audit.anchor(),
        };
        parts.add(PartKind::Head, [&head])?;
        parts.add(
            PartKind::Release,
            (self.cx.release > 1).then_some(self.cx.release),
        )?;
        let extension = self.cx.extension.min_release().map(|_| &self.cx.extension);
        parts.add(PartKind::LedgerExtension, extension)?;
        parts.add(PartKind::ChargesPaused, &self.cx.charges_paused)?;
        for packed in self.cx.sessions.packed_ended() {
            parts.push_packed(PartKind::Ended, &packed)?;
        }
        parts.close(PartKind::Ended)?;
        self.write_invoices(&mut parts)?;
        parts.add(PartKind::Sessions, self.cx.sessions.open_sessions())?;
        if self.cx.release > 1 {
            parts.add(PartKind::Archive, [&self.archive.totals])?;
            parts.add(PartKind::ArchiveKeys, self.archive.keys().map(fixed_width))?;
        }
        for archived in archived {
            match archived? {
                Archived::Invoice(one) if self.archive.contains(&one.invoice, one.number) => {
                    parts.push(PartKind::ArchivedInvoices, &one)?;
                }
                Archived::Invoice(_) => {}
                Archived::Audit(records) => {
                    parts.close(PartKind::ArchivedInvoices)?;
                    parts.add(PartKind::ArchivedAudit, [&records])?;
                }
            }
        }
        parts.close(PartKind::ArchivedInvoices)?;
        for packed in self.cx.audit.packed() {
            write_part(parts.to, PartKind::Audit, packed)?;
        }
        write_part(parts.to, PartKind::End, &self.state_hash())
    }

    /// Writes the invoices, then their notes, and then their extensions.
    fn write_invoices<W: Write>(&self, parts: &mut PartWriter<'_, W>) -> io::Result<()> {
        // In the order of their ids, so that the reader can append to its index.
        let records: Vec<_> = self
            .ids_after(None)
            .filter_map(|id| self.invoices.record(id))
            .collect();
        debug_assert_eq!(records.len(), self.invoices.len());
        let kind = PartKind::Invoices;
        for record in &records {
            match record {
                Record::Plain(invoice) => parts.push(kind, invoice)?,
                Record::Packed(packed) => parts.push_packed(kind, packed.fields.invoice())?,
            }
        }
        parts.close(kind)?;
        let kind = PartKind::Notes;
        for record in &records {
            match record {
                Record::Plain(invoice) => {
                    parts.push_of(kind, &invoice.id, invoice.notes.as_ref())?
                }
                Record::Packed(packed) => {
                    parts.push_packed_of(kind, &packed.id, packed.fields.notes())?
                }
            }
        }
        parts.close(kind)?;
        let kind = PartKind::Extensions;
        for record in &records {
            match record {
                Record::Plain(invoice) => parts.push_of(kind, &invoice.id, invoice.extensions())?,
                Record::Packed(packed) => {
                    parts.push_packed_of(kind, &packed.id, packed.fields.extensions())?
                }
            }
        }
        parts.close(kind)
    }

    /// Reads what [`Ledger::write_to`] wrote, and no byte more. Checks every record, the invariants
    /// and the state hash. Given a backup, drops its archived records.
    ///
    /// # Errors
    /// The bytes end early, have a newer format, or are damaged.
    pub fn read_from<R: Read>(from: &mut R) -> Result<Self, BadSnapshot> {
        let mut ignored = |_| Ok(());
        Ok(read_parts(from, &mut ignored)?.0)
    }

    /// Reads what [`Ledger::write_with`] wrote. Passes the archived records to `archived` as they
    /// come, and checks that no archived invoice is missing.
    ///
    /// # Errors
    /// Like [`Ledger::read_from`], and errors of `archived`.
    pub fn read_with<R: Read>(
        from: &mut R,
        archived: &mut dyn FnMut(Archived) -> io::Result<()>,
    ) -> Result<Self, BadSnapshot> {
        let (ledger, invoices) = read_parts(from, archived)?;
        if invoices != ledger.archived_count() {
            let missing = ledger.archived_count() - invoices;
            return Err(damaged(format!("{missing} archived invoices are missing")));
        }
        Ok(ledger)
    }
}

impl StoredLedger for Ledger {
    type Archived = Archived;

    fn read_with<R: Read>(
        from: &mut R,
        archived: &mut dyn FnMut(Archived) -> io::Result<()>,
    ) -> Result<Self, BadSnapshot> {
        Ledger::read_with(from, archived)
    }

    fn ledger_id(&self) -> Option<&LedgerId> {
        Ledger::ledger_id(self)
    }

    fn state_hash(&self) -> [u8; 32] {
        Ledger::state_hash(self)
    }
}

/// Encodes a key of the archive in 16 bytes. postcard would need 19 for most keys.
fn fixed_width(key: u128) -> [u8; 16] {
    key.to_le_bytes()
}

/// Reads a snapshot or backup. Returns the ledger, and the number of archived invoices whose
/// records it read.
fn read_parts(
    from: &mut impl Read,
    archived: &mut dyn FnMut(Archived) -> io::Result<()>,
) -> Result<(Ledger, u64), BadSnapshot> {
    let mut format = [0; 2];
    from.read_exact(&mut format)?;
    let format = u16::from_le_bytes(format);
    check_format(format)?;
    let mut part = Vec::with_capacity(2 * PAGE_BYTES);
    if read_part(from, &mut part)? != PartKind::Head {
        return Err(damaged("it does not begin with its head"));
    }
    let mut loader = SnapshotLoader::new(only_record(&part, "head")?)?;
    loader.ledger.format = format;
    let mut before = PartKind::Head;
    loop {
        let kind = read_part(from, &mut part)?;
        if kind.position() < before.position() {
            return Err(damaged(format!("part {kind:?} follows part {before:?}")));
        }
        let of_archive = |kind| matches!(kind, PartKind::Archive | PartKind::ArchiveKeys);
        if of_archive(before) && !of_archive(kind) {
            loader.build_archive()?;
        }
        before = kind;
        let mut body = part.as_slice();
        match kind {
            PartKind::Head => return Err(damaged("it has two heads")),
            PartKind::Release => loader.ledger.cx.release = only_record(body, "release")?,
            PartKind::LedgerExtension => {
                loader.ledger.cx.extension = only_record(body, "extension")?
            }
            PartKind::ChargesPaused => {
                loader.ledger.cx.charges_paused = Some(only_record(body, "pause of charges")?);
            }
            PartKind::Ended => {
                while !body.is_empty() {
                    loader.sessions.ended(read_record(&mut body)?);
                }
            }
            PartKind::Invoices => {
                while !body.is_empty() {
                    loader.invoice(read_record(&mut body)?)?;
                }
            }
            PartKind::Notes => {
                while !body.is_empty() {
                    let (id, notes) = read_record(&mut body)?;
                    loader.amend(&id, |invoice| invoice.notes.replace(notes).is_none())?;
                }
            }
            PartKind::Extensions => {
                while !body.is_empty() {
                    let (id, extensions) = read_record(&mut body)?;
                    loader.amend(&id, |invoice| invoice.extend(extensions))?;
                }
            }
            PartKind::Sessions => {
                while !body.is_empty() {
                    loader.sessions.session(read_record(&mut body)?)?;
                }
            }
            PartKind::Archive => loader.archive = only_record(body, "archive")?,
            PartKind::ArchiveKeys => {
                let (keys, []) = body.as_chunks() else {
                    return Err(damaged("a key of its archive is cut short"));
                };
                let keys = keys.iter().map(|key| u128::from_le_bytes(*key));
                loader.archive_keys.extend(keys);
            }
            PartKind::ArchivedInvoices => {
                while !body.is_empty() {
                    let invoice: ArchivedInvoice = read_record(&mut body)?;
                    loader.archived_invoice(&invoice)?;
                    archived(Archived::Invoice(invoice))?;
                }
            }
            PartKind::ArchivedAudit => {
                archived(Archived::Audit(only_record(
                    body,
                    "chunk of audit records",
                )?))?;
            }
            PartKind::Audit => {
                let pushed = loader.ledger.cx.audit.push_packed(body);
                pushed.map_err(|error| unreadable("an audit record", &error))?;
            }
            // No checksum covers the format.
            PartKind::End if format < Formats::of(loader.ledger.cx.release).ledger => {
                return Err(damaged(format!(
                    "format {format} is too old for its release"
                )));
            }
            PartKind::End => {
                let archived_read = loader.archived_read;
                return Ok((loader.finish(body)?, archived_read));
            }
        }
    }
}

/// Decodes a part that must have exactly one record.
fn only_record<T: DeserializeOwned>(mut body: &[u8], what: &str) -> Result<T, BadSnapshot> {
    let record = read_record(&mut body)?;
    match body {
        [] => Ok(record),
        _ => Err(damaged(format!("its {what} has more than one record"))),
    }
}

fn check_format(found: u16) -> Result<(), BadSnapshot> {
    match found {
        FORMAT_OLDEST..=FORMAT => Ok(()),
        0..FORMAT_OLDEST => Err(damaged(format!("format {found} was never released"))),
        _ => Err(BadSnapshot::NewerFormat {
            found,
            known: FORMAT,
        }),
    }
}

/// A ledger while it is read. The queues of waiters are built at the end, in their order of
/// arrival. The large indexes are built at the end too, because single insertions in random order
/// take most of the time.
struct SnapshotLoader {
    ledger: Ledger,
    sessions: SessionLoader,
    invoices: Vec<InvoiceId>,
    scratch: Vec<u8>,
    archive: Totals,
    archive_keys: Vec<u128>,
    /// Archived invoices whose records were read.
    archived_read: u64,
}

/// Builds an index from its entries. Refuses two entries with one key.
fn index_of<K: Ord + Clone, V: Clone>(
    mut entries: Vec<(K, V)>,
    what: &str,
) -> Result<CowMap<K, V>, BadSnapshot> {
    if !entries.is_sorted_by(|(one, _), (next, _)| one <= next) {
        entries.sort_unstable_by(|(one, _), (next, _)| one.cmp(next));
    }
    if entries.is_sorted_by(|(one, _), (next, _)| one < next) {
        Ok(CowMap::from_sorted(entries))
    } else {
        Err(damaged(format!("two invoices have the same {what}")))
    }
}

impl SnapshotLoader {
    fn new(head: Head) -> Result<Self, BadSnapshot> {
        let mut ledger = Ledger::new(head.config);
        ledger.cx.scalars = head.scalars;
        ledger.cx.paused = head.paused;
        // The audit log drops whole chunks, so the oldest record must be the first of a chunk.
        let before = head.audit_first.checked_sub(1);
        let opens_chunk =
            before.is_some_and(|before| before.is_multiple_of(AUDIT_CHUNK_RECORDS as u64));
        if !opens_chunk || head.audit_first > AUDIT_FIRST_MAX {
            return Err(damaged(format!(
                "its audit log begins at {}",
                head.audit_first
            )));
        }
        ledger.cx.audit = AuditLog::starting_at(head.audit_first, head.audit_anchor);
        Ok(Self {
            ledger,
            sessions: SessionLoader::default(),
            invoices: Vec::new(),
            scratch: Vec::new(),
            archive: Totals::default(),
            archive_keys: Vec::new(),
            archived_read: 0,
        })
    }

    fn build_archive(&mut self) -> Result<(), BadSnapshot> {
        let keys = std::mem::take(&mut self.archive_keys);
        let archive = Archive::load(self.archive.clone(), &keys);
        self.ledger.archive =
            archive.ok_or_else(|| damaged("the keys of its archive do not match their totals"))?;
        Ok(())
    }

    fn archived_invoice(&mut self, archived: &ArchivedInvoice) -> Result<(), BadSnapshot> {
        let id = &archived.invoice;
        let number = archived.number;
        let named = self.ledger.archive.contains(id, number);
        if !named || unpack(&archived.record).is_none_or(|invoice| invoice.id != *id) {
            return Err(damaged(format!(
                "the archived record of {id} is another one"
            )));
        }
        self.archived_read += 1;
        Ok(())
    }

    fn invoice(&mut self, mut invoice: Invoice) -> Result<(), BadSnapshot> {
        let id = invoice.id.clone();
        let ledger = &mut self.ledger;
        if invoice.slot.token_last() > ledger.cx.scalars.token_last {
            return Err(damaged(format!(
                "the token of {id} is above the newest one"
            )));
        }
        invoice.digest = invoice.digest_of(&mut self.scratch);
        ledger.digests = ledger.digests.wrapping_add(invoice.digest);
        if ledger.invoices.insert(Arc::new(invoice)).is_some() {
            return Err(damaged(format!("it contains {id} twice")));
        }
        self.invoices.push(id);
        Ok(())
    }

    /// Indexes the invoices, whose entries depend on their notes and extensions.
    fn index_invoices(&mut self) -> Result<(), BadSnapshot> {
        let ledger = &mut self.ledger;
        let mut lasting = Vec::new();
        let mut settled = Vec::new();
        let mut due = BTreeMap::<Lane, Vec<(DueKey, InvoiceId)>>::new();
        for id in self.invoices.iter().cloned() {
            let invoice = ledger
                .invoices
                .get_mut(&id)
                .map(Arc::make_mut)
                .ok_or_else(|| damaged(format!("it has lost {id}")))?;
            self.sessions.slot(&id, &mut invoice.slot)?;
            let entries = index_entries(invoice, ledger.cx.scalars.now);
            invoice.indexed = entries;
            let others = IndexEntries {
                lasting: false,
                due: None,
                settled: None,
                ..entries
            };
            ledger.index.update(&id, IndexEntries::default(), others);
            let ledger_id = ledger.cx.scalars.ledger_id.as_ref();
            let listing = Listing::of(invoice);
            let nobody = CustomerKeys::default();
            ledger
                .index
                .customers
                .update(&id, &nobody, &listing.customer);
            ledger.index.search.load(ledger_id, &id, &listing);
            invoice.listing = entries.settled.map(|_| Arc::new(listing));
            settled.extend(entries.settled.map(|token| ((token, id.clone()), ())));
            if let Some(key) = entries.due {
                due.entry(entries.lane).or_default().push((key, id.clone()));
            }
            lasting.extend(entries.lasting.then_some((id, ())));
        }
        let queue = |(lane, due)| Ok((lane, index_of(due, "order of submission")?));
        let queues: Result<_, BadSnapshot> = due.into_iter().map(queue).collect();
        ledger.index.due = LaneQueues::new(queues?);
        ledger.index.lasting = index_of(lasting, "id")?;
        ledger.index.settled = index_of(settled, "id")?;
        Ok(())
    }

    /// Adds an invoice's notes or extensions. `add` returns whether they fit the invoice.
    fn amend(
        &mut self,
        id: &InvoiceId,
        add: impl FnOnce(&mut Invoice) -> bool,
    ) -> Result<(), BadSnapshot> {
        let ledger = &mut self.ledger;
        let stray = || damaged(format!("its notes or extensions of {id} fit no invoice"));
        let invoice = Arc::make_mut(ledger.invoices.get_mut(id).ok_or_else(stray)?);
        if !add(invoice) {
            return Err(stray());
        }
        let before = invoice.digest;
        invoice.digest = invoice.digest_of(&mut self.scratch);
        ledger.digests = ledger
            .digests
            .wrapping_sub(before)
            .wrapping_add(invoice.digest);
        Ok(())
    }

    /// Builds the derived data and checks the result.
    fn finish(mut self, state_hash: &[u8]) -> Result<Ledger, BadSnapshot> {
        self.index_invoices()?;
        let mut ledger = self.ledger;
        ledger.cx.sessions = self.sessions.finish()?;
        ledger.check_after_load()?;
        if ledger.state_hash().as_slice() != state_hash {
            return Err(BadSnapshot::Hash);
        }
        for id in &self.invoices {
            ledger.invoices.pack(id);
        }
        Ok(ledger)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The index of the next audit record would overflow.
    #[test]
    fn an_audit_log_at_the_end_of_all_indexes_is_refused() {
        let ledger = Ledger::new(Config::default());
        let head = Head {
            config: ledger.cx.config.clone(),
            scalars: ledger.cx.scalars.clone(),
            paused: BTreeMap::new(),
            audit_first: u64::MAX - AUDIT_CHUNK_RECORDS as u64 + 2,
            audit_anchor: ChainHash::default(),
        };
        let one = crate::ledger::tests::bootstrapped(Config::default());
        let record: Vec<u8> = one.cx.audit.packed().flatten().copied().collect();
        assert!(!record.is_empty());
        let mut bytes = FORMAT.to_le_bytes().to_vec();
        let head = postcard::to_vec(&head).expect("packed");
        write_part(&mut bytes, PartKind::Head, &head).expect("written");
        let records = record.repeat(2 * AUDIT_CHUNK_RECORDS);
        write_part(&mut bytes, PartKind::Audit, &records).expect("written");
        write_part(&mut bytes, PartKind::End, &[0; 32]).expect("written");
        let refused = Ledger::read_from(&mut bytes.as_slice()).map(|_| ());
        assert!(matches!(refused, Err(BadSnapshot::Torn(_))), "{refused:?}");
    }
}
