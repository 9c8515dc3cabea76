//! The promises of `LogDisk` and `SnapshotStore`, tested on three disks: the real one, the real one
//! with a journal that is often full, and the simulated one.

use crate::common::*;
use billing_store::{LogState, Purged, SNAPSHOT_CHUNK_BYTES, SnapshotSum, StoreError};
use bytes::Bytes;
use rand::{RngExt, SeedableRng};

/// Each promise is a test that runs on a new log of every kind.
macro_rules! promises {
    ($($name:ident: |$device:ident, $disk:ident| $body:block)*) => {$(
        #[tokio::test]
        async fn $name() {
            for $device in Device::all() {
                println!("on the {} disk", $device);
                let $disk = $device.create().expect("creates");
                $body
            }
        }
    )*};
}

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

promises! {
    a_new_log_is_empty: |device, disk| {
        assert_eq!(disk.log.state().expect("state"), LogState::default());
        assert_eq!(disk.log.read(0..100).await.expect("reads"), vec![]);
        let disk = device.reopen(disk).await;
        assert_eq!(disk.log.state().expect("state"), LogState::default());
        assert!(disk.snapshots.latest().is_none());
    }

    figures_show_sync_times_the_first_entry_and_the_size: |device, disk| {
        let new = disk.log.figures();
        assert_eq!((new.sync_p50, new.sync_p99, new.first_index), (None, None, None));
        for index in 1..=30 {
            append(&disk, entries(index..=index)).await;
        }
        let used = disk.log.figures();
        assert!(used.sync_p50.is_some_and(|p50| !p50.is_zero()), "{used:?}");
        assert!(used.sync_p50 <= used.sync_p99, "{used:?}");
        assert_eq!(used.first_index, Some(1));
        disk.log.purge_through(12, bytes("marker")).await.expect("purges");
        assert_eq!(disk.log.figures().first_index, Some(13));
        disk.log.purge_through(30, bytes("marker")).await.expect("purges");
        assert_eq!(disk.log.figures().first_index, None, "none is left");
        append(&disk, entries(31..=31)).await;
        let disk = device.reopen(disk).await;
        let again = disk.log.figures();
        assert_eq!(again.first_index, Some(31));
        assert!(again.bytes > 31, "{again:?}");
    }

    a_log_may_begin_at_zero: |device, disk| {
        append(&disk, entries(0..=2)).await;
        let disk = device.reopen(disk).await;
        assert_eq!(disk.log.read(0..9).await.expect("reads"), entries(0..=2));
        disk.log.purge_through(0, bytes("m")).await.expect("purges");
        let disk = device.reopen(disk).await;
        assert_eq!(disk.log.read(0..9).await.expect("reads"), entries(1..=2));
    }

    a_gap_is_refused_and_changes_nothing: |device, disk| {
        append(&disk, entries(1..=3)).await;
        for wrong in [vec![entry(5)], vec![entry(3)], vec![entry(4), entry(6)]] {
            let refused = try_append(&disk, wrong).await;
            assert!(matches!(refused, Err(StoreError::Misuse { .. })), "{refused:?}");
        }
        append(&disk, entries(4..=4)).await;
        assert_eq!(last_index(&disk), Some(4));
    }

    large_entries_are_kept_whole: |device, disk| {
        let written = vec![sized(1, 10), sized(2, 61_000), sized(3, 200_000), sized(4, 65_536), sized(5, 3_000_000), sized(6, 0), sized(7, 9)];
        append(&disk, written.clone()).await;
        let disk = device.reopen(disk).await;
        assert_eq!(disk.log.read(0..100).await.expect("reads"), written);
        truncate_after(&disk, Some(5)).await;
        truncate_after(&disk, Some(4)).await;
        append(&disk, vec![sized(5, 70_000)]).await;
        disk.log.purge_through(3, bytes("m")).await.expect("purges");
        let disk = device.reopen(disk).await;
        assert_eq!(disk.log.read(0..100).await.expect("reads"), vec![sized(4, 65_536), sized(5, 70_000)]);
        let refused = try_append(&disk, vec![sized(6, 17 * 1024 * 1024)]).await;
        assert!(matches!(refused, Err(StoreError::EntryTooLarge { .. })), "{refused:?}");
    }

    a_truncation_inside_a_pack_is_durable: |device, disk| {
        append(&disk, entries(1..=100)).await;
        truncate_after(&disk, Some(42)).await;
        assert_eq!(disk.log.read(1..200).await.expect("reads"), entries(1..=42));
        let disk = device.reopen(disk).await;
        assert_eq!(last_index(&disk), Some(42));
        assert_eq!(disk.log.read(1..200).await.expect("reads"), entries(1..=42));
        let other: Vec<_> = (43..=60).map(|index| salted(index, 30, 9)).collect();
        append(&disk, other.clone()).await;
        let disk = device.reopen(disk).await;
        assert_eq!(disk.log.read(43..200).await.expect("reads"), other);
        truncate_after(&disk, None).await;
        assert_eq!(last_index(&disk), None);
        let disk = device.reopen(disk).await;
        assert_eq!(last_index(&disk), None);
        append(&disk, entries(1..=2)).await;
    }

    a_purge_and_its_marker_are_durable: |device, disk| {
        append(&disk, entries(1..=50)).await;
        append(&disk, entries(51..=100)).await;
        for (through, first) in [(10, 11), (50, 51), (70, 71)] {
            disk.log.purge_through(through, bytes(&format!("m{through}"))).await.expect("purges");
            disk.log.purge_through(3, bytes("older")).await.expect("an older one changes nothing");
            let state = disk.log.state().expect("state");
            assert_eq!(state.purged, Some(Purged { index: through, marker: bytes(&format!("m{through}")) }));
            assert_eq!(disk.log.read(0..200).await.expect("reads"), entries(first..=100));
        }
        let disk = device.reopen(disk).await;
        assert_eq!(disk.log.read(0..200).await.expect("reads"), entries(71..=100));
        let refused = disk.log.truncate_after(Some(69)).await;
        assert!(matches!(refused, Err(StoreError::Misuse { .. })), "{refused:?}");
        truncate_after(&disk, Some(70)).await;
        assert_eq!(last_index(&disk), Some(70));
        let disk = device.reopen(disk).await;
        assert_eq!(last_index(&disk), Some(70));
        append(&disk, entries(71..=72)).await;
        disk.log.purge_through(72, bytes("all")).await.expect("purges");
        let disk = device.reopen(disk).await;
        assert_eq!(disk.log.read(0..200).await.expect("reads"), vec![]);
        assert_eq!(last_index(&disk), Some(72));
    }

    after_an_installed_snapshot_the_log_continues_behind_it: |device, disk| {
        append(&disk, entries(1..=5)).await;
        disk.log.purge_through(1000, bytes("installed")).await.expect("purges");
        assert_eq!(last_index(&disk), Some(1000));
        let refused = try_append(&disk, entries(6..=6)).await;
        assert!(matches!(refused, Err(StoreError::Misuse { .. })), "{refused:?}");
        append(&disk, entries(1001..=1003)).await;
        let disk = device.reopen(disk).await;
        assert_eq!(disk.log.read(0..2000).await.expect("reads"), entries(1001..=1003));
    }

    the_last_vote_counts: |device, disk| {
        for vote in ["one", "two", "three"] {
            save_vote(&disk, bytes(vote)).await;
            append(&disk, vec![entry(last_index(&disk).map_or(1, |last| last + 1))]).await;
        }
        disk.log.save_committed(bytes("hint")).await.expect("saves");
        let disk = device.reopen(disk).await;
        let state = disk.log.state().expect("state");
        assert_eq!((state.vote, state.last, state.committed), (Some(bytes("three")), Some(3), Some(bytes("hint"))));
        let refused = disk.log.save_vote(Bytes::from(vec![0; 1000])).await;
        assert!(matches!(refused, Err(StoreError::Misuse { .. })), "{refused:?}");
    }

    a_bounded_read_returns_at_least_one_entry: |device, disk| {
        let written: Vec<_> = (1..=20).map(|index| sized(index, 1000)).collect();
        append(&disk, written.clone()).await;
        assert_eq!(disk.log.read_some(5..20, 2500).await.expect("reads"), written[4..7]);
        assert_eq!(disk.log.read_some(5..20, 0).await.expect("reads"), written[4..5]);
    }

    old_entries_are_read_from_the_disk: |device, disk| {
        // More than the log keeps in memory.
        let written: Vec<_> = (1..=900).map(|index| sized(index, 50_000)).collect();
        for part in written.chunks(50) {
            append(&disk, part.to_vec()).await;
        }
        assert_eq!(disk.log.read(1..901).await.expect("reads"), written);
        assert_eq!(disk.log.read(3..6).await.expect("reads"), written[2..5]);
        assert_eq!(disk.log.read_some(3..900, 120_000).await.expect("reads"), written[2..5]);
        let disk = device.reopen(disk).await;
        assert_eq!(disk.log.read(1..901).await.expect("reads"), written);
        truncate_after(&disk, Some(10)).await;
        assert_eq!(disk.log.read(1..901).await.expect("reads"), written[..10]);
        append(&disk, vec![sized(11, 5)]).await;
        assert_eq!(disk.log.read(9..901).await.expect("reads"), vec![sized(9, 50_000), sized(10, 50_000), sized(11, 5)]);
    }

    a_closed_log_refuses: |device, disk| {
        append(&disk, entries(1..=1)).await;
        disk.log.close().await.expect("closes");
        assert!(matches!(try_append(&disk, entries(2..=2)).await, Err(StoreError::Closed)));
        assert!(matches!(disk.log.save_vote(bytes("v")).await, Err(StoreError::Closed)));
        assert!(disk.log.failure().borrow().is_none(), "closing is no failure");
    }

    a_snapshot_comes_back_whole: |device, disk| {
        let body: Vec<u8> = (0..300_000u32).map(|n| (n % 251) as u8).collect();
        let mut writer = disk.snapshots.create(42, bytes("meta")).await.expect("begins");
        for piece in body.chunks(7_001) {
            writer.write(Bytes::copy_from_slice(piece)).await.expect("writes");
        }
        assert!(disk.snapshots.latest().is_none(), "not there before it is finished");
        let info = writer.finish(None).await.expect("finishes");
        assert_eq!(info.sum.bytes, body.len() as u64);
        let disk = device.reopen(disk).await;
        let latest = disk.snapshots.latest().expect("is there");
        assert_eq!(latest, info);
        assert_eq!((latest.id.index, latest.meta.clone()), (42, bytes("meta")));
        let mut reader = disk.snapshots.read(latest.id).await.expect("opens");
        let mut read = Vec::new();
        while let Some(piece) = reader.next().await.expect("reads") {
            assert!(piece.len() <= SNAPSHOT_CHUNK_BYTES);
            read.extend_from_slice(&piece);
        }
        assert_eq!(read, body);
        disk.snapshots.verify(latest.id).await.expect("verifies");
    }

    the_newest_two_snapshots_stay: |device, disk| {
        let mut ids = Vec::new();
        for index in [10, 20, 20, 30] {
            ids.push(write_snapshot(&disk, index, "body").await.id);
        }
        let kept: Vec<_> = disk.snapshots.list().iter().map(|info| info.id).collect();
        assert_eq!(kept, [ids[3], ids[2]]);
        assert!(matches!(disk.snapshots.verify(ids[0]).await, Err(StoreError::NoSnapshot { .. })));
        let disk = device.reopen(disk).await;
        assert_eq!(disk.snapshots.list().iter().map(|info| info.id).collect::<Vec<_>>(), kept);
    }

    an_unfinished_snapshot_leaves_nothing: |device, disk| {
        let mut writer = disk.snapshots.create(5, bytes("m")).await.expect("begins");
        writer.write(Bytes::from(vec![1; 200_000])).await.expect("writes");
        drop(writer);
        let mut writer = disk.snapshots.create(6, bytes("m")).await.expect("begins");
        writer.write(bytes("what arrived")).await.expect("writes");
        let sent = SnapshotSum { bytes: 12, crc32c: 1 };
        let refused = writer.finish(Some(sent)).await;
        assert!(matches!(refused, Err(StoreError::SnapshotDamaged { .. })), "{refused:?}");
        let disk = device.reopen(disk).await;
        assert!(disk.snapshots.list().is_empty());
        assert!(disk.snapshots.damaged().is_empty());
    }
}

