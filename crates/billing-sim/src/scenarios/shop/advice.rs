//! The operator takes the next step that billingd advises for each invoice and each finding of
//! `reconcile`, and takes the facts for it from the shop's own records. The operator repairs
//! nothing without such advice.

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use billing_client::v1::{self, EntryKind, NextStepKind, VoidRowAnswer};
use billing_worker::reconcile::{Finding, OperatorStep};

use super::debt::Way;
use super::judge::asks_about_payer;
use super::operator::Request;
use super::state::{Shop, VISIT};
use super::table::Table;
use crate::properties::broken;

/// One session of the operator, who takes no step twice in it.
#[derive(Default)]
pub struct OperatorSession {
    taken: BTreeSet<String>,
}

impl OperatorSession {
    /// Checks billingd's advice on each invoice, and takes one new step for each. If it took any,
    /// it restarts the workers once. Then it lets them run, reconciles and takes steps again, until
    /// no new step comes. Returns whether it took any step.
    pub fn follow(&mut self, shop: &mut Shop, findings: &[Finding]) -> Result<bool> {
        let had_steps = self.take_one_each(shop, findings)?;
        if had_steps {
            shop.mend_workers()?;
        }
        let mut has_steps = had_steps;
        while has_steps {
            shop.wait_for_operator()?;
            shop.run_for(VISIT)?;
            let findings = shop.reconcile()?;
            has_steps = self.take_one_each(shop, &findings)?;
        }
        Ok(had_steps)
    }

    fn take_one_each(&mut self, shop: &mut Shop, findings: &[Finding]) -> Result<bool> {
        let known = self.taken.len();
        let mut invoices = Vec::new();
        for ending in shop.endings(findings)? {
            ending.check_advice()?;
            invoices.push(ending.in_ledger.unwrap_or_default());
        }
        for (debt, in_ledger) in invoices.iter().enumerate() {
            let id = shop.debts[debt].id.clone();
            let copy = (shop.debts[debt].sibling).filter(|_| shop.debts[debt].was_reissued);
            let situation = situation(in_ledger, copy.map(|copy| &invoices[copy]));
            let mut is_new = |step: String| {
                let line = format!("advice on {id}, {situation}: {step}");
                let is_new = self.taken.insert(line.clone());
                if is_new {
                    shop.world.note(format_args!("{line}"));
                }
                is_new
            };
            let steps = findings
                .iter()
                .filter(|finding| {
                    finding
                        .invoice_id
                        .iter()
                        .any(|invoice_id| invoice_id.as_str() == id)
                })
                .flat_map(|finding| &finding.next_step);
            if steps.clone().any(|step| *step == OperatorStep::Wait) {
                // Waiting is also how the operator follows this step of the ledger.
                let awaits_dispute =
                    |step: &v1::NextStep| step.kind() == NextStepKind::AwaitDispute;
                if in_ledger.next_step.as_ref().is_some_and(awaits_dispute) {
                    shop.count("step AwaitDispute", 1);
                }
                continue;
            }
            let mut steps = steps.filter(|step| !matches!(step, OperatorStep::Ledger { .. }));
            if let Some(step) = in_ledger
                .next_step
                .iter()
                .find(|step| is_new(format!("{step:?}")))
            {
                shop.count(&format!("step {:?}", step.kind()), 1);
                InvoiceReview {
                    shop,
                    debt,
                    in_ledger,
                }
                .answer(step)?;
            } else if let Some(step) = steps.find(|step| is_new(format!("{step:?}"))) {
                InvoiceReview {
                    shop,
                    debt,
                    in_ledger,
                }
                .repair(step)?;
            }
            shop.read_books()?;
        }
        Ok(self.taken.len() > known)
    }
}

/// Takes the step [`OperatorStep::CheckBooking`]: records a real transfer again, and takes a wrong
/// one out of the row.
pub fn check_booking(shop: &mut Shop, debt: usize, reference: &str) -> Result<()> {
    if let Some(amount) = shop.debts[debt].transfers.get(reference).copied() {
        shop.ask(debt, Request::transfer(reference.to_owned(), amount));
    } else if shop.debts[debt].had_mistake {
        shop.book(debt, reference)?;
        let table = shop.table_of(debt).context("it has no row")?;
        table.delete_booking(&shop.debts[debt].id, reference)?;
    }
    Ok(())
}

