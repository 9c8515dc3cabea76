//! Decides what "no payment" of a look-up or a full export proves. Also has the tickets and the
//! answers of releases 7 and 8, which ask only about an attempt whose outcome is missing.

use billing_leases::{Attempt, Proof};
use billing_types::limits::LOST_ATTEMPTS_MAX;
use billing_types::{
    Addition, AnswerLookUp, AuditEvent, ClusterTime, Detail, FencingToken, LookUpAnswer,
    LookUpTicket, OwnCaller, OwnChargeState, PaymentStatus, Reference, Rejection, Reply,
    ResolveByExport, RetryInMs, ReviewReason, WallTime, invalid, rule,
};

use super::charged::own_attempt;
use super::proof::{clear_warnings, is_believed};
use super::request::Begin;
use crate::digest::{Tag, digest};
use crate::ledger::attempt::{NextAttempt, ReportedAttempt, check_key, put_in_review};
use crate::ledger::lease::held_by_other;
use crate::ledger::own_charge::no_charge::{end_by_person, end_own_attempt};
use crate::ledger::own_charge::payment::life_cycle::record_status;
use crate::ledger::own_charge::payment::outcome::{id_of, record_attempts_payment};
use crate::ledger::own_charge::payment::pending::keep_final_failure;
use crate::ledger::own_charge::payment::tracked::{
    Report, Source, attempt_of, entry_of, is_unresolved, succeeded,
};
use crate::ledger::own_charge::state::{may_continue, own_reply, update_own_review};
use crate::ledger::record::{Context, Invoice, InvoiceHandle, Phase};

/// Lets the attempt whose outcome is missing take the caller's look-up, and its time in flight
/// if that is longer. An attempt from before release 9 also takes the provider of that look-up.
pub(super) fn take_callers_terms(cx: &mut Context, invoice: &mut InvoiceHandle, begin: &Begin<'_>) {
    let Some(attempt) = awaited_attempt(invoice) else {
        return;
    };
    let number = attempt.number;
    let brings_look_up = attempt.can_be_looked_up_by(begin.caller)
        && !attempt.has_look_up()
        && !attempt.is_at_other_provider(begin.provider);
    let in_flight_ms = begin.times.in_flight.get();
    let is_longer = begin.caller.states_in_flight
        && in_flight_ms > attempt.in_flight_ms()
        && rule!(LongerTimeInFlightHolds);
    let brings_provider = cx.has(Addition::ProvenLookUps)
        && attempt.can_be_looked_up_by(begin.caller)
        && attempt.extension.provider.is_none();
    if !brings_look_up && !is_longer && !brings_provider {
        return;
    }
    let changed = invoice.change();
    if brings_provider && let Some(extension) = changed.slot.extension_mut(number) {
        *extension.provider = Some(begin.provider.cloned());
    }
    if brings_look_up && let Some(extension) = changed.slot.extension_mut(number) {
        *extension.has_look_up = Some(());
    }
    if is_longer && is_unresolved(changed, Some(number)) {
        changed.slot.raise_in_flight(begin.times.in_flight);
    }
    // The proof of an ended attempt rests on its time, so its payment keeps the longer one.
    let payments = changed.extension.payments.iter_mut().flatten();
    for pending in payments.filter_map(|payment| payment.pending.as_mut()) {
        if is_longer {
            pending.in_flight_ms = pending.in_flight_ms.max(in_flight_ms);
        }
    }
    update_own_review(cx, invoice);
}

/// Adds a ticket of release 7 or 8 to a refusal whose attempt this caller can look up.
pub(super) fn with_older_ticket(
    cx: &Context,
    invoice: &Invoice,
    caller: OwnCaller,
    state: OwnChargeState,
) -> OwnChargeState {
    let is_open = matches!(
        state,
        OwnChargeState::OutcomeUnknown { .. } | OwnChargeState::Pending { .. }
    );
    match awaited_attempt(invoice) {
        Some(attempt) if is_open && attempt.can_be_looked_up_by(caller) => OwnChargeState::LookUp {
            state: Box::new(state),
            ticket: ticket_for(invoice, attempt, cx.scalars.now),
        },
        Some(_) | None => state,
    }
}

