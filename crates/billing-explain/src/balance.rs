//! An invoice together with its balance, and the facts that follow from both.

use std::ops::Deref;

use billing_proto::v1::{self, EntryKind, GetInvoiceResponse, InvoiceStatus, NextStepKind};
use prost_types::Timestamp;

use crate::{
    invoice::{payments, terms},
    text::money,
};

/// Only a worker can ask the provider which method that is.
pub const DEFAULT_METHOD: &str = "the customer's present default at the provider";

/// An invoice with its balance. It dereferences to the answer of `GetInvoice`.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct InvoiceState {
    pub response: GetInvoiceResponse,
    /// None: the node runs a release without balances.
    pub balance: Option<v1::Balance>,
    /// The table that the invoice comes from. Empty: none.
    pub source: String,
    /// The provider object that can still be paid. Empty: none.
    pub provider_object: String,
    /// A worker has yet to cancel `provider_object`.
    pub closing_object: bool,
    /// The open attempt asks for an amount that is no longer due.
    pub attempt_outdated: bool,
    /// The customer has a payment form, and has not begun a bank debit.
    pub customer_attempt: bool,
    /// A value of [`v1::Owner`].
    pub owner: i32,
    /// 1 for the first statement of the debt, and one more for each correction.
    pub revision: u32,
    /// Entries, a hold or a cancellation wait for the first statement.
    pub awaits_debt: bool,
    /// The last report of its row has said that the row owes nothing.
    pub row_closed: bool,
    /// As the node sent it. [`InvoiceState::step`] also works for older nodes.
    pub next_step: Option<v1::NextStep>,
    /// Set if an application has asked for the charge.
    pub order: Option<v1::Order>,
}

impl From<v1::InvoiceBalance> for InvoiceState {
    fn from(read: v1::InvoiceBalance) -> InvoiceState {
        InvoiceState {
            response: read.invoice.unwrap_or_default(),
            balance: read.balance,
            source: read.source,
            provider_object: read.provider_object,
            closing_object: read.closing_object,
            attempt_outdated: read.attempt_outdated,
            customer_attempt: read.customer_attempt && !read.debit_running,
            owner: read.owner,
            revision: read.revision,
            awaits_debt: read.awaits_debt,
            row_closed: read.row_closed,
            next_step: read.next_step,
            order: read.order,
        }
    }
}

impl From<GetInvoiceResponse> for InvoiceState {
    fn from(response: GetInvoiceResponse) -> InvoiceState {
        InvoiceState {
            response,
            ..InvoiceState::default()
        }
    }
}

impl Deref for InvoiceState {
    type Target = GetInvoiceResponse;

    fn deref(&self) -> &GetInvoiceResponse {
        &self.response
    }
}

impl InvoiceState {
    /// False for an id that was only leased, or named by a payment.
    pub fn is_submitted(&self) -> bool {
        !self.customer_id().is_empty()
    }

    /// Empty if the invoice was never submitted.
    pub fn customer_id(&self) -> &str {
        self.invoice.as_ref().map_or("", |bill| &bill.customer_id)
    }

    /// The invoice's currency, or else that of its first entry. May be empty.
    pub fn currency(&self) -> &str {
        self.invoice
            .iter()
            .map(|bill| &bill.currency)
            .chain(self.entries().iter().map(|entry| &entry.currency))
            .find(|code| !code.is_empty())
            .map_or("", |code| code)
    }

    /// Minor units of the invoice's currency as `362.63 EUR`. Empty for zero.
    pub fn money(&self, minor: i64) -> String {
        match minor {
            ..=0 => String::new(),
            minor => money(minor.unsigned_abs().into(), self.currency()),
        }
    }

    /// The payment method that an application has named for the next attempt.
    pub fn named_method(&self) -> Option<&str> {
        Some(self.order.as_ref()?.payment_method.as_str()).filter(|method| !method.is_empty())
    }

    /// Whether an application has stated the debt, and has not asked for its charge.
    pub fn awaits_call(&self) -> bool {
        self.owner == i32::from(v1::Owner::Api) && self.order.is_none()
    }

    /// The payment method of a retry, in words.
    pub fn retry_method(&self) -> String {
        match self.named_method() {
            Some(method) => format!("{method}, which the application named"),
            None if self.open_attempt.is_some() => "that of the open attempt".into(),
            None if self.order.is_some() => DEFAULT_METHOD.into(),
            None if self.awaits_call() => "none, until the application asks for the charge".into(),
            None => "that of the row or the payers file, or else the customer's default".into(),
        }
    }

    /// The submitted amount.
    pub fn amount_minor(&self) -> i64 {
        self.invoice.as_ref().map_or(0, |bill| bill.amount_minor)
    }

    /// What remains to be paid.
    pub fn open_minor(&self) -> i64 {
        match &self.balance {
            Some(balance) => balance.due_minor,
            None if self.status() == InvoiceStatus::Cancelled || !payments(self).is_empty() => 0,
            None => self.amount_minor(),
        }
    }

