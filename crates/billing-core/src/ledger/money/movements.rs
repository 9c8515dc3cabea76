//! Lists the movements of an invoice's money, for the books of a month. Changes nothing.
//!
//! A movement never changes once it is listed. An entry counts on its own date. A strike or an undo
//! adds a reversal on the day when it was made, so a closed month changes only by late facts.

use super::book::{Book, Line, standing_facts};
use crate::currency::Currency;
use crate::entry::EntryKind;
use crate::ids::Reference;
use crate::journal::{EntryDate, Fact, FactKind, Origin};
use crate::journal_view::Movement;

/// Returns the movements in the order in which the ledger heard of them. Together they are the
/// money that the merchant holds. A split moves no money, so a share is listed with its payment.
pub(super) fn movements(journal: &[Fact], currency: Option<Currency>) -> Vec<Movement> {
    let mut listed = Vec::new();
    let mut standing: Vec<Movement> = Vec::new();
    // The date with which each entry has last counted.
    let mut dates: Vec<(Reference, Option<EntryDate>)> = Vec::new();
    for (last, fact) in journal
        .iter()
        .enumerate()
        .filter(|(_, fact)| can_move_money(fact))
    {
        let book = Book::new(
            &standing_facts(journal, |position| position <= last),
            currency,
        );
        let now: Vec<Movement> = book
            .lines
            .iter()
            .filter_map(|line| movement(&book, line))
            .collect();
        let made_at = match fact.kind {
            FactKind::Reversed { at, .. } => Some(at),
            _ => fact.recorded_at,
        };
        let made = made_at.map(|at| EntryDate { at, day: None });
        for gone in standing.iter().filter(|old| !now.contains(old)) {
            listed.push(Movement {
                is_reversal: true,
                amount: -gone.amount,
                date: made.or(gone.date),
                ..gone.clone()
            });
        }
        for new in now.iter().filter(|new| !standing.contains(new)) {
            // An entry that counts again, or with another amount, does so from now on. A new date
            // is a late fact.
            let was_listed = dates.contains(&(new.entry.clone(), new.date));
            dates.retain(|(entry, _)| *entry != new.entry);
            dates.push((new.entry.clone(), new.date));
            listed.push(Movement {
                date: made.filter(|_| was_listed).or(new.date),
                ..new.clone()
            });
        }
        standing = now;
    }
    listed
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
    )
}

/// The movement of an entry on its own date. None: it moves no money, or does not count.
fn movement(book: &Book, line: &Line) -> Option<Movement> {
    let payment = line.kind().payment().and_then(|id| book.line(id));
    let is_of_share = payment.is_some_and(|payment| payment.posting.share_of.is_some());
    let is_copy = line.posting.share_of.is_some()
        || (line.is_dispute() && is_of_share && line.origin != Origin::Operator);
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