/// Returns the own attempt whose outcome is missing: the unresolved one, or that of a payment
/// which is pending again.
pub(super) fn awaited_attempt(invoice: &Invoice) -> Option<&Attempt> {
    let of_pending = || invoice.attempt(invoice.awaited_payment()?.attempt?);
    let attempt = invoice.unresolved_attempt().or_else(of_pending);
    attempt.filter(|attempt| attempt.own().is_some())
}

/// Returns the ticket for a look-up of the attempt in its present state.
fn ticket_for(invoice: &Invoice, attempt: &Attempt, asked_at: ClusterTime) -> LookUpTicket {
    let holders = &attempt.extension.running_holders;
    let state = (
        &invoice.id,
        attempt,
        holders,
        invoice.tracked_payments(),
        asked_at,
    );
    LookUpTicket {
        asked_at,
        state: digest(Tag::Ticket, &state, &mut Vec::new()) as u64,
    }
}

/// Whether the caller must look this attempt up before it may send its key again: once after
/// each holder, and whenever "no payment" would end the attempt.
pub(super) fn awaits_look_up(cx: &Context, attempt: &Attempt, caller: OwnCaller) -> bool {
    let is_decisive = attempt.have_holders_ended()
        && cx.scalars.now >= attempt.in_flight_until()
        && is_believed(cx, attempt);
    attempt.can_be_looked_up_by(caller)
        && (attempt.extension.was_looked_up.is_none() || is_decisive)
}

/// Records the answer of a look-up, and replies with what Begin would answer now. If the state
/// has changed since the ticket, only a payment that is new to the ledger counts.
pub(crate) fn answer_look_up(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    found: &AnswerLookUp,
) -> Result<Reply, Rejection> {
    check_key(cx, &invoice.id, &found.key)?;
    invoice.check_exists()?;
    let attempt = own_attempt(invoice, &found.key)?;
    let counts = is_ticket_current(cx, invoice, attempt, found.ticket)
        || is_new_payment(invoice, attempt, &found.answer);
    if let LookUpAnswer::Failed { payment, failure } = &found.answer
        && !invoice.is_pending(payment)
    {
        let report = report_of_look_up(invoice, found, payment);
        keep_final_failure(cx, invoice, report, failure);
    }
    if counts {
        record_answer(cx, invoice, found)?;
    }
    Ok(own_reply(cx, invoice))
}

/// Whether the attempt and its payments are as they were when the caller was asked to look.
fn is_ticket_current(
    cx: &Context,
    invoice: &Invoice,
    attempt: &Attempt,
    ticket: LookUpTicket,
) -> bool {
    let is_current = ticket_for(invoice, attempt, ticket.asked_at) == ticket
        && ticket.asked_at <= cx.scalars.now;
    is_current || !rule!(AnswerCountsForItsState)
}

