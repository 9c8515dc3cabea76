//! Puts an invoice's [choices](crate::choices) into words: with commands for an operator, and
//! without for a clerk. People follow them to the letter. These files look only at the choices, and
//! decide nothing.

mod clerk;
pub(crate) mod commands;
mod conditions;

use billing_proto::v1;

use crate::audience::Audience;
use crate::choices::common::may_be_slip;
use crate::choices::{Choice, choices, risk_of_refund, void_row};
use crate::facts::InvoiceFacts;
use crate::question::background;

/// The answers to an invoice's question. Each text begins in lower case and has no full stop.
pub struct Advice {
    /// What the reader must know first.
    pub background: Option<String>,
    /// A text for each choice, in order. The first that applies is right.
    pub choices: Vec<String>,
}

impl Advice {
    /// Has no choices if the invoice asks no question.
    pub fn new(audience: Audience, state: &InvoiceFacts) -> Advice {
        Advice {
            background: background(audience, state),
            choices: texts(audience, &choices(state), state.currency_code()),
        }
    }

    /// Returns the background and all choices in one line.
    pub(crate) fn line(&self) -> String {
        let parts: Vec<&str> = self
            .background
            .iter()
            .chain(&self.choices)
            .map(String::as_str)
            .collect();
        parts.join("; ")
    }
}

fn texts(audience: Audience, choices: &[Choice], currency: &str) -> Vec<String> {
    let in_words = |(position, choice): (usize, &Choice)| {
        let clause = conditions::clause(audience, choice, choices, currency);
        // A clerk gets a list under "Take the first step that applies". An operator gets one line,
        // whose words must rule out a second step.
        let lead = match clause {
            Some(clause) if position > 0 && audience == Audience::Operator => {
                Lead::Clause(format!("otherwise, if {clause}"))
            }
            Some(clause) => Lead::Clause(format!("if {clause}")),
            None if position > 0 => Lead::Otherwise,
            None => Lead::Nothing,
        };
        text(audience, lead, choice, currency)
    };
    choices.iter().enumerate().map(in_words).collect()
}

/// The words that say when a choice applies.
enum Lead {
    Clause(String),
    Otherwise,
    Nothing,
}

fn text(audience: Audience, lead: Lead, choice: &Choice, currency: &str) -> String {
    let action = match audience {
        Audience::Clerk => clerk::action(&choice.action, currency),
        Audience::Operator => commands::action(&choice.action, currency),
    };
    // A colon sets off a command, which an operator copies up to the next semicolon.
    let is_command = |words: &str| words.starts_with("billingctl ");
    let action = match conditions::first_step(choice) {
        Some(first) if is_command(&action) => format!("first {first}, then: {action}"),
        Some(first) => format!("first {first}, then {action}"),
        None => action,
    };
    let mut text = match lead {
        Lead::Clause(clause) if is_command(&action) => format!("{clause}: {action}"),
        Lead::Clause(clause) => format!("{clause}, {action}"),
        Lead::Otherwise if is_command(&action) => format!("otherwise: {action}"),
        Lead::Otherwise => format!("otherwise {action}"),
        Lead::Nothing => action,
    };
    for warning in &choice.warnings {
        if let Some(words) = conditions::warning(audience, warning, currency) {
            text += "; ";
            text += &words;
        }
    }
    text
}

/// Returns what an operator does about the invoice's question, with the `billingctl` commands. The
/// text begins in lower case and has no full stop. Empty: the invoice asks no question.
pub fn advice_for(state: &InvoiceFacts) -> String {
    Advice::new(Audience::Operator, state).line()
}

/// As [`advice_for`], for an invoice of which only this step is known.
pub fn advice_for_step(invoice_id: &str, currency: &str, step: &v1::NextStep) -> String {
    let mut message = v1::InvoiceBalance::default();
    let invoice = message.invoice.get_or_insert_default();
    let bill = invoice.invoice.get_or_insert_default();
    bill.invoice_id = invoice_id.to_owned();
    bill.currency = currency.to_owned();
    message.next_step = Some(step.clone());
    advice_for(&message.into())
}

/// As [`advice_for`], for a void row with money whose copy is not known.
pub fn void_row_advice(void: &str) -> String {
    texts(Audience::Operator, &void_row(void, "NEW_INVOICE"), "").join("; ")
}

/// Returns how an operator strikes this entry. Only a possible slip gets a command to copy.
pub fn strike_advice(state: &InvoiceFacts, entry_id: &str) -> String {
    commands::strike(state.invoice_id(), entry_id, may_be_slip(state, entry_id))
}

/// Warns that a bank can still return a payment of this invoice, in lower case and without a full
/// stop. `refunded` is the payment that is to be refunded. `None`: the invoice has no such payment.
pub fn return_warning(state: &InvoiceFacts, refunded: &str) -> Option<String> {
    conditions::can_return(Audience::Clerk, &risk_of_refund(state, refunded)?)
}