/// The operator takes a step again only after one of these has changed. The ledger moves a void
/// row's money to its `copy` only while something is due there.
fn situation(in_ledger: &v1::InvoiceBalance, copy: Option<&v1::InvoiceBalance>) -> String {
    let is_closed = in_ledger.row_closed;
    let open = in_ledger.row_open_minor;
    let refunded = in_ledger
        .balance
        .as_ref()
        .map_or(0, |balance| balance.refunded_minor);
    let sums_of_copy = copy.and_then(|copy| copy.balance.as_ref());
    let has_due_copy = sums_of_copy.is_some_and(|sums| sums.due_minor > 0);
    format!(
        "row closed {is_closed}, last open with {open}, refunded {refunded}, copy due {has_due_copy}"
    )
}

/// The operator with one invoice on the screen.
struct InvoiceReview<'a, 'w> {
    shop: &'a mut Shop<'w>,
    debt: usize,
    in_ledger: &'a v1::InvoiceBalance,
}

impl InvoiceReview<'_, '_> {
    fn answer(&mut self, step: &v1::NextStep) -> Result<()> {
        let debt = self.debt;
        let entry = &step.entry_id;
        let amount = step.amount_minor.unsigned_abs();
        let truth = self.shop.standing(debt);
        let excess = truth.excess_over(truth.price);
        let sums = self.in_ledger.balance.clone().unwrap_or_default();
        let uncovered = (sums.due_minor + sums.gap_minor).unsigned_abs();
        match step.kind() {
            NextStepKind::Refund => self.refund(entry, amount)?,
            NextStepKind::KeepOrRefund if excess == 0 => self.confirm(entry)?,
            NextStepKind::KeepOrRefund => self.refund(entry, amount.min(excess))?,
            NextStepKind::ExplainRefund => self.ask(Request::ExplainRefund {
                id: entry.clone(),
                was_gift: self.shop.debts[debt].gift_ids.contains(entry),
            }),
            // The bank decides later, and a new step follows.
            NextStepKind::AwaitDispute => {}
            // It is the same person with another id. If it is too much, a refund is advised next.
            NextStepKind::ConfirmOrStrike if asks_about_payer(&self.entries(), entry) => {
                self.confirm(entry)?;
            }
            NextStepKind::ConfirmOrStrike if excess == 0 => self.confirm(entry)?,
            NextStepKind::ConfirmOrStrike if excess < amount => self.refund(entry, excess)?,
            NextStepKind::ConfirmOrStrike => {
                self.ask(Request::Strike(entry.clone()));
                self.refund(entry, amount)?;
            }
            NextStepKind::ListPayment if !self.in_ledger.row_closed => {
                self.shop.book(debt, entry)?;
                if truth.unpaid() > 0 && self.shop.row_open(debt)? == Some(0) {
                    self.book_losses()?;
                }
                let has_query = self.shop.table.iter().any(Table::lists_payments);
                if !has_query && self.shop.row_open(debt)? > Some(0) {
                    self.ask(Request::Counted(entry.clone()));
                }
            }
            NextStepKind::StateDebt if entry.is_empty() => self.state_debt()?,
            NextStepKind::StateDebt => self.shop.restate(debt, self.in_ledger.revision)?,
            NextStepKind::ListPayment => {
                self.refund(entry, excess)?;
                self.confirm(entry)?;
            }
            NextStepKind::CheckDispute => {
                if !self.book_losses()? {
                    self.ask(Request::RequeueAsAdvised);
                }
            }
            // The shop's books explain the amount by a late fee, or else by its transfers.
            NextStepKind::RecordLostEntries if uncovered + truth.running <= truth.unpaid() => {
                self.ask(Request::ConfirmDue(amount));
            }
            NextStepKind::RecordLostEntries => self.record_transfers(),
            // The operator confirms no more than the shop's books show as open.
            NextStepKind::CheckLostChange if amount <= truth.unpaid_most() => {
                self.ask(Request::ConfirmDue(amount));
            }
            NextStepKind::CheckLostChange => self.record_transfers(),
            NextStepKind::SplitPayment | NextStepKind::TakeShare => self.split(step)?,
            // A restore has brought an old amount back, so the operator corrects the row.
            NextStepKind::AcceptRise if amount > self.shop.debts[debt].total => {
                self.shop.publish(debt)?;
            }
            NextStepKind::AcceptRise => self.ask(Request::AcceptRise(amount)),
            NextStepKind::DecideVoidRow => self.decide_void_row(debt),
            NextStepKind::AwaitVoidRow => {
                let void = self.shop.debts[debt].sibling.context("no sibling")?;
                self.decide_void_row(void);
            }
            _ => return Err(self.cannot_take(step)),
        }
        Ok(())
    }

