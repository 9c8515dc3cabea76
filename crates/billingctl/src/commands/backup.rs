//! `billingctl cluster snapshot|backup|verify|restore`. A backup gets its name only when it is
//! complete, verified and durable.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::num::NonZeroUsize;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use billing_core::limits::AUDIT_CHUNK_RECORDS;
use billing_core::{Archived, Ledger, LedgerId, WallTime};
use billing_env::{Clock, within};
use billing_proto::backup::{
    BackupError, Checker, Whole, check_clock, verify_with, write as write_part,
};
use billing_proto::gzip::Uncompressed;
use billing_proto::restore::RestoreId;
use billing_proto::{Failure, v1};
use flate2::{Compression, write::GzEncoder};
use tokio::process::Command;
use tonic::Code;

use super::backup_folder::{BackupFolder, UNFINISHED};
use super::context::Context;
use crate::{
    args::{Backup, Restore},
    failure::{Exit, Problem},
    output::{
        Printer,
        backup::{self, Contents, Restored, Snapshot},
    },
    progress::Progress,
    text::bytes,
};

const BILLINGD: &str = "billingd";
/// Only the owner may read a backup: it contains the whole ledger.
const MODE: u32 = 0o600;
/// How long each part of a backup may take, unless `--timeout` is longer. A part has up to 1 MiB,
/// and a node makes it with a low priority.
const PART_PATIENCE: Duration = Duration::from_secs(120);

/// Lets these nodes, or else all endpoints, write a snapshot at the same time. Exits with 2 if one
/// of them fails.
pub async fn snapshot(
    mut context: Context<'_, '_>,
    nodes: Vec<String>,
    patience: Duration,
) -> Result<Exit, Problem> {
    let nodes = if nodes.is_empty() {
        context.cluster.endpoints().to_vec()
    } else {
        nodes
    };
    let cluster = context.cluster;
    let taken = futures::future::join_all(
        nodes
            .iter()
            .map(|node| cluster.take_snapshot_of(node, patience)),
    )
    .await;
    let mut rows = Vec::new();
    let mut problems = Vec::new();
    for (node, taken) in nodes.iter().zip(taken) {
        match taken {
            Ok(taken) => rows.push(Snapshot {
                node: node.clone(),
                taken,
            }),
            Err(why) => problems.push(format!("! {node}: {why}")),
        }
    }
    context.printer().rows("snapshots", rows, false, "")?;
    for problem in &problems {
        context.say(problem);
    }
    Ok(if problems.is_empty() {
        Exit::Done
    } else {
        Exit::Failed
    })
}

/// Writes a backup to a file, to stdout, or into a folder of scheduled backups. In a folder it also
/// verifies the ledger, and deletes abandoned files and the backups beyond `--keep`.
pub async fn backup(mut context: Context<'_, '_>, backup: Backup) -> Result<Exit, Problem> {
    if let Some(dir) = &backup.dir {
        return into_folder(context, dir, backup.keep, backup.compress).await;
    }
    let out = backup.out.unwrap_or_default();
    if out == Path::new("-") {
        return into_stdout(context, backup.compress).await;
    }
    let unchecked = |_: &mut Context<'_, '_>, _: &Path| Ok(());
    let (whole, ()) =
        into_file(&mut context, &out, backup.force, backup.compress, unchecked).await?;
    context.print(backup::backup(out.display().to_string(), &whole, None))
}

