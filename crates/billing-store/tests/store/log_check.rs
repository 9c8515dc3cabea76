//! An open log finds damage to each of its files, and reports none where there is none.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;

use billing_store::{Disk, LogCheckCursor, StoreError};

use crate::common::*;

/// A log with entries in sled and in the journal. sled has written a snapshot of its own.
async fn in_use(entry_bytes: usize) -> (Device, Disk) {
    let (device, disk) = Device::sled().created();
    append(
        &disk,
        (1..=300)
            .map(|index| sized(index, entry_bytes))
            .collect::<Vec<_>>(),
    )
    .await;
    let disk = device.reopen(disk).await;
    append(&disk, entries(301..=310)).await;
    save_vote(&disk, "a vote").await;
    (device, disk)
}

fn overwrite(path: &Path, at: u64, bytes: &[u8]) {
    let file = File::options().write(true).open(path).expect("opens");
    file.write_all_at(bytes, at).expect("writes");
}

fn flip_in_place(path: &Path, at: u64) {
    let mut byte = [0];
    let file = File::open(path).expect("opens");
    file.read_exact_at(&mut byte, at).expect("reads");
    overwrite(path, at, &[byte[0] ^ 1]);
}

fn resize(path: &Path, bytes: u64) {
    let file = File::options().write(true).open(path).expect("opens");
    file.set_len(bytes).expect("resizes");
}

#[tokio::test]
async fn each_small_file_is_repaired_by_the_first_step() {
    let (device, disk) = in_use(100).await;
    let check = disk.log_check.clone().expect("a real disk");
    let mut names = file_names(&device.node().join("log"));
    let snapshot = format!("log/{}", names.pop().expect("a file"));
    assert!(snapshot.starts_with("log/snap."), "{snapshot}");
    let damages: [fn(&Path); 4] = [
        |path| flip_in_place(path, 10),
        |path| overwrite(path, 0, &[0; 16 * 1024]),
        |path| resize(path, 5),
        |path| resize(path, 3 << 20),
    ];
    for name in ["identity", "high", "journal", "log/conf", &snapshot] {
        let path = device.node().join(name);
        let intact = fs::read(&path).expect("reads");
        for damage in damages {
            let before = check.health().found;
            damage(&path);
            check
                .clone()
                .step(LogCheckCursor::default())
                .await
                .expect("checks");
            let health = check.health();
            assert_eq!((health.found, health.is_damaged), (before + 1, false));
            assert!(health.damage.contains(name), "{health:?}");
            assert!(fs::read(&path).expect("reads") == intact, "{name}");
        }
    }
    let killed = device.copied();
    assert_eq!(last_index(&killed.open().expect("starts")), Some(310));
}

#[tokio::test]
#[ignore = "long"]
async fn damage_that_cannot_be_repaired_is_reported_once_and_the_log_goes_on() {
    type Damage = fn(&Path);
    let remove: Damage = |path| fs::remove_file(path).expect("removes");
    let damages: [(&str, Damage); 8] = [
        ("log/db", |path| flip_in_place(path, 5)),
        ("log/db", |path| flip_in_place(path, 20_000)),
        ("log/db", |path| overwrite(path, 4_096, &[0; 1 << 20])),
        ("log/db", |path| resize(path, 0)),
        ("log/db", remove),
        ("high", remove),
        ("identity", remove),
        ("identity", |path| {
            fs::remove_file(path).expect("removes");
            fs::write(path, "of another node").expect("writes");
        }),
    ];
    for (nth, (name, damage)) in damages.into_iter().enumerate() {
        let (device, disk) = in_use(100).await;
        assert_eq!(checked(&disk).await.found, 0);
        damage(&device.node().join(name));
        for _ in 0..2 {
            let health = checked(&disk).await;
            assert_eq!((health.found, health.is_damaged), (1, true), "damage {nth}");
            assert!(health.damage.contains(name), "{health:?}");
        }
        append(&disk, entries(311..=311)).await;
    }
}

