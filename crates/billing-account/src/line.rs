//! One entry of a journal, with all that later facts have said about it.

use billing_types::entry::{EntryKind, PayingCustomer, VoidReason};
use billing_types::ids::{Reference, WallTime};
use billing_types::journal::{Doubt, Origin, Posting};

/// An entry as the later facts have left it.
#[derive(Clone)]
pub struct Line {
    pub posting: Posting,
    /// Of the fact that has recorded it.
    pub position: usize,
    pub origin: Origin,
    /// Of the newest fact that has recorded, corrected or voided it.
    pub changed_at: usize,
    /// The same, without the corrections of its date alone.
    pub(crate) sum_changed_at: usize,
    /// Of the fact that has recorded it, or has let it count again.
    pub counts_since: usize,
    /// 0: it has no amount, and the debt is not stated yet.
    pub amount: u64,
    pub void: Option<Void>,
    /// An operator has undone it, even if a correction has brought it back since.
    pub was_retracted: bool,
    /// False if it is void, or is a refund or dispute of a void payment.
    pub counts: bool,
    /// With the position of the fact that has raised it.
    pub doubt: Option<(Doubt, usize)>,
    pub is_debit: bool,
    /// The provider has reported it.
    pub is_verified: bool,
    /// A cancellation keeps this payment, although it was reported later.
    pub(crate) is_kept: bool,
    /// For a refund: the part that has returned an overpayment, by an operator's word.
    pub explained: Option<u64>,
    /// The position of that word.
    pub(crate) explained_at: usize,
    /// For a refund: the least that was a gift, by an operator's word.
    pub sure_gift: u64,
    /// For a refund: see [`billing_types::FactKind::RefundAssumed`].
    pub(crate) assumed: Option<u64>,
    /// For a payment: what refunds, lost disputes and splits have taken from it.
    pub refunded: u64,
    pub lost: u64,
    pub moved: u64,
    /// For another program's payment, if a gate has named its customer.
    pub paid_by: Option<PaidBy>,
    /// It is void until an operator says whether this payment by another customer counts.
    pub is_payer_asked: bool,
}

/// The customer who has made a payment.
#[derive(Clone)]
pub struct PaidBy {
    pub customer: PayingCustomer,
    /// Of the fact that has named the customer.
    pub(crate) position: usize,
    pub(crate) is_payer: bool,
    pub(crate) is_accepted: bool,
}

/// Why an entry does not count.
#[derive(Clone, Copy)]
pub struct Void {
    pub reason: VoidReason,
    pub position: usize,
}

impl Line {
    pub fn id(&self) -> &Reference {
        &self.posting.id
    }

    pub fn kind(&self) -> &EntryKind {
        &self.posting.kind
    }

    pub fn at(&self) -> Option<WallTime> {
        self.posting.date.map(|date| date.at)
    }

    pub fn is_refund(&self) -> bool {
        matches!(self.kind(), EntryKind::Refund { .. })
    }

    pub(crate) fn is_credit_note(&self) -> bool {
        *self.kind() == EntryKind::CreditNote
    }

    pub fn is_dispute(&self) -> bool {
        matches!(self.kind(), EntryKind::Dispute { .. })
    }

    /// Whether it is a payment of which the bank has taken everything back.
    pub fn is_all_lost(&self) -> bool {
        self.lost > 0 && self.lost == self.amount
    }

    /// Whether it is a payment or transfer of which the merchant still has something.
    pub fn is_received(&self) -> bool {
        self.kind().is_money_in() && self.counts && !self.is_all_lost()
    }

    /// Whether it is a transfer, or a payment that billingd has not made.
    pub fn is_from_outside(&self) -> bool {
        self.kind().is_money_in() && !self.posting.own
    }

    /// A payment less its lost disputes and the shares of other invoices.
    pub(crate) fn worth(&self) -> u64 {
        self.amount.saturating_sub(self.lost + self.moved)
    }

    /// How much of a payment can still be refunded or given to another invoice.
    pub fn left(&self) -> u64 {
        if self.counts {
            self.worth().saturating_sub(self.refunded)
        } else {
            0
        }
    }
}