    fn repair(&mut self, step: &OperatorStep) -> Result<()> {
        let debt = self.debt;
        let is_given_up = self.shop.debts[debt].closed_with.is_some();
        let truth = self.shop.standing(debt);
        let excess = truth.excess_over(truth.price);
        match step {
            OperatorStep::Strike { entry_id } => self.ask(Request::Strike(entry_id.clone())),
            OperatorStep::RepeatCorrection => self.shop.restate(debt, self.in_ledger.revision)?,
            OperatorStep::DecideVoidRow if is_given_up => self.decide_void_row(debt),
            OperatorStep::CheckBooking { reference } => check_booking(self.shop, debt, reference)?,
            OperatorStep::RestoreRow => self.shop.publish(debt)?,
            OperatorStep::CheckVoidRow if excess > 0 => self.refund("", excess)?,
            OperatorStep::BookPayment | OperatorStep::CheckVoidRow => {
                for entry in self
                    .entries()
                    .iter()
                    .filter(|entry| entry.own && !entry.struck)
                {
                    self.shop.book(debt, &entry.entry_id)?;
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
                if !self.book_losses()? {
                    self.record_transfers();
                }
            }
            // The worker's log asks whether the row is the invoice that it has charged. The shop
            // never gives one id to two debts.
            OperatorStep::RunWorker if self.in_ledger.awaits_debt => {
                self.shop.trust_row_ids_once()?;
            }
            // Workers and `--fix` run after each step. A row that is not due is not collected yet.
            OperatorStep::Fix | OperatorStep::RunWorker | OperatorStep::IdentifyPayment { .. } => {}
            // The shop takes no discount back, so the judge sees the row as it is.
            OperatorStep::CorrectRow => {}
            _ => return Err(self.cannot_take(step)),
        }
        Ok(())
    }

    fn cannot_take(&self, step: impl std::fmt::Debug) -> anyhow::Error {
        let id = &self.shop.debts[self.debt].id;
        broken(
            "questions_have_causes",
            Some(id),
            format!("nothing calls for {step:?}"),
        )
    }

    fn ask(&mut self, request: Request) {
        self.shop.ask(self.debt, request);
    }

    /// `billingctl charge resolve --charged`.
    fn confirm(&mut self, entry: &str) -> Result<()> {
        let key = self.shop.newest_key(self.debt)?;
        let entry = entry.to_owned();
        self.ask(Request::Confirm { key, entry });
        Ok(())
    }

    fn entries(&self) -> Vec<v1::Entry> {
        self.in_ledger.balance.clone().unwrap_or_default().entries
    }

    /// Gives `amount` back, from the payment `first` as far as it reaches.
    fn refund(&mut self, first: &str, mut amount: u64) -> Result<()> {
        let mut entries = self.entries();
        entries.retain(|entry| !entry.struck && entry.kind() != EntryKind::CreditNote);
        entries.sort_by_key(|entry| entry.entry_id != first);
        for entry in entries.iter().filter(|entry| entry.payment_id.is_empty()) {
            let payment = entry.entry_id.clone();
            let returns = entries.iter().filter(|entry| entry.payment_id == payment);
            let gone = entry.moved_minor + returns.map(|entry| entry.amount_minor).sum::<i64>();
            let part = amount.min((entry.amount_minor - gone).try_into().unwrap_or(0));
            if part == 0 {
                continue;
            }
            amount -= part;
            let form = format!("payment_intent={payment}&amount={part}");
            let provider = &self.shop.world.provider;
            // The provider refunds no transfer and no disputed payment.
            if entry.kind() == EntryKind::Transfer
                || provider.execute("POST", "/v1/refunds", &form).is_err()
            {
                let by_hand = &mut self.shop.debts[self.debt].refunded_by_hand;
                *by_hand += part;
                let id = format!("refund-{by_hand}");
                self.ask(Request::Refunded {
                    id,
                    payment,
                    amount: part,
                });
            }
        }
        Ok(())
    }

    /// No worker reads a closed row. The operator submits its invoice with all that the row counts.
    fn state_debt(&mut self) -> Result<()> {
        let debt = &self.shop.debts[self.debt];
        // No worker states a debt from a row that was paid by another program's lost payment, so the
        // operator takes the advice's other way, and submits the invoice.
        let entries = self.entries();
        let is_left_by_workers = entries.iter().all(|entry| !entry.own)
            && (entries.iter()).any(|entry| entry.kind() == EntryKind::Dispute);
        let is_row_open = debt.way == Way::Row && self.shop.row_open(self.debt)? > Some(0);
        if debt.way != Way::Row || (is_row_open && !is_left_by_workers) {
            return self.shop.state(self.debt);
        }
        let mut invoice = self.shop.invoice(self.debt);
        invoice.amount_minor = debt.total.cast_signed();
        if debt.closed_with.is_some() {
            self.ask(Request::Cancel);
        }
        self.record_transfers();
        self.ask(Request::Submit(invoice));
        Ok(())
    }

    /// Records the transfers that only the table has.
    fn record_transfers(&mut self) {
        let debt = &self.shop.debts[self.debt];
        for (id, amount) in debt
            .transfers
            .iter()
            .filter(|transfer| debt.booked.contains(transfer.0))
        {
            self.shop
                .operator
                .ask(&debt.id, Request::transfer(id.clone(), *amount));
        }
    }

    /// Takes out of the row what banks took back, and what a mistake has put there. False: the row
    /// includes that already.
    fn book_losses(&mut self) -> Result<bool> {
        let table = self.shop.table_of(self.debt).context("it has no row")?;
        let mut has_changed = false;
        for id in table.booked(&self.shop.debts[self.debt].id)? {
            let is_outdated = match self.shop.payments.find(&id) {
                Some(payment) => payment.lost > 0,
                None => self.shop.debts[self.debt].had_mistake,
            };
            if is_outdated {
                has_changed |= self.shop.book(self.debt, &id)?;
            }
        }
        Ok(has_changed)
    }

    /// Moves the money of a void row to its copy, if that still lacks it. Otherwise the customer
    /// gets it back, unless the shop has kept payments of that row.
    fn decide_void_row(&mut self, void: usize) {
        let debt = &self.shop.debts[void];
        let copy = debt.sibling.filter(|_| debt.was_reissued);
        let share = copy.and_then(|copy| self.shop.debts[copy].share.as_ref());
        if let Some((copy, payment)) = copy.zip(share.map(|share| share.payment.clone())) {
            self.move_share(void, copy, &payment, u64::MAX);
        }
        let debt = &self.shop.debts[void];
        let has_moved = debt.moved.values().any(|amount| *amount > 0);
        let (answer, to) = match copy {
            Some(copy) if has_moved => (VoidRowAnswer::Move, self.shop.debts[copy].id.clone()),
            _ if self.shop.standing(void).price == 0 => (VoidRowAnswer::Refund, String::new()),
            _ => (VoidRowAnswer::Archived, String::new()),
        };
        self.shop.count(&format!("void row {answer:?}"), 1);
        self.shop.ask(void, Request::DecideVoidRow { answer, to });
    }

    /// Notes in the true debts that `to` gets its share of the payment of `from`: at most `most`,
    /// and no more than is unpaid. Returns the amount moved, which a repeat does not change.
    fn move_share(&mut self, from: usize, to: usize, payment: &str, most: u64) -> u64 {
        let unpaid = self.shop.standing(to).unpaid();
        let debts = &mut self.shop.debts;
        if let Some(share) = debts[to].share.take_if(|share| share.payment == payment) {
            let amount = share.amount.min(unpaid).min(most);
            debts[from].moved.insert(payment.to_owned(), amount);
            debts[to].transfers.insert(payment.to_owned(), amount);
            debts[to].reported.insert(payment.to_owned());
        }
        debts[from].moved.get(payment).copied().unwrap_or(0)
    }

    /// Gives the other invoice its share of a payment, up to the amount unpaid there. For example,
    /// the customer has paid 130 and meant 50 of it for the other invoice.
    fn split(&mut self, step: &v1::NextStep) -> Result<()> {
        let other = self.shop.debts[self.debt].sibling.context("no sibling")?;
        let (from, to) = match step.kind() {
            NextStepKind::SplitPayment => (self.debt, other),
            _ => (other, self.debt),
        };
        let payment = step.entry_id.clone();
        let unpaid = self.shop.standing(to).unpaid();
        let amount = self.move_share(from, to, &payment, step.amount_minor.unsigned_abs());
        let split = Request::Split {
            payment,
            to: self.shop.debts[to].id.clone(),
            amount,
        };
        self.shop.ask(from, split);
        if to == self.debt && self.shop.debts[to].way == Way::Api && amount < unpaid {
            self.shop.wait_for_operator()?;
            self.shop.state(to)?;
        }
        Ok(())
    }
}
