//! Says how much of each refund of an own invoice is goodwill, and where a person must say so.
//! Changes nothing. See docs/internals/own-sum.md#refunds.
//!
//! A refund is money that the merchant no longer holds. Only a stored fact gives it up.

use billing_types::entry::VoidReason;
use billing_types::ids::WallTime;
use billing_types::journal::{EntryDate, Fact, FactKind, Origin};
use billing_types::limits::DAY_MS;
use billing_types::reply::InvoiceStatus;

use crate::book::{Book, Returned, WaiverLine};
use crate::line::Line;
use crate::older_goodwill;
use crate::own_sum::{changes, excess_at, missing_at, sums, whole_at};
use crate::purposes::Purposes;

/// Returns what each refund has returned. Both bounds are equal unless a person must answer.
pub(crate) fn purposes(journal: &[Fact], book: &Book) -> Purposes {
    let mut purposes = older_goodwill::purposes(journal, book);
    if plain_refunds(book).next().is_none() {
        return purposes;
    }
    let mut stored = purposes.most.clone();
    let returned = |refund: &Line| (refund.id().clone(), refund.amount - refund.goodwill());
    stored.0.extend(plain_refunds(book).map(returned));

    // A paid or cancelled invoice lists such refunds as its open sum, and Give up explains them.
    let unexplained = |refund| unexplained(journal, book, &stored, refund);
    let is_listed =
        sums(book, &stored).uncollected() >= plain_refunds(book).map(unexplained).sum::<u64>();
    let mut questioned = 0;
    for refund in plain_refunds(book) {
        let returned = stored.by(refund);
        let doubt = doubted_goodwill(journal, book, &stored, refund).saturating_sub(questioned);
        let doubt = doubt.min(refund.goodwill());
        questioned += doubt;
        let may_be_gift = if is_listed { 0 } else { unexplained(refund) };

        let unanswered = Line {
            explained: None,
            ..refund.clone()
        };
        purposes.add(&unanswered, vec![returned - may_be_gift, returned + doubt]);
    }
    purposes
}

/// Whether the fact at `position` has surely happened after the refund.
fn is_later(journal: &[Fact], book: &Book, position: usize, refund: &Line) -> bool {
    // A day stands for any time in it.
    let margin_ms = |date: EntryDate| date.day.map_or(0, |_| DAY_MS / 2);
    let made_by = refund
        .posting
        .date
        .map(|date| date.at.plus(margin_ms(date)));
    let line = book.lines.iter().find(|line| line.position == position);
    let recorded_at = journal[position].recorded_at;
    let happened_at = match line.and_then(|line| line.posting.date) {
        Some(date) => recorded_at.min(Some(WallTime(date.at.0.saturating_sub(margin_ms(date))))),
        None => recorded_at,
    };
    happened_at.map(WallTime::second) > made_by.map(WallTime::second)
}

/// Returns by how much the fact at `position` has raised the excess.
fn new_excess(book: &Book, stored: &Returned, position: usize) -> u64 {
    excess_at(book, stored, position).saturating_sub(excess_at(book, stored, position - 1))
}

/// Returns by how much the total or the credit note at `position` has lowered the debt.
fn fall_at(book: &Book, position: usize) -> u64 {
    (whole_at(book, position - 1) - whole_at(book, position))
        .max(0)
        .unsigned_abs()
}

pub(crate) fn plain_refunds(book: &Book) -> impl Iterator<Item = &Line> {
    book.refunds().filter(|line| book.is_plain(line.position))
}

