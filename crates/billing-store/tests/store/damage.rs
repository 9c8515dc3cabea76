//! A node whose disk lost or changed acknowledged data refuses to start. Data that was never
//! acknowledged may be missing.

use std::fs;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::common::*;
use billing_store::StoreError;
use billing_store::sim::{Crash, Fault, FlipTarget, SimDisk};
use bytes::Bytes;
use rand::{RngExt, SeedableRng};

fn sim(device: &Device) -> &SimDisk {
    match device {
        Device::Sim(disk) => disk,
        Device::Sled(_) | Device::SledSmall(_) => panic!("a test of the simulated disk"),
    }
}

/// A log after a crash, with entries, a purge point and votes.
async fn used() -> Device {
    let (device, disk) = Device::sim().created();
    for first in 0..30 {
        append(&disk, entries(first * 10 + 1..=first * 10 + 10)).await;
        save_vote(&disk, format!("vote {first}")).await;
        // A purge merges the packs before it. Later entries stay in journal packs.
        if first == 9 {
            purge(&disk, 55).await;
        }
    }
    sim(&device).crash(Crash::default());
    device
}

#[tokio::test]
async fn every_flipped_bit_of_a_record_is_noticed() {
    let device = used().await;
    let image = sim(&device).image();
    let mut places = vec![FlipTarget::Vote, FlipTarget::Purged];
    places.extend(
        (0..sim(&device).log_records())
            .step_by(6)
            .map(FlipTarget::Log),
    );
    for place in places {
        for bit in (0..600).step_by(7) {
            sim(&device).put_back(&image);
            assert!(sim(&device).flip(place, bit), "{place:?} is there");
            device.assert_damaged("");
        }
    }
    sim(&device).put_back(&image);
    device.open().expect("the undamaged image opens");
}

#[tokio::test]
async fn one_torn_slot_of_the_high_file_is_a_crash_and_two_are_damage() {
    let device = used().await;
    for slot in 0..2 {
        let image = sim(&device).image();
        assert!(sim(&device).flip(FlipTarget::High(slot), 100));
        device.open().expect("the other slot counts");
        assert!(sim(&device).flip(FlipTarget::High(1 - slot), 1000));
        device.assert_damaged("high file");
        sim(&device).put_back(&image);
    }
}

#[tokio::test]
async fn a_lost_record_is_noticed_wherever_it_was() {
    let device = used().await;
    let image = sim(&device).image();
    for n in 0..sim(&device).log_records() {
        sim(&device).put_back(&image);
        assert!(sim(&device).lose_record(n));
        device.assert_damaged("");
    }
}

#[tokio::test]
async fn exchanged_records_are_noticed() {
    let device = used().await;
    assert!(sim(&device).exchange_records(3, 9));
    device.assert_damaged("");
}

#[tokio::test]
async fn the_log_of_another_folder_is_noticed() {
    let [mut cluster, mut node, mut creation] = [identity(), identity(), identity()];
    cluster.cluster = Bytes::from_static(b"cluster-b");
    node.node = NODE + 1;
    creation.created_unix_ms = 5;
    for other_identity in [cluster, node, creation] {
        let device = used().await;
        let other = Device::sim();
        let disk = sim(&other).create(&other_identity).expect("creates");
        append(&disk, entries(1..=500)).await;
        disk.log.close().await.expect("closes");
        sim(&device).put_back_log(&sim(&other).image());
        device.assert_damaged("of another folder");
    }
}

#[tokio::test]
async fn a_log_in_an_earlier_state_is_noticed_even_if_it_is_longer() {
    let (device, disk) = Device::sim().created();
    append(&disk, entries(1..=100)).await;
    save_vote(&disk, "first").await;
    let before = sim(&device).image();
    // Truncate and append other entries, so that the log is shorter than before.
    truncate_after(&disk, Some(50)).await;
    append(&disk, (51..=60).map(|index| salted(index, 20, 1)).collect()).await;
    disk.log.close().await.expect("closes");
    sim(&device).put_back_log(&before);
    device.assert_damaged("earlier state");
}

