//! The shop's books of one invoice, which are the truth for the judge and the clerk. Nothing here
//! comes from billingd.

use crate::story::Purpose;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Kind {
    Payment,
    Transfer,
    CreditNote,
    ShareReceived,
    ShareGiven,
    Return,
    Refund,
    /// A payment in another currency, or its refund. No sum has it.
    Foreign,
}

/// Which entries a sum counts.
#[derive(Clone, Copy, PartialEq)]
pub enum View {
    /// What has happened.
    Real,
    /// What billingd was told, rightly or not.
    Reported,
    /// What billingd was rightly told.
    WithoutSlips,
}

#[derive(Clone, Debug)]
pub struct Entry {
    pub id: String,
    pub kind: Kind,
    pub amount: i64,
    /// The payment or transfer from which it takes money.
    pub source: Option<String>,
    /// False for a slip, and after a reversal.
    pub is_real: bool,
    is_reported: bool,
    /// billingd was told of its reversal, strike or undo.
    is_withdrawn: bool,
    /// For a refund: the overpayment that the shop has meant to return. Negative: money was missing.
    pub overpayment: i64,
    /// For a refund: the fees since then that the shop has not taken back.
    later_fees: i64,
    /// For a refund: a clerk has told billingd that it was a gift, and the shop stands by that.
    is_declared_gift: bool,
    /// It is from before release 9.
    is_old: bool,
}

impl Entry {
    fn counts(&self, view: View) -> bool {
        match view {
            View::Real => self.is_real,
            View::Reported => self.is_reported && !self.is_withdrawn,
            View::WithoutSlips => {
                self.counts(View::Reported)
                    && (self.is_real || matches!(self.kind, Kind::Return | Kind::Refund))
            }
        }
    }

    /// Returns the part of a refund that has returned no overpayment.
    pub fn goodwill(&self) -> i64 {
        self.amount - self.overpayment.clamp(0, self.amount)
    }
}

/// An application's cancellation after a reopening, which gives nothing up until a person confirms it.
#[derive(Clone, Copy, PartialEq)]
pub enum LateCancellation {
    Meant,
    /// A queue has delivered an earlier one again.
    Repeat,
}

#[derive(Default)]
pub struct Books {
    pub total: i64,
    pub is_cancelled: bool,
    /// A person has made the invoice due after it was paid or cancelled.
    pub was_reopened: bool,
    pub late_cancellation: Option<LateCancellation>,
    entries: Vec<Entry>,
    /// By cancellations and waivers.
    pub given_up: i64,
    /// From release 9, a lower total or a credit note first lowers what is due.
    pub lowers_due_first: bool,
    /// A person has typed a return, and nobody has asked for a new charge since.
    pub awaits_retry: bool,
}

impl Books {
    pub fn new(total: i64) -> Self {
        Self {
            total,
            ..Self::default()
        }
    }

    /// Adds a real entry of which billingd knows nothing yet.
    pub fn add(&mut self, id: &str, kind: Kind, amount: i64, source: Option<&str>) -> &mut Entry {
        let mut overpayment = self.held(View::Real) - self.owed(View::Real);
        if self.lowers_due_first {
            overpayment = overpayment.max(0);
        }
        self.entries.push(Entry {
            id: id.to_owned(),
            kind,
            amount,
            source: source.map(str::to_owned),
            is_real: true,
            is_reported: false,
            is_withdrawn: false,
            overpayment,
            later_fees: 0,
            is_declared_gift: false,
            is_old: !self.lowers_due_first,
        });
        self.entries.last_mut().expect("the new entry")
    }

    pub fn entry(&self, id: &str) -> Option<&Entry> {
        self.entries.iter().find(|entry| entry.id == id)
    }

    fn change(&mut self, id: &str, change: impl FnOnce(&mut Entry)) {
        if let Some(entry) = self.entries.iter_mut().find(|entry| entry.id == id) {
            change(entry);
        }
    }

