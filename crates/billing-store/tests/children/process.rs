//! Starts child processes with a preloaded library that records their syncs. Every acknowledgement
//! must follow the sync that covers it, and must survive a kill -9. The child is this test binary.

use std::fs::{self, OpenOptions};
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use crate::common::*;
use billing_store::{Disk, StoreError};
use rand::{RngExt, SeedableRng};

/// The environment variable that makes this binary the child process, and says what it does.
const CHILD: &str = "PROCESS_DOES";
const KILL_ROUNDS: u64 = 25;
const KILL_LOOP_AT_MOST: Duration = Duration::from_secs(20);
/// How long a child may take for its work, while other tests use the same disk.
const PATIENCE: Duration = Duration::from_secs(120);

// The child process.

#[derive(Clone)]
struct Notes(Arc<Mutex<fs::File>>);

impl Notes {
    fn open(path: &Path) -> Notes {
        let file = OpenOptions::new().append(true).create(true).open(path);
        Notes(Arc::new(Mutex::new(file.expect("the notes open"))))
    }

    fn line(&self, line: &str) {
        let mut file = self.0.lock().expect("no panic holds it");
        // One write for each line, so that a kill leaves only complete lines.
        file.write_all(format!("{line}\n").as_bytes())
            .expect("the notes can be written");
    }
}

#[tokio::test]
async fn child() {
    let Ok(what) = std::env::var(CHILD) else {
        return; // Without the variable, this is no test.
    };
    let [folder, notes] =
        ["SHIM_DIR", "SHIM_NOTES"].map(|name| std::env::var_os(name).expect(name));
    let folder = Path::new(&folder);
    let notes = Notes::open(Path::new(&notes));
    let disk = match what.as_str() {
        _ if folder.exists() => billing_store::open(folder, NODE, None),
        // A small journal, so that some kills happen during a checkpoint.
        "everything" => {
            billing_store::create_with_journal(folder, &identity(), JOURNAL_SMALL_BYTES)
        }
        _ => billing_store::create(folder, &identity()),
    };
    let disk = match disk {
        Ok(disk) => disk,
        Err(error) => {
            notes.line(&format!("refused {error}"));
            std::process::exit(3);
        }
    };
    println!("\nready");
    match what.as_str() {
        "append" => append_until_it_fails(&disk, &notes, 0).await,
        "append large" => append_until_it_fails(&disk, &notes, 40_000).await,
        "purge" => append_and_purge(&disk, &notes).await,
        "little" => change_little(&disk, &notes).await,
        "nothing" => wait_for_the_end(),
        "everything" => {
            let write = move |line: &str| notes.line(line);
            everything(&disk, Arc::new(write), 0).await;
        }
        other => panic!("no such child: {other}"),
    }
    drop(disk);
    // The test harness would report to the parent, which does not listen any more.
    std::process::exit(0);
}

/// Waits until the parent process kills this one. If the parent has ended, so does its pipe.
fn wait_for_the_end() {
    std::io::copy(&mut std::io::stdin(), &mut std::io::sink()).expect("reads");
}

/// Appends a few entries at a time, and writes down each acknowledgement on the writer's thread.
/// `padding` makes the entries larger.
async fn append_until_it_fails(disk: &Disk, notes: &Notes, padding: usize) {
    let mut next = 1;
    let mut failed = disk.log.failure();
    let mut refusals = 0;
    while refusals < 20 {
        let count = 1 + next % 5;
        let notes = notes.clone();
        let last = next + count - 1;
        let done = Box::new(move |result: Result<(), StoreError>| match result {
            Ok(()) => notes.line(&format!("acked {last}")),
            Err(error) => notes.line(&format!("error {error}")),
        });
        let padded = |index| {
            let mut entry = marked(index, 0);
            entry.bytes = [&entry.bytes, &vec![b' '; padding][..]].concat().into();
            entry
        };
        match disk
            .log
            .append((next..=last).map(padded).collect(), done)
            .await
        {
            Ok(()) => next = last + 1,
            // Continue, since a failed store must refuse every later call.
            Err(_) => {
                refusals += 1;
                failed.wait_for(Option::is_some).await.expect("told");
            }
        }
    }
}

