//! What follows from the facts of an invoice for the texts and forms of `billingctl` and the web
//! UI: the open amount, the amount to refund, and which step an operator must take.
//!
//! Amounts are signed here, because a difference can be negative. Each sum of the facts was an
//! `int64` on the wire, so no cast loses anything.

use billing_proto::convert::timestamp;
use billing_proto::v1::{EntryKind, VoidReason};
use billing_types::{Day, InvoiceStatus, Owner};
use jiff::tz::TimeZone;
use prost_types::Timestamp;

use crate::{
    facts::{EntryFacts, InvoiceFacts, StepFacts},
    text::{local, money},
};

/// The words for the customer's default payment method. Only a worker can ask the provider which
/// method that is.
pub const DEFAULT_METHOD: &str = "the customer's present default at the provider";

impl InvoiceFacts {
    /// Whether the invoice's debt is stated. False for an id that was only leased, or named by a
    /// payment.
    pub fn is_submitted(&self) -> bool {
        self.bill.is_some()
    }

    /// Whether a client only uses the id as a lock: it has no debt, money or charge attempt.
    pub fn is_only_leased(&self) -> bool {
        self.status == Some(InvoiceStatus::Processing)
            && !self.is_submitted()
            && !self.awaits_debt()
            && self.entries.is_empty()
            && self.last_account.is_none()
    }

    /// Returns the customer's id. Empty if the invoice was never submitted.
    pub fn customer_id(&self) -> &str {
        self.bill.as_ref().map_or("", |bill| bill.customer.as_str())
    }

    /// Formats minor units of the invoice's currency as `362.63 EUR`. Empty for zero or less.
    pub fn amount_text(&self, minor: i64) -> String {
        match minor {
            ..=0 => String::new(),
            minor => money(minor.unsigned_abs().into(), self.currency_code()),
        }
    }

    /// Returns the payment method that an application has named for the next attempt.
    pub fn named_method(&self) -> Option<&str> {
        Some(self.order.as_ref()?.method.as_ref()?.as_str())
    }

    /// Whether the customer has a payment form, and has not begun a bank debit.
    pub fn has_payment_form(&self) -> bool {
        self.customer_attempt && !self.debit_running
    }

    /// Whether the open attempt is a debit that the bank has not decided. The provider shows such a
    /// payment for days before it fails, so only the provider can say that it has succeeded.
    pub fn is_debit_running(&self) -> bool {
        // An attempt that a release before 4 has stored shows a debit only by the status.
        let is_waiting = self.status == Some(InvoiceStatus::Waiting) && !self.has_payment_form();
        self.open_attempt.is_some()
            && (is_waiting || self.debit_running || self.message().attempt_was_pending)
    }

    /// Whether the open attempt was withdrawn for another amount. The ledger also withdraws one
    /// while another invoice's payment may pay this one, and that changes no amount.
    pub(crate) fn has_amount_changed(&self) -> bool {
        let asked = self.message().own_attempt_minor;
        self.attempt_outdated && (asked == 0 || asked != self.open_minor())
    }

    /// Returns how long the provider's records may lack a request of the open attempt, or 0.
    pub fn in_flight_ms(&self) -> u64 {
        let attempt = self.invoice_message().open_attempt.as_ref();
        let terms = attempt.and_then(|attempt| attempt.terms.as_ref());
        terms.map_or(0, |terms| terms.in_flight_max_ms)
    }

    /// Whether an application has stated the debt, and has not asked for its charge.
    pub fn awaits_call(&self) -> bool {
        self.owner == Some(Owner::Api) && self.order.is_none()
    }

    /// Says in words which payment method a retry would charge.
    pub fn retry_method(&self) -> String {
        match self.named_method() {
            Some(method) => format!("{method}, which the application named"),
            None if self.open_attempt.is_some() => "that of the open charge".into(),
            None if self.has_own_charges() => "the one that its application chooses".into(),
            None if self.order.is_some() => DEFAULT_METHOD.into(),
            None if self.awaits_call() => "none, until the application asks for the charge".into(),
            None => "that of the row or the payers file, or else the customer's default".into(),
        }
    }

    /// Returns the submitted amount, or 0.
    pub fn amount_minor(&self) -> i64 {
        self.bill
            .as_ref()
            .map_or(0, |bill| bill.amount.get().cast_signed())
    }