    /// What remains to be paid, or would remain if the invoice had not been cancelled.
    pub fn uncancelled_minor(&self) -> i64 {
        let is_cancelled = self.status() == InvoiceStatus::Cancelled
            || (self.is_withdrawn() && !self.attempt_outdated);
        match self.open_minor() {
            0 if is_cancelled => {
                let settled =
                    self.sum(|balance| balance.credited_minor.saturating_add(balance.paid_minor));
                self.amount_minor().saturating_sub(settled).max(0)
            }
            open => open,
        }
    }

    /// The sum that the customer still owes, plus the gap that a restore has left.
    pub fn uncovered_minor(&self) -> i64 {
        self.open_minor() + self.sum(|balance| balance.gap_minor)
    }

    /// One sum of the balance. Zero if the node sends none.
    pub fn sum(&self, field: fn(&v1::Balance) -> i64) -> i64 {
        self.balance.as_ref().map_or(0, field)
    }

    /// The oldest first.
    pub fn entries(&self) -> &[v1::Entry] {
        self.balance
            .as_ref()
            .map_or(&[], |balance| &balance.entries)
    }

    /// The payments and transfers that count, the oldest first.
    pub fn receipts(&self) -> impl DoubleEndedIterator<Item = &v1::Entry> {
        self.entries()
            .iter()
            .filter(|entry| is_receipt(entry) && !entry.struck)
    }

    /// When the newest payment or transfer was made. None: there is none, or an earlier release
    /// recorded it.
    pub fn payment_date(&self) -> Option<Timestamp> {
        self.receipts()
            .filter_map(|entry| entry.at)
            .max_by_key(|at| (at.seconds, at.nanos))
    }

    /// The part of a payment that no refund, dispute or split has taken.
    pub fn kept_minor(&self, payment: &v1::Entry) -> i64 {
        let back = self
            .entries()
            .iter()
            .filter(|entry| !entry.struck && entry.payment_id == payment.entry_id);
        let own = payment.amount_minor.saturating_sub(payment.moved_minor);
        back.fold(own, |kept, entry| kept.saturating_sub(entry.amount_minor))
    }

