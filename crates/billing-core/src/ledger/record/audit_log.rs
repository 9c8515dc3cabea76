//! Keeps the newest audit records in memory, with the hash before the oldest one. They are stored
//! packed: about 120 bytes each instead of 300.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use billing_types::audit::{RecordFields, hash_of};
use billing_types::decode_error::DecodeError;
use billing_types::limits::AUDIT_CHUNK_RECORDS;
use billing_types::{AuditRecord, ChainHash, InvoiceId};

use crate::reply::ArchivedAudit;
use crate::table::hash_bytes;

// Sixteen bits per record: about one chunk in seventy is read in vain.
const FILTER_WORDS: usize = AUDIT_CHUNK_RECORDS / 4;
// The usual size of a chunk with records of leases.
const PACKED_BYTES: usize = AUDIT_CHUNK_RECORDS * 80;

/// The kept records, oldest first, in chunks that snapshots share.
#[derive(Clone, Default)]
pub(crate) struct AuditLog {
    chunks: VecDeque<Arc<AuditChunk>>,
    kept: usize,
    last: u64,
    /// The hash of the newest record, or CHAIN_START.
    head: ChainHash,
    /// The hash before the oldest kept record.
    anchor: ChainHash,
}

/// Consecutive records, with a Bloom filter over their invoices. The history of an invoice reads
/// only the chunks that may contain it.
#[derive(Clone)]
struct AuditChunk {
    /// The packed records, one after another.
    packed: Vec<u8>,
    /// The end of each record in `packed`.
    ends: Vec<u32>,
    hashes: Vec<ChainHash>,
    /// The Bloom filter: two bits per invoice.
    filter: Box<[u64; FILTER_WORDS]>,
}

impl AuditLog {
    /// Creates an empty log. Its first record will have the index `first` and follow the hash
    /// `anchor`.
    pub fn starting_at(first: u64, anchor: ChainHash) -> Self {
        Self {
            last: first.saturating_sub(1),
            head: anchor,
            anchor,
            ..Self::default()
        }
    }

    /// Returns the index of the newest record, or 0 if there never was one.
    pub fn last_index(&self) -> u64 {
        self.last
    }

    /// Returns the hash of the newest record.
    pub fn head(&self) -> ChainHash {
        self.head
    }

    /// Returns the hash before the oldest record in memory.
    pub fn anchor(&self) -> ChainHash {
        self.anchor
    }

    pub fn len(&self) -> usize {
        self.kept
    }

    /// Appends a record with the next index, and chains its hash to the previous one. Drops and
    /// returns the oldest chunks if more than `records_max` records are kept.
    pub fn push(&mut self, facts: &RecordFields<'_>, records_max: usize) -> Vec<ArchivedAudit> {
        if self
            .chunks
            .back()
            .is_none_or(|chunk| chunk.len() == AUDIT_CHUNK_RECORDS)
        {
            let next = AuditChunk::after(self.chunks.back().map(Arc::as_ref));
            self.chunks.push_back(Arc::new(next));
        }
        if let Some(chunk) = self.chunks.back_mut() {
            self.last += 1;
            self.head = Arc::make_mut(chunk).push(self.last, facts, &self.head);
            self.kept += 1;
        }
        let mut dropped = Vec::new();
        while let Some(chunk) = self.drop_oldest(records_max) {
            dropped.push(chunk);
        }
        dropped
    }

    /// Drops and returns the oldest chunk if more than `records_max` records are kept. The newest
    /// chunk always stays.
    pub fn drop_oldest(&mut self, records_max: usize) -> Option<ArchivedAudit> {
        if self.kept <= records_max || self.chunks.len() <= 1 {
            return None;
        }
        let first = self.first_index();
        let chunk = self.chunks.pop_front()?;
        let archived = ArchivedAudit {
            first,
            filter: chunk
                .filter
                .iter()
                .flat_map(|word| word.to_le_bytes())
                .collect(),
            records: [self.anchor.as_slice(), &chunk.packed].concat(),
        };
        self.kept -= chunk.len();
        if let Some(newest) = chunk.hashes.last() {
            self.anchor = *newest;
        }
        Some(archived)
    }

