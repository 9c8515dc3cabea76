//! Decides the step for a row that asks for money.

use billing_client::v1::{EntryKind, NextStepKind};
use billing_explain::facts::EntryFacts;
use billing_source::{Debt, RowState};
use billing_types::{InvoiceStatus, Money, Reference, StopReason};

use super::{InvoiceAndRow, RowQuestion, RowStep, has_id, is_listed, open_row_report, usable_debt};

impl InvoiceAndRow<'_> {
    /// Returns the step for an open row: report its change, book a result, requeue, wait, charge,
    /// or nothing. The error is the problem that an operator must decide first.
    ///
    /// It allows a charge only if the ledger has heard of each change of the row, and the row is
    /// due and asks for at least what the ledger would charge.
    pub(super) fn plan_open(self) -> Result<RowStep, RowQuestion> {
        let InvoiceAndRow {
            setup,
            invoice,
            row,
        } = self;
        let facts = &invoice.facts;
        if invoice.has_status(InvoiceStatus::Paid) {
            return self.plan_open_and_paid();
        }
        let lacks_failure = invoice.has_status(InvoiceStatus::Failed)
            && setup.marks_failures
            && row.state != RowState::Failed;
        self.check_not_reopened_after_failure()?;
        let debt = usable_debt(row)?;
        if let Some(step) = self.step_for_changes(debt)? {
            return Ok(step);
        }
        if let Some((void, _)) = facts
            .void_row_and_copy()
            .filter(|(_, copy)| *copy == row.id)
        {
            return Err(RowQuestion::MayReplace(void.to_owned()));
        }
        // The ledger cannot tell whether the row counts a payment from outside. For example, the
        // customer has paid 30 elsewhere, and the row asks for 50. Either 50 or 20 is owed.
        if facts.names_step(NextStepKind::ListPayment)
            && let Some(payment) = facts
                .receipts()
                .find(|payment| payment.doubtful && !payment.own)
        {
            return Err(RowQuestion::MayCount(payment.id.to_string()));
        }
        let due = facts.sums().due;
        let is_returned = invoice.is_returned_in(row);
        match (facts.status, &row.hold) {
            (Some(InvoiceStatus::Review), _) => {
                self.overpayment().map_or(Ok(RowStep::Nothing), Err)
            }
            (Some(InvoiceStatus::Failed), _) if lacks_failure || is_returned => Ok(RowStep::Book),
            (Some(InvoiceStatus::Failed), _) => Ok(RowStep::Nothing),
            _ if row.due_later => Ok(RowStep::Wait),
            _ if row.state == RowState::Paid && !is_returned => {
                Err(RowQuestion::LedgerLacksPayment)
            }
            (_, Some(why)) => Err(RowQuestion::Unusable(why.clone())),
            (Some(InvoiceStatus::Cancelled), _) if is_returned => Ok(RowStep::Book),
            (Some(InvoiceStatus::Cancelled), _) => self.plan_open_and_cancelled(),
            _ if debt.amount.get() >= due => Ok(RowStep::Charge(due)),
            _ => Err(RowQuestion::AsksLess(
                invoice.debt_with_amount(due.cast_signed()),
            )),
        }
    }

    /// Fails if the application has opened the row again after a worker had marked it as failed.
    pub(super) fn check_not_reopened_after_failure(self) -> Result<(), RowQuestion> {
        let InvoiceAndRow {
            setup,
            invoice,
            row,
        } = self;
        let has_failed =
            invoice.has_status(InvoiceStatus::Failed) && setup.marks_failures && setup.was_written;
        if has_failed && row.reopened && !matches!(row.state, RowState::Paid | RowState::Failed) {
            return Err(RowQuestion::ReopenedAfterFailure);
        }
        Ok(())
    }

    /// Whether the row is known to be the one that was charged, and no new debt with its id.
    pub(super) fn is_charged_row(self) -> bool {
        let InvoiceAndRow {
            setup,
            invoice,
            row,
        } = self;
        let has_same_date = row.due_s.is_some() && row.due_s == invoice.due_s;
        row.fence.is_some() || has_same_date || setup.trust_row_ids
    }

    /// Fails if the database may have lost the payment of a PAID invoice, and nothing proves that it
    /// was for this open row.
    pub(super) fn check_payment_is_for_row(self) -> Result<(), RowQuestion> {
        if self.setup.was_written && !self.is_charged_row() {
            let first = self
                .invoice
                .facts
                .payments
                .first()
                .map(Reference::to_string);
            return Err(RowQuestion::PaymentLost(first.unwrap_or_default()));
        }
        Ok(())
    }

    /// Returns the step for an open and due row whose invoice is CANCELLED. A worker requeues only
    /// what a worker has cancelled for a closed row, and only if it had not failed before.
    fn plan_open_and_cancelled(self) -> Result<RowStep, RowQuestion> {
        let facts = &self.invoice.facts;
        match facts.stop_reason {
            Some(StopReason::RowRepeated) => Err(RowQuestion::MayRepeat(facts.reason.clone())),
            Some(StopReason::RowClosed) if self.invoice.had_failed => {
                Err(RowQuestion::ClosedAfterFailure)
            }
            Some(StopReason::RowClosed) => Ok(RowStep::Requeue),
            // The worker never undoes an operator's cancellation.
            Some(StopReason::PaymentRunning) | None => Ok(RowStep::Nothing),
        }
    }

    /// Returns the step for an open row whose invoice is PAID. It is never a charge. The worker
    /// books the payment if the row is still the debt that was charged.
    fn plan_open_and_paid(self) -> Result<RowStep, RowQuestion> {
        let InvoiceAndRow { invoice, row, .. } = self;
        let facts = &invoice.facts;
        self.check_payment_is_for_row()?;
        if row.state == RowState::Paid && row.debt.is_err() {
            return Ok(RowStep::Nothing);
        }
        let debt = usable_debt(row)?;
        let is_unbooked = invoice.has_newer_payment_than(row);
        // The ledger must hear of a row that fell during the charge, as from 80 to 50. But after a
        // refund of 50, a row of 50 may only be asking for the refunded money.
        let has_fallen =
            debt.minor() < invoice.expected_in_row() && debt.amount.get() != facts.sums().refunded;
        // The ledger must also hear of a row that has opened after a dispute. For example, the bank
        // took our 80 back, and a transfer came before the row asked for them again.
        let has_opened = match row.state {
            RowState::Paid => row.reopened,
            _ => !is_unbooked || facts.receipts().all(|payment| !payment.own),
        };
        let asks_for_loss = has_opened && facts.sums().disputed > 0;
        // A fee of 5 may have come while our 80 were on their way. A row from which a worker
        // has taken them out, as after a strike that is undone by now, only asks for them again.
        // A row that has risen by the sum of the refunds may only be asking for those.
        let rise = debt.minor() - self.amount_max();
        let has_risen = row.fence.is_some()
            && row.returns.is_empty()
            && !invoice.has_loss()
            && rise > 0
            && rise != facts.sums().refunded.cast_signed();
        if (asks_for_loss || (is_unbooked && (has_risen || (has_fallen && self.is_charged_row()))))
            && let Some(step) = self.step_for_changes(debt)?
        {
            return Ok(step);
        }
        let is_as_charged =
            debt.minor() == invoice.expected_in_row() || invoice.is_partly_disputed();
        let is_as_reported = *debt == invoice.debt_with_amount(invoice.row_open);
        if !is_as_charged && is_as_reported && self.is_charged_row() {
            // A booking is the whole answer only if the unbooked money covers the row.
            let not_in_row = invoice.received(|payment| !self.open_amount_counts(payment));
            Err(if is_unbooked && not_in_row >= debt.minor() {
                RowQuestion::OpenAlthoughPaid
            } else {
                RowQuestion::DiffersAlthoughPaid(Money::new(debt.amount.get(), debt.currency))
            })
        } else if !debt.is_like(&invoice.debt) || !is_as_charged {
            Err(self.other_debt(debt))
        } else if is_unbooked || !invoice.is_payment_named_in(row) {
            Ok(RowStep::Book)
        } else if row.is_reopened_after(&invoice.payment_ids()) {
            Err(RowQuestion::ReopenedAfterPayment)
        } else {
            Ok(RowStep::Nothing)
        }
    }

    /// Returns the step that brings the ledger in step with the open row, usually a report. `None`:
    /// it is in step, or the caller may not change it. Fails if the row may be another debt than the
    /// invoice, or if its rise waits for an answer.
    fn step_for_changes(self, debt: &Debt) -> Result<Option<RowStep>, RowQuestion> {
        let InvoiceAndRow {
            setup,
            invoice,
            row,
        } = self;
        let amount = debt.minor();
        let is_fixed = invoice.has_attempt_or_entry();
        if debt.customer != invoice.debt.customer || (is_fixed && !debt.is_like(&invoice.debt)) {
            return Err(self.other_debt(debt));
        }
        let counts = |entry: &EntryFacts| self.open_amount_counts(entry);
        let mut report = self.report(amount, counts);
        // An ordinary report ends the question about a rise that is gone again.
        let had_risen = invoice.facts.rise().is_some();
        let mut is_news = amount != invoice.row_open || !self.ledger_has(&report) || had_risen;
        if !is_fixed {
            // Until the first attempt the row corrects the invoice, also from 80 to 90.
            let bill = report.invoice.get_or_insert_default();
            bill.currency = debt.currency.to_string();
            if row.due_s != invoice.due_s && !row.due_later {
                let of_row = open_row_report(row, debt, &[]).invoice;
                bill.due_at = of_row.and_then(|of_row| of_row.due_at);
            }
            is_news |= *debt != invoice.debt || bill.due_at.is_some();
        } else if amount > self.amount_max() || (had_risen && self.hides_rise(amount)) {
            return self.plan_rise(debt, report);
        }
        Ok((is_news && setup.may_change_ledger).then_some(RowStep::Report(report)))
    }

    /// Whether the open row's amount takes this entry into account already.
    pub(super) fn open_amount_counts(self, entry: &EntryFacts) -> bool {
        let InvoiceAndRow {
            setup,
            invoice,
            row,
        } = self;
        let was_counted = entry.counted_by_source;
        match entry.kind {
            _ if is_listed(row, entry) => true,
            // If the query `payments` no longer lists a disputed payment, the amount includes the
            // dispute.
            EntryKind::Dispute => {
                let lists_payment = entry.payment.iter().any(|id| has_id(&row.counted, id));
                setup.lists_payments && !lists_payment && (entry.doubtful || was_counted)
            }
            // The row's list is complete, or the ledger's marks are those of the closed row.
            _ if setup.lists_payments || invoice.facts.row_closed => false,
            // An operator has said so, with `billingctl source counted`.
            _ => !entry.own && was_counted && !entry.struck,
        }
    }

    /// Returns the most that the row may ask for once the invoice has an attempt or an entry. More
    /// is a rise: see `rise.rs`.
    ///
    /// For example, a row that fell from 80 to 50 may ask for 80 again only if its 50 counted a
    /// payment of 30, and the row no longer counts it.
    pub(super) fn amount_max(self) -> i64 {
        let invoice = self.invoice;
        let counts = |entry: &EntryFacts| self.open_amount_counts(entry);
        let dropped = invoice.received(|payment| payment.counted_by_source && !counts(payment));
        let whole = invoice.debt.minor().max(invoice.row_open);
        let explained = (invoice.row_open + dropped)
            .min(whole - invoice.received(|payment| payment.own && counts(payment)));
        // The expected amount includes each dispute that the row has yet to add. But a row that has
        // just begun to count our 80 must have fallen by those 80.
        let newly_counted = invoice
            .received(|payment| payment.own && !payment.counted_by_source && counts(payment));
        explained.max(invoice.expected_in_row() - newly_counted)
    }

    /// Returns the question for a row that shows `debt`, which does not fit the invoice.
    pub(super) fn other_debt(self, debt: &Debt) -> RowQuestion {
        let stated = self.invoice.debt_with_amount(self.invoice.row_open);
        let payments = self.invoice.payment_ids();
        if payments.is_empty() {
            RowQuestion::OtherDebt(debt.clone(), stated)
        } else {
            RowQuestion::OtherPaidDebt(debt.clone(), stated, payments.join(", "))
        }
    }
}
