//! Works out what each refund of a worker's invoice was for. Changes nothing.
//!
//! A refund has returned an overpayment as far as there was one, and the rest was a gift. That
//! matters once money is missing: a returned overpayment is owed again, and a gift never is. The
//! provider does not say which it was, so the ledger looks at the overpayment from each
//! [`Vantage`]. If they disagree, each of their answers is possible.
//!
//! For example, a transfer of 80 overpays an invoice, the merchant refunds 80, and the transfer is
//! then struck. By the dates the refund was a gift, but the ledger had shown an overpayment.

use billing_types::ids::WallTime;
use billing_types::journal::{Fact, FactKind};

use crate::balance::Reading;
use crate::book::{Book, Returned};
use crate::line::Line;
use crate::purposes::Purposes;

/// A way to tell which facts came before a refund.
#[derive(Clone, Copy)]
enum Vantage {
    /// As the ledger knew them when the refund was made.
    WhenMade,
    /// As the ledger knew them when the refund was reported.
    WhenReported,
    /// By their dates. Two kinds of fact have no exact date.
    ByDates {
        /// The provider dates a lost dispute by its opening. It was lost between then and its
        /// report. Each bit says of one of [`Past::undated_losses`] that it came before the refund.
        earlier_losses: u8,
        /// The merchant may have known of a split, a won dispute or a failed refund before its
        /// date.
        with_hindsight: bool,
    },
}

/// Each undated loss doubles the vantages. So the third and all later ones share one bit.
const UNDATED_LOSSES_MAX: usize = 3;

pub(crate) fn purposes(journal: &[Fact], book: &Book) -> Purposes {
    let mut refunds: Vec<&Line> = book.refunds().collect();
    refunds.sort_by(|one, other| order_by_date(one).cmp(&order_by_date(other)));
    let mut purposes = Purposes::default();
    for refund in refunds {
        let possible = Past::new(journal, book, refund).overpayments(&purposes);
        purposes.add(refund, possible);
    }
    purposes
}

/// The journal, as it bears on one refund.
struct Past<'a> {
    journal: &'a [Fact],
    book: &'a Book,
    refund: &'a Line,
    /// The positions of the lost disputes that began before the refund, and were reported later.
    undated_losses: Vec<usize>,
}

/// The facts before a refund, from one vantage.
#[derive(PartialEq, Eq)]
struct Selection {
    /// For each position in the journal.
    is_earlier: Vec<bool>,
    /// A cancellation also keeps the payments that are dated before it and were reported later.
    keeps_late_payments: bool,
    /// A worker reads a row only some time after it has changed. So the merchant may have lowered
    /// it, and then refunded the difference. This is the position of the row's next report.
    next_row: Option<usize>,
}

impl<'a> Past<'a> {
    fn new(journal: &'a [Fact], book: &'a Book, refund: &'a Line) -> Self {
        let mut past = Self {
            journal,
            book,
            refund,
            undated_losses: Vec::new(),
        };
        past.undated_losses = book
            .lines
            .iter()
            .filter(|line| line.is_dispute() && order_by_date(line) < order_by_date(refund))
            .map(|line| line.position)
            .filter(|position| !past.is_recorded_earlier(*position))
            .collect();
        past
    }

    /// The first one gives [`Purposes::by_dates`].
    fn vantages(&self) -> impl Iterator<Item = Vantage> {
        let sets_of_losses = 0..1 << self.undated_losses.len().min(UNDATED_LOSSES_MAX);
        let by_dates = sets_of_losses.flat_map(|earlier_losses| {
            [false, true].map(|with_hindsight| Vantage::ByDates {
                earlier_losses,
                with_hindsight,
            })
        });
        by_dates.chain([Vantage::WhenMade, Vantage::WhenReported])
    }

    /// Returns the overpayments that there may have been before the refund.
    fn overpayments(&self, earlier: &Purposes) -> Vec<u64> {
        // Most vantages agree, and a reading is costly.
        let mut selections = Vec::new();
        for selection in self.vantages().map(|vantage| self.select(vantage)) {
            if !selections.contains(&selection) {
                selections.push(selection);
            }
        }
        let mut overpayments = Vec::new();
        for selection in &selections {
            let reading = self.read(selection, None);
            let with_next_row = selection
                .next_row
                .map(|next| self.read(selection, Some(next)));
            let overpayment = |returned: &Returned| {
                let excess = |reading: &Reading| reading.sums(returned).excess();
                excess(&reading).max(with_next_row.as_ref().map_or(0, excess))
            };
            overpayments.push(overpayment(&earlier.by_dates));
            let corrected = self.with_newest_total(&reading);
            overpayments.extend(corrected.map(|reading| reading.sums(&earlier.by_dates).excess()));
            if earlier.least != earlier.most {
                overpayments.extend([&earlier.least, &earlier.most].map(overpayment));
            }
        }
        overpayments.extend(self.refund.assumed);
        overpayments.extend(self.had_unknown_debt().then_some(self.refund.amount));
        overpayments
    }

    /// Whether a person has stated the row's first total after the refund. The ledger may then not
    /// have known the debt when the refund was made, so all of it may have been an overpayment.
    fn had_unknown_debt(&self) -> bool {
        let mut totals = (0..)
            .zip(self.journal)
            .filter_map(|(position, fact)| match &fact.kind {
                FactKind::Total(total) => Some((position, total)),
                _ => None,
            });
        let is_later = |position: usize| !self.is_recorded_earlier(position);
        totals
            .next()
            .is_some_and(|(position, first)| first.is_by_person && is_later(position))
    }

