//! The amount due on an invoice, and which status follows from that. From release 3 on.
//!
//! Has only the money that can change an attempt: payments, transfers and credit notes. Refunds,
//! disputes, rows and shared payments are left to `today` and `balances`.

use billing_core::*;

use super::journal::Step;
use super::{FinalStatus, Invoice, Model};

/// A payment, a transfer or a credit note.
#[derive(Clone, Debug)]
pub struct Entry {
    pub id: Reference,
    pub kind: EntryKind,
    /// None: the amount of the invoice.
    pub amount: Option<u64>,
    /// None: the currency of the invoice.
    pub currency: Option<Currency>,
    /// The wall time at which the money moved.
    pub at: u64,
    /// The payment was made under a key of this ledger, or through its object.
    pub own: bool,
    pub struck: bool,
    pub question: Option<Question>,
    /// From release 5 on: the question that the payment raises while it makes a difference.
    pub doubt: Option<Question>,
    /// An operator keeps it, although it was reported after the cancellation.
    pub is_kept: bool,
    /// It came after the cancellation that stands, and is not kept. From release 5 on.
    pub is_after_cancellation: bool,
    /// Only an operator says that this money has come.
    pub is_typed: bool,
    /// The attempt number under which a payment or transfer is recorded.
    pub number: Option<AttemptNumber>,
}

/// Why an operator must check a payment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Question {
    /// It contradicts the invoice or its attempt. The review begins at once.
    Contradicts(ReviewReason),
    /// This ledger charged another amount than its attempt's, and not too much.
    TooLittle,
    /// This ledger charged more than was due.
    TooMuch,
    /// It is dated before the cancellation, and was reported after it. From release 5 on.
    BeforeCancellation,
}

/// An operator's decision about how much is owed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// The merchant keeps this sum, and gives up the rest.
    Cancelled { kept: u64 },
    /// This sum counts as the whole payment.
    Accepted { owed: u64 },
}

/// What has changed the money of an invoice.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Change {
    Payment,
    ContradictingPayment,
    Other,
}

impl Invoice {
    /// The submitted amount. 0: the invoice was never submitted.
    pub fn amount(&self) -> u64 {
        self.bill.as_ref().map_or(0, |bill| bill.amount.get())
    }

    pub fn amount_of(&self, entry: &Entry) -> u64 {
        entry.amount.unwrap_or(self.amount())
    }

    pub fn entry(&self, id: &Reference) -> Option<&Entry> {
        self.entries.iter().find(|entry| entry.id == *id)
    }

    /// Whether the entry is not struck, and in the currency of a submitted invoice.
    pub fn counts(&self, entry: &Entry) -> bool {
        let has_currency = |bill: &Bill| entry.currency.is_none_or(|own| own == bill.currency);
        !entry.struck && self.bill.as_ref().is_some_and(has_currency)
    }

    fn counted(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter().filter(|entry| self.counts(entry))
    }

    pub fn credited(&self) -> u64 {
        self.counted()
            .filter(|entry| entry.kind == EntryKind::CreditNote)
            .map(|entry| self.amount_of(entry))
            .sum()
    }

    pub fn paid_sum(&self) -> u64 {
        self.counted()
            .filter(|entry| entry.kind != EntryKind::CreditNote)
            .map(|entry| self.amount_of(entry))
            .sum()
    }

    /// The amount less its credit notes.
    pub fn debt(&self) -> u64 {
        self.amount().saturating_sub(self.credited())
    }

    /// The operator's decision. Until its first entry, an invoice counts as cancelled while it is
    /// CANCELLED or its attempt is withdrawn.
    pub fn decision(&self) -> Option<Decision> {
        if self.has_balance {
            return self.decision;
        }
        let is_cancelled = self.final_status == Some(FinalStatus::Cancelled) || self.is_withdrawn();
        is_cancelled.then_some(Decision::Cancelled { kept: 0 })
    }

    pub fn is_cancelled(&self) -> bool {
        matches!(self.decision(), Some(Decision::Cancelled { .. }))
    }