/// Returns the part of a refund that has returned no overpayment, unless a fact says what it was
/// for. A person who reopens the invoice says that it is owed.
pub(crate) fn unexplained(journal: &[Fact], book: &Book, stored: &Returned, refund: &Line) -> u64 {
    let is_owed = book.reopened_at.iter().any(|position| {
        *position > refund.sum_changed_at && journal[*position].status != InvoiceStatus::Review
    });
    // An answer has named what the refund returned by the entries of that time.
    let takes_back = |fact: &Fact| {
        use FactKind::{Corrected, Retracted, Split, Struck, Undone};
        matches!(
            fact.kind,
            Struck { .. } | Retracted { .. } | Undone { .. } | Corrected { .. } | Split { .. }
        )
    };
    let is_answered =
        refund.answer().is_some() && !journal[refund.explained_at..].iter().any(takes_back);
    if is_answered || is_owed {
        return 0;
    }
    let excess = excess_at(book, stored, refund.position - 1)
        .saturating_sub(missing_at(book, refund.position));
    let is_sure = has_met_excess(journal, book, refund, excess);
    let excess = if is_sure { excess } else { 0 };
    let rest = refund.amount.saturating_sub(excess + refund.goodwill());
    let gives_it_up = |line: &WaiverLine| {
        line.waiver.is_of_cancellation
            && line.position > refund.sum_changed_at
            && line.waiver.amount >= rest.cast_signed()
    };
    if book.standing_waivers().any(gives_it_up) {
        0
    } else {
        rest
    }
}

/// Whether the `excess` that the journal has before the refund is surely the one that the merchant
/// had when it made that refund. News comes in any order.
///
/// For example, two payments make an excess of 29, and a bank takes one of them back. A gift of 49
/// that is reported before that return has returned no excess.
fn has_met_excess(journal: &[Fact], book: &Book, refund: &Line, excess: u64) -> bool {
    let reversals = book.lines.iter().filter_map(|line| {
        let void = line.void.filter(|void| void.reason == VoidReason::Reversed);
        void.map(|void| void.position)
    });
    let is_late = changes(book)
        .into_iter()
        .chain(reversals)
        .filter(|position| (1..refund.position).contains(position))
        .any(|position| is_later(journal, book, position, refund));
    let is_early = book
        .counted()
        .filter(|line| line.is_dispute() && line.position > refund.position)
        .any(|line| !is_later(journal, book, line.position, refund));
    if is_late || is_early {
        return false;
    }
    if refund.origin == Origin::Operator || !book.has_assumed_date(journal, refund) {
        return true;
    }
    // News without a date must have just the advised amount, of money that was there to refund.
    let payment = refund.kind().payment().and_then(|id| book.line(id));
    excess == refund.amount && payment.is_some_and(|line| line.refunded <= line.worth())
}

/// Returns how much of a refund's goodwill later facts put in question.
///
/// A later fall may be the refund's reason, or a further discount. Money that is reported later may
/// have come before the refund. After a person's word, that concerns only money with an earlier date.
fn doubted_goodwill(journal: &[Fact], book: &Book, stored: &Returned, refund: &Line) -> u64 {
    if refund.answer().is_none() {
        return 0;
    }
    let since = refund.explained_at;
    let is_assumed = journal[since].origin == Origin::Ledger;
    let later_excess: u64 = changes(book)
        .into_iter()
        .filter(|position| *position > since && (is_assumed || fall_at(book, *position) > 0))
        .map(|position| new_excess(book, stored, position))
        .sum();
    let may_be_missed = |line: &&Line| match journal[since].origin {
        Origin::Ledger => true,
        Origin::Operator => line.at() < journal[since].recorded_at,
        // The merchant has stated the purpose with the refund.
        Origin::Program | Origin::EarlierRelease => false,
    };
    let later_money = book
        .payments()
        .filter(|line| line.is_from_outside() && line.counts_since > since)
        .filter(may_be_missed)
        .map(|line| line.amount);
    later_excess.max(later_money.sum())
}

impl Line {
    /// What a fact says this refund has returned. That ends when the refund is reversed or gets
    /// another amount.
    fn answer(&self) -> Option<u64> {
        self.explained
            .filter(|_| self.explained_at > self.sum_changed_at)
    }

    /// Whether a person has answered what this refund was for.
    pub fn is_explained_by_person(&self, journal: &[Fact]) -> bool {
        self.sure_gift > 0
            || (self.answer().is_some() && journal[self.explained_at].origin == Origin::Operator)
    }

    /// The part of a refund that a fact gives up.
    pub fn goodwill(&self) -> u64 {
        let answered = self
            .answer()
            .map(|returned| self.amount.saturating_sub(returned));
        answered.unwrap_or(0).max(self.sure_gift.min(self.amount))
    }
}
