//! The store's errors. Each message says what the operator can do.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// What to do with a node whose disk lost acknowledged data. Other nodes rely on its lost votes and
/// entries, so its id must never be used again.
pub const REJOIN: &str = "do not start this node again under its id: keep the folder for study, and let a new node take its place: \
    `billingd join --node-id NEW --data-dir EMPTY --cluster HOST:PORT --replaces THIS`, with an id that was never used; \
    node ids are never reused";

/// A damaged snapshot loses nothing: it can be built again from the log or fetched from another
/// node.
pub const FETCH_AGAIN: &str =
    "nothing acknowledged is lost: fetch the snapshot again from a peer, or build it again";

/// Shows a number of bytes as whole mebibytes, rounded up.
struct Mebibytes(u64);

impl fmt::Display for Mebibytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} MiB", self.0.div_ceil(1024 * 1024))
    }
}

/// Cheap to clone, because one failure answers all waiting callers.
#[derive(Debug, Clone, thiserror::Error)]
pub enum StoreError {
    /// Acknowledged data is missing or changed. This folder cannot be used again.
    #[error("{location} is damaged: {what}; {}", REJOIN)]
    Damaged { what: String, location: String },

    /// A snapshot file is damaged. The node still works.
    #[error("snapshot {location} is damaged: {what}; {}", FETCH_AGAIN)]
    SnapshotDamaged { what: String, location: String },

    /// The archive is damaged, and its repair is not done. The node still works.
    #[error("{location} is damaged: {what}; {outlook}")]
    ArchiveDamaged {
        what: String,
        location: String,
        outlook: String,
    },

    #[error(
        "{location} was made by a newer billingd, format {found}, this one reads format {reads}: upgrade the binary"
    )]
    NewerFormat {
        location: String,
        found: u32,
        reads: u32,
    },

    #[error(
        "folder {folder} belongs to cluster {found}, not to {expected}: point the node at its own folder"
    )]
    OtherCluster {
        folder: PathBuf,
        found: String,
        expected: String,
    },

    #[error(
        "folder {folder} belongs to node {found}, not to node {expected}: point the node at its own folder"
    )]
    OtherNode {
        folder: PathBuf,
        found: u64,
        expected: u64,
    },

    /// The folder to open holds no node. If its node has run before, the disk is lost.
    #[error(
        "folder {folder} holds no node: to start a new node, use --bootstrap or `billingd join`; if node {node} has run before, {}",
        REJOIN
    )]
    Empty { folder: PathBuf, node: u64 },

    #[error(
        "folder {folder} already holds node {node}: open it instead, or choose an empty folder"
    )]
    AlreadyMade { folder: PathBuf, node: u64 },

    #[error(
        "folder {folder} is not empty and was not made by billingd ({found}): choose an empty folder"
    )]
    NotOurs { folder: PathBuf, found: String },

    #[error(
        "folder {folder} is in use by another process: one folder serves one process; stop the other one first"
    )]
    Locked { folder: PathBuf },

    #[error(
        "no space left on the disk while {doing} {path}: free space or enlarge the disk, then start the node again; nothing acknowledged is lost"
    )]
    DiskFull { doing: &'static str, path: PathBuf },

    /// A snapshot does not fit on the disk. The node still works, and keeps its log meanwhile.
    /// It needs at least `bytes`, and must leave `reserve` to the log.
    #[error(
        "no space left on the disk for a snapshot: it needs at least {}, {} are free, and {} of them are kept for the log: free {} or more, or enlarge the disk",
        Mebibytes(*.bytes), Mebibytes(*.free), Mebibytes(*.reserve), Mebibytes((.bytes + .reserve).saturating_sub(*.free))
    )]
    NoSpaceForSnapshot { bytes: u64, free: u64, reserve: u64 },

    #[error(
        "{doing} {path} failed: {source}; acknowledged data is not lost: check the disk, then start the node again"
    )]
    Io {
        doing: &'static str,
        path: PathBuf,
        source: Arc<io::Error>,
    },

    /// Answers every call after the first failure. A failed fsync is never repeated: the kernel may
    /// have dropped the data, and the second fsync would still succeed.
    #[error("the disk failed earlier, so this process does not use it again: {first}")]
    Failed { first: Arc<StoreError> },

    #[error("the store is closed")]
    Closed,

    /// The caller broke the contract. Nothing changed, and the store still works.
    #[error("refused: {why}")]
    Misuse { why: String },

    #[error("an entry has {bytes} bytes, the bound is {bytes_max}")]
    EntryTooLarge { bytes: usize, bytes_max: usize },

    #[error("no snapshot {id}")]
    NoSnapshot { id: String },
}