    /// Returns what remains to be paid.
    pub fn open_minor(&self) -> i64 {
        self.sums().due.cast_signed()
    }

    /// Returns what remains to be paid, or would remain if the invoice had not been cancelled. A
    /// cancellation that a worker has yet to finish counts too.
    pub fn uncancelled_minor(&self) -> i64 {
        let is_cancelled = self.status == Some(InvoiceStatus::Cancelled)
            || (self.is_withdrawn() && !self.attempt_outdated);
        match self.open_minor() {
            0 if is_cancelled => {
                let sums = self.sums();
                let settled = sums
                    .credited
                    .cast_signed()
                    .saturating_add(sums.paid.cast_signed());
                self.total_minor().saturating_sub(settled).max(0)
            }
            open => open,
        }
    }

    /// Returns what the customer still owes, plus the gap: the part of the debt whose transfer or
    /// credit note a restore has lost.
    pub fn uncovered_minor(&self) -> i64 {
        self.open_minor() + self.sums().gap.cast_signed()
    }

    /// Returns when the newest payment or transfer was made. A typed day stays that day: if it has
    /// begun on another day in UTC, this is its midnight in UTC. `None`: there is no payment, or an
    /// earlier release recorded it.
    pub fn payment_date(&self) -> Option<Timestamp> {
        let at = self.receipts().filter_map(|entry| entry.at).max()?;
        match self.payment_day() {
            Some(day) if day != Day::of(at) => format!("{day}T00:00:00Z").parse().ok(),
            Some(_) | None => Some(timestamp(at)),
        }
    }

    /// Returns the day that a person has typed for [`InvoiceFacts::payment_date`].
    pub fn payment_day(&self) -> Option<Day> {
        self.receipts().max_by_key(|entry| entry.at)?.day
    }

    /// Returns the part of a payment that no refund, dispute or split has taken.
    /// It is negative if those add up to more than the payment.
    pub fn kept_minor(&self, payment: &EntryFacts) -> i64 {
        let own = payment.amount.cast_signed() - payment.moved.cast_signed();
        self.standing_entries()
            .filter(|entry| entry.takes_from(payment.id.as_str()))
            .fold(own, |kept, entry| {
                kept.saturating_sub(entry.amount.cast_signed())
            })
    }