#[tokio::test]
async fn an_older_segment_is_checked_too() {
    let (device, disk) = in_use(30_000).await;
    let db = device.node().join("log/db");
    let bytes = fs::metadata(&db).expect("exists").len();
    assert!(bytes > SEGMENT_BYTES);
    assert_eq!(checked(&disk).await.found, 0);
    // The newest segment keeps its head.
    let lsn_at = |at: &u64| {
        let mut head = [0; 8];
        let file = File::open(&db).expect("opens");
        file.read_exact_at(&mut head, at + 4).expect("reads");
        let stored = u64::from_le_bytes(head);
        (stored != 0).then_some(!stored)
    };
    let starts: Vec<_> = (0..bytes).step_by(SEGMENT_BYTES as usize).collect();
    let newest = starts.iter().copied().max_by_key(lsn_at);
    for at in starts.into_iter().filter(|at| Some(*at) != newest) {
        flip_in_place(&db, at + SEGMENT_BYTES / 2);
    }
    assert!(checked(&disk).await.is_damaged);
}

#[tokio::test]
#[ignore = "long"]
async fn a_log_that_is_written_purged_and_killed_shows_no_damage() {
    let (device, disk) = Device::sled().created();
    let writing = async {
        for round in 0..8 {
            let first = round * 100 + 1;
            let last = round * 100 + 100;
            for index in first..=last {
                append(&disk, vec![sized(index, 40_000)]).await;
            }
            purge(&disk, last - 20).await;
        }
    };
    let checking = async { while checked(&disk).await.found == 0 {} };
    tokio::select! {
        () = writing => {}
        () = checking => {}
    }
    assert_eq!(checked(&disk).await.damage, "");
    let killed = device.copied();
    assert_eq!(checked(&killed.open().expect("starts")).await.damage, "");
}

#[tokio::test]
async fn nothing_is_acknowledged_after_the_folder_is_gone() {
    let faults: [fn(&Device); 3] = [
        |device| fs::remove_dir_all(device.node()).expect("removes"),
        |device| fs::remove_file(device.node().join("journal")).expect("removes"),
        |device| {
            let moved = device.node().with_extension("old");
            fs::rename(device.node(), &moved).expect("renames");
            copy(&moved, &device.node());
        },
    ];
    for fault in faults {
        // The second entry is larger than the journal.
        for bytes in [10, 3 << 20] {
            let (device, disk) = Device::sled().created();
            append(&disk, entries(1..=1)).await;
            fault(&device);
            let refused = try_append(&disk, vec![sized(2, bytes)]).await;
            assert!(refused.is_err(), "{bytes} bytes were acknowledged");
            let failure = disk.log.failure().borrow().clone();
            assert!(
                matches!(failure, Some(StoreError::Damaged { .. })),
                "{failure:?}"
            );
        }
    }
}

#[tokio::test]
async fn a_failed_look_at_the_folder_does_not_stop_the_log() {
    let (device, disk) = Device::sled().created();
    // A loop of links makes the look-up fail for every user. Root would pass wrong permissions.
    fs::rename(device.node(), device.node().with_extension("old")).expect("renames");
    std::os::unix::fs::symlink(device.node(), device.node()).expect("links");
    append(&disk, entries(1..=1)).await;
}

#[tokio::test]
async fn a_deleted_snapshot_counts_as_damaged() {
    let (device, disk) = Device::sled().created();
    let id = write_snapshot(&disk, 5, "the ledger").await.id;
    let folder = device.node().join("snapshots");
    fs::remove_file(folder.join(&file_names(&folder)[0])).expect("removes");
    let read = disk.snapshots.verify(id).await;
    assert!(matches!(read, Err(StoreError::SnapshotDamaged { .. })));
    assert!(disk.snapshots.list().is_empty());
}
