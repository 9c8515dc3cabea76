//! The ledger's rules for a balance, from docs/internals/ledger.md. A refused command returns
//! `None`. The ledger knows only what it is told.
//!
//! An *object* is a PaymentIntent, and `at` is the index of a payment.
//!
//! `OUTSIDE` is the index of the one payment that the customer makes outside billingd.

use super::world::{AMOUNT, OUTSIDE};
use crate::config::{MissingRules, Rule};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Status {
    /// With an attempt: CHARGING, IN_DOUBT or WAITING.
    Pending,
    Paid,
    Review,
    Failed,
    Cancelled,
}

/// The unresolved attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Attempt {
    amount: u8,
    /// The amount due has changed, so no worker may send this attempt's charge any more.
    withdrawn: bool,
    pub waiting: bool,
}

/// A recorded payment with its refund and its dispute.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Entry {
    amount: u8,
    refunded: u8,
    /// The part of `refunded` that gave back an overpayment.
    excess: u8,
    disputed: u8,
    struck: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Ledger {
    missing: MissingRules,
    pub status: Status,
    pub attempt: Option<Attempt>,
    /// The recorded object, while it can be paid as far as the ledger knows.
    pub object: Option<u8>,
    /// A worker must cancel the recorded object, because the amount due has changed.
    closing_object: bool,
    entries: [Entry; OUTSIDE + 1],
    credited: u8,
    /// The invoice was cancelled after this much had been paid.
    kept: Option<u8>,
}

impl Ledger {
    pub fn new(missing: MissingRules) -> Self {
        Self {
            missing,
            status: Status::Pending,
            attempt: None,
            object: None,
            closing_object: false,
            entries: Default::default(),
            credited: 0,
            kept: None,
        }
    }

    /// Whether the safety rule is switched on. A model check may switch rules off, to show that
    /// they are needed.
    pub fn has(&self, rule: Rule) -> bool {
        !self.missing.has(rule)
    }

    fn sum(&self, part: impl Fn(&Entry) -> u8) -> u8 {
        self.entries
            .iter()
            .filter(|entry| !entry.struck)
            .map(part)
            .sum()
    }

    fn paid(&self) -> u8 {
        self.sum(|entry| entry.amount - entry.disputed)
    }

    /// The money that pays the invoice: payments less lost disputes and refunded overpayments.
    fn held(&self) -> u8 {
        self.paid() - self.sum(|entry| entry.excess)
    }

    fn owed(&self) -> u8 {
        self.kept.unwrap_or(AMOUNT - self.credited)
    }

    fn due(&self) -> u8 {
        let again = if self.has(Rule::RefundRaisesNothing) {
            0
        } else {
            self.sum(|entry| entry.refunded - entry.excess)
        };
        match self.kept {
            Some(_) => 0,
            None => (self.owed() + again).saturating_sub(self.held()),
        }
    }

    /// How much the customer has paid too much, less refunds.
    pub fn overpaid(&self) -> u8 {
        let refunded = if self.has(Rule::StrikeTakesRefunds) {
            self.sum(|entry| entry.refunded)
        } else {
            self.entries.iter().map(|entry| entry.refunded).sum()
        };
        self.paid().saturating_sub(self.owed() + refunded)
    }

    /// Whether a worker must cancel the recorded object, because the amount due has changed or the
    /// attempt is withdrawn.
    pub fn is_closing(&self) -> bool {
        self.closing_object || self.attempt.is_some_and(|attempt| attempt.withdrawn)
    }

    /// Makes a change, and derives the status again. A change of the amount due withdraws the
    /// attempt, and marks the recorded object for cancellation.
    fn change(&mut self, change: impl FnOnce(&mut Self)) {
        let before = self.due();
        change(self);
        if self.has(Rule::RefundedExcessPaysNothing) {
            let overpaid = self.held().saturating_sub(self.owed());
            for entry in self.entries.iter_mut().filter(|entry| !entry.struck) {
                entry.excess = entry.refunded.min(entry.excess + overpaid);
            }
        }
        if self.due() != before {
            let withdraws = self.has(Rule::ChangeWithdrawsAttempt);
            let closes = match self.due() {
                0 => self.has(Rule::ClosingClosesObject),
                _ => self.has(Rule::LoweringClosesObject),
            };
            if let Some(attempt) = self.attempt.as_mut().filter(|_| withdraws) {
                attempt.withdrawn = true;
                attempt.waiting = false;
            }
            self.closing_object |= closes && self.object.is_some();
        }
        self.decide();
    }

    /// The status follows from the balance once no attempt is unresolved.
    fn decide(&mut self) {
        self.status = match self.status {
            _ if self.attempt.is_some() => Status::Pending,
            _ if self.overpaid() > 0 && self.has(Rule::ExcessMeansReview) => Status::Review,
            _ if self.kept.is_some() || self.owed() == 0 => Status::Cancelled,
            _ if self.due() == 0 => Status::Paid,
            Status::Pending => Status::Pending,
            Status::Paid if !self.has(Rule::LossReopensInvoice) => Status::Paid,
            Status::Paid | Status::Review | Status::Failed | Status::Cancelled => Status::Failed,
        };
    }

