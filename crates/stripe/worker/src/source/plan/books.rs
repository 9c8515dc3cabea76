//! Decides the step for an invoice that follows the *readings* of its row: it has a total, or needs
//! one. See docs/stripe/internals/totals.md.
//!
//! The worker concludes nothing from a reading but the other money. The ledger decides what is due,
//! and the row can only forbid the charge.

use billing_client::v1::{self, NextStepKind};
use billing_explain::facts::EntryFacts;
use billing_source::{Debt, Row, RowState, RowSums};
use billing_types::{
    BooksView, Currency, InvoiceStatus, Money, Reference, RowReading, StopReason, rule,
};

use super::{
    InvoiceAndRow, PlanSetup, RowQuestion, RowStep, counted_ids, has_id, is_listed,
    open_row_report, usable_debt,
};
use crate::source::ledger::total;

/// Returns the report that submits an open row, with its total if that was read. `entries` wait for
/// this debt. The ledger itself takes those that the row lists out of the other money.
pub(super) fn first_report(
    setup: &PlanSetup,
    row: &Row,
    debt: &Debt,
    entries: &[EntryFacts],
) -> Result<RowStep, RowQuestion> {
    let Some(sums) = row.sums(debt.currency).map_err(RowQuestion::Unusable)? else {
        return Ok(RowStep::Report(open_row_report(row, debt, entries)));
    };
    let reading = first_reading(setup, row, debt, &sums);
    let mut report = v1::Row::new(open_row_report(row, debt, &[]).invoice.unwrap_or_default());
    set_reading(&mut report, &reading, row, debt.currency);
    Ok(RowStep::Report(report))
}

/// Adds the total to the first report of a row that is paid already, as after a restore. Without it
/// the invoice would be settled at once, and `reconcile` would miss a later transfer.
pub(super) fn add_reading_of_paid_row(
    report: &mut v1::Row,
    setup: &PlanSetup,
    row: &Row,
    debt: &Debt,
) {
    if let Ok(Some(sums)) = row.sums(debt.currency)
        && sums.paid >= sums.total
        && sums.total > 0
        && !row.is_void()
    {
        let reading = RowReading {
            open: 0,
            ..first_reading(setup, row, debt, &sums)
        };
        set_reading(report, &reading, row, debt.currency);
    }
}

/// Returns the reading of an open row that the ledger does not have yet.
fn first_reading(setup: &PlanSetup, row: &Row, debt: &Debt, sums: &RowSums) -> RowReading {
    RowReading {
        open: debt.amount.get(),
        sums: Some(with_other_money(sums, &[])),
        is_void: false,
        listed: references(counted_ids(row, &[], |_| false)),
        accepted_rise_max: setup.accepted_rise(debt.currency),
    }
}

fn set_reading(report: &mut v1::Row, reading: &RowReading, row: &Row, currency: Currency) {
    if let Some(sums) = reading.sums.filter(|sums| sums.total > 0) {
        report.invoice.get_or_insert_default().amount_minor = sums.total.cast_signed();
    }
    report.reading = Some(reading.into());
    report.payment_lines = row.payment_lines(currency).iter().map(Into::into).collect();
}

/// Returns the ids in the order in which the ledger stores them.
fn references(ids: Vec<String>) -> Vec<Reference> {
    let mut ids: Vec<_> = ids
        .iter()
        .filter_map(|id| Reference::new(id).ok())
        .collect();
    ids.sort_unstable();
    ids.dedup();
    ids
}

/// Adds the other money: what the row counts as paid, less what stands there for `entries`.
///
/// For example, the row has 50 paid, and lists the ledger's deposit of 30. Then 20 are other money.
///
/// A line without an amount counts as the whole payment, even after a loss. That can only make the
/// other money too low, and the row then asks for less than is due, which stops the charge.
fn with_other_money(sums: &RowSums, entries: &[EntryFacts]) -> billing_types::RowSums {
    let receipts = || entries.iter().filter(|entry| entry.is_receipt());
    let known: i64 = receipts()
        .filter_map(|receipt| amount_in_row(sums, receipt, entries))
        .sum();
    let in_row: i64 = receipts()
        .map(|receipt| most_in_row(sums, receipt, entries))
        .sum();
    billing_types::RowSums {
        total: sums.total,
        paid: sums.paid,
        other: sums.paid.saturating_sub(in_row.max(0).cast_unsigned()),
        is_short: sums.paid.cast_signed() < known,
    }
}

