//! Lists the movements of an invoice's money, for the books of a month. Changes nothing.
//!
//! A movement never changes once it is listed, so a closed month changes only by late facts:
//! - An entry counts on its own date.
//! - A strike, an undo or another amount counts on the day when it was made. If 30 EUR of
//!   20 November are undone on 5 December, November keeps them, and December gets -30 EUR.
//! - Another date is a late fact. It takes the entry out of the old day, and puts it into the new.
//!
//! A row's other money has no entries, so it is no movement. Its changes are listed apart.

use super::book::{Book, Line, standing_facts};
use crate::currency::Currency;
use crate::entry::EntryKind;
use crate::ids::{Reference, WallTime};
use crate::journal::{EntryDate, Fact, FactKind, Origin};
use crate::journal_view::Movement;

/// Returns the movements in the order in which the ledger heard of them. Together they are the
/// money that the merchant holds. A split moves no money, so a share is listed with its payment.
pub(super) fn movements(journal: &[Fact], currency: Option<Currency>) -> Vec<Movement> {
    let mut listed = Vec::new();
    let mut is_known = vec![false; journal.len()];
    // One for each line of the book. Later facts only add lines at its end.
    let mut entries: Vec<ListedEntry> = Vec::new();
    let mut steps = steps(journal).into_iter().peekable();
    while let Some(position) = steps.next() {
        is_known[position] = true;
        let fact = &journal[position];
        let has_entry = !entries.is_empty() || matches!(fact.kind, FactKind::Entry(_));
        let next = steps.peek().map(|next| &journal[*next]);
        if !has_entry || next.is_some_and(|next| is_one_step(fact, next)) {
            continue;
        }
        let facts = standing_facts(journal, |position| is_known[position]);
        let book = Book::new(&facts, currency);
        entries.resize_with(book.lines.len(), ListedEntry::default);
        for (entry, line) in entries.iter_mut().zip(&book.lines) {
            entry.change_to(movement(&book, line), date_made(fact), &mut listed);
        }
    }
    listed
}

/// A rise or fall of a row's other money.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OtherMoneyChange {
    pub at: WallTime,
    /// In minor units. Positive: the merchant has more.
    pub amount: i64,
}

/// Returns the changes that add up to the other money. Each counts when the ledger heard of it.
///
/// Other money that becomes an entry is taken back at the time of the last rise. For example, the row
/// has 30 as `pi_1` on 30 November, and the webhook comes on 1 December. November then has the
/// movement of 30, and no other money.
pub(super) fn other_money_changes(
    journal: &[Fact],
    currency: Option<Currency>,
) -> Vec<OtherMoneyChange> {
    let has_other = |fact: &Fact| matches!(&fact.kind, FactKind::Total(total) if total.other > 0);
    let Some(first) = journal.iter().position(has_other) else {
        return Vec::new();
    };
    let mut changes: Vec<OtherMoneyChange> = Vec::new();
    let mut listed = 0;
    for (position, fact) in journal.iter().enumerate().skip(first) {
        if !can_move_money(fact) && !matches!(fact.kind, FactKind::Total(_)) {
            continue;
        }
        let facts = standing_facts(journal, |known| known <= position);
        let other = Book::new(&facts, currency).other_money().cast_signed();
        let last_rise = changes.iter().rfind(|change| change.amount > 0);
        let at = match fact.kind {
            FactKind::Entry(_) => last_rise.map(|rise| rise.at),
            _ => fact.recorded_at,
        };
        if let Some(at) = at.filter(|_| other != listed) {
            let amount = other - listed;
            changes.push(OtherMoneyChange { at, amount });
            listed = other;
        }
    }
    changes
}

/// What the list says about one entry so far.
#[derive(Default)]
struct ListedEntry {
    /// The entry as it has last counted, with its own date.
    last: Option<Movement>,
    counts: bool,
    /// The movements that were listed since the entry got its present day.
    rows: Vec<Movement>,
}