    /// Opens an attempt for the amount due or continues the open one, and returns its amount.
    /// Refused if the invoice is not pending, or if the attempt is withdrawn or waiting. Opens no
    /// new attempt while the recorded object must be cancelled.
    pub fn begin(&mut self) -> Option<u8> {
        (self.status == Status::Pending).then_some(())?;
        if let Some(attempt) = self.attempt {
            let refused = attempt.withdrawn && self.has(Rule::WithdrawnIsNotSent);
            return (!refused && !attempt.waiting).then_some(attempt.amount);
        }
        if self.closing_object && !self.has(Rule::NewObjectAfterCancel) {
            self.drop_object();
        }
        if self.closing_object && self.has(Rule::NoBeginWhileClosing) {
            return None;
        }
        let amount = if self.has(Rule::AttemptIsForDue) {
            self.due()
        } else {
            AMOUNT
        };
        self.attempt = Some(Attempt {
            amount,
            withdrawn: false,
            waiting: false,
        });
        Some(amount)
    }

    /// Records the object of the open attempt, and returns the attempt's amount. `None`: there is
    /// no attempt, it is withdrawn, or an object was recorded already. In the last case the object
    /// is replaced all the same, so the caller must discard the state, as the model does after each
    /// refused step.
    pub fn attach(&mut self, object: u8) -> Option<u8> {
        let attempt = self.attempt.filter(|attempt| !attempt.withdrawn)?;
        self.object
            .replace(object)
            .is_none()
            .then_some(attempt.amount)
    }

    fn drop_object(&mut self) {
        self.object = None;
        self.closing_object = false;
    }

    fn end_attempt(&mut self) {
        self.attempt = None;
        self.decide();
    }

    /// Records a decline, which ends the attempt. A withdrawn attempt stays, because its object can
    /// be confirmed again.
    pub fn declined(&mut self) {
        if self.attempt.is_some_and(|attempt| !attempt.withdrawn) {
            self.end_attempt();
        }
    }

    /// Marks the attempt as waiting: the provider is still processing the payment.
    pub fn pending(&mut self) {
        if let Some(attempt) = &mut self.attempt {
            attempt.waiting = true;
        }
    }

    /// Handles a report that the attempt has not charged. A waiting attempt only stops waiting. Any
    /// other attempt ends, even if the report is out of date, and an open invoice is FAILED.
    /// Refused if there is no attempt.
    pub fn ends_without_charge(&mut self) -> Option<()> {
        if !std::mem::take(&mut self.attempt.as_mut()?.waiting) {
            self.status = Status::Failed;
            self.end_attempt();
        }
        Some(())
    }

    /// Records that the provider has cancelled the object, which ends the attempt.
    pub fn object_cancelled(&mut self) {
        self.drop_object();
        self.end_attempt();
    }

    /// Records a payment, and derives the status again. A repeated report changes nothing, even if
    /// the payment was struck. A payment through the recorded object ends the attempt and clears
    /// the object. It counts also after its attempt has ended.
    pub fn payment(&mut self, at: usize, amount: u8) {
        let entry = self.entries[at];
        if entry.amount > 0 && (!entry.struck || self.has(Rule::StruckStaysStruck)) {
            return;
        }
        self.change(|ledger| {
            ledger.entries[at].amount = amount;
            ledger.entries[at].struck = false;
            if ledger.object == Some(at as u8) {
                ledger.drop_object();
                ledger.attempt = None;
            }
        });
    }

    /// Records that `amount` of a payment was refunded in total.
    pub fn refund(&mut self, at: usize, amount: u8) {
        self.change(|ledger| ledger.entries[at].refunded = amount);
    }

    /// Records a lost dispute over `amount` of a payment. A dispute over all of it voids the
    /// payment.
    pub fn dispute(&mut self, at: usize, amount: u8) {
        let whole = !self.has(Rule::DisputeCountsItsAmount);
        self.change(|ledger| {
            let entry = &mut ledger.entries[at];
            entry.disputed = amount;
            entry.struck |= whole || amount == entry.amount;
        });
    }

    /// Voids ("strikes") a payment, so that it no longer counts.
    pub fn strike(&mut self, at: usize) {
        self.change(|ledger| ledger.entries[at].struck = true);
    }

    /// Records a credit note of one unit. Refused if nothing is due.
    pub fn credit(&mut self) -> Option<()> {
        (self.due() > 0).then(|| self.change(|ledger| ledger.credited += 1))
    }

    /// Cancels the invoice: keeps a part payment and gives up the rest. Refused if nothing is due.
    /// This withdraws the debt. An attempt is `withdrawn` by any change of the amount due,
    /// including this one.
    pub fn withdraw(&mut self) -> Option<()> {
        (self.due() > 0).then(|| self.change(|ledger| ledger.kept = Some(ledger.held())))
    }

    /// Reopens a FAILED or CANCELLED invoice, so that its unpaid rest is due again.
    pub fn requeue(&mut self) -> Option<()> {
        matches!(self.status, Status::Failed | Status::Cancelled).then(|| {
            self.change(|ledger| {
                ledger.kept = None;
                ledger.status = Status::Pending;
            });
        })
    }
}