    /// Returns the past as the newest total shows it, if that is the first, is higher, or has less
    /// other money. A rise enters the journal only with its answer, so it may be older than the
    /// refund.
    ///
    /// For example, a transfer of 80 stood in both books when 20 were refunded. A person has said
    /// since that it came only once, so the 20 may have been a gift.
    fn with_newest_total(&self, past: &Reading) -> Option<Reading> {
        let newest = self.book.total.as_ref()?;
        let mut total = past.book.total.clone().unwrap_or_else(|| newest.clone());
        total.stated.total = total.stated.total.max(newest.stated.total);
        total.stated.other = total.stated.other.min(newest.stated.other);
        if past.book.stated_total() == Some(&total.stated) {
            return None;
        }
        let mut book = past.book.clone();
        book.total = Some(total);
        book.cancellation.take_if(|cancelled| cancelled.by_row);
        Some(Reading { book, row: None })
    }

    fn select(&self, vantage: Vantage) -> Selection {
        let journal = self.journal;
        // Money may come before its debt, and is then compared with the first statement and its
        // row.
        let first_debt = self
            .book
            .statements
            .first()
            .map_or(0, |first| first.position);
        let is_first_statement = |position: usize| {
            position == first_debt || (position == first_debt + 1 && is_row(&journal[position]))
        };
        let is_earlier = |position: usize| {
            position != self.refund.position
                && (is_first_statement(position) || self.is_earlier(vantage, position))
        };
        let is_next_row =
            |position: &usize| is_row(&journal[*position]) && !self.is_recorded_earlier(*position);
        let is_by_dates = matches!(vantage, Vantage::ByDates { .. });
        let is_cancellation = |fact: &Fact| matches!(fact.kind, FactKind::Cancelled { .. });
        Selection {
            is_earlier: (0..journal.len()).map(is_earlier).collect(),
            keeps_late_payments: is_by_dates && journal.iter().any(is_cancellation),
            next_row: (0..journal.len()).find(is_next_row).filter(|_| is_by_dates),
        }
    }

    fn read(&self, selection: &Selection, next_row: Option<usize>) -> Reading {
        let mut reading = Reading::new(self.journal, self.book.currency, |position| {
            selection.is_earlier[position] || Some(position) == next_row
        });
        if selection.keeps_late_payments {
            reading.book.keep_late_payments();
        }
        reading
    }

    fn is_earlier(&self, vantage: Vantage, position: usize) -> bool {
        let is_known = position < self.refund.position;
        let is_recorded_earlier = self.is_recorded_earlier(position);
        let (earlier_losses, with_hindsight) = match vantage {
            Vantage::WhenMade => return is_known && is_recorded_earlier,
            Vantage::WhenReported => return is_known,
            Vantage::ByDates {
                earlier_losses,
                with_hindsight,
            } => (earlier_losses, with_hindsight),
        };
        if let Some(nth) = self
            .undated_losses
            .iter()
            .position(|loss| *loss == position)
        {
            return earlier_losses & (1 << nth.min(UNDATED_LOSSES_MAX - 1)) != 0;
        }
        match &self.journal[position].kind {
            FactKind::Entry(posting) => self.book.line(&posting.id).is_some_and(|line| {
                let may_be_later = posting.share_of.is_some() && !with_hindsight;
                order_by_date(line) < order_by_date(self.refund)
                    && (is_recorded_earlier || !may_be_later)
            }),
            FactKind::Reversed { at, .. } => {
                with_hindsight || Some(at.second()) <= self.refund.at().map(WallTime::second)
            }
            FactKind::Split { .. } => with_hindsight || is_recorded_earlier,
            FactKind::Debt { .. }
            | FactKind::RowReported(_)
            | FactKind::RowAssumed(_)
            | FactKind::Cancelled { .. }
            | FactKind::Requeued
            | FactKind::RowReturned
            | FactKind::Accepted { .. }
            | FactKind::PartWasOwed
            | FactKind::RiseAccepted(_)
            | FactKind::VoidRowDecided(_)
            | FactKind::Total(_)
            | FactKind::DisputeOpened(_) => is_recorded_earlier,
            // The other facts were true all along.
            _ => true,
        }
    }

    fn is_recorded_earlier(&self, position: usize) -> bool {
        let recorded_at = self.journal[position].recorded_at.map(WallTime::second);
        let made_at = self.refund.at().map(WallTime::second);
        // An earlier release has kept only the order of its facts.
        (recorded_at.or(made_at), position) < (made_at, self.refund.position)
    }
}

fn is_row(fact: &Fact) -> bool {
    matches!(
        fact.kind,
        FactKind::RowReported(_) | FactKind::RowAssumed(_) | FactKind::Total(_)
    )
}

/// Orders entries without regard to their arrival. Providers date by the second. Within one, money
/// comes in, is refunded, and is disputed, in this order.
fn order_by_date(line: &Line) -> impl Ord {
    let second = line.at().map(WallTime::second);
    (second, line.is_dispute(), line.is_refund(), line.id())
}
