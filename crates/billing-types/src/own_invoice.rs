//! What the ledger stores and answers about an invoice that its application changes by itself. The
//! rules are in `ledger/own_charge/`. See docs/internals/own-invoices.md.

use serde::{Deserialize, Serialize};

use crate::ids::InvoiceId;
use crate::own_charge::{OwnChargeState, OwnDebt};

/// The highest version that a Begin has stated for an invoice.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnVersion {
    pub number: u64,
    /// The debt of that version, while it does not count: it has another customer or currency than
    /// the invoice's money. In release 7, another total waits here too.
    pub next_debt: Option<OwnDebt>,
    /// An operator has seen `next_debt`, and has left the invoice's money where it is.
    pub is_accepted: bool,
}

/// What an application sees of its invoice.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct OwnInvoiceView {
    pub invoice: InvoiceId,
    /// What Begin would answer now.
    pub state: OwnChargeState,
    /// None: no Begin has stated it yet.
    pub debt: Option<OwnDebt>,
    /// The highest version so far, even if it does not count.
    pub version: Option<u64>,
    pub credited: u64,
    /// Payments and transfers, less what a bank has returned.
    pub paid: u64,
    pub refunded: u64,
    pub returned: u64,
    pub due: u64,
    pub needs_person: bool,
}

impl OwnInvoiceView {
    /// For the ledger, which then sets the other fields.
    #[doc(hidden)]
    #[must_use]
    pub fn new(invoice: InvoiceId, state: OwnChargeState) -> Self {
        Self {
            invoice,
            state,
            debt: None,
            version: None,
            credited: 0,
            paid: 0,
            refunded: 0,
            returned: 0,
            due: 0,
            needs_person: false,
        }
    }
}
