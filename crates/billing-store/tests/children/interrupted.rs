//! Interrupts a node's start at each change that it makes to its folder: by a kill, a full disk and
//! a failed sync. Afterwards the folder must open again with everything that was acknowledged. The
//! interrupted process is this test binary.

use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::common::*;
use billing_store::{Disk, StoreError};
use bytes::Bytes;

/// The environment variable that makes this binary the interrupted process, with the folder's path.
const CHILD: &str = "INTERRUPTED_FOLDER";
/// The process prints this before each acknowledged change.
const PROMISED: &str = "promised ";

/// The interrupted process: creates the folder, or opens it and makes a few changes.
#[tokio::test]
async fn child() {
    let Some(folder) = std::env::var_os(CHILD) else {
        return; // Without the variable, this is no test.
    };
    let folder = Path::new(&folder);
    let made = billing_store::inspect(folder).expect("readable").is_some();
    let opened = if made {
        billing_store::open(folder, NODE, None)
    } else {
        billing_store::create(folder, &identity())
    };
    let outcome = match &opened {
        Ok(disk) if made => short_life(disk).await,
        Ok(disk) => disk.log.close().await,
        Err(error) => Err(error.clone()),
    };
    if let Err(error) = outcome {
        println!("\nrefused {error}");
        std::process::exit(3); // Like billingd, exits without dropping anything.
    }
    std::process::exit(0);
}

async fn short_life(disk: &Disk) -> Result<(), StoreError> {
    assert_eq!(checked(disk).await.damage, "", "a crash is no damage");
    let next = disk.log.state()?.last.unwrap_or(0) + 1;
    try_append(disk, vec![entry(next)]).await?;
    println!("\n{PROMISED}entry {next}");
    disk.log.save_vote(Bytes::from_static(b"vote")).await?;
    println!("{PROMISED}vote 1");
    let mut writer = disk.snapshots.create(next, Bytes::new()).await?;
    writer.write(Bytes::from_static(b"the ledger")).await?;
    writer.finish(None).await?;
    println!("{PROMISED}snapshot {next}");
    disk.log.close().await
}

/// The result of one process.
struct Life {
    status: std::process::ExitStatus,
    /// Its changes to the folder, in order: the kind of change and the file.
    changes: Vec<String>,
    said: String,
}

impl Life {
    fn promised(&self, what: &str) -> Option<u64> {
        let of = format!("{PROMISED}{what} ");
        let line = self.said.lines().rfind(|line| line.starts_with(&of))?;
        line[of.len()..].parse().ok()
    }
}

struct Scene {
    temporary: tempfile::TempDir,
    folder: PathBuf,
    shim: PathBuf,
}

impl Scene {
    fn new() -> Scene {
        let temporary = tempfile::tempdir().expect("a temporary folder");
        let root = temporary.path().canonicalize().expect("a real path");
        let folder = root.join("node");
        let shim = root.join("interrupt.so");
        compile("interrupt.c", &shim);
        Scene {
            temporary,
            folder,
            shim,
        }
    }

    /// Runs a process in the folder. Interrupts it at change `at`, in the way `how`; see
    /// `interrupt.c`.
    fn live(&self, at: usize, how: &str) -> Life {
        let log = self.temporary.path().join("changes");
        fs::write(&log, "").expect("writes");
        let ran = Command::new(std::env::current_exe().expect("this binary"))
            .args(["interrupted::child", "--exact", "--nocapture"])
            .env(CHILD, &self.folder)
            .env("LD_PRELOAD", &self.shim)
            .env("INTERRUPT_DIR", &self.folder)
            .env("INTERRUPT_LOG", &log)
            .env("INTERRUPT_AT", at.to_string())
            .env("INTERRUPT_HOW", how)
            .output()
            .expect("it runs");
        let changes = fs::read_to_string(&log).expect("reads");
        Life {
            status: ran.status,
            changes: changes.lines().map(str::to_owned).collect(),
            said: String::from_utf8_lossy(&ran.stdout).into_owned(),
        }
    }

    fn whole_life(&self) -> Life {
        let life = self.live(0, "");
        assert!(life.status.success(), "{}: {}", life.status, life.said);
        life
    }

    /// Restores the folder from a copy, or removes it.
    fn reset(&self, was: Option<&Path>) {
        if self.folder.exists() {
            fs::remove_dir_all(&self.folder).expect("removes");
        }
        if let Some(was) = was {
            copy(was, &self.folder);
        }
    }

    /// Interrupts a process at each of its changes, in every way. It starts with a copy of `was`.
    fn interrupt_everywhere(&self, was: Option<&Path>) {
        self.reset(was);
        let changes = self.whole_life().changes;
        assert!(changes.len() > 20, "too few: {changes:?}");
        for (at, change) in (1..).zip(&changes) {
            // Of several writes to one file in a row, interrupt only the first and the last.
            let same = |other: usize| changes.get(other) == Some(change);
            if at > 1 && same(at - 2) && same(at) {
                continue;
            }
            self.interrupt(was, at, change, "kill");
            if change.starts_with("write ") {
                self.interrupt(was, at, change, "torn");
            }
            if change.starts_with("write ") || change.starts_with("make ") {
                self.interrupt(was, at, change, "full");
            }
            if change.starts_with("sync ") {
                self.interrupt(was, at, change, "eio");
            }
        }
    }

