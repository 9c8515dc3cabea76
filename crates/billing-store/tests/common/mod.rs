//! Helpers for tests on every kind of disk: open it, end its process, and open it again.

// Each test file uses some of these.
#![allow(dead_code)]

use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, fs};

use billing_env::RealClock;
use billing_store::sim::SimDisk;
use billing_store::{Disk, Entry, Identity, LogCheckCursor, LogHealth, SnapshotInfo, StoreError};
use bytes::Bytes;
use rand::{RngExt, SeedableRng};
use tempfile::TempDir;
use tokio::sync::oneshot;

pub const NODE: u64 = 7;
pub const CLUSTER: &[u8] = b"cluster-a";

pub fn identity() -> Identity {
    Identity {
        cluster: Bytes::from_static(CLUSTER),
        node: NODE,
        created_unix_ms: 1_700_000_000_000,
    }
}

/// So small that it is often full, and that some batches are larger.
pub const JOURNAL_SMALL_BYTES: u64 = 32 * 1024;

/// The size of sled's segments.
pub const SEGMENT_BYTES: u64 = 8 * 1024 * 1024;

/// A disk that survives its processes.
pub enum Device {
    Sled(TempDir),
    /// With a small journal.
    SledSmall(TempDir),
    Sim(SimDisk),
}

impl Device {
    pub fn all() -> Vec<Device> {
        vec![Device::sled(), Device::sled_small(), Device::sim()]
    }

    pub fn sled() -> Device {
        Device::Sled(tempfile::tempdir().expect("a temporary folder"))
    }

    pub fn sled_small() -> Device {
        Device::SledSmall(tempfile::tempdir().expect("a temporary folder"))
    }

    pub fn sim() -> Device {
        Device::Sim(sim_disk(Duration::from_micros(50)))
    }

    /// The device with a new log on it.
    pub fn created(self) -> (Device, Disk) {
        let disk = self.create().expect("creates");
        (self, disk)
    }

    pub fn create(&self) -> Result<Disk, StoreError> {
        match self {
            Device::Sled(folder) => billing_store::create(&folder.path().join("node"), &identity()),
            Device::SledSmall(folder) => {
                let node = folder.path().join("node");
                billing_store::create_with_journal(&node, &identity(), JOURNAL_SMALL_BYTES)
            }
            Device::Sim(disk) => disk.create(&identity()),
        }
    }

    pub fn open(&self) -> Result<Disk, StoreError> {
        match self {
            Device::Sled(folder) | Device::SledSmall(folder) => {
                billing_store::open(&folder.path().join("node"), NODE, Some(CLUSTER))
            }
            Device::Sim(disk) => disk.open(NODE, Some(CLUSTER)),
        }
    }

    /// The node's folder on a real disk.
    pub fn node(&self) -> PathBuf {
        match self {
            Device::Sled(folder) | Device::SledSmall(folder) => folder.path().join("node"),
            Device::Sim(_) => panic!("a test of the real disk"),
        }
    }

    /// A copy of a real disk. With an open log, it is what a kill -9 at this moment leaves.
    pub fn copied(&self) -> Device {
        let copied = Device::sled();
        copy(&self.node(), &copied.node());
        copied
    }

    /// The disk does not open because it is damaged. The error says what to do, and contains
    /// `words`, which may be empty.
    #[track_caller]
    pub fn assert_damaged(&self, words: &str) {
        let error = self.open().map(|_| ()).expect_err("refused");
        assert!(matches!(error, StoreError::Damaged { .. }), "{error}");
        let told = error.to_string();
        for expected in [words, "billingd join", "never used"] {
            assert!(told.contains(expected), "{told}\nexpected: {expected}");
        }
    }

    /// Closes the log and opens it again.
    pub async fn reopen(&self, disk: Disk) -> Disk {
        disk.log.close().await.expect("closes");
        drop(disk);
        self.open().expect("opens again")
    }
}

impl fmt::Display for Device {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Device::Sled(_) => "sled",
            Device::SledSmall(_) => "sled, small journal",
            Device::Sim(_) => "sim",
        })
    }
}

pub fn sim_disk(sync_takes: Duration) -> SimDisk {
    SimDisk::new(Arc::new(RealClock::new()), sync_takes)
}

/// Compiles a library that a test preloads into its child processes. The project needs a C compiler
/// anyway.
pub fn compile(source: &str, library: &Path) {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests");
    let mut compiler = std::process::Command::new("cc");
    compiler.args(["-shared", "-fPIC", "-O1", "-o"]);
    compiler.arg(library).arg(tests.join(source)).arg("-ldl");
    let status = compiler.status().expect("a C compiler named cc");
    assert!(status.success(), "{source} compiles");
}

