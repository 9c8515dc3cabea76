//! Compares what the ledger shows with the truth, and answers the ledger's questions truthfully.

use billing_core::*;

use crate::commands::{self, HOUR_MS, day_of};
use crate::office::Office;
use crate::oracle::{FIRST, Oracle, SECOND};

/// More answers than a story can need. The ledger then asks in a circle.
const ANSWERS_MAX: usize = 20;

/// What must hold in every story.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Property {
    /// The ledger takes every true report, and every action that the truth allows.
    TruthIsAccepted,
    /// Without a question, the sums are the oracle's.
    SumsAreTrue,
    /// During a question or an attempt, no sum is above the oracle's.
    NoSumAboveTruth,
    /// True answers end all questions, and lead to the oracle's sums.
    AnswersLeadToTruth,
    StatusFitsSums,
    PaidHasMoney,
    NoRefundDuringDispute,
    MovementsAddUp,
    CopyChangesNothing,
    /// After the remedy of a mistake, the invoice is as in the story without the mistake.
    MistakeLeavesNoTrace,
    /// Nothing is charged in the hour after an undo or a correction has made money due.
    HourOfGrace,
    InvariantsHold,
}

/// A property that does not hold.
#[derive(Debug)]
pub struct Violation {
    pub property: Property,
    pub detail: String,
}

impl Property {
    pub fn violated(self, detail: String) -> Violation {
        Violation {
            property: self,
            detail,
        }
    }

    pub fn require(self, holds: bool, detail: impl FnOnce() -> String) -> Result<(), Violation> {
        if holds {
            Ok(())
        } else {
            Err(self.violated(detail()))
        }
    }
}

impl From<Rejection> for Violation {
    fn from(rejection: Rejection) -> Self {
        Property::TruthIsAccepted.violated(rejection.to_string())
    }
}

/// The part of an invoice that a copy or a mended mistake must not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Standing {
    pub status: InvoiceStatus,
    pub balance: Balance,
    /// When a PENDING invoice is tried again, if that is after the end of the story.
    pub next_try_ms: Option<u64>,
}

pub fn standings(office: &Office) -> [Option<Standing>; 2] {
    [FIRST, SECOND].map(|invoice| {
        let view = office.view(invoice).filter(|view| view.bill.is_some())?;
        // The retries of a story lie beyond its end. A shorter wait is the hour of grace.
        let is_waiting = view.status == InvoiceStatus::Pending && view.next_try_in_ms > HOUR_MS;
        Some(Standing {
            status: view.status,
            balance: view.balance,
            next_try_ms: is_waiting.then(|| office.ledger.now().0 + view.next_try_in_ms),
        })
    })
}

/// Returns the next step if it asks for a fact. Advice to refund or to wait is no question.
fn question(view: &InvoiceView) -> Option<InvoiceNextStep> {
    let step = view
        .next_step
        .clone()
        .filter(|_| view.status == InvoiceStatus::Review)?;
    match step.kind {
        NextStepKind::Refund => None,
        // Money from after the cancellation lacks no fact. The merchant chooses what to do with it.
        NextStepKind::KeepOrRefund if view.entries.iter().all(|entry| !entry.in_question) => None,
        // During a dispute the ledger offers no refund, but still marks a payment that the
        // cancellation has missed. An operator can keep it.
        NextStepKind::AwaitDispute => {
            let missed = view.entries.iter().find(|entry| entry.in_question)?;
            Some(InvoiceNextStep {
                kind: NextStepKind::KeepOrRefund,
                entry: Some(missed.id.clone()),
                ..step
            })
        }
        _ => Some(step),
    }
}

/// Checks a ledger that has heard of every event. Returns the questions that it asks.
pub fn check(office: &Office, truth: &Oracle) -> Result<Vec<NextStepKind>, Violation> {
    let mut questions = Vec::new();
    let mut moved = 0;
    for invoice in [FIRST, SECOND] {
        let Some(view) = office.view(invoice) else {
            continue;
        };
        moved += office.moved(invoice);
        if truth.invoices[invoice].debt.is_some() {
            check_invoice(view, truth, invoice)?;
            questions.extend(question(view).map(|step| step.kind));
        }
    }
    let held = truth.held(FIRST) + truth.held(SECOND);
    Property::MovementsAddUp
        .require(moved == held, || format!("{moved} moved, {held} are held"))?;
    Ok(questions)
}

