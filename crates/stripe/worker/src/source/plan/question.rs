//! The problems with a row that only an operator can decide, each with its fact and its advice.

use billing_explain::text::{id_argument, moment};
use billing_source::Debt;
use billing_types::Money;
use jiff::Timestamp;

use crate::source::ledger::StatedInvoice;

/// What to do about a void row whose invoice was paid. `reconcile` gives the same advice. The
/// ledger has not heard that this row is void and asks no question about it, so it has no choices.
pub const VOID_ROW_ADVICE: &str = "if your books have the payment as owed, book it in the application. Only if the row was void before the payment, refund it, unless it is disputed";

/// Returns what to do about a closed row whose booked transfer was lowered. `reconcile` gives the
/// same advice. A row that is opened for 80 and still counts the transfer of 30 would owe 110.
pub fn lowered_row_advice(due: &str) -> String {
    format!(
        "correct that payment in the application: let the row ask for only {due}, and do not open it for its whole amount"
    )
}

/// Returns what to do about the void row `id`, which has its payment. `reconcile` gives the same
/// advice.
pub fn paid_void_row_advice(id: &str) -> String {
    format!(
        "say what becomes of its money: {}. If a restore has lost the replacing invoice, submit it with its total first, and refund nothing",
        billing_explain::advice::void_row_advice(id)
    )
}

/// Why the worker leaves a row to an operator. `Display` states the fact, and
/// [`RowQuestion::with_advice`] adds what to do.
#[derive(Debug, PartialEq, thiserror::Error)]
pub enum RowQuestion {
    /// The row cannot be charged, for the reason that the database or the ledger gives.
    #[error("{0}")]
    Unusable(String),
    #[error("the invoice with this id comes from the HTTP API or a file")]
    OtherOwner,
    #[error("the invoice with this id comes from the source {0:?}")]
    OtherSource(String),
    #[error("a file has submitted {0} under this id, and the closed row shows no customer")]
    MayBeSubmitted(Debt),
    #[error("the ledger has its outcome from test mode, where no money moves")]
    Rehearsal,
    #[error("it is due at {}, but its invoice was due at {}", moment(&row.to_string()), moment(&invoice.to_string()))]
    OtherDueDate { row: Timestamp, invoice: Timestamp },
    /// With the row's debt and the invoice's.
    #[error("the row says {0}, but the invoice is for {1} and can only be lowered")]
    OtherDebt(Debt, Debt),
    /// With the row's debt, the invoice's, and the ids of the payments.
    #[error("the row says {0}, but the invoice is for {1}, and was paid with {2}")]
    OtherPaidDebt(Debt, Debt, String),
    #[error("it has risen to {0}, and that amount is not accepted yet")]
    Raised(Debt),
    /// With the id of the void row.
    #[error("it may replace the row {0:?}, which is paid and void")]
    MayReplace(String),
    #[error("its row is no longer among the owed ones, but its status says neither paid nor void")]
    MayStillBeOwed,
    /// With the id of the paid row.
    #[error(
        "it looks like the paid row {0:?}, whose payment the table does not list, and billing.toml cannot tell whether that was voided"
    )]
    LooksLike(String),
    /// With the id of the paid row, and the sign that it is void.
    #[error("it may replace the paid row {0:?}, which may be void: {1}")]
    MayBeVoid(String, String),
    /// With the id of the void row, and that of a struck payment or transfer.
    #[error("it may replace the row {0:?}, on which an operator has struck {1}")]
    MayReplaceStruck(String, String),
    #[error("paid as an invoice of {0}, but the row is void")]
    VoidWithPayment(Debt),
    #[error(
        "it may replace the void row {0:?}, which has counted {1} that billingd has no entry for"
    )]
    MayReplaceOtherMoney(String, Money),
    #[error(
        "its open amount does not say what is owed, because money has gone back or was corrected"
    )]
    TotalNeeded,
    #[error("it has differed from the ledger for an hour")]
    BooksDiffer,
    #[error("money has gone back, and it asks for another amount than is due while a payment runs")]
    DiffersAfterLoss,
    /// With the part of the amount due that the row does not ask for.
    #[error(
        "{0} more would be due than it asks for, and billingd counts a refund as owed again, which is wrong for a gift"
    )]
    RefundMayBeGift(Money),
    #[error("it still asks for money, but its invoice is paid")]
    OpenAlthoughPaid,
    /// With what the row has last asked for.
    #[error(
        "its row has asked for {0} although the invoice was paid, so the customer may have paid another sum than was owed"
    )]
    DiffersAlthoughPaid(Money),
    #[error("its total or its paid amount has changed since its invoice was finished")]
    SumsChanged,
    #[error("its row does not ask for {0}")]
    AsksLess(Debt),
    #[error("it is in REVIEW, because its amount may or may not count the payment {0}")]
    MayCount(String),
    #[error("received {excess} too much with {payment}, so it is in REVIEW")]
    Overpaid { payment: String, excess: Money },
    /// The row may be a paid debt under a new id. With the reason of the cancellation, which names
    /// the paid invoice that the database has lost.
    #[error("cancelled, because {0}")]
    MayRepeat(String),
    #[error("its attempts were used up under another ledger")]
    FailedElsewhere,
    #[error("it is open again, but its attempts are used up")]
    ReopenedAfterFailure,
    #[error("it is open again, but it had failed or was in REVIEW before it was closed")]
    ClosedAfterFailure,
    #[error("it is open again, but the ledger has its payment")]
    ReopenedAfterPayment,
    #[error("the database lacks its payment {0}, and nothing proves that it paid this row")]
    PaymentLost(String),
    #[error("billingd has booked a payment for it that the ledger lacks")]
    LedgerLacksPayment,
    #[error("paid as an invoice of {0}, but the row was closed without this payment")]
    ClosedWithoutPayment(Debt),
    #[error("paid as an invoice of {0}, but the row is void and lacks this payment")]
    VoidWithoutPayment(Debt),
    /// With the id of the transfer, and the amount that is due.
    #[error("an operator has lowered {0}, so {1} is due, but the row is still closed")]
    CorrectionNotInRow(String, Money),
    #[error("the row owes nothing, but a payment went back")]
    LossNotInRow,
    #[error("the table has no such row")]
    RowGone,
    #[error("paid as an invoice of {0}, but the database has no such row")]
    PaidRowGone(Debt),
}

