//! Records the outcome of an own attempt from its holder or an operator, and ends the attempt if it
//! has not charged. Opens no new attempt.

use billing_leases::{Attempt, Decline};
use billing_types::limits::{NOT_SENT, RETRY_IN_MS_MIN};
use billing_types::own_charge::OwnAttempt;
use billing_types::{
    Addition, AttemptNumber, AttemptState, AuditEvent, DeclineCode, Detail, Doubt, Evidence,
    FencingToken, Finality, FinishOwnCharge, GiveBack, IdempotencyKey, OwnOutcome, OwnPending,
    PaymentStatus, Rejection, Reply, ResolveCharge, RetryInMs, invalid, rule,
};

use super::charged::{own_attempt, record_own_payment, report_of};
use super::refusals::use_up_request;
use super::tickets::with_ticket_for_proof;
use crate::digest::{Tag, digest};
use crate::ledger::attempt::{
    NextAttempt, check_key, keep_wait, own_key, own_look_up_in_ms, record_decline,
};
use crate::ledger::lease::{end_lease_by_command, held_by_other};
use crate::ledger::own_charge::no_charge::{
    contradict_person, end_by_person, end_own_attempt, next_after_decline,
};
use crate::ledger::own_charge::payment::life_cycle::record_status;
use crate::ledger::own_charge::payment::pending::note_pending_currency;
use crate::ledger::own_charge::payment::questions::question_payment;
use crate::ledger::own_charge::payment::tracked::{entry_of, holds_entry, is_unresolved};
use crate::ledger::own_charge::state::own_reply;
use crate::ledger::record::{Context, Invoice, InvoiceHandle, LastSettlement, Phase};

/// Records the outcome of an own attempt, and ends the sender's lease if that still stands.
/// Replies with what Begin would answer now. `has_ended`: the sender's function has ended.
///
/// A payment is recorded even for an unknown invoice, because a restore may have lost its
/// attempt. Refuses the key of an attempt that a gate has begun.
pub(crate) fn finish_own_charge(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    finish: &FinishOwnCharge,
    has_ended: bool,
) -> Result<Reply, Rejection> {
    check_key(cx, &invoice.id, &finish.key)?;
    check_not_begun_by_gate(invoice, &finish.key)?;
    if !matches!(finish.outcome, OwnOutcome::Charged(_)) {
        invoice.check_exists()?;
    }
    let is_late_copy = has_ended && is_late_copy_of_unknown(invoice, finish)?;
    if has_ended {
        note_function_ended(cx, invoice, finish.key.number, finish.token);
    }
    if !is_late_copy {
        record_unless_repeated(cx, invoice, finish)?;
    }
    if has_ended
        && cx.has(Addition::ProvenLookUps)
        && rule!(EndedHolderLeavesRoom)
        && is_unresolved(invoice, Some(finish.key.number))
    {
        invoice
            .change()
            .slot
            .make_room_for_holder(finish.key.number);
    }
    if is_leased_to_sender(invoice, finish) {
        end_lease_by_command(cx, invoice);
    }
    let reply = own_reply(cx, invoice);
    Ok(with_ticket_for_proof(cx, invoice, finish, reply))
}

/// Reports "not sent" for the permission that the request has got, and replies with what Begin
/// would answer now. Replies `Done` if the request has no such permission.
pub(crate) fn take_permission_back(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    back: &GiveBack,
) -> Result<Reply, Rejection> {
    use_up_request(cx, back.request);
    let Some(attempt) = invoice.unresolved_attempt() else {
        return Ok(Reply::Done);
    };
    let Some(token) = attempt.token_of(back.request) else {
        return Ok(Reply::Done);
    };
    let finish = FinishOwnCharge {
        token,
        key: own_key(cx, invoice, attempt.number),
        outcome: OwnOutcome::NotSent {
            detail: Detail::new("the permission has not reached its caller").ok(),
            retry_in: RetryInMs::nearest(RETRY_IN_MS_MIN),
        },
    };
    finish_own_charge(cx, invoice, &finish, true)
}

/// Ends the unresolved own attempt because an operator has found no payment. The operator must
/// confirm the stop of the holders that have not reported their end.
pub(crate) fn resolve_own_not_charged(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    resolve: &ResolveCharge,
) -> Result<Reply, Rejection> {
    let seconds = check_no_request_runs(cx, invoice)?;
    let attempt = invoice.require_unresolved_attempt()?;
    if !cx.act.confirmed && !attempt.have_holders_ended() {
        let holder = attempt.running_holder_names();
        let bound = format!(
            "set: {holder} was permitted to charge, and must have stopped {seconds} s before \
             your look-up. If it can still send its request, the customer pays twice"
        );
        return Err(invalid("confirmed", bound));
    }
    end_by_person(cx, invoice, &resolve.evidence);
    invoice.status_reply()
}

