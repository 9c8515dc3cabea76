//! The least and the most that is owed on an invoice from a user's table. Changes nothing.
//!
//! A row shows only what remains open. The debt is that amount plus the payments that the table has
//! subtracted, or *counts*. A report lists some of them, and of the others the ledger cannot know.
//! A *loss* is a dispute or a void payment. It is *booked* once the row's amount includes it. A row
//! is *closed* if it owes nothing. The order of arrival matters here, because a report can only
//! include what happened before it.

use billing_types::entry::Row;
use billing_types::ids::{AmountMinor, Reference, WallTime};
use billing_types::journal::{Doubt, Fact, FactKind, Origin};
use billing_types::reply::InvoiceStatus;
use billing_types::row_question::Rise;
use billing_types::rule;

use crate::book::{Book, Numbered, Returned};
use crate::line::Line;

/// What the reports of a row have shown so far.
#[derive(Clone)]
pub struct RowHistory {
    /// The newest report, with the effect of later requeues.
    pub(crate) row: Row,
    /// The position of the fact that has given `row` its amount and its lists.
    pub reported_at: usize,
    /// Only accepted rises have changed the amount, so it has no payment subtracted.
    has_only_risen: bool,
    /// The shares that an operator has moved here from a void row.
    moved_in: Vec<Reference>,
    /// The payments that the row may count without listing them.
    unlisted: Vec<Reference>,
    /// The payments that a report has listed.
    pub(crate) ever_listed: Vec<Reference>,
    /// The payments that count again after the table has taken them out. It may still list them.
    taken_out: Vec<Reference>,
    booked_losses: Vec<Reference>,
    /// The disputes that the row's amount may or may not include.
    unclear_losses: Vec<Reference>,
    /// The row was paid by a payment of ours whose amount a restore has left unexplained.
    paid_with: Option<u64>,
    is_cancelled: bool,
}

/// The debt of a row.
#[derive(Clone)]
pub struct RowDebt {
    /// The open amount and the payments that it counts.
    pub(crate) whole: u64,
    pub least: u64,
    pub most: u64,
    /// The row owes nothing, and knows of every loss of its payments.
    pub(crate) is_closed: bool,
    /// The payments and disputes of which an operator must say whether the row counts them.
    pub(crate) unclear: Vec<Reference>,
}

