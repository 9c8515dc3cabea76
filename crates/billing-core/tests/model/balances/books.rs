//! The true debt and the true payments of one invoice, and which of them the ledger was told.
//! Judges the ledger by these alone.

use billing_core::*;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum PaymentState {
    /// An object of ours that the customer can complete.
    Payable,
    /// A debit that cannot be cancelled, and may fail.
    Moving,
    Paid,
    Cancelled,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum PaymentChannel {
    /// Through the object that this attempt has created.
    Attempt(u32),
    OtherProgram,
    Transfer,
}

pub struct Payment {
    pub id: String,
    pub way: PaymentChannel,
    pub amount: u64,
    pub money: PaymentState,
    pub reported: bool,
    /// It was reported before the last cancellation.
    pub known_at_cancellation: bool,
    /// The last report of the row has subtracted it.
    pub booked: bool,
    pub struck: bool,
    pub refunded: u64,
    /// The part of `refunded` that the merchant gave back because it was too much.
    pub refunded_excess: u64,
    pub disputed: u64,
}

#[derive(Default)]
pub struct Books {
    /// The invoice less its credit notes, or less what the table has written off.
    pub debt: u64,
    /// The merchant has cancelled the invoice when this much was paid.
    pub cancelled_at: Option<u64>,
    /// A report of the row has said that it owes nothing.
    pub row_is_closed: bool,
    pub payments: Vec<Payment>,
    /// After a refund, a payment was lost or the invoice was requeued. The refund may then count as
    /// a gift or as the return of an excess.
    pub refund_is_unclear: bool,
}

/// The sum to refund, or the one about which the ledger asks whether the merchant keeps it.
pub fn named_excess(view: &InvoiceView) -> u64 {
    match &view.next_step {
        Some(step) if step.kind == NextStepKind::KeepOrRefund => step.amount,
        _ => view.balance.to_refund,
    }
}

impl Books {
    /// Over the payments that the ledger or the table has shown.
    fn sum(&self, part: impl Fn(&Payment) -> u64) -> u64 {
        let shown = |payment: &&Payment| (payment.reported || payment.booked) && !payment.struck;
        self.payments.iter().filter(shown).map(part).sum()
    }

    pub fn paid(&self) -> u64 {
        self.sum(|payment| payment.amount - payment.disputed)
    }

    pub fn refunded(&self) -> u64 {
        self.sum(|payment| payment.refunded)
    }

    /// What has paid the debt. A refund that the merchant gave as a gift takes nothing from it.
    pub fn covered(&self) -> u64 {
        self.paid() - self.sum(|payment| payment.refunded_excess)
    }

    pub fn excess(&self) -> u64 {
        let owed = self.cancelled_at.unwrap_or(self.debt).min(self.debt);
        (self.paid() - self.refunded()).saturating_sub(owed)
    }

    /// Whether only transfers are left of the money since the cancellation, and the debt has room
    /// for them. The ledger then names no sum to refund.
    fn may_keep_transfers(&self) -> bool {
        let at_provider = self.sum(|payment| {
            if payment.way == PaymentChannel::Transfer || payment.known_at_cancellation {
                0
            } else {
                payment
                    .amount
                    .saturating_sub(payment.refunded + payment.disputed)
            }
        });
        at_provider == 0 && self.paid() - self.refunded() <= self.debt
    }

    /// The most that billingd may charge now.
    pub fn chargeable(&self) -> u64 {
        let owed_again = if self.refund_is_unclear {
            self.refunded()
        } else {
            0
        };
        match self.cancelled_at {
            Some(_) => 0,
            None => self.debt.saturating_sub(self.paid() - owed_again),
        }
    }

    pub fn judge(&self, view: &InvoiceView) {
        let attempt = view.open_attempt.as_ref();
        let is_withdrawn =
            attempt.is_some_and(|open_attempt| open_attempt.state == AttemptState::Withdrawn);
        let is_closed = matches!(view.status, InvoiceStatus::Paid | InvoiceStatus::Cancelled);
        for object in self
            .payments
            .iter()
            .filter(|payment| payment.money == PaymentState::Payable)
        {
            let recorded = view.object.as_ref().map(ObjectId::as_str);
            assert_eq!(recorded, Some(&*object.id), "a payable object is forgotten");
            let is_wanted = !is_closed && object.amount <= self.chargeable();
            assert!(
                is_wanted || view.closing_object || is_withdrawn,
                "{} stays payable",
                object.id
            );
        }
        if view.status == InvoiceStatus::Paid {
            assert!(
                self.covered() >= self.debt,
                "PAID with {} of {}",
                self.covered(),
                self.debt
            );
        }
        if view.status == InvoiceStatus::Cancelled {
            assert!(
                self.cancelled_at.is_some() || self.row_is_closed || self.debt == 0,
                "the debt is given up"
            );
        }
        // A row names only what is open, so its sums may differ while a payment is in question.
        if view.source.is_some() {
            return;
        }
        let balance = view.balance;
        assert_eq!(
            (balance.paid, balance.refunded),
            (self.paid(), self.refunded())
        );
        match self.cancelled_at {
            Some(_) if self.may_keep_transfers() && self.excess() > 0 => {
                let held = balance.paid - balance.refunded;
                assert!(held >= balance.owed + self.excess(), "{balance:?}");
                // The question waits for the end of an attempt.
                assert!(attempt.is_some() || named_excess(view) > 0, "{view:?}");
            }
            Some(_) => assert!(balance.to_refund >= self.excess(), "{balance:?}"),
            None => assert_eq!(balance.to_refund, self.excess(), "{balance:?}"),
        }
        let is_needless = view.status == InvoiceStatus::Review && named_excess(view) == 0;
        assert!(!is_needless, "REVIEW without a reason");
    }
}
