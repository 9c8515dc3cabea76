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
//! owed. Then the least is charged, and only money above the most is refunded.

use super::book::{Book, Cancellation, Line, Returned, standing_facts};
use crate::currency::Currency;
use crate::entry::{Balance, EntryKind};
use crate::journal::{Doubt, Fact};
use crate::ledger::rows::debt_with_total::kept_with_total;
use crate::ledger::rows::debt_without_total::{RowDebt, RowHistory};
use crate::reply::InvoiceStatus;
use crate::rule;

/// The facts that count, with the history of the invoice's row if it has one.
#[derive(Clone, Default)]
pub(crate) struct Reading {
    pub book: Book,
    pub row: Option<RowHistory>,
}

/// A [`Balance`] with the sums that only the rules need.
#[derive(Clone, Default)]
pub(crate) struct Sums {
    pub balance: Balance,
    /// What would be owed without a cancellation or an operator's decision.
    pub whole: u64,
    /// `Balance::paid` without the overpayments that were refunded.
    pub covered: u64,
    /// The gap, also if a cancellation has given it up.
    pub shortfall: u64,
    pub row: Option<RowDebt>,
}

impl Sums {
    /// The part of the whole debt that no money covers.
    pub fn lacking(&self) -> u64 {
        self.whole
            .saturating_sub(self.covered)
            .max(self.balance.due)
    }

    /// The money above the least that is owed. Unlike the sum to refund, it includes payments that
    /// a row may count.
    pub fn excess(&self) -> u64 {
        let balance = &self.balance;
        balance.paid.saturating_sub(balance.refunded + balance.owed)
    }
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

/// The gap: what stays unpaid after a payment of ours that came before the debt was stated, or
/// before a PAID invoice was corrected. Both happen only after a restore.
///
/// Each payment of ours took all that was due. If we charged 6 and the debt is 10, the restore has
/// lost a transfer or credit note of 4. Those 4 are not charged, unless an operator says that the
/// debt has risen since.
fn shortfall(book: &Book, returned: &Returned, whole: u64) -> u64 {
    let statements = &book.statements;
    let nth = statements
        .iter()
        .rposition(|statement| statement.status == InvoiceStatus::Paid)
        .unwrap_or(0);
    if book.shortfall_owed_at > Some(statements[nth].position) {
        return 0;
    }
    let is_foreign = |line: &Line| {
        matches!(
            line.doubt,
            Some((Doubt::OtherDebt | Doubt::NotSubmitted, _))
        )
    };
    let ours = book
        .payments()
        .filter(|line| line.posting.own && !is_foreign(line))
        .filter(|line| line.position < statements[nth].position)
        .max_by_key(|line| line.at());
    // A later rise of the debt is due.
    let lowest = statements[nth..].iter().map(|later| later.amount).min();
    let rise = book.debt().unwrap_or(0) - lowest.unwrap_or(0);
    match ours {
        Some(payment) if rule!(GapNeverCharged) => {
            least_unpaid_since(book, returned, payment, whole.saturating_sub(rise))
        }
        _ => 0,
    }
}

/// The least that was unpaid of `whole` at any date from this payment on. So later money lowers it,
/// and a later dispute does not raise it again.
pub(super) fn least_unpaid_since(
    book: &Book,
    returned: &Returned,
    payment: &Line,
    whole: u64,
) -> u64 {
    let effect = |line: &Line| match line.kind() {
        EntryKind::Payment | EntryKind::Transfer => {
            line.amount.saturating_sub(line.moved).cast_signed()
        }
        EntryKind::CreditNote => line.amount.cast_signed(),
        EntryKind::Refund { .. } => -returned.by(line).cast_signed(),
        EntryKind::Dispute { .. } => -line.amount.cast_signed(),
    };
    let is_later =
        |line: &&Line| line.at() > payment.at() || line.kind().payment() == Some(payment.id());
    let (mut later, earlier): (Vec<_>, Vec<_>) = book.counted().partition(is_later);
    // At the same time, a loss comes first, so that less is charged.
    later.sort_by_key(|line| (line.at(), effect(line) > 0));

    let credited: u64 = book.credit_notes().map(|note| note.amount).sum();
    let mut unpaid =
        (whole + credited).cast_signed() - earlier.into_iter().map(effect).sum::<i64>();
    let mut least = unpaid;
    for line in later {
        unpaid -= effect(line);
        least = least.min(unpaid);
    }
    least.max(0).unsigned_abs()
}
