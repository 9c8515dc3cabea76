//! Keeps the key of an own attempt that was reported as not sent, if the provider honours keys.
//!
//! Some libraries retry and raise only their last error, so such a request may have arrived. The
//! attempt ends all the same, so that its invoice can be cancelled, corrected or deferred.

use billing_leases::{Attempt, Proof};
use billing_types::{
    Addition, AttemptNumber, AttemptState, AuditEvent, ClusterTime, Detail, FencingToken, rule,
};

use crate::ledger::record::{Context, Invoice, InvoiceHandle, Phase};

/// Returns the newest own attempt, if it has a key, and has ended by a holder's word after one
/// has reported "not sent".
pub(crate) fn unsent_attempt<'a>(cx: &Context, invoice: &'a Invoice) -> Option<&'a Attempt> {
    if !cx.has(Addition::OwnPayments) || !rule!(NotSentKeepsKey) {
        return None;
    }
    let newest = invoice
        .attempts()
        .rfind(|attempt| attempt.own().is_some())?;
    let is_unsent = matches!(newest.proof, Some(Proof::Declined { .. }))
        && (newest.decline.is_none() || newest.has_had_other_holders());
    let has_keys = newest.own()?.continued_until.is_some();
    (is_unsent && has_keys && invoice.unresolved_attempt().is_none()).then_some(newest)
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
pub(crate) fn reopen_unsent(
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

/// Whether the invoice's schedule is suspended, and it has stayed open only for the application's
/// look-up.
pub(crate) fn is_suspended_for_look_up(invoice: &Invoice) -> bool {
    invoice.phase == Phase::Ready
        && invoice.extension.suspended.is_some()
        && invoice.attempts().any(Attempt::has_look_up)
}

/// Whether the invoice's cancellation is recorded, and waits for the application's look-up.
pub(crate) fn awaits_look_up_to_cancel(invoice: &Invoice) -> bool {
    invoice.is_cancelled()
        && invoice.has_withdrawn_attempt()
        && invoice
            .unresolved_attempt()
            .is_some_and(Attempt::has_look_up)
}
