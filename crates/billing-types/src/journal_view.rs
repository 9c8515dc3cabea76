//! What readers see of an invoice's journal: the actions that can be undone, the open disputes, and
//! the movements of money.

use serde::{Deserialize, Serialize};

use crate::books::BooksView;
use crate::currency::Currency;
use crate::day::Day;
use crate::entry::{Balance, EntryKind};
use crate::ids::{AmountMinor, InvoiceId, Reference, WallTime};
use crate::journal::{DisputeStage, EntryDate, OpenDispute};
use crate::lost_change::LostChange;
use crate::row_question::Rise;

/// The parts of an [`crate::InvoiceView`] that need a journal.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JournalView {
    /// Rises with each fact, and with each correction of the debt. See [`crate::Act::version`].
    pub version: u32,
    /// The oldest first.
    pub undoable: Vec<UndoableAction>,
    pub open_disputes: Vec<OpenDispute>,
    /// One for each of `open_disputes`. None: no gate has reported it.
    pub dispute_stages: Vec<Option<DisputeStage>>,
    /// How long nothing is charged after an undo or a correction. 0: no such wait.
    pub grace_ms: u64,
    /// Set until an operator has accepted the sums that an upgrade has changed.
    pub rule_change: Option<RuleChange>,
    /// Set while the invoice's row asks for more than was accepted.
    pub rise: Option<Rise>,
    /// An operator has decided about the money of the invoice's void row.
    pub is_void_row_decided: bool,
    /// Set while a lost change is in question, or will be once the debt is stated.
    pub lost_change: Option<LostChange>,
    /// Set for an invoice from a table, once the cluster has release 6.
    pub books: Option<BooksView>,
    /// Set with `books`, while those have no total.
    pub highest_accepted: Option<AcceptedAmount>,
}

impl JournalView {
    /// For the ledger, which then sets the other fields.
    #[doc(hidden)]
    #[must_use]
    pub fn new(version: u32) -> Self {
        Self {
            version,
            undoable: Vec::new(),
            open_disputes: Vec::new(),
            dispute_stages: Vec::new(),
            grace_ms: 0,
            rule_change: None,
            rise: None,
            is_void_row_decided: false,
            lost_change: None,
            books: None,
            highest_accepted: None,
        }
    }
}

/// The highest amount that a row has asked for, from its last accepted rise on.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AcceptedAmount {
    pub amount: AmountMinor,
    /// The entries that the row may have taken into account by then.
    pub earlier_entries: Vec<Reference>,
}

impl AcceptedAmount {
    /// For the ledger.
    #[doc(hidden)]
    #[must_use]
    pub fn new(amount: AmountMinor, earlier_entries: Vec<Reference>) -> Self {
        Self {
            amount,
            earlier_entries,
        }
    }
}

/// An operator's action that [`crate::Action::Undo`] can take back.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UndoableAction {
    /// Its position in the journal.
    pub number: u32,
    /// None: an earlier release has recorded it.
    pub recorded_at: Option<WallTime>,
    pub kind: ActionKind,
    pub entry: Option<Reference>,
    /// In minor units. 0: the action has no amount.
    pub amount: u64,
    /// For a split or a move: the invoice that has got the money.
    pub other_invoice: Option<InvoiceId>,
    /// Set if the undo needs [`crate::Act::confirmed`].
    pub warning: Option<UndoWarning>,
}

impl UndoableAction {
    /// For the ledger, which then sets the other fields.
    #[doc(hidden)]
    #[must_use]
    pub fn new(number: u32, kind: ActionKind, amount: u64) -> Self {
        Self {
            number,
            recorded_at: None,
            kind,
            entry: None,
            amount,
            other_invoice: None,
            warning: None,
        }
    }
}

/// The kinds of [`UndoableAction`]. The audit log stores them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ActionKind {
    Transfer,
    MarkPaid,
    CreditNote,
    Refund,
    Dispute,
    Split,
    Strike,
    /// The operator has kept an overpayment, or confirmed the payments of a review.
    Keep,
    Cancellation,
    Correction,
    /// The operator has answered a question about a refund, an entry or an upgrade.
    Answer,
    /// The operator has accepted a higher amount of the row.
    Rise,
    /// The operator has decided about the money of a void row.
    VoidRow,
    /// The operator has said that an amount is still owed after a restore.
    StillOwed,
    /// The operator has recorded a payment at the provider.
    Charged,
    /// The operator has made a paid or cancelled invoice due again.
    Reopening,
}

impl ActionKind {
    /// Returns the name in the audit log. A released name never changes.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Self::Transfer => "transfer",
            Self::MarkPaid => "mark as paid",
            Self::CreditNote => "credit note",
            Self::Refund => "refund",
            Self::Dispute => "dispute",
            Self::Split => "split",
            Self::Strike => "strike",
            Self::Keep => "keep",
            Self::Cancellation => "cancellation",
            Self::Correction => "correction",
            Self::Answer => "answer",
            Self::Rise => "acceptance of a rise",
            Self::VoidRow => "answer about a void row",
            Self::StillOwed => "answer about a restore",
            Self::Charged => "payment",
            Self::Reopening => "reopening",
        }
    }
}

/// Why an undo must be confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UndoWarning {
    /// Money was charged, refunded or marked as paid after the action, perhaps because of it.
    MoneyMovedSince,
    /// A gate or an earlier release has made the strike. It may stand for a refund that has failed,
    /// or a dispute that was won.
    NotByOperator,
}

/// The sums of an invoice by the rules before an upgrade, and by today's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RuleChange {
    pub old_due: u64,
    pub old_to_refund: u64,
    pub new_due: u64,
    pub new_to_refund: u64,
}

impl RuleChange {
    /// Returns None if the balance has the old sums.
    pub fn between(old_due: u64, old_to_refund: u64, new: &Balance) -> Option<Self> {
        (old_due != new.due || old_to_refund != new.to_refund).then_some(Self {
            old_due,
            old_to_refund,
            new_due: new.due,
            new_to_refund: new.to_refund,
        })
    }
}

/// Money that has come or gone, or the reversal of such a movement. A row of the month's list.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Movement {
    pub entry: Reference,
    /// Never a credit note, which moves no money.
    pub kind: EntryKind,
    /// It takes an earlier movement of this entry back.
    pub is_reversal: bool,
    /// In minor units. Positive: the merchant has more.
    pub amount: i64,
    pub currency: Currency,
    /// When it counts. None: release 1 or 2 has recorded the payment.
    pub date: Option<EntryDate>,
    /// The provider was in test mode, so no money moved.
    pub test: bool,
    /// It is a typed transfer, a refund or return of one, or a typed refund of a worker's payment.
    pub by_transfer: bool,
    /// When the ledger heard of the fact behind this row. None: an earlier release has recorded it.
    pub recorded_at: Option<WallTime>,
}

impl Movement {
    /// Returns the typed day, or else the day in UTC. None: it has no date.
    pub fn day(&self) -> Option<Day> {
        self.date.map(|date| date.day.unwrap_or(Day::of(date.at)))
    }

    /// For the ledger, which then sets the other fields.
    #[doc(hidden)]
    #[must_use]
    pub fn new(entry: Reference, kind: EntryKind, amount: i64, currency: Currency) -> Self {
        Self {
            entry,
            kind,
            is_reversal: false,
            amount,
            currency,
            date: None,
            test: false,
            by_transfer: false,
            recorded_at: None,
        }
    }
}