    /// Returns the index of the oldest record in memory.
    pub fn first_index(&self) -> u64 {
        self.last + 1 - self.kept as u64
    }

    /// Returns the chunk of a record and its position there. Only the last chunk may be incomplete,
    /// because whole chunks are dropped.
    fn place(&self, index: u64) -> Option<(usize, usize)> {
        let nth = usize::try_from(index.checked_sub(self.first_index())?).ok()?;
        Some((nth / AUDIT_CHUNK_RECORDS, nth % AUDIT_CHUNK_RECORDS))
    }

    /// Returns the record at `index`, or None if that is not in memory.
    pub fn get(&self, index: u64) -> Option<AuditRecord> {
        let (chunk, nth) = self.place(index)?;
        self.chunks.get(chunk)?.get(nth, index - nth as u64)
    }

    /// Returns the hash of the record at `index`, or None if that is not in memory.
    pub fn hash_of(&self, index: u64) -> Option<ChainHash> {
        let (chunk, nth) = self.place(index)?;
        self.chunks.get(chunk)?.hashes.get(nth).copied()
    }

    /// Returns the records in memory from `index` on.
    pub fn from(&self, index: u64) -> impl Iterator<Item = AuditRecord> {
        (index.max(self.first_index())..=self.last).map_while(|index| self.get(index))
    }

    /// Returns the records of an invoice below the index `before`, oldest first.
    pub fn of_invoice<'a>(
        &'a self,
        invoice: &'a InvoiceId,
        before: u64,
    ) -> impl DoubleEndedIterator<Item = AuditRecord> {
        let first = self.first_index();
        let first_of = move |nth: usize| first + (nth * AUDIT_CHUNK_RECORDS) as u64;
        self.chunks
            .iter()
            .enumerate()
            .filter(move |(nth, chunk)| first_of(*nth) < before && chunk.may_hold(invoice))
            .flat_map(move |(nth, chunk)| {
                (0..chunk.len()).filter_map(move |at| chunk.get(at, first_of(nth)))
            })
            .filter(move |record| record.index < before && record.invoice.as_ref() == Some(invoice))
    }

    /// Returns the packed records, chunk by chunk, for a snapshot.
    pub fn packed(&self) -> impl Iterator<Item = &[u8]> {
        self.chunks.iter().map(|chunk| chunk.packed.as_slice())
    }

    /// Appends the bytes that `packed` returned. Computes all hashes again, so damage changes the
    /// hash of the newest record.
    pub fn push_packed(&mut self, mut packed: &[u8]) -> Result<(), DecodeError> {
        while !packed.is_empty() {
            let (record, rest): (AuditRecord, _) = postcard::take_from_bytes(packed)?;
            self.push(&record.fields(), usize::MAX); // Sets the index and the hash.
            packed = rest;
        }
        Ok(())
    }
}

impl AuditChunk {
    /// Allocates slightly more than the previous chunk used, so that the buffer seldom has to grow.
    fn after(before: Option<&AuditChunk>) -> Self {
        let bytes = before.map_or(PACKED_BYTES, |before| before.packed.len());
        Self {
            packed: Vec::with_capacity(bytes + bytes / 16),
            ends: Vec::with_capacity(AUDIT_CHUNK_RECORDS),
            hashes: Vec::with_capacity(AUDIT_CHUNK_RECORDS),
            filter: Box::new([0; FILTER_WORDS]),
        }
    }

    fn len(&self) -> usize {
        self.ends.len()
    }

