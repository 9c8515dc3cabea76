//! Stores why a worker has left an invoice unpaid, and when an operator or an application last asked
//! for a charge. Opens and ends no attempt.

use super::case::lasting_reason;
use crate::collection::{Unpaid, UnpaidCause};
use crate::command::{
    AttemptOutcome, Command, FinishOwnCharge, OwnOutcome, ReportUnpaid, Retry, SettleCharge,
    StateDebt, SubmitInvoice, UnpaidStep,
};
use crate::debt::{Owner, StopReason};
use crate::ids::{IdempotencyKey, InvoiceId, MethodId};
use crate::ledger::attempt::invoices::check_same_bill;
use crate::ledger::legacy::causes::cause_of_code;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::{Invoice, Phase};
use crate::ledger::{Ledger, UNCHANGED};
use crate::rejection::Rejection;
use crate::reply::Reply;

impl Ledger {
    /// Runs a command, and notes what it says about the collection of its invoice. A command that
    /// leaves no audit record is a repeat, and says nothing new.
    pub(in crate::ledger) fn run_and_note(
        &mut self,
        command: &Command,
    ) -> Result<Reply, Rejection> {
        let audited_before = self.audit.last_index();
        let was_cancelled = matches!(command, Command::RequeueInvoice(requeue)
            if self.invoice(&requeue.invoice).is_some_and(|known| known.phase == Phase::Cancelled));
        let reply = self.run_rule(command)?;
        if let Some((begin, caller)) = command.own_begin() {
            self.note_answer_to_begin(begin, caller, &reply);
        }
        match command {
            Command::ClaimInvoices(claim) => self.note_worker(claim.session, None),
            Command::ClaimWork(work) | Command::ClaimRows(work) => {
                self.note_worker(work.claim.session, Some(work));
            }
            _ if self.audit.last_index() == audited_before => {}
            Command::ReportUnpaid(report) => self.note_report(report),
            Command::SettleCharge(settle) => self.note_outcome(settle),
            Command::PostponeInvoice(postpone) => {
                self.note_cause(&postpone.invoice, UnpaidCause::Held, None);
            }
            Command::HoldInvoice(hold) => {
                let cause = match hold.stop_reason {
                    StopReason::PaymentRunning => UnpaidCause::OtherPaymentRunning,
                    StopReason::RowClosed | StopReason::RowRepeated => UnpaidCause::Held,
                };
                self.note_cause(&hold.postpone.invoice, cause, None);
            }
            Command::RetryInvoice(retry) | Command::RetryWithDefaultMethod(retry)
                if !retry.only_waiting =>
            {
                self.note_retry(&retry.invoice);
            }
            // A worker requeues a CANCELLED invoice whose row is open again.
            Command::RequeueInvoice(requeue) if !was_cancelled => self.note_retry(&requeue.invoice),
            Command::StateDebt(debt) if debt.owner == Owner::Api => {
                self.note_statement(&debt.submit.invoice);
            }
            Command::RequestCharge(request) | Command::RequestLowerAmount(request) => {
                self.note_call(&request.submit.invoice);
            }
            Command::BeginOwnCharge(begin) => self.note_statement(&begin.invoice),
            Command::BeginOwnAttempt(own) => self.note_statement(&own.begin.invoice),
            Command::BeginAtProvider(named) => self.note_statement(&named.attempt.begin.invoice),
            Command::FinishOwnCharge(finish) | Command::EndOwnFunction(finish) => {
                self.note_own_outcome(finish);
            }
            Command::RequestAmount(exact) => self.note_call(&exact.request.submit.invoice),
            _ => {}
        }
        Ok(reply)
    }

    /// Settles the attempt or postpones the invoice. `run_and_note` then stores the cause.
    pub(in crate::ledger) fn report_unpaid(
        &mut self,
        report: &ReportUnpaid,
    ) -> Result<Reply, Rejection> {
        self.run_rule(&report.step.command())
    }

    /// Lets an invoice need a person, because its charge call has found no payment method. States a
    /// new debt as that call's request would have, and stores no order: only the next call charges.
    /// Changes nothing while the invoice is closed or being charged.
    pub(in crate::ledger) fn report_missing_method(
        &mut self,
        submit: &SubmitInvoice,
    ) -> Result<Reply, Rejection> {
        let id = &submit.invoice;
        if let Some(invoice) = self.invoice(id).filter(|known| !known.is_lease_only()) {
            let is_idle = matches!(invoice.phase, Phase::Ready | Phase::Failed)
                && invoice.unresolved_attempt().is_none()
                && !invoice.is_requested();
            let Some(known) = invoice.submission.as_ref().filter(|_| is_idle) else {
                return Ok(UNCHANGED);
            };
            check_same_bill(known, submit, None)?;
            invoice.check_owner(Owner::Api)?;
            invoice.check_no_own_charges()?;
        } else {
            self.state_debt(&StateDebt::new(submit.clone(), Owner::Api))?;
            self.with_existing_invoice(id, |_, invoice| {
                invoice.change().extension.stated_by_request = Some(());
            });
        }
        self.note_statement(id);
        self.note_cause(id, UnpaidCause::NoMethod, None);
        Ok(Reply::Submitted { unchanged: false })
    }

