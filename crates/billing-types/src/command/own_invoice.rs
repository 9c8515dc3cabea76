//! The command with which an application changes an invoice that it charges itself. See
//! docs/internals/own-invoices.md.

use serde::{Deserialize, Serialize};

use crate::currency::Currency;
use crate::ids::{AmountMinor, Evidence, InvoiceId, Reference, WallTime};

/// Changes an invoice that no worker charges. Safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeOwnInvoice {
    pub invoice: InvoiceId,
    pub change: OwnChange,
}

/// The log stores a variant by its position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OwnChange {
    Cancel {
        reason: Option<Evidence>,
    },
    Retry {
        /// The application's name for the cause. The invoice is retried once for each.
        id: Reference,
    },
    Transfer(OwnEntry),
    CreditNote(OwnEntry),
}

/// A transfer or a credit note.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnEntry {
    pub id: Reference,
    pub amount: AmountMinor,
    pub currency: Currency,
    /// None: now.
    pub at: Option<WallTime>,
}
