//! What clients and operators see of an account's entries and of its cancellation.

use billing_types::journal::Origin;
use billing_types::{EntryKind, EntryView, OwnSum, StopReason};

use crate::account::Account;
use crate::line::Line;

impl Line {
    /// Whether it is a transfer, but no share, and no payment that the provider shows.
    pub fn is_typed_transfer(&self) -> bool {
        *self.kind() == EntryKind::Transfer && self.posting.share_of.is_none() && !self.is_verified
    }

    /// Whether a person has recorded the entry, and the provider does not show it. Only such an
    /// entry can be undone or corrected. A share changes with its split.
    pub fn is_typed(&self, account: &Account) -> bool {
        let payment = self.kind().payment().and_then(|id| account.book.line(id));
        let is_of_transfer = payment.is_some_and(Line::is_typed_transfer);
        match self.kind() {
            EntryKind::Transfer => self.is_typed_transfer(),
            EntryKind::CreditNote => true,
            EntryKind::Refund { .. } | EntryKind::Dispute { .. } if is_of_transfer => true,
            _ => self.origin == Origin::Operator && !self.is_verified,
        }
    }
}

impl Account {
    /// Returns the entries as clients see them, the oldest first.
    pub fn entry_views(&self) -> Vec<EntryView> {
        let view = |line: &Line| {
            let mut view = EntryView::new(line.id().clone(), line.kind().clone(), line.amount);
            view.currency = line.posting.currency.or(self.book.currency);
            view.at = line.at();
            view.day = line.posting.date.and_then(|date| date.day);
            view.test = line.posting.test;
            view.own = line.posting.own;
            view.struck = line.void.is_some() || line.is_all_lost();
            view.void = line.void.map(|void| void.reason);
            view.in_question = self.question_about(line.id()).is_some();
            view.counted_by_source = self.is_listed(line.id());
            view.moved = line.moved;
            view.split_from = line.posting.share_of.clone();
            view.is_debit = line.is_debit;
            view.is_typed = line.is_typed(self);
            view.provider_customer = line
                .paid_by
                .as_ref()
                .map(|paid_by| paid_by.customer.provider_id.clone());
            view
        };
        self.book.lines.iter().map(view).collect()
    }

    /// Why a worker has cancelled the invoice, if one has.
    pub fn stop_reason(&self) -> Option<StopReason> {
        let by_row = self
            .book
            .cancellation
            .is_some_and(|cancelled| cancelled.by_row);
        by_row.then_some(StopReason::RowClosed)
    }

    /// As [`Account::stop_reason`], and also for a void row with a total, which needs no
    /// cancellation.
    pub fn shown_stop_reason(&self) -> Option<StopReason> {
        let by_row = self.is_void() && self.book.cancellation.is_none() && !self.is_paid();
        self.stop_reason()
            .or(by_row.then_some(StopReason::RowClosed))
    }

    /// Whether transfers have paid a cancelled invoice. Only the merchant knows whether they go
    /// back. A payment at the provider keeps its sum to refund, by which applications refund it.
    pub fn is_cancelled_debt_paid(&self) -> bool {
        let was_given_up = |own: OwnSum| -own.open <= own.given_up;
        self.fits_cancelled_debt()
            && self.sums.own.is_none_or(was_given_up)
            && self
                .payments_after_cancellation()
                .all(Line::is_typed_transfer)
    }

    /// Returns the payments and transfers that still have money, and that no cancellation keeps.
    pub fn payments_after_cancellation(&self) -> impl Iterator<Item = &Line> {
        let cancellation = self.book.cancellation;
        self.book.payments().filter(move |line| {
            line.left() > 0 && !cancellation.is_some_and(|cancelled| cancelled.keeps(line))
        })
    }
}