    pub fn note_reported(&mut self, id: &str) {
        // A payment of the whole rest would end the question about a cancellation, so that counts now.
        let is_whole_rest = |entry: &Entry| {
            entry.kind == Kind::Payment
                && !entry.is_reported
                && entry.amount >= self.open(View::Reported)
        };
        if self.late_cancellation == Some(LateCancellation::Meant)
            && self.entry(id).is_some_and(is_whole_rest)
        {
            self.give_up_rest();
        }
        self.change(id, |entry| entry.is_reported = true);
    }

    pub fn note_withdrawn(&mut self, id: &str) {
        self.change(id, |entry| entry.is_withdrawn = true);
    }

    pub fn note_declared_gift(&mut self, id: &str) {
        self.change(id, |entry| entry.is_declared_gift = true);
    }

    /// Books all of a refund above `returned` as goodwill, in place of a plain waiver.
    pub fn book_as_goodwill(&mut self, id: &str, returned: i64) {
        let before = self.goodwill(View::Real);
        self.change(id, |entry| entry.overpayment = returned);
        self.given_up -= self.goodwill(View::Real) - before;
    }

    /// Books the goodwill of the reported refunds as a plain waiver. What is owed stays the same.
    pub fn book_gifts_as_waiver(&mut self) {
        let reported = self.real(Kind::Refund).filter(|refund| refund.is_reported);
        let refunds: Vec<Entry> = reported.cloned().collect();
        for refund in refunds {
            self.book_as_goodwill(&refund.id, refund.amount);
        }
    }

    pub fn reverse(&mut self, id: &str) {
        self.change(id, |entry| entry.is_real = false);
    }

    /// Returns the real entries of a kind, the oldest first.
    pub fn real(&self, kind: Kind) -> impl DoubleEndedIterator<Item = &Entry> {
        let entries = self.entries.iter();
        entries.filter(move |entry| entry.kind == kind && entry.is_real)
    }

    /// Whether billingd was told of all that is real, and of nothing else.
    pub fn is_reported(&self) -> bool {
        let mut entries = self.entries.iter();
        entries.all(|entry| entry.counts(View::Real) == entry.counts(View::Reported))
    }

    /// Whether there has ever been a return or a refund.
    pub fn has_money_back(&self) -> bool {
        let mut entries = self.entries.iter();
        entries.any(|entry| matches!(entry.kind, Kind::Return | Kind::Refund))
    }

    /// Returns a payment in another currency that the shop still has.
    pub fn foreign_money(&self) -> Option<&Entry> {
        let mut entries = self.real(Kind::Foreign);
        entries.find(|entry| entry.source.is_none() && self.left(&entry.id) > 0)
    }

    pub fn has_unreported_refund(&self) -> bool {
        self.real(Kind::Refund).any(|refund| !refund.is_reported)
    }

    /// Returns how much of this payment or transfer has gone back or on, by entries of this kind.
    pub fn taken(&self, id: &str, kind: Kind) -> i64 {
        self.real(kind)
            .filter(|entry| entry.source.as_deref() == Some(id))
            .map(|entry| entry.amount)
            .sum()
    }

    /// Returns how much of this payment or transfer the shop still has.
    pub fn left(&self, id: &str) -> i64 {
        let receipt = self.entry(id).filter(|entry| entry.is_real);
        receipt.map_or(0, |receipt| self.left_in(View::Real, receipt))
    }

    fn left_in(&self, view: View, receipt: &Entry) -> i64 {
        let entries = self.entries.iter();
        let gone: i64 = entries
            .filter(|entry| entry.counts(view) && entry.source.as_ref() == Some(&receipt.id))
            .map(|entry| entry.amount)
            .sum();
        receipt.amount - gone
    }

    fn counted(&self, view: View, kind: Kind) -> impl Iterator<Item = &Entry> {
        let entries = self.entries.iter();
        entries.filter(move |entry| entry.kind == kind && entry.counts(view))
    }

