//! The answers about an entry that may not pay this invoice, or not only this one.

use billing_proto::v1::{EntryDoubt, EntryKind};
use billing_types::{Owner, ReviewReason};

use super::common::{
    check_receipts, confirm, id, known_payments, receipt, record_if_missing, strike_if_misplaced,
};
use super::refunds::refund_by_books;
use super::vocabulary::{Action, Amount, Choice, Condition, Confirmation, Warning};
use crate::facts::{EntryFacts, InvoiceFacts, StepFacts};

/// A confirmation keeps a slip. Unless the invoice has one sum, it also keeps an excess, and can
/// give up the rest. So it comes after a check for each.
pub(super) fn unexpected(state: &InvoiceFacts, step: &StepFacts) -> Vec<Choice> {
    let entry_id = step.entry_id();
    let entry = state.entry(entry_id);
    let open = state.open_minor().unsigned_abs();
    let mut choices = Vec::new();
    // `strike_unpaid` has asked that about a payment that only a look-up has found.
    if state.doubt_about(entry_id) != EntryDoubt::NotStated {
        choices.push(strike_if_misplaced(state, entry_id));
    }
    if let Some(typed) = entry.filter(|_| state.is_typed_transfer(entry_id)) {
        let correct = Action::CorrectEntry {
            invoice: id(state),
            entry: entry_id.to_owned(),
        };
        // The ledger confirms no entry without an amount.
        if state.lacks_amount(entry_id) {
            choices.push(Choice::otherwise(correct));
            return choices;
        }
        let entry = receipt(state, typed);
        choices.push(Choice::new(
            Condition::EntryAmountDiffers { entry },
            correct,
        ));
    }
    // News without an amount or a reference leaves the ledger only a guess at the amount. An entry
    // such as `pay_7#2` is for what was collected again, which the provider does not show.
    let may_be_guessed = |entry: &&EntryFacts| {
        let mut doubted = state.doubted_payments();
        let is_repeat =
            doubted.any(|known| known.entry_id == entry_id && known.payment_id != entry_id);
        state.has_own_charges() && entry.kind == EntryKind::Payment && !entry.own && !is_repeat
    };
    choices.extend(
        entry
            .filter(may_be_guessed)
            .map(|payment| check_amount(state, payment)),
    );
    if open > 0 && state.open_minor() != state.amount_minor() {
        choices.push(record_if_missing(state, Some(open)));
    }
    // Once a credit note is confirmed, the ledger computes the overpayment itself.
    if entry.is_some_and(|entry| entry.is_receipt() && !is_in_own_sum(state, entry)) {
        choices.extend(refund_by_books(state, entry_id));
    }
    let warning = loss_of_rest(state, entry);
    choices.push(Choice::otherwise(confirm(state, entry_id, Confirmation::Belongs)).warn(warning));
    choices
}

/// Whether the invoice's one sum counts the entry. The ledger then names any excess after the
/// confirmation. Money in another currency counts in no sum.
fn is_in_own_sum(state: &InvoiceFacts, entry: &EntryFacts) -> bool {
    state.own_sum().is_some() && entry.currency == state.currency
}

/// Gives an application's payment the provider's amount. A correction keeps the provider's id, by
/// which a later return finds the payment.
fn check_amount(state: &InvoiceFacts, payment: &EntryFacts) -> Choice {
    let invoice = id(state);
    let entry = payment.id.to_string();
    let action = if state.is_correctable(payment) {
        Action::CorrectEntry { invoice, entry }
    } else {
        Action::ReplaceEntry { invoice, entry }
    };
    let entry = receipt(state, payment);
    Choice::new(Condition::EntryAmountDiffers { entry }, action)
}

/// Warns that the confirmation of a payment closes the invoice although a rest is open.
///
/// The ledger counts a confirmed entry as a part only if it was recorded for another debt, and it
/// does not tell clients whether that is so. For example, 30 came before a debt of 80. Its
/// confirmation leaves 50 due if it expected another customer, and gives up 50 if it came
/// unannounced. A credit note never closes the invoice.
fn loss_of_rest(state: &InvoiceFacts, entry: Option<&EntryFacts>) -> Option<Warning> {
    let amount = state.open_minor().unsigned_abs();
    let is_credit_note = entry.is_some_and(|entry| entry.kind == EntryKind::CreditNote);
    if amount == 0 || is_credit_note || state.own_sum().is_some() {
        return None;
    }
    let came_before_debt = state.review_reason == Some(ReviewReason::NotSubmitted);
    if entry.is_some_and(|entry| entry.own) && !came_before_debt {
        Some(Warning::GivesUpRest { amount })
    } else {
        Some(Warning::MayGiveUpRest { amount })
    }
}

