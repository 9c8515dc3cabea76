//! How the results of `billingctl charge run` and `charge due` look.

use billing_client::{ChargeOutcome, ChargeResult, LookUpOutcome};
use billing_proto::v1;

use super::{
    Card, Json, Row,
    json::{enum_name, object},
};
use crate::text::span;

/// The id of an invoice that is due.
pub struct DueId(pub String);

impl Row for DueId {
    const HEADERS: &'static [&'static str] = &["INVOICE"];

    fn cells(&self) -> Vec<String> {
        vec![self.0.clone()]
    }

    fn json(self) -> Json {
        self.0.into()
    }
}

/// The outcome of this run's attempt, if it has made one, and the state of the invoice.
pub fn card(invoice_id: &str, result: &ChargeResult) -> Card {
    let state = &result.state;
    let outcome = result.outcome.as_ref().map(outcome_word);
    let reason = enum_name(
        state.reason,
        v1::ChargeReason::as_str_name,
        "CHARGE_REASON_",
    );
    Card {
        lines: vec![
            ("invoice", invoice_id.to_owned()),
            ("outcome", outcome.unwrap_or_default().to_owned()),
            ("reason", reason.clone()),
            ("message", state.message.clone()),
        ],
        name: invoice_id.to_owned(),
        json: object! {
            invoice_id,
            outcome,
            state: object! {
                reason,
                message: state.message.as_str(),
                wait_ms: state.wait_ms,
                holder: state.holder.as_str(),
                key: state.key.as_str(),
                payment_id: state.payment_id.as_str(),
                due_minor: state.due_minor,
                reference: state.reference.as_str(),
                total_minor: state.total_minor,
                needs_person: result.needs_person(),
            }
            .and("call_again_in_ms", call_again_in_ms(result)),
        },
    }
}

/// What the caller does next, such as `; run this again in 5s`. Empty if nothing is left to do.
pub fn next_step(result: &ChargeResult) -> String {
    let mut text = String::new();
    // With that reason, the state's message says so.
    if result.needs_person() && result.state.reason() != v1::ChargeReason::NeedsPerson {
        text.push_str("; the invoice is listed for a person");
    }
    if let Some(ms) = call_again_in_ms(result) {
        text.push_str(&format!("; run this again in {}", span(ms)));
    }
    text
}

fn call_again_in_ms(result: &ChargeResult) -> Option<u64> {
    let wait = result.call_again_in()?;
    Some(u64::try_from(wait.as_millis()).unwrap_or(u64::MAX))
}

/// The outcome with its details, such as `declined (stolen_card)`.
pub fn outcome_text(outcome: &ChargeOutcome) -> String {
    let outcome = without_currency(outcome);
    let detail = match outcome {
        ChargeOutcome::Charged {
            payment_id,
            amount_minor: Some(minor),
        } => format!("{payment_id} amount_minor={minor}"),
        ChargeOutcome::Charged {
            payment_id: text, ..
        }
        | ChargeOutcome::Pending {
            payment_id: text, ..
        }
        | ChargeOutcome::PaymentFailed {
            payment_id: text, ..
        }
        | ChargeOutcome::Declined { code: text, .. }
        | ChargeOutcome::DeclinedForGood { code: text }
        | ChargeOutcome::NotSent { detail: text, .. }
        | ChargeOutcome::NoAnswer(text)
        | ChargeOutcome::Unknown(text) => text.clone(),
        _ => String::new(),
    };
    let word = outcome_word(outcome);
    match detail.trim() {
        "" => word.to_owned(),
        detail => format!("{word} ({detail})"),
    }
}

/// The outcome that a currency was stated for, or else the outcome itself.
pub fn without_currency(outcome: &ChargeOutcome) -> &ChargeOutcome {
    match outcome {
        ChargeOutcome::InCurrency { outcome, .. } => outcome,
        outcome => outcome,
    }
}

/// The first word of the outcome's line in the outcome file.
fn outcome_word(outcome: &ChargeOutcome) -> &'static str {
    match outcome {
        ChargeOutcome::Charged { .. } => "charged",
        ChargeOutcome::Declined { .. } | ChargeOutcome::DeclinedForGood { .. } => "declined",
        ChargeOutcome::PaymentFailed { .. } => "payment_failed",
        ChargeOutcome::NotSent { .. } => "not_sent",
        ChargeOutcome::Pending { .. } => "pending",
        ChargeOutcome::NoAnswer(_) => "no_answer",
        _ => "unknown",
    }
}

/// The first word of the look-up's line in the outcome file, or the length of its list.
pub fn answer_text(answer: &LookUpOutcome) -> String {
    let word = match answer {
        LookUpOutcome::All(all) => return format!("with a list of {}", all.len()),
        LookUpOutcome::InCurrency { outcome, .. } => return answer_text(outcome),
        LookUpOutcome::Charged { .. } => "charged",
        LookUpOutcome::Pending { .. } => "pending",
        LookUpOutcome::Failed { .. } => "failed",
        LookUpOutcome::NoPayment => "no_payment",
        LookUpOutcome::Returned { .. } => "returned",
        LookUpOutcome::Refunded { .. } => "refunded",
        _ => "unknown",
    };
    word.to_owned()
}