/// Copies a folder. With an open log in it, the copy is like the folder after a kill -9.
pub fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("creates");
    for entry in fs::read_dir(from).expect("reads") {
        let entry = entry.expect("reads");
        let to = to.join(entry.file_name());
        if entry.file_type().expect("type").is_dir() {
            copy(&entry.path(), &to);
        } else {
            fs::copy(entry.path(), to).expect("copies");
        }
    }
}

/// The names in a folder, sorted.
pub fn file_names(folder: &Path) -> Vec<String> {
    let files = fs::read_dir(folder).expect("reads");
    let mut names: Vec<_> = files
        .map(|file| file.expect("reads").file_name())
        .map(|name| name.into_string().expect("text"))
        .collect();
    names.sort();
    names
}

pub fn flip_bit(path: &Path, at: u64, mask: u8) {
    let mut bytes = fs::read(path).expect("reads");
    bytes[at as usize] ^= mask;
    fs::write(path, bytes).expect("writes");
}

pub fn entry(index: u64) -> Entry {
    sized(index, 20 + (index % 50) as usize)
}

/// An entry of `bytes` bytes. The contents depend on the index.
pub fn sized(index: u64, bytes: usize) -> Entry {
    salted(index, bytes, 0)
}

pub fn salted(index: u64, bytes: usize, salt: u64) -> Entry {
    let pattern = (index.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ salt).to_le_bytes();
    Entry {
        index,
        bytes: Bytes::from(pattern.repeat(bytes.div_ceil(pattern.len()))).slice(..bytes),
    }
}

pub fn entries(range: std::ops::RangeInclusive<u64>) -> Vec<Entry> {
    range.map(entry).collect()
}

/// Appends entries, and returns a receiver for the acknowledgement.
pub async fn submit(
    disk: &Disk,
    entries: Vec<Entry>,
) -> Result<oneshot::Receiver<Result<(), StoreError>>, StoreError> {
    let (done, outcome) = oneshot::channel();
    let done = Box::new(move |result| {
        let _ = done.send(result);
    });
    disk.log.append(entries, done).await?;
    Ok(outcome)
}

/// Appends entries and waits for the acknowledgement.
pub async fn try_append(disk: &Disk, entries: Vec<Entry>) -> Result<(), StoreError> {
    let acknowledged = submit(disk, entries).await?;
    acknowledged.await.expect("every append is answered")
}

// The changes below are durable when they return. A failure fails the test.

pub async fn append(disk: &Disk, entries: Vec<Entry>) {
    try_append(disk, entries).await.expect("appends");
}

pub async fn save_vote(disk: &Disk, vote: impl Into<Bytes>) {
    disk.log.save_vote(vote.into()).await.expect("saves");
}

pub async fn truncate_after(disk: &Disk, last_kept: Option<u64>) {
    let truncated = disk.log.truncate_after(last_kept).await;
    truncated.expect("truncates");
}

pub async fn purge(disk: &Disk, through: u64) {
    let marker = Bytes::from(through.to_string());
    let purged = disk.log.purge_through(through, marker).await;
    purged.expect("purges");
}

pub async fn write_snapshot(disk: &Disk, index: u64, contents: impl Into<Bytes>) -> SnapshotInfo {
    let meta = Bytes::from_static(b"meta");
    let mut writer = disk.snapshots.create(index, meta).await.expect("begins");
    writer.write(contents.into()).await.expect("writes");
    writer.finish(None).await.expect("finishes")
}

pub async fn read_all(disk: &Disk) -> Vec<Entry> {
    disk.log.read(0..u64::MAX).await.expect("reads")
}

/// What a complete check of a real log's files has found.
pub async fn checked(disk: &Disk) -> LogHealth {
    let check = disk.log_check.as_ref().expect("a real disk");
    let mut next = Some(LogCheckCursor::default());
    while let Some(cursor) = next {
        next = check.clone().step(cursor).await.expect("checks");
    }
    check.health()
}

pub fn last_index(disk: &Disk) -> Option<u64> {
    disk.log.state().expect("state").last
}

/// An entry with readable contents, which `shim.c` searches for. `salt` distinguishes entries with
/// the same index.
pub fn marked(index: u64, salt: u64) -> Entry {
    let text = format!("entry-{index:08}; salt {salt} ");
    Entry {
        index,
        bytes: text.repeat(1 + (index % 7) as usize).into(),
    }
}