/// How a person hears of a [`RowQuestion`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListedBy {
    /// The invoice needs a person already: it is in REVIEW or FAILED, the ledger asks about it, or
    /// its lease holder reports that it is held back.
    Ledger,
    /// As `Ledger` while the row has an unfinished invoice. Otherwise as `Worker`.
    LedgerIfUnfinished,
    /// The ledger sees nothing wrong, so the worker stores a finding.
    Worker,
    /// The row asks for no money, so no charge is missing. `reconcile` stores the difference.
    Reconcile,
}

impl RowQuestion {
    /// Returns [`RowQuestion::DiffersAlthoughPaid`] for this invoice.
    pub fn differs_although_paid(invoice: &StatedInvoice) -> Self {
        let asked = Money::new(invoice.facts.open_in_row(), invoice.debt.currency);
        Self::DiffersAlthoughPaid(asked)
    }

    /// Whether the ledger's amount due may be too high, and only a worker's finding hides it.
    pub fn doubts_amount_due(&self) -> bool {
        matches!(
            self,
            Self::Unusable(_)
                | Self::OtherDebt(..)
                | Self::OtherPaidDebt(..)
                | Self::DiffersAfterLoss
                | Self::RefundMayBeGift(_)
        )
    }

    /// Returns who puts the row among the things that need a person.
    pub fn listing(&self) -> ListedBy {
        match self {
            Self::MayReplace(_)
            | Self::MayStillBeOwed
            | Self::LooksLike(_)
            | Self::MayBeVoid(..)
            | Self::MayReplaceStruck(..)
            | Self::MayReplaceOtherMoney(..)
            | Self::TotalNeeded
            | Self::BooksDiffer
            | Self::AsksLess(_)
            | Self::MayCount(_)
            | Self::Overpaid { .. }
            | Self::ReopenedAfterFailure => ListedBy::Ledger,
            Self::Unusable(_)
            | Self::Rehearsal
            | Self::OtherDueDate { .. }
            | Self::OtherDebt(..)
            | Self::OtherPaidDebt(..)
            | Self::Raised(_)
            | Self::PaymentLost(_)
            | Self::LedgerLacksPayment => ListedBy::LedgerIfUnfinished,
            Self::OtherOwner
            | Self::OtherSource(_)
            | Self::MayRepeat(_)
            | Self::FailedElsewhere
            | Self::ClosedAfterFailure
            | Self::DiffersAfterLoss
            | Self::RefundMayBeGift(_)
            | Self::OpenAlthoughPaid
            | Self::DiffersAlthoughPaid(_)
            | Self::ReopenedAfterPayment => ListedBy::Worker,
            Self::MayBeSubmitted(_)
            | Self::VoidWithPayment(_)
            | Self::SumsChanged
            | Self::ClosedWithoutPayment(_)
            | Self::VoidWithoutPayment(_)
            | Self::CorrectionNotInRow(..)
            | Self::LossNotInRow
            | Self::RowGone
            | Self::PaidRowGone(_) => ListedBy::Reconcile,
        }
    }

