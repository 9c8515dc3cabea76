//! The key of an invoice's newest charge attempt, and the time of its next one.

use billing_proto::v1::CollectionCase;
use billing_types::{AttemptNumber, IdempotencyKey, InvoiceId, InvoiceStatus, LedgerId};

use crate::facts::InvoiceFacts;
use crate::own_charge;
use crate::text::{local, span};

/// Returns the idempotency key of the open attempt, or else of the last one. An invoice without an
/// attempt gets the key that its first one would have: the ledger confirms an entry under any key
/// of its invoice. None: the ids make no valid key.
pub fn newest_key(state: &InvoiceFacts, ledger_id: &str) -> Option<String> {
    if let Some(attempt) = &state.open_attempt {
        return Some(attempt.idempotency_key.clone());
    }
    let key = IdempotencyKey {
        ledger: LedgerId::new(ledger_id).ok()?,
        number: AttemptNumber::new(state.attempts.max(1).into()).ok()?,
        invoice: InvoiceId::new(state.invoice_id()).ok()?,
    };
    Some(key.to_string())
}

/// Says when the next attempt may begin: `in 2h 5m, 2026-12-01 10:00 CET`, or
/// `as soon as a worker is free`. Empty: the invoice waits for no attempt.
pub fn next_attempt(state: &InvoiceFacts, now_ms: u64, zone: &jiff::tz::TimeZone) -> String {
    match next_attempt_in_ms(state, now_ms) {
        None => String::new(),
        Some(0) if state.has_own_charges() => "when its application asks".to_owned(),
        Some(0) => "as soon as a worker is free".to_owned(),
        Some(ms) => format!(
            "in {}, {}",
            span(ms),
            local(now_ms.saturating_add(ms), zone)
        ),
    }
}

/// As [`next_attempt`], in a clerk's words.
pub(crate) fn next_charge(state: &InvoiceFacts, now_ms: u64, zone: &jiff::tz::TimeZone) -> String {
    match next_attempt_in_ms(state, now_ms) {
        None | Some(0) => "as soon as possible".to_owned(),
        Some(_) => next_attempt(state, now_ms, zone),
    }
}

/// Says when the next charge of an idle invoice follows, or that its application decides that.
pub(crate) fn next_charge_sentence(
    state: &InvoiceFacts,
    now_ms: u64,
    zone: &jiff::tz::TimeZone,
) -> String {
    let when = next_charge(state, now_ms, zone);
    if state.has_own_charges() {
        let waits = next_attempt_in_ms(state, now_ms).is_some_and(|ms| ms > 0);
        return own_charge::outlook(state, waits.then_some(when));
    }
    if state.awaits_call() || state.case() == CollectionCase::AwaitsApplication {
        "No charge follows until the application asks for the charge.".to_owned()
    } else if state.closing_object {
        format!("After that, the next charge follows {when}.")
    } else {
        format!("The next charge follows {when}.")
    }
}

/// Returns the time until the next attempt may begin. A PENDING invoice also waits for its due
/// date, and one IN_DOUBT may wait until a look-up can prove the outcome. None: it has another
/// status.
pub fn next_attempt_in_ms(state: &InvoiceFacts, now_ms: u64) -> Option<u64> {
    let due_in_ms = || {
        // A date beyond jiff's calendar cannot be shown, and counts as no date.
        let due_ms = state.bill.as_ref()?.due_at.0;
        jiff::Timestamp::from_millisecond(due_ms.cast_signed()).ok()?;
        Some(
            due_ms
                .saturating_sub(now_ms)
                .max(state.deferred_for_ms(now_ms)),
        )
    };
    // When the time to send has passed, the next lease holder asks the provider about the attempt.
    // The provider's answer counts only after `look_up_in_ms`.
    let look_up_in_ms = || {
        let attempt = state.open_attempt.as_ref()?;
        let may_send = attempt.send_within_ms > 0 || attempt.withdrawn || state.has_own_charges();
        (!may_send).then_some(attempt.look_up_in_ms)
    };
    let at_least_ms = match state.status? {
        InvoiceStatus::Pending => due_in_ms(),
        InvoiceStatus::InDoubt => look_up_in_ms(),
        _ => return None,
    };
    Some(state.next_attempt_in_ms.max(at_least_ms.unwrap_or(0)))
}
