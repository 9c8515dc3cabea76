//! The result of one log entry: the replies, and what the node must store or withhold.

use std::sync::Arc;

pub use billing_types::reply::*;
use serde::{Deserialize, Serialize};

use crate::ids::{AttemptNumber, FencingToken, InvoiceId};
use crate::ledger::Listing;
use crate::rejection::Rejection;

/// The result of one `apply`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Applied {
    /// One per command, in the same order.
    pub results: Vec<Result<Reply, Rejection>>,
    /// Answers to waiting requests, in the order in which they were decided.
    pub answers: Vec<WaiterAnswer>,
    /// Unexpected charges, which an operator must see at once.
    pub alarms: Vec<Alarm>,
    /// The attempts that the ledger has begun although it should not have. The result of such a
    /// command in `results` must not reach its caller.
    pub failed_self_checks: Vec<FailedSelfCheck>,
    /// Invoices that left the memory. The node stores them.
    pub archived: Vec<ArchivedInvoice>,
    /// Audit records that left the memory. The node stores them.
    pub archived_audit: Vec<ArchivedAudit>,
    /// The own invoices that have changed, some of them several times.
    #[serde(skip)]
    pub changed_own: Vec<InvoiceId>,
}

/// The ledger has accepted a command that it should have refused. That is a bug in this crate. The
/// node must not tell the caller that the attempt has begun.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FailedSelfCheck {
    /// The position of the command in its batch.
    pub command_index: usize,
    pub invoice: InvoiceId,
    pub violation: AttemptViolation,
}

/// Why an attempt that has just begun must not be charged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum AttemptViolation {
    #[error("it has {unresolved} unresolved attempts, and exactly one open attempt is allowed")]
    NotOneOpenAttempt { unresolved: usize },
    #[error("its attempt is for {amount_minor} minor units, and {due_minor} are due")]
    MoreThanDue { amount_minor: u64, due_minor: u64 },
    #[error("its attempt was begun with token {token}, which does not hold the lease")]
    NotLeaseHolder { token: FencingToken },
    #[error("its attempt {number} has ended without sufficient proof, and may have charged")]
    EndedWithoutProof { number: AttemptNumber },
}

/// The record of an invoice that left the memory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchivedInvoice {
    /// Counts the archived records from 1, without gaps.
    pub number: u64,
    pub invoice: InvoiceId,
    pub status: InvoiceStatus,
    pub record: Vec<u8>,
    /// Set if the record has just left the memory, so that the node need not decode it for its
    /// index. Equal to [`ArchivedInvoice::listing`] of the record.
    #[serde(skip)]
    pub listing: Option<Arc<Listing>>,
}

/// Consecutive audit records that left the memory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchivedAudit {
    /// The index of the first record.
    pub first: u64,
    /// A Bloom filter over the invoices that the records are about.
    pub filter: Vec<u8>,
    pub records: Vec<u8>,
}
