//! The bounds of a log's queue, and reads while the disk is slow.

use std::time::Duration;

use crate::common::*;

/// Requests that a log accepts before callers wait.
const QUEUED_OPS_MAX: u64 = 1024;

#[tokio::test]
async fn a_full_queue_makes_callers_wait_and_a_cancelled_append_changes_nothing() {
    let never = Duration::from_hours(1);
    let disk = sim_disk(never).create(&identity()).expect("creates");
    let mut waiting = Vec::new();
    for index in 1..=QUEUED_OPS_MAX {
        let accepted = submit(&disk, vec![entry(index)]).await;
        waiting.push(accepted.expect("there is room"));
    }
    let refused = submit(&disk, vec![entry(QUEUED_OPS_MAX + 1)]);
    tokio::time::timeout(Duration::from_millis(50), refused)
        .await
        .expect_err("it waits");
    assert_eq!(last_index(&disk), Some(QUEUED_OPS_MAX));
}

#[tokio::test]
async fn large_entries_fill_the_queue_by_their_bytes() {
    let never = Duration::from_hours(1);
    let disk = sim_disk(never).create(&identity()).expect("creates");
    let mut taken = 0;
    for index in 1..=QUEUED_OPS_MAX {
        let offered = submit(&disk, vec![sized(index, 8 * 1024 * 1024)]);
        match tokio::time::timeout(Duration::from_millis(200), offered).await {
            Ok(accepted) => taken += u64::from(accepted.is_ok()),
            Err(_) => break,
        }
    }
    assert_eq!(taken, 8, "64 MiB in entries of 8 MiB");
}

#[tokio::test]
#[ignore = "long"]
async fn reads_are_right_while_truncations_and_appends_are_queued() {
    for device in Device::all() {
        let disk = device.create().expect("creates");
        let mut expected: Vec<_> = (1..=400).map(|index| sized(index, 60_000)).collect();
        let mut waiting = vec![submit(&disk, expected.clone()).await.expect("appends")];
        for round in 1..=6 {
            let kept = 400 - round * 40;
            expected.truncate(kept as usize);
            let new: Vec<_> = (kept + 1..=kept + 200)
                .map(|index| salted(index, 60_000, round))
                .collect();
            let (cut, appended) = tokio::join!(
                disk.log.truncate_after(Some(kept)),
                submit(&disk, new.clone())
            );
            cut.expect("truncates");
            waiting.push(appended.expect("appends"));
            expected.extend(new);
            assert_eq!(read_all(&disk).await, expected, "{device} round {round}");
        }
        for answer in waiting {
            answer.await.expect("answered").expect("durable");
        }
        let disk = device.reopen(disk).await;
        assert_eq!(read_all(&disk).await, expected, "{device}");
    }
}
