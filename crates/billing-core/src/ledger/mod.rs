//! The ledger and its entry point, [`Ledger::apply`], which passes each command of a log entry to
//! its rule. See docs/internals/ledger.md.
//!
//! Read the crate `billing-leases` first, and then these folders in order. An application's own
//! charge needs the first five.
//!
//! 1. `record/` holds, indexes and stores the invoices.
//! 2. `lease/` joins them to the lease table.
//! 3. `attempt/` decides when a holder may charge, and what an outcome proves.
//! 4. `own_charge/` has the commands of an application that calls its provider itself.
//! 5. `money/` is the account of one invoice: how much is due.
//! 6. `collection/` says how a debt gets paid, or why it needs a person.
//! 7. `sharing/` allocates one payment to several invoices.
//! 8. `rows/` and `orders/` serve the worker: a user's table, and its HTTP API.
//! 9. `query/` answers reads.
//! 10. `legacy/` keeps the rules of earlier releases.
//!
//! `operator.rs` and `replacement.rs` have the commands for the whole ledger.
//!
//! A *release* with a number is a version of the cluster's rules and formats. `rule!(Name)` is
//! `true` in every shipped build. See `release.rs` and `rules.rs` in `billing-types`.

mod attempt;
mod collection;
mod lease;
mod legacy;
mod money;
mod operator;
mod orders;
mod own_charge;
mod query;
mod record;
mod replacement;
mod rows;
mod sharing;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::{BTreeMap, BTreeSet};

use crate::command::{Command, OwnCaller, StateDebt};
use crate::debt::Owner;
use crate::ids::{Actor, ClusterTime, InvoiceId, SessionId, Stamp};
use crate::journal::Origin;
use crate::limits::FULL_CHECK_EVERY;
use crate::rejection::Rejection;
use crate::release::{Formats, JOURNAL};
use crate::reply::{Applied, ArchivedInvoice, Reply};
use crate::rule;
use attempt::attempts::{attach_object, begin_attempt};
use attempt::corrections::{forget_object, postpone_invoice, retry_invoice};
use attempt::settle::{resolve_charge, settle_charge};
use collection::causes::report_missing_method;
use collection::new_method::retry_with_new_method;
use collection::repeats::report_repeat;
use lease::time::advance;
use legacy::own_flags::convert_own_invoices;
use legacy::{Addition, run_as_released};
use money::awaited::{cancel_debt, hold_invoice};
use money::debts::{state_debt, state_open_amount, submit_invoice};
use money::decisions;
use money::decisions::{requeue_invoice, withdraw_invoice};
use money::entries::{mark_paid, record_entry};
use money::lost_changes::report_lost_change;
use money::returns::{lower_dispute, report_dispute_stage, report_on_payment};
use operator::{
    allow_charges, bootstrap_ledger, bootstrap_named, bootstrap_within, force_release,
    pause_charges, pause_provider,
};
use orders::customer_attempts::open_customer_attempt;
use orders::requests::{request_charge, request_lower_amount, retry_with_default_method};
use own_charge::events::InvoiceBefore;
use own_charge::finish::finish_own_charge;
use own_charge::holders::take_permission_back;
use own_charge::look_up::{answer_look_up, resolve_by_export};
use own_charge::news::{question_shared_id, report_payment};
use own_charge::request::Begin;
use own_charge::shared_ids::note_payments_checked;
use record::archive::{Archive, archive_excess_audit};
use record::context::ActContext;
use record::context::Context;
use record::index::Index;
use record::invoice_table::InvoiceTable;
use record::snapshot::FORMAT_OLDEST;
use record::state::{IndexEntries, Invoice};
use rows::readings::report_reading;
use rows::remainders::{register_source, report_row};
use rows::rises::report_rise;

pub use crate::audit;
pub use crate::audit::PersonNeeded;
pub use crate::debt::ROW_CLOSED;
pub use crate::query::{InvoiceMovements, MovementFilter, PeekWork, Period, Workload};
pub use crate::snapshot::{BadSnapshot, Broken};
pub use query::listing::{Group, ListPlace, Listing, SearchKey, SumKind, Sums, Total};
pub use query::period::{archived_movements, movement_keys};
pub use query::reads::InvoiceFilter;
pub use record::archive::{ARCHIVED_PER_ENTRY_MAX, reads_record};
pub use record::context::Config;
pub use record::snapshot::Archived;

/// The reply to a submission or charge request that changes nothing.
const UNCHANGED: Reply = Reply::Submitted { unchanged: true };

/// The replicated state. A clone shares the records until one side changes them. To write a
/// snapshot, another thread serializes a clone while this ledger applies new log entries.
#[derive(Clone)]
pub struct Ledger {
    cx: Context,
    /// The invoices in memory, and the ids that are only leased.
    invoices: InvoiceTable,
    /// The oldest snapshot format that can hold this state.
    format: u16,