#[tokio::test]
async fn opening_updates_a_high_file_that_is_behind_the_log() {
    let (device, disk) = Device::sim().created();
    append(&disk, entries(1..=3)).await;
    let before = sim(&device).image();
    append(&disk, entries(4..=5)).await;
    sim(&device).crash(Crash::default());
    drop(disk);
    let disk = device.open().expect("a crash is no damage");
    let syncs = sim(&device).syncs();
    let noted = async {
        while sim(&device).syncs() == syncs {
            // Polling is the only way: no call waits for this sync.
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    let noted = tokio::time::timeout(Duration::from_secs(5), noted).await;
    noted.expect("it is synced without an append");
    drop(disk);
    sim(&device).put_back_log(&before);
    device.assert_damaged("damaged");
}

#[tokio::test]
async fn an_older_vote_is_noticed() {
    let (device, disk) = Device::sim().created();
    append(&disk, entries(1..=3)).await;
    save_vote(&disk, "first").await;
    let before = sim(&device).image();
    save_vote(&disk, "second").await;
    drop(disk);
    sim(&device).put_back_log(&before);
    device.assert_damaged("vote");
}

#[tokio::test]
async fn an_acknowledged_append_survives_a_crash_and_others_are_complete_or_absent() {
    for kept in 0..4 {
        for tear_high in [false, true] {
            let (device, disk) = Device::sim().created();
            append(&disk, entries(1..=20)).await;
            truncate_after(&disk, Some(15)).await;
            // Not awaited, so the entries may be lost.
            let pending = submit(&disk, entries(16..=30)).await.expect("appends");
            tokio::task::yield_now().await;
            let unsynced = sim(&device).unsynced();
            sim(&device).crash(Crash {
                batches_kept: kept,
                tear_high,
            });
            drop((disk, pending));
            let disk = device.open().expect("a crash is no damage");
            let last = last_index(&disk).expect("not empty");
            assert_eq!(last, if kept.min(unsynced) > 0 { 30 } else { 15 });
            assert_eq!(read_all(&disk).await, entries(1..=last));
        }
    }
}

#[tokio::test]
#[ignore = "long"]
async fn a_crash_at_any_moment_loses_nothing_acknowledged() {
    for seed in 0..60 {
        println!("seed {seed}");
        let mut random = rand::rngs::SmallRng::seed_from_u64(seed);
        let device = Device::sim();
        let journal = Arc::new(Mutex::new(Vec::new()));
        let lines = Arc::clone(&journal);
        let write: Write = Arc::new(move |line: &str| {
            lines
                .lock()
                .expect("no panic holds it")
                .push(line.to_owned())
        });
        let mut disk = device.create().expect("creates");
        for life in 0..5 {
            let lives_for = Duration::from_millis(random.random_range(0..25));
            let ended =
                tokio::time::timeout(lives_for, everything(&disk, Arc::clone(&write), seed)).await;
            ended.expect_err("it goes on until the crash");
            let kept = random.random_range(0..=sim(&device).unsynced());
            sim(&device).crash(Crash {
                batches_kept: kept,
                tear_high: random.random_range(0..2) == 0,
            });
            write("killed");
            disk = device.open().expect("a crash is no damage");
            let promised = Promised::read(&journal.lock().expect("no panic holds it"));
            promised
                .check(&disk, &format!("seed {seed} life {life}"))
                .await;
        }
    }
}

#[tokio::test]
async fn after_the_first_failure_nothing_is_acknowledged_and_the_failure_is_reported() {
    for fault in [Fault::Broken, Fault::Full] {
        let (device, disk) = Device::sim().created();
        append(&disk, entries(1..=5)).await;
        let mut failure = disk.log.failure();
        sim(&device).set_fault(fault);
        try_append(&disk, entries(6..=6))
            .await
            .expect_err("not acknowledged");
        failure.wait_for(Option::is_some).await.expect("told");
        sim(&device).set_fault(Fault::None);
        let syncs = sim(&device).syncs();
        for _ in 0..3 {
            let refused = try_append(&disk, entries(7..=7)).await;
            assert!(
                matches!(refused, Err(StoreError::Failed { .. })),
                "{refused:?}"
            );
            assert!(disk.log.save_vote(Bytes::from_static(b"v")).await.is_err());
            assert!(disk.log.read(1..3).await.is_err());
        }
        assert_eq!(sim(&device).syncs(), syncs, "no sync is tried again");
        let text = failure.borrow().clone().expect("told").to_string();
        assert_eq!(
            text.contains("no space left"),
            fault == Fault::Full,
            "{text}"
        );
        drop(disk);
        let disk = device.open().expect("opens");
        assert_eq!(last_index(&disk), Some(5));
    }
}

#[tokio::test]
#[ignore = "long"]
async fn every_flipped_bit_of_a_snapshot_is_noticed_and_the_older_snapshot_stays() {
    let (device, disk) = Device::sim().created();
    write_snapshot(&disk, 10, vec![10; 100]).await;
    write_snapshot(&disk, 20, vec![20; 150_000]).await;
    drop(disk);
    let image = sim(&device).image();
    let size = 150_000 * 8;
    let bits = (0..500)
        .chain((500..size).step_by(40_009))
        .chain(size + 100..size + 900);
    for bit in bits {
        sim(&device).put_back(&image);
        assert!(sim(&device).flip(FlipTarget::Snapshot(1), bit));
        let disk = device
            .open()
            .expect("a damaged snapshot is no damaged node");
        let newest = disk.snapshots.latest().expect("the older one stays");
        if newest.id.index == 20 {
            let outcome = disk.snapshots.verify(newest.id).await;
            assert!(
                matches!(outcome, Err(StoreError::SnapshotDamaged { .. })),
                "bit {bit}: {outcome:?}"
            );
        }
        let [damaged] = &disk.snapshots.damaged()[..] else {
            panic!("bit {bit}: reported once")
        };
        assert!(
            damaged.to_string().contains("fetch the snapshot again"),
            "{damaged}"
        );
        let latest = disk.snapshots.latest().expect("the older one stays");
        assert_eq!(latest.id.index, 10);
        disk.snapshots.verify(latest.id).await.expect("is whole");
    }
}

#[tokio::test]
async fn an_unsynced_snapshot_is_gone_after_a_crash() {
    let (device, disk) = Device::sim().created();
    write_snapshot(&disk, 10, vec![10; 1000]).await;
    let mut writer = disk
        .snapshots
        .create(20, Bytes::new())
        .await
        .expect("begins");
    let written = writer.write(vec![1; 100_000].into()).await;
    written.expect("writes");
    sim(&device).crash(Crash::default());
    let disk = device.open().expect("opens");
    assert_eq!(disk.snapshots.list().len(), 1);
}

// The tests below use the real disk.

/// How the process ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Ended {
    /// All data is in sled, and the journal is empty.
    Closed,
    /// The folder was copied while the process was running, as after a kill -9. The newest entries
    /// are only in the journal.
    Killed,
}

/// A folder with two votes and `appends` entries, each appended by itself.
async fn lived(running: &Device, appends: u64, ended: Ended) -> Device {
    let disk = running.create().expect("creates");
    save_vote(&disk, "vote").await;
    for index in 1..=appends {
        append(&disk, vec![sized(index, 200)]).await;
    }
    match ended {
        Ended::Closed => {
            disk.log.close().await.expect("closes");
            drop(disk);
        }
        // A vote syncs the `high` file at once.
        Ended::Killed => save_vote(&disk, "later vote").await,
    }
    running.copied()
}

/// Flips bits all over sled's file. Counts how often the log was too short, damaged in another way,
/// or complete.
async fn flipped_everywhere(device: &Device, appends: u64) -> (usize, usize, usize) {
    let used = used_bytes(&device.node().join("log/db")) - 1;
    let mut shorter = 0;
    let mut other = 0;
    let mut whole = 0;
    for step in 1..40 {
        let fresh = device.copied();
        flip_bit(&fresh.node().join("log/db"), used * step / 40, 0x10);
        match fresh.open() {
            // The bit was in unused bytes, so nothing may be missing.
            Ok(disk) => {
                let expected: Vec<_> = (1..=appends).map(|index| sized(index, 200)).collect();
                assert_eq!(read_all(&disk).await, expected);
                whole += 1;
            }
            Err(error @ StoreError::Damaged { .. }) => {
                let text = error.to_string();
                if text.contains("but it was durable up to entry") {
                    shorter += 1
                } else {
                    other += 1
                }
            }
            Err(error) => panic!("neither opened nor damaged: {error}"),
        }
    }
    println!(
        "silently shorter, and noticed: {shorter}; damaged in other ways: {other}; in dead bytes: {whole}"
    );
    (shorter, other, whole)
}

#[tokio::test]
#[ignore = "long"]
async fn the_high_file_shows_that_sled_opened_a_damaged_log_too_short() {
    let device = lived(&Device::sled(), 200, Ended::Closed).await;
    let (shorter, ..) = flipped_everywhere(&device, 200).await;
    assert!(shorter > 0, "the high file was what noticed");
}

#[tokio::test]
#[ignore = "long"]
async fn damage_in_sleds_file_is_noticed_after_a_crash_too() {
    // With the small journal, most of the log is in sled when the process is killed.
    let device = lived(&Device::sled_small(), 200, Ended::Killed).await;
    let (shorter, other, _) = flipped_everywhere(&device, 200).await;
    assert!(
        shorter + other > 10,
        "{shorter} found shorter, {other} damaged otherwise"
    );
    // Without the journal's records, sled's log is too short.
    let emptied = device.copied();
    let journal = emptied.node().join("journal");
    let mut bytes = fs::read(&journal).expect("reads");
    bytes[8192..].fill(0);
    fs::write(&journal, bytes).expect("writes");
    emptied.assert_damaged("but it was durable up to entry 200");
    device.open().expect("the undamaged one opens");
}

/// The length of a file without the unused space at its end, which sled's file has.
fn used_bytes(path: &Path) -> u64 {
    let bytes = fs::read(path).expect("is there");
    let last = bytes.iter().rposition(|byte| *byte != 0);
    last.expect("not empty") as u64 + 1
}

#[tokio::test]
#[ignore = "long"]
async fn a_shortened_file_is_noticed() {
    let killed = lived(&Device::sled(), 50, Ended::Killed).await;
    let closed = lived(&Device::sled(), 50, Ended::Closed).await;
    // After a kill, the journal still has everything that a shortened `log/db` lacks. So that file
    // is tested only after a close.
    for (file, device) in [
        ("log/db", &closed),
        ("high", &killed),
        ("identity", &killed),
        ("journal", &killed),
        ("journal", &closed),
    ] {
        let length = used_bytes(&device.node().join(file));
        for keep in [0, 1, 2] {
            println!("{file} cut to {keep}/3");
            let cut = device.copied();
            fs::File::options()
                .write(true)
                .open(cut.node().join(file))
                .and_then(|file| file.set_len(length * keep / 3))
                .expect("shortens");
            cut.assert_damaged("");
        }
        println!("{file} missing");
        let incomplete = device.copied();
        fs::remove_file(incomplete.node().join(file)).expect("removes");
        incomplete.assert_damaged("");
    }
    killed.open().expect("the undamaged ones open");
    closed.open().expect("the undamaged ones open");
}

#[tokio::test]
async fn every_flipped_bit_of_the_identity_is_noticed() {
    let device = Device::sled();
    drop(device.create().expect("creates"));
    let path = device.node().join("identity");
    for at in 0..fs::metadata(&path).expect("is there").len() {
        println!("byte {at}");
        flip_bit(&path, at, 0x04);
        device.assert_damaged("");
        flip_bit(&path, at, 0x04);
    }
    device.open().expect("the undamaged one opens");
}

#[tokio::test]
#[ignore = "long"]
async fn sled_never_writes_a_value_into_a_file_of_its_own() {
    let (device, disk) = Device::sled().created();
    // The worst case: all packs have the maximum size, and truncations and purges make sled split
    // and merge leaves.
    let mut index = 1;
    for round in 0..30u64 {
        let large: Vec<_> = (index..index + 12)
            .map(|index| sized(index, 61_000))
            .collect();
        append(&disk, large).await;
        index += 12;
        if round % 7 == 3 {
            truncate_after(&disk, Some(index - 6)).await;
            index -= 5;
        }
        if round % 5 == 4 {
            purge(&disk, index - 20).await;
        }
        let blobs = file_names(&device.node().join("log/blobs"));
        assert_eq!(blobs.len(), 0, "sled never syncs its blobs");
    }
    let disk = device.reopen(disk).await;
    assert_eq!(last_index(&disk), Some(index - 1));
}
