//! Decides the step for a row that asks for nothing. It is paid, void, gone, or hidden: the query
//! `owed` omits it although its state is open or failed.

use billing_client::v1::{self, EntryKind, NextStepKind};
use billing_explain::facts::EntryFacts;
use billing_source::RowState;
use billing_types::{InvoiceStatus, Money};

use super::{InvoiceAndRow, RowQuestion, RowStep, has_booked_payment, has_id, is_listed};
use crate::source::ledger::{total, unix_second};

impl<'a> InvoiceAndRow<'a> {
    /// Returns the step for a closed row. It is never a charge.
    ///
    /// The worker first books what has gone back. Then it tells the ledger that the row is closed,
    /// or cancels an invoice that has no attempt and no entry. Any difference about money that
    /// remains after that becomes a question for an operator.
    ///
    /// A hidden row only waits, unless the worker must book a payment.
    pub(super) fn plan_closed(self) -> RowStep {
        let InvoiceAndRow {
            setup,
            invoice,
            row,
        } = self;
        let facts = &invoice.facts;
        let sums = facts.sums();
        if invoice.has_status(InvoiceStatus::Paid) && self.shows_payments() {
            return self
                .question_for_total()
                .map_or(RowStep::Nothing, RowStep::Report);
        }
        if row.is_hidden() {
            return if invoice.has_status(InvoiceStatus::Paid) {
                RowStep::Book
            } else {
                RowStep::Wait
            };
        }
        if !self.is_void() && self.has_unbooked_return() {
            return RowStep::Book;
        }
        // It was settled before the upgrade, or by the answer about its void row, and stays as it
        // is.
        if invoice.is_settled() && invoice.has_partial_or_outside_loss() {
            return self.step_for_closed_row();
        }
        if let Some(transfer) = self.lowered_booking() {
            let due = Money::new(invoice.facts.sums().due, invoice.debt.currency);
            return RowStep::Ask(RowQuestion::CorrectionNotInRow(
                transfer.id.to_string(),
                due,
            ));
        }
        if let Some(report) = self.rise_of_closed_row() {
            return RowStep::Report(report);
        }
        let is_cancelled = invoice.has_status(InvoiceStatus::Cancelled);
        if sums.due > 0 && !is_cancelled && self.is_closed_by_lost_booking() {
            return RowStep::Ask(RowQuestion::LedgerLacksPayment);
        }
        if setup.may_change_ledger && self.may_report_closing() {
            let report = self.closed_report();
            let is_news = !self.ledger_has(&report) || (report.void && sums.due > 0);
            // The ledger cancels no invoice that waits for a share of another's payment.
            let needs_report =
                invoice.has_attempt_or_entry() || facts.names_step(NextStepKind::TakeShare);
            if needs_report && is_news {
                return RowStep::Report(report);
            }
            // Unlike a report, a cancellation leaves the invoice open to corrections.
            if !needs_report && !is_cancelled {
                return RowStep::Cancel;
            }
        }
        self.step_for_closed_row()
    }

