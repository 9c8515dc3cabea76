//! An invoice's result with its payments, as the worker hands it to the database.

use billing_explain::typed::customer_name;
use billing_types::Money;

use crate::row::{Debt, Row};

pub(crate) const MAY_BE_DEPOSIT: &str = "another program has made it, and it may be a deposit that the amount already counts: book it in the application if it is not, or else bill the rest under a new id";

/// An invoice as the ledger has it. Times are unix seconds, and amounts are minor units.
#[derive(Clone, Debug)]
pub struct InvoiceResult {
    /// What the customer must pay in all.
    pub debt: Debt,
    /// What remains to be charged.
    pub due: u64,
    pub stage: Stage,
    /// The payments that are not struck, the oldest first.
    pub payments: Vec<Payment>,
    /// What banks have taken back, also from struck payments.
    pub disputes: Vec<Dispute>,
    /// Payments that went back to the customer.
    pub struck: Vec<String>,
    /// The number of the newest attempt.
    pub attempts: u32,
    /// Why the invoice is not paid.
    pub reason: Option<String>,
    pub next_attempt_s: Option<u64>,
}

/// Money that has come in for an invoice.
#[derive(Clone, Debug)]
pub struct Payment {
    pub reference: String,
    /// Without an overpayment that was refunded, so it may be zero.
    pub amount: u64,
    /// When it was paid, according to the provider or the bank. `None`: not known.
    pub paid_at_s: Option<i64>,
    pub made_by: MadeBy,
    /// The user's table has told the ledger that the row's amount takes this payment into account.
    pub is_counted: bool,
}

/// Where a payment comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MadeBy {
    Billingd,
    /// Another program has charged the customer at the provider.
    OtherProgram,
    /// An operator has recorded a bank transfer.
    Operator,
}

/// A bank has taken back a payment, or a part of it.
#[derive(Clone, Debug)]
pub struct Dispute {
    pub id: String,
    pub payment: String,
    pub amount: u64,
}

/// The statuses of an invoice that the database tells apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    Unpaid,
    /// An operator must decide.
    Review,
    Paid,
    /// No further attempt follows.
    Failed,
}

impl InvoiceResult {
    /// Returns the payment that the row should name: billingd's newest, or else the newest. One
    /// with an amount of zero comes last. Returns `None` unless the invoice is paid.
    pub fn payment(&self) -> Option<&Payment> {
        let rank = |payment: &&Payment| (payment.amount > 0, payment.made_by == MadeBy::Billingd);
        let best = self.payments.iter().max_by_key(rank);
        best.filter(|_| self.stage == Stage::Paid)
    }

    /// Returns the references of the payments that are not struck.
    pub(crate) fn references(&self) -> Vec<String> {
        self.payments
            .iter()
            .map(|payment| payment.reference.clone())
            .collect()
    }

    /// Returns the disputes of the payment with this reference.
    pub(crate) fn disputes_of<'a>(&'a self, payment: &'a str) -> impl Iterator<Item = &'a Dispute> {
        self.disputes
            .iter()
            .filter(move |dispute| dispute.payment == payment)
    }

    /// Whether a bank has taken back a part of a payment that is not struck.
    pub(crate) fn is_partly_disputed(&self) -> bool {
        self.payments
            .iter()
            .any(|payment| self.disputes_of(&payment.reference).next().is_some())
    }

    /// Whether the row has the invoice's customer and currency, and its amount is the `unbooked`
    /// payments, less their disputes, plus the amount still due. For example, with an unbooked
    /// payment of 30 and 50 due, the row must ask for 80.
    ///
    /// After a dispute the whole debt fits too, because a table without part payments asks for all
    /// of it again.
    pub(crate) fn is_asked_by(&self, row: &Row, unbooked: &[&Payment]) -> bool {
        let kept = |payment: &&Payment| {
            let disputed = self
                .disputes_of(&payment.reference)
                .map(|dispute| dispute.amount);
            payment.amount.saturating_sub(disputed.sum())
        };
        let open = unbooked.iter().map(kept).sum::<u64>() + self.due;
        row.debt.as_ref().is_ok_and(|asked| {
            let is_whole = *asked == self.debt && self.is_partly_disputed();
            is_whole || (asked.is_like(&self.debt) && asked.amount.get() == open)
        })
    }

    /// Returns the message that the customer has paid something which the row cannot take, and
    /// `why`.
    pub(crate) fn unbooked(&self, payment: &Payment, why: &str) -> String {
        let money = Money::new(payment.amount, self.debt.currency);
        let customer = customer_name(self.debt.customer.as_str());
        let reference = &payment.reference;
        format!("received {money} from customer {customer} as {reference}, but {why}")
    }
}