/// Records the outcome, unless the invoice's last report was this one.
fn record_unless_repeated(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    finish: &FinishOwnCharge,
) -> Result<(), Rejection> {
    let report = LastSettlement {
        token: finish.token,
        number: finish.key.number,
        outcome: digest(Tag::Outcome, &finish.outcome, &mut cx.scratch),
    };
    if invoice.last_settlement.as_deref() == Some(&report) {
        return Ok(());
    }
    record_own_outcome(cx, invoice, finish)?;
    // A repeat changes no PAID invoice, so most records need not keep the report.
    if invoice.phase != Phase::Paid {
        invoice.change().last_settlement = Some(Box::new(report));
    }
    Ok(())
}

fn record_own_outcome(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    finish: &FinishOwnCharge,
) -> Result<(), Rejection> {
    match &finish.outcome {
        OwnOutcome::Charged(payment) => record_own_payment(cx, invoice, finish, payment),
        OwnOutcome::Declined { code, retry } => {
            let next = next_after_decline(cx, invoice, *retry);
            record_no_charge(cx, invoice, finish, code, None, next)
        }
        OwnOutcome::Failed {
            payment,
            code,
            retry,
        } => {
            let next = next_after_decline(cx, invoice, *retry);
            let reason = Detail::new(&format!("the payment {payment} has failed")).ok();
            record_no_charge(cx, invoice, finish, code, reason, next)?;
            // News without a reference has said that this payment has succeeded.
            let entry = entry_of(invoice, payment);
            if holds_entry(invoice, &entry) {
                question_payment(cx, invoice, entry, Doubt::AlsoFailed);
            }
            Ok(())
        }
        OwnOutcome::NotSent { detail, retry_in } => {
            let next = NextAttempt {
                retry_in: Some(*retry_in),
                counted: false,
            };
            let code = DeclineCode::new(NOT_SENT)?;
            record_no_charge(cx, invoice, finish, &code, detail.clone(), next)
        }
        OwnOutcome::Unknown { detail } => record_unknown(cx, invoice, finish, detail.clone()),
        OwnOutcome::NotCharged {
            stopped_holder,
            evidence,
        } => record_look_up(cx, invoice, finish, stopped_holder, evidence),
        OwnOutcome::Pending(pending) => record_pending(cx, invoice, finish, pending),
        OwnOutcome::PendingIn(pending, currency) => {
            record_pending(cx, invoice, finish, pending)?;
            note_pending_currency(invoice, &pending.id, *currency);
            Ok(())
        }
    }
}

fn record_pending(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    finish: &FinishOwnCharge,
    pending: &OwnPending,
) -> Result<(), Rejection> {
    let report = report_of(invoice, finish, &pending.id)?;
    let expected_in_ms = pending.expected_in_ms;
    let status = PaymentStatus::Pending { expected_in_ms };
    record_status(cx, invoice, report, &status)
}

/// Records a holder's word that its request was declined or not sent. That ends the attempt
/// only if no other request with the key can exist, and no payment is pending. `next.counted`
/// is false for "not sent".
fn record_no_charge(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    finish: &FinishOwnCharge,
    code: &DeclineCode,
    reason: Option<Detail>,
    next: NextAttempt,
) -> Result<(), Rejection> {
    let token = finish.token;
    let attempt = attempt_of_holder(invoice, finish)?;
    if !attempt.is_unresolved() {
        // A look-up has found a payment, and the only holder denies it.
        if attempt.decline_is_final(Finality::SoleSend, token, false)
            && let Some(payment) = invoice.payment_of_attempt(attempt.number).cloned()
        {
            question_payment(cx, invoice, payment, Doubt::AttemptNotOpen);
        }
        return Ok(());
    }
    let decline = next.counted.then(|| Decline {
        code: code.clone(),
        retryable: next.retry_in.is_some(),
    });
    let finality = match invoice.awaited_payment() {
        Some(_) => Finality::None,
        None => Finality::SoleSend,
    };
    let proof = record_decline(invoice, token, finality, decline);
    if next.counted {
        let wait = invoice.attempt_extension().wait_after_decline;
        keep_wait(wait, next.retry_in);
    } else {
        invoice.change().slot.note_not_sent(token);
    }
    if reason.is_some() || invoice.notes.is_some() {
        invoice.change().notes_mut().reason = reason.clone();
    }
    let what = AuditEvent::NotCharged {
        code: code.clone(),
        reason,
        finality,
        proven: proof.is_some(),
        retry_in: next.retry_in,
        counted: next.counted,
    };
    cx.append_audit(what, Some(&invoice.id), token, Some(finish.key.number));
    if let Some(proof) = proof {
        end_own_attempt(cx, invoice, proof, next);
    }
    Ok(())
}

