//! The journal of an invoice: the facts about its money, in the order in which the ledger heard of
//! them. The list only grows. `billing-account` computes the balance from it.
//!
//! A fact's *position* is its index in the list. These types are stored, so a new variant goes to
//! the end.

use serde::{Deserialize, Serialize};

use crate::books::RowTotal;
use crate::currency::Currency;
use crate::day::Day;
use crate::entry::{EntryKind, PayingCustomer, Row};
use crate::ids::{AmountMinor, AttemptNumber, InvoiceId, Reference, WallTime};
use crate::lost_change::LostChange;
use crate::row_question::{Rise, VoidRowAnswer};
use crate::status::InvoiceStatus;

/// Something that has happened to an invoice's money, or that a person has decided about it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fact {
    pub kind: FactKind,
    pub origin: Origin,
    /// When the ledger heard of it. None: before the invoice had a journal.
    pub recorded_at: Option<WallTime>,
    /// The invoice's status at that time.
    pub status: InvoiceStatus,
}

impl Fact {
    /// Returns when the ledger heard of it, or None if an earlier release has recorded it.
    #[must_use]
    pub fn recorded_at(&self) -> Option<WallTime> {
        self.recorded_at
    }

    /// Returns about how many ids the fact has, as a measure of its size.
    pub fn ids(&self) -> usize {
        match &self.kind {
            FactKind::RowReported(row) | FactKind::RowAssumed(row) => {
                1 + row.counted.len() + row.closed_by.iter().flatten().count()
            }
            FactKind::RiseAccepted(rise) => 1 + rise.counted.len(),
            FactKind::Total(total) => 1 + total.listed.len(),
            FactKind::LostChangeFound(_) => 2,
            _ => 1,
        }
    }
}

/// The sender of a fact.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Origin {
    /// A person, or an application that speaks for one, through [`crate::Command::Act`].
    Operator,
    /// A client of any other command, usually a gate that reports what the provider shows.
    Program,
    /// The ledger itself, as the consequence of another fact.
    Ledger,
    /// The record that an earlier release has stored.
    EarlierRelease,
}

/// What a [`Fact`] says.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FactKind {
    /// The owner has stated or corrected the invoice's total.
    Debt { amount: AmountMinor },
    /// A worker has read the invoice's row.
    RowReported(Box<Row>),
    /// The row as it was when the journal began, or as a cancellation has left it. Unlike a report,
    /// it says nothing about the payments that it does not list.
    RowAssumed(Box<Row>),
    /// Money has moved, or the merchant has issued a credit note.
    Entry(Box<Posting>),
    /// The entry has this amount and date. It counts again if it was void.
    Corrected {
        entry: Reference,
        amount: AmountMinor,
        date: Option<EntryDate>,
    },
    /// The entry does not belong to this invoice.
    Struck { entry: Reference },
    /// An operator has undone the recording of the entry.
    Retracted { entry: Reference },
    /// The provider has taken the entry back: a refund or a debit has failed, or a dispute was won.
    /// It may come before the entry.
    Reversed { entry: Reference, at: WallTime },
    /// A customer disputes a payment. The entry with this id, or its reversal, ends the dispute.
    DisputeOpened(Box<OpenDispute>),
    /// The payment is a bank debit, which the customer's bank can return even after a refund.
    Debit { payment: Reference },
    /// An attempt of this ledger has made the payment, which was first reported without its key.
    Claimed { payment: Reference },
    /// The provider shows the entry that an operator has typed.
    Verified { entry: Reference },
    /// The entry contradicts something outside the journal.
    Doubted { entry: Reference, doubt: Doubt },
    /// The entry belongs to this debt. For a dispute: the row's amount includes it.
    Confirmed { entry: Reference },
    /// This much of a payment is for another invoice. It replaces an earlier amount.
    Split {
        payment: Reference,
        to: InvoiceId,
        amount: u64,
    },
    /// The merchant keeps the payments so far, and gives up the rest.
    Cancelled { by_row: bool },
    /// The merchant also keeps this payment, which was reported after the cancellation.
    Kept { payment: Reference },
    /// The whole debt is to be collected again, after a cancellation, a closed row or a loss.
    Requeued,
    /// The row whose closing has cancelled the invoice is open again.
    RowReturned,
    /// An operator has checked all entries so far. With `owed`, that sum replaces the debt.
    Accepted { owed: Option<u64> },
    /// This much of the refund has returned an overpayment. The rest was a gift.
    RefundExplained { refund: Reference, returned: u64 },
    /// An earlier release has taken this much of the refund for a returned overpayment. It knew a
    /// cancellation, or a version of the debt or of its row, that the journal lacks.
    RefundAssumed { refund: Reference, returned: u64 },
    /// The rules of an earlier release gave these sums, and today's rules give others.
    RulesChanged { due: u64, to_refund: u64 },
    /// An operator has accepted the sums of today's rules.
    RulesAccepted,
    /// The fact at this position no longer counts. For an entry, see [`FactKind::Retracted`].
    Undone { position: u32 },
    /// At least this much of the refund was a gift. The rest is still in question.
    GiftConfirmed { refund: Reference, gift: u64 },
    /// The row's higher amount is owed.
    RiseAccepted(Box<Rise>),
    /// An operator has decided about the money of the void row. The splits of a move follow at once.
    VoidRowDecided(VoidRowAnswer),
    /// The row's present amount counts this share of a void row's payment only if it lists it.
    NotDeducted { payment: Reference },
    /// This customer has made the payment. It may come before the entry, and replaces an earlier
    /// fact of its kind.
    PaidBy {
        payment: Reference,
        customer: Box<PayingCustomer>,
        /// The customer is a present or former payer of the invoice.
        is_payer: bool,
    },
    /// The payment is for this invoice, although another customer has made it.
    OtherCustomerAccepted { payment: Reference },
    /// The provider shows that a restore has lost a change. It replaces an earlier fact of its
    /// kind.
    LostChangeFound(Box<LostChange>),
    /// An operator or the provider has confirmed that this amount is due despite that change.
    LostChangeEnded { due: u64 },
    /// An operator has said that this amount, which our earlier payments have not covered, is owed.
    ShortfallOwed { amount: AmountMinor },
    /// The row or a person has stated the total and the other money. From here on the reports of the
    /// row's remainder no longer count.
    Total(Box<RowTotal>),
    /// The dispute is only an inquiry so far.
    Inquiry { dispute: Reference },
    /// The provider has taken the disputed money at `opened_at`, until the bank decides. That is a
    /// movement, and changes no sum of the balance.
    Chargeback(Box<OpenDispute>),
    /// The payments since the cancellation were owed, and the rest is cancelled from here on.
    PartWasOwed,
    /// The payment is the one with the entry `same_as`, which gets its refunds and disputes.
    SamePayment {
        entry: Reference,
        same_as: Reference,
    },
    /// The question about this entry is answered, and the entry stays as it is. Unlike `Confirmed`,
    /// it also ends a doubt that [needs its own answer](Doubt::needs_own_answer).
    Answered { entry: Reference },
    /// The entry has this date in place of one that the ledger has assumed.
    Dated { entry: Reference, date: EntryDate },
    /// The invoice is an own one, and [`FactKind::Waived`] is the only way to give up its money.
    OneSum,
    /// The merchant gives an amount up, or keeps an excess.
    Waived(Box<Waiver>),
    /// As [`FactKind::OneSum`]. A later refund is goodwill only by a [`FactKind::RefundExplained`], and
    /// a later total or credit note first lowers what is due.
    PlainSum,
}

