//! Keeps the key of an own attempt that was reported as not sent, if the provider honours keys.
//!
//! Some libraries retry and raise only their last error, so such a request may have arrived. The
//! attempt ends all the same, so that its invoice can be cancelled, corrected or deferred.

use billing_leases::{Attempt, Proof};

use super::request::Begin;
use super::state::{is_key_honoured, is_key_honoured_after};
use crate::audit::AuditEvent;
use crate::ids::{AttemptNumber, ClusterTime, Detail, FencingToken};
use crate::ledger::legacy::Addition;
use crate::ledger::record::context::Context;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::{Invoice, Phase};
use crate::rejection::Rejection;
use crate::reply::AttemptState;
use crate::rule;

/// Returns the newest own attempt, if it has a key, and has ended by a holder's word after one
/// has reported "not sent".
fn unsent_attempt<'a>(cx: &Context, invoice: &'a Invoice) -> Option<&'a Attempt> {
    if !cx.has(Addition::OwnPayments) || !rule!(NotSentKeepsKey) {
        return None;
    }
    let newest = invoice
        .slot
        .attempts()
        .iter()
        .rfind(|attempt| attempt.own().is_some())?;
    let is_unsent = matches!(newest.proof, Some(Proof::Declined { .. }))
        && (newest.decline.is_none() || newest.has_had_other_holders());
    let has_keys = newest.own()?.continued_until.is_some();
    (is_unsent && has_keys && invoice.unresolved_attempt().is_none()).then_some(newest)
}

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

/// Makes the outcome of the unsent attempt unknown, if its application has a look-up. Call it
/// before an invoice is closed: no Begin would look the key up afterwards, so 80 could be
/// paid for a cancelled invoice unnoticed. Returns the attempt, which is now withdrawn.
pub(crate) fn withdraw_unsent(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
) -> Option<AttemptNumber> {
    let attempt = unsent_attempt(cx, invoice)?;
    if !attempt.has_look_up() || invoice.is_settled() || !rule!(KeptKeyIsLookedUp) {
        return None;
    }
    let number = attempt.number;
    let in_flight_ms = attempt.in_flight_ms();
    // The invoice is open during the look-up. With a schedule to resume, an undo returns it to
    // FAILED.
    if invoice.phase == Phase::Failed {
        invoice.change().extension.suspended.get_or_insert_default();
    }
    reopen_unsent(cx, invoice, number, AttemptState::Withdrawn, in_flight_ms);
    Some(number)
}

/// Opens the unsent attempt `number` again, so that only a look-up or a person ends it.
fn reopen_unsent(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    number: AttemptNumber,
    state: AttemptState,
    in_flight_ms: u64,
) {
    // The day for the look-up starts now at the earliest.
    let sent_by = ClusterTime(cx.scalars.now.0.saturating_sub(in_flight_ms));
    invoice.change().slot.reopen_unsent(number, state, sent_by);
    *invoice.attempt_extension().has_look_up = Some(());
    let detail = Detail::new("a request that was reported as not sent may have arrived").ok();
    let what = AuditEvent::Unknown { detail };
    cx.append_audit(what, Some(&invoice.id), FencingToken::NONE, Some(number));
}

/// Notes that the own attempts so far were for another customer or currency. Their keys are not
/// sent again, and a payment that one of them has made after all is a question.
pub(crate) fn note_new_payer(cx: &Context, invoice: &mut InvoiceHandle) {
    if !cx.has(Addition::OwnPayments) || !rule!(NewPayerGetsNewKey) {
        return;
    }
    let has_ended = |attempt: &Attempt| attempt.own().is_some() && !attempt.is_unresolved();
    for extension in invoice.change().slot.extensions_mut(has_ended) {
        *extension.has_former_payer = Some(());
    }
}

impl Invoice {
    /// Whether its schedule is suspended, and it has stayed open only for the application's look-up.
    pub(crate) fn is_suspended_for_look_up(&self) -> bool {
        self.phase == Phase::Ready
            && self.extension.suspended.is_some()
            && self.slot.attempts().iter().any(Attempt::has_look_up)
    }

    /// Whether its cancellation is recorded, and waits for the application's look-up.
    pub(crate) fn awaits_look_up_to_cancel(&self) -> bool {
        self.is_cancelled()
            && self.has_withdrawn_attempt()
            && self.unresolved_attempt().is_some_and(Attempt::has_look_up)
    }

    /// Whether attempt `number` was for another customer or currency than the invoice has now.
    /// Without a number: whether any attempt was.
    pub(super) fn has_former_payer(&self, number: Option<AttemptNumber>) -> bool {
        self.slot
            .attempts()
            .iter()
            .filter(|attempt| number.is_none_or(|number| attempt.number == number))
            .any(|attempt| attempt.extension.has_former_payer.is_some())
    }
}
