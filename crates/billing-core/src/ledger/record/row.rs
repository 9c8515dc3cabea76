//! What the readings of an invoice's row add to its account: a rise, a missing total, or two books
//! that differ. Changes nothing.

use billing_account::{Account, standing_facts};
use billing_types::books::Books;
use billing_types::{
    AcceptedAmount, AmountMinor, Fact, FactKind, Origin, Reference, Rise, RowReading, RowTotal,
    rule,
};

use super::state::Invoice;

/// An amount that the row has asked for.
struct Asked<'a> {
    amount: AmountMinor,
    position: usize,
    /// The payments that the row has listed with it.
    listed: &'a [Reference],
}

impl Invoice {
    pub(crate) fn books(&self) -> Option<&Books> {
        self.extension.books.as_deref()
    }

    /// Whether a worker has asked for the total, and the ledger has none yet.
    pub(crate) fn lacks_total(&self, account: &Account) -> bool {
        self.books().is_some() && account.book.total.is_none()
    }

    /// While the total is lacking, no more is due than the row has last asked for.
    ///
    /// For example, a row of 80 lists a payment of 80 whose loss it has booked. Its remainder alone
    /// would make 160 due.
    pub(super) fn cap_guessed_debt(&self, account: &mut Account) {
        if self.lacks_total(account)
            && let Some(books) = self.books()
            && let Some(asked) = AmountMinor::new(books.reading.open)
                .ok()
                .or(self.row_open())
        {
            let guessed = account.balance.due.saturating_sub(asked.get());
            account.sums.whole = account.sums.whole.saturating_sub(guessed);
            for balance in [&mut account.balance, &mut account.sums.balance] {
                balance.due = balance.due.saturating_sub(guessed);
                balance.owed = balance.owed.saturating_sub(guessed);
            }
        }
    }

    /// Whether the newest reading has the answer of the query `total`.
    pub(crate) fn has_read_sums(&self) -> bool {
        self.books()
            .is_some_and(|books| books.reading.sums.is_some())
    }

    /// Whether the row asks for another amount than is due. A debt that is given up and a rise are
    /// no difference, and a person's total overrides it. While an attempt is unresolved the row may
    /// ask for more, because a worker books money only after that.
    pub(crate) fn books_differ(&self, account: &Account) -> bool {
        let is_compared = account.book.total.is_some()
            && account.book.cancellation.is_none()
            && account.rise.is_none()
            && !self.overrides_row(account);
        let due = account.balance.due;
        let differs = |open| open < due || (open > due && self.unresolved_attempt().is_none());
        is_compared
            && self.books().is_some_and(|books| {
                differs(books.reading.open)
                    || (due > 0 && may_agree_by_chance(&books.reading, account))
            })
    }

    /// Whether the invoice is paid, and each book has got money since a person's total that the
    /// other lacks. For example, a transfer "4711" has closed the row, and a debit has paid the
    /// invoice.
    pub(super) fn may_be_paid_in_both_books(&self, account: &Account) -> bool {
        let book = &account.book;
        let is_new_line = |id| book.line(id).is_none() && !book.total_lists(id);
        account.balance.due == 0
            && self.books().is_some_and(|books| {
                may_agree_by_chance(&books.reading, account)
                    && books.reading.listed.iter().any(is_new_line)
            })
    }

    /// Whether a person has stated the total, and neither the row nor the money has changed since.
    pub(crate) fn overrides_row(&self, account: &Account) -> bool {
        let is_same_open = |books: &Books| {
            books
                .answered
                .iter()
                .any(|answered| answered.open == books.reading.open)
        };
        self.is_reading_answered(account)
            && account.is_total_current
            && self.books().is_some_and(is_same_open)
    }

    /// Whether a person has stated the total, and the row still gives the sums of that time.
    fn is_reading_answered(&self, account: &Account) -> bool {
        let has_same_total = |books: &Books| {
            books
                .answered
                .iter()
                .any(|answered| answered.has_total_of(&books.reading))
        };
        account
            .book
            .stated_total()
            .is_some_and(|total| total.is_by_person)
            && self.books().is_some_and(has_same_total)
    }

    /// Returns the total that the newest reading gives. None: it gives none, or a person's stands.
    /// A reading without sums can only void the row, or bring it back.
    pub(crate) fn total_of_reading(&self, account: &Account) -> Option<RowTotal> {
        let reading = &self.books()?.reading;
        if self.is_reading_answered(account) {
            return None;
        }
        let mut row_total = match (reading.sums, account.book.stated_total()) {
            (Some(sums), _) => RowTotal::new(sums.total, sums.other),
            (None, Some(known)) if known.is_void != reading.is_void => {
                RowTotal::new(known.total, known.other)
            }
            (None, _) => return None,
        };
        row_total.is_void = reading.is_void;
        row_total.is_read = reading.sums.is_some_and(|sums| !sums.is_short);
        row_total.listed = reading.listed.clone();
        Some(row_total)
    }

