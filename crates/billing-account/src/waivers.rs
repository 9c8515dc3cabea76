//! Says what the ledger or a person may give up on an own invoice. Changes nothing.

use billing_types::journal::Fact;

use crate::account::{Account, Question};
use crate::goodwill::{plain_refunds, unexplained};
use crate::line::Line;
use crate::own_sum::{covered_at, owed_at, waived, whole_at};

impl Account {
    /// Whether a refund can only be goodwill: one payment has paid the invoice, which was never
    /// overpaid or lowered.
    pub fn is_plainly_paid(&self) -> bool {
        let book = &self.book;
        let mut receipts = book.lines.iter().filter(|line| line.kind().is_money_in());
        let (Some(payment), None) = (receipts.next(), receipts.next()) else {
            return false;
        };
        let was_lowered = book
            .statements
            .windows(2)
            .any(|pair| pair[1].amount < pair[0].amount)
            || book.lines.iter().any(Line::is_credit_note)
            || book.cancellation.is_some()
            || !book.waivers.is_empty();
        self.is_paid()
            && self.questions.is_empty()
            && payment.amount.cast_signed() <= whole_at(book, payment.position)
            && !was_lowered
    }

    /// Whether only a higher total has caused the open sum: the money covers what was owed before
    /// that total, and none has gone back or was taken out of the books since.
    pub fn is_open_by_rise(&self) -> bool {
        let book = &self.book;
        let returned = &self.purposes.most;
        let covered = covered_at(book, returned, usize::MAX);
        let is_lost_since = |position: usize| {
            book.lines.iter().any(|line| {
                let has_gone_back = line.counts && (line.is_dispute() || returned.by(line) > 0);
                (has_gone_back && line.position > position)
                    || (line.kind().payment().is_none()
                        && line.void.is_some_and(|void| void.position > position))
            })
        };
        book.statements.windows(2).any(|pair| {
            pair[1].amount > pair[0].amount
                && covered >= owed_at(book, returned, pair[1].position - 1)
                && !is_lost_since(pair[1].position)
        })
    }

    /// Whether the invoice is paid whatever a person answers to its questions about entries.
    pub fn is_paid_beyond_doubt(&self) -> bool {
        // An attempt's payment pays the debt, whether its reported or its permitted amount is right.
        let is_only_too_high = |line: &Line| {
            line.posting.own
                && line.amount > self.sums.whole
                && self.book.has_currency(line)
                && self.question_about(line.id()) == Some(Question::OtherSum)
        };
        let lines = self.book.lines.iter();
        let doubted: u64 = lines
            .filter(|line| self.doubts(line.id()))
            .filter(|line| line.counts || line.kind().payment().is_some())
            .filter(|line| !is_only_too_high(line))
            .map(|line| line.amount)
            .sum();
        self.sums.is_own_paid
            && self.book.cancellation.is_none()
            && self.sums.excess() > 0
            && self.sums.excess() >= doubted
    }

    /// Returns each refund of which a part is unexplained, with that part.
    pub fn unexplained_refunds(&self, journal: &[Fact]) -> Vec<(&Line, u64)> {
        let returned = &self.purposes.most;
        plain_refunds(&self.book)
            .map(|refund| (refund, unexplained(journal, &self.book, returned, refund)))
            .filter(|(_, part)| *part > 0)
            .collect()
    }

    /// Returns what the waivers give up. The sum's line is lower if that much cannot be refunded.
    pub fn waived(&self) -> i64 {
        waived(&self.book, &self.purposes.most)
    }
}