    fn note_report(&mut self, report: &ReportUnpaid) {
        let method = report.replaceable_method.as_ref();
        self.note_cause(report.step.invoice(), report.cause, method);
        if let UnpaidStep::Settle(settle) = &report.step {
            self.note_attempt(&settle.key, Some(report.cause));
        }
    }

    /// Notes an outcome that has come without a cause.
    fn note_outcome(&mut self, settle: &SettleCharge) {
        let id = &settle.invoice;
        match &settle.outcome {
            AttemptOutcome::Declined { code, .. } => {
                self.note_cause(id, cause_of_code(code, true), None);
            }
            AttemptOutcome::NotCharged(ended) => {
                let counted = !matches!(ended.retry, Retry::Uncounted(_));
                self.note_cause(id, cause_of_code(&ended.code, counted), None);
            }
            AttemptOutcome::LookedUp(None)
            | AttemptOutcome::Unknown { .. }
            | AttemptOutcome::Undecided { .. } => {
                self.note_cause(id, UnpaidCause::Temporary, None);
            }
            AttemptOutcome::Pending { .. } => self.on_open_debt(id, |_, invoice| {
                invoice.change().extension.unpaid = None;
            }),
            AttemptOutcome::Charged(_)
            | AttemptOutcome::LookedUp(Some(_))
            | AttemptOutcome::Cancelled { .. } => {}
        }
        self.note_attempt(&settle.key, None);
    }

    /// The ledger does not know the codes of an application's provider, so it guesses no cause.
    fn note_own_outcome(&mut self, finish: &FinishOwnCharge) {
        let id = &finish.key.invoice;
        match finish.outcome {
            OwnOutcome::Declined { .. } | OwnOutcome::Failed { .. } => {
                self.note_cause(id, UnpaidCause::Declined, None);
                self.note_attempt(&finish.key, Some(UnpaidCause::Declined));
            }
            OwnOutcome::NotSent { .. }
            | OwnOutcome::Unknown { .. }
            | OwnOutcome::NotCharged { .. } => self.note_cause(id, UnpaidCause::Temporary, None),
            OwnOutcome::Charged(_) | OwnOutcome::Pending(_) => {}
        }
    }

    fn note_cause(&mut self, id: &InvoiceId, cause: UnpaidCause, method: Option<&MethodId>) {
        let wall = self.wall_earliest();
        self.on_open_debt(id, |_, invoice| {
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
        });
    }

    /// Stores the cause of a settled attempt's decline. If the attempt was for another amount than
    /// is due by now, a refusal of that amount is obsolete at once.
    fn note_attempt(&mut self, key: &IdempotencyKey, cause: Option<UnpaidCause>) {
        self.on_open_debt(&key.invoice, |ledger, invoice| {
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
                ledger.forget_amount_refusals(invoice, due < asked);
            }
        });
    }

    /// An operator's retry frees a blocked method only if the invoice has shown the reason. A retry
    /// of all invoices after a refused key must not send a stolen card.
    pub(in crate::ledger) fn note_retry(&mut self, id: &InvoiceId) {
        let wall = self.wall_earliest();
        self.on_open_debt(id, |_, invoice| {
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
        });
    }

    /// A statement asks for no charge, so the cause stands.
    fn note_statement(&mut self, id: &InvoiceId) {
        let wall = self.wall_earliest();
        self.on_open_debt(id, |_, invoice| {
            invoice.change().extension.called_at = Some(wall);
        });
    }

    fn note_call(&mut self, id: &InvoiceId) {
        let wall = self.wall_earliest();
        self.on_open_debt(id, |_, invoice| {
            let extension = &mut invoice.change().extension;
            extension.called_at = Some(wall);
            extension.unpaid = None;
        });
    }

    /// Runs `note` if the id has a debt that is neither PAID nor CANCELLED.
    pub(super) fn on_open_debt(
        &mut self,
        id: &InvoiceId,
        note: impl FnOnce(&mut Self, &mut InvoiceHandle),
    ) {
        let invoice = self.invoice(id);
        if invoice.is_some_and(|invoice| invoice.submission.is_some() && !invoice.is_settled()) {
            self.with_existing_invoice(id, note);
        }
    }
}

impl Invoice {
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