fn check_invoice(view: &InvoiceView, truth: &Oracle, invoice: usize) -> Result<(), Violation> {
    let due = view.balance.due.cast_signed();
    let choice = view
        .next_step
        .as_ref()
        .filter(|step| step.kind == NextStepKind::KeepOrRefund);
    let to_refund = choice
        .map_or(view.balance.to_refund, |step| step.amount)
        .cast_signed();
    let true_due = truth.due(invoice);
    let true_to_refund = truth.to_refund(invoice);
    let detail = || {
        format!(
            "{} is {} with {due} due and {to_refund} to refund, and the truth is {true_due} and \
             {true_to_refund}, with {} held",
            view.invoice,
            view.status,
            truth.held(invoice)
        )
    };
    let step = view.next_step.as_ref().map(|step| step.kind);
    let advises_refund = to_refund > 0
        || matches!(
            step,
            Some(NextStepKind::Refund | NextStepKind::KeepOrRefund)
        );
    Property::NoRefundDuringDispute
        .require(!(advises_refund && truth.has_open_dispute(invoice)), detail)?;
    // A gift does not reopen an invoice, so it counts as money that the merchant has had.
    let covered = truth.held(invoice) + truth.gifts(invoice);
    let is_covered = covered > 0 && covered >= truth.invoices[invoice].price();
    Property::PaidHasMoney.require(view.status != InvoiceStatus::Paid || is_covered, detail)?;

    if question(view).is_some() || view.open_attempt.is_some() {
        // An operator may keep or refund a payment that the cancellation has missed. Until then
        // the ledger shows it as a sum to refund.
        let offered: u64 = view
            .entries
            .iter()
            .filter(|entry| entry.in_question && entry.kind.is_money_in())
            .filter(|entry| day_of(&entry.id) < truth.invoices[invoice].cancelled_on)
            .map(|entry| entry.amount)
            .sum();
        let is_below = due <= true_due && to_refund <= true_to_refund + offered.cast_signed();
        return Property::NoSumAboveTruth.require(is_below, detail);
    }
    Property::SumsAreTrue.require(due == true_due && to_refund == true_to_refund, detail)?;

    let fits = match view.status {
        InvoiceStatus::Review => truth.overpaid(invoice) > 0,
        _ if truth.overpaid(invoice) > 0 => false,
        InvoiceStatus::Paid | InvoiceStatus::Cancelled => true_due == 0,
        _ => true_due > 0,
    };
    Property::StatusFitsSums.require(fits, detail)
}

/// Answers every question truthfully, and checks the result.
pub fn answer_questions(office: &mut Office, truth: &Oracle) -> Result<(), Violation> {
    answer_up_to(ANSWERS_MAX, office, truth).map_err(|violation| {
        let Violation { property, detail } = violation;
        Property::AnswersLeadToTruth.violated(format!("{property:?}: {detail}"))
    })
}

fn answer_up_to(answers: usize, office: &mut Office, truth: &Oracle) -> Result<(), Violation> {
    let asked = [FIRST, SECOND].into_iter().find_map(|invoice| {
        let view = office.view(invoice)?;
        Some((invoice, question(view)?))
    });
    let Some((invoice, step)) = asked else {
        return check(office, truth).map(drop);
    };
    let mut result = Err(Property::AnswersLeadToTruth.violated(format!("no answer to {step:?}")));
    if answers == 0 {
        return result;
    }
    let asking = office.clone();
    for answer in true_answers(&step, invoice, truth) {
        *office = asking.clone();
        office.act(answer)?;
        result = answer_up_to(answers - 1, office, truth);
        if result.is_ok() {
            break;
        }
    }
    result
}

/// Returns the answers that are true. There are two only for a refund that was a gift in part: the
/// question names an amount, and both parts may be as large.
fn true_answers(step: &InvoiceNextStep, invoice: usize, truth: &Oracle) -> Vec<Action> {
    let Some((id, day)) = step
        .entry
        .clone()
        .and_then(|id| day_of(&id).map(|day| (id, day)))
    else {
        return Vec::new();
    };
    match step.kind {
        NextStepKind::ExplainRefund => {
            let refund = truth.refund(day);
            [(true, refund.gift), (false, refund.amount - refund.gift)]
                .into_iter()
                .filter(|(_, part)| *part > 0)
                .map(|(was_gift, _)| commands::explanation(invoice, id.clone(), was_gift))
                .collect()
        }
        NextStepKind::KeepOrRefund if Some(day) < truth.invoices[invoice].cancelled_on => {
            vec![commands::keep(invoice, id)]
        }
        NextStepKind::SplitPayment | NextStepKind::TakeShare => {
            let payment = truth.payment(day);
            vec![commands::split(payment.invoice, id, payment.shared())]
        }
        _ => Vec::new(),
    }
}

/// Checks that no worker can charge for an hour, if the last action has made more money due.
pub fn check_grace(office: &Office, before: &[Option<Standing>; 2]) -> Result<usize, Violation> {
    let mut raised = 0;
    for (invoice, after) in standings(office).into_iter().enumerate() {
        let Some((before, after)) = before[invoice].zip(after) else {
            continue;
        };
        if after.balance.due > before.balance.due {
            let mut later = office.clone();
            later.wait_until(office.now_ms + HOUR_MS - 1);
            let has_attempt = office
                .view(invoice)
                .is_some_and(|view| view.open_attempt.is_some());
            let begun = later.begin(invoice, after.balance.due.cast_signed());
            Property::HourOfGrace
                .require(begun.is_err() || has_attempt, || format!("{after:?}"))?;
            raised += 1;
        }
    }
    Ok(raised)
}
