//! The part of the first rule that is about what a person reads: no amount exceeds the truth.

use billing_client::v1::{self, InvoiceStatus, NextStepKind};
use billing_explain::choices::{Action, Amount, Choice, choices};
use billing_worker::reconcile::OperatorStep;

use super::Ending;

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

    /// Reports any other amount above the truth: the amount due, and that of the step, of a choice
    /// or of a finding.
    pub(super) fn amount_above_truth(&self) -> Option<String> {
        let due = self.balance().due_minor.unsigned_abs();
        // While billingd asks whether an entry counts, the amount due may leave that entry out.
        let doubts_entry = [
            NextStepKind::ListPayment,
            NextStepKind::CheckDispute,
            NextStepKind::ConfirmOrStrike,
        ];
        let in_question = self
            .step()
            .filter(|step| doubts_entry.contains(&step.kind()))
            .map_or(0, |step| {
                // The step names one entry at a time, and the others are marked.
                let entries = self.balance().entries;
                let later: u64 = entries
                    .iter()
                    .filter(|entry| {
                        entry.doubtful && entry.struck && entry.entry_id != step.entry_id
                    })
                    .map(|entry| self.entry_amount(&entry.entry_id))
                    .sum();
                self.entry_amount(&step.entry_id) + later
            });
        // While it asks for the total, the amount due is itself in question, and no worker charges it.
        // Nor does one charge a row that differs from the ledger, or that it cannot read.
        let asks_total = self
            .step()
            .is_some_and(|step| step.kind() == NextStepKind::StateTotal);
        let differs = self
            .in_ledger
            .as_ref()
            .and_then(|read| read.journal.as_ref()?.books.as_ref())
            .is_some_and(|books| books.differs || books.needs_total);
        // The ledger compares the books only once a rise is answered.
        let asks_rise = self
            .step()
            .is_some_and(|step| step.kind() == NextStepKind::AcceptRise);
        let differs = differs || (asks_rise && self.row_open == Some(0));
        let due_max = if asks_total || differs || self.debt.has_bad_row {
            self.highest_price() + self.truth.refunded
        } else {
            self.truth.unpaid_most() + in_question
        };
        let mut shown = vec![("the amount due", due, due_max)];
        if let Some(step) = self.step() {
            shown.push((
                "the step",
                step.amount_minor.unsigned_abs(),
                self.most_of(step),
            ));
        }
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
        let (what, amount, most) = shown.into_iter().find(|(_, amount, most)| amount > most)?;
        Some(format!("{what} is {amount}, and may be {most}"))
    }

    /// The most that the step's amount may be. The other amounts of its choices repeat it.
    fn most_of(&self, step: &v1::NextStep) -> u64 {
        let other = self.shop.debt_of(&step.other_invoice_id);
        let price_or_void_total = |nth: usize| {
            let debt = &self.shop.debts[nth];
            match debt.closed_with {
                // No worker can read a discount on a bad row.
                _ if debt.has_bad_row => debt.statements[0].amount + debt.fees,
                Some(_) => debt.total,
                None => self.shop.standing(nth).price,
            }
        };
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
            // These ask how much the customer has meant for an invoice, which may be void by now.
            NextStepKind::SplitPayment => other.map_or(0, price_or_void_total),
            NextStepKind::TakeShare => price_or_void_total(self.nth),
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
