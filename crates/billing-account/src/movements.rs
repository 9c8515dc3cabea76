//! Lists the movements of an invoice's money, for the books of a month. Changes nothing.
//!
//! A movement never changes once it is listed, so a closed month changes only by late facts:
//! - An entry counts on its own date.
//! - A strike, an undo or another amount counts on the day when it was made. If 30 EUR of
//!   20 November are undone on 5 December, November keeps them, and December gets -30 EUR.
//! - A person's correction of a person's slip within 24 hours counts on the date of the slip.
//! - A chargeback counts when the provider takes the money, and a win reverses it.
//! - Another date is a late fact. It takes the entry out of the old day, and puts it into the new.
//!
//! A row's other money has no entries, so it is no movement. Its changes are listed apart.

use std::collections::BTreeMap;

use billing_types::currency::Currency;
use billing_types::entry::EntryKind;
use billing_types::ids::{Reference, WallTime};
use billing_types::journal::{Doubt, EntryDate, Fact, FactKind, OpenDispute, Origin};
use billing_types::journal_view::Movement;

use crate::book::{Book, standing_facts};
use crate::line::Line;

/// A person's change counts as a slip for this long.
const SLIP_MS: u64 = 24 * 60 * 60 * 1_000;

/// Returns the movements in the order in which the ledger heard of them. Together they are the
/// money that the merchant holds. A split moves no money, so a share is listed with its payment.
/// The rule about slips holds from the position `slips_from` on.
///
/// A return or a refund moves where its payment has moved, whoever has told of it. Only a worker
/// sees all refunds at its provider, so without `has_own_charges` a typed one has gone another way.
pub fn movements(
    journal: &[Fact],
    currency: Option<Currency>,
    slips_from: Option<u32>,
    has_own_charges: bool,
) -> Vec<Movement> {
    let mut listed = Vec::new();
    // An entry that the provider shows has moved there all along.
    let is_verification = |fact: &Fact| matches!(fact.kind, FactKind::Verified { .. });
    let mut is_known: Vec<_> = journal.iter().map(is_verification).collect();
    let mut entries: BTreeMap<Reference, ListedEntry> = BTreeMap::new();
    let mut chargebacks = Vec::new();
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
        if let FactKind::Chargeback(taken) = &fact.kind {
            chargebacks.push(&**taken);
        }
        let may_mend_slip =
            is_correction(fact) && slips_from.is_some_and(|from| position >= from as usize);
        let mut standing = standing_movements(&book, &chargebacks, has_own_charges);
        // An undone payment has no line.
        if let FactKind::Undone { position: undone } = fact.kind
            && let FactKind::Entry(posting) = &journal[undone as usize].kind
        {
            standing.push((&posting.id, None));
        }
        for (id, new) in standing {
            let entry = entries.entry(id.clone()).or_default();
            let first = listed.len();
            entry.change_to(new, fact, may_mend_slip, &mut listed);
            for movement in &mut listed[first..] {
                movement.recorded_at = fact.recorded_at;
            }
        }
    }
    listed
}

/// Whether a person takes something back with this fact, or gives it another value.
pub fn is_correction(fact: &Fact) -> bool {
    fact.origin == Origin::Operator
        && matches!(
            fact.kind,
            FactKind::Corrected { .. }
                | FactKind::Struck { .. }
                | FactKind::Retracted { .. }
                | FactKind::Undone { .. }
                | FactKind::SamePayment { .. }
        )
}

/// Returns how each entry and each chargeback counts now. A lost dispute keeps the date of its
/// chargeback, so the loss itself lists nothing.
fn standing_movements<'a>(
    book: &'a Book,
    chargebacks: &[&'a OpenDispute],
    has_own_charges: bool,
) -> Vec<(&'a Reference, Option<Movement>)> {
    let mut standing: Vec<_> = book
        .lines
        .iter()
        .map(|line| (line.id(), movement(book, line, has_own_charges)))
        .collect();
    for taken in chargebacks {
        let date = Some(EntryDate {
            at: taken.opened_at,
            day: None,
        });
        if let Some((_, lost)) = standing.iter_mut().find(|(id, _)| **id == taken.id) {
            if let Some(lost) = lost {
                lost.date = date;
            }
            continue;
        }
        let payment = book
            .line(&taken.payment)
            .filter(|_| !book.is_void(&taken.id));
        let undecided = payment
            .and_then(|line| movement(book, line, has_own_charges))
            .map(|mut movement| {
                movement.entry = taken.id.clone();
                movement.kind = EntryKind::Dispute {
                    payment: taken.payment.clone(),
                };
                movement.amount = -taken.amount.get().cast_signed();
                movement.date = date;
                movement
            });
        standing.push((&taken.id, undecided));
    }
    standing
}