    archive: Archive,
    index: Index,
    /// The sum of the digests of all invoices, except for changes in `stale`. The state hash, by
    /// which replicas are compared, is computed from it.
    digests: u128,
    /// The invoices that have changed since `digests` was updated. Some may be removed by now.
    stale: Vec<InvoiceId>,
    work: ApplyWork,
}

/// What the tables must still do about the current log entry. Empty between two calls of `apply`.
#[derive(Clone, Default)]
struct ApplyWork {
    /// Changed records, whose invariants are checked in debug builds.
    invoices: Vec<InvoiceId>,
    /// For `list_changed`: the changed records.
    changing: Vec<InvoiceId>,
    /// For `announce_changed`: the changed records that are more than a leased id.
    changed_debts: Vec<InvoiceId>,
    /// For `note_untold_changes`: the own invoices that the current command's rules have got. None:
    /// the command has made it an own invoice.
    before: BTreeMap<InvoiceId, Option<InvoiceBefore>>,
    archived: Vec<ArchivedInvoice>,
    /// Archived invoices that this log entry has put back into memory, with their record numbers.
    put_back: Vec<(InvoiceId, u64)>,
}

impl Ledger {
    /// Creates an empty ledger. It refuses every command but Tick and those of an upgrade until
    /// [`crate::Bootstrap`] is applied.
    #[must_use]
    pub fn new(config: Config) -> Self {
        Self {
            cx: Context::new(config),
            invoices: InvoiceTable::default(),
            format: FORMAT_OLDEST,
            archive: Archive::default(),
            index: Index::default(),
            digests: 0,
            stale: Vec::new(),
            work: ApplyWork::default(),
        }
    }

    /// Applies one log entry: a stamp and a batch of commands.
    ///
    /// Advances the time, runs the keep-alives, and ends the sessions, leases and waits that have
    /// expired. Then runs the other commands in order, and passes each freed lease to its first
    /// waiter. Last, moves the oldest PAID and CANCELLED invoices and audit records out of memory.
    /// A keep-alive keeps its place in the batch if its session is opened or closed before it.
    ///
    /// Returns one result per command, the answers to waiting requests, the unexpected charges, the
    /// attempts that should not have begun, and the records that the node must store on disk. A
    /// refused command changes nothing, except that the ledger may remember the refusal for a
    /// repeat of the request.
    ///
    /// # Panics
    /// In debug builds, if an invariant is broken. That is a bug in this crate, and continuing
    /// could cause a double charge.
    pub fn apply(&mut self, stamp: Stamp, batch: &[(Actor, Command)]) -> Applied {
        let time_before = self.cx.scalars.now;
        self.cx.scalars.applies += 1;
        self.cx.scalars.wall = stamp.wall;
        self.cx.scalars.wall_jumped_ms = stamp.wall_jumped_ms;
        let mut results: Vec<Option<Result<Reply, Rejection>>> = vec![None; batch.len()];

        // Keep-alives are checked before the time advances, unless the same session is opened or
        // closed earlier in the batch.
        let mut reordered: BTreeSet<SessionId> = BTreeSet::new();
        let mut kept: Vec<(usize, SessionId)> = Vec::new();
        for (nth, (_, command)) in batch.iter().enumerate() {
            match session_effect(command) {
                SessionEffect::KeepAlive(session) if !reordered.contains(&session) => {
                    match self.keep_alive_refusal(session) {
                        Some(refused) => results[nth] = Some(Err(refused)),
                        None => kept.push((nth, session)),
                    }
                }
                SessionEffect::OpenOrClose(session) => {
                    reordered.insert(session);
                }
                SessionEffect::KeepAlive(_) | SessionEffect::Other => {}
            }
        }
        let proposed = if rule!(ElapsedAddedToBase) {
            stamp.proposed()
        } else {
            time_before.plus(stamp.elapsed_ms)
        };
        if rule!(TimeAdvancesBeforeKeepAlives) {
            advance(&mut self.cx, proposed);
        }
        for (nth, session) in kept {
            results[nth] = Some(billing_leases::keep_alive(self, session));
        }
        if !rule!(TimeAdvancesBeforeKeepAlives) {
            advance(&mut self.cx, proposed);
        }
        self.expire();
        self.announce_changed();
        self.note_untold_changes();
        let mut failed_self_checks = Vec::new();
        for (nth, (actor, command)) in batch.iter().enumerate() {
            if results[nth].is_none() {
                self.cx.actor = actor.clone();
                let result = self.run(command);
                if let Ok(reply) = &result {
                    failed_self_checks.extend(self.self_check(nth, command, reply));
                }
                results[nth] = Some(result);
                self.serve_freed_invoices();
                self.announce_changed();
                self.note_untold_changes();
            }
        }
        self.cx.actor = self.cx.ledger_actor.clone();
        let results = results
            .into_iter()
            .map(|result| result.expect("one of the two loops sets each result"))
            .collect();
        self.list_changed();
        self.archive_settled();
        archive_excess_audit(&mut self.cx, time_before);
        self.pack_again(batch);
        self.finish(time_before);
        Applied {
            results,
            archived: std::mem::take(&mut self.work.archived),
            archived_audit: std::mem::take(&mut self.cx.effects.archived_audit),
            answers: self.cx.sessions.finish_entry(),
            alarms: std::mem::take(&mut self.cx.effects.alarms),
            failed_self_checks,
        }
    }

