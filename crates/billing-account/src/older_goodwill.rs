//! Works out how much of an own invoice's refund has returned an overpayment, if a release before 9
//! has recorded it. The rest is goodwill. Changes nothing. See docs/internals/own-sum.md#older-refunds.
//!
//! The overpayment is the sum of all that came before the refund. Where it is unclear whether
//! something came before, both sums are possible, and the account asks if that matters.

use std::collections::BTreeSet;

use billing_types::entry::{EntryKind, VoidReason};
use billing_types::ids::WallTime;
use billing_types::journal::{Fact, FactKind, Origin};
use billing_types::limits::DAY_MS;
use billing_types::reply::InvoiceStatus;
use billing_types::time_range::TimeRange;

use crate::balance::Reading;
use crate::book::{Book, Returned, standing_facts};
use crate::line::Line;
use crate::own_sum::{changes, lost_here, owed_at, whole_at};
use crate::purposes::Purposes;

/// Each unclear event can double the possible sums. Above this number, only the extremes are kept.
const POSSIBLE_SUMS_MAX: usize = 64;

/// Whether something came before a refund.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Order {
    Before,
    After,
    Unclear,
}

/// Returns two accounts of the refunds: one in which they have returned the least in all, and one
/// in which they have returned the most.
///
/// A single refund can have returned more in the first account. For example, 20 too many came
/// before or after one refund of 20, and surely before a second one. The first account has 0 and
/// 20, and the other one 20 and 0. Both add up alike, so the ledger does not ask.
pub(crate) fn purposes(journal: &[Fact], book: &Book) -> Purposes {
    let is_older = |line: &&Line| !book.is_plain(line.position);
    let mut refunds: Vec<&Line> = book.refunds().filter(is_older).collect();
    refunds.sort_by_key(|refund| (refund.at(), refund.position));
    let mut purposes = Purposes::default();
    let mut returned_least = 0;
    let mut returned_most = 0;
    for line in refunds {
        let refund = Refund::new(journal, book, line);
        let sums = refund.possible_excesses();
        let left_after = |returned: i64| {
            let left = sums.iter().map(move |sum| (sum - returned).max(0));
            left.map(i64::unsigned_abs)
        };
        let least = left_after(returned_least).min().unwrap_or(0);
        let most = left_after(returned_most).max().unwrap_or(0);
        // A person who denies `most` is asked about these amounts next.
        let between = left_after(returned_least).filter(|left| *left < most);
        // An outdated answer is only one more possible amount.
        let possible = [least, most]
            .into_iter()
            .chain(between)
            .chain(line.explained);
        let line = &Line {
            explained: refund.answer(),
            ..line.clone()
        };
        purposes.add(line, possible.collect());
        // `add` has put the lower amount into the first account.
        if least > most {
            purposes.swap_newest_bounds();
        }
        returned_least += purposes.least.by(line).cast_signed();
        returned_most += purposes.most.by(line).cast_signed();
    }
    purposes
}

/// A refund, with the time in which it was made.
#[derive(Clone, Copy)]
struct Refund<'a> {
    journal: &'a [Fact],
    book: &'a Book,
    line: &'a Line,
    made: TimeRange,
}

impl<'a> Refund<'a> {
    /// A person records a refund right after it is made. News without a date may be late.
    fn new(journal: &'a [Fact], book: &'a Book, line: &'a Line) -> Self {
        let mut made = moved_in(journal, book, line);
        let is_recent = Some(made.last) == journal[line.position].recorded_at;
        if is_recent && line.origin == Origin::Operator {
            made.first = made.last;
        }
        Self {
            journal,
            book,
            line,
            made,
        }
    }

    /// Returns what the refund has returned by a person's answer or the upgrade, unless that is
    /// outdated.
    ///
    /// A person only says yes or no, and the ledger stores the amount that follows from its facts.
    /// So the amount ends when those change. Only a person's "all of it was a gift" stays.
    fn answer(&self) -> Option<u64> {
        let returned = self.line.explained?;
        let facts = standing_facts(self.journal, |_| true);
        let (position, answer) = facts.into_iter().rfind(|(_, fact)| {
            matches!(&fact.kind, FactKind::RefundExplained { refund, .. } if refund == self.line.id())
        })?;
        let is_gift = returned == 0 && answer.origin == Origin::Operator;
        (is_gift || !self.has_past_changed_after(position)).then_some(returned)
    }

