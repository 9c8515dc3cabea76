//! Reads the recorded logs, and replays them to the state hashes of release 4.

use std::process;

use billing_core::release::DEBTS;
use billing_core::{Actor, Command, Stamp};
use serde::Deserialize;

use crate::replica::Replica;

const PATH: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../tests/released/shop_logs.xz"
);

/// The first bytes of a state hash.
type ShortHash = [u8; 8];

/// The log of one simulated run.
#[derive(Deserialize)]
pub struct Log {
    /// The scenario and the seed.
    pub name: String,
    pub entries: Vec<LogEntry>,
}

#[derive(Deserialize)]
pub struct LogEntry {
    /// Set for the first entry after a restore: the hash of the restored ledger.
    pub restored: Option<ShortHash>,
    pub stamp: Stamp,
    pub batch: Vec<(Actor, Command)>,
    hash_after: ShortHash,
}

pub fn read() -> Vec<Log> {
    let xz = process::Command::new("xz")
        .args(["--decompress", "--stdout", PATH])
        .output()
        .expect("xz is installed");
    assert!(xz.status.success(), "{xz:?}");
    postcard::from_bytes(&xz.stdout).expect("today's commands decode those of release 4")
}

impl Log {
    /// Returns the state after each entry.
    ///
    /// # Panics
    /// If a state does not have its recorded hash.
    pub fn replay(&self) -> Vec<Replica> {
        let mut states: Vec<Replica> = Vec::new();
        for (nth, entry) in self.entries.iter().enumerate() {
            let mut replica = match entry.restored {
                Some(hash) => restore(&states, hash),
                None => states.last().cloned().unwrap_or_else(Replica::new),
            };
            replica.apply(entry.stamp, &entry.batch);
            assert!(
                replica
                    .ledger
                    .state_hash_kept()
                    .starts_with(&entry.hash_after),
                "entry {nth} of {} gives another state: {:#?}",
                self.name,
                entry.batch
            );
            states.push(replica);
        }
        states
    }
}

/// Restores the earlier state that then has this hash.
fn restore(earlier: &[Replica], hash: ShortHash) -> Replica {
    earlier
        .iter()
        .cloned()
        .find_map(|mut backup| {
            backup.ledger.await_restore();
            backup
                .ledger
                .state_hash()
                .starts_with(&hash)
                .then_some(backup)
        })
        .expect("the backup is of an earlier state")
}

#[test]
fn the_logs_of_release_4_replay_to_the_same_state_hashes() {
    let mut entries = 0;
    for log in read() {
        let states = log.replay();
        let release = states.last().map(|last| last.ledger.release_in_use());
        assert_eq!(release, Some(DEBTS), "{}", log.name);
        entries += states.len();
    }
    assert_eq!(entries, 29_481);
}
