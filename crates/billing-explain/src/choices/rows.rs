//! The answers about what a row of the merchant's table means.
//!
//! An answer about a row's amount holds for the amount that billingd has last read. After a person
//! has changed the row, it must wait for a worker. For example, the person books 30 on a row of 80.
//! "The row has the 30 deducted" would then make billingd charge 80.

use billing_proto::balance::row_counting;
use billing_types::InvoiceStatus;

use super::common::{cancel_if_given_up, id, recorded, strike_if_misplaced};
use super::refunds::{refund_by_books, refund_or_confirm};
use super::vocabulary::{Action, Choice, Condition, Event, Warning};
use crate::facts::{InvoiceFacts, StepFacts};

fn book_if_lacking(state: &InvoiceFacts, entry: &str) -> Choice {
    let book = Action::BookInTable {
        invoice: id(state),
        entry: entry.to_owned(),
    };
    let entry = entry.to_owned();
    Choice::new(Condition::RowLacks { entry }, book)
}

fn state_total(state: &InvoiceFacts) -> Action {
    Action::StateTotal {
        invoice: id(state),
        recorded: recorded(state),
    }
}

/// Without the query `total`, a booking can hide an overpayment of which the ledger does not know.
/// For example, a row has fallen from 80 to 50, and a payment of 80 then closes it.
fn state_total_if_overpaid(state: &InvoiceFacts) -> Option<Choice> {
    let mut reading = state.books()?.reading.iter();
    let sums = state.sums();
    let may_be_hidden = reading.all(|reading| reading.sums.is_none())
        && state.has_money()
        && sums.paid <= sums.owed + sums.refunded;
    may_be_hidden.then(|| Choice::new(Condition::PaidTooMuch, state_total(state)))
}

pub(super) fn payment_on_closed_row(state: &InvoiceFacts, step: &StepFacts) -> Vec<Choice> {
    let payment = step.entry_id();
    let mut choices = vec![strike_if_misplaced(state, payment)];
    // A confirmation would give up the money that a bank has taken back.
    if state.sums().disputed > 0 {
        let reopen = Action::ReopenRow { invoice: id(state) };
        choices.push(Choice::new(Condition::AnythingOwed, reopen));
    } else if state.books().is_some() {
        // A confirmation would give up the rest of a row that is open again by now.
        choices.push(Choice::new(Condition::AnythingOwed, state_total(state)));
    }
    choices.extend(refund_or_confirm(state, payment));
    choices
}

pub(super) fn payment_may_be_counted(state: &InvoiceFacts, step: &StepFacts) -> Vec<Choice> {
    let payment = step.entry_id();
    let mut choices = vec![strike_if_misplaced(state, payment)];
    choices.extend(state_total_if_overpaid(state));
    choices.push(book_if_lacking(state, payment));
    if row_counting(state.message(), payment).is_ok() {
        let counts = Condition::RowCounts {
            payment: payment.to_owned(),
            open: state.row_open,
        };
        let count = Action::CountPayment {
            invoice: id(state),
            payment: payment.to_owned(),
        };
        choices.push(Choice::new(counts, count));
    }
    // A row that is void or gone can no longer list the payment.
    if state.books().is_some() {
        choices.push(Choice::new(Condition::DebtCancelled, state_total(state)));
    }
    choices.push(Choice::otherwise(Action::ListInTable {
        invoice: id(state),
        payment: payment.to_owned(),
    }));
    choices
}

pub(super) fn dispute_may_be_counted(state: &InvoiceFacts, step: &StepFacts) -> Vec<Choice> {
    let book = book_if_lacking(state, step.entry_id());
    let requeue = Action::Requeue { invoice: id(state) };
    let open = if state.row_closed { 0 } else { state.row_open };
    let warning = state.row_closed.then_some(Warning::ChargesNothing);
    vec![
        book,
        Choice::new(Condition::RowShows { open }, requeue).warn(warning),
        Choice::otherwise(Action::Wait(Event::RowRead)),
    ]
}

pub(super) fn raised(state: &InvoiceFacts, step: &StepFacts) -> Vec<Choice> {
    let mut choices = Vec::new();
    // A lost payment also raises a row. Once the ledger knows of it, no question is left.
    if !state.payments.is_empty() {
        let recorded = recorded(state);
        let record = Action::RecordLoss { invoice: id(state) };
        choices.push(Choice::new(Condition::LossUnrecorded { recorded }, record));
    }
    let amount = step.amount;
    let accept = Action::AcceptRise {
        invoice: id(state),
        amount,
    };
    choices.push(Choice::new(Condition::BooksAskFor { amount }, accept));
    if state.row_closed && state.row_total().is_none() {
        choices.extend(refund_by_books(state, ""));
    } else if state.open_minor() > 0 {
        choices.push(cancel_if_given_up(state));
    }
    choices.push(Choice::otherwise(Action::CorrectRow { invoice: id(state) }));
    choices
}

/// Each book is corrected first where it is wrong. That ends most of these questions, and a person's
/// total would only override the difference.
pub(super) fn total(state: &InvoiceFacts) -> Vec<Choice> {
    let mut choices = Vec::new();
    if !state.payments.is_empty() {
        let recorded = recorded(state);
        let record = Action::RecordLoss { invoice: id(state) };
        choices.push(Choice::new(Condition::LossUnrecorded { recorded }, record));
    }
    let typed = state.receipts().filter(|entry| entry.is_typed);
    choices.extend(typed.map(|entry| strike_if_misplaced(state, entry.id.as_str())));
    // During a review no worker books our payment, so the row may rightly lack it.
    if state.status != Some(InvoiceStatus::Review) {
        choices.extend(state_total_if_overpaid(state));
        let correct = Action::CorrectRow { invoice: id(state) };
        choices.push(Choice::new(Condition::RowIsWrong, correct));
    }
    choices.push(Choice::otherwise(state_total(state)));
    choices
}

/// Returns the answers about the money of the void row `void`, of which `copy` may be the copy.
pub fn void_row(void: &str, copy: &str) -> Vec<Choice> {
    let void = || void.to_owned();
    let copy = || copy.to_owned();
    vec![
        Choice::new(
            Condition::CopyReplaces {
                void: void(),
                copy: copy(),
            },
            Action::MoveMoney {
                void: void(),
                copy: copy(),
            },
        ),
        Choice::new(
            Condition::MoneyGoesBack { void: void() },
            Action::RefundVoidRow { void: void() },
        ),
        Choice::otherwise(Action::ArchiveVoidRow { void: void() }),
    ]
}
