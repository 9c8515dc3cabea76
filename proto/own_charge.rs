//! Translates the messages of `OwnChargeService` to and from the types of the ledger.
//!
//! A report comes after money may have moved, so no text or wait in it is a reason to refuse it.

use billing_core::limits::{
    EVIDENCE_BYTES_MAX, KEY_RETENTION_MS_MAX, OWN_IN_FLIGHT_MS, OWN_NOT_SENT_WAIT_MS,
    OWN_SEND_WINDOW_MS, TEXT_BYTES_MAX,
};
use billing_core::{
    BeginOwnCharge, Currency, CustomerId, DeclineCode, Detail, Evidence, FencingToken,
    FinishOwnCharge, HolderId, IdempotencyKey, InFlightMs, InvoiceId, OutOfBounds, OwnChargeState,
    OwnChargeView, OwnLease, OwnOutcome, OwnPayment, OwnPermission, OwnRetry, OwnTimes, Reference,
    RequestId, RetryInMs, TtlMs, ValidForMs, fit_line,
};

use crate::convert::{amount_from_wire, amount_to_wire, in_field, value_or_none};
use crate::v1::begin_response::Answer;
use crate::v1::finish_request::{Declined, Outcome};
use crate::v1::{self, ChargeReason};

impl TryFrom<&v1::BeginRequest> for BeginOwnCharge {
    type Error = OutOfBounds;
    fn try_from(request: &v1::BeginRequest) -> Result<Self, OutOfBounds> {
        let total = amount_from_wire(request.total_minor).map_err(in_field("total_minor"))?;
        let lease = if request.token == 0 {
            let ttl = (request.ttl_ms != 0).then(|| TtlMs::new(request.ttl_ms));
            OwnLease::New {
                holder: HolderId::new(&request.holder)?,
                ttl: ttl.transpose()?,
            }
        } else {
            OwnLease::Held(FencingToken(request.token))
        };
        Ok(Self {
            invoice: InvoiceId::new(&request.invoice_id)?,
            customer: CustomerId::new(&request.customer_id)?,
            total,
            currency: Currency::new(&request.currency)?,
            amount: (request.amount_minor.map(amount_from_wire).transpose()?).unwrap_or(total),
            request: RequestId::from_slice(&request.request_id)?,
            is_repeat: request.repeat,
            lease,
            times: times(request)?,
        })
    }
}

/// Fills in the defaults. Refuses keys that could expire before even the first request has arrived,
/// because the caller would count on a second holder that never comes.
fn times(request: &v1::BeginRequest) -> Result<OwnTimes, OutOfBounds> {
    let send_window = ValidForMs::new(or_default(request.send_window_ms, OWN_SEND_WINDOW_MS))
        .map_err(in_field("send_window_ms"))?;
    let in_flight = InFlightMs::new(or_default(request.in_flight_ms, OWN_IN_FLIGHT_MS))
        .map_err(in_field("in_flight_ms"))?;
    let keys_honoured = match request.keys_honoured_ms.min(KEY_RETENTION_MS_MAX) {
        0 => None,
        ms if ms > send_window.get() + in_flight.get() => Some(ValidForMs::new(ms)?),
        _ => {
            let bound = "0, or more than send_window_ms and in_flight_ms together";
            return Err(OutOfBounds::new("keys_honoured_ms", bound));
        }
    };
    Ok(OwnTimes {
        send_window,
        in_flight,
        keys_honoured,
    })
}

fn or_default(ms: u64, default_ms: u64) -> u64 {
    if ms == 0 { default_ms } else { ms }
}

