//! The exit codes of `billingd`, and the last message for each, which says what to do. `billingd
//! --help` documents the codes. A supervisor may restart the node after codes 5, 8 and 70. The
//! other failures need an operator.

use billing_store::StoreError;

use crate::node::StartError;
use crate::raft::codec::CodecError;
use crate::raft::folders::FoldersError;

/// The node stopped as it was asked to.
pub const DONE: u8 = 0;
/// Wrong flags, environment or configuration file; clap uses the same code. Nothing was started.
pub const USAGE: u8 = 2;
/// This data folder cannot serve this node: it is empty, in use, of a newer format, or belongs to
/// another node or cluster. Nothing in it was changed.
pub const FOLDER: u8 = 3;
/// The data folder is damaged: this node must not vote again under its id.
pub const DAMAGED: u8 = 4;
/// The node cannot listen on one of its addresses.
pub const ADDRESS: u8 = 5;
/// The disk failed or is full. Everything that was acknowledged is kept.
pub const DISK: u8 = 6;
/// What the other nodes know conflicts with this node: its id is used twice, its disk was replaced,
/// its state differs, or it was removed.
pub const CONTRADICTED: u8 = 7;
/// The cluster cannot be joined: no node answers, or the cluster refuses.
pub const NOT_JOINED: u8 = 9;
/// The node exited at once after a second signal, with calls in flight.
pub const HURRIED: u8 = 8;
/// A bug in billingd.
pub const BUG: u8 = 70;

/// Why the process cannot start, or must exit.
#[derive(Debug, thiserror::Error)]
pub enum Fatal {
    #[error("{}", store_message(.0))]
    Store(#[from] StoreError),
    /// `--bootstrap` with a folder that holds a node.
    #[error(
        "{0}. --bootstrap creates a new cluster, once; from the second start on leave --bootstrap and --no-prior-charges out"
    )]
    AlreadyBootstrapped(StoreError),
    /// `billingd restore` into a folder that is not empty.
    #[error("{0}. A restore makes a new folder and never overwrites one; nothing was changed")]
    RestoreOver(StoreError),
    /// An empty folder without `--bootstrap`.
    #[error("{0}. For a new cluster: start every initial node once with --bootstrap")]
    NothingThere(StoreError),
    /// The data in the folder cannot be decoded.
    #[error("{0}")]
    Unreadable(String),
    #[error("{0}")]
    Settings(String),
    #[error("{0}")]
    Address(String),
    /// See [`CONTRADICTED`].
    #[error("{0}")]
    Contradicted(String),
    #[error("{0}")]
    NotJoined(String),
    #[error("a bug in billingd, please report it: {0}")]
    Bug(String),
    #[error(
        "ended at once by a second signal; calls in flight were cut off, everything that was acknowledged is kept"
    )]
    Hurried,
}

impl From<CodecError> for Fatal {
    fn from(error: CodecError) -> Fatal {
        Fatal::Unreadable(error.to_string())
    }
}

impl From<StartError> for Fatal {
    fn from(error: StartError) -> Fatal {
        match error {
            StartError::Folder(FoldersError::Disk(error)) => Fatal::Store(error),
            StartError::Folder(FoldersError::Codec(error)) => error.into(),
            StartError::NotAMember { .. } | StartError::Settings(_) => {
                Fatal::Settings(error.to_string())
            }
            StartError::Consensus(why) => Fatal::Unreadable(why),
        }
    }
}

impl Fatal {
    /// The message for a listening address that fails. `setting` is the flag without its dashes.
    pub fn address(setting: &str, address: &str, error: &std::io::Error) -> Fatal {
        let advice = match error.kind() {
            std::io::ErrorKind::AddrInUse => {
                "another process listens there, perhaps this same node: stop it, or choose another port"
            }
            std::io::ErrorKind::AddrNotAvailable => "this machine does not have that address",
            std::io::ErrorKind::PermissionDenied => {
                "ports below 1024 need a privilege: choose a higher one"
            }
            _ => "choose another address",
        };
        Fatal::Address(format!(
            "cannot listen on {address} (--{setting}): {error}; {advice}"
        ))
    }

    /// Prints the last message of the process to stderr, and returns its exit code. Where the
    /// message says to replace a damaged node, also prints how to restore a backup.
    pub fn report(&self) -> u8 {
        eprintln!("billingd: {self}");
        if self.to_string().contains(billing_store::REJOIN) && self.code() == DAMAGED {
            eprintln!(
                "billingd: if no other node is left, restore the newest backup into an empty folder: `billingd restore FILE`"
            );
        }
        self.code()
    }

    /// Returns the exit code of the process for this failure.
    pub fn code(&self) -> u8 {
        match self {
            Self::Store(error)
            | Self::AlreadyBootstrapped(error)
            | Self::RestoreOver(error)
            | Self::NothingThere(error) => store_code(error),
            Self::Unreadable(_) => DAMAGED,
            Self::Settings(_) => USAGE,
            Self::Address(_) => ADDRESS,
            Self::Contradicted(_) => CONTRADICTED,
            Self::NotJoined(_) => NOT_JOINED,
            Self::Bug(_) => BUG,
            Self::Hurried => HURRIED,
        }
    }
}

/// The store's message, unless the process lacks a permission. That is no fault of the disk.
fn store_message(error: &StoreError) -> String {
    if let StoreError::Io {
        doing,
        path,
        source,
    } = error
        && source.kind() == std::io::ErrorKind::PermissionDenied
    {
        return format!(
            "{doing} {} failed: {source}. The data folder must exist, and it and its files must belong to the node's user. With the package: \
             sudo install -d -m 700 /var/lib/billingd && sudo chown -R billingd: /var/lib/billingd",
            path.display()
        );
    }
    error.to_string()
}

fn store_code(error: &StoreError) -> u8 {
    match error {
        StoreError::NewerFormat { .. }
        | StoreError::OtherCluster { .. }
        | StoreError::OtherNode { .. }
        | StoreError::Empty { .. }
        | StoreError::AlreadyMade { .. }
        | StoreError::NotOurs { .. }
        | StoreError::Locked { .. } => FOLDER,
        StoreError::Damaged { .. }
        | StoreError::SnapshotDamaged { .. }
        | StoreError::ArchiveDamaged { .. } => DAMAGED,
        StoreError::DiskFull { .. }
        | StoreError::NoSpaceForSnapshot { .. }
        | StoreError::Io { .. } => DISK,
        StoreError::Failed { first } => store_code(first),
        StoreError::Closed
        | StoreError::Misuse { .. }
        | StoreError::EntryTooLarge { .. }
        | StoreError::NoSnapshot { .. } => BUG,
    }
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;
    use std::sync::Arc;

    use super::*;

    #[test]
    fn a_missing_permission_is_not_blamed_on_the_disk() {
        let message = |kind: ErrorKind| {
            let error = StoreError::Io {
                doing: "creating",
                path: "data".into(),
                source: Arc::new(kind.into()),
            };
            Fatal::Store(error).to_string()
        };
        let denied = message(ErrorKind::PermissionDenied);
        assert!(denied.contains("belong to the node's user"), "{denied}");
        assert!(!denied.contains("check the disk"), "{denied}");
        assert!(message(ErrorKind::Other).contains("check the disk"));
    }
}