fn record_answer(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    found: &AnswerLookUp,
) -> Result<(), Rejection> {
    let number = found.key.number;
    let asked_at = found.ticket.asked_at;
    match &found.answer {
        LookUpAnswer::Charged(payment) => {
            let Some(id) = id_of(invoice, number, payment) else {
                let keyed = ReportedAttempt::resolved(number);
                return record_attempts_payment(cx, invoice, keyed, payment, None, None);
            };
            let report = report_of_look_up(invoice, found, &id);
            record_status(
                cx,
                invoice,
                report,
                &succeeded(payment.amount, payment.currency),
            )
        }
        LookUpAnswer::Pending(pending) => {
            let report = report_of_look_up(invoice, found, &pending.id);
            let expected_in_ms = pending.expected_in_ms;
            record_status(
                cx,
                invoice,
                report,
                &PaymentStatus::Pending { expected_in_ms },
            )
        }
        LookUpAnswer::Failed { payment, failure } if invoice.is_pending(payment) => {
            // The search may show the payment of another attempt.
            let attempt = attempt_of(invoice, payment);
            let report = Report::new(payment, attempt, Source::LookUp(asked_at));
            record_status(cx, invoice, report, &PaymentStatus::Failed(failure.clone()))
        }
        LookUpAnswer::Failed { .. } | LookUpAnswer::NoPayment
            if !is_unresolved(invoice, Some(number)) =>
        {
            Ok(())
        }
        LookUpAnswer::Failed { .. } if !rule!(OtherFailureIsNoPayment) => {
            end_lost_attempt(cx, invoice, asked_at);
            Ok(())
        }
        LookUpAnswer::Failed { .. } | LookUpAnswer::NoPayment => {
            // This ticket does not say who was asked.
            let is_proven = !cx.has(Addition::ProvenLookUps);
            record_no_payment(cx, invoice, asked_at, is_proven)
        }
    }
}

/// Whether the look-up has found a payment that the ledger does not know.
fn is_new_payment(invoice: &Invoice, attempt: &Attempt, answer: &LookUpAnswer) -> bool {
    match answer {
        LookUpAnswer::Charged(payment) => match id_of(invoice, attempt.number, payment) {
            Some(id) => !invoice.has_charge(&entry_of(invoice, &id)),
            None => !attempt.has_had_payment(),
        },
        LookUpAnswer::Pending(pending) => invoice.tracked(&pending.id).is_none(),
        LookUpAnswer::Failed { .. } | LookUpAnswer::NoPayment => false,
    }
}

/// Builds the report about a payment that a look-up has found. The payment stays with the
/// attempt that has named it before.
fn report_of_look_up<'a>(
    invoice: &Invoice,
    found: &AnswerLookUp,
    payment: &'a Reference,
) -> Report<'a> {
    let attempt = attempt_of(invoice, payment).or(Some(found.key.number));
    Report::new(payment, attempt, Source::LookUp(found.ticket.asked_at))
}

/// Takes the word of a look-up that the unresolved attempt has no payment. That ends the attempt
/// only if no request can have been on its way when the look-up began. `is_proven`: the look-up
/// is that of the attempt's provider, and has found a payment before.
pub(super) fn record_no_payment(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    asked_at: ClusterTime,
    is_proven: bool,
) -> Result<(), Rejection> {
    if invoice.awaited_payment().is_some() && rule!(OnlyOutcomeEndsPending) {
        return Ok(());
    }
    let attempt = invoice.require_unresolved_attempt()?;
    let number = Some(attempt.number);
    let is_late_enough = asked_at >= attempt.in_flight_until() || !rule!(LookUpWaitsForFlight);
    let have_ended = attempt.have_holders_ended() || !rule!(LookUpWaitsForHolders);
    if is_late_enough && have_ended && is_proven {
        end_lost_attempt(cx, invoice, asked_at);
        return Ok(());
    }
    let is_free = invoice.phase == Phase::Ready && !invoice.is_leased();
    let needs_person = is_late_enough && !have_ended && is_free && !may_continue(cx, attempt);
    if attempt.extension.was_looked_up.is_none() {
        *invoice.attempt_extension().was_looked_up = Some(());
        let what = AuditEvent::LookedUpNone { counts: false };
        cx.append_audit(what, Some(&invoice.id), FencingToken::NONE, number);
    }
    if needs_person {
        put_in_review(cx, invoice, ReviewReason::Unanswered);
    }
    Ok(())
}

