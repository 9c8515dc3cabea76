//! The one sum of an invoice that its application charges. Changes nothing. See
//! docs/internals/own-sum.md.
//!
//! ```text
//! owed = the highest version's total - credit notes - what the merchant gave up
//! held = payments + transfers + shares received - shares given - returns - refunds
//! open = owed - held
//! ```
//!
//! Goodwill is given up and is no longer held, so it cancels out of `open`. This file leaves it out
//! of both sides: *covered* is what the merchant holds, plus the goodwill.

use billing_types::entry::{Balance, EntryKind, VoidReason};
use billing_types::ids::WallTime;
use billing_types::own_sum::OwnSum;
use billing_types::reply::InvoiceStatus;

use crate::book::{Book, Returned};
use crate::gap::shortfall;
use crate::line::Line;
use crate::sums::Sums;

/// A position after all facts.
const NOW: usize = usize::MAX;

/// Returns the sums of a book whose debt is stated.
pub(crate) fn sums(book: &Book, returned: &Returned) -> Sums {
    let whole = whole_at(book, NOW);
    let covered = covered_at(book, returned, NOW);
    let owed = owed_with(book, returned, NOW, covered);
    let open = owed - covered;
    let shortfall = shortfall(book, returned, at_least_zero(owed));
    let gap = at_least_zero(open).min(shortfall);
    let unpaid = at_least_zero(open) - gap;
    let payment = paid_in(book, returned, shortfall.cast_signed());
    let is_closed = payment.is_some() || book.cancellation.is_some();

    let mut balance = Balance::default();
    balance.owed = at_least_zero(owed);
    balance.credited = book.credit_notes().map(|note| note.amount).sum();
    balance.paid = book.payments().map(Line::worth).sum();
    balance.refunded = book.payments().map(|payment| payment.refunded).sum();
    balance.disputed = book.payments().map(|payment| payment.lost).sum();
    balance.due = if is_closed { 0 } else { unpaid };
    // Goodwill and a lower total can together exceed the payments.
    let refundable = book.payments().map(Line::left).sum();
    balance.to_refund = at_least_zero(-open).min(refundable);
    balance.gap = gap;

    let mut own = lines_of(book, returned, &balance);
    own.open = open.max(-balance.to_refund.cast_signed());
    // The lines add up, so what cannot be refunded was not given away.
    let not_held = at_least_zero(own.open - open);
    own.given_up = whole - owed - not_held.saturating_sub(own.goodwill).cast_signed();
    own.goodwill = own.goodwill.saturating_sub(not_held);
    own.uncollected = unpaid - balance.due;
    let has_money = covered > 0
        || book.lines.iter().any(|line| is_foreign_money(book, line))
        || (open > 0 && book.refunds().any(|line| has_emptied(book, line)));
    let is_free = book.has_been_free() && book.cancellation.is_none();
    Sums {
        balance,
        whole: at_least_zero(whole),
        covered: at_least_zero(covered),
        shortfall,
        row: None,
        own: Some(own),
        is_own_paid: (has_money || is_free)
            && payment.is_some_and(|paid| paid.is_in_full || book.cancellation.is_none()),
    }
}

/// Returns the lines of the sum that only add up entries.
fn lines_of(book: &Book, returned: &Returned, balance: &Balance) -> OwnSum {
    let mut own = OwnSum::default();
    own.total = book.debt().unwrap_or(0);
    own.credited = balance.credited;
    own.returned = balance.disputed;
    own.refunded = balance.refunded;
    for refund in book.refunds() {
        own.goodwill += refund.amount - returned.by(refund);
    }
    for payment in book.payments() {
        own.shares_given += payment.moved;
        match payment.kind() {
            _ if payment.posting.share_of.is_some() => own.shares_received += payment.amount,
            EntryKind::Transfer => own.transfers += payment.amount,
            _ => own.payments += payment.amount,
        }
    }
    own
}

fn at_least_zero(amount: i64) -> u64 {
    amount.max(0).unsigned_abs()
}

/// Returns the total less the credit notes, after the fact at `position`. Before the first
/// statement, its total counts.
pub(crate) fn whole_at(book: &Book, position: usize) -> i64 {
    let mut statements = book.statements.iter();
    let newest = statements.rfind(|statement| statement.position <= position);
    let total = newest.or(book.statements.first());
    let credited: u64 = book
        .credit_notes()
        .filter(|note| note.position <= position)
        .map(|note| note.amount)
        .sum();
    total
        .map_or(0, |total| total.amount.saturating_sub(credited))
        .cast_signed()
}

/// A fact that changes what the customer owes.
enum Change {
    Total(u64),
    CreditNote(u64),
    Waiver(i64),
}

