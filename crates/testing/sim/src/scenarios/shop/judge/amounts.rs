//! The part of the first rule that is about what a person reads: no amount exceeds the truth.

use anyhow::Result;
use billing_client::v1::{self, InvoiceStatus, NextStepKind};
use billing_explain::choices::{Action, Amount, Choice, choices};
use billing_explain::facts::InvoiceFacts;
use billing_worker::reconcile::OperatorStep;

use super::Ending;
use crate::scenarios::shop::exemptions::Exemption;

impl Ending<'_> {
    /// Reports a sum to refund that is above the overpayment, or on a PAID or CANCELLED invoice.
    /// After payments of 80 and 30 for a debt of 80, billingd may name 30 at most.
    pub(super) fn refund_above_truth(&self) -> Option<String> {
        let advised = self
            .choices()
            .into_iter()
            .map(|choice| match choice.action {
                Action::Refund {
                    amount: Amount::Exact(amount),
                    ..
                } => amount,
                _ => 0,
            });
        let named = advised.fold(self.balance().to_refund_minor.unsigned_abs(), u64::max);
        let most = self.excess_most();
        let is_final = [InvoiceStatus::Paid, InvoiceStatus::Cancelled].contains(&self.status());
        (named > most || (named > 0 && is_final))
            .then(|| format!("it names {named} to refund, and a REVIEW may name {most}"))
    }

    /// Checks the amount that people are shown to collect. It may be hidden only behind a question
    /// for which the invoice is listed. Returns the exemptions that it needs to pass.
    pub(super) fn check_amount_to_collect(&self) -> Result<Vec<Exemption>> {
        let facts = InvoiceFacts::from(self.in_ledger.clone().unwrap_or_default());
        let due = self.balance().due_minor.unsigned_abs();
        let most = self.truth.unpaid_most();
        let mut needed = Vec::new();
        let mut due_most = most;
        if let Some(shown) = facts.to_collect() {
            let wrong = above("the amount to collect", shown.unsigned_abs(), most);
            self.require("amounts_within_truth", wrong)?;
        } else {
            if !self.has_listed_question() {
                let wrong = "it shows no amount, and is not listed with a question";
                let books_differ = facts.books().is_some_and(|books| books.differs);
                let wrong = (self.row_open.is_none() || !books_differ).then(|| wrong.to_owned());
                self.require("hidden_amount_is_listed", wrong)?;
                needed.push(Exemption::FirstHour);
            }
            if due > most {
                due_most = self.highest_price() + self.truth.refunded;
                needed.push(Exemption::DueInQuestion);
            }
        }
        self.require("amounts_within_truth", above("`due_minor`", due, due_most))?;
        Ok(needed)
    }

    /// Whether the invoice needs a person, and has a next step, a finding or a worker's question.
    fn has_listed_question(&self) -> bool {
        let has_finding = self
            .collection()
            .is_some_and(|collection| !collection.findings.is_empty());
        let facts = InvoiceFacts::from(self.in_ledger.clone().unwrap_or_default());
        self.person_reason().is_some()
            && (self.step().is_some() || has_finding || !facts.payments_in_question().is_empty())
    }

    /// Checks the amount of the step. Returns the exemption that it needs to pass.
    pub(super) fn check_amount_of_step(&self) -> Result<Option<Exemption>> {
        let Some(step) = self.step() else {
            return Ok(None);
        };
        let amount = step.amount_minor.unsigned_abs();
        let wrong = above("the step", amount, self.most_of(step));
        let former_price = self.taker_of(step).and_then(|nth| self.former_price(nth));
        if wrong.is_some() && former_price.is_some_and(|price| amount <= price) {
            return Ok(Some(Exemption::ShareOfFormerPrice));
        }
        self.require("amounts_within_truth", wrong)?;
        Ok(None)
    }

    /// Reports the amount of a choice or of a finding that is above the truth.
    pub(super) fn other_amount_above_truth(&self) -> Option<String> {
        let mut shown = Vec::new();
        for choice in self.choices() {
            if let Action::Refund {
                payment,
                amount: Amount::AtMost(amount),
                ..
            } = choice.action
            {
                shown.push(("a refund's bound", amount, self.entry_amount(&payment)));
            }
        }
        for finding in &self.findings {
            if let Some(OperatorStep::AskForRest { due_minor, .. }) = finding.next_step {
                shown.push(("a finding", due_minor, self.truth.unpaid_most()));
            }
        }
        shown
            .into_iter()
            .find_map(|(what, amount, most)| above(what, amount, most))
    }

    /// The debt for which the step asks how much of a payment was meant.
    fn taker_of(&self, step: &v1::NextStep) -> Option<usize> {
        match step.kind() {
            NextStepKind::SplitPayment => self.shop.debt_of(&step.other_invoice_id),
            NextStepKind::TakeShare => Some(self.nth),
            _ => None,
        }
    }

    /// The price of [`Exemption::ShareOfFormerPrice`]. `None`: the row is neither bad nor void.
    fn former_price(&self, nth: usize) -> Option<u64> {
        let debt = &self.shop.debts[nth];
        if debt.has_bad_row {
            Some(debt.statements[0].amount + debt.fees)
        } else {
            debt.closed_with.as_ref().map(|_| debt.total)
        }
    }

    /// The most that the step's amount may be. The other amounts of its choices repeat it.
    fn most_of(&self, step: &v1::NextStep) -> u64 {
        let other = self.shop.debt_of(&step.other_invoice_id);
        match step.kind() {
            NextStepKind::Refund | NextStepKind::KeepOrRefund | NextStepKind::AwaitDispute => {
                self.excess_most()
            }
            // Without a doubt about one entry, this step names all that was paid.
            NextStepKind::ConfirmOrStrike => self.entry_amount(&step.entry_id).max(self.truth.paid),
            NextStepKind::ListPayment
            | NextStepKind::CheckDispute
            | NextStepKind::StateDebt
            | NextStepKind::ExplainRefund
            | NextStepKind::CheckRepeats => self.entry_amount(&step.entry_id),
            // These ask how much the customer has meant for an invoice.
            NextStepKind::SplitPayment | NextStepKind::TakeShare => self
                .taker_of(step)
                .map_or(0, |taker| self.shop.standing(taker).price),
            NextStepKind::DecideVoidRow => self.truth.paid,
            NextStepKind::AwaitVoidRow => other.map_or(0, |other| self.shop.standing(other).paid),
            // These ask whether the amount is owed. It must be one that the shop has asked for.
            NextStepKind::AcceptRise
            | NextStepKind::RecordLostEntries
            | NextStepKind::CheckLostChange => self.highest_price(),
            NextStepKind::ResolveAttempt | NextStepKind::AcceptNewRules => 0,
            // The simulation and the node are of one version.
            _ => 0,
        }
    }

    /// The most that the shop has ever asked for.
    fn highest_price(&self) -> u64 {
        let amounts = self
            .debt
            .statements
            .iter()
            .map(|statement| statement.amount);
        amounts.max().unwrap_or(0) + self.debt.fees
    }

    /// The most that the customer may have paid too much. A gift need not lower it.
    fn excess_most(&self) -> u64 {
        let given_back = self.truth.refunded.saturating_sub(self.truth.gifts);
        self.truth
            .paid
            .saturating_sub(self.truth.price_least + given_back)
    }

    /// The amount of a payment, refund, dispute, transfer or credit note, as its source has it.
    fn entry_amount(&self, id: &str) -> u64 {
        let debt = self.debt;
        let typed = debt.transfers.get(id).or(debt.credit_notes.get(id));
        let returned = self.payments().find_map(|payment| payment.returns.get(id));
        let payment = self.shop.payments.find(id).map(|payment| &payment.amount);
        let by_hand = debt.refunds_by_hand.get(id).map(|(_, amount)| amount);
        payment
            .or(typed)
            .or(returned)
            .or(by_hand)
            .copied()
            .unwrap_or(0)
    }

    fn choices(&self) -> Vec<Choice> {
        let in_ledger = self.in_ledger.as_ref().filter(|_| self.step().is_some());
        in_ledger.map_or_else(Vec::new, |in_ledger| choices(&in_ledger.clone().into()))
    }
}

fn above(what: &str, amount: u64, most: u64) -> Option<String> {
    (amount > most).then(|| format!("{what} is {amount}, and may be {most}"))
}
