//! Finds the amount that stands in for the total of a row without one, in the gate's ceiling and
//! against the row's first total. Reads only facts, and no conclusion of the account.

use billing_account::standing_facts;

use crate::ids::{AmountMinor, Reference};
use crate::journal::{Fact, FactKind};
use crate::journal_view::AcceptedAmount;

/// An amount that the row has asked for.
struct Asked<'a> {
    amount: AmountMinor,
    position: usize,
    /// The payments that the row has listed with it.
    listed: &'a [Reference],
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