/// The load with which sled writes most: entries of all sizes, and large purges.
async fn append_and_purge(disk: &Disk, notes: &Notes) {
    let mut next = 1;
    notes.line("began 0"); // Opening the log writes and syncs a whole segment of its own.
    for bytes in [4_000, 60_000, 200, 60_000] {
        let kept = if bytes > 10_000 { 200 } else { 400 };
        for _ in 0..3 {
            for _ in 0..kept {
                append(disk, vec![sized(next, bytes)]).await;
                next += 1;
            }
            purge(disk, next - kept / 2).await;
        }
        notes.line(&format!("phase {bytes}"));
    }
    notes.line("done 0");
    wait_for_the_end();
}

/// sled keeps votes next to packs of 60 KB, and rewrites all of them after a few changes of any.
/// The small appends at the end are in merged packs when the process is killed. The next start
/// gives them to sled one by one.
async fn change_little(disk: &Disk, notes: &Notes) {
    let mut next = 1;
    let mut small = async |count, bytes| {
        for _ in 0..count {
            append(disk, vec![sized(next, bytes)]).await;
            next += 1;
        }
    };
    small(1_500, 1_000).await;
    // A purge syncs everything before it, so that the shim records the bytes.
    purge(disk, 1).await;
    notes.line("began 0");
    for vote in 0..800_u32 {
        save_vote(disk, vote.to_le_bytes().to_vec()).await;
    }
    purge(disk, 2).await;
    small(3_000, 300).await;
    notes.line("done 0");
    wait_for_the_end();
}

// The parent process.

struct Scene {
    _temporary: tempfile::TempDir,
    folder: PathBuf,
    notes: PathBuf,
    control: PathBuf,
    shim: Option<PathBuf>,
    /// The file in the node's folder whose syncs the shim records.
    watched: &'static str,
}

impl Scene {
    fn plain() -> Scene {
        let temporary = tempfile::tempdir().expect("a temporary folder");
        let root = temporary.path().canonicalize().expect("a real path");
        let folder = root.join("node");
        let notes = root.join("notes");
        let control = root.join("control");
        fs::write(&control, "ok").expect("writes");
        fs::write(&notes, "").expect("writes");
        Scene {
            _temporary: temporary,
            folder,
            notes,
            control,
            shim: None,
            watched: "journal",
        }
    }

    /// With the shim, which records the syncs of the file `watched`.
    fn shimmed(watched: &'static str) -> Scene {
        let mut scene = Scene::plain();
        let shim = scene.notes.with_file_name("shim.so");
        compile("shim.c", &shim);
        scene.shim = Some(shim);
        scene.watched = watched;
        scene
    }

    fn start(&self, what: &str) -> Child {
        let mut command = Command::new(std::env::current_exe().expect("this binary"));
        command
            .args(["process::child", "--exact", "--nocapture"])
            // With more threads the child's harness warns after 60 s, and exits on the closed pipe.
            .arg("--test-threads=1")
            .env(CHILD, what)
            .env("SHIM_DIR", &self.folder)
            .env("SHIM_FILE", self.watched)
            .env("SHIM_NOTES", &self.notes)
            .env("SHIM_CONTROL", &self.control)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        if let Some(shim) = &self.shim {
            command.env("LD_PRELOAD", shim);
        }
        let mut child = command.spawn().expect("the child starts");
        let output = BufReader::new(child.stdout.take().expect("piped"));
        let mut lines = output.lines().map_while(Result::ok);
        assert!(
            lines.any(|line| line == "ready"),
            "the child did not open its folder; the notes end: {:?}",
            self.lines().last()
        );
        child
    }

    fn lines(&self) -> Vec<String> {
        fs::read_to_string(&self.notes)
            .expect("reads")
            .lines()
            .map(str::to_owned)
            .collect()
    }

