//! The answers about money that may have to go back. No choice refunds anything while a dispute is
//! open, because a lost dispute would take the money a second time.

use billing_proto::v1::EntryKind;

use super::common::{
    check_receipts, confirm, id, receipt, recorded, state_debt, state_debt_if_other,
};
use super::vocabulary::{
    Action, Amount, Choice, Condition, Confirmation, Event, RefundRoute, Warning,
};
use crate::facts::{EntryFacts, InvoiceFacts, StepFacts};

fn wait_for_bank(state: &InvoiceFacts, dispute: Option<&str>) -> Action {
    if state.has_only_inquiries() {
        return Action::Wait(Event::InquiryEnded);
    }
    Action::Wait(Event::DisputeDecided {
        dispute: dispute.map(str::to_owned),
        needs_report: state.has_own_charges(),
    })
}

pub(super) fn await_dispute(state: &InvoiceFacts, step: &StepFacts) -> Action {
    wait_for_bank(state, Some(step.entry_id()))
}

fn route(state: &InvoiceFacts, payment: &str) -> RefundRoute {
    let is_disputed = state
        .standing_entries()
        .any(|entry| entry.kind == EntryKind::Dispute && entry.takes_from(payment));
    if !state.is_at_stripe(payment) {
        RefundRoute::ByHand
    } else if is_disputed {
        RefundRoute::OutsideStripe
    } else {
        RefundRoute::AtStripe
    }
}

/// Returns the choices that refund `amount` of `payment` under the condition `when`.
fn refund(state: &InvoiceFacts, when: Condition, payment: &str, amount: Amount) -> Vec<Choice> {
    if let Some(dispute) = state.open_disputes().first() {
        let wait = wait_for_bank(state, Some(dispute.id.as_str()));
        return vec![Choice::new(when, wait)];
    }
    let route = route(state, payment);
    let mut choices = Vec::new();
    // Without a webhook, billingd hears of a dispute only at the next reconciliation.
    let is_by_hand = matches!(route, RefundRoute::ByHand | RefundRoute::OutsideStripe);
    if is_by_hand && state.may_lose_payment() {
        let wait = wait_for_bank(state, None);
        choices.push(Choice::new(Condition::DisputeOpen, wait));
    }
    // The application may have refunded the sum that `get_own_invoice` shows.
    if state.own_sum().is_some() {
        let recorded = state
            .money_back()
            .filter(|back| back.kind == EntryKind::Refund)
            .map(|back| receipt(state, back))
            .collect();
        let record = Action::RecordRefunds { invoice: id(state) };
        choices.push(Choice::new(
            Condition::RefundUnrecorded { recorded },
            record,
        ));
    }
    let warning = risk_of_refund(state, payment);
    let refund = Action::Refund {
        invoice: id(state),
        payment: payment.to_owned(),
        amount,
        route,
    };
    choices.push(Choice::new(when, refund).warn(warning));
    choices
}

/// Warns of a payment that a bank can still take back after a refund of the payment `refunded`.
pub(crate) fn risk_of_refund(state: &InvoiceFacts, refunded: &str) -> Option<Warning> {
    let debit = state.debit_at_risk(refunded);
    if state.own_sum().is_none() {
        return debit.map(|debit| Warning::DebitCanReturn {
            debit: debit.id.to_string(),
            is_refunded: debit.id.as_str() == refunded,
        });
    }
    let payment = state
        .entry(refunded)
        .filter(|entry| entry.kind == EntryKind::Payment)
        .or(debit)?;
    Some(Warning::PaymentCanReturn {
        payment: payment.id.to_string(),
        is_refunded: payment.id.as_str() == refunded,
        was_pending: payment.is_debit,
    })
}

/// Returns the choices that refund what the books show as too much, where the ledger cannot know
/// that sum. The money comes from `first` while any of it is left, and then from the largest
/// payment. Empty: no payment has money left.
pub(super) fn refund_by_books(state: &InvoiceFacts, first: &str) -> Vec<Choice> {
    let payment = state
        .receipts()
        .filter(|receipt| state.kept_minor(receipt) > 0)
        .max_by_key(|receipt| (receipt.id.as_str() == first, state.kept_minor(receipt)));
    let Some(payment) = payment else {
        return Vec::new();
    };
    let amount = upper_bound(state, payment);
    refund(state, Condition::PaidTooMuch, payment.id.as_str(), amount)
}

/// Returns the choices that refund an excess by the books, and otherwise confirm the payment.
pub(super) fn refund_or_confirm(state: &InvoiceFacts, payment: &str) -> Vec<Choice> {
    let mut choices = refund_by_books(state, payment);
    let confirm = confirm(state, payment, Confirmation::Belongs);
    choices.push(Choice::otherwise(confirm));
    choices
}

