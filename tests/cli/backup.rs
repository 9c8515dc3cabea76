//! `billingctl cluster snapshot|backup|verify|restore`: its output, word for word, and the files
//! that it leaves.

use std::{fs, os::unix::fs::MetadataExt, path::Path, time::Duration};

use crate::{
    golden::replay_with,
    run::{CliResult, Terminal, run_billingctl},
    script::Script,
};

fn run(script: &Script, folder: &Path, words: &str) -> CliResult {
    // The folder's name differs in each run.
    let folder = folder.to_str().expect("a path in UTF-8");
    let line = words.replace("DIR", folder);
    let words: Vec<&str> = line.split_whitespace().collect();
    let mut result = run_billingctl(script, &Terminal::default(), &words);
    for text in [&mut result.stdout, &mut result.stderr] {
        *text = text.replace(folder, "DIR");
    }
    result
}

/// Expects this exit code, and `said` in a message.
#[track_caller]
fn check(script: &Script, folder: &Path, words: &str, code: u8, said: &str) {
    let result = run(script, folder, words);
    assert_eq!(result.code, code, "{}", result.stderr);
    assert!(result.stderr.contains(said), "{}", result.stderr);
}

/// Replaces hashes and sizes with placeholders: they change with the ledger's encoding, which this
/// test does not check.
fn without_hashes_and_sizes(text: &str) -> String {
    let text: String = text
        .split_inclusive('\n')
        .map(|line| {
            let is_size = line.starts_with("size ") || line.trim_start().starts_with("\"bytes\": ");
            match line.find(|c: char| c.is_ascii_digit()) {
                Some(at) if is_size => {
                    let rest = line[at..].trim_start_matches(|c: char| c.is_ascii_digit());
                    format!("{}SIZE{rest}", &line[..at])
                }
                Some(_) | None => line.to_owned(),
            }
        })
        .collect();
    text.split_inclusive([' ', '\n'])
        .map(|word| {
            let bare = word.trim_matches(|c: char| !c.is_ascii_alphanumeric());
            let hash = bare.len() == 64 && bare.chars().all(|c| c.is_ascii_hexdigit());
            if hash {
                word.replace(bare, "HASH")
            } else {
                word.to_owned()
            }
        })
        .collect()
}

#[test]
fn a_backup_is_verified_and_overwritten_only_with_force() {
    let folder = tempfile::tempdir().expect("a folder");
    replay_with("backup", |command, _| {
        let mut result = run(&Script::three_nodes(), folder.path(), command);
        result.stdout = without_hashes_and_sizes(&result.stdout);
        (result.code, result.output())
    });
    let files: Vec<_> = fs::read_dir(folder.path())
        .expect("the folder")
        .map(|entry| entry.expect("an entry").file_name())
        .collect();
    assert_eq!(files, ["ledger.backup"], "a temporary file was left");
}

#[test]
fn an_interrupted_backup_leaves_no_file_and_keeps_the_previous_one() {
    let folder = tempfile::tempdir().expect("a folder");
    let faulty = Script {
        faulty: true,
        ..Script::three_nodes()
    };
    let command = "cluster backup --out DIR/new";
    check(&faulty, folder.path(), command, 2, "cut short");
    assert!(!folder.path().join("new").exists());
    fs::write(folder.path().join("previous"), "previous backup").expect("a file");
    let command = "cluster backup --out DIR/previous --force";
    check(&faulty, folder.path(), command, 2, "cut short");
    let previous = fs::read_to_string(folder.path().join("previous")).expect("the previous backup");
    assert_eq!(previous, "previous backup");
    assert_eq!(fs::read_dir(folder.path()).expect("the folder").count(), 1);
}

