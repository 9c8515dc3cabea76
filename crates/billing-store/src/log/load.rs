//! Reads and verifies the whole log when it is opened. Repairs nothing.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::codec::{
    self, ChainCrc, FieldReader, KEY_COMMITTED, KEY_LOG, KEY_PURGED, KEY_VOTE, PackRef,
};
use crate::log::high_water_mark::{self, HighWaterMark, SLOTS};
use crate::log::records::LogRecords;
use crate::log::sizes::LogSizes;
use crate::{Entry, Purged, StoreError};

/// Records read at a time, so that a long log does not fill the memory.
const SCAN_RECORDS: usize = 64;
/// Recent entries stay in memory, so that replication seldom has to ask sled.
pub(crate) const TAIL_BYTES_MAX: usize = 2 * 1024 * 1024;

/// What a start has read from a verified log.
pub(crate) struct LoadedLog {
    pub purged: Option<(Purged, ChainCrc)>,
    pub packs: VecDeque<PackRef>,
    /// Index and chain checksum of the last entry, or of the purge point if no entry is left.
    pub end: Option<(u64, ChainCrc)>,
    pub sizes: LogSizes,
    /// The newest entries, up to [`TAIL_BYTES_MAX`].
    pub tail: VecDeque<Entry>,
    pub vote: Option<Bytes>,
    pub vote_sequence: u64,
    pub committed: Option<Bytes>,
    pub high: HighWaterMark,
    pub high_slot: usize,
}

/// Encodes the purge point as the body of its record.
pub(crate) fn purged_body(purged: &Purged, chain: ChainCrc) -> Vec<u8> {
    let mut body = Vec::new();
    body.extend_from_slice(&purged.index.to_le_bytes());
    body.extend_from_slice(&chain.0.to_le_bytes());
    body.extend_from_slice(&(purged.marker.len() as u32).to_le_bytes());
    body.extend_from_slice(&purged.marker);
    body
}

/// Encodes a vote and its sequence number as the body of its record.
pub(crate) fn vote_body(sequence: u64, vote: &[u8]) -> Vec<u8> {
    let mut body = Vec::new();
    body.extend_from_slice(&sequence.to_le_bytes());
    body.extend_from_slice(&(vote.len() as u32).to_le_bytes());
    body.extend_from_slice(vote);
    body
}

fn read_purged(records: &LogRecords) -> Result<Option<(Purged, ChainCrc)>, StoreError> {
    let Some(body) = records.body(KEY_PURGED, codec::KIND_PURGED)? else {
        return Ok(None);
    };
    let mut fields = FieldReader(&body);
    let parsed = (|| {
        let index = fields.u64_below_max()?;
        let chain = ChainCrc(fields.u32()?);
        let marker = Bytes::copy_from_slice(fields.sized_rest()?);
        Some((Purged { index, marker }, chain))
    })();
    parsed
        .map(Some)
        .ok_or_else(|| records.damaged("the purge point has an invalid format"))
}

fn read_vote(records: &LogRecords) -> Result<(u64, Option<Bytes>), StoreError> {
    let Some(body) = records.body(KEY_VOTE, codec::KIND_VOTE)? else {
        return Ok((0, None));
    };
    let mut fields = FieldReader(&body);
    let parsed = (|| {
        let sequence = fields.u64_below_max()?;
        Some((sequence, Some(Bytes::copy_from_slice(fields.sized_rest()?))))
    })();
    parsed.ok_or_else(|| records.damaged("the vote has an invalid format"))
}

/// Reads and verifies the whole log. Fails if it is damaged, or if its end or its vote is behind
/// the high-water mark. `high` are the slots of the `high` file, which holds that mark.
pub(crate) fn load(records: &LogRecords, high: &[Vec<u8>; SLOTS]) -> Result<LoadedLog, StoreError> {
    let high_name = format!("{}, high file", records.name);
    let (high, high_slot) = high_water_mark::newest_slot(records.seed, high, &high_name)?;
    let purged = read_purged(records)?;
    let (vote_sequence, vote) = read_vote(records)?;
    let committed = records.body(KEY_COMMITTED, codec::KIND_COMMITTED)?;
    check_keys(records)?;
    let mut loaded = LoadedLog {
        end: purged
            .as_ref()
            .map(|(purged, chain)| (purged.index, *chain)),
        purged,
        packs: VecDeque::new(),
        sizes: LogSizes::default(),
        tail: VecDeque::new(),
        vote,
        vote_sequence,
        committed,
        high,
        high_slot,
    };
    verify_entries(records, &mut loaded)?;
    check_vote(records, &loaded)?;
    Ok(loaded)
}

/// Refuses a log with unknown keys.
fn check_keys(records: &LogRecords) -> Result<(), StoreError> {
    let after = |key: &[u8]| [key, &[0]].concat();
    let gaps_between_known_keys = [
        (vec![], KEY_COMMITTED.to_vec()),
        (after(KEY_COMMITTED), vec![KEY_LOG]),
        (vec![KEY_LOG + 1], KEY_PURGED.to_vec()),
        (after(KEY_PURGED), KEY_VOTE.to_vec()),
        (after(KEY_VOTE), vec![0xff; 16]),
    ];
    for (from, to) in gaps_between_known_keys {
        if let Some((foreign, _)) = records.reader.scan(&from, &to, 1)?.first() {
            return Err(records.damaged(format!("there is an unknown key {foreign:?}")));
        }
    }
    Ok(())
}