/// Returns what the customer owes after the fact at `position`, without goodwill.
pub(crate) fn owed_at(book: &Book, returned: &Returned, position: usize) -> i64 {
    let waivers = book.waivers.iter().filter(|line| {
        line.position <= position && line.ended_at.is_none_or(|ended_at| ended_at > position)
    });
    let totals = book.statements.iter();
    let notes = book.credit_notes();
    let mut changes: Vec<(usize, Change)> = totals
        .map(|total| (total.position, Change::Total(total.amount)))
        .chain(notes.map(|note| (note.position, Change::CreditNote(note.amount))))
        .chain(
            waivers
                .clone()
                .map(|line| (line.position, Change::Waiver(line.waiver.amount))),
        )
        .filter(|(at, _)| *at <= position)
        .collect();
    changes.sort_by_key(|(at, _)| *at);

    let mut total = book.statements.first().map_or(0, |first| first.amount);
    let mut credited = 0;
    let mut whole = total.cast_signed();
    let mut given_up = 0;
    for (at, change) in changes {
        match change {
            Change::Total(amount) => total = amount,
            Change::CreditNote(amount) => credited += amount,
            Change::Waiver(amount) => given_up += amount,
        }
        let whole_before = whole;
        whole = total.saturating_sub(credited).cast_signed();
        let mut change = whole - whole_before;
        if change < 0 && given_up > 0 && book.is_plain(at) {
            // A fall first lowers what is due.
            let covered = covered_at(book, returned, at) - missing_at(book, at).cast_signed();
            let due = whole_before - given_up - covered;
            change = (change + due.max(0)).min(0);
        }
        given_up = after_change(given_up, change);
    }
    // The merchant keeps an excess only while it has that payment.
    let kept: u64 = waivers
        .filter_map(|line| book.line(line.waiver.kept.as_ref()?))
        .map(Line::worth)
        .sum();
    whole - given_up.max(-kept.cast_signed())
}

/// As [`owed_at`], while this much is `covered`. A kept excess makes nothing due.
fn owed_with(book: &Book, returned: &Returned, position: usize, covered: i64) -> i64 {
    owed_at(book, returned, position).min(whole_at(book, position).max(covered))
}

/// Returns what the merchant still gives up after a total or a credit note has changed the debt by
/// `change`.
/// A fall shrinks it, and a rise shrinks a kept excess. Neither grows again.
///
/// For example, an invoice of 49 is cancelled with 30 paid, which gives up 19. After a credit note
/// of 9, only 10 are given up, and the customer gets nothing back.
fn after_change(given_up: i64, change: i64) -> i64 {
    if given_up > 0 {
        (given_up + change).clamp(0, given_up)
    } else {
        (given_up + change).clamp(given_up, 0)
    }
}

/// Returns the money that pays the invoice after the fact at `position`.
pub(crate) fn covered_at(book: &Book, returned: &Returned, position: usize) -> i64 {
    let effect = |line: &Line| match line.kind() {
        EntryKind::Payment | EntryKind::Transfer => {
            line.amount.saturating_sub(line.moved).cast_signed()
        }
        // A share's invoice carries its part of the return.
        EntryKind::Dispute { .. } => -lost_here(book, line).cast_signed(),
        EntryKind::Refund { .. } => -returned.by(line).cast_signed(),
        EntryKind::CreditNote => 0,
    };
    book.counted()
        .filter(|line| line.position <= position)
        .map(effect)
        .sum()
}

/// Returns the money that was missing at `position`, because its return was reversed only later.
pub(crate) fn missing_at(book: &Book, position: usize) -> u64 {
    let was_missing = |line: &&Line| {
        let reversal = line.void.filter(|void| void.reason == VoidReason::Reversed);
        line.is_dispute()
            && line.position <= position
            && reversal.is_some_and(|void| void.position > position)
    };
    book.lines
        .iter()
        .filter(was_missing)
        .map(|line| line.amount)
        .sum()
}

/// Returns the money above what is owed, after the fact at `position`.
pub(crate) fn excess_at(book: &Book, returned: &Returned, position: usize) -> u64 {
    let covered = covered_at(book, returned, position);
    at_least_zero(covered - owed_with(book, returned, position, covered))
}

/// Returns how much this return takes from the invoice: no more than the earlier returns and the
/// shares have left of its payment.
pub fn lost_here(book: &Book, returned: &Line) -> u64 {
    let Some(payment) = returned.kind().payment().and_then(|id| book.line(id)) else {
        return 0;
    };
    let earlier: u64 = book
        .returns_of(payment.id())
        .filter(|line| line.is_dispute() && line.position < returned.position)
        .map(|line| line.amount)
        .sum();
    let left = payment.amount.saturating_sub(payment.moved + earlier);
    returned.amount.min(left)
}

/// Whether the merchant has money of this payment in another currency than the invoice's. It counts
/// in no sum, so only a person can say what it pays.
fn is_foreign_money(book: &Book, line: &Line) -> bool {
    line.kind().is_money_in() && line.left() > 0 && !book.has_currency(line)
}

/// Whether this refund leaves its invoice paid without money, until a person has said what it was for.
fn has_emptied(book: &Book, refund: &Line) -> bool {
    let payment = refund.kind().payment().and_then(|id| book.line(id));
    book.is_plain(refund.position) && payment.is_some_and(Line::is_received)
}

/// The money that has paid an invoice.
#[derive(Clone, Copy)]
struct Paid {
    /// The invoice stays paid while this much is covered.
    amount: i64,
    /// Nothing was given up for that.
    is_in_full: bool,
}