async fn into_folder(
    mut context: Context<'_, '_>,
    dir: &Path,
    keep: Option<NonZeroUsize>,
    compress: bool,
) -> Result<Exit, Problem> {
    // This read needs a quorum, and leads the client to the leader. A node that is cut off would
    // send the same old ledger every day, and these copies would replace the newer ones.
    match context.cluster.client().await?.ledger(false).await {
        // A backup is never refused for a version, and nodes before 0.3 lack this call.
        Err(Failure::NotApplied(status)) if status.code() == Code::Unimplemented => {}
        read => drop(read?),
    }
    let ledger = LedgerId::new(&context.cluster.status().await?.ledger_id)
        .map_err(|_| Problem::failed("the cluster is not bootstrapped yet", "repeat"))?;
    let folder = BackupFolder::new(dir, &ledger, context.now());
    folder.create().map_err(|error| cannot_write(dir, &error))?;
    // Killed runs must not fill the disk. A failure to tidy up is no reason to skip the backup.
    for old in folder.abandoned().unwrap_or_default() {
        context.say(&match fs::remove_file(&old) {
            Ok(()) => format!("deleted {}", old.display()),
            Err(error) => format!("! cannot delete {}: {error}", old.display()),
        });
    }
    let out = folder.new_file(compress);
    let (whole, (_, contents)) = into_file(&mut context, &out, false, compress, verified).await?;
    if let Some(keep) = keep {
        let failed = |error| {
            let what = format!("wrote {}, but cannot delete: {error}", out.display());
            Problem::failed(what, "delete old backups by hand")
        };
        for old in folder.outdated(keep).map_err(failed)? {
            fs::remove_file(&old).map_err(failed)?;
            context.say(&format!("deleted {}", old.display()));
        }
    }
    let name = out.display().to_string();
    context.print(backup::backup(name, &whole, Some(&contents)))
}

async fn into_stdout(mut context: Context<'_, '_>, compress: bool) -> Result<Exit, Problem> {
    if context.streams.stdout_columns.is_some() {
        let next = "pipe it into a program, or name a file with --out";
        return Err(Problem::failed("stdout is a terminal", next));
    }
    // Unlike other commands, this one has failed if its reader closes the pipe.
    let unwritten = |error| cannot_write(Path::new("stdout"), &error);
    let whole = receive(&mut context, compress, |stdout, bytes| {
        let written = stdout.write_all(bytes).and_then(|()| stdout.flush());
        written.map_err(unwritten)
    })
    .await?;
    let card = backup::backup("-".to_owned(), &whole, None);
    Printer::new(context.streams.stderr, context.options.output, None).card(card)?;
    Ok(Exit::Done)
}

/// Writes a backup to `out`. It gets that name only if `check` accepts the complete file.
async fn into_file<T>(
    context: &mut Context<'_, '_>,
    out: &Path,
    force: bool,
    compress: bool,
    check: impl FnOnce(&mut Context<'_, '_>, &Path) -> Result<T, Problem>,
) -> Result<(Whole, T), Problem> {
    if let Ok(existing) = out.metadata() {
        let next = if existing.is_file() {
            "choose another name, or replace it with --force"
        } else {
            "choose another name; --out - writes to stdout, and --dir into a folder"
        };
        if !force || !existing.is_file() {
            return Err(Problem::failed(format!("{} exists", out.display()), next));
        }
    }
    // The random part keeps two runs apart: a timer may start the next one while a slow one still
    // writes.
    let mut random = [0; 4];
    context.env.random.fill(&mut random);
    let random = u32::from_le_bytes(random);
    let unfinished = with_suffix(out, &format!(".{random:08x}{UNFINISHED}"));
    let file = File::options()
        .write(true)
        .create_new(true)
        .mode(MODE)
        .open(&unfinished)
        .map_err(|error| cannot_write(out, &error))?;
    let published = async {
        let unwritten = |error| cannot_write(&unfinished, &error);
        let mut to = BufWriter::new(file);
        let whole = receive(context, compress, |_, bytes| {
            to.write_all(bytes).map_err(unwritten)
        })
        .await?;
        let synced = to.flush().and_then(|()| to.get_ref().sync_all());
        synced.map_err(unwritten)?;
        let checked = check(context, &unfinished)?;
        publish(&unfinished, out, force).map_err(|error| cannot_write(out, &error))?;
        Ok((whole, checked))
    };
    let published = published.await;
    if published.is_err() {
        // If this fails too, the name of the file shows that it is unfinished.
        let _ = fs::remove_file(&unfinished);
    }
    published
}

