//! `billingd restore`: creates a node's folder from a backup, or from the folder of a node that has
//! outlived its cluster. Refuses a damaged backup, an existing folder, and a clock that is behind
//! the backup.
//!
//! All nodes of the new cluster are made from the same file, the same peers and the same restore
//! id, which the first node draws. `cluster_name` says why nodes that were made differently never
//! work together, and `node/bootstrap/restore_meeting.rs` covers a restore that is repeated for one
//! node.

mod old_folder;
mod survivors;

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Seek};
use std::path::{Path, PathBuf};

use billing_core::{Ledger, WallTime};
use billing_env::Env;
use billing_proto::backup::{self, BackupError, Whole};
use billing_proto::convert;
use billing_proto::gzip::Uncompressed;
use billing_proto::restore::RestoreId;
use billing_store::{Disk, Identity, StoreError};
use billing_tls::Credentials;
use bytes::Bytes;
use clap::Args;

use self::old_folder::OldFolder;
use self::survivors::{LogEnd, LostCluster, OR_DISCARD};
use crate::address::Peer;
use crate::cluster_name;
use crate::config::{Config, members};
use crate::exit::Fatal;
use crate::raft::archivist::ArchiveCopy;
use crate::raft::error::SnapshotError;
use crate::raft::folders::FolderId;
use crate::raft::restore::{RestoreError, fill};

/// The subfolder in which a restore works. At the end, `move_up` moves its files into the node's
/// folder, which may be a mounted volume and cannot be renamed.
const UNFINISHED: &str = "restoring";
const COPY_FOR_NODE: &str = "Only its owner can read a backup, so restore a copy that belongs to the node's user. With the package: \
    sudo install -m 600 -o billingd FILE /var/backups/billingd/restore.backup";

/// What `billingd restore` restores, and as which cluster.
#[derive(Debug, Clone, PartialEq, Eq, Args)]
pub struct RestoreArgs {
    /// The file that `billingctl cluster backup` wrote, plain or compressed with gzip
    #[arg(required_unless_present = "old_data_dir")]
    pub file: Option<PathBuf>,

    /// The id that the restore of the first node printed; give it to all other nodes. Nodes with
    /// different ids belong to different clusters [default: drawn and printed]
    #[arg(long, value_name = "ID")]
    pub restore_id: Option<RestoreId>,

    /// Make this node the whole new cluster, which other nodes can join later. First asks the old
    /// members, and refuses if a majority is left or one has newer data
    #[arg(long, conflicts_with = "restore_id")]
    pub alone: bool,

    /// This node's folder from the lost cluster. Without FILE, restore all that it has. With FILE,
    /// refuse if it is newer than the file
    #[arg(long, value_name = "DIR", requires = "alone")]
    pub old_data_dir: Option<PathBuf>,

    /// Restore although this or another node has newer data, such as to undo a mistake
    #[arg(long, requires = "alone")]
    pub even_if_older: bool,
}

/// A verified backup and the id of its restore, from which every node of the new cluster is made.
pub struct Source<R> {
    file: R,
    whole: Whole,
    ledger: Ledger,
    id: RestoreId,
}

impl<R: Read + Seek> Source<R> {
    /// Reads and verifies the whole backup, and refuses it if this machine's clock is behind it.
    /// The error is a message for the operator.
    pub fn read(mut file: R, id: RestoreId, env: &Env) -> Result<Source<R>, String> {
        let (whole, ledger) =
            backup::verify::<Ledger>(&mut file, |_| {}).map_err(|error| match error {
                BackupError::Io(error) => format!("{error}; nothing was changed"),
                other => format!("{other}; nothing was changed"),
            })?;
        backup::check_clock(&whole, ledger.wall(), WallTime(env.clock.wall_ms()))
            .map_err(|error| format!("{error}; nothing was changed"))?;
        Ok(Source {
            file,
            whole,
            ledger,
            id,
        })
    }

    /// The identity of the folder of `node`, which is one of `peers`.
    pub fn identity(&self, node: u64, peers: &[Peer], env: &Env) -> Identity {
        Identity {
            cluster: Bytes::from(cluster_name::restored(&self.whole, self.id, peers)),
            node,
            created_unix_ms: env.clock.wall_ms(),
        }
    }

