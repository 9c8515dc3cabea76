//! The differences that a reconciliation or a worker's scan has found, as the ledger keeps them until
//! a later one finds them gone. The rule is in `ledger/apply/findings.rs`.

use serde::{Deserialize, Serialize};

use super::ProviderAccount;
use crate::ids::{Detail, InvoiceId, Reference, SourceId, WallTime};
use crate::release::{JOURNAL, TOTALS};

/// Identifies a finding. The ledger keeps one finding for each key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindingKey {
    pub side: ComparedSide,
    pub subject: FindingSubject,
}

/// The side that differs from the ledger. The ledger stores a variant by its position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ComparedSide {
    Provider(ProviderAccount),
    Source(SourceId),
    /// The due rows of this source that no worker charges. Its workers store and end these findings,
    /// and a reconciliation stores and ends all others.
    UnchargedRows(SourceId),
}

impl ComparedSide {
    /// Whether workers store the side's findings.
    #[must_use]
    pub fn is_by_workers(&self) -> bool {
        matches!(self, Self::UnchargedRows(_))
    }

    pub fn min_release(&self) -> u32 {
        match self {
            Self::Provider(_) | Self::Source(_) => JOURNAL,
            Self::UnchargedRows(_) => TOTALS,
        }
    }
}

/// The subject of a finding. The ledger stores a variant by its position.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum FindingSubject {
    /// The ledger may lack this invoice.
    Invoice(InvoiceId),
    /// A payment that names no invoice.
    Payment(Reference),
    /// The side's further findings, for which the ledger has had no room.
    Unlisted,
}

impl FindingSubject {
    #[must_use]
    pub fn invoice(&self) -> Option<&InvoiceId> {
        match self {
            Self::Invoice(id) => Some(id),
            Self::Payment(_) | Self::Unlisted => None,
        }
    }
}

/// All differences about one subject on one side. It has no advice, because advice about money
/// holds only for the facts of its moment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    pub key: FindingKey,
    /// The provider's payments and objects that a later reconciliation must read again.
    pub payments: Vec<Reference>,
    pub detail: Detail,
    /// The start of the earliest period in which it was found.
    pub since: WallTime,
}

/// A finding in the ledger.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenFinding {
    pub finding: Finding,
    /// The time of its newest report.
    pub reported_at: WallTime,
}

/// Ends a finding, unless it was reported again since the sender has read it. Safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndFinding {
    pub key: FindingKey,
    /// As in the [`OpenFinding`] that the sender has read.
    pub reported_at: WallTime,
}
