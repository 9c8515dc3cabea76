//! The answers about an attempt whose outcome the ledger lacks.

use super::common::{id, known_payments, record_if_missing, state_debt};
use super::own_payments;
use super::vocabulary::{Action, Choice, Condition, Event, Warning};
use crate::facts::InvoiceFacts;

/// Returns the open attempt's key, and how long a request with it may still succeed.
fn key_and_wait(state: &InvoiceFacts) -> (String, u64) {
    let attempt = state.open_attempt.as_ref();
    attempt
        .map(|attempt| (attempt.idempotency_key.clone(), attempt.look_up_in_ms))
        .unwrap_or_default()
}

fn charged(state: &InvoiceFacts, key: &str) -> Action {
    Action::ResolveCharged {
        invoice: id(state),
        key: key.to_owned(),
    }
}

fn not_charged(state: &InvoiceFacts, key: &str) -> Choice {
    Choice::otherwise(Action::ResolveNotCharged {
        invoice: id(state),
        key: key.to_owned(),
    })
}

pub(super) fn unanswered(state: &InvoiceFacts) -> Vec<Choice> {
    let (key, for_ms) = key_and_wait(state);
    let found = Condition::AttemptCharged { key: key.clone() };
    let warning = state.is_debit_running().then_some(Warning::DebitCanFail);
    let wait = Action::Wait(Event::AttemptEnded);
    vec![
        Choice::new(found, charged(state, &key)).warn(warning),
        Choice::new(Condition::AttemptMaySucceed { for_ms }, wait),
        not_charged(state, &key),
    ]
}

/// The application may not have given the key to its provider, so a search for the key alone proves
/// nothing. Nor does a search while a holder can still send its request. A running debit is neither
/// money nor the lack of a payment.
pub(super) fn unreported(state: &InvoiceFacts) -> Vec<Choice> {
    let (key, for_ms) = key_and_wait(state);
    let pending = state.pending_payments();
    let found = Condition::PaymentUnrecorded {
        recorded: known_payments(state),
    };
    let with_attempt = pending.iter().filter(|payment| !payment.key.is_empty());
    let runs = Condition::PaymentRunning {
        known: with_attempt.map(|known| known.payment_id.clone()).collect(),
    };
    let record_pending = Action::ResolvePending {
        invoice: id(state),
        key: Some(key.clone()),
        payment: None,
    };
    let found = Choice::new(found, charged(state, &key)).warn([Warning::PaymentsMayDiffer]);
    let runs = Choice::new(runs, record_pending);
    // The ledger refuses "not charged" while any payment is pending. The success of that payment
    // ends the attempt, which may have made another one.
    if !pending.is_empty() {
        let mut choices = vec![runs];
        choices.extend(own_payments::outcomes(
            state,
            Some(Warning::PaymentsMayDiffer),
        ));
        choices.extend([found, Choice::otherwise(Action::Wait(Event::PaymentEnded))]);
        return choices;
    }
    let mut choices = vec![found, runs];
    if let Some(holder) = state.running_holders() {
        let may_send = Condition::HolderMaySend {
            holder: holder.to_owned(),
            in_flight_ms: state.in_flight_ms(),
            for_ms,
        };
        choices.push(Choice::new(may_send, Action::Wait(Event::HolderStopped)));
    } else if for_ms > 0 {
        let wait = Action::Wait(Event::AttemptEnded);
        choices.push(Choice::new(Condition::AttemptMaySucceed { for_ms }, wait));
    }
    choices.push(not_charged(state, &key).warn([Warning::ExportResolvesMany]));
    choices
}

/// A requeue charges all that is open, and a cancellation gives all of it up. If the books show
/// another sum, the ledger must learn of it first.
pub(super) fn nothing_left(state: &InvoiceFacts) -> Vec<Choice> {
    let amount = state.open_minor().unsigned_abs();
    let mut choices = Vec::new();
    if amount > 0 {
        let requeue = Action::Requeue { invoice: id(state) };
        choices.push(record_if_missing(state, Some(amount)));
        choices.push(Choice::new(Condition::StillOwed { amount }, requeue));
    }
    choices.push(Choice::new(Condition::AnythingOwed, state_debt(state)));
    choices.push(Choice::otherwise(Action::Cancel { invoice: id(state) }));
    choices
}