    /// Returns the question about a closed row of which the ledger gets no report, if there is one.
    pub(super) fn step_for_closed_row(self) -> RowStep {
        let InvoiceAndRow { invoice, row, .. } = self;
        let facts = &invoice.facts;
        let sums = facts.sums();
        if invoice.has_status(InvoiceStatus::Paid) && self.shows_payments() {
            return RowStep::Nothing;
        }
        let is_cancelled = invoice.has_status(InvoiceStatus::Cancelled);
        let has_payment = !facts.payments.is_empty();
        // A payment of ours that the database has lost is asked about before any dispute. For
        // example, a restore has lost our 80, and the bank took back 30. The other 50 come first.
        let has_lost_ours = row.fence.is_none()
            && !facts.row_closed
            && invoice.received(|payment| payment.own && !self.shows_our_payment(payment)) > 0;
        let has_open_loss = sums.due > 0 && invoice.has_loss();
        let is_given_up = facts.row_closed && sums.due == 0;
        RowStep::Ask(match self.overpayment() {
            Some(question) => question,
            _ if is_cancelled && !has_lost_ours => return RowStep::Nothing,
            _ if has_open_loss && !has_lost_ours => RowQuestion::LossNotInRow,
            _ if self.is_gone() && has_payment => RowQuestion::PaidRowGone(invoice.debt.clone()),
            // The advice is to cancel, and an operator's cancellation would outlast the row's
            // return. So the worker does not ask once the ledger has given up the debt.
            _ if row.has_no_trace() && !is_given_up => RowQuestion::RowGone,
            _ if !has_payment && has_booked_payment(row) => RowQuestion::LedgerLacksPayment,
            _ if !has_payment || facts.row_closed || self.shows_payments() => {
                return RowStep::Nothing;
            }
            _ if row.is_void() && sums.paid <= sums.refunded => return RowStep::Nothing,
            _ if row.is_void() => RowQuestion::VoidWithoutPayment(invoice.debt.clone()),
            _ => RowQuestion::ClosedWithoutPayment(invoice.debt.clone()),
        })
    }

    /// Whether billingd's own tables show that a worker has closed the row with a payment of which
    /// the ledger has no record.
    ///
    /// For example, a restore has lost a mistaken transfer of 80 and its undo. A report of the
    /// closed row would give the 80 up.
    fn is_closed_by_lost_booking(self) -> bool {
        let InvoiceAndRow { invoice, row, .. } = self;
        let mut named = row.reference.iter();
        has_booked_payment(row)
            && named.any(|id| row.booked.contains(id) && !invoice.knows_payment(id))
    }

    /// Whether the application has no row with this id.
    pub(super) fn is_gone(self) -> bool {
        self.row.state == RowState::Missing
    }

    /// Whether the application has given up the debt. A missing row means that only while no
    /// payment has gone back, because an application may archive paid rows. For example, it has not
    /// given up the 80 that the bank took back after the row was archived.
    fn is_void(self) -> bool {
        self.row.is_void() && !(self.is_gone() && self.invoice.has_loss())
    }

    /// Whether the database has the invoice's payments: the row names the newest one, or it lists
    /// all of ours and is neither void nor hidden.
    ///
    /// So our 80 stays booked when the application gives the row a status such as `archived`. The
    /// application knows the payments of other programs by itself.
    pub(super) fn shows_payments(self) -> bool {
        let InvoiceAndRow { invoice, row, .. } = self;
        let is_named = invoice.is_payment_named_in(row) && !invoice.has_newer_payment_than(row);
        let lists_ours = invoice
            .facts
            .receipts()
            .all(|payment| !payment.own || is_listed(row, payment));
        !self.is_gone() && (is_named || (lists_ours && !row.is_void() && !row.is_hidden()))
    }

    /// Whether a worker has booked a payment that was struck or disputed since, and has not taken
    /// that money out of the database yet. Taking it out may open the row.
    pub(super) fn has_unbooked_return(self) -> bool {
        let InvoiceAndRow { invoice, row, .. } = self;
        // During a REVIEW a worker books no dispute about a part of a payment.
        let books_parts = !invoice.has_status(InvoiceStatus::Review);
        invoice.facts.entries.iter().any(|entry| match entry.kind {
            EntryKind::Dispute if books_parts && !entry.struck => {
                entry.payment.iter().any(|id| has_id(&row.booked, id))
                    && !row.returns.contains_key(entry.id.as_str())
            }
            _ => entry.struck && has_id(&row.booked, &entry.id),
        })
    }

