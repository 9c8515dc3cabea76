//! Each sabotage switch of the store breaks the rule that it names. The switches apply to the whole
//! process, so these tests take turns. Each test first runs with the switch off.

mod common;

use std::time::Duration;

use billing_core::rules::{Rule, switch_all_on, switch_off};
use billing_store::StoreError;
use billing_store::sim::{Crash, Fault, SimDisk};
use common::*;
use parking_lot::{Mutex, MutexGuard};

static TURN: Mutex<()> = Mutex::new(());

/// Runs `scene` with the rule in force and with the rule switched off, and returns both results.
fn both<T>(rule: Rule, scene: impl AsyncFn() -> T) -> (T, T) {
    let _turn: MutexGuard<'_, ()> = TURN.lock();
    let runtime = || {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_all().build().expect("a runtime")
    };
    switch_all_on();
    let honest = runtime().block_on(scene());
    switch_off(rule);
    let broken = runtime().block_on(scene());
    switch_all_on();
    (honest, broken)
}

/// The last entry after a crash that loses all unsynced data.
async fn left_after_a_crash(disk: &SimDisk) -> Option<u64> {
    disk.crash(Crash::default());
    let opened = disk.open(NODE, Some(CLUSTER)).expect("opens");
    last_index(&opened)
}

#[test]
fn acknowledged_before_the_flush() {
    let scene = async || {
        let device = sim_disk(Duration::from_millis(100));
        let disk = device.create(&identity()).expect("creates");
        append(&disk, entries(1..=3)).await;
        left_after_a_crash(&device).await
    };
    let told = both(Rule::FlushedBeforeAcknowledged, scene);
    assert_eq!(told, (Some(3), None));
}

#[test]
fn a_failed_write_is_ignored() {
    let scene = async || {
        let device = sim_disk(Duration::ZERO);
        let disk = device.create(&identity()).expect("creates");
        device.set_fault(Fault::Broken);
        let told = try_append(&disk, entries(1..=3)).await;
        device.set_fault(Fault::None);
        (told.is_ok(), left_after_a_crash(&device).await)
    };
    let told = both(Rule::FailedWriteStopsNode, scene);
    assert_eq!(told, ((false, None), (true, None)));
}

#[test]
fn the_high_file_is_ignored() {
    let scene = async || {
        let device = sim_disk(Duration::ZERO);
        let disk = device.create(&identity()).expect("creates");
        for index in 1..=3 {
            append(&disk, entries(index..=index)).await;
        }
        // A vote syncs the `high` file at once. After a crash each entry has a record of its own.
        save_vote(&disk, "vote").await;
        device.crash(Crash::default());
        assert!(device.lose_record(device.log_records() - 1));
        match device.open(NODE, Some(CLUSTER)) {
            Ok(opened) => last_index(&opened),
            Err(StoreError::Damaged { .. }) => None,
            Err(other) => panic!("{other}"),
        }
    };
    assert_eq!(both(Rule::LogComparedWithHighFile, scene), (None, Some(2)));
}

#[test]
fn a_snapshot_counts_before_it_is_synced() {
    let scene = async || {
        let device = sim_disk(Duration::ZERO);
        let disk = device.create(&identity()).expect("creates");
        write_snapshot(&disk, 5, "ledger").await;
        device.crash(Crash::default());
        let opened = device.open(NODE, Some(CLUSTER)).expect("opens");
        opened.snapshots.list().len()
    };
    assert_eq!(both(Rule::SnapshotSynced, scene), (1, 0));
}
