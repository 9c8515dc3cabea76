//! Reads the commands of a story about own charges, and puts their answers into words.

use super::commands::{amount, key, submission};
use super::*;

impl Play {
    /// Reads `asks inv-7 of 80 charging 50 keys 1h`. `again` repeats the caller's last request id
    /// and says so, and `unmarked` does not say so. `looks 5min` states a look-up with that time in
    /// flight, `reference` that the caller sends the reference, and `via psp` its provider.
    /// `at most 50` stands in place of `charging 50`.
    pub(super) fn begin_own(&mut self, who: &str, words: &[&str], token: FencingToken) -> Command {
        let debt = submission(words);
        let time = |word: &str, default_ms: u64| after(words, word).map_or(default_ms, ms);
        let is_repeat = words.contains(&"again");
        let is_new = !is_repeat && !words.contains(&"unmarked");
        let lease = if token == FencingToken::NONE {
            OwnLease::New {
                holder: HolderId::new(after(words, "as").unwrap_or(who)).unwrap(),
                ttl: after(words, "for").map(|ttl| TtlMs::new(ms(ttl)).unwrap()),
            }
        } else {
            OwnLease::Held(token)
        };
        let in_flight_ms = time("looks", time("flight", limits::OWN_IN_FLIGHT_MS));
        let caller = OwnCaller {
            sends_reference: words.contains(&"reference"),
            has_look_up: words.contains(&"looks"),
            states_in_flight: words.contains(&"looks"),
            version: after(words, "version").map(|number| number.parse().unwrap()),
        };
        let begin = BeginOwnCharge {
            invoice: debt.invoice,
            customer: debt.customer,
            total: debt.amount,
            currency: debt.currency,
            amount: after(words, "charging")
                .or(after(words, "most"))
                .map_or(debt.amount, amount),
            request: RequestId::new(*self.request_of(who, is_new).as_bytes()),
            is_repeat,
            lease,
            times: OwnTimes {
                send_window: ValidForMs::new(time("window", limits::OWN_SEND_WINDOW_MS)).unwrap(),
                in_flight: InFlightMs::new(in_flight_ms).unwrap(),
                keys_honoured: after(words, "keys").map(|life| ValidForMs::new(ms(life)).unwrap()),
            },
        };
        if words.contains(&"most") || begin.total == AmountMinor::ZERO {
            Command::BeginOwn(Box::new(BeginOwn {
                attempt: BeginOwnAttempt { begin, caller },
                provider: after(words, "via").map(|name| ProviderId::new(name).unwrap()),
                admission: Admission::Open,
                is_at_most: words.contains(&"most"),
            }))
        } else if let Some(provider) = after(words, "via") {
            Command::BeginAtProvider(Box::new(BeginAtProvider {
                attempt: BeginOwnAttempt { begin, caller },
                provider: ProviderId::new(provider).unwrap(),
                admission: Admission::Open,
            }))
        } else if caller == OwnCaller::default() {
            Command::BeginOwnCharge(Box::new(begin))
        } else {
            Command::BeginOwnAttempt(Box::new(BeginOwnAttempt { begin, caller }))
        }
    }

    /// Returns the advice for the application: `in 5000 ms` or `never`, and `, needs a person`.
    pub(super) fn next_call(&self, id: &str) -> String {
        let OwnChargeState::WithNextCall {
            call_again_in_ms,
            needs_person,
            ..
        } = self.own_invoice(id).state
        else {
            return "not said".into();
        };
        let when = call_again_in_ms.map_or("never".into(), |ms| format!("in {ms} ms"));
        let person = if needs_person { ", needs a person" } else { "" };
        format!("{when}{person}")
    }
}

