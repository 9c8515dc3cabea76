//! How releases 3 and 4 store an invoice's money: entries with their conclusions. Since release 5,
//! `journal.rs` takes their place. The rules are in `ledger/replay/release_4/`.

use serde::{Deserialize, Serialize};

use crate::currency::Currency;
use crate::entry::EntryKind;
use crate::ids::{AmountMinor, Reference, WallTime};

/// An entry as it is stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    pub id: Reference,
    pub kind: EntryKind,
    /// None: the amount of the invoice.
    pub amount: Option<AmountMinor>,
    /// None: the currency of the invoice.
    pub currency: Option<Currency>,
    pub at: Option<WallTime>,
    pub test: bool,
    /// This ledger has started the payment.
    pub own: bool,
    /// The entry is voided, and does not count.
    pub struck: bool,
    /// Set while an operator must review this entry.
    pub question: Option<Question>,
    /// The part of a refund that gave back an overpayment. That part has not paid the invoice.
    pub excess: u64,
    /// For a dispute or a struck payment: the row has changed since, so its amount includes the
    /// loss.
    pub loss_counted: bool,
}

impl Entry {
    pub fn is_money_in(&self, currency: Currency) -> bool {
        self.kind.is_money_in() && self.currency.is_none_or(|named| named == currency)
    }

    /// The part of this payment that was refunded because it was too much.
    pub fn refunded_excess(&self, entries: &[Entry]) -> u64 {
        entries
            .iter()
            .filter(|entry| !entry.struck)
            .filter(|entry| entry.kind.payment() == Some(&self.id))
            .map(|entry| entry.excess)
            .sum()
    }

    /// Whether it is a transfer, or a payment that billingd has not made.
    pub fn is_from_outside(&self) -> bool {
        self.kind.is_money_in() && !self.own
    }
}

/// Why an operator must review an entry, even if the sums fit. The entry is then *in question*.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Question {
    /// It came before the invoice, so it may belong to another debt with the same id.
    NotSubmitted,
    /// The provider took another amount than the attempt's, or another currency.
    OtherSum,
    /// Its attempt had ended with proof that nothing was charged.
    AttemptNotOpen,
    /// The open amount of the invoice's row may or may not count this payment or dispute.
    Uncounted,
    /// This ledger charged less than is due, so a restore has lost a transfer or a credit note.
    /// Ends when nothing is due.
    Short,
    /// The entry came before its debt, and expected another owner, customer or currency.
    OtherDebt,
    /// This ledger charged more than the debt, so a restore may have lost a correction.
    AboveDebt,
}

/// A decision that sets the amount owed, in place of the debt less its credit notes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Decision {
    /// The merchant keeps the customer's earlier payments, and gives up the rest.
    Cancelled {
        kept: u64,
        /// The row was closed, and no operator has cancelled the invoice.
        by_row: bool,
    },
    /// An operator has accepted this sum as the whole payment.
    Accepted { owed: u64 },
}

/// A payment or transfer that the merchant has kept at a cancellation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptPayment {
    pub id: Reference,
    /// The part that was kept, and its disputes, which the merchant may still win.
    pub with_disputes: u64,
}
