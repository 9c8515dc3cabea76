//! The command with which an application changes an invoice that it charges itself. See
//! docs/internals/own-invoices.md.

use serde::{Deserialize, Serialize};

use crate::currency::Currency;
use crate::ids::{AmountMinor, Evidence, InvoiceId, ProviderId, Reference, WallTime};
use crate::own_charge::OwnDebt;
use crate::release::{DUE_INVOICES, OWN_PAYMENTS};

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
    Submit(Box<OwnSubmission>),
    /// Makes the higher total of a paid invoice due.
    ChargeRise {
        /// As in [`OwnChange::Retry`].
        id: Reference,
        amount: AmountMinor,
    },
}

impl OwnChange {
    /// Returns the first release that can read this change.
    #[must_use]
    pub fn min_release(&self) -> u32 {
        match self {
            Self::Cancel { .. } | Self::Retry { .. } | Self::Transfer(_) | Self::CreditNote(_) => {
                OWN_PAYMENTS
            }
            Self::Submit(_) | Self::ChargeRise { .. } => DUE_INVOICES,
        }
    }
}

/// A debt as a Begin states it, with its due date and its provider.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnSubmission {
    pub debt: OwnDebt,
    pub version: Option<u64>,
    /// None: a known invoice keeps its date, and a new one is due at once.
    pub due_at: Option<WallTime>,
    pub provider: Option<ProviderId>,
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