    /// Appends a record and returns its hash.
    fn push(&mut self, index: u64, facts: &RecordFields<'_>, previous: &ChainHash) -> ChainHash {
        if let Some(invoice) = facts.invoice {
            for (word, bit) in filter_bits(invoice) {
                self.filter[word] |= bit;
            }
        }
        // Hashing one contiguous slice costs a ninth less than hashing three. Afterwards only the
        // fields stay.
        let start = self.packed.len();
        self.packed.extend_from_slice(previous);
        // Fails only for a sequence of unknown length, which no record has.
        postcard::to_extend(&index, &mut self.packed).expect("an index is packed into memory");
        let facts_at = self.packed.len();
        postcard::to_extend(facts, &mut self.packed).expect("a record is packed into memory");
        let hash = hash_of(&self.packed[start..]);
        self.packed.copy_within(facts_at.., start);
        self.packed.truncate(self.packed.len() - (facts_at - start));
        self.ends
            .push(u32::try_from(self.packed.len()).expect("a chunk holds a few MB at most"));
        self.hashes.push(hash);
        if self.len() == AUDIT_CHUNK_RECORDS {
            self.packed.shrink_to_fit();
        }
        hash
    }

    /// The record at this position. `first`: the index of the chunk's first record.
    fn get(&self, nth: usize, first: u64) -> Option<AuditRecord> {
        let end = *self.ends.get(nth)? as usize;
        let start = nth.checked_sub(1).map_or(0, |before| self.ends[before]) as usize;
        // Only `push` writes these bytes.
        let fields =
            postcard::from_bytes(&self.packed[start..end]).expect("a packed record is unpacked");
        Some(AuditRecord {
            index: first + nth as u64,
            hash: self.hashes[nth],
            ..fields
        })
    }

    fn may_hold(&self, invoice: &InvoiceId) -> bool {
        filter_bits(invoice)
            .into_iter()
            .all(|(word, bit)| self.filter[word] & bit != 0)
    }
}

impl ArchivedAudit {
    /// Whether a chunk of archived records may have some of this invoice. `filter` is the chunk's
    /// Bloom filter, [`ArchivedAudit::filter`].
    #[must_use]
    pub fn may_hold(filter: &[u8], invoice: &InvoiceId) -> bool {
        filter_bits(invoice).into_iter().all(|(word, bit)| {
            let at = word * 8;
            let bytes = filter
                .get(at..at + 8)
                .and_then(|bytes| bytes.try_into().ok());
            bytes.is_none_or(|bytes| u64::from_le_bytes(bytes) & bit != 0)
        })
    }

    /// Returns the invoices that the records are about, or None if the bytes are no audit records.
    #[must_use]
    pub fn invoices(records: &[u8]) -> Option<BTreeSet<InvoiceId>> {
        let (_, mut packed) = records.split_first_chunk::<32>()?;
        let mut invoices = BTreeSet::new();
        while !packed.is_empty() {
            let (record, rest): (AuditRecord, _) = postcard::take_from_bytes(packed).ok()?;
            invoices.extend(record.invoice);
            packed = rest;
        }
        Some(invoices)
    }

    /// Decodes archived records, of which the first has the index `first`. Returns the hash before
    /// them and the records, or None if the bytes are no audit records.
    #[must_use]
    pub fn read(first: u64, records: &[u8]) -> Option<(ChainHash, Vec<AuditRecord>)> {
        let (anchor, packed) = records.split_first_chunk::<32>()?;
        let mut log = AuditLog::starting_at(first, *anchor);
        log.push_packed(packed).ok()?;
        Some((*anchor, log.from(first).collect()))
    }
}

/// The two bits of an invoice in the Bloom filter: word and mask.
fn filter_bits(invoice: &InvoiceId) -> [(usize, u64); 2] {
    let mixed = hash_bytes(invoice.as_str().as_bytes());
    [mixed >> 32, mixed & 0xffff_ffff].map(|half| {
        let bit = half % (FILTER_WORDS as u64 * 64);
        (usize::try_from(bit / 64).unwrap_or(0), 1 << (bit % 64))
    })
}
