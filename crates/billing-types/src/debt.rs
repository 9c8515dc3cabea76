//! The types that say who owns a debt, what arrived before it, and what a person must do next. To
//! *state* a debt is to create the invoice or to replace its previous version, and each version is
//! a *statement*. The rules are in `ledger/money/` and `ledger/sharing/`.

use serde::{Deserialize, Serialize};

use crate::ids::{CustomerId, InvoiceId, Reference, SourceId};

/// The reason of a cancellation that a closed row has caused. Workers of 0.2 and 0.3 compare it, so
/// it never changes. Newer ones read [`StopReason`].
pub const ROW_CLOSED: &str = "its row in the database is not open and due";

/// Who says how much the customer owes. Only the owner corrects the debt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Owner {
    /// A file or a gRPC client. A source or an application can adopt the invoice.
    Operator,
    /// An application, through the worker's HTTP API.
    Api,
    /// The table that the invoice's row names.
    Source,
}

/// The owner and the revision of a debt's newest version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stated {
    pub owner: Owner,
    /// 1 for the first statement. Each correction adds 1.
    pub revision: u32,
    /// Whether the owner has named a due date. None: an earlier release stored the invoice.
    pub has_due_date: Option<bool>,
}

/// A customer whom an earlier version of the debt has named.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerPayer {
    pub customer: CustomerId,
    /// The owner of that version. Only an application names customers by the provider's ids.
    pub owner: Owner,
}

/// The owner and the customer that a debt is expected to have, if entries arrive before it. None:
/// any value fits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Awaited {
    pub owner: Option<Owner>,
    pub customer: Option<CustomerId>,
    /// The provider's id of `customer`. The statement may name either.
    pub provider_customer: Option<CustomerId>,
}

impl Awaited {
    /// Whether both can mean the same debt: neither names another owner or customer than the other.
    pub fn fits(&self, other: &Self) -> bool {
        let has_customer = self.customer.is_none()
            || other.customer.is_none()
            || self
                .ids()
                .any(|id| other.ids().any(|other_id| other_id == id));
        self.owner.zip(other.owner).is_none_or(|(a, b)| a == b) && has_customer
    }

    fn ids(&self) -> impl Iterator<Item = &CustomerId> {
        self.customer.iter().chain(&self.provider_customer)
    }
}

/// Why a worker has cancelled or postponed an invoice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StopReason {
    /// The row owes nothing. A worker requeues the invoice if the row opens again.
    RowClosed,
    /// A payment from before a restore is still running.
    PaymentRunning,
    /// The row may be a duplicate of a paid row that a restore of the user's database has lost.
    RowRepeated,
}

/// Ties the name of a source to one table, so that a second table cannot use that name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisteredSource {
    pub name: SourceId,
    /// Identifies the table. The worker derives it from the database, and the ledger only compares
    /// it.
    pub identity: Reference,
    /// The source may take over invoices that were reported under this name.
    pub former_name: Option<SourceId>,
}

/// The payments that an invoice shares, or may share, with other invoices.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sharing {
    /// This invoice's own payments that are, or may be, meant for other invoices too.
    pub offered: Vec<SharedPayment>,
    /// The payments that an operator must split before this invoice is charged, each with the
    /// invoice on which it is recorded.
    pub questions: Vec<(InvoiceId, Reference)>,
    /// Until release 4: the invoice was FAILED before it began to wait for a split.
    pub was_failed: bool,
    /// The payments of which this invoice has a share.
    pub received: Vec<(InvoiceId, Reference)>,
}

/// A payment that may be meant for several invoices.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedPayment {
    pub id: Reference,
    /// The other invoices that the payment names, and that the ledger has put into REVIEW for it.
    /// None: the payment names one invoice.
    pub listed: Option<Vec<InvoiceId>>,
    /// Until release 4: the amounts that an operator has given to other invoices.
    pub shares: Vec<(InvoiceId, u64)>,
}

/// What a person must do about an invoice. Every sentence of advice is made from it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvoiceNextStep {
    pub kind: NextStepKind,
    pub entry: Option<Reference>,
    /// In minor units. 0: the step has no amount.
    pub amount: u64,
    pub other_invoice: Option<InvoiceId>,
}

impl InvoiceNextStep {
    /// Builds the step that asks a person for the row's total.
    pub fn state_total() -> Self {
        Self {
            kind: NextStepKind::StateTotal,
            entry: None,
            amount: 0,
            other_invoice: None,
        }
    }
}

/// The kinds of [`InvoiceNextStep`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextStepKind {
    /// Look the attempt up at the provider, and record the result.
    ResolveAttempt,
    /// Refund the amount.
    Refund,
    /// Confirm the entry if it belongs to this invoice. Otherwise strike it.
    ConfirmOrStrike,
    /// Make the table say whether the row's amount already takes the entry into account.
    ListPayment,
    /// Check that the row's amount includes the dispute, then requeue the invoice.
    CheckDispute,
    /// Record the transfers, credit notes or corrections of this amount that a restore has lost.
    /// If the debt has risen instead, confirm that the amount is owed.
    RecordLostEntries,
    /// Let the owner state the debt, or repeat its newest correction.
    StateDebt,
    /// Say how much of the entry is for the other invoice. The step's amount is the amount unpaid
    /// there.
    SplitPayment,
    /// Say how much of the other invoice's entry is for this one. The step's amount is the amount
    /// unpaid here.
    TakeShare,
    /// The entry is dated before the cancellation, and was reported after it. Confirm it to keep it,
    /// or refund the amount.
    KeepOrRefund,
    /// Say whether the refund was a gift, or has returned an overpayment. The step's amount is the
    /// least part of the refund that a yes makes a gift.
    ExplainRefund,
    /// Refund nothing until the bank has decided this dispute. The step's amount is the overpayment.
    AwaitDispute,
    /// The row asks for more than before, and the step has its amount. Accept that, correct the
    /// row, or cancel the invoice.
    AcceptRise,
    /// The row is void, and the other invoice may be its copy. Move the amount there, refund it, or
    /// say that the row is only archived.
    DecideVoidRow,
    /// This invoice may be the copy of the other invoice's void row. Decide about that row's money.
    AwaitVoidRow,
    /// Compare the sums from before an upgrade with today's, and accept today's.
    AcceptNewRules,
    /// Find out whether the calls that got this payment with other metadata were for other debts.
    CheckRepeats,
    /// The provider's object or payment shows that a restore has lost a change. Repeat that change,
    /// and confirm the amount that is then due.
    CheckLostChange,
    /// Compare the row with the ledger. Correct the one that is wrong, or state what the customer
    /// must pay in all, and how much other money has come.
    StateTotal,
}
