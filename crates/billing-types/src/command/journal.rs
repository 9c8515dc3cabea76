//! The commands that need an invoice's journal: an operator's actions on money, and a gate's news
//! about a payment. See docs/internals/balance.md.

use serde::{Deserialize, Serialize};

use super::own_payment::RefundPurpose;
use super::{CancelDebt, EntryAnswer, RecordMoney, ResolveCharge, SplitPayment, StrikePayment};
use crate::day::Day;
use crate::deferral::Deferral;
use crate::entry::PayingCustomer;
use crate::ids::*;
use crate::journal::{DisputeStage, EntryDate};
use crate::lost_change::LostChange;
use crate::release::{JOURNAL, LATER_NEWS, ONE_SUM, OWN_PAYMENTS, PLAIN_SUM, TOTALS};
use crate::row_question::VoidRowAnswer;

/// An operator's action on an invoice's money. A repeat changes nothing, or is refused for its
/// version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Act {
    pub action: Action,
    /// The [`crate::JournalView::version`] that the operator has seen. The ledger refuses another
    /// one, so two forms for the same state count once. None: any version.
    pub version: Option<u32>,
    /// The operator has answered the ledger's refusal with the field `confirmed`.
    pub confirmed: bool,
}

/// What an operator does. The log stores a variant by its position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// Records an entry that a person has typed. With `confirmed`, it replaces a struck or undone
    /// entry with the same id.
    Record {
        money: RecordMoney,
        day: Option<Day>,
        /// A credit note may exceed the amount due, and so make a sum to refund.
        even_if_paid: bool,
    },
    Strike(StrikePayment),
    Cancel(CancelDebt),
    Resolve(ResolveCharge),
    /// Splits a payment, or corrects an earlier split.
    Split {
        split: SplitPayment,
        /// The share may wait for an invoice that is not submitted yet.
        even_if_unknown: bool,
    },
    Correct(CorrectEntry),
    Undo(UndoAction),
    /// Answers [`crate::NextStepKind::ExplainRefund`].
    ExplainRefund {
        invoice: InvoiceId,
        refund: Reference,
        /// False: it has returned an overpayment.
        was_gift: bool,
    },
    /// Answers [`crate::NextStepKind::AcceptRise`].
    AcceptRise {
        invoice: InvoiceId,
        /// The row's amount as the operator has seen it. The ledger refuses another one.
        open: AmountMinor,
    },
    /// Answers [`crate::NextStepKind::DecideVoidRow`] and [`crate::NextStepKind::AwaitVoidRow`].
    DecideVoidRow {
        /// The invoice of the void row.
        invoice: InvoiceId,
        answer: VoidRowAnswer,
    },
    /// Answers [`crate::NextStepKind::AcceptNewRules`].
    AcceptNewRules {
        invoice: InvoiceId,
    },
    /// Answers [`crate::NextStepKind::CheckRepeats`].
    AcceptRepeats {
        invoice: InvoiceId,
    },
    /// Answers [`crate::NextStepKind::CheckLostChange`] and
    /// [`crate::NextStepKind::RecordLostEntries`]: the step's amount is still owed.
    ConfirmDue {
        invoice: InvoiceId,
        /// The amount as the operator has seen it. The ledger refuses another one.
        amount: AmountMinor,
    },
    /// Answers [`crate::NextStepKind::StateTotal`]. A person may also state both sums unasked.
    StateTotal {
        invoice: InvoiceId,
        /// What the customer must pay in all, in minor units.
        total: u64,
        /// The money that has come for it without an entry in the ledger, in minor units.
        other: u64,
    },
    /// Sets or replaces the invoice's deferral. None lifts it.
    Defer {
        invoice: InvoiceId,
        deferral: Option<Deferral>,
    },
    /// Ends [`crate::PersonReason::RefundFailed`].
    CheckFailedRefunds {
        invoice: InvoiceId,
    },
    /// Ends [`crate::PersonReason::NoPaymentFound`].
    CheckLookUp {
        invoice: InvoiceId,
    },
    /// Ends [`crate::PersonReason::LateReturn`].
    CheckLateReturn {
        invoice: InvoiceId,
    },
    /// Answers a question about an entry of an own invoice, or about news that is not recorded.
    AnswerEntry {
        invoice: InvoiceId,
        entry: Reference,
        answer: EntryAnswer,
    },
    /// Like `Resolve`, with the date of the payment.
    ResolveOn {
        resolve: ResolveCharge,
        date: EntryDate,
    },
    /// Gives up the open sum of a PAID or CANCELLED own invoice.
    GiveUp {
        invoice: InvoiceId,
        /// The sum as the operator has seen it. The ledger refuses another one.
        amount: AmountMinor,
    },
    /// Makes this amount due on a PAID or CANCELLED own invoice, and gives up the rest.
    Reopen {
        invoice: InvoiceId,
        amount: AmountMinor,
        reason: Option<Evidence>,
    },
    /// Keeps money of an own invoice that is too much.
    Keep {
        invoice: InvoiceId,
        payment: Reference,
        amount: AmountMinor,
    },
    /// Like `Record`, for a refund of an own invoice whose purpose the person states.
    RecordRefund {
        money: RecordMoney,
        day: Option<Day>,
        purpose: RefundPurpose,
    },
    /// Says that exactly this much of a refund was a gift, and the rest has returned an overpayment.
    StateGift {
        invoice: InvoiceId,
        refund: Reference,
        gift: AmountMinor,
    },
}

