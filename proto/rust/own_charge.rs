//! Translates the messages of `OwnChargeService` to and from the types of the ledger.
//!
//! A report comes after money may have moved, so no text or wait in it is a reason to refuse it.

use billing_types::limits::{
    EVIDENCE_BYTES_MAX, KEY_RETENTION_MS_MAX, OWN_IN_FLIGHT_MS, OWN_NOT_SENT_WAIT_MS,
    OWN_SEND_WINDOW_MS, PENDING_MS_MAX, TEXT_BYTES_MAX,
};
use billing_types::own_charge::{BeginRefusal, OwnDebt, RefusedBegins};
use billing_types::own_payment::{CrossedNews, ReturnDates};
use billing_types::{
    Admission, AmountMinor, BeginOwn, BeginOwnAttempt, BeginOwnCharge, Command, Currency,
    CustomerId, DeclineCode, Detail, Evidence, FencingToken, FinishOwnCharge, HolderId,
    IdempotencyKey, InFlightMs, InvoiceId, OutOfBounds, OwnCaller, OwnChargeState, OwnChargeView,
    OwnLease, OwnOutcome, OwnPayment, OwnPending, OwnPermission, OwnRetry, OwnTimes, PaymentStatus,
    ProviderId, Reference, RequestId, RetryInMs, TimeRange, TtlMs, UnrecordedNews, ValidForMs,
    fit_line, rule,
};

use crate::convert::{
    amount_from_wire, amount_to_wire, in_field, text_or_empty, timestamp, value_or_none,
};
use crate::note::entry_doubt;
use crate::v1::begin_response::Answer;
use crate::v1::finish_request::{Charged, Declined, Outcome, Pending};
use crate::v1::{self, ChargeReason};

/// Returns the command of a Begin. Refuses a look-up without a stated time in flight, because a
/// provider's search can lag far longer than the default.
pub fn begin_command(request: &v1::BeginRequest) -> Result<Command, OutOfBounds> {
    let caller = OwnCaller {
        sends_reference: request.sends_reference,
        has_look_up: request.has_look_up,
        states_in_flight: request.in_flight_ms != 0,
        version: request.version,
    };
    if caller.has_look_up && !caller.states_in_flight {
        let bound =
            "set with a look-up: the longest time until the provider's search shows a payment";
        return Err(OutOfBounds::new("in_flight_ms", bound));
    }
    let begin = BeginOwnCharge::try_from(request)?;
    Ok(Command::BeginOwn(Box::new(BeginOwn {
        attempt: BeginOwnAttempt { begin, caller },
        provider: value_or_none(&request.provider, ProviderId::new)?,
        admission: Admission::Open,
        is_at_most: request.at_most_minor.is_some(),
    })))
}

/// Reads the total of an own invoice, which may be zero.
pub(crate) fn total(total_minor: i64) -> Result<AmountMinor, OutOfBounds> {
    if total_minor == 0 {
        return Ok(AmountMinor::ZERO);
    }
    amount_from_wire(total_minor).map_err(|_| OutOfBounds::new("total_minor", "0..=1000000000000"))
}

/// Returns what the caller will charge, or at most.
fn amount_of(request: &v1::BeginRequest, total: AmountMinor) -> Result<AmountMinor, OutOfBounds> {
    match (request.amount_minor, request.at_most_minor) {
        (None, None) => Ok(total),
        (Some(amount), None) => amount_from_wire(amount),
        (None, Some(..=0)) => Ok(AmountMinor::ZERO),
        (None, Some(most)) => amount_from_wire(most).map_err(in_field("at_most_minor")),
        (Some(_), Some(_)) => Err(OutOfBounds::new("at_most_minor", "unset with amount_minor")),
    }
}