    fn note(&self, line: &str) {
        Notes::open(&self.notes).line(line);
    }

    fn wait_for_lines(&self, what: &str, count: usize) {
        let begun = Instant::now();
        while lines_of(what, &self.lines()).count() < count {
            assert!(begun.elapsed() < PATIENCE, "{count} lines of {what}");
            // Polling is the only way: another process writes the file.
            std::thread::sleep(Duration::from_millis(5));
        }
    }
}

fn lines_of<'a>(what: &str, lines: &'a [String]) -> impl Iterator<Item = &'a String> {
    lines.iter().filter(move |line| line.starts_with(what))
}

/// The lines after the first one that starts with `what`.
fn lines_after<'a>(what: &str, lines: &'a [String]) -> &'a [String] {
    let first = lines.iter().position(|line| line.starts_with(what));
    &lines[first.expect(what) + 1..]
}

fn number(line: &str) -> u64 {
    line.split(' ')
        .nth(1)
        .and_then(|word| word.parse().ok())
        .expect("a number")
}

/// Checks that each acknowledgement follows a sync that covers it. Returns the number of
/// acknowledgements.
fn acknowledged_after_sync(lines: &[String]) -> Result<usize, String> {
    let mut synced = 0;
    let mut acknowledged = 0;
    for line in lines {
        if line.starts_with("synced ") {
            synced = synced.max(number(line));
        } else if line.starts_with("acked ") {
            let acked = number(line);
            if acked > synced {
                return Err(format!(
                    "entry {acked} was acknowledged when only {synced} had been synced"
                ));
            }
            acknowledged += 1;
        }
    }
    Ok(acknowledged)
}

fn end(mut child: Child) {
    child.kill().expect("kills");
    child.wait().expect("ends");
}

#[test]
fn every_acknowledged_append_was_synced_before() {
    let scene = Scene::shimmed("journal");
    let child = scene.start("append");
    scene.wait_for_lines("acked", 200);
    end(child);
    let lines = scene.lines();
    let acknowledged = acknowledged_after_sync(&lines).expect("synced before");
    let syncs = lines_of("synced ", &lines).count();
    println!("{acknowledged} acknowledgements, each after one of {syncs} syncs that covered it");
    // Without the syncs the check must fail, or it would prove nothing.
    let unsynced: Vec<String> = lines
        .into_iter()
        .filter(|line| !line.starts_with("synced "))
        .collect();
    acknowledged_after_sync(&unsynced).expect_err("notes without syncs must not pass");
}

/// Makes one file of a running child fail. Returns the child's notes after it has ended by itself.
fn break_disk(what: &str, watched: &'static str, how: &str) -> (Scene, Vec<String>) {
    let scene = Scene::shimmed(watched);
    let mut child = scene.start(what);
    scene.wait_for_lines("acked", 50);
    // Renamed, so that the child never reads half a word.
    let next = scene.control.with_extension("next");
    fs::write(&next, how).expect("writes");
    fs::rename(&next, &scene.control).expect("renames");
    assert!(
        child.wait().expect("ends").success(),
        "the child sees every refusal and ends"
    );
    let lines = scene.lines();
    if watched == "journal" {
        acknowledged_after_sync(&lines).expect("synced before");
    }
    (scene, lines)
}

fn reopens_with_everything_acknowledged(scene: &Scene, lines: &[String]) {
    let acknowledged = lines_of("acked ", lines)
        .map(|line| number(line))
        .max()
        .expect("some");
    let disk =
        billing_store::open(&scene.folder, NODE, None).expect("opens once the disk works again");
    let last = last_index(&disk).expect("not empty");
    assert!(
        last >= acknowledged,
        "entries up to {acknowledged} were acknowledged, the log ends at {last}"
    );
}

