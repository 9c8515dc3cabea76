//! The answers about an application's second ids, its returns and refunds in question, and the news
//! that the ledger could not record. None of them refunds anything, because each can change the sum.

use billing_proto::v1::{self, ActionKind, EntryKind, VoidReason};
use billing_types::limits::ENTRIES_MAX;

use super::common::{
    id, join_if_repeat, join_if_same, known_payments, receipt, strike_if_misplaced,
    strike_if_no_money,
};
use super::vocabulary::{Action, Choice, Condition, Standing, Warning};
use crate::facts::{EntryFacts, InvoiceFacts, StepFacts};

fn let_stand(state: &InvoiceFacts, step: &StepFacts, meaning: Standing) -> Choice {
    Choice::otherwise(Action::LetStand {
        invoice: id(state),
        entry: step.entry_id().to_owned(),
        meaning,
    })
}

pub(super) fn reverse_if_reversed(state: &InvoiceFacts, entry: &EntryFacts) -> Choice {
    let reverse = Action::Reverse {
        invoice: id(state),
        entry: entry.id.to_string(),
    };
    let entry = receipt(state, entry);
    Choice::new(Condition::Reversed { entry }, reverse)
}

/// If the further payment is too much, its refund is the next question.
pub(super) fn second_id(state: &InvoiceFacts, step: &StepFacts) -> Vec<Choice> {
    let mut choices = Vec::new();
    if let Some(entry) = state.entry(step.entry_id()) {
        choices.extend(join_if_same(state, entry, state.entries.iter()));
        choices.push(strike_if_no_money(state, entry));
    }
    choices.push(let_stand(state, step, Standing::FurtherPayment));
    choices
}

pub(super) fn unclear_reversal(state: &InvoiceFacts, step: &StepFacts) -> Vec<Choice> {
    let mut choices = Vec::new();
    if let Some(entry) = state.entry(step.entry_id()) {
        choices.push(reverse_if_reversed(state, entry));
    }
    choices.push(let_stand(state, step, Standing::NotReversed));
    choices
}

/// The last choice does not strike the entry, so it counts if its payment is joined after all.
pub(super) fn of_struck_payment(state: &InvoiceFacts, step: &StepFacts) -> Vec<Choice> {
    let mut choices = Vec::new();
    let back = state.entry(step.entry_id());
    if let Some(payment) = back.and_then(|back| state.entry(back.payment.as_ref()?.as_str())) {
        choices.extend(join_if_same(state, payment, state.entries.iter()));
        choices.extend(join_if_repeat(state, payment));
        let strike = state.undoable().iter().rfind(|action| {
            action.kind == ActionKind::Strike && action.entry.as_ref() == Some(&payment.id)
        });
        choices.extend(strike.map(|strike| {
            let undo = Action::UndoStrike {
                invoice: id(state),
                action: strike.id,
            };
            let payment = receipt(state, payment);
            Choice::new(Condition::WasCollected { payment }, undo)
        }));
        choices.extend(back.map(|back| {
            let when = Condition::OtherLacksMoneyBack {
                payment: receipt(state, payment),
                entry: receipt(state, back),
            };
            let record = Action::RecordMoneyBackOnOther {
                entry: back.id.to_string(),
                is_refund: back.kind == EntryKind::Refund,
            };
            Choice::new(when, record)
        }));
    }
    choices.push(let_stand(state, step, Standing::OfOtherMoney));
    choices
}

/// The typed entry goes, because later news has the provider's id. Its twin may be reversed by now,
/// and the typed entry would then be the only reason to collect the money again.
pub(super) fn may_repeat_news(state: &InvoiceFacts, step: &StepFacts) -> Vec<Choice> {
    let mut choices = Vec::new();
    if let Some(typed) = state.entry(step.entry_id()) {
        // The amounts may differ here, because an entry shows only what was left of its payment.
        let twins = state
            .entries
            .iter()
            .filter(|other| !other.is_void() || other.void_reason == VoidReason::Reversed)
            .filter(|other| other.id != typed.id && !other.is_typed && other.kind == typed.kind);
        let others: Vec<_> = twins.map(|twin| receipt(state, twin)).collect();
        let strike = Action::Strike {
            invoice: id(state),
            entry: typed.id.to_string(),
            is_harmless: true,
        };
        if !others.is_empty() {
            let entry = receipt(state, typed);
            let when = Condition::SameMoneyBack { entry, others };
            choices.push(Choice::new(when, strike));
        }
        choices.push(reverse_if_reversed(state, typed));
    }
    choices.push(let_stand(state, step, Standing::FurtherMoneyBack));
    choices
}

