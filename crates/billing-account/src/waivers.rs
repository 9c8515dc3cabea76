//! Says what the ledger or a person may give up on an own invoice. Changes nothing.

use billing_types::journal::Fact;

use crate::account::Account;
use crate::goodwill::{plain_refunds, unexplained};
use crate::line::Line;
use crate::own_sum::{waived, whole_at};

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
