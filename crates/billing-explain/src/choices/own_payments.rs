//! The answers about an application's payment that is pending, or that may not be money.

use billing_proto::v1::{EntryDoubt, EntryKind};

use super::common::{id, join_if_same, strike_if_no_money};
use super::vocabulary::{Action, Choice, Condition, Event, Warning};
use crate::cause::Cause;
use crate::facts::{InvoiceFacts, StepFacts};

/// Returns the choices that end each pending payment. `after_success` joins each success.
///
/// A debit that was collected and then returned has not failed: after a failure, the next attempt
/// needs no retry. One that was presented again has its return or failure recorded already.
pub(super) fn outcomes(state: &InvoiceFacts, after_success: Option<Warning>) -> Vec<Choice> {
    let mut choices = Vec::new();
    for pending in state.pending_payments() {
        let payment = || pending.payment_id.clone();
        let is_again = pending.presented_again;
        let has_succeeded = Condition::PendingSucceeded {
            payment: payment(),
            is_again,
        };
        let succeed = Action::ResolveSucceeded {
            invoice: id(state),
            payment: payment(),
        };
        let has_ended = Condition::PendingEnded {
            payment: payment(),
            is_again,
        };
        let fail = Action::ResolveFailed {
            invoice: id(state),
            payment: payment(),
        };
        let return_may_follow = (!is_again).then_some(Warning::ReturnMayFollow);
        let warnings = after_success.clone().into_iter().chain(return_may_follow);
        choices.push(Choice::new(has_succeeded, succeed).warn(warnings));
        choices.push(Choice::new(has_ended, fail));
    }
    choices
}

/// Only its outcome ends a pending payment. A person's "still running" makes an unclear one clear,
/// and changes nothing for any other.
pub(super) fn pending(state: &InvoiceFacts) -> Vec<Choice> {
    let mut choices = outcomes(state, None);
    let pending = state.pending_payments().iter();
    for unclear in pending.filter(|payment| payment.unclear) {
        let payment = unclear.payment_id.clone();
        let record = Action::ResolvePending {
            invoice: id(state),
            key: None,
            payment: Some(payment.clone()),
        };
        choices.push(Choice::new(Condition::PendingRuns { payment }, record));
    }
    let event = if state.has_surplus_pending() {
        Event::SurplusEnded
    } else {
        Event::PaymentEnded
    };
    choices.push(Choice::otherwise(Action::Wait(event)));
    choices
}

/// Returns the checks that a reported payment is this invoice's money. They come before any choice
/// that would confirm, refund or split it.
///
/// For example, the bank has returned `pay_7` of 80, `pay_8` has paid the invoice, and a late
/// webhook reports `pay_7` again. After a refund of the seeming overpayment, nothing would be paid.
pub(super) fn strike_unpaid(state: &InvoiceFacts, cause: Cause, step: &StepFacts) -> Vec<Choice> {
    let is_about_no_payment = matches!(cause, Cause::Unreported | Cause::OpenSum);
    if !state.has_own_charges() || is_about_no_payment || cause.has_own_answer() {
        return Vec::new();
    }
    let strike = |when, entry: &str| {
        let strike = Action::Strike {
            invoice: id(state),
            entry: entry.to_owned(),
            is_harmless: true,
        };
        Choice::new(when, strike).warn([Warning::AdviceBeforeRetry])
    };
    let mut choices = Vec::new();
    let mut is_step_checked = false;
    for doubted in state.doubted_payments() {
        let payment = || doubted.payment_id.clone();
        let other = || doubted.other_invoice_id.clone();
        if doubted.entry_id != doubted.payment_id && !is_under_key(state, &doubted.entry_id) {
            let when = Condition::NotCollectedAgain { payment: payment() };
            choices.push(strike(when, &doubted.entry_id));
            is_step_checked |= doubted.entry_id == step.entry_id();
        }
        if !doubted.other_invoice_id.is_empty() {
            let is_not_ours = Condition::PaysOnlyOther {
                payment: payment(),
                other: other(),
            };
            let is_not_theirs = Condition::OtherCountsWrongly {
                payment: payment(),
                other: other(),
            };
            let strike_there = Action::StrikeOnOther {
                invoice: other(),
                payment: payment(),
            };
            choices.push(strike(is_not_ours, &doubted.entry_id));
            choices.push(Choice::new(is_not_theirs, strike_there));
        }
    }
    // The other questions about a payment have this check in `check_receipts`.
    if matches!(cause, Cause::UnexpectedEntry | Cause::UnexpectedReport)
        && !is_step_checked
        && let Some(entry) = state.entry(step.entry_id())
        && (entry.kind == EntryKind::Payment
            || state.doubt_about(step.entry_id()) == EntryDoubt::MayHaveOtherId)
    {
        // A report without an id may repeat another payment, even one that a bank has returned.
        choices.extend(join_if_same(state, entry, state.entries.iter()));
        choices.push(strike_if_no_money(state, entry).warn([Warning::AdviceBeforeRetry]));
        // Only the look-up says that it is for this invoice, and its search may be too wide.
        if state.doubt_about(step.entry_id()) == EntryDoubt::NotStated {
            let entry = step.entry_id().to_owned();
            choices.push(strike(
                Condition::EntryNotForInvoice { entry },
                step.entry_id(),
            ));
        }
    }
    choices
}

/// Whether the entry has its attempt's key as its id, which also differs from the provider's.
fn is_under_key(state: &InvoiceFacts, entry_id: &str) -> bool {
    let mut entries = state.payments_under_key();
    entries.any(|entry| entry.id.as_str() == entry_id)
}