/// Returns the other money if the application has booked each loss that neither a line's amount nor
/// a worker's booking shows.
fn most_other_money(row: &Row, sums: &RowSums, entries: &[EntryFacts]) -> u64 {
    let is_left_to_shop = |loss: &EntryFacts| {
        let id = loss.id.as_str();
        row.returns.contains_key(id) && !sums.bookings.contains_key(id) && !row.is_voided
    };
    let least_in_row = |receipt: &EntryFacts| {
        let id = receipt.id.as_str();
        let losses = entries
            .iter()
            .filter(|entry| entry.kind == v1::EntryKind::Dispute && !entry.struck)
            .filter(|loss| loss.takes_from(id) && !sums.lines.contains_key(id))
            .filter(|loss| !sums.bookings.contains_key(id) || is_left_to_shop(loss));
        (most_in_row(sums, receipt, entries) - total(losses))
            .max(0)
            .cast_unsigned()
    };
    let receipts = entries.iter().filter(|entry| entry.is_receipt());
    sums.paid.saturating_sub(receipts.map(least_in_row).sum())
}

/// As [`amount_in_row`], but a line without an amount counts as the whole payment.
fn most_in_row(sums: &RowSums, receipt: &EntryFacts, entries: &[EntryFacts]) -> i64 {
    let as_listed = has_id(&sums.references, &receipt.id).then(|| total([receipt]));
    amount_in_row(sums, receipt, entries)
        .or(as_listed)
        .unwrap_or(0)
}

/// Returns how much the row counts as paid for this payment or transfer: the amount of its lines, or
/// else what workers have booked. `None`: neither is known.
fn amount_in_row(sums: &RowSums, receipt: &EntryFacts, entries: &[EntryFacts]) -> Option<i64> {
    let id = receipt.id.as_str();
    let amounts = [&sums.lines, &sums.bookings]
        .into_iter()
        .find(|amounts| amounts.contains_key(id))?;
    let returns = entries.iter().filter(|entry| entry.takes_from(id));
    let ids = returns.map(|entry| entry.id.as_str()).chain([id]);
    Some(ids.filter_map(|id| amounts.get(id)).sum())
}

