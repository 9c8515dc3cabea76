//! The operator answers billingd's questions as a person would: reads the invoice's choices, which
//! `billingctl` and the web UI show too, and takes the first one whose condition is true. The
//! operator knows nothing else about the ledger, and repairs nothing without advice.

mod actions;
mod conditions;

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use billing_client::v1;
use billing_explain::choices::{Action, Choice, choices};
use billing_explain::facts::InvoiceFacts;
use billing_worker::reconcile::{Finding, OperatorStep};

use super::exemptions::Exemption;
use super::state::Shop;
use crate::properties::broken;

/// The actions without which a fixed story fails. A canary hides each from the operator.
pub const CHOICES: &[&str] = &[
    "AcceptRise",
    "ArchiveVoidRow",
    "BookInTable",
    "Confirm",
    "ConfirmDue",
    "CorrectRow",
    "CountPayment",
    "ExplainRefund",
    "MoveMoney",
    "Refund",
    "RefundVoidRow",
    "Split",
    "StateTotal",
    "Submit",
    "Wait",
];

/// How often the operator goes through all invoices, before the run fails.
pub const ROUNDS_MAX: u32 = 40;

/// One session of the operator, who takes no step twice in it.
#[derive(Default)]
pub struct OperatorSession {
    taken: BTreeSet<String>,
}

/// The operator with one invoice on the screen.
pub struct InvoiceReview<'a, 'w> {
    pub shop: &'a mut Shop<'w>,
    pub debt: usize,
}

impl OperatorSession {
    /// Checks billingd's advice on each invoice, and takes one new step for each. Then it lets the
    /// workers run, reconciles and takes steps again, until no new step comes. Returns whether it
    /// took any step.
    pub fn follow(&mut self, shop: &mut Shop, findings: &[Finding]) -> Result<bool> {
        let had_steps = self.take_one_each(shop, findings)?;
        if had_steps && !shop.world.settings.fast {
            shop.mend_workers()?;
        }
        let mut has_steps = had_steps;
        let mut rounds = 0;
        while has_steps {
            rounds += 1;
            ensure!(rounds <= ROUNDS_MAX, "the advice never ends");
            shop.wait_for_operator()?;
            if std::mem::take(&mut shop.workers.must_trust_row_ids) {
                shop.trust_row_ids_once()?;
            }
            shop.work()?;
            let findings = shop.reconcile()?;
            has_steps = self.take_one_each(shop, &findings)?;
        }
        Ok(had_steps)
    }

    fn take_one_each(&mut self, shop: &mut Shop, findings: &[Finding]) -> Result<bool> {
        let known = self.taken.len();
        let invoices = shop.judge_and_read(findings, |ending| ending.check_advice())?;
        for debt in shop.live_debts() {
            let taken = self.take_one(shop, debt, &invoices, findings);
            shop.blame(shop.debts[debt].customer, taken)?;
        }
        Ok(self.taken.len() > known)
    }

