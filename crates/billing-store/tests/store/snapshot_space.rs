//! A snapshot that does not fit on the disk leaves a log that works.

use std::time::Duration;

use crate::common::*;
use billing_store::StoreError;
use billing_store::sim::Fault;
use bytes::Bytes;

#[tokio::test]
async fn a_full_disk_ends_only_the_snapshot() {
    let device = sim_disk(Duration::ZERO);
    let disk = device.create(&identity()).expect("creates");
    append(&disk, entries(1..=5)).await;
    let mut writer = disk
        .snapshots
        .create(5, Bytes::new())
        .await
        .expect("begins");
    device.set_fault(Fault::Full);
    let chunk = Bytes::from(vec![7; billing_store::SNAPSHOT_CHUNK_BYTES]);
    let full = writer.write(chunk).await.expect_err("the disk is full");
    assert!(
        matches!(full, StoreError::NoSpaceForSnapshot { .. }),
        "{full}"
    );
    assert!(!full.is_fatal());
    device.set_fault(Fault::None);
    drop(writer);
    append(&disk, entries(6..=9)).await;
    assert!(disk.log.failure().borrow().is_none());
    let written = write_snapshot(&disk, 9, "the ledger").await;
    assert_eq!(disk.snapshots.latest(), Some(written));
}

#[tokio::test]
async fn a_snapshot_larger_than_the_free_space_is_refused_before_it_begins() {
    let (_device, disk) = Device::sled().created();
    let free = || disk.log.space().expect("a real disk").free;
    assert!(disk.snapshots.check_free_space(1).is_ok());
    // Other tests delete files, so the answer counts only if the free space has not changed.
    let answer = loop {
        let before = free();
        let answer = disk.snapshots.check_free_space(before);
        if free() == before {
            break answer;
        }
    };
    let refused = answer.expect_err("the log needs room");
    assert!(refused.to_string().contains("free"), "{refused}");
}

/// The trigger of snapshots and the free space depend on it.
#[tokio::test]
async fn the_size_of_the_log_is_known_after_a_restart_and_a_purge() {
    const BYTES: usize = 50_000;
    for device in Device::all() {
        let disk = device.create().expect("creates");
        append(&disk, (1..=100).map(|index| sized(index, BYTES)).collect()).await;
        let disk = device.reopen(disk).await;
        let half = disk.log.bytes_after(50);
        let step = 300_000;
        assert!(half.abs_diff(50 * BYTES as u64) < step, "{device}: {half}");
        let index = disk.log.index_before_newest(half).expect("there is more");
        assert!(index.abs_diff(50) < 10, "{device}: {index}");
        purge(&disk, 90).await;
        let left = disk.log.bytes_after(0);
        assert!(left.abs_diff(10 * BYTES as u64) < step, "{device}: {left}");
    }
}
