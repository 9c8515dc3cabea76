//! The operator takes the step of a finding of `reconcile` or `recover`, with the facts of the
//! shop's own records.

use anyhow::{Context, Result};
use billing_client::v1;
use billing_explain::choices::{RefundRoute, void_row};
use billing_worker::reconcile::OperatorStep;

use super::advice::InvoiceReview;
use super::operator::Request;

impl InvoiceReview<'_, '_> {
    pub fn repair(&mut self, step: &OperatorStep, in_ledger: &v1::InvoiceBalance) -> Result<()> {
        let debt = self.debt;
        let is_given_up = self.shop.debts[debt].closed_with.is_some();
        let truth = self.shop.standing(debt);
        let excess = truth.excess_over(truth.price);
        let mut payments = self.shop.payments.of(&self.shop.debts[debt].id);
        let was_taken_back =
            payments.any(|payment| payment.lost > 0) || self.shop.debts[debt].had_mistake;
        let is_row_open = self.shop.row_open(debt)? > Some(0);
        let entries = in_ledger.balance.iter().flat_map(|sums| &sums.entries);
        let standing = entries.filter(|entry| !entry.struck);
        let mut own_payments = standing
            .clone()
            .filter(|entry| entry.own)
            .map(|entry| &entry.entry_id);
        let is_paid_without_date = in_ledger.has_due_date == Some(false)
            && truth.missing() == 0
            && self.shop.payments.of(&self.shop.debts[debt].id).len() == 0;
        match step {
            OperatorStep::Strike { entry_id } => self.ask(Request::Strike(entry_id.clone())),
            OperatorStep::RepeatCorrection => self.shop.restate(debt, in_ledger.revision)?,
            OperatorStep::DecideVoidRow if is_given_up => self.answer_for_void_row()?,
            OperatorStep::CheckBooking { reference } => self.check_booking(reference)?,
            OperatorStep::StateTotal => self.state_total_unasked()?,
            OperatorStep::ReplaceReference => {
                let id = &self.shop.debts[debt].id;
                let clear = format!("UPDATE invoices SET paid_with = NULL WHERE id = '{id}'");
                self.shop
                    .table
                    .as_mut()
                    .context("no table")?
                    .change(clear)?;
                self.correct_bookings()?;
            }
            OperatorStep::CorrectRow if excess > 0 => self.state_total_unasked()?,
            OperatorStep::RestoreRow => self.shop.publish(debt)?,
            OperatorStep::CheckVoidRow if excess > 0 => {
                let payment = own_payments.next().context("no payment")?;
                self.refund(payment, excess, RefundRoute::AtStripe)?;
            }
            // The finding lists all payments and transfers of the invoice. The shop takes no
            // discount back, and compares them with its books instead.
            OperatorStep::BookPayment | OperatorStep::CorrectRow => {
                let mut payments = [self.missing_bookings()?, self.wrong_bookings()?].concat();
                payments.retain(|id| standing.clone().any(|entry| entry.entry_id == *id));
                for payment in own_payments.chain(&payments) {
                    self.shop.book(debt, payment)?;
                }
            }
            OperatorStep::CheckVoidRow => {
                for payment in own_payments {
                    self.shop.book(debt, payment)?;
                }
            }
            OperatorStep::CancelInvoice
            | OperatorStep::ReopenRow
            | OperatorStep::AskForRest { .. }
            | OperatorStep::IdentifyRow
                if is_given_up =>
            {
                self.ask(Request::CancelAsAdvised)
            }
            OperatorStep::ReopenRow
            | OperatorStep::AskForRest { .. }
            | OperatorStep::IdentifyRow => {
                if !self.correct_bookings()? {
                    self.record_entries();
                }
            }
            // The worker's log asks whether the row is the invoice that it has charged. The shop
            // never gives one id to two debts.
            OperatorStep::RunWorker if in_ledger.awaits_debt || is_paid_without_date => {
                self.shop.workers.must_trust_row_ids = true
            }
            // After a loss or a wrong strike, the worker's log leaves the open row of a paid debt to
            // the shop.
            OperatorStep::RunWorker if was_taken_back && truth.missing() == 0 && is_row_open => {
                for entry in standing.filter(|entry| entry.payment_id.is_empty()) {
                    self.shop.book(debt, &entry.entry_id)?;
                }
            }
            // The log also asks that about a row which the shop has deleted and entered again.
            OperatorStep::RunWorker if is_row_open && self.is_row_entered_again()? => {
                self.shop.workers.must_trust_row_ids = true
            }
            // The operator compares the records, and finds that they agree.
            OperatorStep::Explain => {}
            // Workers and `--fix` run after each step. A row that is not due is not collected yet.
            OperatorStep::Fix | OperatorStep::RunWorker | OperatorStep::IdentifyPayment { .. } => {}
            _ => return Err(self.cannot_follow(format!("nothing calls for {step:?}"))),
        }
        Ok(())
    }

    /// Whether billingd has charged the debt, and its row has no trace of that without any restore.
    fn is_row_entered_again(&self) -> Result<bool> {
        let id = &self.shop.debts[self.debt].id;
        let Some(table) = self.shop.table_of(self.debt) else {
            return Ok(false);
        };
        let mut payments = self.shop.payments.of(id);
        Ok(
            payments.any(|payment| payment.ours && payment.has_succeeded())
                && !table.lost_results.contains(id)
                && !table.results()?.contains(id),
        )
    }

    /// billingd moves money only to a copy on which it has something due. So the operator first
    /// mends the copy's row, or answers its own question.
    fn answer_for_void_row(&mut self) -> Result<()> {
        let void = &self.shop.debts[self.debt];
        let copy = void.sibling.unwrap_or(self.debt);
        if void.was_reissued && self.shop.standing(copy).unpaid() > 0 {
            let invoice = self.shop.read_invoices()?.swap_remove(copy);
            let sums = invoice.and_then(|invoice| invoice.balance);
            if sums.is_none_or(|sums| sums.due_minor == 0) {
                self.shop.debts[copy].has_bad_row = false;
                return self.shop.publish(copy);
            }
        }
        let debts = &self.shop.debts;
        match self.choose(void_row(&debts[self.debt].id, &debts[copy].id))? {
            Some(choice) => self.take_choice(choice),
            None => Ok(()),
        }
    }

    /// Takes the step [`OperatorStep::CheckBooking`]: records a real transfer again, and takes a
    /// wrong one out of the row.
    pub fn check_booking(&mut self, reference: &str) -> Result<()> {
        let debt = &self.shop.debts[self.debt];
        if let Some(amount) = debt.transfers.get(reference).copied() {
            self.ask(Request::transfer(reference.to_owned(), amount));
        } else if debt.had_mistake {
            self.shop.book(self.debt, reference)?;
            let table = self.shop.table_of(self.debt).context("it has no row")?;
            table.delete_booking(&self.shop.debts[self.debt].id, reference)?;
        }
        Ok(())
    }
}