    /// Returns the id of the payment to refund for this step, and how much of it. That is the
    /// payment which the ledger names as the safest, or else the one that can cover the most.
    ///
    /// For example, if 50 are too much and the payment has 30 left, the amount is 30. The next step
    /// then names the other 20. Without a payment in the invoice's currency, returns the step's own
    /// entry and amount.
    pub(crate) fn refund_for<'a>(&'a self, step: &'a StepFacts) -> (&'a str, i64) {
        let part = |entry: &EntryFacts| self.kept_minor(entry).min(step.amount.cast_signed());
        let receipts = self
            .receipts()
            .filter(|receipt| receipt.currency == self.currency);
        let rank = |receipt: &&EntryFacts| {
            let is_named = receipt.id.as_str() == step.entry_id();
            let is_safest = is_named && part(receipt) > 0;
            // Only a step to refund weighs the risks, and a bank takes no transfer back.
            let is_final = self.own_sum().is_some()
                && receipt.kind == EntryKind::Transfer
                && part(receipt) > 0;
            (is_final, is_safest, part(receipt), is_named)
        };
        match receipts.max_by_key(rank) {
            Some(best) => (best.id.as_str(), part(best)),
            None => (step.entry_id(), step.amount.cast_signed()),
        }
    }

    /// Returns what the customer has paid, less the refunds.
    pub fn net_paid_minor(&self) -> i64 {
        let sums = self.sums();
        sums.paid.cast_signed() - sums.refunded.cast_signed()
    }

    /// Returns the provider's id of the customer who has made this payment. Empty: not known.
    pub fn payer_of(&self, payment: &str) -> &str {
        let payer = self
            .entry(payment)
            .and_then(|entry| entry.provider_customer.as_ref());
        payer.map_or("", |payer| payer.as_str())
    }

    /// Returns a debit that its bank can still return after a refund of the payment `refunded`. That
    /// is the payment itself if it is a debit.
    pub fn debit_at_risk(&self, refunded: &str) -> Option<&EntryFacts> {
        self.receipts()
            .filter(|receipt| receipt.is_debit)
            .max_by_key(|debit| debit.id.as_str() == refunded)
    }

    /// Whether one of the payments was made at Stripe. A bank can still take that back, so a refund
    /// by hand must wait. For example, a card and a transfer have each paid 80. If the merchant
    /// returns the transfer and the bank then takes the card's 80, nothing is paid.
    pub(crate) fn may_lose_payment(&self) -> bool {
        self.receipts()
            .any(|receipt| self.is_at_stripe(receipt.id.as_str()))
    }

    /// Whether the application may have stated only the rest of a debt, so that a seeming
    /// overpayment is none. For example, after a deposit of 50 a job's first call asks for the
    /// other 30, or repeats that after a restore. True if an application has stated the debt once,
    /// the sum `owed` still equals it, and the invoice has a payment that billingd did not start.
    pub(crate) fn may_be_rest(&self) -> bool {
        self.owner == Some(Owner::Api)
            && self.revision == 1
            && self.sums().owed.cast_signed() == self.amount_minor()
            && self.receipts().any(|receipt| !receipt.own)
    }

    /// Whether a seeming overpayment may be a late fee that no worker has seen. For example, a row
    /// of 80 rises to 85, and is paid and closed before the next scan. True if the closed row counts
    /// the invoice's only payment, and billingd did not start that payment.
    pub(crate) fn may_be_unseen_fee(&self) -> bool {
        self.row_closed
            && self.row_total().is_none()
            && self.payments.len() == 1
            && self
                .receipts()
                .all(|receipt| !receipt.own && receipt.counted_by_source)
    }

    /// Returns the newest transfer or credit note that counts. Only such an entry can have a
    /// mistyped invoice id, so only it is offered for a strike. If our payment of 80 were struck, a
    /// worker would take 80 again.
    pub(crate) fn last_typed_entry(&self) -> Option<&EntryFacts> {
        let is_typed = |kind| matches!(kind, EntryKind::Transfer | EntryKind::CreditNote);
        self.standing_entries().rfind(|entry| is_typed(entry.kind))
    }

    /// Returns the number of attempts to charge. The ledger's own count is higher, because it also
    /// numbers each payment from outside.
    pub fn charge_attempts(&self) -> usize {
        let outside = self
            .entries
            .iter()
            .filter(|entry| entry.is_receipt() && !entry.own);
        (self.attempts as usize).saturating_sub(outside.count())
    }

    /// Whether a payment was struck or disputed. Such an invoice is charged again only by its id.
    pub fn lost_a_payment(&self) -> bool {
        self.has_struck_loss() || self.sums().disputed > 0
    }

    /// Whether a payment was struck, or all of it taken back. An undone one is no loss, because it
    /// was only typed by mistake. Nor is a second id, which was never money.
    pub fn has_struck_loss(&self) -> bool {
        use VoidReason::{SamePayment, SecondId, Undone};
        self.struck_payments.iter().any(|id| {
            self.entry(id.as_str())
                .is_none_or(|entry| !matches!(entry.void_reason, Undone | SecondId | SamePayment))
        })
    }

    /// Whether a worker must cancel the open attempt.
    pub fn is_withdrawn(&self) -> bool {
        self.open_attempt
            .as_ref()
            .is_some_and(|attempt| attempt.withdrawn)
    }

    /// Whether the newest attempt or a payment that counts was made in test mode.
    pub fn is_test(&self) -> bool {
        self.receipts().any(|entry| entry.test)
            || self.newest_account().is_some_and(|account| !account.live)
    }

    /// Whether this id is that of a payment at Stripe: it begins with `pi_`, `ch_` or `py_`, it is
    /// no share of another invoice's payment, and the newest attempt, if any, used Stripe.
    /// billingd reads no provider for an application that charges by itself.
    pub fn is_at_stripe(&self, payment_id: &str) -> bool {
        let is_share =
            |entry: &EntryFacts| entry.id.as_str() == payment_id && entry.split_from.is_some();
        matches!(payment_id.split_once('_'), Some(("pi" | "ch" | "py", _)))
            && !self.entries.iter().any(is_share)
            && self.may_use_stripe()
    }

    /// Whether workers charge the invoice, and its newest attempt, if any, used Stripe.
    pub fn may_use_stripe(&self) -> bool {
        !self.has_own_charges()
            && self.newest_account().is_none_or(|account| {
                matches!(account.provider.as_str(), "stripe" | "stripe-charges")
            })
    }

    /// Returns what an operator must do. `None`: nothing.
    pub fn step(&self) -> Option<StepFacts> {
        self.named_step.clone()
    }
}

