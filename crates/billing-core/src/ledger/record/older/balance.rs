//! Computes the entries and the balance of a record without a journal, by the rules of release 4.
//! Changes nothing.

use std::borrow::Cow;

use billing_types::entry::{Closing, Row};
use billing_types::legacy_entry::{Decision, Entry, Question};
use billing_types::{
    AmountMinor, Balance, EntryKind, EntryView, InvoiceId, Reference, ReviewReason, WallTime, rule,
};

use crate::ledger::record::state::Invoice;

/// A [`Balance`] with the sums that only the rules need.
#[derive(Clone, Copy, Default)]
pub(crate) struct BalanceSums {
    pub balance: Balance,
    /// What would be owed without a cancellation or an operator's decision.
    pub whole: u64,
    /// `Balance::paid` without the overpayments that were refunded.
    pub kept: u64,
}

impl BalanceSums {
    /// The part of the whole debt that no money covers.
    pub fn lacking(&self) -> u64 {
        self.whole.saturating_sub(self.kept)
    }
}

impl Invoice {
    /// Whether the rules of balances have changed this record. Until then its entries and its
    /// decision follow from the fields of release 2.
    pub(crate) fn has_entries_v4(&self) -> bool {
        self.extension.entries.is_some()
    }

    /// Returns the entries, the oldest first. The payments and transfers that are not struck are
    /// those of `charges`.
    pub(crate) fn entries_v4(&self) -> Cow<'_, [Entry]> {
        self.assert_is_older();
        match &self.extension.entries {
            Some(entries) => Cow::Borrowed(entries),
            None => self
                .charges
                .iter()
                .map(|charge| self.as_entry(charge))
                .collect(),
        }
    }

    pub(crate) fn decision_v4(&self) -> Option<Decision> {
        self.assert_is_older();
        if self.has_entries_v4() {
            return self.extension.decision;
        }
        self.decision_of_release_2()
    }

    /// Whether an operator or the table has given up the unpaid rest.
    pub(crate) fn is_given_up_v4(&self) -> bool {
        self.is_cancelled_v4() || self.closed_by_v4().is_some()
    }

    pub(crate) fn closing_v4(&self) -> Option<Closing> {
        self.extension.row.as_ref()?.closing
    }

    /// The payments that the closed row counts. None: it is open, or it is paid by money that has
    /// gone back without its knowledge. Then the debt stands.
    pub(crate) fn closed_by_v4(&self) -> Option<&[Reference]> {
        let ids = self.extension.row.as_ref()?.closed_by.as_deref()?;
        let is_uncounted_loss = |entry: &Entry| match &entry.kind {
            _ if entry.loss_counted => false,
            EntryKind::Dispute { payment } => {
                !entry.struck && ids.contains(payment) && !ids.contains(&entry.id)
            }
            EntryKind::Payment | EntryKind::Transfer => entry.struck && ids.contains(&entry.id),
            EntryKind::CreditNote | EntryKind::Refund { .. } => false,
        };
        let is_stale = self.closing_v4().is_none_or(|closing| !closing.is_void)
            && self.entries_v4().iter().any(is_uncounted_loss);
        (!is_stale).then_some(ids)
    }

    /// Whether the row may have taken this payment just before it was closed, or before its first
    /// report. No amount that the ledger has seen would show that.
    ///
    /// A row of 80 is paid by 50 and by a debit of 30 that is dated later. Only a void row proves
    /// by the date that the 30 were not owed.
    fn may_have_closed_with_v4(&self, payment: &Entry) -> bool {
        let second = |time: WallTime| time.0 / 1_000;
        // Providers date payments by the second. Release 3 took that of the closing for a later
        // one.
        let until = |closing: Closing| second(closing.at) + u64::from(!self.is_of_release_3());
        let is_before = |closing: Closing| payment.at.map(second) < Some(until(closing));
        let is_paid = |closing: Closing| !closing.is_void && !self.is_of_release_3();
        let row = self.extension.row.as_ref();
        // A dispute of any payment opens the row again. The shop may then book our 80 by hand.
        let is_dispute =
            |entry: &Entry| matches!(entry.kind, EntryKind::Dispute { .. }) && !entry.struck;
        let is_part = Some(self.amount_of_v4(payment)) < self.row_open().map(AmountMinor::get);
        let may_be_unlisted = |row: &Row| {
            if payment.own {
                !self.is_of_release_3() && self.entries_v4().iter().any(is_dispute)
            } else {
                // The shop books 2 on a row of 95, and voids the rest before a worker has read the
                // 93.
                row.remainder || (is_part && !self.is_of_release_3())
            }
        };
        row.is_some_and(|row| may_be_unlisted(row) && row.closed_by.is_some())
            && self
                .closing_v4()
                .is_some_and(|closing| is_before(closing) || is_paid(closing))
    }

    /// Whether the table counts this payment.
    pub(crate) fn is_counted_v4(&self, payment: &Reference) -> bool {
        let row = self.extension.row.as_ref();
        row.is_some_and(|row| {
            row.closed_by
                .as_ref()
                .unwrap_or(&row.counted)
                .contains(payment)
        })
    }

    /// Returns the entry's amount in its own currency.
    pub(crate) fn amount_of_v4(&self, entry: &Entry) -> u64 {
        let invoiced = self.stated_amount();
        entry.amount.or(invoiced).map_or(0, AmountMinor::get)
    }

    /// What refunds and what disputes have taken from this payment.
    pub(crate) fn taken_from_v4(&self, entries: &[Entry], payment: &Entry) -> (u64, u64) {
        let mut refunded = 0;
        let mut disputed = 0;
        for entry in entries.iter().filter(|entry| !entry.struck) {
            match &entry.kind {
                EntryKind::Refund { payment: id } if *id == payment.id => {
                    refunded += self.amount_of_v4(entry);
                }
                EntryKind::Dispute { payment: id } if *id == payment.id => {
                    disputed += self.amount_of_v4(entry);
                }
                _ => {}
            }
        }
        let amount = self.amount_of_v4(payment);
        (refunded.min(amount), disputed.min(amount))
    }

    /// A payment less its disputes and the shares of other invoices.
    pub(crate) fn net_paid_v4(&self, entries: &[Entry], payment: &Entry) -> u64 {
        let disputed = if rule!(DisputeIsOwedAgain) {
            self.taken_from_v4(entries, payment).1
        } else {
            0
        };
        (self.amount_of_v4(payment) - disputed).saturating_sub(self.moved_from_v4(&payment.id))
    }

    pub(crate) fn balance_v4(&self) -> Balance {
        self.sums_v4().balance
    }

    pub(crate) fn sums_v4(&self) -> BalanceSums {
        self.assert_is_older();
        let Some(submission) = &self.submission else {
            return BalanceSums::default();
        };
        let entries = self.entries_v4();
        let row = self.extension.row.as_deref();
        let mut balance = Balance::default();
        let closed_by = self.closed_by_v4();
        let is_given_up = self.is_given_up_v4();
        let mut kept = 0;
        let mut counted = 0;
        let mut counted_at_close = 0;
        let mut counted_excess = 0;
        let mut perhaps_owed = 0;
        let mut perhaps_closed_with = 0;
        let mut is_debt_unsure = false;
        let mut unbooked_disputes = 0;
        for entry in entries.iter() {
            let amount = self.amount_of_v4(entry);
            if entry.kind == EntryKind::CreditNote && !entry.struck {
                balance.credited += amount;
                is_debt_unsure |= entry.question.is_some();
            }
            // The table has subtracted a payment that it counts, and not added this part again yet.
            if let EntryKind::Dispute { payment } = &entry.kind
                && !(entry.struck || entry.loss_counted)
                && row.is_some_and(|row| row.counted.contains(payment))
            {
                counted += amount;
                unbooked_disputes += amount;
            }
            if !entry.is_money_in(submission.currency) {
                continue;
            }
            let (refunded, disputed) = self.taken_from_v4(&entries, entry);
            balance.disputed += disputed;
            let paid = self.net_paid_v4(&entries, entry);
            let excess = if rule!(RefundIsNotOwedAgain) {
                entry.refunded_excess(&entries)
            } else {
                refunded
            };
            // The table has subtracted it, so it is no part of the open amount.
            if row.is_some_and(|row| row.counted.contains(&entry.id))
                && !(entry.struck && entry.loss_counted)
                && rule!(CountedPaymentNotSubtractedAgain)
            {
                counted += paid.saturating_sub(excess);
                counted_excess += paid.min(excess);
            }
            if entry.struck {
                continue;
            }
            balance.paid += paid;
            balance.refunded += refunded;
            kept += paid.saturating_sub(excess);
            if closed_by.is_some_and(|ids| ids.contains(&entry.id)) {
                counted_at_close += paid;
            }
            // If the row counts it, it was owed. A refund must not rest on a guess.
            if entry.question == Some(Question::Uncounted) {
                if self.may_have_closed_with_v4(entry) {
                    perhaps_closed_with += paid;
                } else {
                    perhaps_owed += paid;
                }
            } else if matches!(
                entry.question,
                Some(Question::OtherDebt | Question::AboveDebt)
            ) {
                is_debt_unsure = true;
            } else if !is_given_up && self.is_counted_v4(&entry.id) {
                // `counted` lacks this part, and it must not be refunded twice.
                perhaps_owed += excess;
            }
        }
        let open = row
            .and_then(|row| row.open)
            .unwrap_or(submission.amount)
            .get();
        let whole = (open + counted).saturating_sub(balance.credited);
        // 30 of 80 were paid when the rest was given up, so 30 were owed. That is never more than
        // the debt, and never more than the money that has stayed.
        let owed_with = |counted: u64| {
            let whole = (open + counted).saturating_sub(balance.credited);
            let given_up = |at_most: u64| at_most.max(counted_at_close).min(whole).min(kept);
            match self.decision_v4() {
                Some(Decision::Accepted { owed }) => owed,
                // The row still counts a kept payment of 33, although a bank has taken 11 of it.
                Some(Decision::Cancelled { kept, .. })
                    if self.extension.kept_payments.is_some() =>
                {
                    given_up(kept.max(counted - unbooked_disputes))
                }
                Some(Decision::Cancelled { kept, .. }) => given_up(kept.max(counted)),
                None if closed_by.is_some() => given_up(0),
                None => whole,
            }
        };
        let owed_most = owed_with(counted + counted_excess);
        balance.owed = owed_with(counted);
        // An accepted sum never makes more due than the invoice or its row does.
        let at_most = if closed_by.is_some() { 0 } else { whole };
        let uncovered = balance.owed.min(at_most).saturating_sub(kept);
        balance.gap = uncovered.min(self.extension.gap.map_or(0, AmountMinor::get));
        balance.due = uncovered - balance.gap;
        if is_given_up {
            // Only the sum by which the row has fallen can be a payment that it took.
            perhaps_owed = perhaps_owed.min(submission.amount.get().saturating_sub(open + counted));
            // A row was open with 15 after a payment of 28, and 53 more have closed it. A refund of
            // 2 from the 28 leaves 36 to refund, not 38.
            if !self.is_of_release_3() {
                perhaps_owed += owed_most - balance.owed;
            }
        }
        let not_to_refund = balance.refunded + balance.owed + perhaps_owed + perhaps_closed_with;
        if !is_debt_unsure {
            balance.to_refund = balance.paid.saturating_sub(not_to_refund);
        }
        BalanceSums {
            balance,
            whole,
            kept,
        }
    }

    pub(crate) fn review_reason_v4(&self, balance: &Balance) -> Option<ReviewReason> {
        let entries = self.entries_v4();
        let question = entries
            .iter()
            .find_map(|entry| entry.question.filter(|_| !entry.struck));
        let overpaid = balance.to_refund > 0 && rule!(OverpaymentReviewed);
        match question {
            _ if overpaid && self.is_given_up_v4() => Some(ReviewReason::WasCancelled),
            _ if overpaid && self.charges.len() > 1 => Some(ReviewReason::SecondCharge),
            Some(Question::NotSubmitted | Question::OtherDebt) => Some(ReviewReason::NotSubmitted),
            Some(Question::AttemptNotOpen) => Some(ReviewReason::AttemptNotOpen),
            Some(
                Question::OtherSum | Question::Uncounted | Question::Short | Question::AboveDebt,
            ) => Some(ReviewReason::OtherSum),
            None => (overpaid || self.share_question().is_some()).then_some(ReviewReason::OtherSum),
        }
    }

    /// Whether all that is unclear is if the row's amount counts a dispute.
    pub(crate) fn questions_only_disputes_v4(&self) -> bool {
        let entries = self.extension.entries.as_deref().unwrap_or_default();
        let mut in_question = entries
            .iter()
            .filter(|entry| entry.question.is_some() && !entry.struck);
        in_question.clone().next().is_some()
            && in_question.all(|entry| entry.kind.payment().is_some())
            && self.share_question().is_none()
            && self.balance_v4().to_refund == 0
    }

    /// Whether the bank has taken money back, or an operator has struck an entry.
    pub(crate) fn has_lost_money_v4(&self) -> bool {
        self.balance_v4().disputed > 0 || self.entries_v4().iter().any(|entry| entry.struck)
    }

    pub(crate) fn entry_views_v4(&self) -> Vec<EntryView> {
        let invoiced = self.currency();
        let view = |entry: &Entry| {
            let mut view = EntryView::new(
                entry.id.clone(),
                entry.kind.clone(),
                self.amount_of_v4(entry),
            );
            view.currency = entry.currency.or(invoiced);
            view.at = entry.at;
            view.test = entry.test;
            view.own = entry.own;
            view.struck = entry.struck;
            view.in_question = entry.question.is_some() && !entry.struck;
            view.moved = self.moved_from_v4(&entry.id);
            view.split_from = self.split_from_v4(&entry.id);
            view.counted_by_source = self.is_counted_v4(&entry.id);
            view
        };
        self.entries_v4().iter().map(view).collect()
    }

    pub(crate) fn is_cancelled_v4(&self) -> bool {
        matches!(self.decision_v4(), Some(Decision::Cancelled { .. }))
    }

    /// Returns how much of this payment an operator has given to other invoices.
    pub(crate) fn moved_from_v4(&self, id: &Reference) -> u64 {
        self.offers()
            .filter(|offer| offer.id == *id)
            .flat_map(|offer| &offer.shares)
            .map(|share| share.1)
            .sum()
    }

    /// Returns the invoice that has the whole payment, if the entry `id` is a share of one.
    pub(crate) fn split_from_v4(&self, id: &Reference) -> Option<InvoiceId> {
        self.extension
            .sharing
            .iter()
            .flat_map(|sharing| &sharing.received)
            .find(|payment| payment.1 == *id)
            .map(|payment| payment.0.clone())
    }
}
