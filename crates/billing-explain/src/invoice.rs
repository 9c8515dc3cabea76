//! Facts that follow from the state of an invoice.

use billing_core::{AttemptNumber, IdempotencyKey, InvoiceId, LedgerId};
use billing_core::{RefusalKind, refusal_kind};
use billing_proto::v1::{self, GetInvoiceResponse, InvoiceStatus};

use crate::text::{date, local, span, time};

/// The terms of the newest attempt. None: there was no attempt, or an older server does not say.
pub fn terms(state: &GetInvoiceResponse) -> Option<&v1::ChargeTerms> {
    let open = state.open_attempt.as_ref();
    open.and_then(|attempt| attempt.terms.as_ref())
        .or(state.last_terms.as_ref())
}

/// The references of all recorded payments. An older server sends only the first.
pub fn payments(state: &GetInvoiceResponse) -> &[String] {
    match state.charge_references.as_slice() {
        [] if !state.charge_reference.is_empty() => std::slice::from_ref(&state.charge_reference),
        references => references,
    }
}

/// An invoice that was never submitted is known by its lease alone.
pub fn id(state: &GetInvoiceResponse) -> String {
    let invoice = state.invoice.as_ref().map(|invoice| &invoice.invoice_id);
    let lease = state.lease.as_ref().map(|lease| &lease.invoice_id);
    invoice.or(lease).cloned().unwrap_or_default()
}

/// The key of the open attempt, or else of the last one. The ledger confirms an entry under any
/// key of its invoice, so an invoice without an attempt gets that of the first.
pub fn newest_key(state: &GetInvoiceResponse, ledger_id: &str) -> Option<String> {
    if let Some(attempt) = &state.open_attempt {
        return Some(attempt.idempotency_key.clone());
    }
    let key = IdempotencyKey {
        ledger: LedgerId::new(ledger_id).ok()?,
        number: AttemptNumber::new(state.attempts.max(1).into()).ok()?,
        invoice: InvoiceId::new(&id(state)).ok()?,
    };
    Some(key.to_string())
}

pub fn due(invoice: &v1::Invoice) -> String {
    invoice
        .due_at
        .as_ref()
        .map(|due| date(&time(due)))
        .unwrap_or_default()
}

/// False for a code with which the gate or the provider refuses before a bank is asked.
pub fn is_by_bank(code: &str) -> bool {
    refusal_kind(code, true) == RefusalKind::Bank
}

/// The code of the newest decline. The server sends it as the last part of the note.
pub fn last_decline(state: &GetInvoiceResponse) -> Option<&str> {
    state.note.rsplit("; ").next()?.strip_prefix("declined: ")
}

/// When the next attempt may begin: `in 2h 5m, 2026-12-01 10:00 CET`. Empty: nothing waits.
pub fn next_attempt(state: &GetInvoiceResponse, now_ms: u64, zone: &jiff::tz::TimeZone) -> String {
    match next_attempt_in_ms(state, now_ms) {
        None => String::new(),
        Some(0) => "as soon as a worker is free".to_owned(),
        Some(ms) => format!(
            "in {}, {}",
            span(ms),
            local(now_ms.saturating_add(ms), zone)
        ),
    }
}

/// The time until the next attempt may begin. None: the invoice waits for no attempt.
pub fn next_attempt_in_ms(state: &GetInvoiceResponse, now_ms: u64) -> Option<u64> {
    let due_in_ms = || {
        let due = state.invoice.as_ref()?.due_at.as_ref()?;
        let due = jiff::Timestamp::new(due.seconds, due.nanos).ok()?;
        Some(
            u64::try_from(due.as_millisecond())
                .ok()?
                .saturating_sub(now_ms),
        )
    };
    // When the time to send has passed, the next lease holder asks the provider about the attempt.
    // The provider's answer counts only after `look_up_in_ms`.
    let look_up_in_ms = || {
        let attempt = state.open_attempt.as_ref()?;
        let may_send = attempt.send_within_ms > 0 || attempt.withdrawn;
        (!may_send).then_some(attempt.look_up_in_ms)
    };
    let at_least_ms = match state.status() {
        InvoiceStatus::Pending => due_in_ms(),
        InvoiceStatus::InDoubt => look_up_in_ms(),
        _ => return None,
    };
    Some(state.next_attempt_in_ms.max(at_least_ms.unwrap_or(0)))
}

/// `pi` for `pi_3MtwBw`. None: the id has no prefix.
fn object_kind(id: &str) -> Option<&str> {
    id.split_once('_').map(|(kind, _)| kind)
}

/// Whether two ids of a provider name the same kind of object, such as two payment intents.
pub fn same_kind(one: &str, other: &str) -> bool {
    object_kind(one).is_some() && object_kind(one) == object_kind(other)
}