    /// Answers the invoice's question. If it has no new one, takes the step of a finding.
    fn take_one(
        &mut self,
        shop: &mut Shop,
        debt: usize,
        invoices: &[Option<v1::InvoiceBalance>],
        findings: &[Finding],
    ) -> Result<()> {
        let id = shop.debts[debt].id.clone();
        let in_ledger = invoices[debt].clone().unwrap_or_default();
        let steps: Vec<_> = findings
            .iter()
            .filter(|finding| finding.invoice_id.iter().any(|named| named.as_str() == id))
            .flat_map(|finding| &finding.next_step)
            .filter(|step| !matches!(step, OperatorStep::Ledger { .. }))
            .collect();
        let copy = shop.debts[debt]
            .sibling
            .filter(|_| shop.debts[debt].was_reissued);
        let situation = situation(&in_ledger, copy.and_then(|copy| invoices[copy].as_ref()));
        let customer = shop.debts[debt].customer;
        let mut review = InvoiceReview { shop, debt };
        let mut is_new = |shop: &Shop, step: String| {
            let line = format!("advice on {id}, {situation}: {step}");
            let is_new = self.taken.insert(line.clone());
            if is_new {
                shop.world.note(format_args!("{line}"));
            }
            is_new
        };
        let facts = InvoiceFacts::from(in_ledger.clone());
        if let Some(payment) = facts.payments_in_question().first()
            && is_new(review.shop, format!("count {payment}"))
        {
            review.count_payment(payment)?;
            return shop.read_books(customer);
        }
        let must_wait = steps.contains(&&OperatorStep::Wait);
        let choice = review.choose(choices(&in_ledger.clone().into()))?;
        let choice = choice.filter(|choice| !must_wait || matches!(choice.action, Action::Wait(_)));
        let choice = choice.filter(|choice| {
            let is_first = is_new(review.shop, format!("{choice:?}"));
            let Some(attempts) = attempts_before_share(&in_ledger) else {
                return is_first;
            };
            let has_new_attempt = is_new(review.shop, format!("split after {attempts} attempts"));
            let exemptions = &mut review.shop.customers[customer].exemptions;
            is_first || (has_new_attempt && exemptions.insert((debt, Exemption::RepeatedSplit)))
        });
        if let Some(choice) = choice {
            review.take_choice(choice)?;
        } else if !must_wait
            && let Some(step) = steps
                .iter()
                .find(|step| is_new(review.shop, format!("{step:?}")))
        {
            review.repair(step, &in_ledger)?;
        } else {
            return Ok(());
        }
        shop.read_books(customer)
    }
}

impl InvoiceReview<'_, '_> {
    /// Returns the first choice whose condition is true. `None`: there is no question.
    pub fn choose(&self, choices: Vec<Choice>) -> Result<Option<Choice>> {
        if choices.is_empty() {
            return Ok(None);
        }
        let hidden = self.shop.world.settings.hidden_choice.as_deref();
        for choice in &choices {
            if Some(name(choice).as_str()) != hidden && self.is_true(&choice.when)? {
                return Ok(Some(choice.clone()));
            }
        }
        Err(self.cannot_follow(format!("no choice is right: {choices:?}")))
    }

    /// Takes the choice's action, and counts it.
    pub fn take_choice(&mut self, choice: Choice) -> Result<()> {
        self.shop.count(&format!("choice {}", name(&choice)), 1);
        self.take(choice.action)
    }

    /// The error for advice that a person cannot follow.
    pub fn cannot_follow(&self, what: String) -> anyhow::Error {
        let id = &self.shop.debts[self.debt].id;
        broken("advice_can_be_followed", Some(id), what)
    }
}

/// The number of the invoice's attempts, if it asks for its share of another invoice's payment.
fn attempts_before_share(in_ledger: &v1::InvoiceBalance) -> Option<u32> {
    let asks = in_ledger.next_step.as_ref()?.kind() == v1::NextStepKind::TakeShare;
    asks.then_some(in_ledger.invoice.as_ref()?.attempts)
}

/// The name of the choice's action, for the counts and the canaries.
fn name(choice: &Choice) -> String {
    let text = format!("{:?}", choice.action);
    text.chars().take_while(char::is_ascii_alphabetic).collect()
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
    let facts = InvoiceFacts::from(in_ledger.clone());
    let sums = facts.sums();
    let books = facts
        .books()
        .filter(|books| books.reading.is_some())
        .map_or(String::new(), |books| {
            let read = books.reading.as_ref().and_then(|reading| reading.sums);
            format!(
                ", {} owed, {} paid, {} entries, {read:?}",
                sums.owed,
                sums.paid,
                facts.entries.len()
            )
        });
    format!(
        "row closed {is_closed}, last open with {open}, refunded {refunded}, copy due {has_due_copy}{books}"
    )
}