impl InvoiceAndRow<'_> {
    /// Returns the step. The error is the problem that an operator must decide first.
    ///
    /// A new total goes to the ledger first. Then the worker books what the row lacks, because that
    /// ends most differences. It charges only if the ledger has this very reading, and the row asks
    /// for exactly the amount due.
    pub(super) fn plan_books(self, books: &BooksView) -> Result<RowStep, RowQuestion> {
        let InvoiceAndRow {
            setup,
            invoice,
            row,
        } = self;
        self.check_restores()?;
        if !setup.compares_books {
            return Ok(if invoice.is_settled() && !row.owed && !row.is_hidden() {
                self.step_for_closed_row()
            } else if invoice.has_status(InvoiceStatus::Paid) && invoice.is_payment_named_in(row) {
                RowStep::Nothing
            } else {
                RowStep::Book
            });
        }
        let reading = self.reading(books)?;
        if let Some(step) = self.step_without_reading(books, &reading) {
            return Ok(step);
        }
        let has_new_total = has_new_total(books, &reading);
        // A restore of the database may have given the id of a paid row to a new debt.
        let is_paid_debt = row.owed && !invoice.facts.payments.is_empty() && invoice.is_settled();
        if let Ok(debt) = &row.debt
            && has_new_total
            && is_paid_debt
            && !self.is_charged_row()
        {
            return Err(self.other_debt(debt));
        }
        if has_new_total && invoice.is_settled() && !setup.may_change_ledger {
            return Err(RowQuestion::SumsChanged);
        }
        if !has_new_total && self.has_money_to_book(&reading) {
            return Ok(RowStep::Book);
        }
        if !has_new_total && self.has_closed_over_difference(books, &reading) {
            return Err(RowQuestion::differs_although_paid(invoice));
        }
        let report = self.reading_report(&reading);
        let is_news = has_new_total || self.is_news(books, &reading, &report);
        if is_news && setup.may_change_ledger && !self.rise_awaits_attempt(books, &reading) {
            return Ok(RowStep::Report(report));
        }
        self.step_by_status(books, &reading, is_news)
    }

    /// Returns the reading that asks for the total of a paid row, if each book has money that the
    /// other lacks. For example, a clerk has recorded 80, and the row lists only a transfer "4711".
    pub(super) fn question_for_total(self) -> Option<v1::Row> {
        let InvoiceAndRow {
            setup,
            invoice,
            row,
        } = self;
        let facts = &invoice.facts;
        let row_lacks_money = facts.receipts().any(|entry| {
            entry.is_typed && !has_id(&row.lines, &entry.id) && !has_id(&row.booked, &entry.id)
        });
        let ledger_lacks_money = row.lines.iter().any(|id| facts.entry(id).is_none());
        let may_ask = setup.may_change_ledger && !setup.has_total && !setup.was_written;
        if !(may_ask && row_lacks_money && ledger_lacks_money) {
            return None;
        }
        let reading = self.reading(facts.books()?).ok()?;
        Some(self.reading_report(&reading))
    }

    /// Fails if a restore of the ledger or of the database has lost a result.
    fn check_restores(self) -> Result<(), RowQuestion> {
        let InvoiceAndRow { invoice, row, .. } = self;
        let is_unknown = |id: &String| !invoice.knows_payment(id);
        let names_unknown = super::has_booked_payment(row) && row.reference.iter().any(is_unknown);
        if row.booked.iter().any(is_unknown) || (names_unknown && row.owed) {
            return Err(RowQuestion::LedgerLacksPayment);
        }
        if !row.owed {
            return Ok(());
        }
        if !invoice.facts.payments.is_empty() && invoice.has_status(InvoiceStatus::Paid) {
            self.check_payment_is_for_row()?;
        }
        self.check_not_reopened_after_failure()
    }

    /// Returns the currency of the row's amounts. A closed row may name none.
    fn currency(self) -> Currency {
        self.row
            .debt
            .as_ref()
            .unwrap_or(&self.invoice.debt)
            .currency
    }

    /// Whether a paid invoice's row has closed while the books differed, and gives no sums that could
    /// explain the difference. A report of the closed row would end it, and tell no operator.
    ///
    /// For example, 80 are paid, and the row falls to 69 before it books them. If it had still asked
    /// for 80, the booking would explain everything. After a won dispute it always asks: a transfer
    /// of 30 may have closed the row before the bank gave the lost 30 back.
    fn has_closed_over_difference(self, books: &BooksView, reading: &RowReading) -> bool {
        let facts = &self.invoice.facts;
        let Some(last) = books.reading.as_ref().filter(|_| books.differs) else {
            return false;
        };
        let is_won = |entry: &EntryFacts| entry.kind == v1::EntryKind::Dispute && entry.struck;
        self.invoice.has_status(InvoiceStatus::Paid)
            && !facts.awaits_total()
            && reading.open == 0
            && reading.sums.is_none()
            && (last.open.cast_signed() != self.money_not_in(last)
                || facts.entries.iter().any(is_won))
    }

    /// Returns how much the merchant has kept of the payments and transfers that the row does not
    /// list.
    fn money_not_in(self, reading: &RowReading) -> i64 {
        let facts = &self.invoice.facts;
        let unlisted = facts
            .receipts()
            .filter(|entry| !reading.listed.contains(&entry.id));
        unlisted.map(|entry| facts.kept_minor(entry)).sum()
    }

    /// Whether the row gives no sums, differs, and asks for more than a booking could settle. For
    /// example, a person has stated the total of a void row, which is open again.
    fn asks_beyond_bookings(self, books: &BooksView, reading: &RowReading) -> bool {
        books.differs
            && reading.sums.is_none()
            && reading.open.cast_signed() > self.money_not_in(reading)
    }

    /// Returns what the row shows. Fails if its values are invalid, or it may be another debt.
    fn reading(self, books: &BooksView) -> Result<RowReading, RowQuestion> {
        let InvoiceAndRow {
            setup,
            invoice,
            row,
        } = self;
        let currency = self.currency();
        let sums = row.sums(currency).map_err(RowQuestion::Unusable)?;
        let is_covered = sums.as_ref().is_some_and(|sums| sums.paid >= sums.total);
        // A file without `on_paid` still returns the rows that a worker has marked as paid.
        let is_marked_paid = row.state == RowState::Paid
            && !row.booked.is_empty()
            && !row.reopened
            && invoice.has_status(InvoiceStatus::Paid);
        let has_nothing_left = row.has_nothing_left() || (row.debt.is_err() && is_covered);
        let open = if row.owed && !has_nothing_left && !is_marked_paid {
            let debt = usable_debt(row)?;
            if !debt.is_like(&invoice.debt) && !invoice.is_freely_corrected() {
                return Err(self.other_debt(debt));
            }
            debt.amount.get()
        } else {
            0
        };
        let is_void = self.has_given_up(books, is_covered);
        let entries = &invoice.facts.entries;
        let mut sums = sums.map(|sums| self.sums_to_report(books, &sums));
        if let Some(sums) = sums.as_mut().filter(|_| is_void) {
            self.keep_sums_of_void_row(books, sums);
        }
        let has_taken = |entry: &EntryFacts| {
            is_listed(row, entry)
                || (entry.own && self.shows_our_payment(entry))
                || (is_void && entry.counted_by_source)
        };
        Ok(RowReading {
            open,
            sums,
            is_void,
            listed: references(counted_ids(row, entries, |entry| {
                entry.is_receipt() && has_taken(entry)
            })),
            accepted_rise_max: setup.accepted_rise(currency),
        })
    }

    /// Returns the row's sums with the least other money that it may have. If the debt is covered
    /// anyway, and the row is overpaid once it has the payments that it lacks, that would hide an
    /// excess. So it gets the most instead. Those sums then stand while a person is asked.
    fn sums_to_report(self, books: &BooksView, sums: &RowSums) -> billing_types::RowSums {
        let facts = &self.invoice.facts;
        let least = with_other_money(sums, &facts.entries);
        let most = billing_types::RowSums {
            other: most_other_money(self.row, sums, &facts.entries),
            ..least
        };
        let balance = facts.sums();
        let held = balance
            .paid
            .saturating_sub(balance.refunded + facts.other_money());
        let is_covered = held + least.other >= sums.total
            || self.invoice.has_status(InvoiceStatus::Paid)
            || books.reading.iter().any(|last| last.sums == Some(most));
        let not_in_row: u64 = facts
            .receipts()
            .filter(|receipt| most_in_row(sums, receipt, &facts.entries) == 0)
            .map(|receipt| facts.kept_minor(receipt).max(0).cast_unsigned())
            .sum();
        if is_covered && sums.paid + not_in_row > sums.total {
            most
        } else {
            least
        }
    }

    /// An application may empty the row that it voids. So its total does not fall, and its other
    /// money stays until an operator has decided about it. Sums that a person has stated since the
    /// void stay out of the reading, because a changed reading would replace them.
    fn keep_sums_of_void_row(self, books: &BooksView, sums: &mut billing_types::RowSums) {
        let facts = &self.invoice.facts;
        let last_read = books.reading.as_ref().and_then(|reading| reading.sums);
        let (total, other) = match (&books.total, last_read) {
            (Some(known), _) if !(known.is_by_person && known.is_void) => {
                (known.total, facts.other_money())
            }
            (Some(_), Some(read)) => (read.total, read.other),
            _ => return,
        };
        sums.total = sums.total.max(total);
        if !facts.is_void_row_decided() {
            sums.other = sums.other.max(other);
        }
    }

    /// Whether the application has closed the row without calling it paid. After a loss only a void
    /// status says that, because an application may archive or delete paid rows. A row that has
    /// gone without any money stays given up.
    fn has_given_up(self, books: &BooksView, is_covered: bool) -> bool {
        let InvoiceAndRow { invoice, row, .. } = self;
        if row.is_hidden() {
            return books.total.as_ref().is_some_and(|total| total.is_void);
        }
        let was_given_up = books.total.iter().any(|total| {
            total.is_void && total.other == 0 && !(total.is_by_person && total.total > 0)
        }) && !invoice
            .facts
            .entries
            .iter()
            .any(|entry| entry.counted_by_source);
        let may_be_paid =
            row.state == RowState::Paid || is_covered || (invoice.has_loss() && !was_given_up);
        !row.owed && (row.is_voided || !may_be_paid)
    }

    /// Returns the step for a closed row whose reading would mislead the ledger. It is hidden and
    /// still owed, or it is void, and our payment may have closed it before a restore.
    fn step_without_reading(self, books: &BooksView, reading: &RowReading) -> Option<RowStep> {
        let InvoiceAndRow { invoice, row, .. } = self;
        let is_paid = invoice.has_status(InvoiceStatus::Paid);
        if row.is_hidden() {
            return match (is_paid, reading.is_void) {
                (true, _) if self.shows_payments() => Some(RowStep::Nothing),
                (true, _) => Some(RowStep::Book),
                (false, false) if !invoice.has_status(InvoiceStatus::Review) => Some(RowStep::Wait),
                (false, _) => None,
            };
        }
        let is_unproved = books.total.is_some()
            && (reading.is_void || self.is_gone())
            && !self.may_report_closing();
        (is_unproved && !invoice.has_status(InvoiceStatus::Review))
            .then(|| self.step_for_closed_row())
    }

    /// Whether a worker can still write money into the row: the return of a payment that it has
    /// booked, or the payments that settle the row.
    fn has_money_to_book(self, reading: &RowReading) -> bool {
        let InvoiceAndRow { invoice, row, .. } = self;
        if !invoice.has_status(InvoiceStatus::Paid) {
            let is_returned = row.debt.is_ok() && invoice.is_returned_in(row);
            let may_book = !reading.is_void && !invoice.has_status(InvoiceStatus::Review);
            return (!reading.is_void && self.has_unbooked_return()) || (may_book && is_returned);
        }
        let unbooked = invoice.unbooked_in(row);
        // A table without part payments asks for its total again after a dispute.
        let is_whole = invoice.is_partly_disputed() && reading.open == invoice.facts.sums().owed;
        let settles = [unbooked.ours, unbooked.ours + unbooked.typed].contains(&reading.open);
        reading.open > 0 && (settles || (is_whole && unbooked.ours > 0))
    }

    /// Whether the ledger must hear of a reading that has no new total. Of a finished invoice it need
    /// not hear that the row has closed, which is so after each charge.
    fn is_news(self, books: &BooksView, reading: &RowReading, report: &v1::Row) -> bool {
        let InvoiceAndRow { setup, invoice, .. } = self;
        let Some(known) = &books.reading else {
            return true;
        };
        if invoice.is_settled() && reading.open == 0 && !books.differs {
            return false;
        }
        let has_new_bill = report.invoice.iter().any(|bill| {
            bill.due_at.is_some()
                || bill.customer_id != invoice.debt.customer.as_str()
                || bill.currency != invoice.debt.currency.as_str()
        });
        // The lines matter only to a person who is asked.
        let has_new_lines = books.lists_payments
            && invoice.facts.awaits_total()
            && books.payment_lines != self.row.payment_lines(self.currency());
        known != reading
            || has_new_lines
            || books.awaits_reading
            || has_new_bill
            || invoice.source_name() != setup.name
    }

    /// Whether the file's limit may accept the row's higher total once the open attempt has ended.
    fn rise_awaits_attempt(self, books: &BooksView, reading: &RowReading) -> bool {
        let facts = &self.invoice.facts;
        let (Some(sums), Some(known)) = (reading.sums, &books.total) else {
            return false;
        };
        let is_within_limit =
            sums.total <= self.invoice.debt.amount.get() + reading.accepted_rise_max;
        let is_only_rise = sums.total > known.total && sums.paid == 0 && !reading.is_void;
        is_only_rise && is_within_limit && facts.entries.is_empty() && facts.open_attempt.is_some()
    }

    /// Builds the report of a reading. It has a due date only if the row's has changed.
    fn reading_report(self, reading: &RowReading) -> v1::Row {
        let InvoiceAndRow { invoice, row, .. } = self;
        let mut bill = v1::Invoice {
            due_at: None,
            ..invoice.bill.clone().into()
        };
        if let Some(debt) = row.debt.as_ref().ok().filter(|_| reading.open > 0) {
            bill.customer_id = debt.customer.to_string();
            bill.currency = debt.currency.to_string();
            let is_new_date = row.due_s != invoice.due_s
                && (!invoice.is_settled() || invoice.is_freely_corrected());
            if let Some(seconds) = row.due_s.filter(|_| is_new_date) {
                bill.due_at.get_or_insert_default().seconds = seconds;
            }
        }
        let mut report = v1::Row::new(bill);
        report.version = invoice
            .facts
            .journal
            .as_ref()
            .map_or(0, |journal| journal.version);
        set_reading(&mut report, reading, row, self.currency());
        report
    }

    /// Whether a person's total makes more due than the row asks for, and counts a refund as owed
    /// again. The ledger may take a gift for a returned overpayment, because it does not know when
    /// the row's total rose or its other money came.
    ///
    /// For example, a fee that no operator has accepted raises a row of 81 to 102, which are paid. 21
    /// are refunded as a gift, and a bank takes 81. With a total of 76, the row asks for 55, and the
    /// ledger has 76 due.
    fn overrides_row_by_refund(self, books: &BooksView, reading: &RowReading) -> bool {
        let sums = self.invoice.facts.sums();
        books.overrides_row
            && reading.open < sums.due
            && sums.due > sums.owed.saturating_sub(sums.paid)
    }

    /// Returns the step once the ledger needs no report, or cannot get one now.
    fn step_by_status(
        self,
        books: &BooksView,
        reading: &RowReading,
        is_unreported: bool,
    ) -> Result<RowStep, RowQuestion> {
        let InvoiceAndRow {
            setup,
            invoice,
            row,
        } = self;
        let facts = &invoice.facts;
        if let Some((void, _)) = facts
            .void_row_and_copy()
            .filter(|(_, copy)| *copy == row.id)
        {
            return Err(RowQuestion::MayReplace(void.to_owned()));
        }
        let due = facts.sums().due;
        let lacks_failure = setup.marks_failures && row.owed && row.state != RowState::Failed;
        let agrees = reading.open == due || books.overrides_row || !rule!(BooksMustAgree);
        match facts.status {
            Some(InvoiceStatus::Review) if facts.names_step(NextStepKind::AcceptRise) => Err(
                RowQuestion::Raised(invoice.debt_with_amount(reading.open.cast_signed())),
            ),
            Some(InvoiceStatus::Failed) if lacks_failure => Ok(RowStep::Book),
            Some(InvoiceStatus::Pending | InvoiceStatus::Processing | InvoiceStatus::Failed)
                if self.overrides_row_by_refund(books, reading) =>
            {
                let more = Money::new(due - reading.open, invoice.debt.currency);
                Err(RowQuestion::RefundMayBeGift(more))
            }
            Some(InvoiceStatus::Paid) if self.asks_beyond_bookings(books, reading) => {
                Err(RowQuestion::differs_although_paid(invoice))
            }
            // The write-back says why it cannot book, and `reconcile` names the row.
            Some(InvoiceStatus::Paid) if !agrees && !facts.payments.is_empty() => Ok(RowStep::Book),
            // A person's total does not close the row.
            Some(InvoiceStatus::Paid) if books.overrides_row && reading.open > 0 => {
                Err(RowQuestion::OpenAlthoughPaid)
            }
            Some(InvoiceStatus::Cancelled)
                if facts.stop_reason == Some(StopReason::RowRepeated) && row.owed =>
            {
                Err(RowQuestion::MayRepeat(facts.reason.clone()))
            }
            Some(
                InvoiceStatus::Paid
                | InvoiceStatus::Cancelled
                | InvoiceStatus::Failed
                | InvoiceStatus::Review,
            ) => Ok(RowStep::Nothing),
            _ if books.total.is_none() => Err(RowQuestion::TotalNeeded),
            _ if facts.names_step(NextStepKind::StateTotal) => Err(RowQuestion::BooksDiffer),
            _ if books.differs && rule!(BooksMustAgree) => Ok(RowStep::Wait),
            // The ledger overlooks most differences during an attempt. After a loss, one can mean that
            // a line without an amount hides other money, and that the amount due is too high.
            _ if !agrees
                && !is_unreported
                && facts.open_attempt.is_some()
                && invoice.has_loss() =>
            {
                Err(RowQuestion::DiffersAfterLoss)
            }
            _ if is_unreported || !agrees || facts.rise().is_some() => Ok(RowStep::Wait),
            // Only an open row has a payer, and takes a booking.
            _ if reading.open == 0 => Err(RowQuestion::AsksLess(
                invoice.debt_with_amount(due.cast_signed()),
            )),
            // A customer may pay before the due date.
            _ if row.due_later && !facts.customer_attempt => Ok(RowStep::Wait),
            _ => match &row.hold {
                Some(why) => Err(RowQuestion::Unusable(why.clone())),
                None => Ok(RowStep::Charge(due)),
            },
        }
    }
}

/// Whether the reading gives a total, other money or void that the ledger has neither taken nor seen.
fn has_new_total(books: &BooksView, reading: &RowReading) -> bool {
    let Some(known) = &books.total else {
        return reading.sums.is_some()
            && !books.reading.iter().any(|seen| seen.has_total_of(reading));
    };
    let is_taken = known.is_void == reading.is_void
        && reading
            .sums
            .is_none_or(|sums| (sums.total, sums.other) == (known.total, known.other));
    !is_taken && !books.reading.iter().any(|seen| seen.has_total_of(reading))
}