impl ListedEntry {
    /// Lists the movements that make the entry count as `new`, by a fact of the date `made`.
    fn change_to(
        &mut self,
        new: Option<Movement>,
        made: Option<EntryDate>,
        listed: &mut Vec<Movement>,
    ) {
        let old = self.last.as_ref().filter(|_| self.counts);
        let value = |movement: &Movement| (movement.amount, movement.day());
        if old.map(value) == new.as_ref().map(value) {
            return;
        }
        let has_new_day = (new.as_ref())
            .is_some_and(|new| Some(new.day()) != self.last.as_ref().map(Movement::day));
        let mut rows = Vec::new();
        if has_new_day {
            let on_old_day = std::mem::take(&mut self.rows);
            listed.extend(on_old_day.iter().filter(|_| self.counts).map(reversal));
            rows.extend(new.clone());
        } else {
            rows.extend(old.map(reversal).into_iter().chain(new.clone()));
            for row in &mut rows {
                row.date = made.or(row.date);
            }
        }
        listed.extend(rows.iter().cloned());
        self.rows.extend(rows);
        self.counts = new.is_some();
        self.last = new.or(self.last.take());
    }
}

fn reversal(movement: &Movement) -> Movement {
    Movement {
        is_reversal: !movement.is_reversal,
        amount: -movement.amount,
        ..movement.clone()
    }
}

/// Returns the positions of the facts that can move money, in the order in which they are listed.
/// A reversal that has overtaken its entry follows that entry, so the order of two webhooks changes
/// no month.
fn steps(journal: &[Fact]) -> Vec<usize> {
    let position_of = |id: &Reference| {
        journal
            .iter()
            .position(|fact| matches!(&fact.kind, FactKind::Entry(posting) if posting.id == *id))
    };
    let mut steps: Vec<usize> = (0..journal.len())
        .filter(|position| can_move_money(&journal[*position]))
        .collect();
    steps.sort_by_cached_key(|&position| match &journal[position].kind {
        FactKind::Reversed { entry, .. } => (position.max(position_of(entry).unwrap_or(0)), true),
        _ => (position, false),
    });
    steps
}

/// Whether the ledger has followed a debt or a payment's customer with a conclusion: the amount of
/// an entry that came before the debt, or that a payment counts. The two facts are one step,
/// because that entry was never for the whole debt, and that payment was never void.
fn is_one_step(fact: &Fact, next: &Fact) -> bool {
    (matches!(fact.kind, FactKind::Debt { .. }) || is_about_payer(fact))
        && (matches!(next.kind, FactKind::Corrected { .. }) || is_about_payer(next))
        && next.origin == Origin::Ledger
}

fn is_about_payer(fact: &Fact) -> bool {
    matches!(
        fact.kind,
        FactKind::PaidBy { .. } | FactKind::OtherCustomerAccepted { .. }
    )
}

/// Returns when the fact was made. None: an earlier release has recorded it.
fn date_made(fact: &Fact) -> Option<EntryDate> {
    let at = match fact.kind {
        FactKind::Reversed { at, .. } => at,
        _ => fact.recorded_at?,
    };
    Some(EntryDate { at, day: None })
}

fn can_move_money(fact: &Fact) -> bool {
    matches!(
        fact.kind,
        FactKind::Debt { .. }
            | FactKind::Entry(_)
            | FactKind::Corrected { .. }
            | FactKind::Struck { .. }
            | FactKind::Retracted { .. }
            | FactKind::Reversed { .. }
            | FactKind::Undone { .. }
    ) || is_about_payer(fact)
}

/// The movement of an entry on its own date. None: it moves no money, or does not count.
fn movement(book: &Book, line: &Line) -> Option<Movement> {
    let is_copy = line.posting.share_of.is_some() || book.is_copied_dispute(line);
    // Until the debt is stated, it is not known how much "the rest" is.
    let has_amount = line.posting.amount.is_some() || !line.posting.pays_rest;
    if !line.counts || is_copy || line.amount == 0 || !has_amount {
        return None;
    }
    let amount = match line.kind() {
        EntryKind::Payment | EntryKind::Transfer => line.amount.cast_signed(),
        EntryKind::Refund { .. } | EntryKind::Dispute { .. } => -line.amount.cast_signed(),
        EntryKind::CreditNote => return None,
    };
    Some(Movement {
        entry: line.id().clone(),
        kind: line.kind().clone(),
        is_reversal: false,
        amount,
        currency: line.posting.currency.or(book.currency)?,
        date: line.posting.date,
        test: line.posting.test,
    })
}