/// Follows the chain checksums from the purge point to the end, and compares them with the
/// high-water mark.
fn verify_entries(records: &LogRecords, loaded: &mut LoadedLog) -> Result<(), StoreError> {
    // `load` has set the end to the purge point, and this function moves it.
    let purge_point = loaded.end;
    let mut at_high = purge_point;
    let mut from = vec![KEY_LOG];
    let mut tail_bytes = 0;
    loop {
        let found = records.reader.scan(&from, &[KEY_LOG + 1], SCAN_RECORDS)?;
        let Some((last_key, _)) = found.last() else {
            break;
        };
        from = [last_key, &[0][..]].concat();
        for (key, record) in found {
            let previous = loaded.packs.back();
            if let (Some((first, part)), Some(previous)) = (codec::parse_log_key(&key), previous)
                && first == previous.first
                && part < previous.parts
            {
                continue; // Read together with the large entry's first part.
            }
            let previous_end = previous.and(loaded.end);
            let unpacked = records.unpack(&key, &record)?;
            let pack = unpacked.pack;
            check_follows(records, purge_point, previous_end, &pack)?;
            let mut chain = pack.before;
            for entry in unpacked.entries {
                chain = chain.then(entry.index, &entry.bytes);
                if loaded
                    .high
                    .durable_end
                    .is_some_and(|(reach, _)| reach == entry.index)
                {
                    at_high = Some((entry.index, chain));
                }
                match purge_point {
                    Some((purged, at_purge)) if entry.index == purged && chain != at_purge => {
                        let what = format!("entry {purged} differs from the purged one");
                        return Err(records.damaged(what));
                    }
                    Some((purged, _)) if entry.index <= purged => continue,
                    _ => {}
                }
                loaded.sizes.append(entry.index, entry.bytes.len());
                tail_bytes += entry.bytes.len();
                loaded.tail.push_back(entry);
                while tail_bytes > TAIL_BYTES_MAX && loaded.tail.len() > 1 {
                    tail_bytes -= loaded.tail.pop_front().map_or(0, |entry| entry.bytes.len());
                }
            }
            loaded.end = Some((pack.last, unpacked.after));
            loaded.packs.push_back(pack);
        }
    }
    check_durable_end(records, loaded, at_high)
}

/// Fails unless `pack` directly follows the pack before it, or the purge point. `previous` is the
/// last entry of the pack before `pack`, with the chain checksum there.
fn check_follows(
    records: &LogRecords,
    purge_point: Option<(u64, ChainCrc)>,
    previous: Option<(u64, ChainCrc)>,
    pack: &PackRef,
) -> Result<(), StoreError> {
    let follows = match (previous, purge_point) {
        (Some((last, chain)), _) => pack.first == last + 1 && pack.before == chain,
        (None, Some((purged, chain))) if pack.first == purged + 1 => pack.before == chain,
        // A purge in the middle of a pack keeps the pack. `verify_entries` compares the checksum
        // there.
        (None, Some((purged, _))) => pack.first <= purged && pack.last > purged,
        (None, None) => pack.before == records.seed.origin(),
    };
    if follows {
        return Ok(());
    }
    let behind = previous
        .or(purge_point)
        .map_or("the beginning".to_owned(), |(index, _)| {
            format!("entry {index}")
        });
    Err(records.damaged(format!(
        "entry {} does not follow {behind}: entries are missing or in the wrong order",
        pack.first
    )))
}

/// The log must reach the high-water mark and have the same entries up to there.
fn check_durable_end(
    records: &LogRecords,
    loaded: &LoadedLog,
    at_high: Option<(u64, ChainCrc)>,
) -> Result<(), StoreError> {
    let Some((reach, chain)) = loaded.high.durable_end else {
        return Ok(());
    };
    if !rule!(LogComparedWithHighFile) {
        return Ok(());
    }
    let what = match (loaded.end, at_high) {
        (None, _) => format!("the log is empty, but it was durable up to entry {reach}"),
        (Some((last, _)), _) if last < reach => {
            format!("the log ends at entry {last}, but it was durable up to entry {reach}")
        }
        (_, Some((index, found))) if index == reach && found != chain => format!(
            "entry {reach} differs from the acknowledged one: the log went back to an earlier state"
        ),
        _ => return Ok(()),
    };
    Err(records.damaged(what))
}

fn check_vote(records: &LogRecords, loaded: &LoadedLog) -> Result<(), StoreError> {
    let found = loaded.vote_sequence;
    let high = loaded.high.vote_sequence;
    if !rule!(LogComparedWithHighFile) {
        return Ok(());
    }
    if found < high {
        return Err(records.damaged(format!(
            "the vote is older than the last one (number {found} of {high})"
        )));
    }
    if found == high && loaded.vote != loaded.high.vote {
        return Err(records.damaged("the vote differs from the last acknowledged one"));
    }
    Ok(())
}
