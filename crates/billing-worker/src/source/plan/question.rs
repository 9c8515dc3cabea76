//! What only a person can decide about a row.

use std::fmt;

use billing_core::Money;
use billing_source::Debt;
use jiff::Timestamp;

/// [`Question::words`] explains each one.
#[derive(Debug, PartialEq)]
pub enum Question {
    /// With the reason that the database or the ledger gives.
    Unusable(String),
    /// With the name of the source. Empty: the HTTP API or a file.
    OtherOwner(String),
    Rehearsal,
    OtherDueDate {
        row_s: i64,
        invoice_s: i64,
    },
    OtherDebt {
        row: Debt,
        invoice: Debt,
        payments: Vec<String>,
    },
    AsksLess(Debt),
    MayCount(String),
    Overpaid {
        payment: String,
        excess: Money,
    },
    /// With the reason of the cancellation, which names the lost invoice.
    MayRepeat(String),
    FailedElsewhere,
    ReopenedAfterFailure,
    ClosedAfterFailure,
    ReopenedAfterPayment,
    PaymentLost(String),
    LedgerLacksPayment,
    ClosedWithoutPayment(Debt),
    LossNotInRow,
    RowGone,
    PaidRowGone(Debt),
}

const SAME_INVOICE: &str = "if the row is that invoice, run a worker with --trust-row-ids. Only if it is another debt, give it a new id";

impl Question {
    /// Whether the invoice's result must stay out of the row.
    pub fn bars_result(&self) -> bool {
        matches!(
            self,
            Self::OtherOwner(_)
                | Self::Rehearsal
                | Self::OtherDueDate { .. }
                | Self::ReopenedAfterFailure
                | Self::PaymentLost(_)
        )
    }

    /// What is the case, and what to do.
    pub fn words(&self) -> (String, &'static str) {
        let time = |seconds: &i64| Timestamp::from_second(*seconds).unwrap_or_default();
        match self {
            Self::Unusable(why) => (why.clone(), "it is not charged"),
            Self::OtherOwner(name) if name.is_empty() => (
                "the invoice with this id comes from the HTTP API or a file".into(),
                "leave the row out of `owed`. Only if it is another debt, give it a new id",
            ),
            Self::OtherOwner(name) => (
                format!("the invoice with this id comes from the source {name:?}"),
                "if this file had that `name`, set `former_name`. Only if the row is another debt, give it a new id",
            ),
            Self::Rehearsal => (
                "the ledger has its outcome from test mode, where no money moves".into(),
                "charge live with a new cluster",
            ),
            Self::OtherDueDate { row_s, invoice_s } => {
                let (own, known) = (time(row_s), time(invoice_s));
                let fact = format!("it is due at {own}, but its invoice was due at {known}");
                (fact, SAME_INVOICE)
            }
            Self::OtherDebt {
                row,
                invoice,
                payments,
            } if payments.is_empty() => (
                format!(
                    "the row says {row}, but the invoice is for {invoice} and can only be lowered"
                ),
                "if the row is right, cancel the invoice. Once it is CANCELLED, bill what is owed under a new id",
            ),
            Self::OtherDebt {
                row,
                invoice,
                payments,
            } => (
                format!(
                    "the row says {row}, but the invoice is for {invoice}, and was paid with {}",
                    payments.join(", ")
                ),
                "change the row back, and bill only the difference under a new id",
            ),
            Self::AsksLess(due) => (
                format!("its row does not ask for {due}"),
                "correct the row, or cancel the invoice",
            ),
            Self::MayCount(id) => (
                format!(
                    "it is in REVIEW, because its amount may or may not count the payment {id}"
                ),
                "make sure that the application has booked it. Then let `payments` list it, or without that query run `billingctl source counted`",
            ),
            Self::Overpaid { payment, excess } => (
                format!("received {excess} too much with {payment}, so it is in REVIEW"),
                "if the application has closed the row for that payment, let `state` or `payments` name it. Otherwise see `billingctl invoice get` for the refund",
            ),
            Self::MayRepeat(reason) => (
                format!("cancelled, because {reason}"),
                "if it is a new debt, charge it with `billingctl invoice requeue`. If it is the same, book that invoice's payment on it",
            ),
            Self::FailedElsewhere => (
                "its attempts were used up under another ledger".into(),
                "to charge it again, delete its row from billingd's table of results",
            ),
            Self::ReopenedAfterFailure => (
                "it is open again, but its attempts are used up".into(),
                "`billingctl invoice retry` charges it",
            ),
            Self::ClosedAfterFailure => (
                "it is open again, but it had failed or was in REVIEW before it was closed".into(),
                "`billingctl invoice requeue` charges it",
            ),
            Self::ReopenedAfterPayment => (
                "it is open again, but the ledger has its payment".into(),
                "after a refund run `billingctl charge strike`",
            ),
            Self::PaymentLost(id) => (
                format!(
                    "the database has lost its payment {id}, and no due date proves that the row is the paid invoice"
                ),
                SAME_INVOICE,
            ),
            Self::LedgerLacksPayment => (
                "billingd has booked a payment for it that the ledger lacks".into(),
                "run `billing-worker reconcile --fix`",
            ),
            Self::ClosedWithoutPayment(debt) => (
                format!(
                    "paid as an invoice of {debt}, but the row was closed without this payment"
                ),
                "book it in the application",
            ),
            Self::LossNotInRow => (
                "the row owes nothing, but a payment went back".into(),
                "open the row again, record what has replaced the payment, or cancel the invoice",
            ),
            Self::RowGone => (
                "the table has no such row".into(),
                "if it was deleted, run `billingctl invoice cancel`",
            ),
            Self::PaidRowGone(debt) => (
                format!("paid as an invoice of {debt}, but the database has no such row"),
                "restore the row with its id",
            ),
        }
    }
}

impl fmt::Display for Question {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (fact, advice) = self.words();
        write!(f, "{fact}; {advice}")
    }
}
