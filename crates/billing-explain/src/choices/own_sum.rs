//! The answers about the open sum of a paid or cancelled own invoice, and about a version that does
//! not count. See docs/internals/own-sum.md.

use billing_proto::v1::{EntryKind, InvoiceStatus};

use super::common::{confirm, id, record_if_missing};
use super::later_news::reverse_if_reversed;
use super::own_payments;
use super::refunds::refund_by_books;
use super::vocabulary::{Action, Choice, Condition, Confirmation, Event, Warning};
use crate::facts::InvoiceFacts;

/// A reopened sum is charged, so each check for money that the merchant has or gets comes first.
pub(super) fn open_sum(state: &InvoiceFacts) -> Vec<Choice> {
    let amount = state.uncollected_minor();
    let invoice = || id(state);
    let mut choices: Vec<_> = state
        .money_back()
        .filter(|back| back.kind == EntryKind::Dispute)
        .map(|back| reverse_if_reversed(state, back))
        .collect();
    let has_returns = !choices.is_empty();
    if state.lost_a_payment() {
        let record = Action::ResolvePending {
            invoice: invoice(),
            key: None,
            payment: None,
        };
        choices.push(Choice::new(Condition::CollectedAgain, record));
    }
    choices.push(record_if_missing(state, Some(amount)));

    let consent = has_returns.then_some(Warning::NeedsConsent);
    let reopen = Action::Reopen {
        invoice: invoice(),
        amount,
    };
    let reopen_part = Action::ReopenPart {
        invoice: invoice(),
        open: amount,
    };
    let give_up = Action::GiveUp {
        invoice: invoice(),
        amount,
    };
    choices.extend([
        Choice::new(Condition::OwedHere { amount }, reopen).warn(consent.clone()),
        Choice::new(Condition::PartOwedHere { open: amount }, reopen_part).warn(consent),
        Choice::otherwise(give_up),
    ]);
    choices
}

/// Money stays with the customer and the currency for which it has moved. So either the application
/// takes the version back, or the invoice ends with that money.
pub(super) fn other_version(state: &InvoiceFacts) -> Vec<Choice> {
    let is_recorded_right = Condition::RecordedPayerIsRight {
        customer: state.customer_id().to_owned(),
        currency: state.currency_code().to_owned(),
    };
    let restate = Action::RestateVersion { invoice: id(state) };
    let mut choices = own_payments::outcomes(state, None);
    choices.push(Choice::new(is_recorded_right, restate));
    let total = state.amount_minor().unsigned_abs();
    let last = match (state.api_status(), state.payments.first()) {
        // The version counts after all if the running payment fails.
        _ if !state.pending_payments().is_empty() => {
            Choice::otherwise(Action::Wait(Event::SurplusEnded))
        }
        _ if state.open_attempt.is_some() => Choice::otherwise(Action::Wait(Event::AttemptEnded)),
        (status @ (InvoiceStatus::Paid | InvoiceStatus::Review), Some(payment)) => {
            // In REVIEW, the ledger names the sum to refund once the version is answered.
            if status == InvoiceStatus::Paid {
                choices.extend(refund_by_books(state, payment.as_str()));
            }
            let accept = confirm(state, payment.as_str(), Confirmation::KeepsPayer);
            Choice::otherwise(accept).warn([Warning::VersionDoesNotCount { total }])
        }
        _ => Choice::otherwise(Action::Cancel { invoice: id(state) })
            .warn([Warning::VersionDoesNotCount { total }]),
    };
    choices.push(last);
    choices
}