    /// The payment to refund for this step, and the amount. If 50 are too much and no payment has
    /// more than 30 left, that is 30. The next step names the other 20.
    pub fn refund_for<'a>(&'a self, step: &'a v1::NextStep) -> (&'a str, i64) {
        let part = |entry: &v1::Entry| self.kept_minor(entry).min(step.amount_minor);
        let receipts = self
            .receipts()
            .filter(|receipt| receipt.currency == self.currency());
        match receipts.max_by_key(|receipt| (part(receipt), receipt.entry_id == step.entry_id)) {
            Some(best) => (&best.entry_id, part(best)),
            None => (&step.entry_id, step.amount_minor),
        }
    }

    /// What a confirmation of this step's payment would keep, if that is only a part of it. We
    /// charged 90 and the row asks for 2, so that is 88.
    pub fn partial_excess(&self, step: &v1::NextStep) -> Option<i64> {
        let excess =
            self.sum(|balance| balance.paid_minor - balance.refunded_minor - balance.owed_minor);
        (1..step.amount_minor).contains(&excess).then_some(excess)
    }

    /// Whether a refund by hand must wait for disputes. A card and a transfer have each paid 80. If
    /// the transfer goes back and the bank then takes the card's 80, nothing is paid.
    pub fn may_lose_payment(&self) -> bool {
        self.receipts()
            .any(|receipt| self.is_at_stripe(&receipt.entry_id))
    }

    /// Whether the application may have stated only the rest of a debt. After a deposit of 50, a
    /// job's first call asks for the other 30, or repeats that after a restore. Nothing is too much.
    pub fn may_be_rest(&self) -> bool {
        self.owner == i32::from(v1::Owner::Api)
            && self.revision == 1
            && self.sum(|balance| balance.owed_minor) == self.amount_minor()
            && self.receipts().any(|receipt| !receipt.own)
    }

    /// The newest transfer or credit note that counts. Only such an entry can have a mistyped
    /// invoice id. If our payment of 80 were struck, a worker would take 80 again.
    pub fn last_typed_entry(&self) -> Option<&v1::Entry> {
        let is_typed = |kind| matches!(kind, EntryKind::Transfer | EntryKind::CreditNote);
        self.entries()
            .iter()
            .rfind(|entry| is_typed(entry.kind()) && !entry.struck)
    }

    /// The attempts to charge. The ledger also gives a number to each payment from outside.
    pub fn charge_attempts(&self) -> usize {
        let outside = self
            .entries()
            .iter()
            .filter(|entry| is_receipt(entry) && !entry.own);
        (self.attempts as usize).saturating_sub(outside.count())
    }

    /// Whether a payment was struck or disputed. Such an invoice is charged again only by its id.
    pub fn lost_a_payment(&self) -> bool {
        !self.struck_references.is_empty() || self.sum(|balance| balance.disputed_minor) > 0
    }

    /// Whether a worker must cancel the open attempt.
    pub fn is_withdrawn(&self) -> bool {
        self.open_attempt
            .as_ref()
            .is_some_and(|attempt| attempt.withdrawn)
    }

    /// Whether the newest attempt or a payment that counts was made in test mode.
    pub fn is_test(&self) -> bool {
        self.receipts().any(|entry| entry.test) || terms(self).is_some_and(|terms| !terms.live)
    }

    /// Whether this payment was made at Stripe. Other programs' payments are known by their prefix.
    pub fn is_at_stripe(&self, payment_id: &str) -> bool {
        let is_share =
            |entry: &v1::Entry| entry.entry_id == payment_id && !entry.split_from.is_empty();
        matches!(payment_id.split_once('_'), Some(("pi" | "ch" | "py", _)))
            && !self.entries().iter().any(is_share)
            && terms(self)
                .is_none_or(|terms| matches!(&*terms.provider, "stripe" | "stripe-charges"))
    }

    /// What an operator must do. None: nothing.
    pub fn step(&self) -> Option<v1::NextStep> {
        let is_review = self.status() == InvoiceStatus::Review;
        let derived = || is_review.then(|| self.step_of_older_node());
        self.next_step.clone().or_else(derived)
    }

    /// A node older than 0.4 names no step for a REVIEW.
    fn step_of_older_node(&self) -> v1::NextStep {
        use NextStepKind::{CheckDispute, ConfirmOrStrike, ListPayment, Refund, ResolveAttempt};
        let is_foreign = |entry: &&v1::Entry| entry.currency != self.currency();
        let unclear = self
            .entries()
            .iter()
            .find(|entry| !entry.struck && (entry.doubtful || is_foreign(entry)));
        let to_refund = self.sum(|balance| balance.to_refund_minor);
        let (kind, entry_id) = match (unclear, payments(self)) {
            _ if self.open_attempt.is_some() => (ResolveAttempt, ""),
            (_, []) => (ResolveAttempt, ""),
            _ if !self.is_submitted() => (NextStepKind::StateDebt, ""),
            (Some(entry), _) if entry.kind() == EntryKind::Dispute => {
                (CheckDispute, &*entry.entry_id)
            }
            (Some(entry), _) if !self.source.is_empty() && !is_foreign(&entry) => {
                (ListPayment, &*entry.entry_id)
            }
            (Some(entry), _) if to_refund == 0 || is_foreign(&entry) => {
                (ConfirmOrStrike, &*entry.entry_id)
            }
            (_, [.., last]) if to_refund > 0 => (Refund, last.as_str()),
            (_, [_, .., last]) if self.balance.is_none() => (Refund, last.as_str()),
            (_, [.., last]) => (ConfirmOrStrike, last.as_str()),
        };
        v1::NextStep::new(kind, entry_id, if kind == Refund { to_refund } else { 0 })
    }
}

/// Whether money came in by this entry.
pub fn is_receipt(entry: &v1::Entry) -> bool {
    matches!(entry.kind(), EntryKind::Payment | EntryKind::Transfer)
}

/// `payment`, `credit note` and so on.
pub fn kind_name(kind: EntryKind) -> &'static str {
    match kind {
        EntryKind::Payment => "payment",
        EntryKind::Transfer => "transfer",
        EntryKind::CreditNote => "credit note",
        EntryKind::Refund => "refund",
        EntryKind::Dispute => "dispute",
        _ => "entry",
    }
}

/// The amount of an entry as `40.00 EUR`. Empty: it was never reported.
pub fn entry_amount(entry: &v1::Entry) -> String {
    match entry.amount_minor {
        ..=0 => String::new(),
        minor => money(minor.unsigned_abs().into(), &entry.currency),
    }
}

/// What is special about an entry, such as `of pi_1` and `struck`.
pub fn entry_remarks(entry: &v1::Entry) -> Vec<String> {
    let is_outside = entry.kind() == EntryKind::Payment && !entry.own;
    let of_payment = format!("of {}", entry.payment_id);
    let moved = money(entry.moved_minor.unsigned_abs().into(), &entry.currency);
    let moved = format!("{moved} of it for other invoices");
    let share = format!("split from invoice {}", entry.split_from);
    let remarks = [
        (!entry.payment_id.is_empty(), of_payment.as_str()),
        (entry.moved_minor > 0, moved.as_str()),
        (!entry.split_from.is_empty(), share.as_str()),
        (is_outside, "not started by billingd"),
        (entry.test, "test mode"),
        (entry.counted_by_source, "counted by the table"),
        (entry.doubtful, "in doubt"),
        (entry.struck, "does not count"),
    ];
    remarks
        .into_iter()
        .filter(|(holds, _)| *holds)
        .map(|(_, remark)| remark.to_owned())
        .collect()
}
