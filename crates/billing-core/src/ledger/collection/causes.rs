//! Stores why a worker has left an invoice unpaid, and when an operator or an application last asked
//! for a charge. Opens and ends no attempt.

use super::case::lasting_reason;
use super::workers::note_worker;
use crate::collection::{Unpaid, UnpaidCause};
use crate::command::{
    AttemptOutcome, Command, FinishOwnCharge, OwnOutcome, ReportUnpaid, Retry, SettleCharge,
    StateDebt, SubmitInvoice, UnpaidStep,
};
use crate::debt::{Owner, StopReason};
use crate::ids::{IdempotencyKey, InvoiceId, MethodId};
use crate::ledger::attempt::invoices::check_same_bill;
use crate::ledger::legacy::causes::cause_of_code;
use crate::ledger::money::debts::{forget_amount_refusals, state_debt};
use crate::ledger::record::context::Context;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::{Invoice, Phase};
use crate::ledger::{Ledger, UNCHANGED};
use crate::rejection::Rejection;
use crate::reply::Reply;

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
    fn of(command: &'a Command) -> Option<(&'a InvoiceId, Self)> {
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

impl Ledger {
    /// Runs a command, and notes what it says about the collection of its invoice. A command that
    /// leaves no audit record is a repeat, and says nothing new.
    pub(crate) fn run_and_note(&mut self, command: &Command) -> Result<Reply, Rejection> {
        let audited_before = self.cx.audit.last_index();
        let was_cancelled = matches!(command, Command::RequeueInvoice(requeue)
            if self.invoice(&requeue.invoice).is_some_and(|known| known.phase == Phase::Cancelled));
        let reply = self.run_rule(command)?;
        match command {
            Command::ClaimInvoices(claim) => note_worker(&mut self.cx, claim.session, None),
            Command::ClaimWork(work) | Command::ClaimRows(work) => {
                note_worker(&mut self.cx, work.claim.session, Some(work));
            }
            // A worker requeues a CANCELLED invoice whose row is open again.
            _ if was_cancelled || self.cx.audit.last_index() == audited_before => {}
            _ => {
                if let Some((id, note)) = Note::of(command)
                    && self.invoice(id).is_some_and(Invoice::is_open_debt)
                {
                    self.with_existing_invoice(id, |cx, invoice| store_note(cx, invoice, note));
                }
            }
        }
        Ok(reply)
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

/// Lets an invoice need a person, because its charge call has found no payment method. States a
/// new debt as that call's request would have, and stores no order: only the next call charges.
/// Changes nothing while the invoice is closed or being charged.
pub(crate) fn report_missing_method(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    submit: &SubmitInvoice,
) -> Result<Reply, Rejection> {
    if invoice.is_lease_only() {
        state_debt(cx, invoice, &StateDebt::new(submit.clone(), Owner::Api))?;
        invoice.change().extension.stated_by_request = Some(());
    } else {
        let is_idle =
            invoice.is_open() && invoice.unresolved_attempt().is_none() && !invoice.is_requested();
        let Some(known) = invoice.submission.as_ref().filter(|_| is_idle) else {
            return Ok(UNCHANGED);
        };
        check_same_bill(known, submit, None)?;
        invoice.check_owner(Owner::Api)?;
        invoice.check_no_own_charges()?;
    }
    if invoice.is_open_debt() {
        store_note(cx, invoice, Note::Statement);
        store_note(cx, invoice, Note::Cause(UnpaidCause::NoMethod));
    }
    Ok(Reply::Submitted { unchanged: false })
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
        OwnOutcome::Charged(_) | OwnOutcome::Pending(_) => {}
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
    changed.note_tried_method(cause, method, wall);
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

impl Invoice {
    /// Whether it has a debt that is neither PAID nor CANCELLED.
    pub(crate) fn is_open_debt(&self) -> bool {
        self.submission.is_some() && !self.is_settled()
    }

    /// Forgets why the invoice was unpaid, and who has asked for its charge.
    pub(crate) fn forget_collection(&mut self) {
        self.extension.unpaid = None;
        self.extension.tried_methods = None;
        self.extension.retried_at = None;
        self.extension.called_at = None;
        self.extension.refused_begins = None;
        self.extension.recent_declines = None;
        self.forget_lost_attempts();
    }
}