impl TryFrom<&v1::FinishRequest> for FinishOwnCharge {
    type Error = OutOfBounds;
    fn try_from(request: &v1::FinishRequest) -> Result<Self, OutOfBounds> {
        let outcome = match &request.outcome {
            Some(Outcome::Charged(charged)) => OwnOutcome::Charged(OwnPayment {
                id: Reference::new(charged.payment_id.trim()).ok(),
                amount: charged.amount_minor.map(amount_from_wire).transpose()?,
                currency: value_or_none(&charged.currency, Currency::new)?,
            }),
            Some(Outcome::Declined(declined)) => decline(declined)?,
            Some(Outcome::NotSent(not_sent)) => OwnOutcome::NotSent {
                detail: detail(&not_sent.detail),
                retry_in: RetryInMs::nearest(or_default(
                    not_sent.retry_in_ms,
                    OWN_NOT_SENT_WAIT_MS,
                )),
            },
            Some(Outcome::Unknown(unknown)) => OwnOutcome::Unknown {
                detail: detail(&unknown.detail),
            },
            Some(Outcome::NotCharged(found)) => OwnOutcome::NotCharged {
                stopped_holder: Detail::new(&found.stopped_holder)
                    .map_err(in_field("stopped_holder"))?,
                evidence: Evidence::new(&fit_line(&found.evidence, EVIDENCE_BYTES_MAX))?,
            },
            None => OwnOutcome::Unknown { detail: None },
        };
        let key = IdempotencyKey::parse(&request.key)
            .map_err(|_| OutOfBounds::new("key", "one that Begin has returned"))?;
        Ok(Self {
            key,
            token: FencingToken(request.token),
            outcome,
        })
    }
}

fn decline(declined: &Declined) -> Result<OwnOutcome, OutOfBounds> {
    let code = fit_line(&declined.code, TEXT_BYTES_MAX);
    let retry = match declined.retry_in_ms {
        _ if declined.never => OwnRetry::Never,
        0 => OwnRetry::BackOff,
        ms => OwnRetry::After(RetryInMs::nearest(ms)),
    };
    Ok(OwnOutcome::Declined {
        code: DeclineCode::new(if code.is_empty() { "declined" } else { &code })?,
        retry,
    })
}

fn detail(text: &str) -> Option<Detail> {
    Detail::new(&fit_line(text, EVIDENCE_BYTES_MAX)).ok()
}

impl From<OwnPermission> for v1::BeginResponse {
    fn from(permission: OwnPermission) -> Self {
        let permission = v1::Permission {
            key: permission.key.to_string(),
            token: permission.token.0,
            amount_minor: amount_to_wire(permission.amount),
            send_within_ms: permission.send_within_ms,
            expires_in_ms: permission.expires_in_ms,
            continued: permission.is_continued,
        };
        Self {
            answer: Some(Answer::Permission(permission)),
        }
    }
}

impl From<OwnChargeState> for v1::BeginResponse {
    fn from(refusal: OwnChargeState) -> Self {
        Self {
            answer: Some(Answer::Refusal(refusal.into())),
        }
    }
}

impl From<OwnChargeState> for v1::FinishResponse {
    fn from(state: OwnChargeState) -> Self {
        Self {
            state: Some(state.into()),
        }
    }
}

impl From<OwnChargeState> for v1::ChargeState {
    fn from(state: OwnChargeState) -> Self {
        let message = state.to_string();
        let with = |reason: ChargeReason| Self {
            reason: reason.into(),
            message,
            ..Self::default()
        };
        match state {
            OwnChargeState::Paid { payment } => Self {
                payment_id: payment.map(|id| id.to_string()).unwrap_or_default(),
                ..with(ChargeReason::Paid)
            },
            OwnChargeState::Held {
                holder,
                expires_in_ms,
            } => Self {
                holder: holder.to_string(),
                wait_ms: expires_in_ms,
                ..with(ChargeReason::Held)
            },
            OwnChargeState::NotBefore { wait_ms } => Self {
                wait_ms,
                ..with(ChargeReason::NotBefore)
            },
            OwnChargeState::OutcomeUnknown {
                key,
                holder,
                look_up_in_ms,
            } => Self {
                key: key.to_string(),
                holder,
                wait_ms: look_up_in_ms,
                ..with(ChargeReason::OutcomeUnknown)
            },
            OwnChargeState::NeedsPerson { .. } => with(ChargeReason::NeedsPerson),
            OwnChargeState::Cancelled => with(ChargeReason::Cancelled),
            OwnChargeState::Paused(_) => with(ChargeReason::Paused),
            OwnChargeState::OtherAmount { due } => Self {
                due_minor: i64::try_from(due).unwrap_or(i64::MAX),
                ..with(ChargeReason::OtherAmount)
            },
        }
    }
}

