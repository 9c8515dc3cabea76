//! The JSON that says why an invoice may not be charged, in a refusal of Begin and in the answer to
//! a report. The doc comments of `ChargeState` and its fields are text of the OpenAPI file.

use billing_proto::v1::{self, ChargeReason};
use serde::Serialize;
use utoipa::ToSchema;

/// Why the invoice may not be charged now.
#[derive(Debug, Serialize, ToSchema)]
pub struct ChargeState {
    /// `paid`, `held`, `not_before`, `outcome_unknown`, `needs_person`, `cancelled`, `paused`,
    /// `other_amount`, `pending` or `outdated`. A later release may add reasons.
    reason: String,
    /// The reason and the next step, for people.
    pub message: String,
    /// With `held`: until the lease ends. With `not_before`: until the next attempt may begin. With
    /// `outcome_unknown`: until a look-up at the provider can show that nothing was charged. With
    /// `paused` for an outage of the provider: until the next probe.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    wait_ms: Option<u64>,
    /// With `held`: the holder of the lease. With `outcome_unknown`: the holders of the attempt,
    /// separated by commas.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    holder: Option<String>,
    /// With `outcome_unknown` and `pending`: the key of the attempt, if one is known. With a
    /// `look_up_ticket`: the key to look up.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    key: Option<String>,
    /// With `paid`: the id of the first payment. With `pending`: that of the pending one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    payment_id: Option<String>,
    /// With `other_amount`: the amount due.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    due_minor: Option<i64>,
    /// The reference of `key`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    reference: Option<String>,
    /// Only after a `begin` with `has_look_up`: ask your provider now, and pass this text to
    /// `answer-look-up`. An attempt is open if the reason is `outcome_unknown` or `pending`. With
    /// `not_before`, the next permission waits for your answer. With any other reason, and in the
    /// answer to `finish`, billingd checks a payment that it knows: search for it, and do not fetch
    /// it by `payment_id`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    look_up_ticket: Option<String>,
    /// The recorded total, if the invoice has a `version`, and in an error. With `paid`, it may
    /// be more than was paid. Only a person can then make the difference due.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    total_minor: Option<i64>,
    /// When to call `begin` again: at most an hour, and less than the remaining life of an honoured
    /// key. It is missing with `paid` and `cancelled`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    call_again_in_ms: Option<u64>,
    /// billingd lists the invoice for a person. That can be so with any reason.
    needs_person: bool,
    /// With a `look_up_ticket`: the recorded customer, whose payments you are to search.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    customer_id: Option<String>,
    /// With a `look_up_ticket`: the recorded currency.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    currency: Option<String>,
}

impl From<v1::ChargeState> for ChargeState {
    fn from(state: v1::ChargeState) -> ChargeState {
        let reason = state.reason();
        let name = reason.as_str_name().trim_start_matches("CHARGE_REASON_");
        let has_wait = matches!(
            reason,
            ChargeReason::Held | ChargeReason::NotBefore | ChargeReason::OutcomeUnknown
        );
        let if_set = |text: String| (!text.is_empty()).then_some(text);
        ChargeState {
            reason: name.to_ascii_lowercase(),
            message: state.message,
            wait_ms: (has_wait || state.wait_ms > 0).then_some(state.wait_ms),
            holder: if_set(state.holder),
            key: if_set(state.key),
            payment_id: if_set(state.payment_id),
            due_minor: (reason == ChargeReason::OtherAmount).then_some(state.due_minor),
            reference: if_set(state.reference),
            look_up_ticket: if_set(state.look_up_ticket),
            total_minor: (state.total_minor > 0).then_some(state.total_minor),
            call_again_in_ms: (state.call_again_in_ms > 0).then_some(state.call_again_in_ms),
            needs_person: state.needs_person || reason == ChargeReason::NeedsPerson,
            customer_id: if_set(state.customer_id),
            currency: if_set(state.currency),
        }
    }
}