    /// Writes the backup's archive and ledger to a new disk, with `peers` as the members. The disk
    /// must have been created with [`Source::identity`]. After a crash in here the disk is
    /// incomplete, and no node may start from it.
    pub async fn fill(
        mut self,
        disk: &Disk,
        node: u64,
        peers: &[Peer],
        env: &Env,
    ) -> Result<(), RestoreError> {
        let mut drawn = [0; 8];
        env.random.fill(&mut drawn);
        let index = self.whole.header.applied_index;
        if self.ledger.release_in_use() > 1 {
            let copied = copy_archive(&mut self.file, &self.ledger, disk);
            copied.map_err(SnapshotError::Store)?;
        }
        let folder = FolderId(drawn);
        let members = members(peers);
        fill(disk, node, folder, members, self.ledger, index).await
    }
}

/// Copies the archived records of a backup to a new disk.
fn copy_archive(
    from: &mut (impl Read + Seek),
    ledger: &Ledger,
    disk: &Disk,
) -> Result<(), StoreError> {
    let mut copy = ArchiveCopy::to(&disk.archive, ledger);
    let copied = backup::verify_with::<Ledger>(from, |_| {}, &mut |archived| copy.add(archived));
    match copied {
        Ok((_, ledger)) => copy.finish(&ledger),
        Err(error) => Err(StoreError::from(io::Error::from(error))),
    }
}

/// Messages for the operator after a restore.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restored {
    /// The restored ledger and the restore id.
    pub summary: String,
    /// How to restore the other nodes, after the first one.
    pub next: Option<String>,
}

/// Creates the folder of `config`. Without a restore id in `args` this is the first node of the
/// restore, and an id is drawn. Refuses a backup of another ledger than `--ledger-id`, a folder
/// that is not empty, and the remains of an interrupted restore. Returns the messages for the
/// operator.
pub fn run(args: &RestoreArgs, config: &Config, env: &Env) -> Result<Restored, Fatal> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Fatal::Bug(format!("the runtime cannot start: {error}")))?;
    let restored = runtime.block_on(make_unfinished(args, config, env))?;
    // Ends the log's thread, which has files open in the folder that is moved now.
    drop(runtime);
    billing_store::move_up(&config.settings.data_dir.join(UNFINISHED)).map_err(not_vacant)?;
    Ok(restored)
}

/// Makes all checks, and then the new node in the subfolder [`UNFINISHED`].
async fn make_unfinished(
    args: &RestoreArgs,
    config: &Config,
    env: &Env,
) -> Result<Restored, Fatal> {
    let settings = &config.settings;
    let node = settings.node_id;
    let mut findings = Vec::new();
    let (file, name) = match (&args.file, &args.old_data_dir) {
        (Some(path), _) => (open_backup(path)?, path),
        (None, Some(path)) => {
            let old = OldFolder::open(path, node).await.map_err(unreadable)?;
            findings = check_survivors(&lost_with(&old), args, config, env).await?;
            (back_up(&old, &settings.data_dir, env).await?, path)
        }
        (None, None) => return Err(Fatal::Settings("name a backup file".to_owned())),
    };
    let refused = |why: String| Fatal::Settings(format!("{}: {why}", name.display()));
    let id = args.restore_id.unwrap_or_else(|| {
        let mut drawn = [0; RestoreId::BYTES];
        env.random.fill(&mut drawn);
        RestoreId(drawn)
    });
    let plain = Uncompressed::new(&file).map_err(|error| refused(error.to_string()))?;
    let source = Source::read(plain, id, env).map_err(refused)?;
    let header = &source.whole.header;
    if let Some(named) = &settings.ledger_id
        && named.as_str() != header.ledger_id
    {
        return Err(refused(format!(
            "it is a backup of ledger {}, not of {named}; nothing was changed",
            header.ledger_id
        )));
    }
    let peers = new_members(args, config, header.node_id)?;
    check_is_free(&settings.data_dir)?;
    if args.alone && args.file.is_some() {
        findings = check_backup_is_newest(&source.whole, args, config, env).await?;
    }

    let mut summary = format!(
        "restored ledger {} as of entry {} into {}: node {node} of {}\nrestore id: {id}",
        header.ledger_id,
        header.applied_index,
        settings.data_dir.display(),
        peers.len()
    );
    if args.alone {
        let written = convert::timestamp(source.ledger.wall());
        summary += &format!(
            "\nits last entry is from {written}\n{}",
            findings.join("\n")
        );
    }
    let next = (args.restore_id.is_none() && peers.len() > 1).then(|| {
        format!(
            "restore each of the other nodes with --restore-id {id}, the same file and the same --peers: without that id a node \
             belongs to another restore. Then start all nodes: none works before it has met all others"
        )
    });
    let identity = source.identity(node, &peers, env);
    let disk = billing_store::create(&settings.data_dir.join(UNFINISHED), &identity)?;
    source.fill(&disk, node, &peers, env).await.map_err(fatal)?;
    Ok(Restored { summary, next })
}