    /// Whether a fact after `position` may change the overpayment before the refund: an entry is
    /// taken back or corrected, the invoice is lowered, or earlier money is reported.
    ///
    /// For example, a transfer of 30 too many is typed as 10, and all 30 are refunded. The answer
    /// stores 10. If it outlived the correction to 30, the ledger would advise a refund of 20 more.
    fn has_past_changed_after(&self, position: usize) -> bool {
        let book = self.book;
        let changes_entry = |fact: &Fact| {
            matches!(
                fact.kind,
                FactKind::Struck { .. }
                    | FactKind::Retracted { .. }
                    | FactKind::Undone { .. }
                    | FactKind::Corrected { .. }
                    | FactKind::Reversed { .. }
            )
        };
        let whole = whole_at(book, position);
        let is_lower = |later: usize| later > position && whole_at(book, later) < whole;
        let is_reported_late = |line: &Line| {
            line.position > position
                && self.order_of(moved_in(self.journal, book, line), line.position) != Order::After
        };
        self.journal[position..].iter().any(changes_entry)
            || changes(book).into_iter().any(is_lower)
            || book.payments().any(is_reported_late)
    }

    /// Returns each sum by which the money may have exceeded the debt, before all refunds.
    ///
    /// The merchant may also have refunded by what the ledger has shown. For example, a transfer
    /// overpays the invoice, the card is refunded, and the transfer is then struck.
    fn possible_excesses(&self) -> BTreeSet<i64> {
        let mut sums = BTreeSet::new();
        for moment in self.moments() {
            let made = TimeRange::at(moment);
            let excesses = Self { made, ..*self }.excesses();
            let shown = self.excess_shown_at(moment);
            if excesses.first().is_some_and(|least| *least < shown) {
                sums.insert(shown);
            }
            sums.extend(excesses);
        }
        sums
    }

    /// Returns what the ledger has shown as paid above the debt, before all refunds.
    fn excess_shown_at(&self, moment: WallTime) -> i64 {
        let is_known = |position: usize| {
            position < self.line.position && self.journal[position].recorded_at <= Some(moment)
        };
        let past = Reading::new(self.journal, self.book.currency, is_known);
        let balance = past.sums(&Returned::default()).balance;
        balance.paid.cast_signed() - balance.owed.cast_signed()
    }

    /// Returns one moment for each place that the refund can have among the other events.
    fn moments(&self) -> BTreeSet<WallTime> {
        let book = self.book;
        let money = book
            .lines
            .iter()
            .map(|line| moved_in(self.journal, book, line));
        let facts = self.journal.iter().filter_map(Fact::recorded_at);
        money
            .chain(facts.map(TimeRange::at))
            .flat_map(|event| [event.first, event.last.plus(1)])
            .map(|moment| moment.clamp(self.made.first, self.made.last))
            .collect()
    }

    /// Returns the excess of all earlier events, with and without each unclear one.
    fn excesses(&self) -> BTreeSet<i64> {
        let mut sums = BTreeSet::from([-self.owed_at(0)]);
        for (amount, order) in self.money().chain(self.changes_of_debt()) {
            let with_it = sums.iter().map(|sum| sum + amount).collect();
            match order {
                Order::Before => sums = with_it,
                Order::Unclear => sums.extend(with_it),
                Order::After => {}
            }
            if sums.len() > POSSIBLE_SUMS_MAX {
                sums = sums
                    .first()
                    .into_iter()
                    .chain(sums.last())
                    .copied()
                    .collect();
            }
        }
        sums
    }

    /// Returns what each payment and each return adds to the excess. A return or a refund that was
    /// reversed may have been missing when this refund was made.
    fn money(&self) -> impl Iterator<Item = (i64, Order)> {
        let book = self.book;
        let event = move |line: &Line| {
            let order = self.order_of(moved_in(self.journal, book, line), line.position);
            let reversal = line.void.filter(|void| void.reason == VoidReason::Reversed);
            match (line.kind(), reversal) {
                (EntryKind::Payment | EntryKind::Transfer, None) if line.counts => {
                    let is_refunded = self.line.kind().payment() == Some(line.id());
                    let amount = line.amount.saturating_sub(line.moved).cast_signed();
                    Some((amount, if is_refunded { Order::Before } else { order }))
                }
                (EntryKind::Dispute { .. }, None) if line.counts => {
                    Some((-lost_here(book, line).cast_signed(), order))
                }
                (EntryKind::Dispute { .. } | EntryKind::Refund { .. }, Some(reversal)) => {
                    let is_back = self.is_reversed_before(reversal.position);
                    (order != Order::After && !is_back)
                        .then_some((-line.amount.cast_signed(), Order::Unclear))
                }
                _ => None,
            }
        };
        let lines = book.lines.iter().filter(|line| book.has_currency(line));
        lines.filter_map(event)
    }