    pub fn sum(&self, view: View, kind: Kind) -> i64 {
        self.counted(view, kind).map(|entry| entry.amount).sum()
    }

    /// Returns the total less the credit notes.
    pub fn billed(&self, view: View) -> i64 {
        (self.total - self.sum(view, Kind::CreditNote)).max(0)
    }

    pub fn goodwill(&self, view: View) -> i64 {
        self.counted(view, Kind::Refund).map(Entry::goodwill).sum()
    }

    /// It is negative if the shop has given more away than it has billed.
    pub fn owed(&self, view: View) -> i64 {
        self.billed(view) - self.given_up - self.goodwill(view)
    }

    pub fn held(&self, view: View) -> i64 {
        let sum = |kind| self.sum(view, kind);
        let came = sum(Kind::Payment) + sum(Kind::Transfer) + sum(Kind::ShareReceived);
        came - sum(Kind::ShareGiven) - sum(Kind::Return) - sum(Kind::Refund)
    }

    /// Returns what the customer must still pay. Negative: the shop must refund that much, which is
    /// never more than is left of the payments and transfers.
    pub fn open(&self, view: View) -> i64 {
        let receipts = [Kind::Payment, Kind::Transfer, Kind::ShareReceived].into_iter();
        let refundable: i64 = receipts
            .flat_map(|kind| self.counted(view, kind))
            .map(|receipt| self.left_in(view, receipt).max(0))
            .sum();
        (self.owed(view) - self.held(view)).max(-refundable)
    }

    /// The shop gives up the open sum, as far as it knows that sum.
    pub fn give_up_rest(&mut self) {
        self.given_up += self.open(View::Reported).max(0);
        self.late_cancellation = None;
    }

    /// Notes that the shop bills this much more.
    pub fn note_rise(&mut self, rise: i64) {
        for entry in &mut self.entries {
            entry.later_fees += rise;
        }
    }

    /// Notes that the shop bills this much less. The fall first lowers what is due, then takes the
    /// place of its waivers, and then takes later fees back.
    /// The rest is the reason of a goodwill refund if the shop has meant
    /// that, or if both amounts are the same.
    pub fn note_fall(&mut self, amount: i64, purpose: Purpose) {
        let open = self.owed(View::WithoutSlips) + amount - self.held(View::WithoutSlips);
        // A stored refund keeps its meaning, so a fall can still be its reason.
        let has_old_gift = self
            .real(Kind::Refund)
            .any(|refund| refund.is_old && refund.goodwill() > 0);
        let due = if self.lowers_due_first && (!has_old_gift || self.given_up > 0) {
            open.clamp(0, amount)
        } else {
            0
        };
        for entry in &mut self.entries {
            entry.later_fees = (entry.later_fees - due).max(0);
        }
        let amount = amount - due;
        let fall = (amount - self.given_up).max(0);
        self.given_up -= amount - fall;
        let rest = |entry: &Entry| (fall - entry.later_fees).max(0);
        let is_gift = |entry: &Entry| {
            entry.kind == Kind::Refund
                && entry.is_real
                && !entry.is_declared_gift
                && entry.goodwill() > 0
        };
        let has_its_amount = |entry: &Entry| is_gift(entry) && rest(entry) == entry.amount;
        // Of equal refunds, the oldest.
        let same = (0..self.entries.len())
            .rev()
            .filter(|position| has_its_amount(&self.entries[*position]))
            .max_by_key(|position| self.entries[*position].goodwill());
        let newest = self.entries.iter().rposition(is_gift);
        if let Some(position) = same.or(newest.filter(|_| purpose == Purpose::ExplainsRefund)) {
            let refund = &mut self.entries[position];
            refund.overpayment += rest(refund);
        }
        for entry in &mut self.entries {
            entry.later_fees = (entry.later_fees - fall).max(0);
        }
    }
}