/// Receives a backup, and verifies each part before `write` gets its bytes. `write` also gets
/// stdout.
async fn receive(
    context: &mut Context<'_, '_>,
    compress: bool,
    mut write: impl FnMut(&mut dyn Write, &[u8]) -> Result<(), Problem>,
) -> Result<Whole, Problem> {
    let client = context.cluster.client().await?;
    let mut parts = client.backup().await?;
    let patience = PART_PATIENCE.max(context.options.timeout);
    let streams = &mut *context.streams;
    let clock = &*context.env.clock;
    let mut progress = Progress::new(streams.stderr, streams.stderr_is_terminal, clock, None);
    let mut checker = Checker::new();
    while let Some(part) = next_part(&mut parts, clock, patience).await? {
        checker.take(&part).map_err(|error| broken_off(&error))?;
        let encoded = encode(&part, compress)
            .map_err(|error| Problem::failed(format!("cannot compress: {error}"), ""))?;
        write(streams.stdout, &encoded)?;
        progress.update(checker.bytes(), &bytes(checker.bytes()));
    }
    progress.finish();
    checker.finish().map_err(|error| broken_off(&error))
}

/// Returns the bytes of one part in the file. A compressed part is a gzip member of its own, and a
/// gzip file may have any number of those. That costs little: a part has up to 1 MiB, and gzip
/// looks back only 32 KiB.
fn encode(part: &v1::BackupResponse, compress: bool) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if compress {
        let mut encoder = GzEncoder::new(&mut bytes, Compression::default());
        write_part(&mut encoder, part)?;
        encoder.finish()?;
    } else {
        write_part(&mut bytes, part)?;
    }
    Ok(bytes)
}

/// Waits beyond the client's time-out, which is short so that a call can move to another node. No
/// other node can continue a backup.
async fn next_part(
    parts: &mut billing_client::Backup,
    clock: &dyn Clock,
    patience: Duration,
) -> Result<Option<v1::BackupResponse>, Problem> {
    let part = async {
        loop {
            match parts.next().await {
                Err(Failure::NotApplied(status)) if status.code() == Code::DeadlineExceeded => {}
                part => return part.map_err(interrupted),
            }
        }
    };
    within(clock, patience, part).await.unwrap_or_else(|| {
        let patience = humantime::format_duration(patience);
        Err(Problem::failed(
            format!("no part of the backup came within {patience}"),
            "repeat, at another node or with a longer --timeout",
        ))
    })
}

/// A backup changes nothing in the cluster, so its outcome is never unknown.
fn interrupted(failure: Failure) -> Problem {
    match Problem::from(failure) {
        Problem::Unknown(message) => Problem::failed(message.what, "repeat"),
        problem => problem,
    }
}

fn broken_off(error: &BackupError) -> Problem {
    Problem::failed(
        format!("the backup that arrived is not complete: {error}"),
        "repeat; no file was written",
    )
}

fn cannot_write(path: &Path, error: &io::Error) -> Problem {
    Problem::failed(
        format!("cannot write {}: {error}", path.display()),
        "choose a folder that you may write to, and that has room",
    )
}

/// Renames the file, durably.
fn publish(unfinished: &Path, out: &Path, force: bool) -> io::Result<()> {
    if force {
        fs::rename(unfinished, out)?;
    } else {
        // Unlike a rename, this fails if another process has created `out` meanwhile.
        fs::hard_link(unfinished, out)?;
        fs::remove_file(unfinished)?;
    }
    let folder = out.parent().filter(|folder| !folder.as_os_str().is_empty());
    File::open(folder.unwrap_or(Path::new(".")))?.sync_all()
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name: OsString = path.as_os_str().to_owned();
    name.push(suffix);
    PathBuf::from(name)
}

/// Checks a backup file as a restore would, and prints its contents. Calls no node.
pub fn verify(mut context: Context<'_, '_>, path: &Path) -> Result<Exit, Problem> {
    let (whole, contents) = verified(&mut context, path)?;
    let name = path.display().to_string();
    context.print(backup::backup(name, &whole, Some(&contents)))
}

