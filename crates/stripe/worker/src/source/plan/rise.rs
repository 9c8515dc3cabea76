//! Decides the step for a *rise*: a row asks for more than its invoice's entries explain, as after a
//! late fee. The worker reports the amount, and the ledger accepts it or asks an operator.

use billing_client::v1;
use billing_source::{Debt, RowState};
use billing_types::InvoiceStatus;

use super::{InvoiceAndRow, RowQuestion, RowStep, has_booked_payment};

impl InvoiceAndRow<'_> {
    /// Returns the step for an open row that has risen to `debt`. `report` is its ordinary report.
    /// `None`: the invoice is cancelled, so the rise waits for a requeue.
    pub(super) fn plan_rise(
        self,
        debt: &Debt,
        report: v1::Row,
    ) -> Result<Option<RowStep>, RowQuestion> {
        let InvoiceAndRow { setup, invoice, .. } = self;
        let facts = &invoice.facts;
        let is_cancelled = invoice.has_status(InvoiceStatus::Cancelled);
        let question = RowQuestion::Raised(debt.clone());
        if is_cancelled && facts.stop_reason.is_none() {
            return Ok(None);
        }
        if facts.row_closed || invoice.source_name() != setup.name {
            // The ledger first hears that this source's row is open, with the amount that needs no
            // answer. A paid row that opens with a higher amount may be another debt.
            let explained = self.amount_max();
            if invoice.has_status(InvoiceStatus::Paid) || explained <= 0 {
                return Err(self.other_debt(debt));
            }
            let report = self.report(explained, |entry| self.open_amount_counts(entry));
            let step = setup.may_change_ledger.then_some(RowStep::Report(report));
            return step.map(Some).ok_or(question);
        }
        if is_cancelled {
            return Ok(None);
        }
        // The limit holds only after the attempt, so an earlier report would need an operator.
        let rise = debt.amount.get().saturating_sub(invoice.debt.amount.get());
        let may_be_accepted =
            (1..=self.setup.accepted_rise(self.invoice.debt.currency)).contains(&rise);
        if may_be_accepted && facts.entries.is_empty() && facts.open_attempt.is_some() {
            return Ok(Some(RowStep::Wait));
        }
        let step = self.as_rise(debt, report).map(RowStep::Report);
        step.map(Some).ok_or(question)
    }

    /// Whether the row's `amount` still has the rise in question, although it is no higher than
    /// before. For example, a row of 80 rose to 85, and asks for 55 after a transfer of 30.
    pub(super) fn hides_rise(self, amount: i64) -> bool {
        let newly_counted = self.invoice.received(|payment| {
            !payment.own && !payment.counted_by_source && self.open_amount_counts(payment)
        });
        amount != self.invoice.row_open && amount + newly_counted > self.amount_max()
    }

    /// Returns the report of a rise that came together with the row's closing. Only a row that keeps
    /// its total shows that: it was open with 80, and is now paid with 85.
    pub(super) fn rise_of_closed_row(self) -> Option<v1::Row> {
        let InvoiceAndRow {
            setup,
            invoice,
            row,
        } = self;
        let facts = &invoice.facts;
        let debt = row.debt.as_ref().ok()?;
        let has_risen = row.state == RowState::Paid
            && !row.is_remainder
            && !has_booked_payment(row)
            && debt.is_like(&invoice.debt)
            && debt.minor() > invoice.row_open.max(facts.sums().owed.cast_signed());
        let is_followed = invoice.source_name() == setup.name
            && invoice.has_attempt_or_entry()
            && !facts.row_closed
            && !invoice.has_status(InvoiceStatus::Paid)
            && !invoice.has_status(InvoiceStatus::Cancelled);
        let report = self.report(debt.minor(), |entry| entry.counted_by_source);
        self.as_rise(debt, report)
            .filter(|_| has_risen && is_followed)
    }

    /// Marks the report as that of a rise. `None`: the ledger has this rise already, or the caller
    /// may not change it.
    fn as_rise(self, debt: &Debt, mut report: v1::Row) -> Option<v1::Row> {
        let accepted_max = self.setup.accepted_rise(self.invoice.debt.currency);
        let is_known = self.invoice.facts.rise().is_some_and(|rise| {
            rise.amount == debt.amount.get() && rise.accepted_max == accepted_max
        });
        report.raised = true;
        report.accepted_rise_minor = accepted_max.cast_signed();
        (self.setup.may_change_ledger && !is_known).then_some(report)
    }
}