/// An amount by which the merchant lowers what an own invoice is owed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Waiver {
    /// In minor units. Negative: the merchant keeps this much of the payment `kept`.
    pub amount: i64,
    pub kept: Option<Reference>,
    /// It was made on a cancelled invoice, and ends with that cancellation.
    pub is_of_cancellation: bool,
}

/// An entry as it was first recorded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Posting {
    pub id: Reference,
    pub kind: EntryKind,
    /// None: it came before the debt, and is for all of it.
    pub amount: Option<AmountMinor>,
    /// None: the currency of the invoice.
    pub currency: Option<Currency>,
    /// None: release 1 or 2 has recorded it.
    pub date: Option<EntryDate>,
    pub test: bool,
    /// This ledger has started the payment.
    pub own: bool,
    /// An operator has marked the invoice as paid by this transfer.
    pub pays_rest: bool,
    /// For a payment or transfer: the attempt number under which it is recorded.
    pub number: Option<AttemptNumber>,
    /// For the share of a split payment: the invoice that has the whole payment.
    pub share_of: Option<InvoiceId>,
}

/// When money has moved.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntryDate {
    pub at: WallTime,
    /// Set if a person has typed the day. It is that day in every time zone.
    pub day: Option<Day>,
}

/// A dispute that the bank has not decided yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenDispute {
    pub id: Reference,
    pub payment: Reference,
    pub amount: AmountMinor,
    pub opened_at: WallTime,
}

/// Whether an undecided dispute has taken money.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub enum DisputeStage {
    /// The bank only asks. It may still make a chargeback.
    Inquiry,
    Chargeback,
}

/// What an entry contradicts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Doubt {
    /// It came unannounced before the invoice, so it may belong to another debt with the same id.
    NotSubmitted,
    /// It came before its debt, and expected another owner, customer or currency.
    OtherDebt,
    /// The provider took another amount than the attempt's, or another currency.
    OtherSum,
    /// Its attempt had ended with proof that nothing was charged.
    AttemptNotOpen,
    /// A payment of ours that the ledger did not expect, as after a restore.
    Unexpected,
    /// Like [`Doubt::Unexpected`], and no attempt explains its amount.
    UnexplainedAmount,
    /// An earlier release did not know whether the row counts it.
    Uncounted,
    /// It came from outside after a job had lowered the debt, or is older than a file's open amount.
    /// That amount may have it subtracted.
    MaybeSubtracted,
    // From here on: the doubts about own payments in release 8. Release 7 has `AttemptNotOpen` for
    // most of them.
    /// Another invoice has a payment with the same id.
    SharedId,
    /// The provider has reported both its success and its failure.
    AlsoFailed,
    /// Its success was reported after it was returned or struck.
    SucceededAgain,
    /// It has a reference that no attempt of the invoice can have.
    ForeignReference,
    /// Its attempt was for another customer or currency than the invoice has now.
    FormerPayer,
    /// Another report has named another amount or currency for it.
    OtherReportedSum,
    /// News under another id may be about this payment.
    MayHaveOtherId,
    /// Its attempt has a payment already. It does not count until a person has answered.
    SecondId,
    /// The dates do not tell whether the return or the refund is reversed.
    UnclearReversal,
    /// The return or the refund is of a payment that a person has struck.
    OfStruckPayment,
    /// A person has typed the return or the refund, and the provider shows one that may be the same.
    MayRepeatNews,
    /// A look-up has found it without a reference of the invoice, and it does not state the
    /// invoice's customer, its currency and the amount due.
    NotStated,
}

impl Doubt {
    /// Whether only an answer about this very entry ends the doubt. A confirmation of the whole
    /// invoice would count money twice, or drop a return.
    #[must_use]
    pub fn needs_own_answer(self) -> bool {
        matches!(
            self,
            Self::SecondId | Self::UnclearReversal | Self::OfStruckPayment | Self::MayRepeatNews
        )
    }
}