impl RowHistory {
    /// Returns None if the invoice has no row.
    pub(crate) fn new(journal: &[Fact], facts: &[Numbered<'_>], book: &Book) -> Option<Self> {
        let mut history: Option<Self> = None;
        for (position, fact) in facts {
            if let (FactKind::RowReported(row) | FactKind::RowAssumed(row), None) =
                (&fact.kind, &history)
            {
                let is_cancelled = book
                    .cancellation
                    .is_some_and(|first| first.position < *position);
                history = Some(Self::before_first(row, is_cancelled));
            }
            if let Some(history) = &mut history {
                history.read(book, &journal[..*position], fact);
            }
        }
        history
    }

    /// Before its first report, a row counts as closed without payments.
    fn before_first(row: &Row, is_cancelled: bool) -> Self {
        Self {
            row: Row {
                open: None,
                counted: Vec::new(),
                closed_by: Some(Vec::new()),
                ..row.clone()
            },
            reported_at: 0,
            has_only_risen: false,
            moved_in: Vec::new(),
            unlisted: Vec::new(),
            ever_listed: Vec::new(),
            taken_out: Vec::new(),
            booked_losses: Vec::new(),
            unclear_losses: Vec::new(),
            paid_with: None,
            is_cancelled,
        }
    }

    /// `past`: all facts before this one, also the undone ones.
    fn read(&mut self, book: &Book, past: &[Fact], fact: &Fact) {
        let position = past.len();
        if book.confirms_entries(fact) {
            self.unlisted.clear();
            self.unclear_losses.clear();
        }
        if book.lifts_cancellation(position, fact) {
            self.row.closed_by = None;
            self.row.closing = None;
            self.is_cancelled = false;
        }
        match &fact.kind {
            FactKind::RowReported(row) => self.read_report(book, past, row),
            FactKind::RowAssumed(row) => {
                self.row = Row::clone(row);
                self.reported_at = position;
            }
            FactKind::RiseAccepted(rise) => self.read_rise(book, past, rise),
            FactKind::NotDeducted { payment } => set(&mut self.moved_in, payment, true),
            FactKind::Entry(posting) if fact.origin != Origin::EarlierRelease => {
                if let Some(line) = book.line(&posting.id) {
                    self.read_entry(book, line, fact.status);
                }
            }
            FactKind::Struck { entry }
            | FactKind::Retracted { entry }
            | FactKind::Reversed { entry, .. } => {
                // No worker reports the row of a PAID invoice. An open one is charged what its row
                // says.
                set(
                    &mut self.booked_losses,
                    entry,
                    fact.status != InvoiceStatus::Paid,
                );
            }
            FactKind::Doubted {
                entry,
                doubt: Doubt::Uncounted,
            } => match book.line(entry) {
                Some(line) if line.is_dispute() => set(&mut self.unclear_losses, entry, true),
                _ => set(&mut self.unlisted, entry, true),
            },
            FactKind::Claimed { payment } => set(&mut self.unlisted, payment, false),
            FactKind::Confirmed { entry } => {
                set(&mut self.unlisted, entry, false);
                set(&mut self.booked_losses, entry, true);
            }
            FactKind::Cancelled { .. } => {
                self.booked_losses.append(&mut self.unclear_losses);
                self.is_cancelled = true;
            }
            FactKind::RowReturned => self.is_cancelled = false,
            _ => {}
        }
    }

    /// Notes a new payment or dispute that the row may have taken into account before the ledger
    /// heard of it. Workers write our own payments and their disputes into the table afterwards.
    fn read_entry(&mut self, book: &Book, line: &Line, status: InvoiceStatus) {
        if !rule!(UncountedPaymentReviewed) {
            return;
        }
        let is_foreign = line.kind().is_money_in() && !self.is_booked_by_workers(line);
        if is_foreign && !line.posting.pays_rest && self.may_count(book, line) {
            self.unlisted.push(line.id().clone());
        }
        // A PAID invoice becomes FAILED, so an operator looks at it anyway.
        let is_open =
            status != InvoiceStatus::Paid && !self.is_cancelled && self.row.closed_by.is_none();
        if let Some(payment) = disputed_outside_payment(book, line)
            && is_open
            && (self.lists(payment) || self.unlisted.contains(payment))
        {
            self.unclear_losses.push(line.id().clone());
        }
    }

    /// Whether the table hears of this payment only from a worker: it is ours, or a moved share.
    fn is_booked_by_workers(&self, payment: &Line) -> bool {
        payment.posting.own || self.moved_in.contains(payment.id())
    }

    /// Whether the row's amount may be what this unlisted payment has left. Only a payment of all
    /// that is due, on a row that has never fallen and subtracts nothing, is surely not counted. A
    /// row of 20 may be what a deposit of 60 has left.
    fn may_count(&self, book: &Book, payment: &Line) -> bool {
        let open = self.open(book);
        let earlier: u64 = book
            .payments()
            .filter(|line| line.position < payment.position && !self.lists(line.id()))
            .map(Line::worth)
            .sum();
        let is_remainder = self.row.remainder || (self.row.open.is_some() && !self.has_only_risen);
        let is_all_due = (open.saturating_sub(earlier)..=open).contains(&payment.amount);
        !self.lists(payment.id()) && (is_remainder || !is_all_due)
    }

    fn read_report(&mut self, book: &Book, past: &[Fact], row: &Row) {
        let position = past.len();
        let open_before = self.open(book);
        let has_new_amount = self.row.open != row.open;
        let has_new_sums =
            has_new_amount || self.row.closed_by.is_some() || self.row.counted != row.counted;
        let total_before = self.total(book, position);
        self.row = row.clone();
        self.reported_at = position;
        self.has_only_risen &= !has_new_amount;
        if row.closed_by.is_none() {
            self.book_losses(book, position, has_new_sums, total_before);
            self.note_taken_out(book, past, open_before, total_before);
        } else {
            self.unclear_losses.clear();
        }
        let is_paid = row.closed_by.is_some() && row.closing.is_some_and(|closed| !closed.is_void);
        let earlier = book.lines.iter().filter(|line| line.position < position);
        for payment in earlier.filter(|line| line.kind().is_money_in()) {
            let id = payment.id();
            if !self.lists(id) {
                let may_count = !self.is_booked_by_workers(payment) || has_new_amount;
                if may_count && rule!(UncountedPaymentReviewed) {
                    set(&mut self.unlisted, id, true);
                }
                continue;
            }
            let is_unexplained = matches!(payment.doubt, Some((Doubt::UnexplainedAmount, _)));
            if is_paid && is_unexplained && payment.is_received() && !self.ever_listed.contains(id)
            {
                self.paid_with = Some(self.listed_at_closing(book));
            }
            let is_unclear = row.closed_by.is_none() && self.taken_out.contains(id);
            set(&mut self.unlisted, id, is_unclear);
            set(&mut self.ever_listed, id, true);
        }
    }

    /// Reads an accepted rise as a report, which leaves the row open or closed. Unlike a fall, a
    /// rise is no sign that the row has taken a payment.
    ///
    /// For example, a row of 80 rises to 85 while we charge 80. Then 5 are due, without a question
    /// about our 80.
    fn read_rise(&mut self, book: &Book, past: &[Fact], rise: &Rise) {
        let unlisted_before = self.unlisted.clone();
        let has_only_risen =
            (self.row.open.is_none() || self.has_only_risen) && rise.open.get() > self.open(book);
        let row = Row {
            open: Some(rise.open).filter(|open| Some(open.get()) != book.debt()),
            counted: rise.counted.clone(),
            ..self.row.clone()
        };
        self.read_report(book, past, &row);
        self.has_only_risen = has_only_risen;
        for payment in book.payments().filter(|line| line.position < past.len()) {
            let may_count = if self.is_booked_by_workers(payment) {
                unlisted_before.contains(payment.id())
            } else {
                self.may_count(book, payment)
            };
            if !may_count && !self.lists(payment.id()) {
                set(&mut self.unlisted, payment.id(), false);
            }
        }
    }

    /// Notes the payments that an open row lists, and has not subtracted. A payment that was void
    /// for a time is one if it would raise the debt. It stays one until the row falls by its worth.
    ///
    /// For example, a payment of 80 is struck, and a worker sets it to 0 in the table. The row asks
    /// for 80 and still lists it. After the undo of the strike, 80 are owed, and not 160.
    fn note_taken_out(&mut self, book: &Book, past: &[Fact], open_before: u64, total_before: u64) {
        let fall = open_before.saturating_sub(self.open(book));
        let total_max = total_before.max(book.debt().unwrap_or(0));
        for payment in book.payments().filter(|line| was_void(past, line.id())) {
            if fall >= payment.worth() {
                set(&mut self.taken_out, payment.id(), false);
            }
            if self.lists(payment.id()) && self.total(book, past.len()) > total_max {
                set(&mut self.taken_out, payment.id(), true);
            }
        }
    }

    /// Notes which losses an open row includes. After any change of its sums it includes them all,
    /// except the partial dispute of our own payment. A worker may have failed to write that one,
    /// so the row must list it, or its total must have risen.
    fn book_losses(&mut self, book: &Book, position: usize, has_new_sums: bool, total_before: u64) {
        let mut unsure = Vec::new();
        for line in book.lines.iter().filter(|line| line.changed_at < position) {
            if !line.is_dispute() && line.void.is_none() {
                continue;
            }
            let payment = line.kind().payment().and_then(|id| book.line(id));
            let was_booked = self.booked_losses.contains(line.id());
            let is_booked = match payment.filter(|line| line.posting.own && line.is_received()) {
                Some(ours) if self.lists(ours.id()) => {
                    unsure.push(line.id());
                    was_booked || self.lists(line.id())
                }
                Some(_) => false,
                None => was_booked || has_new_sums,
            };
            set(&mut self.booked_losses, line.id(), is_booked);
        }
        if self.total(book, position) > total_before {
            for dispute in unsure {
                set(&mut self.booked_losses, dispute, true);
            }
        }
    }

    /// The open amount and all that it counts, by the entries before this position.
    fn total(&self, book: &Book, position: usize) -> u64 {
        let counted = self.counted(book).filter(|line| line.position < position);
        self.open(book) + counted.map(|line| self.subtracted(book, line)).sum::<u64>()
    }

    fn open(&self, book: &Book) -> u64 {
        self.row
            .open
            .map(AmountMinor::get)
            .or(book.debt())
            .unwrap_or(0)
    }

    /// Whether the newest report lists this payment or dispute.
    pub(crate) fn lists(&self, id: &Reference) -> bool {
        let row = &self.row;
        row.closed_by.as_ref().unwrap_or(&row.counted).contains(id)
    }

    /// The payments that the last open amount counts. A void one counts until its loss is booked.
    fn counted<'a>(&'a self, book: &'a Book) -> impl Iterator<Item = &'a Line> {
        book.lines.iter().filter(|line| {
            line.kind().is_money_in()
                && book.has_currency(line)
                && self.row.counted.contains(line.id())
                && !self.taken_out.contains(line.id())
                && (line.counts || !self.booked_losses.contains(line.id()))
                && rule!(CountedPaymentNotSubtractedAgain)
        })
    }

    /// How much the table has subtracted for this payment, and not added again.
    fn subtracted(&self, book: &Book, payment: &Line) -> u64 {
        payment.worth() + self.unbooked_disputes(book, payment)
    }

    fn unbooked_disputes(&self, book: &Book, payment: &Line) -> u64 {
        book.returns_of(payment.id())
            .filter(|line| line.is_dispute() && !self.booked_losses.contains(line.id()))
            .map(|dispute| dispute.amount)
            .sum()
    }

    fn listed_at_closing(&self, book: &Book) -> u64 {
        let listed = book.payments().filter(|line| self.lists(line.id()));
        listed.map(Line::worth).sum()
    }

    /// Whether the row owes nothing. A row that is paid by money which has gone back without its
    /// knowledge is not closed: its debt stands.
    fn is_closed(&self, book: &Book) -> bool {
        let is_unknown_loss = |line: &Line| {
            let is_loss = match line.kind().payment() {
                Some(payment) => {
                    // A strike of the payment does not hide its dispute.
                    line.is_dispute()
                        && line.void.is_none()
                        && self.lists(payment)
                        && !self.lists(line.id())
                }
                None => line.kind().is_money_in() && !line.counts && self.lists(line.id()),
            };
            is_loss && !self.booked_losses.contains(line.id())
        };
        let is_stale = self.row.closing.is_none_or(|closing| !closing.is_void)
            && book.lines.iter().any(is_unknown_loss);
        self.row.closed_by.is_some() && !is_stale
    }

    /// Returns the least and the most that is owed. `kept`: the payments that a cancellation keeps.
    ///
    /// For example, a row of 50 lists a payment of 30, so 80 are owed. If it does not list that
    /// payment, at least 50 are owed, and at most 80.
    pub(crate) fn debt(
        &self,
        book: &Book,
        returned: &Returned,
        credited: u64,
        covered: u64,
        kept: Option<u64>,
    ) -> RowDebt {
        let open = self.open(book);
        let is_closed = self.is_closed(book);
        if book
            .cancellation
            .is_some_and(|cancellation| cancellation.keeps_nothing)
        {
            return RowDebt {
                whole: open,
                least: 0,
                most: 0,
                is_closed,
                unclear: Vec::new(),
            };
        }
        let is_given_up = is_closed || kept.is_some();
        let listed: u64 = self.counted(book).map(Line::worth).sum();
        let unbooked: u64 = self
            .counted(book)
            .map(|payment| self.unbooked_disputes(book, payment))
            .sum();
        // The table may have added a refunded overpayment again, or not.
        let given_back: u64 = self
            .counted(book)
            .map(|payment| payment.worth().min(returned.of_payment(book, payment)))
            .sum();
        let at_closing = if is_closed {
            self.listed_at_closing(book)
        } else {
            0
        };
        let whole_with = |listed: u64| (open + listed + unbooked).saturating_sub(credited);
        // 30 of 80 were paid when the rest was given up, so 30 were owed. That is never more than
        // the debt, and never more than the money that has stayed.
        let owed_with = |listed: u64| {
            let paid_until_then = kept.map_or(0, |kept| kept.max(listed)).max(at_closing);
            match book.accepted.or(self.paid_with.filter(|_| kept.is_none())) {
                Some(accepted) => accepted,
                None if is_given_up => paid_until_then.min(whole_with(listed)).min(covered),
                None => whole_with(listed),
            }
        };
        let whole = whole_with(listed - given_back);
        let least = owed_with(listed - given_back);

        let is_covered = is_closed || covered >= least.min(whole);
        let payments = self.unclear_payments(book, returned, least, is_covered);
        let (closed_with, others): (Vec<&Line>, Vec<&Line>) = payments
            .iter()
            .partition(|payment| self.may_have_closed_with(book, payment));
        let mut perhaps_owed: u64 = others.into_iter().map(Line::worth).sum();
        if is_given_up {
            // Only the sum by which the row has fallen can be a payment that it took.
            let stated = book.debt().unwrap_or(0);
            perhaps_owed = perhaps_owed.min(stated.saturating_sub(whole + credited));
        }
        perhaps_owed += closed_with.into_iter().map(Line::worth).sum::<u64>();

        let mut unclear: Vec<_> = payments.iter().map(|line| line.id().clone()).collect();
        if kept.is_none() {
            unclear.extend(self.unclear_disputes(book, whole, is_covered));
        }
        RowDebt {
            whole,
            least,
            most: owed_with(listed) + perhaps_owed,
            is_closed,
            unclear,
        }
    }

    /// The unlisted payments for which it makes a difference whether the row counts them.
    fn unclear_payments<'a>(
        &self,
        book: &'a Book,
        returned: &Returned,
        least: u64,
        is_covered: bool,
    ) -> Vec<&'a Line> {
        let held: u64 = book.payments().map(Line::worth).sum();
        let refunded: u64 = book.payments().map(|payment| payment.refunded).sum();
        let is_overpaid = held > refunded + least;
        let has_dispute = book.payments().any(|payment| payment.lost > 0);
        let matters = |payment: &&Line| {
            let is_given_back = returned.of_payment(book, payment) == payment.amount;
            if payment.posting.own && !has_dispute {
                // We charged 80, and the row asks for 30 again. That is owed only if all 80 were
                // refunded as too much.
                !is_covered && !is_given_back
            } else {
                // If the row counts it, less of the others is to be refunded.
                is_overpaid || !is_given_back
            }
        };
        book.payments()
            .filter(|payment| payment.is_received() && self.unlisted.contains(payment.id()))
            .filter(matters)
            .collect()
    }

    /// The disputes that the row's amount may or may not include.
    ///
    /// For example, a row of 80 is paid, and then asks for 50 again, which a transfer pays. Only
    /// now does the ledger hear of a dispute of 50. The row's sums exceed the stated debt, so they
    /// may include it.
    fn unclear_disputes(&self, book: &Book, whole: u64, is_covered: bool) -> Vec<Reference> {
        let is_unclear = |dispute: &&Line| match disputed_outside_payment(book, dispute) {
            _ if !dispute.counts || self.booked_losses.contains(dispute.id()) => false,
            Some(payment) if self.row.closed_by.is_some() => {
                !is_covered && book.debt() < Some(whole) && self.row.counted.contains(payment)
            }
            _ => self.unclear_losses.contains(dispute.id()),
        };
        let unclear = book.lines.iter().filter(is_unclear);
        unclear.map(|dispute| dispute.id().clone()).collect()
    }

    /// Whether the row may have taken this payment just before it was closed. No amount that the
    /// ledger has seen would show that.
    ///
    /// A row of 80 is paid by 50 and by a debit of 30 that is dated later. Only a void row proves
    /// by the date that the 30 were not owed.
    fn may_have_closed_with(&self, book: &Book, payment: &Line) -> bool {
        let Some(closing) = self.row.closing.filter(|_| self.row.closed_by.is_some()) else {
            return false;
        };
        let may_be_unlisted = if payment.posting.own {
            // A dispute of any payment opens the row again. The shop may then book ours by hand.
            book.payments().any(|payment| payment.lost > 0)
        } else {
            // The shop books 2 on a row of 95, and voids the rest before a worker has read the 93.
            self.row.remainder || payment.amount < self.open(book)
        };
        // Providers date payments by the second.
        let is_earlier = payment.at().map(WallTime::second) <= Some(closing.at.second());
        may_be_unlisted && (is_earlier || !closing.is_void)
    }
}

/// Returns the payment that this entry disputes, if billingd has not made that payment.
pub fn disputed_outside_payment<'a>(book: &Book, line: &'a Line) -> Option<&'a Reference> {
    let payment = line.kind().payment().filter(|_| line.is_dispute())?;
    book.line(payment)?.is_from_outside().then_some(payment)
}

/// Whether one of these facts has voided the entry.
fn was_void(facts: &[Fact], id: &Reference) -> bool {
    facts.iter().any(|fact| match &fact.kind {
        FactKind::Struck { entry }
        | FactKind::Retracted { entry }
        | FactKind::Reversed { entry, .. } => entry == id,
        _ => false,
    })
}

fn set(ids: &mut Vec<Reference>, id: &Reference, is_member: bool) {
    ids.retain(|other| other != id);
    if is_member {
        ids.push(id.clone());
    }
}