/// The ledger does not keep the report that has contradicted the payment, so the provider may show
/// another amount, no payment, or two.
pub(super) fn unexpected_report(state: &InvoiceFacts, step: &StepFacts) -> Vec<Choice> {
    let entry_id = step.entry_id();
    let further = Condition::PaymentUnrecorded {
        recorded: known_payments(state),
    };
    let record = Action::RecordTransfers { invoice: id(state) };
    let mut choices = vec![Choice::new(further, record)];
    choices.extend(
        state
            .entry(entry_id)
            .map(|entry| check_amount(state, entry)),
    );
    let confirm = Choice::otherwise(confirm(state, entry_id, Confirmation::Belongs));
    if state.own_sum().is_some() {
        let entry = state.entry(entry_id);
        if entry.is_some_and(|entry| !is_in_own_sum(state, entry)) {
            choices.extend(refund_by_books(state, entry_id));
        }
        choices.push(confirm);
        return choices;
    }
    // The ledger shows no sum to refund while an own payment may count twice.
    let sums = state.sums();
    if sums.to_refund > 0 || (state.has_own_charges() && sums.paid > sums.refunded + sums.owed) {
        choices.extend(refund_by_books(state, entry_id));
    }
    let amount = state.open_minor().unsigned_abs();
    if amount > 0 {
        let replace = Action::ReplaceEntry {
            invoice: id(state),
            entry: entry_id.to_owned(),
        };
        choices.push(Choice::new(Condition::StillOwed { amount }, replace));
    }
    let warning = (amount > 0).then_some(Warning::GivesUpRest { amount });
    choices.push(confirm.warn(warning));
    choices
}

/// If the confirmed payment is too much, its refund is the next question.
pub(super) fn other_payer(state: &InvoiceFacts, step: &StepFacts) -> Vec<Choice> {
    let payment = step.entry_id();
    let is_for_customer = Condition::PaidForCustomer {
        payment: payment.to_owned(),
        payer: state.payer_of(payment).to_owned(),
        customer: state.customer_id().to_owned(),
    };
    // The payment has never counted, and pays another debt.
    let strike = Action::Strike {
        invoice: id(state),
        entry: payment.to_owned(),
        is_harmless: true,
    };
    vec![
        Choice::new(
            is_for_customer,
            confirm(state, payment, Confirmation::Belongs),
        ),
        Choice::otherwise(strike).warn([Warning::DebtStaysOwed]),
    ]
}

/// The step's amount is what the invoice `to` lacks.
fn split(from: &str, step: &StepFacts, to: &str, then_call: bool) -> Choice {
    Choice::otherwise(Action::Split {
        invoice: from.to_owned(),
        payment: step.entry_id().to_owned(),
        to: to.to_owned(),
        amount: match step.amount {
            0 => Amount::FromBooks,
            lacking => Amount::AtMost(lacking),
        },
        then_call,
    })
}

pub(super) fn may_pay_other(state: &InvoiceFacts, step: &StepFacts) -> Vec<Choice> {
    // Otherwise the other invoice would be PAID by money that has never come.
    let mut choices = check_receipts(state);
    choices.push(split(
        state.invoice_id(),
        step,
        step.other_invoice_id(),
        false,
    ));
    choices
}

pub(super) fn may_be_paid_by_other(state: &InvoiceFacts, step: &StepFacts) -> Vec<Choice> {
    let holder = step.other_invoice_id();
    // Only the payment's own invoice shows whether it repeats another entry.
    if state.has_own_charges() {
        let invoice = holder.to_owned();
        return vec![Choice::otherwise(Action::AnswerOther { invoice })];
    }
    let then_call = state.owner == Some(Owner::Api);
    vec![split(holder, step, state.invoice_id(), then_call)]
}