    /// Whether the worker must not write the invoice's result to the row. The row may be another
    /// debt, or the result would undo a change by the application.
    pub fn bars_result(&self) -> bool {
        matches!(
            self,
            Self::OtherOwner
                | Self::OtherSource(_)
                | Self::MayBeSubmitted(_)
                | Self::Rehearsal
                | Self::OtherDueDate { .. }
                | Self::ReopenedAfterFailure
                | Self::PaymentLost(_)
        )
    }

    /// Whether the row shows another customer, amount or due date than this source has stated.
    pub fn is_other_debt(&self) -> bool {
        matches!(
            self,
            Self::OtherDebt(..) | Self::OtherPaidDebt(..) | Self::OtherDueDate { .. }
        )
    }

    /// Returns the fact and what the operator should do, as one line for the log.
    pub fn with_advice(&self) -> String {
        let advice = match self {
            Self::Unusable(_) => "it is not charged",
            Self::OtherOwner => {
                "leave the row out of `owed`. Only if it is another debt, give it a new id"
            }
            Self::OtherSource(_) => {
                "if this file had that `name`, set `former_name`. Only if the row is another debt, give it a new id"
            }
            Self::MayBeSubmitted(_) => {
                "if the row is that debt, cancel the invoice. Decide that for each such row before you start a worker without --source, which charges them all"
            }
            Self::Rehearsal => "charge live with a new cluster",
            Self::OtherDueDate { .. } | Self::PaymentLost(_) => {
                "if the row is that invoice, run a worker with --trust-row-ids. Only if it is another debt, give it a new id"
            }
            Self::OtherDebt(..) => {
                "if the row is right, cancel the invoice. Once it is CANCELLED, bill what is owed under a new id"
            }
            Self::OtherPaidDebt(..) => {
                "run `billing-worker reconcile --fix --since 30d`, which records disputes. If this stays, change the row back, and bill only the difference under a new id"
            }
            Self::CorrectionNotInRow(_, due) => &lowered_row_advice(&due.to_string()),
            Self::Raised(_) => {
                "if it is owed, run `billingctl invoice answer` with --amount. If not, correct the row, or cancel the invoice"
            }
            Self::MayStillBeOwed => {
                "if it is owed, let billing.toml select it, and retry. If not, let `state` call it paid or void, or cancel the invoice"
            }
            Self::MayReplace(void) => &paid_void_row_advice(void),
            Self::LooksLike(paid) | Self::MayBeVoid(paid, _) => &format!(
                "let the query `state` tell void and archived rows, or run billingctl invoice answer {}: with --archived if both rows are owed, with --move-to and this invoice if it replaces that row, or with --refund",
                id_argument(paid)
            ),
            Self::MayReplaceStruck(void, _) => &format!(
                "a strike returns no money, so undo each one that was a mistake: billingctl invoice undo {0} lists them, and --action undoes one. Then decide about that row's money: billingctl invoice answer {0} with --move-to and the invoice that replaces it, with --refund, or with --archived if both are owed. If the customer has paid nothing, refund nothing. billingd takes an answer only for a row with money, so in that case undo one strike, answer with --archived, and strike that payment again",
                id_argument(void)
            ),
            Self::VoidWithPayment(_) => {
                "`billingctl invoice answer` says what becomes of its money"
            }
            Self::MayReplaceOtherMoney(void, _) => &format!(
                "if it does and you have that money, first book it on this row, unless it is there already. In any case, then run billingctl invoice answer {} --archived",
                id_argument(void)
            ),
            Self::TotalNeeded => {
                "add the query `total` to the file, or run `billingctl invoice answer` with --total and --other-money"
            }
            Self::BooksDiffer => "`billingctl invoice explain` shows both books, and what to do",
            Self::RefundMayBeGift(_) => {
                "if that sum is owed, let the row ask for it. If not, state a total that is lower by that sum: `billingctl invoice answer` with --total and --other-money. If nothing is owed, cancel the invoice"
            }
            Self::DiffersAfterLoss => {
                "ask the customer for no money until that payment has ended. billingd then compares both books again"
            }
            Self::OpenAlthoughPaid => {
                "`billingctl invoice explain` shows what has paid it. If that money has come, book it in the application. If not, undo its entry or total"
            }
            Self::DiffersAlthoughPaid(_) => {
                "book the payments that you have kept and the row lacks, and close it if you have given up the rest. If this stays, run `billingctl invoice answer` with the --total and --other-money of your books. billingd then charges what an open row still owes"
            }
            Self::SumsChanged => "run `billing-worker reconcile --fix --since 30d`",
            Self::AsksLess(_) => "correct the row, or cancel the invoice",
            Self::MayCount(_) => {
                "make sure that the application has booked it. Then let `payments` list it, or run `billingctl invoice answer` with --total and --other-money. Without that query, and only if the customer still owes the row's whole amount, run `billingctl source counted`"
            }
            Self::Overpaid { .. } => {
                "if the application has closed the row for that payment, let `state` or `payments` name it. Otherwise see `billingctl invoice get` for the refund"
            }
            Self::MayRepeat(_) => {
                "if it is a new debt, charge it with `billingctl invoice requeue`. If it is the same, book that invoice's payment on it"
            }
            Self::FailedElsewhere => {
                "to charge it again, delete its row from billingd's table of results"
            }
            Self::ReopenedAfterFailure => "`billingctl invoice retry` charges it",
            Self::ClosedAfterFailure => "`billingctl invoice requeue` charges it",
            Self::ReopenedAfterPayment => {
                "only if the payment has gone back and the customer owes it again, run `billingctl charge strike`"
            }
            Self::LedgerLacksPayment => {
                "run `billing-worker reconcile --fix --since 30d`, and do what it says about this row"
            }
            Self::ClosedWithoutPayment(_) => {
                "book it in the application under its reference, unless it is there already"
            }
            Self::VoidWithoutPayment(_) => VOID_ROW_ADVICE,
            Self::LossNotInRow => {
                "open the row again, record what has replaced the payment, or cancel the invoice"
            }
            Self::RowGone => {
                "if it was deleted, run `billingctl invoice cancel`. If an application has called for this invoice, repeat that call"
            }
            Self::PaidRowGone(_) => "restore the row with its id",
        };
        format!("{self}; {advice}")
    }
}
