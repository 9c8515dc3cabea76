//! The sums of an invoice, once it is known what each refund was for.
//!
//! ```text
//! owed      = debt - credit notes, or what a cancellation or an operator has left of that
//! paid      = payments, transfers and other money - lost disputes - shares of other invoices
//! covered   = paid - the refunds that returned an overpayment
//! due       = owed - covered - gap
//! to refund = paid - all refunds - owed
//! ```
//!
//! So a refund that was a gift is never due again. A row without a total may leave open how much is
//! owed. Then the least is charged, and only money above the most is refunded. An own invoice has
//! the simpler sums of `own_sum.rs`.

use billing_types::currency::Currency;
use billing_types::entry::Balance;
use billing_types::journal::Fact;

use crate::book::{Book, Cancellation, Returned, standing_facts};
use crate::debt_with_total::kept_with_total;
use crate::debt_without_total::RowHistory;
use crate::gap::shortfall;
use crate::line::Line;
use crate::own_sum;
use crate::sums::Sums;

/// The facts that count, with the history of the invoice's row if it has one.
#[derive(Clone, Default)]
pub(crate) struct Reading {
    pub(crate) book: Book,
    pub(crate) row: Option<RowHistory>,
}

impl Reading {
    /// Reads the facts whose position `is_known` selects.
    pub(crate) fn new(
        journal: &[Fact],
        currency: Option<Currency>,
        is_known: impl Fn(usize) -> bool,
    ) -> Self {
        let facts = standing_facts(journal, is_known);
        let book = Book::new(&facts, currency);
        let row = match book.total {
            Some(_) => None,
            None => RowHistory::new(journal, &facts, &book),
        };
        Self { book, row }
    }

    /// All sums are 0 until the debt is stated.
    pub(crate) fn sums(&self, returned: &Returned) -> Sums {
        let book = &self.book;
        let Some(debt) = book.debt() else {
            return Sums::default();
        };
        if book.has_one_sum {
            return own_sum::sums(book, returned);
        }
        let total = book.stated_total();
        let debt = total.map_or(debt, |total| total.total);
        // A person's total is net of all credit notes.
        let credited: u64 = book
            .credit_notes()
            .filter(|_| !total.is_some_and(|total| total.is_by_person))
            .map(|note| note.amount)
            .sum();
        let other = book.other_money();
        let paid = other + book.payments().map(Line::worth).sum::<u64>();
        let refunded: u64 = book.payments().map(|payment| payment.refunded).sum();
        let given_back: u64 = book.refunds().map(|refund| returned.by(refund)).sum();
        let covered = paid.saturating_sub(given_back);
        let kept = book
            .cancellation
            .map(|cancellation| kept_by(book, cancellation, returned));
        let kept = total.map_or(kept, |total| kept_with_total(book, total, kept));

        let row = self
            .row
            .as_ref()
            .map(|row| row.debt(book, returned, credited, covered, kept));
        let (whole, least, most) = match &row {
            Some(row) => (row.whole, row.least, row.most),
            None => {
                let whole = debt.saturating_sub(credited);
                let given_up = kept.map(|kept| kept.min(whole).min(covered));
                let owed = book.accepted.or(given_up).unwrap_or(whole);
                (whole, owed, owed)
            }
        };

        // An accepted sum never makes more due than the invoice or its row does.
        let is_closed = row.as_ref().is_some_and(|row| row.is_closed);
        let collectable = if is_closed { 0 } else { least.min(whole) };
        // A bank can take back an overpayment that was refunded, so the customer has it twice. A
        // cancellation gives that up too, and a row states its own amount.
        let overdrawn = match (&row, kept) {
            (None, None) => given_back.saturating_sub(paid + credited.saturating_sub(debt)),
            _ => 0,
        };
        let uncovered = collectable.saturating_sub(covered) + overdrawn;
        let shortfall = shortfall(book, returned, whole.saturating_sub(other));
        let gap = uncovered.min(shortfall);
        let mut balance = Balance::default();
        balance.owed = least;
        balance.credited = credited;
        balance.paid = paid;
        balance.refunded = refunded;
        balance.disputed = book.payments().map(|payment| payment.lost).sum();
        balance.due = uncovered - gap;
        balance.to_refund = paid.saturating_sub(refunded + most);
        balance.gap = gap;
        Sums {
            balance,
            whole,
            covered,
            shortfall,
            row,
            own: None,
            is_own_paid: false,
        }
    }
}

/// What the merchant keeps at a cancellation: the payments that the ledger knew then, less what
/// banks take from them at any time, and less the overpayments that went back from them by then.
///
/// An invoice of 86 is cancelled with 33 paid, and 53 more arrive. If a bank then takes 11 of the
/// 33 back, 22 are owed, and all 53 are to be refunded.
fn kept_by(book: &Book, cancellation: Cancellation, returned: &Returned) -> u64 {
    let kept = || book.payments().filter(|line| cancellation.keeps(line));
    let is_earlier =
        |line: &Line| line.counts_since < cancellation.position || cancellation.has_missed(line);
    let given_back = kept()
        .flat_map(|payment| book.returns_of(payment.id()))
        .filter(|line| line.is_refund() && is_earlier(line));
    kept()
        .map(Line::worth)
        .sum::<u64>()
        .saturating_sub(given_back.map(|refund| returned.by(refund)).sum())
}