fn open_backup(path: &Path) -> Result<File, Fatal> {
    billing_env::open_regular_file(path).map_err(|error| {
        let path = path.display();
        Fatal::Settings(if error.kind() == ErrorKind::PermissionDenied {
            format!("{path}: {error}. {COPY_FOR_NODE}")
        } else {
            format!("{path}: {error}")
        })
    })
}

/// Writes a backup of `old` to a file without a name, on the disk of the new folder. So the data of
/// a surviving node gets the checks of a backup, also that of the clock.
async fn back_up(old: &OldFolder, new_folder: &Path, env: &Env) -> Result<File, Fatal> {
    check_is_free(new_folder)?;
    let file = fs::create_dir_all(new_folder)
        .and_then(|()| tempfile::tempfile_in(new_folder))
        .map_err(|error| StoreError::Io {
            doing: "writing to",
            path: new_folder.to_owned(),
            source: error.into(),
        })?;
    let now = WallTime(env.clock.wall_ms());
    old.back_up(&file, now).await.map_err(unreadable)?;
    Ok(file)
}

/// Refuses a folder that is not empty.
fn check_is_free(folder: &Path) -> Result<(), Fatal> {
    let unfinished = folder.join(UNFINISHED);
    if unfinished.exists() {
        return Err(Fatal::Settings(format!(
            "an interrupted restore has left {}: remove it, then repeat the command",
            unfinished.display()
        )));
    }
    billing_store::check_vacant(folder).map_err(not_vacant)
}

/// Returns the members of the new cluster. `author` is the node that wrote the backup.
///
/// A node that has joined a cluster needs no `peers`, or has a list without itself. It would become
/// a second cluster beside the other restored nodes, so it needs `--alone`. Without `peers`, only
/// the settings of a first, single node pass.
fn new_members(args: &RestoreArgs, config: &Config, author: u64) -> Result<Vec<Peer>, Fatal> {
    let settings = &config.settings;
    let own = config.own();
    if args.alone {
        return Ok(vec![own]);
    }
    let is_listed = config.has_peers() && settings.peers.contains(&own);
    let is_first_node = !config.has_peers()
        && args.restore_id.is_none()
        && own.id == 1
        && (author == own.id || !config.has_own_addresses());
    if is_listed || is_first_node {
        return Ok(settings.peers.clone());
    }
    Err(Fatal::Settings(format!(
        "no `peers` list node {}, as after `billingd join`, so it would become a cluster of its own: set `peers` to all nodes \
         of the new cluster, or pass --alone if this node is to be the only one; nothing was changed",
        own.id
    )))
}

/// The lost cluster as `old` knows it, with `old` as the source of the restore.
fn lost_with(old: &OldFolder) -> LostCluster {
    let node = old.identity().node;
    let name = String::from_utf8_lossy(&old.identity().cluster).into_owned();
    let others = old.membership.nodes().filter(|(id, _)| **id != node);
    LostCluster {
        ledger_id: cluster_name::ledger_of(&name).to_owned(),
        name: Some(name),
        others: others.map(|(id, peer)| (*id, peer.clone())).collect(),
        voters: old.membership.voter_ids().collect(),
        intact_node: Some(node),
        source: old.last.map_or_else(LogEnd::default, |last| LogEnd {
            leader: Some((last.leader_id.term, last.leader_id.node_id)),
            index: last.index,
        }),
    }
}