/// A rise or fall of a row's other money.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OtherMoneyChange {
    pub at: WallTime,
    /// In minor units. Positive: the merchant has more.
    pub amount: i64,
}

/// Returns the changes that add up to the other money. Each counts when the ledger heard of it.
///
/// Other money that becomes an entry is taken back at the time of the last rise. For example, the
/// row has 30 as `pi_1` on 30 November, and the webhook comes on 1 December. November then has the
/// movement of 30, and no other money.
pub fn other_money_changes(journal: &[Fact], currency: Option<Currency>) -> Vec<OtherMoneyChange> {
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
    /// Set if a person has listed the last of `rows`: when that was, not counting corrections of
    /// that slip.
    typed_at: Option<WallTime>,
}

impl ListedEntry {
    /// Adds the movements to `listed` that make the entry count as `new` after `fact`.
    fn change_to(
        &mut self,
        new: Option<Movement>,
        fact: &Fact,
        may_mend_slip: bool,
        listed: &mut Vec<Movement>,
    ) {
        let old = self.last.as_ref().filter(|_| self.counts);
        let value = |movement: &Movement| (movement.amount, movement.day());
        if old.map(value) == new.as_ref().map(value) {
            return;
        }
        let has_new_day = new
            .as_ref()
            .is_some_and(|new| Some(new.day()) != self.last.as_ref().map(Movement::day));
        let mends_slip = may_mend_slip
            && self
                .typed_at
                .zip(fact.recorded_at)
                .is_some_and(|(typed, now)| typed.ms_until(now) <= SLIP_MS);
        let rows = if has_new_day {
            let on_old_day = std::mem::take(&mut self.rows);
            listed.extend(on_old_day.iter().filter(|_| self.counts).map(reversal));
            [None, new.clone()]
        } else {
            let slip = self.rows.last().filter(|_| mends_slip);
            let date = slip.map_or(date_made(fact), |slip| slip.date);
            let mut rows = [old.map(reversal), new.clone()];
            for row in rows.iter_mut().flatten() {
                row.date = date.or(row.date);
            }
            rows
        };
        if !mends_slip {
            // The older calls for a transfer do not say that a person has made them.
            let is_typed =
                fact.origin == Origin::Operator || rows.iter().flatten().any(|row| row.by_transfer);
            self.typed_at = fact.recorded_at.filter(|_| is_typed);
        }
        listed.extend(rows.iter().flatten().cloned());
        self.rows.extend(rows.into_iter().flatten());
        self.counts = new.is_some();
        self.last = new.or(self.last.take());
    }
}

fn reversal(movement: &Movement) -> Movement {
    let mut reversal = movement.clone();
    reversal.is_reversal = !movement.is_reversal;
    reversal.amount = -movement.amount;
    reversal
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
/// because that entry was never for the whole debt, and that payment was never void. A second id
/// and its question are one step too, because that entry has never counted.
fn is_one_step(fact: &Fact, next: &Fact) -> bool {
    let is_concluded = (matches!(fact.kind, FactKind::Debt { .. }) || is_about_payer(fact))
        && (matches!(next.kind, FactKind::Corrected { .. }) || is_about_payer(next))
        && next.origin == Origin::Ledger;
    is_concluded || asks_about_second_id(next)
}

fn asks_about_second_id(fact: &Fact) -> bool {
    matches!(
        fact.kind,
        FactKind::Doubted {
            doubt: Doubt::SecondId,
            ..
        }
    )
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
            | FactKind::Chargeback(_)
            | FactKind::Undone { .. }
            | FactKind::SamePayment { .. }
            | FactKind::Answered { .. }
            | FactKind::Dated { .. }
    ) || is_about_payer(fact)
        || asks_about_second_id(fact)
}

/// The movement of an entry on its own date. None: it moves no money, or does not count.
fn movement(book: &Book, line: &Line, has_own_charges: bool) -> Option<Movement> {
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
    let by_transfer = match line.kind().payment().and_then(|id| book.line(id)) {
        Some(payment) => {
            let is_typed = line.origin == Origin::Operator && !line.is_verified;
            payment.is_typed_transfer() || (is_typed && !has_own_charges)
        }
        None => line.is_typed_transfer(),
    };
    let mut movement = Movement::new(
        line.id().clone(),
        line.kind().clone(),
        amount,
        line.posting.currency.or(book.currency)?,
    );
    movement.date = line.posting.date;
    movement.test = line.posting.test;
    movement.by_transfer = by_transfer;
    Some(movement)
}