/// Reads the whole file, and makes the checks of a restore on this machine.
fn verified(context: &mut Context<'_, '_>, path: &Path) -> Result<(Whole, Contents), Problem> {
    let name = path.display().to_string();
    let wrong = |error: &dyn std::fmt::Display, next: &str| {
        Problem::failed(format!("{name}: {error}"), next.to_owned())
    };
    let another = "use another backup; this one was not changed";
    let file = billing_env::open_regular_file(path).map_err(|error| wrong(&error, ""))?;
    let length = file.metadata().map_err(|error| wrong(&error, ""))?.len();
    let mut file = Uncompressed::new(&file).map_err(|error| wrong(&error, ""))?;
    let total = (!file.is_gzip()).then_some(length.saturating_mul(2));
    let mut progress = context.progress(total);
    let mut archived_audit_records = 0;
    let mut count = |archived| {
        if let Archived::Audit(_) = archived {
            archived_audit_records += AUDIT_CHUNK_RECORDS as u64;
        }
        Ok(())
    };
    let show = |done| progress.update(done, &bytes(done / 2));
    let outcome = verify_with::<Ledger>(&mut file, show, &mut count);
    progress.finish();
    let (whole, ledger) = outcome.map_err(|error| match &error {
        BackupError::Newer { .. } => wrong(&error, "this one was not changed"),
        _ => wrong(&error, another),
    })?;
    check_clock(&whole, ledger.wall(), WallTime(context.env.clock.wall_ms()))
        .map_err(|error| wrong(&error, "until then a restore refuses this backup"))?;
    let contents = Contents {
        ledger,
        archived_audit_records,
    };
    Ok((whole, contents))
}

/// Verifies the backup, and runs `billingd restore` for each `--node` with one restore id. Stops at
/// the first failure, and leaves the folders that it has made.
pub async fn restore(mut context: Context<'_, '_>, restore: Restore) -> Result<Exit, Problem> {
    // Each `billingd restore` verifies the file again. Here a broken one is refused before any
    // folder is made.
    let (backup, _) = verified(&mut context, &restore.file)?;
    for (nth, (node, folder)) in restore.nodes.iter().enumerate() {
        let twice = restore.nodes[..nth]
            .iter()
            .any(|(id, other)| id == node || other == folder);
        if twice {
            return Err(Problem::failed(
                format!(
                    "node {node} or its folder {} is named twice",
                    folder.display()
                ),
                "give every node an id and a folder of its own",
            ));
        }
    }
    let billingd = restore.billingd.unwrap_or_else(default_billingd);
    let id = restore.restore_id.unwrap_or_else(|| {
        let mut random = [0; RestoreId::BYTES];
        context.env.random.fill(&mut random);
        RestoreId(random)
    });
    let mut rows = Vec::new();
    for (node, folder) in &restore.nodes {
        let output = Command::new(&billingd)
            .arg("restore")
            .arg(&restore.file)
            .args(["--node-id", &node.to_string(), "--peers", &restore.peers])
            .args(["--restore-id", &id.to_string()])
            // A restore opens no port, so it needs no certificate for addresses beyond loopback.
            .arg("--insecure")
            .arg("--data-dir")
            .arg(folder)
            .output()
            .await
            .map_err(|error| {
                Problem::failed(
                    format!("cannot run {}: {error}", billingd.display()),
                    "name it with --billingd",
                )
            })?;
        if !output.status.success() {
            let stderr = String::from_utf8_lossy(&output.stderr).trim().to_owned();
            let message = stderr.trim_prefix("billingd: ");
            let next = if rows.is_empty() {
                "no folder was made"
            } else {
                "remove the folders that this restore made before repeating it"
            };
            return Err(Problem::failed(format!("node {node}: {message}"), next));
        }
        rows.push(Restored {
            node_id: *node,
            data_dir: folder.display().to_string(),
            restore_id: id.to_string(),
        });
    }
    context.printer().rows("restored", rows, false, "")?;
    context.say(&format!(
        "ledger {} as of entry {}: make nodes elsewhere with --restore-id {id}; start all of them, without --bootstrap: none takes \
         part before it has met all others; record again what was recorded by hand since the backup; if workers \
         charge, run `billing-worker recover`; if applications charge by themselves, record their provider's newer payments; \
         charges wait for `billingctl cluster allow-charges`, whose --help has the steps",
        backup.header.ledger_id, backup.header.applied_index
    ));
    Ok(Exit::Done)
}

/// The `billingd` in the folder of this program, or else the one in PATH.
fn default_billingd() -> PathBuf {
    std::env::current_exe()
        .ok()
        .and_then(|own| own.parent().map(|folder| folder.join(BILLINGD)))
        .filter(|beside| beside.is_file())
        .unwrap_or_else(|| PathBuf::from(BILLINGD))
}
