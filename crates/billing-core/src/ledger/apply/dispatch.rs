//! Passes each command to its rule, with the invoice that it names, and then runs the follow-ups.

use billing_types::release::{Formats, JOURNAL};
use billing_types::{Addition, Command, Origin, OwnCaller, Owner, Rejection, Reply, StateDebt};

use super::cluster::{
    allow_charges, bootstrap_ledger, bootstrap_named, bootstrap_within, pause_charges,
    pause_provider,
};
use crate::ledger::Ledger;
use crate::ledger::collection::{Note, failed_payment_in, keep_failed_id, note_worker, store_note};
use crate::ledger::money::{
    cancel_debt, cancel_invoice, mark_paid, note_payments_checked, record_entry, requeue_invoice,
    retry_invoice, state_debt, state_open_amount, submit_invoice, withdraw_invoice,
};
use crate::ledger::operator::{force_release, resolve_charge};
use crate::ledger::own_charge::{
    Begin, answer_look_up, answer_search, finish_own_charge, note_crossed_news, question_shared_id,
    report_news, report_payment, resolve_by_export, take_permission_back,
};
use crate::ledger::record::{ActContext, Invoice, Phase};
use crate::ledger::replay::{convert_own_invoices, run_as_released};
use crate::ledger::worker::{
    attach_object, begin_attempt, forget_object, hold_invoice, lower_dispute,
    open_customer_attempt, postpone_invoice, register_source, report_dispute_stage,
    report_lost_change, report_missing_method, report_on_payment, report_reading, report_repeat,
    report_rise, report_row, request_charge, request_lower_amount, retry_with_default_method,
    retry_with_new_method, settle_charge,
};

impl Ledger {
    /// Runs one command under the rules of the release in use. Replies `RecordNeeded` instead if
    /// the command names an archived invoice, so that the leader repeats it with the record.
    pub(crate) fn run(&mut self, command: &Command) -> Result<Reply, Rejection> {
        self.check_accepts(command)?;
        self.format = self.format.max(Formats::of(command.min_release()).ledger);
        if self.needs_record(command) {
            return Ok(Reply::RecordNeeded);
        }
        if self.cx.release < JOURNAL {
            return run_as_released(self, command);
        }
        let had_one_sum = self.cx.has(Addition::OneSum);
        let result = self.run_and_note(command);
        if !had_one_sum && self.cx.has(Addition::OneSum) {
            convert_own_invoices(self);
        }
        self.cx.origin = Origin::Program;
        self.cx.act = ActContext::default();
        self.cx.evidence = None;
        self.follow_versions();
        self.follow_shared_payments();
        result.map(|reply| self.add_next_call(command, reply))
    }