    /// Returns the rise in the newest reading: a higher total that makes more owed, or less other
    /// money that makes more due. A first total is a rise if it makes more due than the remainder
    /// did, or than [`highest_accepted`].
    pub(crate) fn rise_of_reading(&self, journal: &[Fact], account: &Account) -> Option<Rise> {
        let reading = &self.books()?.reading;
        let total = self.total_of_reading(account)?;
        let standing = account.book.stated_total();
        let is_higher = standing.is_some_and(|standing| total.total > standing.total);
        let has_less_money = standing.is_none_or(|standing| total.other < standing.other);
        if !(is_higher || has_less_money) || !rule!(HigherTotalAsked) {
            return None;
        }
        let open = AmountMinor::new(reading.open)
            .or(AmountMinor::new(total.total))
            .ok()?;
        let mut journal = journal.to_vec();
        journal.push(Fact {
            kind: FactKind::Total(Box::new(total)),
            origin: Origin::Program,
            recorded_at: None,
            status: self.status(),
        });
        let after = Account::new(&journal, self.currency()).balance;
        let mut before = account.balance;
        // After a loss, the remainder may have made more due than the row has asked for.
        if let Some(highest) = highest_accepted(&journal).filter(|_| standing.is_none()) {
            before.due = before.due.min(highest.amount.get());
        }
        let is_rise =
            (is_higher && after.owed > before.owed) || (has_less_money && after.due > before.due);
        is_rise.then(|| Rise {
            open,
            accepted_max: reading.accepted_rise_max,
            counted: Vec::new(),
        })
    }

    /// Returns the last open amount of the invoice's row, or None if it has no row.
    pub(crate) fn row_open(&self) -> Option<AmountMinor> {
        let submitted = self.stated_amount();
        self.extension.row.as_ref()?.open.or(submitted)
    }

    /// Whether accepting the rise would change the amount owed by `account`, which is that of
    /// `journal`. Only then is it a question.
    ///
    /// A row of 80 rises to 85, and is then closed. That matters if the customer has paid 85, and
    /// not if the customer has paid 80 or nothing.
    pub(crate) fn changes_debt(&self, rise: &Rise, journal: &[Fact], account: &Account) -> bool {
        let mut journal = journal.to_vec();
        journal.push(Fact {
            kind: FactKind::RiseAccepted(Box::new(rise.clone())),
            origin: Origin::Operator,
            recorded_at: None,
            status: self.status(),
        });
        Account::new(&journal, self.currency()).sums.balance.owed != account.sums.balance.owed
    }

    /// Whether the ledger's row already has the amount and the payments of this rise.
    pub(crate) fn has_taken(&self, rise: &Rise) -> bool {
        let row = self.extension.row.as_ref();
        self.row_open() == Some(rise.open) && row.is_some_and(|row| row.counted == rise.counted)
    }
}

/// Returns the highest amount of the row, and of equal ones the newest. An accepted rise replaces
/// all earlier amounts. None: the debt is not stated.
///
/// For example, 80 are paid, and a fee of 5 is accepted. The amount is then 5, and the payment is
/// an earlier entry.
pub(crate) fn highest_accepted(journal: &[Fact]) -> Option<AcceptedAmount> {
    let mut debt = None;
    let mut highest: Option<Asked<'_>> = None;
    for (position, fact) in standing_facts(journal, |_| true) {
        let (amount, listed) = match &fact.kind {
            FactKind::Debt { amount } => {
                debt = Some(*amount);
                (debt, &[][..])
            }
            FactKind::RowReported(row) | FactKind::RowAssumed(row) if row.closed_by.is_none() => {
                (row.open.or(debt), &row.counted[..])
            }
            FactKind::RiseAccepted(rise) => {
                highest = None;
                (Some(rise.open), &rise.counted[..])
            }
            _ => continue,
        };
        if let Some(amount) = amount
            && highest.as_ref().is_none_or(|known| known.amount <= amount)
        {
            highest = Some(Asked {
                amount,
                position,
                listed,
            });
        }
    }
    let highest = highest?;
    let asked_at = journal[highest.position].recorded_at;
    let earlier = |(position, fact): (usize, &Fact)| {
        let FactKind::Entry(entry) = &fact.kind else {
            return None;
        };
        let is_dated_earlier = entry.date.is_some_and(|date| Some(date.at) < asked_at);
        // A dispute has the date of its opening, and the row hears of it only when it is lost.
        let is_earlier = position < highest.position
            || (entry.kind.is_money_in() && is_dated_earlier)
            || highest.listed.contains(&entry.id);
        is_earlier.then(|| entry.id.clone())
    };
    Some(AcceptedAmount::new(
        highest.amount,
        journal.iter().enumerate().filter_map(earlier).collect(),
    ))
}

/// Whether a row without sums may have fallen by other money than the ledger has recorded since a
/// person's total. For example, it has taken a transfer of 30, and the ledger a payment of 30.
fn may_agree_by_chance(reading: &RowReading, account: &Account) -> bool {
    let stated_at = account
        .book
        .total
        .as_ref()
        .filter(|total| total.stated.is_by_person)
        .map(|total| total.position);
    reading.sums.is_none()
        && account.book.payments().any(|line| {
            line.is_from_outside()
                && Some(line.position) > stated_at
                && !reading.listed.contains(line.id())
        })
}