#[test]
fn after_a_failed_sync_every_call_fails() {
    for (what, watched) in [("append", "journal"), ("append large", "log/db")] {
        println!("a sync of {watched} fails");
        let (scene, lines) = break_disk(what, watched, "eio");
        let after = lines_after("failed ", &lines);
        assert!(
            after.iter().all(|line| line.starts_with("error ")),
            "nothing but refusals after the failure: {after:?}"
        );
        assert!(
            after[0].contains("syncing") && after[0].contains(watched),
            "says what failed: {}",
            after[0]
        );
        reopens_with_everything_acknowledged(&scene, &lines);
    }
}

#[test]
fn a_full_disk_is_reported_and_loses_nothing_acknowledged() {
    let (scene, lines) = break_disk("append", "journal", "full");
    let after = lines_after("refused ", &lines);
    let acknowledged = lines_of("acked ", after).count();
    assert_eq!(acknowledged, 0, "nothing acknowledged after: {after:?}");
    let error = lines_of("error ", after).next().expect("told");
    assert!(
        error.contains("no space left") && error.contains("free space"),
        "{error}"
    );
    reopens_with_everything_acknowledged(&scene, &lines);
}

/// sled's recovery checks only the last two segments, and the last may just have begun. So a power
/// cut may only affect data in those two.
#[test]
#[ignore = "long"]
fn sled_never_writes_a_segment_between_two_syncs() {
    let scene = Scene::shimmed("log/db");
    let child = scene.start("purge");
    scene.wait_for_lines("done", 1);
    end(child);
    wrote_no_segment(&scene.lines());
}

#[test]
#[ignore = "long"]
fn many_small_changes_do_not_write_a_segment_between_two_syncs() {
    let scene = Scene::shimmed("log/db");
    let child = scene.start("little");
    scene.wait_for_lines("done", 1);
    end(child);
    wrote_no_segment(&scene.lines());
    scene.note("began 1");
    end(scene.start("nothing"));
    // When sled opens, it first clears whole unused segments. Count only the writes after that.
    let lines = scene.lines();
    let began = lines.iter().position(|line| line == "began 1");
    let (cleared, _) = lines
        .iter()
        .enumerate()
        .skip(began.expect("noted"))
        .filter(|(_, line)| line.starts_with("wrote "))
        .nth(1)
        .expect("it is synced more often");
    let told = [&["began 2".to_owned()], &lines[cleared + 1..]].concat();
    wrote_no_segment(&told);
}

/// Checks the bytes between any two syncs since the first `began`.
fn wrote_no_segment(lines: &[String]) {
    let wrote: Vec<u64> = lines_of("wrote ", lines_after("began ", lines))
        .map(|line| number(line))
        .collect();
    let most = wrote.iter().max().copied().expect("some");
    let all: u64 = wrote.iter().sum();
    println!("{all} bytes in {} syncs, {most} at most", wrote.len());
    assert!(most < SEGMENT_BYTES, "{most} bytes between two syncs");
}

#[tokio::test]
async fn nothing_acknowledged_is_lost_to_kill_9() {
    let scene = Scene::plain();
    let seed = u64::from(std::process::id());
    let mut random = rand::rngs::SmallRng::seed_from_u64(seed);
    let begun = Instant::now();
    let mut rounds = 0;
    while rounds < KILL_ROUNDS && begun.elapsed() < KILL_LOOP_AT_MOST {
        let child = scene.start("everything");
        if rounds == 0 {
            // On a slow disk every kill could come before the first acknowledgement.
            scene.wait_for_lines("acked", 1);
            scene.wait_for_lines("vote", 1);
        }
        std::thread::sleep(Duration::from_millis(random.random_range(1..150)));
        end(child);
        rounds += 1;
        scene.note("killed");
        let disk = billing_store::open(&scene.folder, NODE, None).expect("opens after kill -9");
        let promised = Promised::read(&scene.lines());
        promised.check(&disk, &format!("round {rounds}")).await;
    }
    let promised = Promised::read(&scene.lines());
    assert!(
        !promised.entries.is_empty() && promised.vote > 0,
        "the child did its work"
    );
    println!(
        "{rounds} kills (seed {seed}), {} entries, vote {}",
        promised.entries.len(),
        promised.vote
    );
}