    /// Runs a command, and notes what it says about the collection of its invoice. A command that
    /// leaves no audit record is a repeat, and says nothing new.
    pub(super) fn run_and_note(&mut self, command: &Command) -> Result<Reply, Rejection> {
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
                if let Some((id, payment)) = failed_payment_in(command) {
                    self.with_existing_invoice(id, |cx, invoice| {
                        keep_failed_id(cx, invoice, payment)
                    });
                }
            }
        }
        Ok(reply)
    }

    /// Passes a command to today's rule for it.
    pub(crate) fn run_rule(&mut self, command: &Command) -> Result<Reply, Rejection> {
        match command {
            Command::Bootstrap(bootstrap) => bootstrap_ledger(&mut self.cx, bootstrap),
            Command::BootstrapWithin(within) => bootstrap_within(&mut self.cx, within),
            Command::BootstrapNamed(named) => bootstrap_named(&mut self.cx, named),
            Command::Restore(restore) => self.restore(restore),
            Command::OpenSession(open) => billing_leases::open_session(self, open),
            Command::KeepAlive(keep) => billing_leases::keep_alive(self, keep.session),
            Command::CloseSession(close) => Ok(billing_leases::close_session(self, close.session)),
            Command::AcquireLease(acquire) => billing_leases::acquire(self, acquire),
            Command::WithdrawWaiter(withdraw) => {
                Ok(billing_leases::withdraw_waiter(self, withdraw))
            }
            Command::RenewLease(renew) => billing_leases::renew(self, renew),
            Command::ReleaseLease(release) => billing_leases::release(self, release),
            Command::ClaimInvoices(claim) => self.claim(claim, None, false),
            Command::ClaimWork(work) => self.claim(&work.claim, Some(work), false),
            Command::ClaimRows(work) => self.claim(&work.claim, Some(work), true),
            Command::RecordEntry(record) => {
                self.on_invoice_or_new(&record.invoice, &**record, record_entry)
            }
            Command::ReportRow(report) => {
                self.on_invoice_or_new(&report.submit.invoice, &**report, report_row)
            }
            Command::ReportRise(rise) => {
                self.on_invoice(&rise.report.submit.invoice, &**rise, report_rise)
            }
            Command::ReportReading(report) => self
                .with_invoice_or_new(&report.submit.invoice, |cx, invoice| {
                    report_reading(cx, invoice, report, &[])
                }),
            Command::ReportReadingWithLines(with) => self
                .with_invoice_or_new(&with.report.submit.invoice, |cx, invoice| {
                    report_reading(cx, invoice, &with.report, &with.lines)
                }),
            Command::ReportVoidRow(report) => self.report_void_row(report),
            Command::RecordMoney(money) => self.record_money(money),
            Command::RecordCustomerPayment(report) => self.record_customer_payment(report),
            Command::SplitPayment(split) => self.split_payment(split, false),
            Command::RegisterSource(register) => register_source(&mut self.cx, register, false),
            Command::RegisterSourceWithPayments(register) => {
                register_source(&mut self.cx, register, true)
            }
            Command::StateDebt(debt) => {
                self.on_invoice_or_new(&debt.submit.invoice, &**debt, state_debt)
            }
            Command::StateOpenAmount(debt) => {
                self.on_invoice_or_new(&debt.submit.invoice, &**debt, state_open_amount)
            }
            Command::ReportMissingMethod(submit) => {
                self.on_invoice_or_new(&submit.invoice, &**submit, report_missing_method)
            }
            Command::SubmitInvoice(submit) => {
                self.on_invoice_or_new(&submit.invoice, submit, submit_invoice)
            }
            Command::SubmitOrCorrect(submit) => {
                let debt = StateDebt::new(submit.clone(), Owner::Operator);
                self.on_invoice_or_new(&submit.invoice, &debt, state_debt)
            }
            Command::CancelDebt(debt) => {
                self.on_invoice_or_new(&debt.cancel.invoice, debt, cancel_debt)
            }
            Command::HoldInvoice(hold) => {
                self.on_record(&hold.postpone.invoice, hold, hold_invoice)
            }
            Command::PostponeInvoice(postpone) => {
                self.on_invoice(&postpone.invoice, postpone, postpone_invoice)
            }
            Command::RetryInvoice(retry) => self.on_invoice(&retry.invoice, retry, retry_invoice),
            Command::RetryWithDefaultMethod(retry) => {
                self.on_invoice(&retry.invoice, retry, retry_with_default_method)
            }
            Command::PauseCharges(pause) => Ok(pause_charges(&mut self.cx, pause)),
            Command::FinishUpgrade(finish) | Command::StartRelease(finish) => {
                Ok(self.finish_upgrade(finish))
            }
            Command::WithRecords(with) => self.with_records(with),
            Command::MarkInvoicePaid(mark) => self.on_invoice(&mark.invoice, mark, mark_paid),
            Command::WithdrawInvoice(cancel) => {
                self.on_invoice(&cancel.invoice, &cancel.into(), withdraw_invoice)
            }
            Command::StrikePayment(strike) => self.strike(strike),
            Command::Act(act) => self.act(act),
            Command::IfUnchanged(form) => self.run_if_unchanged(form),
            Command::ReportDisputeStage(report) => {
                self.on_invoice(&report.invoice, &**report, report_dispute_stage)
            }
            Command::LowerDispute(lower) => {
                self.on_invoice(&lower.invoice, &**lower, lower_dispute)
            }
            Command::ReportOnPayment(report) => {
                self.on_invoice(&report.invoice, &**report, report_on_payment)
            }
            Command::ReportLostChange(report) => {
                self.on_invoice_or_new(&report.invoice, &**report, report_lost_change)
            }
            // `run_and_note` stores the cause.
            Command::ReportUnpaid(report) => self.run_rule(&report.step.command()),
            Command::RetryWithNewMethod(retry) => {
                self.on_invoice(&retry.invoice, retry, retry_with_new_method)
            }
            Command::AnnounceNeeds(ids) => Ok(self.announce_needs(ids)),
            Command::ReportFinding(finding) => self.report_finding(finding),
            Command::EndFinding(end) => Ok(self.end_finding(end)),
            Command::ForgetObject(forget) => {
                self.on_invoice(&forget.invoice, forget, forget_object)
            }
            Command::CancelInvoice(cancel) => {
                self.on_invoice(&cancel.invoice, &cancel.into(), cancel_invoice)
            }
            Command::RequeueInvoice(requeue) => {
                self.on_invoice(&requeue.invoice, requeue, requeue_invoice)
            }
            Command::BeginCharge(begin) => {
                self.on_record(&begin.invoice, begin, |cx, invoice, begin| {
                    begin_attempt(cx, invoice, begin, None)
                })
            }
            Command::BeginPayment(payment) => {
                self.on_record(&payment.begin.invoice, payment, |cx, invoice, payment| {
                    begin_attempt(cx, invoice, &payment.begin, Some(payment.amount))
                })
            }
            Command::BeginOwnCharge(begin) => {
                self.begin_own_charge(Begin::new(begin, OwnCaller::default()))
            }
            Command::BeginOwnAttempt(own) => {
                self.begin_own_charge(Begin::new(&own.begin, own.caller))
            }
            Command::BeginAtProvider(named) => self.begin_own_charge(Begin {
                provider: Some(&named.provider),
                admission: named.admission,
                ..Begin::new(&named.attempt.begin, named.attempt.caller)
            }),
            Command::BeginOwn(own) => self.begin_own_charge(Begin {
                provider: own.provider.as_ref(),
                admission: own.admission,
                is_at_most: own.is_at_most,
                ..Begin::new(&own.attempt.begin, own.attempt.caller)
            }),
            Command::FinishOwnCharge(finish) => self
                .with_invoice_or_new(&finish.key.invoice, |cx, invoice| {
                    finish_own_charge(cx, invoice, finish, false)
                }),
            Command::EndOwnFunction(finish) => self
                .with_invoice_or_new(&finish.key.invoice, |cx, invoice| {
                    finish_own_charge(cx, invoice, finish, true)
                }),
            Command::ReportPayment(news) => self
                .with_invoice_or_new(&news.invoice, |cx, invoice| {
                    report_payment(cx, invoice, news, None)
                }),
            Command::ReportPaymentOfDay(report) => self
                .with_invoice_or_new(&report.news.invoice, |cx, invoice| {
                    report_payment(cx, invoice, &report.news, Some(report.day))
                }),
            Command::ReportNews(report) => {
                self.on_invoice_or_new(&report.news.invoice, &**report, report_news)
            }
            Command::NoteCrossedNews(note) => self
                .with_invoice_or_new(&note.invoice, |cx, invoice| {
                    Ok(note_crossed_news(cx, invoice, note))
                }),
            Command::AnswerLookUp(found) => {
                self.on_invoice_or_new(&found.key.invoice, &**found, answer_look_up)
            }
            Command::AnswerSearch(found) => {
                self.on_invoice(&found.key.invoice, &**found, answer_search)
            }
            Command::GiveBack(back) => {
                self.on_invoice_or_new(&back.invoice, back, take_permission_back)
            }
            Command::ResolveByExport(export) => {
                self.on_invoice_or_new(&export.key.invoice, &**export, resolve_by_export)
            }
            Command::QuestionPayment(question) => {
                self.on_invoice(&question.invoice, &**question, question_shared_id)
            }
            Command::PaymentsChecked(index) => Ok(note_payments_checked(&mut self.cx, *index)),
            Command::ChangeOwnInvoice(change) => self.change_own_invoice(change),
            Command::RequestCharge(request) => self
                .with_invoice_or_new(&request.submit.invoice, |cx, invoice| {
                    request_charge(cx, invoice, request, None)
                }),
            Command::RequestAmount(exact) => self
                .with_invoice_or_new(&exact.request.submit.invoice, |cx, invoice| {
                    request_charge(cx, invoice, &exact.request, Some(exact.amount))
                }),
            Command::RequestLowerAmount(request) => {
                self.on_invoice_or_new(&request.submit.invoice, &**request, request_lower_amount)
            }
            Command::ReportRepeat(report) => {
                self.on_invoice(&report.invoice, &**report, report_repeat)
            }
            Command::OpenCustomerAttempt(open) => {
                self.on_invoice(&open.invoice, open, open_customer_attempt)
            }
            Command::AttachProviderObject(attach) => {
                self.on_record(&attach.invoice, attach, attach_object)
            }
            Command::SettleCharge(settle) => {
                self.on_invoice_or_new(&settle.invoice, &**settle, settle_charge)
            }
            Command::ResolveCharge(resolve) => {
                self.on_invoice_or_new(&resolve.invoice, &**resolve, resolve_charge)
            }
            Command::ForceRelease(force) => self.on_record(&force.invoice, force, force_release),
            Command::PauseProvider(pause) => pause_provider(&mut self.cx, pause),
            Command::AllowCharges(allow) => Ok(allow_charges(&mut self.cx, allow)),
            Command::StopAsReplaced(other) => Ok(self.stop_as_replaced(other)),
            Command::LiftStop(evidence) => self.lift_stop(evidence),
            Command::Tick => Ok(Reply::Done),
            Command::AcquireLeases(items) => Ok(self.run_items(items, billing_leases::acquire)),
            Command::RenewLeases(items) => Ok(self.run_items(items, billing_leases::renew)),
            Command::ReleaseLeases(items) => Ok(self.run_items(items, billing_leases::release)),
        }
    }

    /// Runs each item as if it were a command of its own. A freed invoice goes to its next waiter
    /// before the next item runs.
    fn run_items<T>(
        &mut self,
        items: &[T],
        run: fn(&mut Self, &T) -> Result<Reply, Rejection>,
    ) -> Reply {
        let results = items.iter().map(|item| {
            let result = run(self, item);
            self.serve_freed_invoices();
            result
        });
        Reply::Each(results.collect())
    }
}