    fn is_reversed_before(&self, position: usize) -> bool {
        let fact = &self.journal[position];
        let FactKind::Reversed { at, .. } = fact.kind else {
            return false;
        };
        let by = fact
            .recorded_at
            .map_or(at, |recorded_at| recorded_at.min(at));
        self.order_of(TimeRange::at(by), position) == Order::Before
    }

    /// Returns what each total, credit note and waiver adds to the excess.
    ///
    /// A shop may refund first, and lower its invoice later. So a later fall of the refund's amount
    /// counts as earlier, and any other fall is unclear. A fall that only takes a later rise back
    /// is neither.
    fn changes_of_debt(&self) -> Vec<(i64, Order)> {
        let book = self.book;
        let mut events = Vec::new();
        let mut owed = self.owed_at(0);
        let mut risen = 0;
        for position in changes(book) {
            let fall = owed - self.owed_at(position);
            owed -= fall;
            let fact = &self.journal[position];
            let note = book.credit_notes().find(|note| note.position == position);
            let at = note.map_or(fact.recorded_at, Line::at).unwrap_or_default();
            let order = self.order_of(TimeRange::at(at), position);
            let is_total_or_note = note.is_some() || matches!(fact.kind, FactKind::Debt { .. });
            if order == Order::Before || !is_total_or_note {
                events.push((fall, order));
            } else if fall < 0 {
                risen -= fall;
                events.push((fall, order));
            } else {
                let taken_back = fall.min(risen);
                risen -= taken_back;
                events.push((taken_back, order));
                let rest = fall - taken_back;
                let explains = rest == self.line.amount.cast_signed();
                events.push((
                    rest,
                    if explains {
                        Order::Before
                    } else {
                        Order::Unclear
                    },
                ));
            }
        }
        events
    }

    fn owed_at(&self, position: usize) -> i64 {
        owed_at(self.book, &Returned::default(), position)
    }

    /// Of two events at the same time, only one that was also reported first is surely earlier.
    fn order_of(&self, event: TimeRange, position: usize) -> Order {
        if (event.last, position) < (self.made.first, self.line.position) {
            Order::Before
        } else if (event.first, position) > (self.made.last, self.line.position) {
            Order::After
        } else {
            Order::Unclear
        }
    }
}

/// Returns when the money of an entry can have moved. Without a date, that is any time before its
/// report, but after its payment or its attempt can have begun.
fn moved_in(journal: &[Fact], book: &Book, line: &Line) -> TimeRange {
    let recorded_at = journal[line.position].recorded_at.unwrap_or_default();
    let at = line.at().unwrap_or(recorded_at);
    let has_only_day = line.posting.date.is_some_and(|date| date.day.is_some());
    let margin_ms = if has_only_day { DAY_MS / 2 } else { 0 };
    let last = at
        .plus(margin_ms)
        .min(recorded_at.max(WallTime(at.0.saturating_sub(margin_ms))));
    let first = if !book.has_assumed_date(journal, line) {
        WallTime(at.0.saturating_sub(margin_ms))
    } else if let Some(payment) = line.kind().payment().and_then(|id| book.line(id)) {
        moved_in(journal, book, payment).first
    } else if line.posting.own {
        last_time_at_rest(journal, book, line.position)
    } else {
        WallTime::default()
    };
    TimeRange {
        first: first.min(last),
        last,
    }
}

/// Returns the time of the newest fact before `position` at which no attempt can have run.
fn last_time_at_rest(journal: &[Fact], book: &Book, position: usize) -> WallTime {
    let stated_at = book.statements.first().map(|first| first.position);
    let is_at_rest = |at: &usize| !may_be_charging(journal[*at].status) || Some(*at) == stated_at;
    (0..position)
        .rev()
        .filter(is_at_rest)
        .find_map(|at| journal[at].recorded_at)
        .unwrap_or_default()
}

fn may_be_charging(status: InvoiceStatus) -> bool {
    use InvoiceStatus::{Charging, InDoubt, Review, Waiting};
    matches!(status, Charging | InDoubt | Waiting | Review)
}