/// Follows the journal, and returns the money that has paid the invoice. None: it was never paid,
/// or has lost that money since, or a person has reopened it. `gap` counts as covered.
///
/// An invoice is paid once all that is owed is covered, or a payment has taken all that was due
/// when it began. For example, a fee raises 49 to 54 while a debit of 49 runs. That debit pays the
/// invoice, and the 5 stay open.
fn paid_in(book: &Book, returned: &Returned, gap: i64) -> Option<Paid> {
    let stated_at = book.statements.first()?.position;
    let mut paid: Option<Paid> = None;
    // What the customer owed before a change of the total under a running payment.
    let mut owed_when_begun: Option<i64> = None;
    for position in changes(book) {
        let position = position.max(stated_at);
        let covered = covered_at(book, returned, position) + gap;
        let owed = owed_with(book, returned, position, covered);
        if book.reopened_at.contains(&position) {
            paid = None;
            owed_when_begun = None;
        }
        // Only a person makes a refund due again.
        let is_refund = book.refunds().any(|line| line.position == position);
        if let Some(paid) = paid
            .as_mut()
            .filter(|_| is_refund && book.is_plain(position))
        {
            paid.amount = paid.amount.min(covered);
        }
        paid.take_if(|paid| covered < paid.amount.min(owed));
        if position > stated_at && is_stated_under_payment(book, position) {
            let before = owed_at(book, returned, position - 1);
            owed_when_begun = Some(owed_when_begun.map_or(before, |owed| owed.min(before)));
        }
        let pays_as_begun = |line: &Line| {
            let is_enough = |owed| covered == owed || (line.posting.own && covered > owed);
            *line.kind() == EntryKind::Payment
                && line.counts
                && owed_when_begun.is_some_and(is_enough)
        };
        let is_paid_by_line = book
            .lines
            .iter()
            .filter(|line| line.position.max(stated_at) == position)
            .any(|line| pays_as_begun(line) || is_foreign_money(book, line));
        if covered >= owed || is_paid_by_line {
            paid = Some(Paid {
                amount: owed.min(covered),
                is_in_full: paid.is_some_and(|paid| paid.is_in_full)
                    || owed >= whole_at(book, position),
            });
            owed_when_begun = None;
        }
    }
    paid
}

fn is_stated_under_payment(book: &Book, position: usize) -> bool {
    use InvoiceStatus::{Charging, InDoubt, Review, Waiting};
    book.statements.iter().any(|statement| {
        statement.position == position
            && matches!(statement.status, Charging | InDoubt | Waiting | Review)
    })
}

/// Returns the positions at which the sum can change, in order.
pub(crate) fn changes(book: &Book) -> Vec<usize> {
    let statements = book.statements.iter().map(|statement| statement.position);
    let waivers = book.waivers.iter();
    let mut positions: Vec<usize> = statements
        .chain(book.lines.iter().map(|line| line.position))
        .chain(waivers.clone().map(|line| line.position))
        .chain(waivers.filter_map(|line| line.ended_at))
        .chain(book.reopened_at.iter().copied())
        .collect();
    positions.sort_unstable();
    positions.dedup();
    positions
}

/// Whether money was given up that this payment has brought after all: the payment is dated before
/// the cancellation or the waiver and was reported after it, or its return was reversed since, or
/// the cancellation follows a reopening and may be a late repeat. Only a person knows whether the
/// merchant keeps that money.
pub(crate) fn was_given_up_in_vain(book: &Book, payment: &Line) -> bool {
    let waivers = book.standing_waivers();
    let kept_at = waivers
        .clone()
        .filter(|line| line.waiver.kept.as_ref() == Some(payment.id()))
        .map(|line| line.position)
        .max();
    let has_missed = |(position, at): (usize, Option<WallTime>)| {
        let is_reported_late = payment.counts_since > position
            && payment.at().map(WallTime::second) < at.map(WallTime::second)
            && !payment.is_kept
            && kept_at.is_none();
        let is_reversed_since = |back: &Line| {
            let reversal = back.void.filter(|void| void.reason == VoidReason::Reversed);
            back.is_dispute()
                && back.kind().payment() == Some(payment.id())
                && back.position < position
                && reversal.is_some_and(|void| void.position > kept_at.unwrap_or(0).max(position))
        };
        is_reported_late || book.lines.iter().any(is_reversed_since)
    };
    let cancellation = book.cancellation.map(|first| (first.position, first.at));
    let follows_repeat = kept_at.is_none()
        && cancellation.is_some_and(|(position, _)| {
            position < payment.position && book.reopened_at.iter().any(|at| *at < position)
        });
    let mut given_up = waivers
        .filter(|line| line.waiver.amount > 0)
        .map(|line| (line.position, line.at))
        .chain(cancellation);
    payment.left() > 0 && (follows_repeat || given_up.any(has_missed))
}

/// Returns what the waivers give up.
pub(crate) fn waived(book: &Book, returned: &Returned) -> i64 {
    whole_at(book, NOW) - owed_at(book, returned, NOW)
}
