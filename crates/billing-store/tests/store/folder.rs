//! A folder opens only for its own node, and the errors tell the operator what to do.

use std::fs;

use crate::common::*;
use billing_store::{Identity, StoreError, create, inspect, open};
use bytes::Bytes;

fn told(outcome: Result<billing_store::Disk, StoreError>, expected: &str) {
    match outcome {
        Ok(_) => panic!("opened, expected: {expected}"),
        Err(error) => assert!(
            error.to_string().contains(expected),
            "{error}\nexpected: {expected}"
        ),
    }
}

#[tokio::test]
async fn a_folder_opens_only_for_its_own_node() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("deep").join("down");
    assert_eq!(inspect(&path).expect("inspects"), None);
    told(open(&path, NODE, None), "holds no node");
    let disk = create(&path, &identity()).expect("creates");
    assert_eq!(disk.identity, identity());
    told(open(&path, NODE, None), "in use by another process");
    told(create(&path, &identity()), "in use by another process");
    drop(disk);
    told(create(&path, &identity()), "already holds node 7");
    told(open(&path, 8, None), "belongs to node 7, not to node 8");
    told(
        open(&path, NODE, Some(b"cluster-b")),
        "belongs to cluster cluster-a, not to cluster-b",
    );
    assert_eq!(inspect(&path).expect("inspects"), Some(identity()));
    assert_eq!(open(&path, NODE, None).expect("opens").identity, identity());
}

#[tokio::test]
async fn opening_an_empty_folder_creates_nothing() {
    let folder = tempfile::tempdir().expect("a folder");
    told(open(folder.path(), NODE, None), "node ids are never reused");
    assert_eq!(file_names(folder.path()).len(), 0, "opening leaves nothing");
}

/// Writes another format into the identity file, and keeps at most `bytes_kept` of the file.
fn set_format(device: &Device, format: u32, bytes_kept: usize) {
    let path = device.node().join("identity");
    let mut file = fs::read(&path).expect("reads");
    file[8..12].copy_from_slice(&format.to_le_bytes());
    let crc = crc32c::crc32c(&file[..12]);
    file[12..16].copy_from_slice(&crc.to_le_bytes());
    file.truncate(bytes_kept);
    fs::write(&path, file).expect("writes");
}

#[tokio::test]
async fn a_newer_format_is_refused_with_advice() {
    let device = Device::sled();
    drop(device.create().expect("creates"));
    // Everything after these bytes may differ in a later format.
    set_format(&device, 9, 16);
    told(
        device.open(),
        "made by a newer billingd, format 9, this one reads format 2: upgrade the binary",
    );
}

#[tokio::test]
async fn opening_a_folder_of_format_1_upgrades_it() {
    let (device, disk) = Device::sled().created();
    append(&disk, entries(1..=30)).await;
    let vote = Bytes::from_static(b"vote");
    save_vote(&disk, vote.clone()).await;
    disk.log.close().await.expect("closes");
    drop(disk);
    let path = device.node();
    // Format 1 has no journal.
    fs::remove_file(path.join("journal")).expect("removes");
    set_format(&device, 1, usize::MAX);
    assert_eq!(inspect(&path).expect("inspects"), Some(identity()));
    let old = fs::read(path.join("identity")).expect("reads");
    // A crash during the upgrade leaves the old identity file, with a complete or half-written
    // journal.
    let leftover = |what: &str| match what {
        "none" => {}
        "whole" => fs::write(path.join("identity"), &old).expect("writes"),
        _ => {
            fs::write(path.join("identity"), &old).expect("writes");
            fs::write(path.join("journal"), [7; 5000]).expect("writes");
            fs::write(path.join("identity.tmp"), b"half").expect("writes");
        }
    };
    let mut last = 30;
    for what in ["none", "whole", "half"] {
        leftover(what);
        let disk = device.open().expect("opens and upgrades");
        assert_eq!(disk.identity, identity());
        assert_eq!(disk.log.state().expect("state").vote, Some(vote.clone()));
        assert_eq!(read_all(&disk).await, entries(1..=last), "{what}");
        // A kill right after the upgrade must not lose the new entry.
        last += 1;
        append(&disk, entries(last..=last)).await;
        let killed = device.copied();
        let found = killed.open().expect("opens");
        assert_eq!(last_index(&found), Some(last), "{what}");
        disk.log.close().await.expect("closes");
    }
    let format = fs::read(path.join("identity")).expect("reads")[8];
    assert_eq!(format, 2, "an older binary refuses it");
    // In format 2 a missing journal is damage.
    fs::remove_file(path.join("journal")).expect("removes");
    told(device.open(), "journal is damaged: the file is missing");
}

#[tokio::test]
async fn creating_removes_only_leftovers_of_an_interrupted_creation() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("n");
    drop(create(&path, &identity()).expect("creates"));
    // As after a crash just before the identity file was renamed.
    fs::remove_file(path.join("identity")).expect("removes");
    fs::write(path.join("creating"), b"").expect("writes");
    told(open(&path, NODE, None), "holds no node");
    drop(create(&path, &identity()).expect("creates anew"));
    drop(open(&path, NODE, None).expect("opens"));
    // Without the file `creating`, this is a node that lost its identity, not an unfinished one.
    fs::remove_file(path.join("identity")).expect("removes");
    told(open(&path, NODE, None), "damaged");
    told(create(&path, &identity()), "not empty");
    assert!(path.join("log").join("db").exists(), "nothing was removed");
    let stranger = folder.path().join("stranger");
    fs::create_dir(&stranger).expect("creates");
    fs::write(stranger.join("thesis.txt"), b"years of work").expect("writes");
    told(create(&stranger, &identity()), "thesis.txt");
    assert!(stranger.join("thesis.txt").exists());
}

#[tokio::test]
async fn a_crash_after_the_identity_was_written_leaves_a_complete_node() {
    let folder = tempfile::tempdir().expect("a folder");
    drop(create(folder.path(), &identity()).expect("creates in an empty folder"));
    fs::write(folder.path().join("creating"), b"").expect("writes");
    drop(open(folder.path(), NODE, None).expect("opens"));
    assert!(!folder.path().join("creating").exists());
}

#[tokio::test]
async fn a_cluster_id_has_bounds() {
    let folder = tempfile::tempdir().expect("a folder");
    for cluster in [Bytes::new(), Bytes::from(vec![b'x'; 257])] {
        let identity = Identity {
            cluster,
            ..identity()
        };
        told(
            create(&folder.path().join("n"), &identity),
            "1 to 256 bytes",
        );
    }
}

#[tokio::test]
async fn opening_removes_unfinished_snapshots_and_renames_damaged_ones() {
    let (device, disk) = Device::sled().created();
    let id = write_snapshot(&disk, 3, "body").await.id;
    drop(disk);
    let snapshots = device.node().join("snapshots");
    for (name, contents) in [
        ("00000000000000000009-0000000009.tmp", "half"),
        ("00000000000000000008-0000000008.snap", ""),
    ] {
        fs::write(snapshots.join(name), contents).expect("writes");
    }
    let disk = device.open().expect("opens");
    assert_eq!(disk.snapshots.latest().map(|info| info.id), Some(id));
    assert_eq!(disk.snapshots.damaged().len(), 1);
    let names = file_names(&snapshots);
    assert_eq!(names, [format!("{id}.snap"), "damaged".to_owned()]);
}