/// Reads `finishes inv-7/1` with `charged id pay_1 of 80`, `declined wait 1h`, `declined never`,
/// `failed id pay_1`, `unsent`, `unknown`, `none stopped ana`, or `pending id pay_1 expected 3d`.
/// `ended` says that the holder's function has ended.
pub(super) fn finish(words: &[&str], token: FencingToken) -> Command {
    let wait = after(words, "wait").map(|time| RetryInMs::new(ms(time)).unwrap());
    let code = DeclineCode::new("no_funds").unwrap();
    let retry = match wait {
        _ if words.contains(&"never") => OwnRetry::Never,
        Some(wait) => OwnRetry::After(wait),
        None if words.contains(&"scheduled") => OwnRetry::Schedule,
        None => OwnRetry::BackOff,
    };
    let outcome = match words[2] {
        "charged" => OwnOutcome::Charged(OwnPayment {
            id: after(words, "id").map(|id| Reference::new(id).unwrap()),
            amount: after(words, "of").map(amount),
            currency: after(words, "in").map(|code| Currency::new(code).unwrap()),
        }),
        "declined" => OwnOutcome::Declined { code, retry },
        "failed" => OwnOutcome::Failed {
            payment: Reference::new(after(words, "id").unwrap()).unwrap(),
            code,
            retry,
        },
        "unsent" => OwnOutcome::NotSent {
            detail: None,
            retry_in: RetryInMs::nearest(limits::OWN_NOT_SENT_WAIT_MS),
        },
        "unknown" => OwnOutcome::Unknown { detail: None },
        "pending" => OwnOutcome::Pending(OwnPending {
            id: Reference::new(after(words, "id").unwrap()).unwrap(),
            expected_in_ms: after(words, "expected").map(ms),
        }),
        "none" => OwnOutcome::NotCharged {
            stopped_holder: Detail::new(&after(words, "stopped").unwrap().replace('/', ", "))
                .unwrap(),
            evidence: Evidence::new("seen in the books").unwrap(),
        },
        other => panic!("unknown outcome: {other}"),
    };
    let outcome = match (outcome, after(words, "in")) {
        (OwnOutcome::Pending(pending), Some(code)) => {
            OwnOutcome::PendingIn(pending, Currency::new(code).unwrap())
        }
        (outcome, _) => outcome,
    };
    let finish = Box::new(FinishOwnCharge {
        key: key(words[1], "L"),
        token,
        outcome,
    });
    if words.contains(&"ended") {
        Command::EndOwnFunction(finish)
    } else {
        Command::FinishOwnCharge(finish)
    }
}

/// `token` is the permission's token, counted from the bootstrap.
pub(super) fn permission_in_words(permission: &OwnPermission, token: u64) -> String {
    let continued = if permission.is_continued {
        ", continued"
    } else {
        ""
    };
    format!(
        "{} of {} within {} ms, token {token}{continued}",
        permission.key, permission.amount, permission.send_within_ms
    )
}

pub(super) fn state_in_words(state: &OwnChargeState) -> String {
    match state {
        OwnChargeState::Paid { payment: Some(id) } => format!("paid by {id}"),
        OwnChargeState::Paid { payment: None } => "paid".into(),
        OwnChargeState::Held { holder, .. } => format!("held by {holder}"),
        OwnChargeState::NotBefore { wait_ms } => format!("not before {wait_ms} ms"),
        OwnChargeState::OutcomeUnknown {
            key,
            holder,
            look_up_in_ms,
        } => format!("unknown: {key} of {holder}, look up in {look_up_in_ms} ms"),
        OwnChargeState::NeedsPerson { status } => format!("needs a person: {status}"),
        OwnChargeState::Cancelled => "cancelled".into(),
        OwnChargeState::Paused(why) => format!("paused: {}", why.reason()),
        OwnChargeState::Withheld { wait_ms, .. } => format!("withheld for {wait_ms} ms"),
        OwnChargeState::OtherAmount { due } => format!("other amount: {due} due"),
        OwnChargeState::Pending { key, payment } => match key {
            Some(key) => format!("pending: {payment} of {key}"),
            None => format!("pending: {payment}"),
        },
        OwnChargeState::LookUp { state, .. } => format!("look up; {}", state_in_words(state)),
        OwnChargeState::Search { state, question } => match &**state {
            OwnChargeState::OutcomeUnknown { .. } | OwnChargeState::Pending { .. } => {
                format!("look up; {}", state_in_words(state))
            }
            OwnChargeState::NotBefore { .. } => format!("look {} up first", question.key),
            _ => format!("check {}; {}", question.key, state_in_words(state)),
        },
        OwnChargeState::Outdated { version } => format!("outdated by version {version}"),
        OwnChargeState::WithTotal { state, total } => {
            format!("{}; total {total}", state_in_words(state))
        }
        // `next call of` shows the advice.
        OwnChargeState::WithNextCall { state, .. } => state_in_words(state),
        OwnChargeState::OtherDebt { why, state } => {
            let Rejection::InvalidArgument { field, .. } = why else {
                panic!("another refusal: {why}");
            };
            format!("other {field}; {}", state_in_words(state))
        }
    }
}