/// Returns the kind in words: `payment`, `credit note` and so on.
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

/// Formats the amount of an entry as `40.00 EUR`. Empty: it was never reported.
pub fn entry_amount(entry: &EntryFacts) -> String {
    match entry.amount {
        0 => String::new(),
        minor => money(minor.into(), entry.currency_code()),
    }
}

/// Formats when the money moved: the day that a person has typed, which is the same in every time
/// zone, or else the time in `zone`. Empty: the entry has no date.
pub fn entry_date(entry: &EntryFacts, zone: &TimeZone) -> String {
    match (entry.day, entry.at) {
        (Some(day), _) => day.to_string(),
        (None, Some(at)) => local(at.0, zone),
        (None, None) => String::new(),
    }
}

const DOES_NOT_COUNT: &str = "does not count";

/// Whether a bank has taken all of this payment back, and the invoice's sum has a line for each:
/// the payment still counts there, and so does its return.
pub fn is_returned_in_sum(state: &InvoiceFacts, entry: &EntryFacts) -> bool {
    state.own_sum().is_some() && entry.struck && entry.void_reason == VoidReason::Unspecified
}

/// Returns remarks on an entry's special properties, such as `of pi_1` and `test mode`.
pub fn entry_remarks(state: &InvoiceFacts, entry: &EntryFacts) -> Vec<String> {
    let struck = if is_returned_in_sum(state, entry) {
        "returned in full"
    } else {
        DOES_NOT_COUNT
    };
    let mut remarks = common_remarks(entry, "in question", struck);
    let why_void = match (entry.void_reason, entry.kind) {
        (VoidReason::Undone, _) => Some("undone"),
        (VoidReason::Reversed, EntryKind::Dispute) => Some("won"),
        (VoidReason::Reversed, _) => Some("failed"),
        (VoidReason::OtherCustomer, _) => Some("by another customer"),
        (VoidReason::SecondId, _) => Some("may be a second id"),
        _ => None,
    };
    remarks.extend(why_void.map(str::to_owned));
    let first = state.joined_to(entry.id.as_str());
    remarks.extend(first.map(|first| format!("a second id of {first}")));
    if entry.is_debit {
        remarks.insert(0, debit_remark(state).to_owned());
    }
    remarks
}

/// Returns the remark on a debit. Of an application's payment, the ledger only knows that it was
/// pending.
pub fn debit_remark(state: &InvoiceFacts) -> &'static str {
    if state.has_own_charges() {
        "probably a bank debit"
    } else {
        "bank debit"
    }
}

/// Returns the remarks of the released CSV column `entries`, whose contents never change.
pub(crate) fn csv_remarks(entry: &EntryFacts) -> Vec<String> {
    common_remarks(entry, "in doubt", DOES_NOT_COUNT)
}

/// `doubtful` is the remark on an entry that awaits a person's answer, and `struck` that on one
/// which is void or returned in full.
fn common_remarks(entry: &EntryFacts, doubtful: &str, struck: &str) -> Vec<String> {
    let mut remarks = Vec::new();
    if let Some(payment) = &entry.payment {
        remarks.push(format!("of {payment}"));
    }
    if entry.moved > 0 {
        let moved = money(entry.moved.into(), entry.currency_code());
        remarks.push(format!("{moved} of it for other invoices"));
    }
    if let Some(invoice) = &entry.split_from {
        remarks.push(format!("split from invoice {invoice}"));
    }
    let is_outside = entry.kind == EntryKind::Payment && !entry.own;
    let flags = [
        (is_outside, "not started by billingd"),
        (entry.test, "test mode"),
        (entry.counted_by_source, "counted by the table"),
        (entry.doubtful, doubtful),
        (entry.struck, struck),
    ];
    for (holds, remark) in flags {
        if holds {
            remarks.push(remark.to_owned());
        }
    }
    remarks
}