impl From<&OwnChargeView> for v1::OwnCharge {
    fn from(view: &OwnChargeView) -> Self {
        Self {
            holder: view.holder.clone(),
            has_keys: view.has_keys,
            payment_id: (view.payment_id.as_ref()).map_or_else(String::new, ToString::to_string),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1::finish_request::{Charged, Unknown};

    fn outcome_of(outcome: Option<Outcome>) -> OwnOutcome {
        let request = v1::FinishRequest {
            key: "L.1.inv".into(),
            token: 7,
            outcome,
        };
        FinishOwnCharge::try_from(&request).unwrap().outcome
    }

    #[test]
    fn a_payment_with_an_unusable_id_is_not_refused() {
        for id in ["", " ", "a\nb", &"x".repeat(129)] {
            let charged = Charged {
                payment_id: id.into(),
                ..Charged::default()
            };
            let outcome = outcome_of(Some(Outcome::Charged(charged)));
            assert!(matches!(outcome, OwnOutcome::Charged(payment) if payment.id.is_none()));
        }
    }

    #[test]
    fn a_stack_trace_becomes_one_line_and_no_outcome_is_unknown() {
        let detail = format!("Error\n  at {}", "x".repeat(2_000));
        let fitted = Detail::new(&format!("Error   at {}", "x".repeat(1_013))).ok();
        assert_eq!(
            outcome_of(Some(Outcome::Unknown(Unknown { detail }))),
            OwnOutcome::Unknown { detail: fitted }
        );
        assert_eq!(outcome_of(None), OwnOutcome::Unknown { detail: None });
    }

    #[test]
    fn a_decline_without_details_gets_the_back_off() {
        let code = DeclineCode::new("declined").unwrap();
        let retry = OwnRetry::BackOff;
        assert_eq!(
            outcome_of(Some(Outcome::Declined(Declined::default()))),
            OwnOutcome::Declined { code, retry }
        );
    }

    #[test]
    fn an_amount_of_zero_does_not_stand_for_the_total() {
        let amount_of = |amount_minor| {
            let request = v1::BeginRequest {
                invoice_id: "inv".into(),
                total_minor: 80,
                currency: "EUR".into(),
                customer_id: "cus".into(),
                amount_minor,
                holder: "ana".into(),
                request_id: vec![7; 16],
                ..v1::BeginRequest::default()
            };
            BeginOwnCharge::try_from(&request).map(|begin| begin.amount.get())
        };
        assert_eq!(amount_of(None), Ok(80));
        assert_eq!(amount_of(Some(0)).unwrap_err().field, "amount_minor");
    }

    #[test]
    fn keys_must_outlast_the_first_request() {
        let keys_for = |keys_honoured_ms| {
            let request = v1::BeginRequest {
                keys_honoured_ms,
                ..v1::BeginRequest::default()
            };
            times(&request).map(|times| times.keys_honoured.map(ValidForMs::get))
        };
        assert_eq!(keys_for(0), Ok(None));
        assert_eq!(keys_for(360_000).unwrap_err().field, "keys_honoured_ms");
        assert_eq!(keys_for(360_001), Ok(Some(360_001)));
        assert_eq!(keys_for(u64::MAX), Ok(Some(KEY_RETENTION_MS_MAX)));
    }
}