    fn interrupt(&self, was: Option<&Path>, at: usize, change: &str, how: &str) {
        let when = format!("{how} at {at}, {change}");
        self.reset(was);
        let mut lives = vec![self.live(at, how)];
        if how == "full" {
            // A supervisor restarts the node while the disk is still full.
            lives.push(self.live(1, how));
        }
        for life in &lives {
            let told = match how {
                "full" => life.said.contains("no space left on the disk"),
                "eio" => life.said.contains("check the disk"),
                _ => life.status.signal().is_some(),
            };
            // Some changes depend on time, so a process may have fewer than counted.
            let lived = life.status.success();
            assert!(told || lived, "{when}: {}: {}", life.status, life.said);
        }
        // The disk works again: everything acknowledged is there, and no temporary files are left.
        let last = self.live(0, "");
        assert!(last.status.success(), "{when}: {}", last.said);
        for what in ["entry", "snapshot"] {
            if let Some(before) = lives.iter().filter_map(|life| life.promised(what)).max() {
                assert!(
                    last.promised(what) > Some(before),
                    "{when}: {what} {before}"
                );
            }
        }
        for folder in [self.folder.clone(), self.folder.join("snapshots")] {
            for name in file_names(&folder) {
                let left = name == "creating" || name.ends_with(".tmp");
                assert!(!left, "{when}: {name} is left");
            }
        }
    }
}

#[tokio::test]
#[ignore = "long"]
async fn a_folder_opens_after_any_interrupted_start() {
    let scene = Scene::new();
    let killed = scene.temporary.path().join("killed");
    let disk = billing_store::create(&scene.folder, &identity()).expect("creates");
    append(&disk, entries(1..=30)).await;
    copy(&scene.folder, &killed);
    drop(disk);
    scene.interrupt_everywhere(Some(&killed));
}

#[test]
#[ignore = "long"]
fn a_folder_can_be_created_after_any_interrupted_creation() {
    Scene::new().interrupt_everywhere(None);
}

/// A power cut may undo the renaming of sled's newest snapshot, and keep the changes that sled made
/// to its file afterwards.
#[tokio::test]
async fn a_complete_snapshot_of_sled_counts_before_it_is_renamed() {
    let temporary = tempfile::tempdir().expect("a temporary folder");
    let [node, killed, cut, without] =
        ["node", "killed", "cut", "without"].map(|name| temporary.path().join(name));
    let disk = billing_store::create(&node, &identity()).expect("creates");
    let large = (1..=10).map(|index| sized(index, 55_000)).collect();
    append(&disk, large).await;
    // Every tenth vote makes sled write all of these entries again, until some segments of its file
    // are unused.
    for vote in 0.. {
        save_vote(&disk, format!("vote {vote}")).await;
        if fs::metadata(node.join("log/db")).expect("looks").len() > 2 * SEGMENT_BYTES {
            break;
        }
    }
    copy(&node, &killed);
    let older = sleds_snapshot(&killed);
    let contents = fs::read(killed.join(&older)).expect("reads");
    let started = billing_store::open(&killed, NODE, None).expect("opens after a kill");
    copy(&killed, &cut);
    drop(started);
    let newer = sleds_snapshot(&cut);
    assert_ne!(newer, older);
    let unnamed = format!("{newer}.generating");
    fs::rename(cut.join(&newer), cut.join(&unnamed)).expect("renames");
    fs::write(cut.join(&older), contents).expect("writes");
    copy(&cut, &without);
    drop(billing_store::open(&cut, NODE, None).expect("opens after the power cut"));
    // The older snapshot does not match sled's file any more.
    fs::remove_file(without.join(&unnamed)).expect("removes");
    let refused = billing_store::open(&without, NODE, None).err();
    assert!(
        matches!(refused, Some(StoreError::Damaged { .. })),
        "{refused:?}"
    );
}

/// The path of sled's snapshot in the node's folder.
fn sleds_snapshot(node: &Path) -> String {
    let name = file_names(&node.join("log"))
        .into_iter()
        .find(|name| name.starts_with("snap."));
    format!("log/{}", name.expect("sled has a snapshot"))
}

/// The node itself may have filled the disk, with an unfinished snapshot.
#[tokio::test]
async fn a_full_disk_gets_room_from_unfinished_snapshots_before_the_log_opens() {
    let scene = Scene::new();
    drop(billing_store::create(&scene.folder, &identity()).expect("creates"));
    let half = scene
        .folder
        .join("snapshots/00000000000000000009-0000000009.tmp");
    fs::write(&half, b"half").expect("writes");
    let life = scene.live(1, "full");
    assert!(
        life.said.contains("no space left on the disk"),
        "{}",
        life.said
    );
    assert!(!half.exists(), "it still takes its room");
}
