//! The log's high-water mark: how far the log was durable, and the last vote. sled opens a damaged
//! log without an error, only shorter, so each start compares the log with this mark. It is in the
//! file `high`.
//!
//! The file has two slots, written in turn. The slot that was synced last stays untouched until the
//! other one is synced, so a torn write destroys at most one.

use bytes::Bytes;

use crate::StoreError;
use crate::codec::{self, ChainCrc, FieldReader, FolderSeed, KIND_HIGH, VOTE_BYTES_MAX};

pub(crate) const SLOTS: usize = 2;
/// A page for each slot, so that no torn write touches both.
pub(crate) const SLOT_STRIDE: u64 = 4096;
/// One disk sector.
pub(crate) const SLOT_BYTES: usize = 512;
const _: () = assert!(VOTE_BYTES_MAX + 64 <= SLOT_BYTES);

/// The log's durable state when the slot was written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct HighWaterMark {
    /// Counts the writes. The slot with the larger number is the newer one.
    pub sequence: u64,
    /// The last durable or purged entry, and the chain checksum there. `None` if there was never
    /// any.
    pub durable_end: Option<(u64, ChainCrc)>,
    /// Counts the votes, because votes cannot be compared by their bytes.
    pub vote_sequence: u64,
    pub vote: Option<Bytes>,
}

/// Returns the key that the checksum of a slot covers, so that exchanged slots fail their check.
pub(crate) fn key(slot: usize) -> [u8; 5] {
    [b'h', b'i', b'g', b'h', slot as u8]
}

impl HighWaterMark {
    pub(crate) const OF_NEW_LOG: HighWaterMark = HighWaterMark {
        sequence: 1,
        durable_end: None,
        vote_sequence: 0,
        vote: None,
    };

    /// Returns the record for `slot` of the `high` file.
    pub(crate) fn encode(&self, seed: FolderSeed, slot: usize) -> Vec<u8> {
        let mut record = codec::begin(KIND_HIGH);
        record.extend_from_slice(&self.sequence.to_le_bytes());
        record.push(u8::from(self.durable_end.is_some()));
        let (index, chain) = self.durable_end.unwrap_or((0, ChainCrc(0)));
        record.extend_from_slice(&index.to_le_bytes());
        record.extend_from_slice(&chain.0.to_le_bytes());
        record.extend_from_slice(&self.vote_sequence.to_le_bytes());
        record.push(u8::from(self.vote.is_some()));
        let vote = self.vote.as_deref().unwrap_or_default();
        record.extend_from_slice(&(vote.len() as u32).to_le_bytes());
        record.extend_from_slice(vote);
        record.resize(SLOT_BYTES, 0);
        codec::seal(seed, &key(slot), record)
    }

    fn decode(body: &[u8]) -> Option<Self> {
        let mut fields = FieldReader(body);
        let sequence = fields.u64_below_max()?;
        let reaches = fields.u8()? == 1;
        let reach = (fields.u64_below_max()?, ChainCrc(fields.u32()?));
        let vote_sequence = fields.u64_below_max()?;
        let voted = fields.u8()? == 1;
        let length = fields.u32()? as usize;
        let vote = Bytes::copy_from_slice(fields.bytes(length)?);
        Some(Self {
            sequence,
            durable_end: reaches.then_some(reach),
            vote_sequence,
            vote: voted.then_some(vote),
        })
    }
}

/// Returns the newer readable slot and its number. One unreadable slot is a torn write, two are
/// damage.
pub(crate) fn newest_slot(
    seed: FolderSeed,
    slots: &[Vec<u8>; SLOTS],
    location: &str,
) -> Result<(HighWaterMark, usize), StoreError> {
    let mut newest: Option<(HighWaterMark, usize)> = None;
    for (slot, record) in slots.iter().enumerate() {
        if record.iter().all(|byte| *byte == 0) {
            continue; // Never written.
        }
        let body = match codec::open_record(seed, &key(slot), KIND_HIGH, record, location) {
            Ok(body) => body,
            Err(newer @ StoreError::NewerFormat { .. }) => return Err(newer),
            Err(_) => {
                tracing::warn!(
                    slot,
                    file = location,
                    "one slot is torn or damaged, using the other one"
                );
                continue;
            }
        };
        let high = HighWaterMark::decode(body)
            .ok_or_else(|| StoreError::damaged(location, "a slot has an invalid format"))?;
        if newest
            .as_ref()
            .is_none_or(|(other, _)| other.sequence < high.sequence)
        {
            newest = Some((high, slot));
        }
    }
    newest.ok_or_else(|| {
        StoreError::damaged(
            location,
            "no slot can be read, so the log's durable end is unknown",
        )
    })
}