#[tokio::test]
#[ignore = "long"]
async fn random_operations_agree_with_a_naive_model() {
    for seed in 0..4 {
        random_operations(Device::sled(), seed).await;
        random_operations(Device::sled_small(), seed).await;
    }
    for seed in 0..40 {
        random_operations(Device::sim(), seed).await;
    }
}

/// The expected log, as a plain list.
#[derive(Default)]
struct Model {
    entries: Vec<billing_store::Entry>,
    purged: Option<Purged>,
    vote: Option<Bytes>,
}

impl Model {
    fn last(&self) -> Option<u64> {
        self.entries
            .last()
            .map(|entry| entry.index)
            .or(self.purged.as_ref().map(|purged| purged.index))
    }
}

async fn random_operations(device: Device, seed: u64) {
    println!("seed {seed} on the {device} disk");
    let mut random = rand::rngs::SmallRng::seed_from_u64(seed);
    let mut model = Model::default();
    let mut disk = device.create().expect("creates");
    let mut waiting = Vec::new();
    for step in 0..150 {
        match random.random_range(0..100) {
            0..50 => {
                let first = model
                    .last()
                    .map_or(random.random_range(0..3), |last| last + 1);
                let count = random.random_range(0..40);
                let large = random.random_range(0..20) == 0;
                let bytes = if large {
                    random.random_range(50_000..150_000)
                } else {
                    random.random_range(0..3_000)
                };
                let new: Vec<_> = (first..first + count)
                    .map(|index| salted(index, bytes, step))
                    .collect();
                waiting.push(submit(&disk, new.clone()).await.expect("appends"));
                model.entries.extend(new);
            }
            50..60 => {
                let vote = Bytes::from(format!("vote {step}"));
                save_vote(&disk, vote.clone()).await;
                model.vote = Some(vote);
            }
            60..72 => {
                let floor = model.purged.as_ref().map(|purged| purged.index);
                let first = model.entries.first().map(|entry| entry.index);
                if let (Some(first), Some(last)) = (first, model.last()) {
                    let kept = random.random_range(first..=last);
                    let kept = if random.random_range(0..10) == 0 {
                        floor
                    } else {
                        Some(kept)
                    };
                    truncate_after(&disk, kept).await;
                    model.entries.retain(|entry| Some(entry.index) <= kept);
                }
            }
            72..84 => {
                let first = model.entries.first().map(|entry| entry.index);
                if let (Some(first), Some(last)) = (first, model.last()) {
                    let ahead = if random.random_range(0..8) == 0 {
                        100
                    } else {
                        0
                    };
                    let index = random.random_range(first..=last) + ahead;
                    let marker = Bytes::from(index.to_string());
                    purge(&disk, index).await;
                    model.entries.retain(|entry| entry.index > index);
                    model.purged = Some(Purged { index, marker });
                }
            }
            84..94 => {
                let from = random.random_range(0..model.last().unwrap_or(0) + 2);
                let to = from + random.random_range(0..60);
                let expected: Vec<_> = model
                    .entries
                    .iter()
                    .filter(|entry| (from..to).contains(&entry.index))
                    .cloned()
                    .collect();
                assert_eq!(
                    disk.log.read(from..to).await.expect("reads"),
                    expected,
                    "seed {seed} step {step}"
                );
            }
            _ => {
                for answer in waiting.drain(..) {
                    answer.await.expect("answered").expect("durable");
                }
                // Half of the time without `close`: an acknowledged change must not depend on it.
                disk = if random.random_range(0..2) == 0 {
                    device.reopen(disk).await
                } else {
                    drop(disk);
                    device.open().expect("opens")
                };
            }
        }
        let state = disk.log.state().expect("state");
        assert_eq!(
            (state.last, state.purged, state.vote),
            (model.last(), model.purged.clone(), model.vote.clone()),
            "seed {seed} step {step}"
        );
    }
    for answer in waiting {
        answer.await.expect("answered").expect("durable");
    }
    let disk = device.reopen(disk).await;
    assert_eq!(read_all(&disk).await, model.entries, "seed {seed}");
}