/// Notes that a holder does not know the outcome. From then on, no holder's word ends the
/// attempt without a charge.
fn record_unknown(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    finish: &FinishOwnCharge,
    detail: Option<Detail>,
) -> Result<(), Rejection> {
    let number = finish.key.number;
    let attempt = attempt_of_holder(invoice, finish)?;
    if matches!(
        attempt.state,
        AttemptState::Settled | AttemptState::Declined
    ) {
        return Ok(());
    }
    if attempt.is_unresolved() {
        let slot = &mut invoice.change().slot;
        slot.note_unknown(finish.token, cx.scalars.now);
    }
    let what = AuditEvent::Unknown { detail };
    cx.append_audit(what, Some(&invoice.id), finish.token, Some(number));
    contradict_person(cx, invoice, number);
    Ok(())
}

/// Ends the attempt because the application has found no payment, and confirms that the
/// holders have stopped. If the attempt has a payment, an operator must say which is true.
fn record_look_up(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    finish: &FinishOwnCharge,
    stopped_holder: &Detail,
    evidence: &Evidence,
) -> Result<(), Rejection> {
    let attempt = own_attempt(invoice, &finish.key)?;
    if !attempt.is_unresolved() {
        if cx.has(Addition::OwnPayments)
            && let Some(payment) = invoice.payment_of_attempt(attempt.number).cloned()
        {
            question_payment(cx, invoice, payment, Doubt::AttemptNotOpen);
        }
        return Ok(());
    }
    let seconds = check_no_request_runs(cx, invoice)?;
    let holder = attempt
        .own()
        .map(OwnAttempt::holder_names)
        .unwrap_or_default();
    if holder != stopped_holder.as_str() {
        let bound = format!(
            "{holder}, once you know that no such process has run for the last {seconds} s"
        );
        return Err(invalid("stopped_holder", bound));
    }
    end_by_person(cx, invoice, evidence);
    Ok(())
}

/// Refuses a look-up without a payment while a payment is pending, the invoice is leased, or a
/// request may still succeed. Returns for how many seconds the holders must have been stopped.
fn check_no_request_runs(cx: &Context, invoice: &Invoice) -> Result<u64, Rejection> {
    let attempt = invoice.require_unresolved_attempt()?;
    invoice.check_nothing_pending()?;
    if invoice.is_leased() {
        return Err(held_by_other(cx, invoice));
    }
    let in_ms = own_look_up_in_ms(cx, invoice, attempt);
    if in_ms > 0 {
        let invoice = invoice.id.clone();
        return Err(Rejection::TooEarly { invoice, in_ms });
    }
    Ok(attempt.in_flight_ms().div_ceil(1_000))
}

fn check_not_begun_by_gate(invoice: &Invoice, key: &IdempotencyKey) -> Result<(), Rejection> {
    let attempt = invoice.attempt(key.number);
    if attempt.is_some_and(|attempt| attempt.terms.is_some() && attempt.own().is_none()) {
        return Err(invalid("key", "one that Begin has returned"));
    }
    Ok(())
}

/// Whether a holder whose function has ended reports "unknown" once more. That copy must not
/// contradict the look-up that has followed the first report.
fn is_late_copy_of_unknown(invoice: &Invoice, finish: &FinishOwnCharge) -> Result<bool, Rejection> {
    if !matches!(finish.outcome, OwnOutcome::Unknown { .. }) {
        return Ok(false);
    }
    Ok(attempt_of_holder(invoice, finish)?.is_running(finish.token) == Some(false))
}

/// Whether the sender still has the lease under which it has got its permission.
fn is_leased_to_sender(invoice: &Invoice, finish: &FinishOwnCharge) -> bool {
    let attempt = invoice.attempt(finish.key.number);
    attempt.is_some_and(|attempt| attempt.token == finish.token)
        && invoice.is_leased()
        && invoice.lease_token() == finish.token
}

/// Like `own_attempt`, and refuses a token that cannot be one of its holders'.
fn attempt_of_holder<'a>(
    invoice: &'a Invoice,
    finish: &FinishOwnCharge,
) -> Result<&'a Attempt, Rejection> {
    let attempt = own_attempt(invoice, &finish.key)?;
    if attempt.was_permitted_to(finish.token) {
        Ok(attempt)
    } else {
        let bound = "that of the permission, with all of its digits. Without a permission, \
                     report charged or not_charged";
        Err(invalid("token", bound))
    }
}

/// Notes that the function of this holder has ended. Its last request may have left just now,
/// so the time in flight starts again.
fn note_function_ended(
    cx: &Context,
    invoice: &mut InvoiceHandle,
    number: AttemptNumber,
    token: FencingToken,
) {
    if invoice
        .attempt(number)
        .and_then(|attempt| attempt.is_running(token))
        == Some(true)
        && rule!(EndedHolderNeedsNoPerson)
    {
        let slot = &mut invoice.change().slot;
        slot.note_holder_ended(number, token, cx.scalars.now);
    }
}