#[test]
fn a_backup_waits_for_a_slow_node_but_not_without_end() {
    for (pause_s, flags, code, said) in [
        (100, "", 0, ""),
        (130, "", 2, "no part of the backup came within 2m"),
        (130, "--timeout 3m", 0, ""),
    ] {
        let folder = tempfile::tempdir().expect("a folder");
        let slow = Script {
            backup_pause: Duration::from_secs(pause_s),
            ..Script::three_nodes()
        };
        let command = format!("cluster backup --out DIR/new {flags}");
        check(&slow, folder.path(), &command, code, said);
    }
}

#[test]
fn a_backup_does_not_touch_the_partial_file_of_another_run() {
    let folder = tempfile::tempdir().expect("a folder");
    let partial = folder.path().join("ledger.backup.partial");
    fs::write(&partial, "half a backup").expect("a file");
    let command = "cluster backup --out DIR/ledger.backup";
    check(&Script::three_nodes(), folder.path(), command, 0, "");
    assert_eq!(
        fs::read_to_string(&partial).expect("the partial file"),
        "half a backup"
    );
}

#[test]
fn a_scheduled_backup_creates_its_folder_for_the_owner_alone() {
    let folder = tempfile::tempdir().expect("a folder");
    let command = "cluster backup --dir DIR/var/backups --keep 7";
    check(&Script::three_nodes(), folder.path(), command, 0, "");
    let backups = folder.path().join("var/backups");
    assert_eq!(fs::read_dir(&backups).expect("the folder").count(), 1);
    let mode = fs::metadata(&backups).expect("the folder").mode();
    assert_eq!(mode & 0o777, 0o700);
}

#[test]
fn old_backups_are_deleted_whether_or_not_they_are_compressed() {
    for flag in ["", " --compress"] {
        let folder = tempfile::tempdir().expect("a folder");
        let files = [
            "demo-20200101T020000Z.backup.gz",
            "demo-20200102T020000Z.backup",
            "demo-20200103T020000Z.backup.gz",
        ]
        .map(|name| folder.path().join(name));
        for file in &files {
            fs::write(file, "an older backup").expect("a file");
        }
        let command = format!("cluster backup --dir DIR --keep 2{flag}");
        check(&Script::three_nodes(), folder.path(), &command, 0, "");
        assert_eq!(files.map(|file| file.exists()), [false, false, true]);
    }
}

/// A cluster whose backups have a header and a last log entry from so many days in the future.
fn days_ahead(header: u64, entry: u64) -> Script {
    Script {
        backup_days_ahead: (header, entry),
        ..Script::three_nodes()
    }
}

#[test]
fn a_backup_is_usable_if_one_of_its_two_times_is_right() {
    for script in [days_ahead(365, 0), days_ahead(0, 365)] {
        let folder = tempfile::tempdir().expect("a folder");
        check(&script, folder.path(), "cluster backup --dir DIR", 0, "");
    }
}

#[test]
fn a_backup_that_a_restore_would_refuse_fails_verify_and_replaces_no_other() {
    let folder = tempfile::tempdir().expect("a folder");
    let good = folder.path().join("demo-20260101T020000Z.backup");
    fs::write(&good, "an older backup").expect("a file");
    let ahead = days_ahead(365, 365);
    let check = |command, code, said| check(&ahead, folder.path(), command, code, said);
    check("cluster backup --out DIR/ahead", 0, "");
    let said = "31536000 s later than this machine's clock";
    check("cluster verify DIR/ahead", 2, said);
    check("cluster backup --dir DIR --keep 1", 2, said);
    assert!(good.exists());
    assert_eq!(fs::read_dir(folder.path()).expect("the folder").count(), 2);
}

#[test]
fn a_cluster_below_the_needed_release_sends_its_backup() {
    for old_nodes in [true, false] {
        let script = Script {
            old_nodes,
            upgrade_waits: !old_nodes,
            ..Script::three_nodes()
        };
        let folder = tempfile::tempdir().expect("a folder");
        for words in [
            "cluster backup --out DIR/ledger.backup",
            "cluster verify DIR/ledger.backup",
            "cluster backup --dir DIR/daily",
        ] {
            check(&script, folder.path(), words, 0, "");
        }
    }
}
