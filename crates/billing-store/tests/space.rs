//! Purged entries free their disk space. This test needs its own process: sled frees no segment
//! while any thread of the process stalls inside sled, even in another database.

mod common;

use std::path::Path;

use crate::common::*;

/// Entries in the log at any time.
const KEPT: u64 = 1_000;
const ENTRY_BYTES: usize = 4 * 1024;
/// Entries written in total.
const ENTRIES: u64 = 40 * KEPT;
/// Entries in each append.
const TOGETHER: u64 = 100;
/// sled frees its segments late. It may use this much more than the entries need, no matter how
/// much was written.
const SLACK_BYTES: u64 = 64 << 20;

fn bytes_in(folder: &Path) -> u64 {
    let mut bytes = 0;
    for entry in std::fs::read_dir(folder).expect("the folder") {
        let entry = entry.expect("an entry");
        match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => bytes += bytes_in(&entry.path()),
            Ok(metadata) => bytes += metadata.len(),
            // The file was removed meanwhile.
            Err(_) => {}
        }
    }
    bytes
}

#[tokio::test]
#[ignore = "long"]
async fn a_purged_log_frees_its_disk_space() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("node");
    let disk = billing_store::create(&path, &identity()).expect("creates");
    let kept = KEPT * ENTRY_BYTES as u64;
    let mut most = 0;
    let mut most_early = 0;
    for first in (1..=ENTRIES).step_by(TOGETHER as usize) {
        let last = first + TOGETHER - 1;
        let new = (first..=last).map(|index| salted(index, ENTRY_BYTES, index));
        append(&disk, new.collect()).await;
        if last > KEPT && last.is_multiple_of(KEPT / 4) {
            purge(&disk, last - KEPT).await;
            most = most.max(bytes_in(&path));
            if last <= ENTRIES / 2 {
                most_early = most;
            }
        }
    }
    let written = ENTRIES * ENTRY_BYTES as u64;
    let told = format!(
        "{most} bytes, {most_early} in the first half, for {kept} kept of {written} written"
    );
    assert!(most < kept + SLACK_BYTES, "{told}");
    assert!(most < most_early + most_early / 4, "it grows: {told}");
    assert_eq!(last_index(&disk), Some(ENTRIES));
    drop(disk);
    let disk = billing_store::open(&path, identity().node, None).expect("opens");
    assert_eq!(read_all(&disk).await.len() as u64, KEPT);
}