/// Returns the command of a Finish. `function_ended` proves nothing beside an unknown outcome,
/// because the clients of version 0.8 guess it.
pub fn finish_command(request: &v1::FinishRequest) -> Result<Command, OutOfBounds> {
    let finish = Box::new(FinishOwnCharge::try_from(request)?);
    let has_ended = match (&request.outcome, &finish.outcome) {
        (Some(Outcome::NoAnswer(_)), _) => true,
        (_, OwnOutcome::Unknown { .. }) => !rule!(UnknownEndsNoHolder),
        _ => request.function_ended,
    };
    Ok(if has_ended {
        Command::EndOwnFunction(finish)
    } else {
        Command::FinishOwnCharge(finish)
    })
}

impl TryFrom<&v1::BeginRequest> for BeginOwnCharge {
    type Error = OutOfBounds;
    fn try_from(request: &v1::BeginRequest) -> Result<Self, OutOfBounds> {
        if request.total_minor == 0 && !request.zero_total {
            return Err(OutOfBounds::new(
                "total_minor",
                "above 0, or else set zero_total",
            ));
        }
        let total = total(request.total_minor)?;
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
            amount: amount_of(request, total)?,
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

pub(crate) fn or_default(ms: u64, default_ms: u64) -> u64 {
    if ms == 0 { default_ms } else { ms }
}

impl TryFrom<&v1::FinishRequest> for FinishOwnCharge {
    type Error = OutOfBounds;
    fn try_from(request: &v1::FinishRequest) -> Result<Self, OutOfBounds> {
        let outcome = match &request.outcome {
            Some(
                Outcome::Charged(Charged {
                    payment_id,
                    currency,
                    ..
                })
                | Outcome::Pending(Pending {
                    payment_id,
                    currency,
                    ..
                }),
            ) if value_or_none(currency, Currency::new).is_err() => OwnOutcome::Unknown {
                detail: detail(&format!(
                    "the payment {payment_id} was reported with an unknown currency"
                )),
            },
            Some(Outcome::Charged(charged)) => OwnOutcome::Charged(payment(charged)?),
            Some(Outcome::Pending(accepted)) => match pending(accepted) {
                Ok(pending) => match value_or_none(&accepted.currency, Currency::new)? {
                    Some(currency) => OwnOutcome::PendingIn(pending, currency),
                    None => OwnOutcome::Pending(pending),
                },
                Err(_) => OwnOutcome::Unknown {
                    detail: detail("a payment is pending, and was reported without a usable id"),
                },
            },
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
            Some(Outcome::NoAnswer(lost)) => OwnOutcome::Unknown {
                detail: detail(&lost.detail),
            },
            Some(Outcome::NotCharged(found)) => OwnOutcome::NotCharged {
                stopped_holder: Detail::new(&found.stopped_holder)
                    .map_err(in_field("stopped_holder"))?,
                evidence: Evidence::new(&fit_line(&found.evidence, EVIDENCE_BYTES_MAX))?,
            },
            None => OwnOutcome::Unknown { detail: None },
        };
        Ok(Self {
            key: key(&request.key)?,
            token: FencingToken(request.token),
            outcome,
        })
    }
}

pub(crate) fn key(text: &str) -> Result<IdempotencyKey, OutOfBounds> {
    IdempotencyKey::parse(text).map_err(|_| OutOfBounds::new("key", "one that Begin has returned"))
}

/// Reads an id of the provider. One that the ledger cannot store, such as a very long one, becomes
/// its hash, so that each report of it names the same payment. Refuses an empty id.
pub(crate) fn id(text: &str, field: &'static str) -> Result<Reference, OutOfBounds> {
    match text.trim() {
        "" => Reference::new("").map_err(in_field(field)),
        text => Ok(Reference::or_hash(text)),
    }
}

pub(crate) fn payment(charged: &Charged) -> Result<OwnPayment, OutOfBounds> {
    Ok(OwnPayment {
        id: id(&charged.payment_id, "payment_id").ok(),
        amount: charged.amount_minor.map(amount_from_wire).transpose()?,
        currency: value_or_none(&charged.currency, Currency::new)?,
    })
}

pub(crate) fn pending(accepted: &Pending) -> Result<OwnPending, OutOfBounds> {
    Ok(OwnPending {
        id: id(&accepted.payment_id, "payment_id")?,
        expected_in_ms: expected_in_ms(accepted.expected_in_ms),
    })
}

pub(crate) fn expected_in_ms(ms: u64) -> Option<u64> {
    (ms != 0).then_some(ms.min(PENDING_MS_MAX))
}

pub(crate) fn decline_code(text: &str) -> Result<DeclineCode, OutOfBounds> {
    let code = fit_line(text, TEXT_BYTES_MAX);
    DeclineCode::new(if code.is_empty() { "declined" } else { &code })
}

fn decline(declined: &Declined) -> Result<OwnOutcome, OutOfBounds> {
    let retry = match declined.retry_in_ms {
        _ if declined.never => OwnRetry::Never,
        0 => OwnRetry::Schedule,
        ms => OwnRetry::After(RetryInMs::nearest(ms)),
    };
    let code = decline_code(&declined.code)?;
    Ok(match id(&declined.payment_id, "payment_id") {
        Ok(payment) => OwnOutcome::Failed {
            payment,
            code,
            retry,
        },
        Err(_) => OwnOutcome::Declined { code, retry },
    })
}

pub(crate) fn detail(text: &str) -> Option<Detail> {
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
            reference: permission.key.reference(),
            invoice_id: permission.key.invoice.to_string(),
            // The node adds those of the request.
            customer_id: String::new(),
            currency: String::new(),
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
            message: message.clone(),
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
                reference: key.reference(),
                holder,
                wait_ms: look_up_in_ms,
                ..with(ChargeReason::OutcomeUnknown)
            },
            OwnChargeState::NeedsPerson { .. } => with(ChargeReason::NeedsPerson),
            OwnChargeState::Cancelled => with(ChargeReason::Cancelled),
            OwnChargeState::Paused(_) => with(ChargeReason::Paused),
            OwnChargeState::Withheld { wait_ms, .. } => Self {
                wait_ms,
                ..with(ChargeReason::Paused)
            },
            OwnChargeState::OtherAmount { due } => Self {
                due_minor: i64::try_from(due).unwrap_or(i64::MAX),
                ..with(ChargeReason::OtherAmount)
            },
            OwnChargeState::Pending { key, payment } => Self {
                key: text_or_empty(key.as_ref()),
                reference: key.map(|key| key.reference()).unwrap_or_default(),
                payment_id: payment.to_string(),
                ..with(ChargeReason::Pending)
            },
            OwnChargeState::LookUp { state, ticket } => Self {
                look_up_ticket: ticket.to_string(),
                ..Self::from(*state)
            },
            OwnChargeState::Search { state, question } => Self {
                message,
                key: question.key.to_string(),
                reference: question.key.reference(),
                look_up_ticket: question.ticket.to_string(),
                customer_id: question.customer.to_string(),
                currency: question.currency.to_string(),
                ..Self::from(*state)
            },
            OwnChargeState::Outdated { .. } => with(ChargeReason::Outdated),
            OwnChargeState::WithTotal { state, total } => Self {
                total_minor: amount_to_wire(total),
                ..Self::from(*state)
            },
            OwnChargeState::OtherDebt { state, .. } => Self::from(*state),
            OwnChargeState::WithNextCall {
                state,
                call_again_in_ms,
                needs_person,
                ..
            } => Self {
                call_again_in_ms: call_again_in_ms.unwrap_or(0),
                needs_person,
                ..Self::from(*state)
            },
        }
    }
}

