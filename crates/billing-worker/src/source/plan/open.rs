//! The steps for a row that asks for money.

use billing_client::v1::{self, EntryKind, InvoiceStatus, StopReason};
use billing_source::{Debt, RowState};

use super::{Pair, Question, Step, is_listed, statement, usable_debt};
use crate::source::ledger::total;

impl Pair<'_> {
    pub(super) fn plan_open(self) -> Result<Step, Question> {
        let (setup, invoice, row) = (self.setup, self.invoice, self.row);
        let status = invoice.status();
        if status == InvoiceStatus::Paid {
            return self.plan_open_and_paid();
        }
        let lacks_failure = status == InvoiceStatus::Failed
            && setup.marks_failures
            && row.state != RowState::Failed;
        if lacks_failure && setup.was_written && row.reopened && row.state != RowState::Paid {
            return Err(Question::ReopenedAfterFailure);
        }
        let debt = usable_debt(row)?;
        if let Some(report) = self.open_report(debt)? {
            return Ok(Step::Report(report));
        }
        // The customer has paid 30 elsewhere, and the row asks for 50. Either 50 or 20 is owed.
        if invoice.next_step == v1::NextStepKind::ListPayment
            && let Some(payment) = invoice.money_in().find(|it| it.doubtful && !it.own)
        {
            return Err(Question::MayCount(payment.entry_id.clone()));
        }
        let (due, is_returned) = (invoice.balance.due_minor, invoice.is_returned_in(row));
        match (status, invoice.stop_reason, &row.hold) {
            (InvoiceStatus::Review, ..) => self.overpayment().map_or(Ok(Step::Nothing), Err),
            (InvoiceStatus::Failed, ..) if lacks_failure || is_returned => Ok(Step::Book),
            (InvoiceStatus::Failed, ..) => Ok(Step::Nothing),
            _ if row.due_later => Ok(Step::Wait),
            _ if row.state == RowState::Paid && !is_returned => Err(Question::LedgerLacksPayment),
            (_, _, Some(why)) => Err(Question::Unusable(why.clone())),
            (InvoiceStatus::Cancelled, reason, _) => match reason {
                _ if is_returned => Ok(Step::Book),
                StopReason::RowRepeated => Err(Question::MayRepeat(invoice.invoice.reason.clone())),
                StopReason::RowClosed if invoice.had_failed => Err(Question::ClosedAfterFailure),
                StopReason::RowClosed => Ok(Step::Requeue),
                // An operator's cancellation stands.
                _ => Ok(Step::Nothing),
            },
            _ if debt.minor() >= due => Ok(Step::Charge(due)),
            _ => Err(Question::AsksLess(invoice.with_amount(due))),
        }
    }

    fn plan_open_and_paid(self) -> Result<Step, Question> {
        let (setup, invoice, row) = (self.setup, self.invoice, self.row);
        let has_same_date = row.due_s.is_some() && row.due_s == invoice.due_s;
        let is_proved = row.fence.is_some() || has_same_date || setup.trust_row_ids;
        if setup.was_written && !is_proved {
            return Err(Question::PaymentLost(
                invoice.invoice.charge_reference.clone(),
            ));
        }
        if row.state == RowState::Paid && row.debt.is_err() {
            return Ok(Step::Nothing);
        }
        let (debt, is_unbooked) = (usable_debt(row)?, invoice.has_newer_payment_than(row));
        // The row fell to 50 while we charged 80. After a refund of 50, it may ask for that instead.
        let has_fallen =
            debt.minor() < invoice.open() && debt.minor() != invoice.balance.refunded_minor;
        // The row had counted a deposit of 30. The bank took it back, and the row asks for it.
        let has_opened = match row.state {
            RowState::Paid => row.reopened,
            _ => !is_unbooked || invoice.money_in().all(|it| !it.own),
        };
        let asks_for_loss = has_opened && invoice.balance.disputed_minor > 0;
        if (asks_for_loss || (has_fallen && is_unbooked && is_proved))
            && let Some(report) = self.open_report(debt)?
        {
            return Ok(Step::Report(report));
        }
        let is_as_charged = debt.minor() == invoice.open() || invoice.is_partly_disputed();
        if !debt.is_like(&invoice.debt) || !is_as_charged {
            Err(self.other_debt(debt))
        } else if is_unbooked || !row.names_any(invoice.payments()) {
            Ok(Step::Book)
        } else if row.is_reopened_after(invoice.payments()) {
            Err(Question::ReopenedAfterPayment)
        } else {
            Ok(Step::Nothing)
        }
    }

    /// What the ledger must hear about the row. `None`: nothing.
    fn open_report(self, debt: &Debt) -> Result<Option<v1::Row>, Question> {
        let (setup, invoice, row) = (self.setup, self.invoice, self.row);
        let (amount, balance, is_fixed) = (debt.minor(), &invoice.balance, invoice.is_fixed());
        if debt.customer != invoice.debt.customer || (is_fixed && !debt.is_like(&invoice.debt)) {
            return Err(self.other_debt(debt));
        }
        let counts = |it: &v1::Entry| self.open_amount_counts(it);
        let mut report = self.report(amount, counts);
        let mut is_news = amount != invoice.row_open || !self.ledger_has(&report);
        let is_total = [balance.owed_minor, invoice.debt.minor()].contains(&amount)
            && amount > balance.due_minor;
        if !is_fixed {
            // Until the first attempt the row corrects the invoice, also from 80 to 90.
            let bill = report.invoice.get_or_insert_default();
            bill.currency = debt.currency.to_string();
            if row.due_s != invoice.due_s && !row.due_later {
                bill.due_at = statement(row, debt, &[]).invoice.and_then(|it| it.due_at);
            }
            is_news |= *debt != invoice.debt || bill.due_at.is_some();
        } else if invoice.is_partly_disputed() && is_total && amount >= invoice.open() {
            // The bank took 30 of 80 back, and a table without part payments asks for 80 again.
            // Only 30 is due, so the ledger hears only that the row is open.
            let rest = amount - invoice.sum(counts);
            (report, is_news) = (self.report(rest, counts), invoice.row_closed && rest > 0);
        } else if amount > self.amount_max() {
            return Err(self.other_debt(debt));
        }
        Ok((is_news && setup.may_change_ledger).then_some(report))
    }

    fn open_amount_counts(self, entry: &v1::Entry) -> bool {
        let (setup, invoice, row) = (self.setup, self.invoice, self.row);
        let was_counted = entry.counted_by_source;
        match entry.kind() {
            _ if is_listed(row, entry) => true,
            // The list no longer has the payment of 30, so the amount includes its dispute.
            EntryKind::Dispute => {
                let is_unlisted = setup.lists_payments && !row.counted.contains(&entry.payment_id);
                is_unlisted && (entry.doubtful || was_counted)
            }
            _ if setup.lists_payments || invoice.row_closed => false,
            // An operator has said so, with `billingctl source counted`.
            _ if !entry.own => was_counted && !entry.struck,
            // The bank took 30 of our 80 back, and the shop has booked the other 50 by hand.
            _ => {
                let has_risen = row.debt.iter().any(|it| it.minor() > invoice.row_open);
                let is_disputed = invoice.taken_from(entry, EntryKind::Dispute) > 0;
                was_counted && !entry.struck && is_disputed && !has_risen
            }
        }
    }

    /// The most that the row may ask for after an attempt. More may be another debt under the same
    /// id. A row that fell from 80 to 50 may ask for 80 again only if 30 has gone back, or if it no
    /// longer counts a payment of 30.
    fn amount_max(self) -> i64 {
        let (invoice, entries) = (self.invoice, &self.invoice.balance.entries);
        let counts = |it: &v1::Entry| self.open_amount_counts(it);
        let returned =
            total(entries.iter().filter(|it| it.struck)) + invoice.balance.disputed_minor;
        let dropped = invoice.sum(|it| it.counted_by_source && !counts(it));
        // The stated 50 may already have been 80 less a deposit, which the bank then took back.
        let outside = entries.iter().filter(|it| !it.own);
        let lost: i64 = outside
            .map(|it| invoice.taken_from(it, EntryKind::Dispute))
            .sum();
        let whole = invoice.debt.minor().max(invoice.row_open) + lost;
        let explained = (invoice.row_open + returned + dropped)
            .min(whole - invoice.sum(|it| it.own && counts(it)));
        // A row that has just taken our 80 must have fallen by it.
        match invoice.sum(|it| it.own && !it.counted_by_source && counts(it)) {
            0 => explained.max(invoice.open()),
            _ => explained,
        }
    }

    fn other_debt(self, debt: &Debt) -> Question {
        let stated = self.invoice.with_amount(self.invoice.row_open);
        match self.invoice.payments() {
            [] => Question::OtherDebt(debt.clone(), stated),
            payments => Question::OtherPaidDebt(debt.clone(), stated, payments.join(", ")),
        }
    }
}