    /// Whether it is cancelled. From release 5 on, credit notes for the whole debt are no decision.
    pub fn is_given_up(&self) -> bool {
        let is_credited = self.steps.is_some() && self.credited() > 0 && self.debt() == 0;
        self.is_cancelled() || is_credited
    }

    pub fn owed(&self) -> u64 {
        match self.decision() {
            None => self.debt(),
            Some(Decision::Cancelled { kept }) => kept.min(self.debt()).min(self.paid_sum()),
            Some(Decision::Accepted { owed }) => owed,
        }
    }

    pub fn due(&self) -> u64 {
        self.owed().min(self.debt()).saturating_sub(self.paid_sum())
    }

    /// The amount due once a cancellation is taken back.
    pub fn due_if_reopened(&self) -> u64 {
        if self.is_cancelled() {
            self.debt().saturating_sub(self.paid_sum())
        } else {
            self.due()
        }
    }

    /// What the customer has paid too much. 0 while the debt itself is in question.
    pub fn to_refund(&self) -> u64 {
        let mut questions = self.counted().map(|entry| entry.question);
        if questions.any(|question| question == Some(Question::TooMuch)) {
            return 0;
        }
        self.paid_sum().saturating_sub(self.owed())
    }

    /// Whether it is cancelled, all its money would be owed otherwise, and nothing else is unclear.
    pub fn fits_cancelled_debt(&self) -> bool {
        let is_clear =
            |entry: &Entry| matches!(entry.question, None | Some(Question::BeforeCancellation));
        self.is_cancelled() && self.paid_sum() <= self.debt() && self.entries.iter().all(is_clear)
    }

    /// Whether only typed transfers have come since the cancellation, and the debt has room for
    /// them. From release 6 on, the ledger then names no sum to refund.
    pub fn may_keep_transfers(&self) -> bool {
        let has_only_transfers = self
            .counted()
            .filter(|entry| entry.is_after_cancellation && entry.kind != EntryKind::CreditNote)
            .all(|entry| entry.kind == EntryKind::Transfer && entry.is_typed);
        has_only_transfers && self.fits_cancelled_debt()
    }

    /// The amount of the unresolved attempt, or else of the next one.
    pub fn amount_to_charge(&self) -> u64 {
        let running = self.live().and_then(|attempt| attempt.amount);
        running.unwrap_or_else(|| self.due())
    }

    /// Cancels the unpaid rest. Of 80 with 30 paid, 30 stay owed.
    pub fn give_up_rest(&mut self, release: u32, wall: u64) {
        self.open_journal(release);
        if self.take_step(Step::Cancel(self.entries.len(), wall)) {
            return;
        }
        let kept = self.paid_sum().min(self.owed());
        self.decision = Some(Decision::Cancelled { kept });
    }

    /// Takes a cancellation back.
    pub fn reopen(&mut self) {
        if self.is_cancelled() && !self.take_step(Step::Requeue) {
            self.decision = None;
        }
    }

    /// Whether a payment of this ledger is for a cancelled invoice, or above the debt.
    pub fn is_too_much(&self, payment: &Entry) -> bool {
        payment.own && (self.is_cancelled() || self.is_above(payment))
    }

    /// Whether a payment is neither the submitted amount nor within what the entries up to its date
    /// have left.
    pub fn is_above(&self, payment: &Entry) -> bool {
        let earlier: u64 = self
            .counted()
            .filter(|entry| entry.id != payment.id && entry.at <= payment.at)
            .map(|entry| self.amount_of(entry))
            .sum();
        let amount = self.amount_of(payment);
        amount != self.amount() && amount + earlier > self.amount()
    }

    /// Ends the questions whose answer would change nothing.
    fn end_needless_questions(&mut self) {
        if self.steps.is_some() {
            return self.read_journal();
        }
        for at in 0..self.entries.len() {
            let entry = &self.entries[at];
            let is_needless = match entry.question {
                Some(Question::TooLittle) => self.due() == 0,
                Some(Question::TooMuch) => {
                    self.paid_sum() <= self.owed() || !self.is_too_much(entry)
                }
                Some(Question::Contradicts(_) | Question::BeforeCancellation) | None => false,
            };
            if is_needless {
                self.entries[at].question = None;
            }
        }
    }