/// Ends the unresolved attempt because a look-up has found no payment. The third such attempt
/// in a row is the last: a look-up that searches in the wrong place finds no payment either.
pub(super) fn end_lost_attempt(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    asked_at: ClusterTime,
) {
    let attempt = invoice.unresolved_attempt();
    let number = attempt.map(|attempt| attempt.number);
    let was_lost = attempt.is_some_and(|attempt| {
        attempt.decline.is_none() && attempt.own().is_some_and(|own| own.was_unknown)
    });
    let changed = invoice.change();
    if was_lost {
        *changed.extension.lost_attempts.get_or_insert(0) += 1;
        // The wait for the look-up was no stall.
        changed.extension.unpaid = None;
    }
    let is_last = changed.asks_about_look_up();
    if is_last {
        let why = format!(
            "{LOST_ATTEMPTS_MAX} attempts in a row had no answer, and the look-up has found no \
             payment: check that it searches in the right place"
        );
        changed.notes_mut().reason = Detail::new(&why).ok();
    }
    let what = AuditEvent::LookedUpNone { counts: true };
    cx.append_audit(what, Some(&invoice.id), FencingToken::NONE, number);
    let next = NextAttempt {
        retry_in: (!is_last).then_some(RetryInMs::NOW),
        counted: false,
    };
    end_own_attempt(cx, invoice, Proof::NoPayment { asked_at }, next);
}

/// Notes a person's word that the provider has no payment which the look-ups have missed.
/// A FAILED invoice stays FAILED. Also ends the alerts that name this invoice. Changes nothing
/// unless the ledger asks.
pub(crate) fn clear_lost_attempts(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
) -> Result<Reply, Rejection> {
    if invoice.asks_about_look_up() {
        invoice.change().extension.lost_attempts = None;
        cx.audit_decision(&invoice.id, "a person has searched for missed payments");
    }
    clear_warnings(cx, &invoice.id);
    invoice.status_reply()
}

/// Ends an attempt that a complete export lacks, and replies with what Begin would answer now.
/// Changes nothing if the attempt has ended before.
///
/// Refused while the invoice is leased or a payment is pending, and unless the export covers
/// all of the attempt's time. The operator must confirm the stop of any holder that may run.
pub(crate) fn resolve_by_export(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    export: &ResolveByExport,
) -> Result<Reply, Rejection> {
    check_key(cx, &invoice.id, &export.key)?;
    invoice.check_exists()?;
    let attempt = own_attempt(invoice, &export.key)?;
    if attempt.is_unresolved() {
        check_export_covers(cx, invoice, attempt, export)?;
        end_by_person(cx, invoice, &export.evidence);
    }
    Ok(own_reply(cx, invoice))
}

fn check_export_covers(
    cx: &Context,
    invoice: &Invoice,
    attempt: &Attempt,
    export: &ResolveByExport,
) -> Result<(), Rejection> {
    invoice.check_nothing_pending()?;
    if invoice.is_leased() {
        return Err(held_by_other(cx, invoice));
    }
    if export.to > cx.wall_earliest() {
        return Err(invalid("to_unix_ms", "in the past"));
    }
    if attempt.began_at().is_none_or(|at| at <= export.from) {
        return Err(invalid("from_unix_ms", "before the attempt began"));
    }
    if in_flight_until_wall(cx, attempt) >= export.to {
        return Err(invalid("to_unix_ms", "after the attempt's time in flight"));
    }
    if !attempt.have_holders_ended() && !export.holders_stopped {
        let bound = format!("set: {} may still send", attempt.running_holder_names());
        return Err(invalid("holders_stopped", bound));
    }
    Ok(())
}

/// Returns the latest wall time at which the attempt's time in flight can have ended, or will
/// end. The cluster time stands still without a leader, which only makes the result later.
pub(crate) fn in_flight_until_wall(cx: &Context, attempt: &Attempt) -> WallTime {
    let now = cx.scalars.now;
    let until = attempt.in_flight_until();
    let ahead = cx.wall_latest().plus(now.ms_until(until));
    WallTime(ahead.0.saturating_sub(until.ms_until(now))).max(attempt.in_flight_until_wall())
}
