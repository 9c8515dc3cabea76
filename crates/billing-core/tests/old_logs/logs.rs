//! Reads the recorded logs, and replays them to the state hashes of their release.

use std::process;

use billing_core::release::{DEBTS, JOURNAL};
use billing_core::{Actor, Applied, Command, Stamp};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::replica::Replica;

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/released");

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

/// Returns the shop's logs that were recorded under release 4 or 5.
pub fn read(release: u32) -> Vec<Log> {
    read_file(&format!("shop_logs_{release}.xz"))
}

/// Decodes the file with this name in `tests/released/`.
pub fn read_file<T: DeserializeOwned>(name: &str) -> T {
    let path = format!("{FOLDER}/{name}");
    let xz = process::Command::new("xz")
        .args(["--decompress", "--stdout", &path])
        .output()
        .expect("xz is installed");
    assert!(xz.status.success(), "{xz:?}");
    postcard::from_bytes(&xz.stdout).expect("today's commands decode the released ones")
}

impl Log {
    /// Returns the state after each entry.
    ///
    /// # Panics
    /// If a state does not have its recorded hash.
    pub fn replay(&self) -> Vec<Replica> {
        self.replay_with(|_, _| {})
    }

    /// Like [`Log::replay`], and calls `inspect` with the position and the result of each entry.
    pub fn replay_with(&self, mut inspect: impl FnMut(usize, Applied)) -> Vec<Replica> {
        let mut states: Vec<Replica> = Vec::new();
        for (nth, entry) in self.entries.iter().enumerate() {
            let mut replica = match entry.restored {
                Some(hash) => restore(&states, hash),
                None => states.last().cloned().unwrap_or_else(Replica::new),
            };
            inspect(nth, replica.apply(entry.stamp, &entry.batch));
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

/// Replays the logs of this release, and returns the number of their entries.
fn replay_all(release: u32) -> usize {
    let mut entries = 0;
    for log in read(release) {
        let states = log.replay();
        let in_use = states.last().map(|last| last.ledger.release_in_use());
        assert_eq!(in_use, Some(release), "{}", log.name);
        entries += states.len();
    }
    entries
}

#[test]
#[ignore = "needs xz"]
fn the_logs_of_release_4_replay_to_the_same_state_hashes() {
    assert_eq!(replay_all(DEBTS), 29_481);
}

#[test]
#[ignore = "needs xz"]
fn the_logs_of_release_5_replay_to_the_same_state_hashes() {
    assert_eq!(replay_all(JOURNAL), 13_249);
}
