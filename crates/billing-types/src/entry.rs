//! The entries of an invoice's balance, its sums, and its row in a user's table. `journal.rs` has
//! what the ledger stores.
//!
//! A row *counts* a payment or dispute if the user's table has already taken it into account. A row
//! is *closed* if it owes nothing.

use serde::{Deserialize, Serialize};

use crate::currency::Currency;
use crate::day::Day;
use crate::ids::{AmountMinor, CustomerId, InvoiceId, Reference, SourceId, WallTime};

/// What an entry records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EntryKind {
    /// A payment at the provider, by this ledger or by another program.
    Payment,
    /// Money that came another way, such as by bank transfer.
    Transfer,
    /// The merchant asks for less.
    CreditNote,
    /// The merchant gave money back. It is not owed again.
    Refund { payment: Reference },
    /// The bank took money back: a lost dispute or a returned debit. It is owed again.
    Dispute { payment: Reference },
}

impl EntryKind {
    /// Whether the entry is a payment or a transfer.
    #[must_use]
    pub fn is_money_in(&self) -> bool {
        matches!(self, Self::Payment | Self::Transfer)
    }

    /// Returns the payment from which a refund or dispute takes money, or None for other kinds.
    #[must_use]
    pub fn payment(&self) -> Option<&Reference> {
        match self {
            Self::Refund { payment } | Self::Dispute { payment } => Some(payment),
            Self::Payment | Self::Transfer | Self::CreditNote => None,
        }
    }

    /// Returns the name in the audit log. A released name never changes.
    #[must_use]
    pub fn word(&self) -> &'static str {
        match self {
            Self::Payment => "payment",
            Self::Transfer => "transfer",
            Self::CreditNote => "credit note",
            Self::Refund { .. } => "refund",
            Self::Dispute { .. } => "dispute",
        }
    }
}

/// The customer at the provider who has made a payment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PayingCustomer {
    /// For a guest, it is the customer whom the payment's metadata names.
    pub provider_id: CustomerId,
    /// The ledger's id of the same customer, if the gate knows it.
    pub known_as: Option<CustomerId>,
}

/// What the user's table says about an invoice that comes from it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Row {
    pub source: SourceId,
    /// The row's last open amount. None: the submitted amount.
    pub open: Option<AmountMinor>,
    /// The table subtracts payments from its amounts.
    pub remainder: bool,
    /// The payments that the open amount counts.
    pub counted: Vec<Reference>,
    /// Set while the row owes nothing, with the payments that the table counts now.
    pub closed_by: Option<Vec<Reference>>,
    /// When and how the row was last closed. A requeue clears it.
    pub closing: Option<Closing>,
}

/// How a row was closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Closing {
    /// When the ledger heard of it. A later payment cannot be what closed the row.
    pub at: WallTime,
    /// The shop has given up the rest, so the row does not claim to be paid.
    pub is_void: bool,
    /// The invoice was FAILED. It is so again if the row comes back.
    pub had_failed: bool,
}

/// The sums of an invoice, in minor units of its currency. All are 0 if it was never submitted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Balance {
    /// What the customer must pay in all, after credit notes and a cancellation.
    pub owed: u64,
    pub credited: u64,
    /// Payments, transfers and a row's other money, less what the bank took back.
    pub paid: u64,
    pub refunded: u64,
    /// What the bank took back.
    pub disputed: u64,
    /// What remains to be charged.
    pub due: u64,
    /// What the customer has paid too much and not got back.
    pub to_refund: u64,
    /// The unexplained shortfall: the part of the debt that no entry covers, although this ledger
    /// charged all that was due. A restore has lost a transfer or credit note, or the debt has
    /// risen. It is not charged, unless an operator says that it is owed.
    pub gap: u64,
}

/// A line of a balance.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct EntryView {
    pub id: Reference,
    pub kind: EntryKind,
    /// In minor units. 0: the report had no amount, and the invoice was never submitted.
    pub amount: u64,
    /// None: the report had no currency, and the invoice was never submitted.
    pub currency: Option<Currency>,
    /// When the money moved. None: an earlier release recorded the payment.
    pub at: Option<WallTime>,
    /// The provider was in test mode, so no money moved.
    pub test: bool,
    /// A payment that this ledger started.
    pub own: bool,
    /// It does not count: an operator has struck it, or the bank took all of it back.
    pub struck: bool,
    /// A person must decide about this payment.
    pub in_question: bool,
    /// The amount of the invoice's row counts this payment.
    pub counted_by_source: bool,
    /// The part that an operator has given to other invoices.
    pub moved: u64,
    /// For the share of a payment: the invoice on which that payment is recorded.
    pub split_from: Option<InvoiceId>,
    /// The day that a person has typed for `at`.
    pub day: Option<Day>,
    /// Why it does not count. None for a payment that is `struck` only because of its disputes, and
    /// until the cluster has release 5.
    pub void: Option<VoidReason>,
    /// The payment is a bank debit, which the customer's bank can return even after a refund.
    pub is_debit: bool,
    /// A person has recorded it, and the provider has not reported it.
    pub is_typed: bool,
    /// The provider's id of the paying customer, if the ledger has compared it with the payer.
    pub provider_customer: Option<CustomerId>,
}

impl EntryView {
    /// For the ledger, which then sets the other fields.
    #[doc(hidden)]
    #[must_use]
    pub fn new(id: Reference, kind: EntryKind, amount: u64) -> Self {
        Self {
            id,
            kind,
            amount,
            currency: None,
            at: None,
            test: false,
            own: false,
            struck: false,
            in_question: false,
            counted_by_source: false,
            moved: 0,
            split_from: None,
            day: None,
            void: None,
            is_debit: false,
            is_typed: false,
            provider_customer: None,
        }
    }
}

/// Why an entry does not count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VoidReason {
    Struck,
    /// An operator has undone its recording.
    Undone,
    /// The refund or the debit has failed, or the dispute was won.
    Reversed,
    /// The payment is by another customer than the invoice's. It is in question until an operator
    /// confirms or strikes it, and it is no loss.
    OtherCustomer,
    /// Its attempt has another payment. It is in question until an operator says whether both are
    /// one, and it is no loss.
    SecondId,
    /// An operator has said that it is another entry's payment under a second id.
    SamePayment,
}
