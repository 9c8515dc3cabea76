//! The steps for a row that asks for nothing: it is paid, void, gone or hidden.

use billing_client::v1::{self, EntryKind, InvoiceStatus};
use billing_source::RowState;

use super::{Pair, Question, Step, has_booked_payment, is_listed, second_of};
use crate::source::ledger::total;

impl Pair<'_> {
    pub(super) fn plan_closed(self) -> Step {
        let (setup, invoice, row) = (self.setup, self.invoice, self.row);
        let status = invoice.status();
        if status == InvoiceStatus::Paid && self.shows_payments() {
            return Step::Nothing;
        }
        if row.is_hidden() {
            // It may be marked as deleted, so its object must not stay payable.
            let says_open = row.state != RowState::Failed && row.status.as_deref() == Some("open");
            return match status {
                InvoiceStatus::Paid => Step::Book,
                InvoiceStatus::Pending | InvoiceStatus::Failed
                    if says_open && invoice.has_object =>
                {
                    Step::Cancel
                }
                _ => Step::Wait,
            };
        }
        if !self.is_void() && self.awaits_return() {
            return Step::Book;
        }
        if setup.may_change_ledger && self.is_closing_proved() {
            let report = self.closed_report();
            let is_news =
                !self.ledger_has(&report) || (report.void && invoice.balance.due_minor > 0);
            if invoice.is_fixed() && is_news {
                return Step::Report(report);
            }
            // Unlike a report, this leaves the invoice open to corrections.
            if !invoice.is_fixed() && status != InvoiceStatus::Cancelled {
                return Step::Cancel;
            }
        }
        let has_payment = !invoice.payments().is_empty();
        // A restore has lost our 80, and the bank has taken 30 back. The other 50 come first.
        let has_lost_ours = row.fence.is_none()
            && !invoice.row_closed
            && invoice.sum(|it| it.own && !self.has_ours(it)) > 0;
        let has_open_loss = invoice.balance.due_minor > 0 && invoice.has_loss();
        let is_given_up = invoice.row_closed && invoice.balance.due_minor == 0;
        Step::Ask(match self.overpayment() {
            Some(question) => question,
            _ if status == InvoiceStatus::Cancelled && !has_lost_ours => return Step::Nothing,
            _ if has_open_loss && !has_lost_ours => Question::LossNotInRow,
            _ if self.is_gone() && has_payment => Question::PaidRowGone(invoice.debt.clone()),
            // An operator's cancellation would outlast the row's return.
            _ if row.has_no_trace() && !is_given_up => Question::RowGone,
            _ if !has_payment && has_booked_payment(row) => Question::LedgerLacksPayment,
            _ if !has_payment || invoice.row_closed || self.shows_payments() => {
                return Step::Nothing;
            }
            _ if row.is_void() && invoice.balance.paid_minor <= invoice.balance.refunded_minor => {
                return Step::Nothing;
            }
            _ if row.is_void() => Question::VoidWithoutPayment(invoice.debt.clone()),
            _ => Question::ClosedWithoutPayment(invoice.debt.clone()),
        })
    }

    fn is_gone(self) -> bool {
        self.row.state == RowState::Missing
    }

    /// An application may move paid rows away. So a missing row does not give up the 80 that the
    /// bank has taken back.
    fn is_void(self) -> bool {
        self.row.is_void() && !(self.is_gone() && self.invoice.has_loss())
    }

    /// Our 80 stays booked when the application archives the row. The application knows the
    /// payments of other programs by itself.
    fn shows_payments(self) -> bool {
        let (invoice, row) = (self.invoice, self.row);
        let is_named = row.names_any(invoice.payments()) && !invoice.has_newer_payment_than(row);
        let has_ours = invoice.money_in().all(|it| !it.own || is_listed(row, it));
        !self.is_gone() && (is_named || (has_ours && !row.is_void() && !row.is_hidden()))
    }

    /// A worker has booked 80, and must take out what has gone back. That may open the row.
    fn awaits_return(self) -> bool {
        let (invoice, row) = (self.invoice, self.row);
        // A worker books no part of a dispute during a review.
        let books_parts = invoice.status() != InvoiceStatus::Review;
        invoice.balance.entries.iter().any(|it| match it.kind() {
            EntryKind::Dispute if books_parts && !it.struck => {
                row.booked.contains(&it.payment_id) && !row.returns.contains_key(&it.entry_id)
            }
            _ => it.struck && row.booked.contains(&it.entry_id),
        })
    }

    /// False if our own 80 may have closed the row, and an archive or a restore has removed its
    /// traces. A report would make the ledger ask for a refund of 80.
    fn is_closing_proved(self) -> bool {
        let (setup, invoice, row) = (self.setup, self.invoice, self.row);
        let (has_fence, entries) = (row.fence.is_some(), &invoice.balance.entries);
        let is_all_outside = invoice.money_in().all(|it| !it.own);
        let is_all_refunded = invoice.balance.paid_minor <= invoice.balance.refunded_minor;
        match invoice.status() {
            // The row may be in another database with a table of this name.
            _ if row.has_no_trace() && invoice.is_old => false,
            InvoiceStatus::Paid => {
                let is_clear = !setup.was_written || setup.lists_payments || row.is_void();
                let is_voided = is_all_outside && row.is_void() && !self.is_gone();
                (has_fence || is_voided) && is_clear && invoice.has_newer_payment_than(row)
            }
            InvoiceStatus::Review => {
                // The row was open with 80, and now lists a transfer of 80.
                let closes =
                    |it: &v1::Entry| !it.own && !it.counted_by_source && is_listed(row, it);
                has_fence
                    || is_all_outside
                    || (is_all_refunded && row.is_void())
                    || invoice.sum(closes) >= invoice.row_open
            }
            InvoiceStatus::Failed if !self.is_void() && !invoice.has_object => {
                // A payment that version 0.2 has struck has no entry.
                let mut struck = invoice.invoice.struck_references.iter();
                struck.all(|id| entries.iter().any(|it| it.entry_id == *id))
                    && (has_fence || entries.iter().all(|it| !it.own))
            }
            _ => true,
        }
    }

    fn closed_report(self) -> v1::Row {
        let (setup, invoice, row) = (self.setup, self.invoice, self.row);
        let has_outside = !row.is_void() && self.outside_payments_fit();
        let mut report = self.report(invoice.debt.minor(), |it| match it.kind() {
            EntryKind::Payment | EntryKind::Transfer if it.struck => self.still_has(it),
            EntryKind::Payment | EntryKind::Transfer if it.own => self.has_ours(it),
            EntryKind::Payment | EntryKind::Transfer => {
                let is_lost = self.is_gone() && invoice.taken_from(it, EntryKind::Dispute) > 0;
                is_listed(row, it) || it.counted_by_source || has_outside || is_lost
            }
            // billingd's tables show a booked return only until the row's next result.
            _ if invoice.row_closed => it.counted_by_source || row.counted.contains(&it.entry_id),
            _ => is_listed(row, it),
        });
        (report.closed, report.void) = (true, self.is_void());
        // With `remainder`, the ledger asks about an unlisted payment, and advises no refund.
        report.remainder = match row.state {
            RowState::Missing => true,
            _ if row.is_void() => row.is_remainder && !setup.lists_payments,
            _ => !setup.lists_payments || row.counted.is_empty(),
        };
        report
    }

    /// A row names only the last of our payments, such as the 30 after a dispute about the first 80.
    fn has_ours(self, payment: &v1::Entry) -> bool {
        let payments = self.invoice.payments().iter();
        let mut from_this_on = payments.skip_while(|id| **id != payment.entry_id);
        is_listed(self.row, payment)
            || from_this_on.any(|id| self.row.reference.as_ref() == Some(id))
    }

    /// Whether the row may be closed by 80 that has gone back. Then the 80 is still owed.
    fn still_has(self, struck: &v1::Entry) -> bool {
        let (setup, invoice, row) = (self.setup, self.invoice, self.row);
        let is_known = is_listed(row, struck) || struck.counted_by_source;
        match row.returns.get(&struck.entry_id) {
            Some(is_undone) if !invoice.row_closed => !is_undone,
            _ if struck.own && invoice.row_closed => struck.counted_by_source,
            _ if struck.own => is_known || row.has_no_trace(),
            _ => is_known || self.is_gone() || !(self.is_void() || setup.lists_payments),
        }
    }

    /// Whether the unlisted payments of other programs are known to be no deposits, which the last
    /// open amount had counted already. Otherwise the ledger asks about them in a REVIEW.
    fn outside_payments_fit(self) -> bool {
        let (setup, invoice, row) = (self.setup, self.invoice, self.row);
        let is_outside = |it: &&v1::Entry| !it.own && !it.counted_by_source;
        let outside = || invoice.money_in().filter(is_outside);
        let ours = || invoice.money_in().filter(|it| it.own && self.has_ours(it));
        if setup.lists_payments && !row.counted.is_empty() {
            // If the list has a cheque that the ledger lacks, an unlisted 80 has not paid the row.
            let is_recorded =
                |id: &String| invoice.balance.entries.iter().any(|it| it.entry_id == *id);
            return row.counted.iter().all(is_recorded);
        }
        // The column is the total of 80, so it counts no deposit.
        let is_total = !row.is_remainder && invoice.row_open == invoice.debt.minor();
        if is_total && row.names_any(invoice.payments()) {
            return true;
        }
        if total(ours()) == invoice.row_open {
            // We charged the open 80. A payment that came later was no deposit.
            let charged_s = ours().filter_map(second_of).max();
            return charged_s.is_some() && outside().all(|it| second_of(it) >= charged_s);
        }
        // The row was open with 80, and exactly 80 has come. Or version 0.3 would refund all that
        // is dated after the closing, even the 30 that have helped to pay the row.
        let (sum, balance) = (total(outside()), &invoice.balance);
        let refunds_all = balance.to_refund_minor + balance.refunded_minor == sum;
        sum == invoice.row_open || (invoice.is_old && invoice.row_closed && refunds_all)
    }
}