/// Bounds a refund by the money above the debt if there is any, and by the rest of the payment.
/// For example, we charged 90 and the row asks for 2, so at most 88 go back.
fn upper_bound(state: &InvoiceFacts, payment: &EntryFacts) -> Amount {
    if payment.currency != state.currency {
        return Amount::FromBooks;
    }
    let kept = state.kept_minor(payment);
    let excess = match state.own_sum() {
        Some(sum) => -sum.open_minor,
        None => state.net_paid_minor() - state.sums().owed.cast_signed(),
    };
    let most = match excess {
        ..=0 => kept,
        excess => excess.min(kept),
    };
    Amount::AtMost(most.unsigned_abs())
}

/// Returns the choices that refund the step's amount, after the checks that it is an overpayment.
fn refund_of_step(state: &InvoiceFacts, step: &StepFacts, when: Condition) -> Vec<Choice> {
    let (payment, minor) = state.refund_for(step);
    let amount = match minor.unsigned_abs() {
        // No payment has anything left in the currency of the invoice.
        0 => Amount::FromBooks,
        minor if state.may_be_unseen_fee() => Amount::AtMost(minor),
        minor => Amount::Exact(minor),
    };
    let mut choices = check_receipts(state);
    if state.may_be_rest() && !state.has_own_charges() {
        choices.push(state_debt_if_other(state));
    }
    choices.extend(refund(state, when, payment, amount));
    choices
}

pub(super) fn overpaid(state: &InvoiceFacts, step: &StepFacts) -> Vec<Choice> {
    if step.entry.is_none() && state.other_money() > 0 {
        return vec![Choice::otherwise(Action::RefundOtherMoney {
            invoice: id(state),
            recorded: recorded(state),
            amount: step.amount,
        })];
    }
    // A row's total says what is owed. Only a higher total keeps the money.
    if state.row_total().is_some() {
        return refund_of_step(state, step, Condition::Always);
    }
    // The ledger accepts too much money only from a single payment, or if it was given up before.
    let was_given_up = (1..=state.given_up_minor()).contains(&step.amount.cast_signed());
    let if_owed = match state.payments.as_slice() {
        [only] => confirm(state, only.as_str(), Confirmation::KeepsOverpayment),
        _ if was_given_up => confirm(state, step.entry_id(), Confirmation::KeepsOverpayment),
        _ if state.has_own_charges() => state_debt(state),
        _ => return refund_of_step(state, step, Condition::Always),
    };
    let mut choices = refund_of_step(state, step, Condition::PaidTooMuch);
    choices.push(Choice::otherwise(if_owed));
    choices
}

/// A confirmation of the payment would change nothing.
pub(super) fn surplus_report(state: &InvoiceFacts, step: &StepFacts) -> Vec<Choice> {
    let payment = step.entry_id();
    let kept = state
        .entry(payment)
        .map_or(0, |entry| state.kept_minor(entry));
    let amount = Amount::Exact(kept.unsigned_abs().min(state.sums().to_refund));
    let mut choices = check_receipts(state);
    choices.extend(refund(state, Condition::PaidTooMuch, payment, amount));
    choices.push(Choice::otherwise(state_debt(state)));
    choices
}

pub(super) fn paid_although_cancelled(state: &InvoiceFacts, step: &StepFacts) -> Vec<Choice> {
    let payment = step.entry_id().to_owned();
    let keep = confirm(state, &payment, Confirmation::KeepsPayment);
    let was_owed = match state.own_sum() {
        Some(_) => Condition::OwedAlthoughGivenUp { payment },
        None => Condition::CancelledOnlyRest { payment },
    };
    let mut choices = vec![Choice::new(was_owed, keep)];
    choices.extend(refund_of_step(state, step, Condition::Always));
    choices
}

pub(super) fn unexplained(state: &InvoiceFacts, step: &StepFacts) -> Vec<Choice> {
    let answer = |was_gift| Action::ExplainRefund {
        invoice: id(state),
        refund: step.entry_id().to_owned(),
        was_gift,
    };
    let was_gift = Condition::WasGift {
        refund: step.entry_id().to_owned(),
        amount: step.amount,
    };
    let mut choices = vec![Choice::new(was_gift, answer(true))];
    if state.has_own_charges() {
        let refund = step.entry_id().to_owned();
        let when = Condition::OtherPartWasGift {
            refund: refund.clone(),
            amount: step.amount,
        };
        choices.push(Choice::new(
            when,
            Action::StateGift {
                invoice: id(state),
                refund,
            },
        ));
    }
    choices.push(Choice::otherwise(answer(false)));
    choices
}
