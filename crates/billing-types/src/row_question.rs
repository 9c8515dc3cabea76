//! The types of the two questions about a table's row: it asks for more than before, or it is void
//! and still has money. The rules are in `ledger/worker/rows/rises.rs` and
//! `ledger/sharing/void_rows.rs`.

use serde::{Deserialize, Serialize};

use crate::ids::{AmountMinor, InvoiceId, Reference};

/// The report of a row that asks for more than the ledger can explain, as after a late fee.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rise {
    /// The row's open amount.
    pub open: AmountMinor,
    /// The [`crate::ReportRise::accepted_max`] of the report.
    pub accepted_max: u64,
    /// The payments and disputes that `open` counts, in order of id.
    pub counted: Vec<Reference>,
}

/// The invoice whose void row stops this one, until an operator has decided about its money.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AwaitedVoidRow {
    pub invoice: InvoiceId,
    /// Its money, in minor units. 0: it has another currency. This is a copy, because that invoice
    /// may be archived.
    pub held: u64,
}

/// What becomes of the money of a void row. The log stores a variant by its position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VoidRowAnswer {
    /// It pays the invoice that has replaced the row. Any rest is to be refunded.
    Move { to: InvoiceId },
    /// All of it is to be refunded.
    Refund,
    /// The row is only archived, so its invoice stays as it is.
    Archived,
}

impl VoidRowAnswer {
    /// Returns the invoice that gets the money, if any does.
    #[must_use]
    pub fn recipient(&self) -> Option<&InvoiceId> {
        match self {
            Self::Move { to } => Some(to),
            Self::Refund | Self::Archived => None,
        }
    }
}
