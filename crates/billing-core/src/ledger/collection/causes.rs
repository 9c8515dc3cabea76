//! Stores why a worker has left an invoice unpaid, and when an operator or an application last
//! asked for a charge. Opens and ends no attempt.

use billing_types::limits::TRIED_METHODS_MAX;
use billing_types::{
    AttemptOutcome, Command, FinishOwnCharge, IdempotencyKey, InvoiceId, MethodId, OwnChange,
    OwnOutcome, Owner, ReportUnpaid, Retry, SettleCharge, StopReason, TriedMethods, Unpaid,
    UnpaidCause, UnpaidStep, WallTime,
};

use super::case::lasting_reason;
use crate::ledger::attempt::cause_of_code;
use crate::ledger::money::forget_amount_refusals;
use crate::ledger::record::{Context, Invoice, InvoiceHandle};

/// What a command says about the collection of its invoice.
#[derive(Clone, Copy)]
pub(crate) enum Note<'a> {
    Report(&'a ReportUnpaid),
    Outcome(&'a SettleCharge),
    OwnOutcome(&'a FinishOwnCharge),
    Cause(UnpaidCause),
    /// An operator has asked for a charge.
    Retry,
    /// The application has stated its debt.
    Statement,
    /// The application has asked a worker for a charge.
    Call,
}

impl<'a> Note<'a> {
    /// Returns the command's note with its invoice, if it has one.
    pub(crate) fn of(command: &'a Command) -> Option<(&'a InvoiceId, Self)> {
        Some(match command {
            Command::ReportUnpaid(report) => (report.step.invoice(), Self::Report(report)),
            Command::SettleCharge(settle) => (&settle.invoice, Self::Outcome(settle)),
            Command::PostponeInvoice(postpone) => {
                (&postpone.invoice, Self::Cause(UnpaidCause::Held))
            }
            Command::HoldInvoice(hold) => {
                let cause = match hold.stop_reason {
                    StopReason::PaymentRunning => UnpaidCause::OtherPaymentRunning,
                    StopReason::RowClosed | StopReason::RowRepeated => UnpaidCause::Held,
                };
                (&hold.postpone.invoice, Self::Cause(cause))
            }
            Command::RetryInvoice(retry) | Command::RetryWithDefaultMethod(retry)
                if !retry.only_waiting =>
            {
                (&retry.invoice, Self::Retry)
            }
            Command::RequeueInvoice(requeue) => (&requeue.invoice, Self::Retry),
            Command::StateDebt(debt) if debt.owner == Owner::Api => {
                (&debt.submit.invoice, Self::Statement)
            }
            Command::ChangeOwnInvoice(own) if matches!(own.change, OwnChange::Submit(_)) => {
                (&own.invoice, Self::Statement)
            }
            Command::RequestCharge(request) | Command::RequestLowerAmount(request) => {
                (&request.submit.invoice, Self::Call)
            }
            Command::RequestAmount(exact) => (&exact.request.submit.invoice, Self::Call),
            Command::FinishOwnCharge(finish) | Command::EndOwnFunction(finish) => {
                (&finish.key.invoice, Self::OwnOutcome(finish))
            }
            _ => (&command.own_begin()?.0.invoice, Self::Statement),
        })
    }
}

/// Stores a note on an open debt.
pub(crate) fn store_note(cx: &mut Context, invoice: &mut InvoiceHandle, note: Note<'_>) {
    match note {
        Note::Report(report) => note_report(cx, invoice, report),
        Note::Outcome(settle) => note_outcome(cx, invoice, settle),
        Note::OwnOutcome(finish) => note_own_outcome(cx, invoice, finish),
        Note::Cause(cause) => note_cause(cx, invoice, cause, None),
        Note::Retry => note_retry(cx, invoice),
        // A statement asks for no charge, so the cause stands.
        Note::Statement => invoice.change().extension.called_at = Some(cx.wall_earliest()),
        Note::Call => {
            let extension = &mut invoice.change().extension;
            extension.called_at = Some(cx.wall_earliest());
            extension.unpaid = None;
        }
    }
}

fn note_report(cx: &mut Context, invoice: &mut InvoiceHandle, report: &ReportUnpaid) {
    let method = report.replaceable_method.as_ref();
    note_cause(cx, invoice, report.cause, method);
    if let UnpaidStep::Settle(settle) = &report.step {
        note_attempt(cx, invoice, &settle.key, Some(report.cause));
    }
}

/// Notes an outcome that has come without a cause.
fn note_outcome(cx: &mut Context, invoice: &mut InvoiceHandle, settle: &SettleCharge) {
    match &settle.outcome {
        AttemptOutcome::Declined { code, .. } => {
            note_cause(cx, invoice, cause_of_code(code, true), None);
        }
        AttemptOutcome::NotCharged(ended) => {
            let counted = !matches!(ended.retry, Retry::Uncounted(_));
            note_cause(cx, invoice, cause_of_code(&ended.code, counted), None);
        }
        AttemptOutcome::LookedUp(None)
        | AttemptOutcome::Unknown { .. }
        | AttemptOutcome::Undecided { .. } => {
            note_cause(cx, invoice, UnpaidCause::Temporary, None);
        }
        AttemptOutcome::Pending { .. } => invoice.change().extension.unpaid = None,
        AttemptOutcome::Charged(_)
        | AttemptOutcome::LookedUp(Some(_))
        | AttemptOutcome::Cancelled { .. } => {}
    }
    note_attempt(cx, invoice, &settle.key, None);
}

/// The ledger does not know the codes of an application's provider, so it guesses no cause.
fn note_own_outcome(cx: &mut Context, invoice: &mut InvoiceHandle, finish: &FinishOwnCharge) {
    match finish.outcome {
        OwnOutcome::Declined { .. } | OwnOutcome::Failed { .. } => {
            note_cause(cx, invoice, UnpaidCause::Declined, None);
            note_attempt(cx, invoice, &finish.key, Some(UnpaidCause::Declined));
        }
        OwnOutcome::NotSent { .. } | OwnOutcome::Unknown { .. } | OwnOutcome::NotCharged { .. } => {
            note_cause(cx, invoice, UnpaidCause::Temporary, None)
        }
        OwnOutcome::Charged(_) | OwnOutcome::Pending(_) | OwnOutcome::PendingIn(..) => {}
    }
}

fn note_cause(
    cx: &Context,
    invoice: &mut InvoiceHandle,
    cause: UnpaidCause,
    method: Option<&MethodId>,
) {
    let wall = cx.wall_earliest();
    let changed = invoice.change();
    let before = changed.extension.unpaid;
    let same = before.filter(|unpaid| unpaid.cause == cause);
    let held_up_since = before.and_then(|unpaid| unpaid.held_up_since);
    let is_passing = lasting_reason(cause).is_none();
    changed.extension.unpaid = Some(Unpaid {
        cause,
        since: same.map_or(wall, |unpaid| unpaid.since),
        held_up_since: is_passing.then_some(held_up_since.unwrap_or(wall)),
    });
    note_tried_method(changed, cause, method, wall);
}

/// Stores the cause of a settled attempt's decline. If the attempt was for another amount than
/// is due by now, a refusal of that amount is obsolete at once.
fn note_attempt(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    key: &IdempotencyKey,
    cause: Option<UnpaidCause>,
) {
    let slot = &mut invoice.change().slot;
    let declined = slot
        .attempt(key.number)
        .filter(|attempt| attempt.decline.is_some());
    let Some(mut attempt) = declined.cloned() else {
        return;
    };
    attempt.extension.cause = cause.or(attempt.extension.cause);
    if let Some(stored) = slot.extension_mut(key.number) {
        *stored.cause = attempt.extension.cause;
    }
    // An attempt stores only a decline that uses up a retry.
    if let Some(unpaid) = &mut invoice.change().extension.unpaid {
        unpaid.held_up_since = None;
    }
    let due = invoice.balance().due;
    let asked = invoice
        .amount_of_attempt(&attempt)
        .map_or(due, |sum| sum.get());
    if asked != due && !attempt.is_unresolved() {
        forget_amount_refusals(cx, invoice, due < asked);
    }
}

/// An operator's retry frees a blocked method only if the invoice has shown the reason. A retry
/// of all invoices after a refused key must not send a stolen card.
fn note_retry(cx: &Context, invoice: &mut InvoiceHandle) {
    let wall = cx.wall_earliest();
    let changed = invoice.change();
    let cause = changed.extension.unpaid.take().map(|unpaid| unpaid.cause);
    let is_about_method = matches!(
        cause,
        Some(UnpaidCause::MethodBlocked | UnpaidCause::MethodCondemned)
    );
    if is_about_method || changed.has_lost_money() {
        changed.extension.retried_at = Some(wall);
    }
    // Until now, Begin has refused the application's calls.
    if changed.has_own_charges() {
        changed.extension.called_at = Some(wall);
        changed.extension.refused_begins = None;
    }
}

/// Notes a method that has not paid. A bank's decline without one ends the wait for a new
/// method, because its sender does not try any.
///
/// The wait begins again with a bank's decline or with another method, and not when a gate
/// finds once more that the same method is blocked or removed.
fn note_tried_method(
    invoice: &mut Invoice,
    cause: UnpaidCause,
    method: Option<&MethodId>,
    wall: WallTime,
) {
    if !cause.concerns_method() {
        return;
    }
    let Some(method) = method else {
        if cause.is_bank_decline() {
            invoice.extension.tried_methods = None;
        }
        return;
    };
    let tried = invoice.extension.tried_methods.get_or_insert_with(|| {
        Box::new(TriedMethods {
            methods: Vec::new(),
            declined_at: wall,
        })
    });
    let is_new = !tried.methods.contains(method);
    if is_new && tried.methods.len() < TRIED_METHODS_MAX {
        tried.methods.push(method.clone());
    }
    if is_new || cause.is_bank_decline() {
        tried.declined_at = wall;
    }
}