impl From<&OwnChargeView> for v1::OwnCharge {
    fn from(view: &OwnChargeView) -> Self {
        let attempts = view.attempts.iter().map(|attempt| v1::OwnAttempt {
            key: attempt.key.to_string(),
            reference: attempt.key.reference(),
            began_at: attempt.began_at.map(timestamp),
            payment_ids: attempt.payments.iter().map(ToString::to_string).collect(),
        });
        let pending = view.pending.iter().map(|pending| v1::PendingPayment {
            payment_id: pending.payment.to_string(),
            key: text_or_empty(pending.key.as_ref()),
            since: Some(timestamp(pending.since)),
            expected_at: pending.expected_at.map(timestamp),
            presented_again: pending.is_again,
            unclear: pending.is_unclear,
            dated: pending.dated.map(timestamp),
        });
        let lost = view.lost.iter().map(|lost| v1::LostPayment {
            payment_id: lost.payment.to_string(),
            key: text_or_empty(lost.key.as_ref()),
        });
        let doubted = view.doubted.iter().map(|doubted| v1::DoubtedPayment {
            entry_id: doubted.entry.to_string(),
            payment_id: doubted.payment.to_string(),
            other_invoice_id: text_or_empty(doubted.other_invoice.as_ref()),
        });
        let questions = view
            .questions
            .iter()
            .map(|(entry, doubt)| v1::EntryQuestion {
                entry_id: entry.to_string(),
                doubt: entry_doubt(*doubt).into(),
            });
        let joined = view
            .joined
            .iter()
            .map(|(entry, same_as)| v1::JoinedPayment {
                entry_id: entry.to_string(),
                same_as_entry_id: same_as.to_string(),
            });
        let assumed_dates = view
            .assumed_dates
            .iter()
            .map(|(entry, at)| v1::AssumedDate {
                entry_id: entry.to_string(),
                status_at: at.map(timestamp),
            });
        Self {
            holder: view.holder.clone(),
            has_keys: view.has_keys,
            payment_id: view
                .payment_id
                .as_ref()
                .map_or_else(String::new, ToString::to_string),
            running_holders: view.running_holders.clone(),
            holders_ended: view.holders_ended,
            has_look_up: view.has_look_up,
            look_up_unproven: view.is_look_up_unproven,
            provider: text_or_empty(view.provider.as_ref()),
            sends_reference: view.sends_reference,
            in_flight_until: view.in_flight_until.map(timestamp),
            attempts: attempts.collect(),
            pending: pending.collect(),
            doubted: doubted.collect(),
            lost: lost.collect(),
            questions: questions.collect(),
            joined: joined.collect(),
            unrecorded: view
                .unrecorded
                .iter()
                .map(unrecorded)
                .chain(view.crossed.iter().map(crossed))
                .collect(),
            assumed_dates: assumed_dates.collect(),
            return_dates: view.return_dates.iter().map(return_dates).collect(),
            sum: view.sum.map(Into::into),
            next_debt: view.next_debt.as_ref().map(stated_debt),
            refused_begin: view.refused_begins.as_ref().map(refused_begin),
        }
    }
}