    /// Runs one command under the rules of the release in use. Replies `RecordNeeded` instead if
    /// the command names an archived invoice, so that the leader repeats it with the record.
    fn run(&mut self, command: &Command) -> Result<Reply, Rejection> {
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

    /// Passes a command to today's rule for it.
    fn run_rule(&mut self, command: &Command) -> Result<Reply, Rejection> {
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
                self.on_invoice(&cancel.invoice, &cancel.into(), decisions::cancel)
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
                self.begin_own_charge(&Begin::new(begin, OwnCaller::default(), None))
            }
            Command::BeginOwnAttempt(own) => {
                self.begin_own_charge(&Begin::new(&own.begin, own.caller, None))
            }
            Command::BeginAtProvider(named) => {
                let own = &named.attempt;
                let provider = Some((&named.provider, named.admission));
                self.begin_own_charge(&Begin::new(&own.begin, own.caller, provider))
            }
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
            Command::AnswerLookUp(found) => {
                self.on_invoice_or_new(&found.key.invoice, &**found, answer_look_up)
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

    /// Packs the settled invoices that these commands have only read.
    fn pack_again(&mut self, batch: &[(Actor, Command)]) {
        if self.index.settled.is_empty() {
            return;
        }
        for id in batch
            .iter()
            .flat_map(|(_, command)| command.invoices_read())
        {
            self.invoices.pack(id);
        }
    }

    /// Updates the state hash if many records have changed. In debug builds, checks the invariants.
    fn finish(&mut self, time_before: ClusterTime) {
        debug_assert!(
            self.cx.effects.freed.is_empty(),
            "serve_freed_invoices must run after a lease has ended"
        );
        debug_assert!(
            self.cx.effects.newly_due.is_empty(),
            "follow_shared_payments must run after money has become due"
        );
        self.rehash_if_many();
        if cfg!(debug_assertions) {
            let full = self.cx.scalars.applies.is_multiple_of(FULL_CHECK_EVERY);
            let checked = self.check_touched(time_before);
            let checked = if full {
                checked.and_then(|()| self.check_invariants())
            } else {
                checked
            };
            if let Err(broken) = checked {
                panic!("{broken}");
            }
        }
        self.work.changed_debts.clear();
        self.work.before.clear();
        self.cx.effects.told.clear();
        self.work.invoices.clear();
    }

    fn invoice(&self, id: &InvoiceId) -> Option<&Invoice> {
        self.invoices.get(id)
    }

    /// Removes the record of an id that was only leased, once it has no lease and no waiter.
    /// Returns whether it removed the record.
    fn remove_if_unneeded(&mut self, id: &InvoiceId) -> bool {
        if self.invoice(id).is_some_and(Invoice::is_unneeded)
            && let Some(spent) = self.invoices.remove(id)
        {
            self.index
                .update(id, spent.indexed, IndexEntries::default());
            // If this log entry has taken the debt back, the index still has the debt's listing.
            if let Some(listed) = &spent.listing {
                let ledger = self.cx.scalars.ledger_id.as_ref();
                let nothing = Listing::default();
                self.index
                    .listings
                    .update_rest(ledger, id, listed, &nothing);
            }
            self.digests = self.digests.wrapping_sub(spent.digest);
            return true;
        }
        false
    }
}

/// How a command affects the order within its batch.
enum SessionEffect {
    KeepAlive(SessionId),
    OpenOrClose(SessionId),
    Other,
}

fn session_effect(command: &Command) -> SessionEffect {
    match command {
        Command::KeepAlive(keep) => SessionEffect::KeepAlive(keep.session),
        Command::OpenSession(open) => SessionEffect::OpenOrClose(open.session),
        Command::CloseSession(close) => SessionEffect::OpenOrClose(close.session),
        _ => SessionEffect::Other,
    }
}
