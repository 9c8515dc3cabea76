//! Works out what each refund was for. Changes nothing.
//!
//! A refund has returned an overpayment as far as there was one, and the rest was a gift. That
//! matters once money is missing: a returned overpayment is owed again, and a gift never is. The
//! provider does not say which it was, so the ledger looks at the overpayment in three ways: by the
//! dates of the facts, as it knew them when the refund was made, and as it knew them when the
//! refund was reported. If they disagree, both the least and the most are possible.
//!
//! For example, a transfer of 80 overpays an invoice, the merchant refunds 80, and the transfer is
//! then struck. By the dates the refund was a gift, but the ledger had shown an overpayment.

use super::balance::Reading;
use super::book::{Book, Line, Returned};
use crate::ids::WallTime;
use crate::journal::{Fact, FactKind};

/// Which end of the possible range to take.
#[derive(Clone, Copy)]
pub(super) enum Bound {
    Least,
    Most,
}

/// Returns for each refund the least or the most that it can have returned of an overpayment. An
/// operator's explanation replaces both.
pub(super) fn returned(journal: &[Fact], book: &Book, bound: Bound) -> Returned {
    let mut refunds: Vec<&Line> = book.refunds().collect();
    refunds.sort_by_key(|refund| order_by_date(refund));
    let mut returned = Returned::default();
    for refund in refunds {
        let amount = refund.explained.unwrap_or_else(|| {
            let [by_dates, when_made, when_reported] =
                overpayments(journal, book, refund, &returned);
            let assumed = refund.assumed.unwrap_or(by_dates);
            match bound {
                Bound::Least => by_dates.min(when_made).min(when_reported).min(assumed),
                Bound::Most => by_dates.max(when_made).max(when_reported).max(assumed),
            }
        });
        returned
            .0
            .push((refund.id().clone(), amount.min(refund.amount)));
    }
    returned
}

/// The overpayment before this refund, in each of the three ways.
fn overpayments(journal: &[Fact], book: &Book, refund: &Line, earlier: &Returned) -> [u64; 3] {
    // Money may come before its debt, and is then compared with the first statement and its row.
    let first_debt = book.statements.first().map_or(0, |first| first.position);
    let is_first_statement = |position: usize| {
        position == first_debt || (position == first_debt + 1 && is_row(&journal[position]))
    };
    let overpayment = |is_known: &dyn Fn(usize) -> bool| {
        let reading = Reading::new(journal, book.currency, |position| {
            position != refund.position && (is_first_statement(position) || is_known(position))
        });
        reading.sums(earlier).excess()
    };
    let made_at = refund.at().map(WallTime::second);
    let is_recorded_earlier = |position: usize| {
        // An earlier release has kept only the order of its facts.
        let recorded_at = journal[position].recorded_at.map(WallTime::second);
        (recorded_at.or(made_at), position) < (made_at, refund.position)
    };
    let is_dated_earlier = |position: usize| match &journal[position].kind {
        FactKind::Entry(posting) => book
            .line(&posting.id)
            .is_some_and(|line| order_by_date(line) < order_by_date(refund)),
        FactKind::Debt { .. }
        | FactKind::RowReported(_)
        | FactKind::RowAssumed(_)
        | FactKind::Cancelled { .. }
        | FactKind::Requeued
        | FactKind::RowReturned
        | FactKind::Accepted { .. } => is_recorded_earlier(position),
        // The other facts say what was true all along.
        _ => true,
    };
    // A worker reads a row only some time after it has changed. So the merchant may have lowered
    // it, and then refunded the difference.
    let next_report = (0..journal.len())
        .find(|position| is_row(&journal[*position]) && !is_recorded_earlier(*position));
    let with_next_report = next_report.map_or(0, |next| {
        overpayment(&|position| position == next || is_dated_earlier(position))
    });
    [
        overpayment(&is_dated_earlier).max(with_next_report),
        overpayment(&|position| position < refund.position && is_recorded_earlier(position)),
        overpayment(&|position| position < refund.position),
    ]
}

fn is_row(fact: &Fact) -> bool {
    matches!(
        fact.kind,
        FactKind::RowReported(_) | FactKind::RowAssumed(_)
    )
}

/// Orders entries without regard to their arrival. Providers date by the second. Within one, money
/// comes in, is refunded, and is disputed, in this order.
fn order_by_date(line: &Line) -> impl Ord + use<> {
    let second = line.at().map(WallTime::second);
    (
        second,
        line.is_dispute(),
        line.is_refund(),
        line.id().clone(),
    )
}