    /// Why the money needs an operator. None: it does not.
    pub fn review_reason(&self) -> Option<ReviewReason> {
        let is_overpaid = self.to_refund() > 0;
        if is_overpaid && self.is_given_up() {
            return Some(ReviewReason::WasCancelled);
        }
        if is_overpaid && self.charges.len() > 1 {
            return Some(ReviewReason::SecondCharge);
        }
        let mut standing = self.entries.iter().filter(|entry| !entry.struck);
        match standing.find_map(|entry| entry.question) {
            Some(Question::Contradicts(reason)) => Some(reason),
            Some(_) => Some(ReviewReason::OtherSum),
            None => is_overpaid.then_some(ReviewReason::OtherSum),
        }
    }
}

impl Model {
    /// Makes a change to the money. If another amount is due then, or an operator is needed, the
    /// open attempt is withdrawn and its object must be cancelled.
    pub fn change_money(
        &mut self,
        id: &InvoiceId,
        kind: Change,
        change: impl FnOnce(&mut Invoice),
    ) {
        let now = self.now;
        let release = self.release;
        let invoice = self.invoice_mut(id);
        invoice.decision = invoice.decision();
        invoice.open_journal(release);
        invoice.has_balance = true;
        let due_before = invoice.due();
        change(invoice);
        invoice.end_needless_questions();
        if invoice.due() != due_before || invoice.review_reason().is_some() {
            if let Some(attempt) = invoice.live_mut()
                && attempt.state == AttemptState::Open
            {
                attempt.state = AttemptState::Withdrawn;
                invoice.end_waits(now);
                self.count("a change of money withdraws the attempt");
            }
            self.close_object(id);
        }
        self.follow_balance(id, kind);
        self.after_customer_attempt(id);
    }

    /// Sets the status that the balance asks for. While an attempt is unresolved, only a
    /// contradicting payment starts a review, and nothing closes the invoice.
    pub fn follow_balance(&mut self, id: &InvoiceId, kind: Change) {
        let release = self.release;
        let wall = self.wall_low;
        let invoice = self.invoice_mut(id);
        let is_unresolved = invoice.live().is_some();
        if let Some(reason) = invoice.review_reason() {
            if !is_unresolved || kind == Change::ContradictingPayment {
                let is_news = kind != Change::Other || !invoice.is_in_review();
                if let Some(payment) = invoice.charges.last().filter(|_| is_news).cloned() {
                    self.alarms.push((id.clone(), payment, vec![reason]));
                }
                self.close(id, FinalStatus::Review(vec![reason]));
            }
            return;
        }
        if is_unresolved {
            // Workers can cancel a withdrawn attempt only outside of a review.
            let unanswered = FinalStatus::Review(vec![ReviewReason::Unanswered]);
            if invoice.is_withdrawn() && invoice.final_status != Some(unanswered) {
                invoice.final_status = None;
            }
            return;
        }
        if invoice.due() > 0 || invoice.bill.is_none() {
            // Only an operator starts another charge after a review or a loss of money.
            if invoice.final_status.is_some() {
                self.close(id, FinalStatus::Failed);
            }
            return;
        }
        let is_covered = match invoice.decision {
            Some(Decision::Accepted { .. }) => true,
            Some(Decision::Cancelled { .. }) | None => {
                invoice.debt() > 0 && invoice.owed() == invoice.debt()
            }
        };
        let is_paid = is_covered && !invoice.charges.is_empty();
        // From release 5 on, the status is no decision.
        match (invoice.steps.is_some(), is_paid) {
            (true, _) => {}
            (false, true) => invoice.reopen(),
            (false, false) => invoice.give_up_rest(release, wall),
        }
        let status = if is_paid {
            FinalStatus::Paid
        } else {
            FinalStatus::Cancelled
        };
        self.close(id, status);
    }

    /// Asks the workers to cancel the object, if it can still be paid. From release 3 on.
    pub fn close_object(&mut self, id: &InvoiceId) {
        if self.release < 3 {
            return;
        }
        let invoice = self.invoice_mut(id);
        if let Some(object) = invoice.payable_object() {
            invoice.object_to_close = Some(object.id.clone());
        }
    }
}
