//! The provider's signs that a restore has lost a change of an invoice. The rule is in
//! `ledger/worker/lost_changes.rs`.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::currency::Currency;
use crate::ids::{AmountMinor, CustomerId, Reference};
use crate::money::Money;

/// A sign that something has happened to an invoice between a backup and its restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostChange {
    /// The provider's id of the object or the payment.
    pub reference: Reference,
    pub kind: LostChangeKind,
}

/// What the provider shows. The journal stores a variant by its position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LostChangeKind {
    /// The invoice's newest object is cancelled. A worker does that when the invoice is paid,
    /// cancelled or corrected, and also when a customer abandons a payment.
    Cancelled,
    /// The invoice's newest attempt is unpaid, and has asked this customer for this amount.
    Unpaid {
        customer: CustomerId,
        amount: AmountMinor,
        currency: Currency,
    },
    /// A bank has refused a debit, which may be presented again only a few times.
    DebitRefused,
    /// The ledger could not be brought in line with this payment or object.
    Unsettled,
}

impl fmt::Display for LostChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reference = &self.reference;
        match &self.kind {
            LostChangeKind::Cancelled => write!(f, "{reference} was cancelled after the backup"),
            LostChangeKind::Unpaid {
                customer,
                amount,
                currency,
            } => {
                let sum = Money::new(amount.get(), *currency);
                write!(
                    f,
                    "{reference} asked customer {customer} for {sum} after the backup"
                )
            }
            LostChangeKind::DebitRefused => {
                write!(f, "a bank refused the debit {reference} after the backup")
            }
            LostChangeKind::Unsettled => {
                write!(
                    f,
                    "the provider shows {reference}, which the ledger could not record"
                )
            }
        }
    }
}