/// The news stays listed until its check, so a person can record several things before that.
pub(super) fn unrecorded(state: &InvoiceFacts, news: &v1::UnrecordedNews) -> Vec<Choice> {
    let check = Choice::otherwise(Action::CheckNews {
        invoice: id(state),
        id: news.id.clone(),
    });
    if !news.other_invoice_id.is_empty() {
        return crossed(state, news).into_iter().chain([check]).collect();
    }
    if news.kind() == EntryKind::Payment && state.entries.len() < ENTRIES_MAX {
        return vec![record_if_unrecorded(state), check];
    }
    if news.kind() == EntryKind::Unspecified {
        let reversals = state
            .money_back()
            .map(|entry| reverse_if_reversed(state, entry));
        return reversals.chain([check]).collect();
    }
    if state.entries.len() >= ENTRIES_MAX {
        return vec![check.warn([Warning::InvoiceIsFull])];
    }
    let mut choices = record_money_back(state, news);
    choices.push(check);
    choices
}

fn record_if_unrecorded(state: &InvoiceFacts) -> Choice {
    let recorded = known_payments(state);
    Choice::new(
        Condition::PaymentUnrecorded { recorded },
        Action::RecordTransfers { invoice: id(state) },
    )
}

/// Returns the choices that put news with two invoices right on this one.
fn crossed(state: &InvoiceFacts, news: &v1::UnrecordedNews) -> Vec<Choice> {
    let Some(payment) = state.payment_of_news(news) else {
        return vec![record_if_unrecorded(state)];
    };
    let mut choices = Vec::new();
    if !payment.own {
        choices.push(strike_if_misplaced(state, payment.id.as_str()));
    }
    for kind in [EntryKind::Dispute, EntryKind::Refund] {
        let mut back = news.clone();
        back.set_kind(kind);
        choices.extend(record_money_back(state, &back));
    }
    choices
}

/// Returns the choices that make the invoice's returns or refunds agree with the provider's.
fn record_money_back(state: &InvoiceFacts, news: &v1::UnrecordedNews) -> Vec<Choice> {
    let is_refund = news.kind() == EntryKind::Refund;
    let record = |payment: &EntryFacts, replaces| Action::RecordMoneyBack {
        invoice: id(state),
        payment: payment.id.to_string(),
        is_refund,
        replaces,
    };
    let mut choices = Vec::new();
    let payments: Vec<_> = match state.payment_of_news(news) {
        Some(payment) => vec![payment],
        None => {
            // The news may name a payment that the ledger lacks, or has under another id.
            choices.push(record_if_unrecorded(state));
            state.receipts().collect()
        }
    };
    for payment in payments {
        let recorded: Vec<_> = state
            .money_back()
            .filter(|back| back.kind == news.kind() && back.takes_from(payment.id.as_str()))
            .collect();
        let too_high = recorded.iter().find(|back| {
            back.id.as_str() == news.id && back.amount > news.amount_minor.unsigned_abs()
        });
        choices.extend(too_high.map(|back| {
            let entry = receipt(state, back);
            let replace = record(payment, Some(news.id.clone()));
            Choice::new(Condition::LessWentBack { entry }, replace)
        }));
        let when = Condition::MoreWentBack {
            payment: receipt(state, payment),
            is_refund,
            recorded: recorded.iter().map(|back| receipt(state, back)).collect(),
        };
        choices.push(Choice::new(when, record(payment, None)));
    }
    choices
}