/// Writes one line of the notes.
pub type Write = Arc<dyn Fn(&str) + Send + Sync>;

/// Appends, votes, truncates and purges at random until it is stopped. Notes every change and every
/// acknowledgement.
pub async fn everything(disk: &Disk, journal: Write, seed: u64) {
    let state = disk.log.state().expect("state");
    let mut next = state.last.map_or(1, |last| last + 1);
    let mut vote = state.vote.map_or(0, |vote| {
        String::from_utf8_lossy(&vote).parse().expect("a number")
    });
    let mut random = rand::rngs::SmallRng::seed_from_u64(next ^ (seed << 32));
    let salt = next ^ 0x5a5a;
    loop {
        match random.random_range(0..100) {
            0..80 => {
                let last = next + random.random_range(0..6);
                let writer = Arc::clone(&journal);
                let from = next;
                let done = Box::new(move |result: Result<(), StoreError>| {
                    // After a simulated crash, the calls of the old process fail.
                    if result.is_ok() {
                        writer(&format!("acked {from} {last} {salt}"));
                    }
                });
                journal(&format!("append {from} {last} {salt}"));
                disk.log
                    .append(
                        (next..=last).map(|index| marked(index, salt)).collect(),
                        done,
                    )
                    .await
                    .expect("appends");
                next = last + 1;
            }
            80..90 => {
                vote += 1;
                save_vote(disk, vote.to_string()).await;
                journal(&format!("vote {vote}"));
            }
            90..96 => {
                let purged = disk
                    .log
                    .state()
                    .expect("state")
                    .purged
                    .map_or(0, |purged| purged.index);
                let kept = (next - 1)
                    .saturating_sub(random.random_range(0..5))
                    .max(purged);
                if kept >= 1 {
                    journal(&format!("cut {kept}"));
                    truncate_after(disk, Some(kept)).await;
                    next = kept + 1;
                }
            }
            _ => {
                if next > 60 {
                    let through = next - 50;
                    journal(&format!("purge {through}"));
                    purge(disk, through).await;
                }
            }
        }
    }
}

/// The state that must exist after a crash, from the notes.
#[derive(Default)]
pub struct Promised {
    /// The salt of each acknowledged entry that was not truncated.
    pub entries: BTreeMap<u64, u64>,
    pub vote: u64,
    purged: u64,
}

impl Promised {
    pub fn read(lines: &[String]) -> Promised {
        let mut promised = Promised::default();
        // Acknowledgements have the order of the appends, but a truncation may be noted before
        // them.
        let mut waiting: VecDeque<(u64, u64, u64)> = VecDeque::new();
        for line in lines {
            let numbers: Vec<u64> = line
                .split(' ')
                .skip(1)
                .filter_map(|word| word.parse().ok())
                .collect();
            match (line.split(' ').next(), &numbers[..]) {
                (Some("append"), [from, last, salt]) => waiting.push_back((*from, *last, *salt)),
                (Some("acked"), [from, _, salt]) => {
                    let (begins, last, wrote) = waiting.pop_front().expect("appended before");
                    assert_eq!((begins, wrote), (*from, *salt), "acknowledged in order");
                    promised
                        .entries
                        .extend((*from..=last).map(|index| (index, *salt)));
                }
                (Some("cut"), [kept]) => {
                    promised.entries.retain(|index, _| index <= kept);
                    waiting
                        .iter_mut()
                        .for_each(|append| append.1 = append.1.min(*kept));
                }
                (Some("purge"), [through]) => promised.purged = promised.purged.max(*through),
                (Some("vote"), [vote]) => promised.vote = promised.vote.max(*vote),
                (Some("killed"), _) => waiting.clear(),
                _ => panic!("an unknown line: {line}"),
            }
        }
        promised
    }

    /// Checks that all promised entries and the last vote exist.
    pub async fn check(&self, disk: &Disk, when: &str) {
        let state = disk.log.state().expect("state");
        let found: BTreeMap<u64, Bytes> = read_all(disk)
            .await
            .into_iter()
            .map(|entry| (entry.index, entry.bytes))
            .collect();
        for (index, salt) in self.entries.range(self.purged + 1..) {
            let expected = marked(*index, *salt).bytes;
            assert_eq!(
                found.get(index),
                Some(&expected),
                "{when}: entry {index} was acknowledged"
            );
        }
        let vote = state.vote.map_or(0, |vote| {
            String::from_utf8_lossy(&vote).parse().expect("a number")
        });
        assert!(
            vote >= self.vote,
            "{when}: vote {} was acknowledged, {vote} is there",
            self.vote
        );
    }
}