/// Compares a backup with this node's old folder, and with the members that this folder or else
/// `peers` names. Returns lines for the operator.
async fn check_backup_is_newest(
    backup: &Whole,
    args: &RestoreArgs,
    config: &Config,
    env: &Env,
) -> Result<Vec<String>, Fatal> {
    let node = config.settings.node_id;
    let mut others = members(&config.settings.peers);
    let voters = others.keys().copied().collect();
    others.remove(&node);
    let mut lost = LostCluster {
        ledger_id: backup.header.ledger_id.clone(),
        name: None,
        others,
        voters,
        intact_node: None,
        source: LogEnd {
            leader: None,
            index: backup.header.applied_index,
        },
    };
    let mut findings = Vec::new();
    if let Some(path) = &args.old_data_dir {
        match OldFolder::open(path, node).await {
            Ok(old) => {
                findings.extend(check_folder_is_older(&old, backup, args)?);
                let known = lost_with(&old);
                lost.name = known.name;
                lost.others = known.others;
                lost.voters = known.voters;
            }
            Err(SnapshotError::Store(StoreError::Empty { .. })) => {}
            Err(SnapshotError::Store(error @ StoreError::Locked { .. })) => {
                return Err(error.into());
            }
            Err(error) => findings.push(format!("could not compare this node's data: {error}")),
        }
    }
    findings.extend(check_survivors(&lost, args, config, env).await?);
    Ok(findings)
}

/// Refuses to give up the entries of `old` without `--even-if-older`. With it, returns a line that
/// says so.
fn check_folder_is_older(
    old: &OldFolder,
    backup: &Whole,
    args: &RestoreArgs,
) -> Result<Option<String>, Fatal> {
    let header = &backup.header;
    let known = lost_with(old);
    let index = known.source.index;
    let made = header.wall_time.as_ref();
    let made = made.and_then(|time| convert::wall_time(time, "wall_time").ok());
    // After an earlier restore of an older backup, the indexes repeat.
    let is_younger = made.is_some_and(|made| made.0 < old.identity().created_unix_ms);
    let finding = if known.ledger_id != header.ledger_id {
        format!("this node has ledger {}", known.ledger_id)
    } else if index > header.applied_index || is_younger {
        format!("this node has newer data than the backup, up to entry {index}")
    } else {
        return Ok(None);
    };
    if args.even_if_older {
        return Ok(Some(format!("{finding}: it is given up")));
    }
    Err(Fatal::Contradicted(format!(
        "{finding}: restore without a file, {OR_DISCARD}; nothing was changed"
    )))
}

/// Asks the other members, with this node's certificate. Returns lines for the operator.
async fn check_survivors(
    lost: &LostCluster,
    args: &RestoreArgs,
    config: &Config,
    env: &Env,
) -> Result<Vec<String>, Fatal> {
    let credentials = Credentials {
        tls: config.settings.tls.load(config.advertised())?,
        token: None,
    };
    let answers = lost.ask(env, &credentials).await;
    lost.judge(&answers, args.even_if_older)
        .map_err(|why| Fatal::Contradicted(format!("{why}; nothing was changed")))
}

/// The error for an old folder that gives no complete ledger.
fn unreadable(error: SnapshotError) -> Fatal {
    match error {
        SnapshotError::Store(
            error @ (StoreError::Locked { .. }
            | StoreError::OtherNode { .. }
            | StoreError::Io { .. }
            | StoreError::DiskFull { .. }),
        ) => Fatal::Store(error),
        SnapshotError::Store(StoreError::Empty { folder, .. }) => Fatal::Settings(format!(
            "{} holds no node: name a backup file",
            folder.display()
        )),
        error => Fatal::Unreadable(format!(
            "this node's data is incomplete, so restore on another survivor or from a backup file: {error}"
        )),
    }
}

/// The error for a folder that is not empty, which a restore never overwrites.
fn not_vacant(error: StoreError) -> Fatal {
    match error {
        StoreError::AlreadyMade { .. } | StoreError::NotOurs { .. } => Fatal::RestoreOver(error),
        other => Fatal::Store(other),
    }
}

fn fatal(error: RestoreError) -> Fatal {
    use crate::raft::folders::FoldersError;
    match error {
        RestoreError::Snapshot(SnapshotError::Store(error))
        | RestoreError::Folder(FoldersError::Disk(error)) => Fatal::Store(error),
        RestoreError::Members(_) => Fatal::Settings(error.to_string()),
        RestoreError::Snapshot(_) | RestoreError::Folder(_) => Fatal::Bug(error.to_string()),
    }
}