fn stated_debt(debt: &OwnDebt) -> v1::NextDebt {
    v1::NextDebt {
        customer_id: debt.customer.to_string(),
        total_minor: amount_to_wire(debt.total),
        currency: debt.currency.to_string(),
    }
}

fn refused_begin(refused: &RefusedBegins) -> v1::RefusedBegin {
    use v1::refused_begin::Stated;
    let (stated, highest_version) = match &refused.cause {
        BeginRefusal::OtherAmount(amount) => {
            (Some(Stated::AmountMinor(amount_to_wire(*amount))), 0)
        }
        BeginRefusal::Outdated { version, highest } => (Some(Stated::Version(*version)), *highest),
        BeginRefusal::OtherDebt(debt) => (Some(Stated::Debt(stated_debt(debt))), 0),
        BeginRefusal::Paused | BeginRefusal::LookUpUnanswered => (None, 0),
    };
    v1::RefusedBegin {
        since: Some(timestamp(refused.since)),
        stated,
        highest_version,
        look_up_unanswered: refused.cause == BeginRefusal::LookUpUnanswered,
    }
}

fn return_dates(dates: &ReturnDates) -> v1::ReturnDates {
    let range = |range: TimeRange| v1::return_dates::Range {
        first: Some(timestamp(range.first)),
        last: (range.last != TimeRange::UNKNOWN.last).then(|| timestamp(range.last)),
    };
    v1::ReturnDates {
        id: dates.id.to_string(),
        taken: dates.taken.map(range),
        reversed: dates.reversed.map(range),
    }
}

