//! The answers about a debt that the ledger lacks, or may have in an outdated form.

use billing_proto::v1::EntryKind;
use billing_types::LostChangeKind;

use super::common::{
    cancel_if_given_up, confirm, id, record_if_missing, state_debt, state_debt_if_other, statement,
    strike_if_misplaced,
};
use super::refunds::refund_or_confirm;
use super::vocabulary::{Action, Choice, Condition, Confirmation, Statement, Warning};
use crate::facts::{InvoiceFacts, StepFacts};
use crate::question::has_higher_amount;

/// A submitted invoice is charged at once, so all that lowers it comes first.
pub(super) fn unstated(state: &InvoiceFacts) -> Vec<Choice> {
    let mut choices = Vec::new();
    if let Some(typed) = state.last_typed_entry() {
        choices.push(strike_if_misplaced(state, typed.id.as_str()));
    }
    // No worker states the debt of a row after another program's payment was taken back.
    let is_left_by_workers = state.entries.iter().all(|entry| !entry.own)
        && state
            .entries
            .iter()
            .any(|entry| entry.kind == EntryKind::Dispute);
    let or_open_row = !is_left_by_workers && !state.has_own_charges();
    let leave = Action::LetOwnerState {
        invoice: id(state),
        or_worker: or_open_row,
    };
    choices.push(record_if_missing(state, None));
    choices.push(Choice::new(Condition::DebtHasOwner { or_open_row }, leave));
    // The ledger records the news that it has kept only once the debt is stated.
    choices.push(if state.entries.is_empty() && !state.has_own_charges() {
        cancel_if_given_up(state)
    } else {
        let submit = Action::SubmitCancelled { invoice: id(state) };
        Choice::new(Condition::DebtCancelled, submit)
    });
    choices.push(Choice::otherwise(Action::Submit { invoice: id(state) }));
    choices
}

/// If the confirmed entry is too much, its refund is the next question.
pub(super) fn maybe_subtracted(state: &InvoiceFacts, step: &StepFacts) -> Vec<Choice> {
    if matches!(statement(state), Statement::Submit { .. }) {
        // An open amount may have money deducted that the ledger lacks. The total would charge it.
        return vec![
            record_if_missing(state, None),
            Choice::otherwise(state_debt(state)),
        ];
    }
    vec![
        state_debt_if_other(state),
        Choice::otherwise(confirm(state, step.entry_id(), Confirmation::Belongs)),
    ]
}

/// A statement ends the question even if it changes nothing. A person who cannot state the debt has
/// other answers for a debt that is right.
pub(super) fn above_debt(state: &InvoiceFacts, step: &StepFacts) -> Vec<Choice> {
    if matches!(statement(state), Statement::Submit { .. }) {
        return vec![Choice::otherwise(state_debt(state))];
    }
    let mut choices = vec![state_debt_if_other(state)];
    choices.extend(refund_or_confirm(state, step.entry_id()));
    choices
}

/// Returns the choices that repeat lost entries and a lost correction. A row's correction comes
/// later: see [`if_not_owed`].
fn repeat_changes(state: &InvoiceFacts, step: &StepFacts) -> Vec<Choice> {
    let mut choices = vec![record_if_missing(state, Some(step.amount))];
    if statement(state) != Statement::Row {
        choices.push(state_debt_if_other(state));
    }
    choices
}

fn confirm_if_owed(state: &InvoiceFacts, step: &StepFacts) -> Choice {
    let amount = step.amount;
    let confirm = Action::ConfirmDue {
        invoice: id(state),
        amount,
        then_call: state.awaits_call(),
    };
    Choice::new(Condition::StillOwed { amount }, confirm)
}

/// Returns the choices for books that do not show the open amount as owed. A restore of the table
/// may have lost the row's correction. Otherwise a payment at the provider is missing.
fn if_not_owed(state: &InvoiceFacts) -> Vec<Choice> {
    let mut choices = Vec::new();
    if statement(state) == Statement::Row {
        choices.push(state_debt_if_other(state));
    }
    choices.push(Choice::otherwise(if state.has_own_charges() {
        Action::RecordTransfers { invoice: id(state) }
    } else {
        Action::Reconcile
    }));
    choices
}

pub(super) fn gap(state: &InvoiceFacts, step: &StepFacts) -> Vec<Choice> {
    let mut choices = repeat_changes(state, step);
    choices.push(confirm_if_owed(state, step));
    choices.extend(if_not_owed(state));
    choices
}

pub(super) fn lost_change(state: &InvoiceFacts, step: &StepFacts) -> Vec<Choice> {
    let mut choices = Vec::new();
    let mut warning = None;
    match state.lost_change().map(|change| &change.kind) {
        Some(LostChangeKind::Unsettled) => {
            let payment = step.entry_id().to_owned();
            let may_pay = Choice::new(Condition::PaymentMayPay { payment }, Action::Reconcile);
            choices.push(may_pay.warn([Warning::CustomerMayDiffer]));
        }
        Some(LostChangeKind::DebitRefused) => warning = Some(Warning::DebitRefused),
        Some(LostChangeKind::Cancelled | LostChangeKind::Unpaid { .. }) | None => {}
    }
    choices.extend(repeat_changes(state, step));
    choices.push(cancel_if_given_up(state));
    choices.push(confirm_if_owed(state, step).warn(warning));
    choices.extend(if_not_owed(state));
    choices
}

pub(super) fn sums_changed(state: &InvoiceFacts) -> Vec<Choice> {
    let change = state.rule_change().copied();
    let mend = Action::MendEntries { invoice: id(state) };
    vec![
        Choice::new(Condition::SumsDiffer { change }, mend),
        Choice::otherwise(Action::AcceptNewSums { invoice: id(state) }),
    ]
}

pub(super) fn repeats_differ(state: &InvoiceFacts, step: &StepFacts) -> Vec<Choice> {
    let payment = step.entry_id().to_owned();
    let mut choices = Vec::new();
    if has_higher_amount(&step.metadata_keys) {
        let stated = state.amount_minor().unsigned_abs();
        let is_more = Condition::RestUnbilled { stated };
        choices.push(Choice::new(is_more, Action::BillRest { stated }));
    }
    choices.push(Choice::new(
        Condition::CallWasForOtherDebt { payment },
        Action::ChargeUnderOwnId,
    ));
    choices.push(Choice::otherwise(Action::AcceptRepeats {
        invoice: id(state),
    }));
    choices
}