impl StoreError {
    /// Returns [`StoreError::Io`], or [`StoreError::DiskFull`] if the disk or a quota is full.
    pub(crate) fn io(doing: &'static str, path: &Path, source: io::Error) -> Self {
        if source.kind() == io::ErrorKind::StorageFull
            || source.kind() == io::ErrorKind::QuotaExceeded
        {
            return Self::DiskFull {
                doing,
                path: path.to_owned(),
            };
        }
        Self::Io {
            doing,
            path: path.to_owned(),
            source: Arc::new(source),
        }
    }

    pub(crate) fn damaged(location: impl Into<String>, what: impl Into<String>) -> Self {
        Self::Damaged {
            what: what.into(),
            location: location.into(),
        }
    }

    /// Returns the error for a call that breaks the store's contract.
    pub(crate) fn misuse(why: impl Into<String>) -> Self {
        Self::Misuse { why: why.into() }
    }

    /// Returns the error for a call after the store's `first` failure: [`StoreError::Failed`]
    /// around it. Returns `Failed` and `Closed` unchanged.
    pub(crate) fn failed(first: &Self) -> Self {
        match first {
            Self::Failed { .. } | Self::Closed => first.clone(),
            other => Self::Failed {
                first: Arc::new(other.clone()),
            },
        }
    }

    /// Whether the process must exit: true for damage to acknowledged data, a full disk, an I/O
    /// error, and each call after one of these. False for a damaged snapshot or archive.
    pub fn is_fatal(&self) -> bool {
        match self {
            Self::Damaged { .. }
            | Self::DiskFull { .. }
            | Self::Io { .. }
            | Self::Failed { .. } => true,
            Self::SnapshotDamaged { .. }
            | Self::ArchiveDamaged { .. }
            | Self::NoSpaceForSnapshot { .. }
            | Self::NewerFormat { .. }
            | Self::OtherCluster { .. }
            | Self::OtherNode { .. }
            | Self::Empty { .. }
            | Self::AlreadyMade { .. }
            | Self::NotOurs { .. }
            | Self::Locked { .. }
            | Self::Closed
            | Self::Misuse { .. }
            | Self::EntryTooLarge { .. }
            | Self::NoSnapshot { .. } => false,
        }
    }
}

/// Whether a read has failed because these bytes are gone: the file is cut short, or a sector is bad.
pub(crate) fn is_lost(error: &io::Error) -> bool {
    let bad_sector = rustix::io::Errno::IO.raw_os_error();
    error.kind() == io::ErrorKind::UnexpectedEof || error.raw_os_error() == Some(bad_sector)
}

/// For `map_err`: names the failed operation and its file in the error.
pub(crate) fn io<'a>(
    doing: &'static str,
    path: &'a Path,
) -> impl Fn(io::Error) -> StoreError + Copy + 'a {
    move |error| StoreError::io(doing, path, error)
}

/// For `map_err`, after opening a file that the node needs: reports a missing file as damage.
pub(crate) fn missing_is_damage(path: &Path) -> impl Fn(io::Error) -> StoreError + '_ {
    move |error| match error.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => {
            StoreError::damaged(path.display().to_string(), "the file is missing")
        }
        _ => StoreError::io("opening", path, error),
    }
}

impl From<io::Error> for StoreError {
    /// For an error that may have been a [`StoreError`] before.
    fn from(error: io::Error) -> Self {
        match error.downcast::<StoreError>() {
            Ok(error) => error,
            Err(error) => Self::io("using", Path::new("the archive"), error),
        }
    }
}

impl From<StoreError> for io::Error {
    fn from(error: StoreError) -> Self {
        let kind = match &error {
            StoreError::DiskFull { .. } | StoreError::NoSpaceForSnapshot { .. } => {
                io::ErrorKind::StorageFull
            }
            StoreError::Damaged { .. }
            | StoreError::SnapshotDamaged { .. }
            | StoreError::ArchiveDamaged { .. } => io::ErrorKind::InvalidData,
            StoreError::Misuse { .. } | StoreError::EntryTooLarge { .. } => {
                io::ErrorKind::InvalidInput
            }
            StoreError::NoSnapshot { .. } | StoreError::Empty { .. } => io::ErrorKind::NotFound,
            _ => io::ErrorKind::Other,
        };
        Self::new(kind, error)
    }
}