fn unrecorded(news: &UnrecordedNews) -> v1::UnrecordedNews {
    let (kind, amount_minor) = match &news.status {
        PaymentStatus::Returned(back) => (v1::EntryKind::Dispute, amount_to_wire(back.amount)),
        PaymentStatus::Refunded(back) => (v1::EntryKind::Refund, amount_to_wire(back.amount)),
        PaymentStatus::Reversed(_) => (v1::EntryKind::Unspecified, 0),
        PaymentStatus::Succeeded { .. }
        | PaymentStatus::Pending { .. }
        | PaymentStatus::Failed(_) => (v1::EntryKind::Payment, 0),
    };
    v1::UnrecordedNews {
        payment_id: news.payment.to_string(),
        id: news.id().to_string(),
        kind: kind.into(),
        amount_minor,
        other_invoice_id: String::new(),
    }
}

fn crossed(news: &CrossedNews) -> v1::UnrecordedNews {
    v1::UnrecordedNews {
        payment_id: news.payment.to_string(),
        id: news.payment.to_string(),
        other_invoice_id: news.other_invoice.to_string(),
        ..v1::UnrecordedNews::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1::finish_request::Unknown;

    fn outcome_of(outcome: Option<Outcome>) -> OwnOutcome {
        let request = v1::FinishRequest {
            key: "L.1.inv".into(),
            token: 7,
            outcome,
            function_ended: false,
        };
        FinishOwnCharge::try_from(&request).unwrap().outcome
    }

    #[test]
    fn a_payment_with_an_unusable_id_is_not_refused() {
        for id in ["", " ", "a\nb", &"x".repeat(129)] {
            let kept = (!id.trim().is_empty()).then(|| Reference::or_hash(id));
            let charged = Charged {
                payment_id: id.into(),
                ..Charged::default()
            };
            let outcome = outcome_of(Some(Outcome::Charged(charged)));
            assert!(matches!(outcome, OwnOutcome::Charged(payment) if payment.id == kept));
        }
    }

    #[test]
    fn a_pending_payment_without_an_id_is_unknown() {
        let outcome = outcome_of(Some(Outcome::Pending(Pending::default())));
        assert!(matches!(outcome, OwnOutcome::Unknown { .. }));
    }

    #[test]
    fn a_payment_in_an_unknown_currency_is_unknown_and_keeps_its_id() {
        let charged = Charged {
            payment_id: "pay_7".into(),
            currency: "euro".into(),
            ..Charged::default()
        };
        let detail = detail("the payment pay_7 was reported with an unknown currency");
        let outcome = outcome_of(Some(Outcome::Charged(charged)));
        assert_eq!(outcome, OwnOutcome::Unknown { detail });
    }

    #[test]
    fn only_no_answer_ends_the_holder_of_an_unknown_outcome() {
        let has_ended = |outcome, function_ended| {
            let request = v1::FinishRequest {
                key: "L.1.inv".into(),
                token: 7,
                outcome,
                function_ended,
            };
            matches!(finish_command(&request), Ok(Command::EndOwnFunction(_)))
        };
        assert!(has_ended(
            Some(Outcome::NoAnswer(Default::default())),
            false
        ));
        assert!(has_ended(
            Some(Outcome::Declined(Declined::default())),
            true
        ));
        assert!(!has_ended(Some(Outcome::Unknown(Unknown::default())), true));
        assert!(!has_ended(Some(Outcome::Pending(Pending::default())), true));
        assert!(!has_ended(None, true));
    }

    #[test]
    fn a_look_up_needs_a_stated_time_in_flight() {
        let request = v1::BeginRequest {
            has_look_up: true,
            ..v1::BeginRequest::default()
        };
        assert_eq!(begin_command(&request).unwrap_err().field, "in_flight_ms");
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
        let retry = OwnRetry::Schedule;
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
