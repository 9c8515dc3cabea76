//! Lets a Begin send the key of an attempt again that was reported as not sent, or look that key up
//! first. See `attempt/unsent.rs`.

use billing_types::{AttemptNumber, AttemptState, AuditEvent, FencingToken, Rejection};

use super::request::Begin;
use crate::ledger::attempt::{reopen_unsent, unsent_attempt};
use crate::ledger::own_charge::state::{is_key_honoured, is_key_honoured_after};
use crate::ledger::record::{Context, Invoice, InvoiceHandle};

/// Returns the number of the unsent attempt, if this caller can send its key.
pub(super) fn kept_key(
    cx: &Context,
    invoice: &Invoice,
    begin: &Begin<'_>,
) -> Option<AttemptNumber> {
    let attempt = unsent_attempt(cx, invoice)?;
    let is_same = attempt.decline.is_none()
        && attempt.extension.has_former_payer.is_none()
        && begin.times.keys_honoured.is_some()
        && attempt.has_setting_of(begin.caller)
        && !attempt.is_at_other_provider(begin.provider)
        && invoice.amount_of_attempt(attempt) == Some(begin.amount);
    let is_in_time = !begin.caller.states_in_flight
        || is_key_honoured_after(cx, attempt, begin.times.in_flight.get());
    (is_same && is_in_time && is_key_honoured(cx, attempt)).then_some(attempt.number)
}

/// Opens the unsent attempt `number` again, with the holder of `token` as its only one.
pub(super) fn resume_unsent(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    number: AttemptNumber,
    token: FencingToken,
) -> Result<(), Rejection> {
    let changed = invoice.change();
    changed.extension.suspended = None;
    changed.slot.resume(&changed.id, number, token)?;
    cx.append_audit(AuditEvent::Begun, Some(&invoice.id), token, Some(number));
    Ok(())
}

/// Makes the outcome of the unsent attempt unknown, if the caller needs a new key and can look
/// the old one up first. Returns whether it did.
pub(super) fn look_up_unsent(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    begin: &Begin<'_>,
) -> bool {
    let Some(attempt) = unsent_attempt(cx, invoice) else {
        return false;
    };
    if !attempt.can_be_looked_up_by(begin.caller) || kept_key(cx, invoice, begin).is_some() {
        return false;
    }
    let number = attempt.number;
    let state = if invoice.amount_of_attempt(attempt) == Some(begin.amount) {
        AttemptState::Closing
    } else {
        AttemptState::Withdrawn
    };
    let in_flight_ms = attempt.in_flight_ms().max(begin.times.in_flight.get());
    reopen_unsent(cx, invoice, number, state, in_flight_ms);
    invoice.change().slot.raise_in_flight(begin.times.in_flight);
    true
}

/// Whether attempt `number` was for another customer or currency than the invoice has now.
/// Without a number: whether any attempt was.
pub(crate) fn has_former_payer(invoice: &Invoice, number: Option<AttemptNumber>) -> bool {
    invoice
        .attempts()
        .filter(|attempt| number.is_none_or(|number| attempt.number == number))
        .any(|attempt| attempt.extension.has_former_payer.is_some())
}