    /// Returns a transfer that has closed the row, and that an operator has lowered since.
    ///
    /// A worker books payments only once they cover the debt. So if 50 are due after a booked
    /// transfer without any loss, its 80 were corrected to 30. A report of the closed row would
    /// give those 50 up. A struck payment that the row has never booked is no such loss.
    fn lowered_booking(self) -> Option<&'a EntryFacts> {
        let InvoiceAndRow { invoice, row, .. } = self;
        let sums = invoice.facts.sums();
        let mut struck = invoice.facts.struck_payments.iter();
        let has_booked_loss = sums.disputed > 0 || struck.any(|id| has_id(&row.booked, id));
        if sums.due == 0 || has_booked_loss || self.is_void() {
            return None;
        }
        // A file of version 1 keeps no list of bookings. Its row only names the payment.
        let named = row.reference.as_deref().filter(|_| has_booked_payment(row));
        invoice.facts.receipts().find(|entry| {
            let is_booked = has_id(&row.booked, &entry.id) || named == Some(entry.id.as_str());
            entry.kind == EntryKind::Transfer && is_booked
        })
    }

    /// Whether the worker may tell the ledger that the row is closed.
    ///
    /// It may not if our own payment may have closed the row, and an archive or a restore has
    /// removed the traces of that. The ledger would take our 80 for an overpayment, and ask for a
    /// refund.
    pub(super) fn may_report_closing(self) -> bool {
        let InvoiceAndRow {
            setup,
            invoice,
            row,
        } = self;
        let facts = &invoice.facts;
        let has_fence = row.fence.is_some();
        let is_all_outside = facts.receipts().all(|payment| !payment.own);
        let is_all_refunded = facts.sums().paid <= facts.sums().refunded;
        match facts.status {
            // The row may be in another database with a table of this name.
            _ if row.has_no_trace() && invoice.predates_0_4() => false,
            _ if self.may_be_booked_by_hand() => false,
            Some(InvoiceStatus::Paid) => {
                let is_clear = !setup.was_written || setup.lists_payments || row.is_void();
                let is_voided = is_all_outside && row.is_void() && !self.is_gone();
                (has_fence || is_voided) && is_clear && invoice.has_newer_payment_than(row)
            }
            Some(InvoiceStatus::Review) => {
                // Newly listed payments from outside may explain the closing. For example, the row
                // was open with 80, and now lists a transfer of 80.
                let newly_listed = invoice.received(|payment| {
                    !payment.own && !payment.counted_by_source && is_listed(row, payment)
                });
                has_fence
                    || is_all_outside
                    || (is_all_refunded && row.is_void())
                    || newly_listed >= invoice.row_open
            }
            Some(InvoiceStatus::Failed) if !self.is_void() && facts.object.is_none() => {
                // A payment that version 0.2 has struck has no entry, and may have been ours.
                let has_entries = facts
                    .struck_payments
                    .iter()
                    .all(|id| facts.entry(id.as_str()).is_some());
                has_entries && (has_fence || facts.entries.iter().all(|entry| !entry.own))
            }
            _ => true,
        }
    }

    /// Whether a person may have closed the row with a payment of ours that it does not show.
    ///
    /// For example, a worker has booked the strike of our 80, and an operator has undone that
    /// strike. `on_paid` runs only once for a payment, so a person books the 80 again. Only the
    /// query `payments` could tell that from other money, and only for a row that is not void.
    fn may_be_booked_by_hand(self) -> bool {
        let InvoiceAndRow {
            setup,
            invoice,
            row,
        } = self;
        let facts = &invoice.facts;
        let counts_again = |id: &String| {
            let payment = match facts.entry(id) {
                Some(dispute) if dispute.kind == EntryKind::Dispute => dispute
                    .payment
                    .as_ref()
                    .filter(|_| dispute.struck)
                    .and_then(|payment| facts.entry(payment.as_str())),
                entry => entry,
            };
            payment.is_some_and(|paid| paid.own && !paid.struck && !self.shows_our_payment(paid))
        };
        (!setup.lists_payments || row.is_void()) && row.returns.keys().any(counts_again)
    }

    /// Returns the report that the row is closed. It counts the entries that have closed the row.
    /// The ledger takes each other payment for an overpayment, or asks an operator about it.
    fn closed_report(self) -> v1::Row {
        let InvoiceAndRow {
            setup,
            invoice,
            row,
        } = self;
        let counts_outside = !row.is_void() && self.outside_payments_fit();
        let mut report = self.report(invoice.debt.minor(), |entry| match entry.kind {
            // A closed row says nothing about another customer's payment, unless it lists it.
            _ if entry.is_of_other_customer() => is_listed(row, entry),
            EntryKind::Payment | EntryKind::Transfer if entry.struck => self.may_still_count(entry),
            EntryKind::Payment | EntryKind::Transfer if entry.own => self.shows_our_payment(entry),
            EntryKind::Payment | EntryKind::Transfer => {
                is_listed(row, entry) || entry.counted_by_source || counts_outside
            }
            // billingd's tables show a booked return only until the row's next result.
            _ if invoice.facts.row_closed => {
                entry.counted_by_source || has_id(&row.counted, &entry.id)
            }
            _ => is_listed(row, entry),
        });
        report.closed = true;
        report.void = self.is_void();
        // With `remainder`, the ledger asks about an unlisted payment, and advises no refund.
        report.remainder = match row.state {
            RowState::Missing => true,
            _ if row.is_void() => row.is_remainder && !setup.lists_payments,
            _ => !setup.lists_payments || row.counted.is_empty(),
        };
        report
    }

    /// Whether the row lists this payment of ours, or names it or a later one. A row names only the
    /// last payment: after a dispute about 30 of our first 80, that is our second payment of 30.
    pub(super) fn shows_our_payment(self, payment: &EntryFacts) -> bool {
        let mut from_this_on = self
            .invoice
            .facts
            .payments
            .iter()
            .skip_while(|id| **id != payment.id);
        is_listed(self.row, payment)
            || from_this_on.any(|id| self.row.reference.as_deref() == Some(id.as_str()))
    }

    /// Whether the row may be closed only because it still counts this struck payment. If it is
    /// closed by 80 that has gone back, the customer still owes the 80.
    fn may_still_count(self, struck: &EntryFacts) -> bool {
        let InvoiceAndRow { invoice, row, .. } = self;
        let was_closed = invoice.facts.row_closed;
        let is_known = is_listed(row, struck) || struck.counted_by_source;
        match row.returns.get(struck.id.as_str()) {
            Some(is_undone) if !was_closed => !is_undone,
            _ if was_closed => struck.counted_by_source,
            _ => is_known || row.has_no_trace(),
        }
    }

    /// Whether the report may count the unlisted payments from outside. It may if they are known
    /// not to be deposits, which the last open amount had subtracted already. Otherwise the report
    /// leaves them out, and the ledger asks about them in a REVIEW.
    fn outside_payments_fit(self) -> bool {
        let InvoiceAndRow {
            setup,
            invoice,
            row,
        } = self;
        let facts = &invoice.facts;
        let outside = || {
            facts
                .receipts()
                .filter(|payment| !payment.own && !payment.counted_by_source)
        };
        let ours = || {
            facts
                .receipts()
                .filter(|payment| payment.own && self.shows_our_payment(payment))
        };
        if setup.lists_payments && !row.counted.is_empty() {
            // The ledger must know all that the row lists. If the list has a cheque that the ledger
            // lacks, that cheque has paid the row, and not an unlisted 80.
            return row.counted.iter().all(|id| facts.entry(id).is_some());
        }
        // A column with the invoice's total has no deposit subtracted.
        let is_total = !row.is_remainder && invoice.row_open == invoice.debt.minor();
        if is_total && invoice.is_payment_named_in(row) {
            return true;
        }
        if total(ours()) == invoice.row_open {
            // We charged all that was open. A payment that came later was no deposit.
            let charged_s = ours().filter_map(unix_second).max();
            return charged_s.is_some()
                && outside().all(|payment| unix_second(payment) >= charged_s);
        }
        // Payments of exactly the open amount have closed the row: it was open with 80, and 80 has
        // come. They are also counted if version 0.3 would refund all of them. That version does so
        // with all that is dated after the closing, even with 30 that have helped to pay the row.
        let sum = total(outside());
        let refunds_all = (facts.sums().to_refund + facts.sums().refunded).cast_signed() == sum;
        sum == invoice.row_open || (invoice.predates_0_4() && facts.row_closed && refunds_all)
    }
}
