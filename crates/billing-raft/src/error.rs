//! The errors of calls and of snapshots. A call's error says whether the command may have been
//! applied. A rejection by the ledger is an answer, not an error.

use std::io;

use billing_core::BadSnapshot;
use billing_store::{REJOIN, StoreError};
use serde::{Deserialize, Serialize};

use crate::bounds::{COPIES_MAX, PROPOSALS_QUEUED_MAX};
use crate::codec::CodecError;

/// Why a call has no answer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum CallError {
    /// The command never reached the consensus on any node. It is safe to repeat it.
    #[error("not applied: {reason}")]
    NotApplied { reason: String },
    /// The command may have been applied, or may be applied later. openraft's errors never prove
    /// the contrary.
    #[error("unknown: {reason}")]
    Unknown { reason: String },
    /// A queue is full and the command was not taken. Try again later.
    #[error("overloaded: more than {max} {bound}")]
    Overloaded { bound: String, max: u64 },
    /// The disks have no space for it, and nothing was changed.
    #[error("{reason}")]
    DiskFull { reason: String },
}

impl CallError {
    pub fn not_applied(reason: impl Into<String>) -> CallError {
        CallError::NotApplied {
            reason: reason.into(),
        }
    }

    pub fn unknown(reason: impl Into<String>) -> CallError {
        CallError::Unknown {
            reason: reason.into(),
        }
    }

    /// Returns the error for a full queue of commands.
    pub fn proposals_full() -> CallError {
        CallError::Overloaded {
            bound: "proposals queued".to_owned(),
            max: PROPOSALS_QUEUED_MAX as u64,
        }
    }

    /// Returns the error for too many copies of the ledger at once.
    pub fn copies_full() -> CallError {
        CallError::Overloaded {
            bound: "copies of the ledger on their way".to_owned(),
            max: COPIES_MAX as u64,
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Codec(#[from] CodecError),
    #[error("a snapshot holds no ledger that this billingd can read: {0}")]
    Ledger(#[from] BadSnapshot),
    /// `reaches` is the last index of the newest intact snapshot.
    #[error(
        "the log begins after entry {purged}, and no whole snapshot reaches that far (the newest {}): {REJOIN}",
        reaches.map_or("is lost".to_owned(), |index| format!("ends at entry {index}"))
    )]
    Gap { purged: u64, reaches: Option<u64> },
    #[error("the thread that serialised a snapshot is gone")]
    Thread,
    #[error("a copy of the ledger was to be written twice")]
    BuiltTwice,
}

impl SnapshotError {
    /// Whether the process must end: after a fatal error of the store, without space for a
    /// snapshot, and after every error that is not the store's. A damaged snapshot alone does not
    /// end it: the node makes or fetches another one.
    pub fn is_fatal(&self) -> bool {
        match self {
            // `build_snapshot` postpones a snapshot that does not fit. Only a node that needs one
            // at once reports this error.
            SnapshotError::Store(StoreError::NoSpaceForSnapshot { .. }) => true,
            SnapshotError::Store(error) => error.is_fatal(),
            SnapshotError::Codec(_)
            | SnapshotError::Ledger(_)
            | SnapshotError::Gap { .. }
            | SnapshotError::BuiltTwice
            | SnapshotError::Thread => true,
        }
    }
}

impl From<SnapshotError> for io::Error {
    fn from(error: SnapshotError) -> Self {
        match error {
            SnapshotError::Store(error) => error.into(),
            other => io::Error::other(other),
        }
    }
}
