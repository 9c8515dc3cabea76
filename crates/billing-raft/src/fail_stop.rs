//! Ends a node that can no longer be trusted: after a failure of its disk, damaged data, or a state
//! that differs from a majority's. The node retries nothing after that.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use billing_store::StoreError;

use crate::codec::CodecError;
use crate::error::SnapshotError;

/// Why a node ends by itself. The text tells the operator what to do.
#[derive(Debug, Clone, thiserror::Error)]
pub enum EndReason {
    /// The disk failed, is full, or is damaged.
    #[error("{0}")]
    Store(StoreError),
    /// The disk or another node holds data that this binary cannot read.
    #[error("{0}")]
    Unreadable(String),
    /// What the other nodes know conflicts with this node: its id is used twice, its data folder
    /// was replaced or rolled back, or its cluster or state differs.
    #[error("{0}")]
    Contradicted(String),
    /// A bug: no outside cause explains it.
    #[error("{0}")]
    Bug(String),
}

impl From<StoreError> for EndReason {
    fn from(error: StoreError) -> EndReason {
        EndReason::Store(error)
    }
}

impl From<CodecError> for EndReason {
    fn from(error: CodecError) -> EndReason {
        EndReason::Unreadable(error.to_string())
    }
}

impl From<SnapshotError> for EndReason {
    fn from(error: SnapshotError) -> EndReason {
        match error {
            SnapshotError::Store(error) => error.into(),
            SnapshotError::Codec(error) => error.into(),
            SnapshotError::Ledger(_) | SnapshotError::Gap { .. } => {
                EndReason::Unreadable(error.to_string())
            }
            SnapshotError::Thread | SnapshotError::BuiltTwice => EndReason::Bug(error.to_string()),
        }
    }
}

/// Ends this node through the function that its owner gave. The binary prints the reason and exits;
/// the simulation crashes the host.
#[derive(Clone)]
pub struct FailStop {
    end: Arc<dyn Fn(&EndReason) + Send + Sync>,
    tripped: Arc<AtomicBool>,
}

impl FailStop {
    /// `end` is called at most once, from any thread.
    pub fn new(end: impl Fn(&EndReason) + Send + Sync + 'static) -> FailStop {
        FailStop {
            end: Arc::new(end),
            tripped: Arc::default(),
        }
    }

    /// Logs `reason` and ends the node. Only the first call has an effect. If this returns, the
    /// process is about to end, and the caller must not report anything as done.
    pub fn trip(&self, reason: impl Into<EndReason>) {
        if !self.tripped.swap(true, Ordering::SeqCst) {
            let reason = reason.into();
            tracing::error!(%reason, "this node ends");
            (self.end)(&reason);
        }
    }

    /// Whether [`FailStop::trip`] was called, so that the node is about to end.
    pub fn is_tripped(&self) -> bool {
        self.tripped.load(Ordering::SeqCst)
    }
}

impl fmt::Debug for FailStop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FailStop(tripped: {})", self.is_tripped())
    }
}