impl Action {
    /// Returns the first release that has this action.
    #[must_use]
    pub fn min_release(&self) -> u32 {
        match self {
            Self::Keep { .. }
            | Self::RecordRefund { .. }
            | Self::StateGift { .. }
            | Self::AnswerEntry {
                answer: EntryAnswer::ReversedOn(_),
                ..
            } => PLAIN_SUM,
            Self::AnswerEntry { .. } | Self::ResolveOn { .. } => LATER_NEWS,
            Self::GiveUp { .. } | Self::Reopen { .. } => ONE_SUM,
            Self::CheckLookUp { .. } | Self::CheckLateReturn { .. } => OWN_PAYMENTS,
            Self::StateTotal { .. } | Self::Defer { .. } | Self::CheckFailedRefunds { .. } => {
                TOTALS
            }
            _ => JOURNAL,
        }
    }

    /// Returns the invoice whose journal gets the action.
    #[must_use]
    pub fn invoice(&self) -> &InvoiceId {
        match self {
            Self::Record { money, .. } | Self::RecordRefund { money, .. } => &money.record.invoice,
            Self::Strike(strike) => &strike.invoice,
            Self::Cancel(debt) => &debt.cancel.invoice,
            Self::Resolve(resolve) | Self::ResolveOn { resolve, .. } => &resolve.invoice,
            Self::Split { split, .. } => &split.invoice,
            Self::Correct(correct) => &correct.invoice,
            Self::AcceptRise { invoice, .. } | Self::DecideVoidRow { invoice, .. } => invoice,
            Self::Undo(undo) => &undo.invoice,
            Self::ExplainRefund { invoice, .. } | Self::AcceptNewRules { invoice } => invoice,
            Self::AcceptRepeats { invoice } | Self::ConfirmDue { invoice, .. } => invoice,
            Self::StateTotal { invoice, .. } | Self::Defer { invoice, .. } => invoice,
            Self::CheckFailedRefunds { invoice } | Self::AnswerEntry { invoice, .. } => invoice,
            Self::CheckLookUp { invoice } | Self::CheckLateReturn { invoice } => invoice,
            Self::GiveUp { invoice, .. } | Self::Reopen { invoice, .. } => invoice,
            Self::Keep { invoice, .. } | Self::StateGift { invoice, .. } => invoice,
        }
    }
}

/// Gives a typed entry another amount or date, under the same id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CorrectEntry {
    pub invoice: InvoiceId,
    pub entry: Reference,
    /// None: the amount stays.
    pub amount: Option<AmountMinor>,
    /// None: the date stays.
    pub date: Option<EntryDate>,
    pub reason: Option<Evidence>,
}

/// Takes one of [`crate::JournalView::undoable`] back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UndoAction {
    pub invoice: InvoiceId,
    pub number: u32,
    /// The action's time, because another action can have its number after a restore.
    pub recorded_at: Option<WallTime>,
    pub reason: Option<Evidence>,
}

/// Records another program's payment that names the invoice and no customer. It counts only if
/// `paid_by` is a present or former payer, or once an operator confirms it. Safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordCustomerPayment {
    pub money: RecordMoney,
    pub paid_by: PayingCustomer,
}

/// The provider shows that a restore has lost a change of this invoice, or the invoice itself. Safe
/// to repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportLostChange {
    pub invoice: InvoiceId,
    pub change: LostChange,
}

/// What the provider shows about a recorded payment, other than an entry. Safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportOnPayment {
    pub invoice: InvoiceId,
    pub payment: Reference,
    pub news: PaymentNews,
    /// When it happened. None: the wall time of the log entry.
    pub at: Option<WallTime>,
}

/// Lowers a lost dispute to what the bank has kept. Never raises one, so reports may come in any
/// order. Safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LowerDispute {
    pub invoice: InvoiceId,
    pub payment: Reference,
    pub dispute: Reference,
    pub amount: AmountMinor,
}

/// Says whether an undecided dispute has taken money. A chargeback never becomes an inquiry again, so
/// reports may come in any order. Safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportDisputeStage {
    pub invoice: InvoiceId,
    pub payment: Reference,
    pub dispute: Reference,
    pub stage: DisputeStage,
    pub amount: AmountMinor,
    /// When the provider took the money. None: the wall time of the log entry.
    pub at: Option<WallTime>,
}

/// The contents of a [`ReportOnPayment`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PaymentNews {
    /// The payment is a bank debit.
    IsDebit,
    DisputeOpened {
        id: Reference,
        amount: AmountMinor,
    },
    /// Also after the dispute was lost, and before the ledger has heard of it.
    DisputeWon {
        id: Reference,
    },
    RefundFailed {
        id: Reference,
    },
    /// An operator has resolved a running debit as charged, and the debit has failed.
    Failed,
}

impl PaymentNews {
    /// Returns the entry that this news takes back, with the reason for the audit log.
    #[must_use]
    pub fn reversal<'a>(&'a self, payment: &'a Reference) -> Option<(&'a Reference, Evidence)> {
        let (entry, reason) = match self {
            Self::IsDebit | Self::DisputeOpened { .. } => return None,
            Self::DisputeWon { id } => (id, "the dispute was won after all"),
            Self::RefundFailed { id } => (id, "the refund has failed at the provider"),
            Self::Failed => (payment, "the payment has failed at the provider"),
        };
        Some((entry, Evidence::new(reason).ok()?))
    }
}
