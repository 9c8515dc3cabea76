//! Acknowledged changes survive a crash in the journal, no matter how much of them sled already
//! has.

use std::fs;
use std::path::Path;

use crate::common::*;

/// Where the records begin, and the places of epoch and length in a record.
const RECORDS_OFFSET: usize = 8192;
const SECTOR: usize = 512;
const EPOCH: std::ops::Range<usize> = 6..14;
const LENGTH: std::ops::Range<usize> = 22..26;
const HEAD_BYTES: usize = 26;

/// The byte ranges of the newest epoch's records.
fn records(journal: &[u8]) -> Vec<std::ops::Range<usize>> {
    let mut records: Vec<std::ops::Range<usize>> = Vec::new();
    let mut at = RECORDS_OFFSET;
    while at + HEAD_BYTES <= journal.len() {
        let head = &journal[at..at + HEAD_BYTES];
        let epoch = &journal[RECORDS_OFFSET..RECORDS_OFFSET + HEAD_BYTES][EPOCH];
        if head[5] != 12 || head[EPOCH] != *epoch {
            break;
        }
        let length = u32::from_le_bytes(head[LENGTH].try_into().expect("four"));
        let ends = at + HEAD_BYTES + length as usize;
        records.push(at..ends);
        at = ends.next_multiple_of(SECTOR);
    }
    records
}

fn journal(folder: &Path) -> Vec<u8> {
    fs::read(folder.join("journal")).expect("reads")
}

#[tokio::test]
#[ignore = "long"]
async fn an_acknowledged_entry_survives_a_crash_before_sled_writes_it() {
    let (device, disk) = Device::sled().created();
    let db = fs::read(device.node().join("log/db")).expect("reads");
    for index in 1..=60 {
        append(&disk, entries(index..=index)).await;
        if index % 6 == 0 {
            let killed = device.copied();
            assert_eq!(
                fs::read(killed.node().join("log/db")).expect("reads"),
                db,
                "an append makes sled write nothing"
            );
            let disk = killed.open().expect("a crash is no damage");
            assert_eq!(read_all(&disk).await, entries(1..=index));
        }
    }
    let journal = journal(&device.node());
    assert_eq!(records(&journal).len(), 60);
    let bytes = disk.log.figures().bytes;
    assert!(
        bytes >= journal.len() as u64,
        "{bytes}: it counts for what the node takes"
    );
}

#[tokio::test]
#[ignore = "long"]
async fn a_bad_record_before_a_good_one_is_damage() {
    let (device, disk) = Device::sled().created();
    for index in 1..=12 {
        append(&disk, vec![sized(index, 700)]).await;
    }
    let good = journal(&device.node());
    for record in &records(&good)[..11] {
        for at in [
            record.start,
            record.start + 9,
            record.start + 24,
            record.end - 1,
        ] {
            let crashed = device.copied();
            flip_bit(&crashed.node().join("journal"), at as u64, 0x20);
            crashed.assert_damaged("cannot be read, but record");
            // The first start must not hide the damage.
            crashed.assert_damaged("cannot be read, but record");
        }
    }
    // A damaged last record looks like a torn one. The `high` file knows that it was durable.
    let crashed = device.copied();
    let last = records(&good).pop().expect("records");
    flip_bit(
        &crashed.node().join("journal"),
        last.start as u64 + 40,
        0x20,
    );
    crashed.assert_damaged("durable up to entry 12");
}

#[tokio::test]
async fn a_replay_gives_the_same_log_whatever_sled_already_has() {
    let (device, disk) = Device::sled().created();
    append(&disk, entries(1..=30)).await;
    append(&disk, entries(31..=60)).await;
    // The truncation empties the journal, because it held journal packs.
    truncate_after(&disk, Some(45)).await;
    let unknowing = fs::read(device.node().join("log/db")).expect("reads");
    truncate_after(&disk, Some(40)).await;
    purge(&disk, 35).await;
    save_vote(&disk, "vote").await;
    save_vote(&disk, "other vote").await;
    append(&disk, vec![salted(41, 3000, 2)]).await;
    append(&disk, vec![salted(42, 50, 3)]).await;
    let state = disk.log.state().expect("state");
    let expected = read_all(&disk).await;
    // Dropping the log makes sled write, but leaves the journal unchanged.
    let before = journal(&device.node());
    drop(disk);
    assert_eq!(journal(&device.node()), before, "no checkpoint on a drop");
    assert!(records(&before).len() >= 7, "puts and removes");
    let knowing = fs::read(device.node().join("log/db")).expect("reads");
    assert_ne!(knowing, unknowing);
    for db in [&knowing, &unknowing] {
        let crashed = device.copied();
        fs::write(crashed.node().join("log/db"), db).expect("writes");
        let disk = crashed.open().expect("opens");
        let found = disk.log.state().expect("state");
        assert_eq!(
            (found.last, found.purged, found.vote),
            (state.last, state.purged.clone(), state.vote.clone())
        );
        assert_eq!(read_all(&disk).await, expected);
    }
}

/// The journal holds these entries in other packs than sled does, under other keys.
#[tokio::test]
async fn a_replay_does_not_bring_removed_entries_back() {
    for cut_at in [None, Some(33)] {
        let (device, disk) = Device::sled().created();
        for index in 1..=50 {
            append(&disk, vec![sized(index, 6_000)]).await;
        }
        let kept = match cut_at {
            Some(last) => {
                truncate_after(&disk, cut_at).await;
                1..=last
            }
            None => {
                purge(&disk, 28).await;
                29..=50
            }
        };
        let expected: Vec<_> = kept.map(|index| sized(index, 6_000)).collect();
        assert_eq!(read_all(&disk).await, expected);
        let disk = device.copied().open().expect("a crash is no damage");
        assert_eq!(read_all(&disk).await, expected, "cut at {cut_at:?}");
    }
}

#[tokio::test]
async fn a_crash_right_after_a_recovery_loses_nothing() {
    let (device, disk) = Device::sled().created();
    append(&disk, entries(1..=30)).await;
    let mut crashed = device.copied();
    for life in 1..=3 {
        let disk = crashed.open().expect("a crash is no damage");
        let next = crashed.copied();
        assert_eq!(read_all(&disk).await, entries(1..=30), "life {life}");
        crashed = next;
    }
}

#[tokio::test]
#[ignore = "long"]
async fn a_crash_loses_nothing_while_the_journal_is_often_full() {
    let (device, disk) = Device::sled_small().created();
    let mut epochs = std::collections::BTreeSet::new();
    for index in 1..=150 {
        // Some entries are larger than the journal.
        let bytes = if index % 31 == 0 {
            90_000
        } else {
            900 * (index as usize % 4)
        };
        append(&disk, vec![sized(index, bytes)]).await;
        epochs.insert(journal(&device.node())[RECORDS_OFFSET..][EPOCH].to_vec());
        if index % 5 == 0 || index % 31 < 2 {
            let disk = device.copied().open().expect("a crash is no damage");
            assert_eq!(last_index(&disk), Some(index));
        }
    }
    assert!(epochs.len() > 4, "{} epochs", epochs.len());
    let disk = device.reopen(disk).await;
    assert_eq!(read_all(&disk).await.len(), 150);
}
