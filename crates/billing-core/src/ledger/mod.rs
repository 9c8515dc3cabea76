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

use billing_leases::SessionTable;
use serde::{Deserialize, Serialize};

use crate::audit::{AuditEvent, RecordFields};
use crate::command::{Command, OwnCaller, StateDebt};
use crate::day::Day;
use crate::debt::Owner;
use crate::extension::LedgerExtension;
use crate::ids::{
    Actor, AttemptNumber, ClusterTime, Detail, Evidence, FencingToken, IdempotencyKey, InvoiceId,
    LedgerId, ProviderId, Reference, SessionId, Stamp, TtlMs, WallTime,
};
use crate::journal::Origin;
use crate::limits::{
    ANSWERS_KEPT_MAX, AUDIT_RECORDS_MAX, DOUBT_BACKOFF_MS_MAX, DOUBT_BACKOFF_MS_MIN,
    FULL_CHECK_EVERY, LEASES_PER_SESSION_MAX, RETRIES_MAX, RETRY_BACKOFF_MS_MAX,
    RETRY_BACKOFF_MS_MIN, SESSIONS_ENDED_MAX, SESSIONS_OPEN_MAX, WAITERS_PER_INVOICE_MAX,
    WAITERS_PER_SESSION_MAX,
};
use crate::rejection::Rejection;
use crate::release::{Formats, JOURNAL};
use crate::reply::{Alarm, Applied, ArchivedAudit, ArchivedInvoice, Reply};
use crate::rule;
use legacy::Addition;
use own_charge::events::CommandEvents;
use own_charge::request::Begin;
use record::archive::Archive;
use record::audit_log::AuditLog;
use record::index::Index;
use record::invoice_table::InvoiceTable;
use record::snapshot::FORMAT_OLDEST;
use record::state::{IndexEntries, Invoice};

pub use crate::audit;
pub use crate::audit::PersonNeeded;
pub use crate::debt::ROW_CLOSED;
pub use crate::query::{InvoiceMovements, MovementFilter, PeekWork, Period, Workload};
pub use crate::snapshot::{BadSnapshot, Broken};
pub use query::listing::{Group, ListPlace, Listing, SearchKey, SumKind, Sums, Total};
pub use query::period::{archived_movements, movement_keys};
pub use query::reads::InvoiceFilter;
pub use record::archive::{ARCHIVED_PER_ENTRY_MAX, reads_record};
pub use record::snapshot::Archived;

/// The reply to a submission or charge request that changes nothing.
const UNCHANGED: Reply = Reply::Submitted { unchanged: true };

/// Bounds and back-offs. Part of the replicated state, so they are equal on every replica and
/// stored in snapshots. Tests use smaller ones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Config {
    /// The longest TTL that is granted. Chosen at the bootstrap and never changed: a restored
    /// ledger grants no lease until every lease that was granted since the backup has ended.
    pub ttl_max: TtlMs,
    pub answers_kept_max: usize,
    pub leases_per_session_max: usize,
    pub waiters_per_invoice_max: usize,
    pub waiters_per_session_max: usize,
    pub sessions_open_max: usize,
    pub sessions_ended_max: usize,
    pub audit_records_max: usize,
    pub retries_max: u32,
    pub retry_backoff_ms_min: u64,
    pub retry_backoff_ms_max: u64,
    pub doubt_backoff_ms_min: u64,
    pub doubt_backoff_ms_max: u64,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            ttl_max: TtlMs::MAX,
            answers_kept_max: ANSWERS_KEPT_MAX,
            leases_per_session_max: LEASES_PER_SESSION_MAX,
            waiters_per_invoice_max: WAITERS_PER_INVOICE_MAX,
            waiters_per_session_max: WAITERS_PER_SESSION_MAX,
            sessions_open_max: SESSIONS_OPEN_MAX,
            sessions_ended_max: SESSIONS_ENDED_MAX,
            audit_records_max: AUDIT_RECORDS_MAX,
            retries_max: RETRIES_MAX,
            retry_backoff_ms_min: RETRY_BACKOFF_MS_MIN,
            retry_backoff_ms_max: RETRY_BACKOFF_MS_MAX,
            doubt_backoff_ms_min: DOUBT_BACKOFF_MS_MIN,
            doubt_backoff_ms_max: DOUBT_BACKOFF_MS_MAX,
        }
    }
}

/// The replicated state. A clone shares the records until one side changes them. To write a
/// snapshot, another thread serializes a clone while this ledger applies new log entries.
#[derive(Clone)]
pub struct Ledger {
    config: Config,
    scalars: Scalars,
    sessions: SessionTable,
    /// The invoices in memory, and the ids that are only leased.
    invoices: InvoiceTable,
    /// The paused providers, each with the operator's reason.
    paused: BTreeMap<ProviderId, Evidence>,
    /// Set while charges are paused at all providers, with the name that stands for all of them.
    charges_paused: Option<(ProviderId, Evidence)>,
    /// The cluster version: the release that every node understands, from the last
    /// [`Command::FinishUpgrade`].
    release: u32,
    extension: LedgerExtension,
    /// The oldest snapshot format that can hold this state.
    format: u16,
    audit: AuditLog,
    archive: Archive,
    index: Index,
    /// The sum of the digests of all invoices, except for changes in `stale`. The state hash, by
    /// which replicas are compared, is computed from it.
    digests: u128,
    /// The invoices that have changed since `digests` was updated. Some may be removed by now.
    stale: Vec<InvoiceId>,
    context: ApplyContext,
}

/// The clocks, counters and switches of the ledger as a whole.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Scalars {
    ledger_id: Option<LedgerId>,
    now: ClusterTime,
    wall: WallTime,
    /// From the newest stamp; see [`Stamp::wall_jumped_ms`].
    wall_jumped_ms: i64,
    /// The newest fencing token in the cluster.
    token_last: FencingToken,
    /// Counts submitted invoices. Claims use the number to break ties.
    sequence_last: u64,
    /// Counts waiting requests. Their numbers order each invoice's queue.
    ticket_last: u64,
    /// False after a restore, or a bootstrap that may follow earlier charges, until an operator
    /// allows charges.
    charges_allowed: bool,
    /// No lease is granted before this time.
    grants_from: ClusterTime,
    /// An attempt that opens before this time may get an idempotency key that was used before a
    /// restore, and that the provider may still know.
    old_keys_until: ClusterTime,
    /// Counts the unexpected charges, each of which has put its invoice into REVIEW.
    charge_alarms: u64,
    /// Counts the calls of [`Ledger::apply`].
    applies: u64,
}

/// Working data of one `apply`. Empty between two calls.
#[derive(Clone)]
struct ApplyContext {
    actor: Actor,
    ledger_actor: Actor,
    /// Who tells the facts of the current command.
    origin: Origin,
    act: ActContext,
    /// For the audit log: why the current change of money voids a payment.
    evidence: Option<Evidence>,
    alarms: Vec<Alarm>,
    /// Changed records, whose invariants are checked in debug builds.
    invoices: Vec<InvoiceId>,
    /// For `list_changed`: the changed records.
    changing: Vec<InvoiceId>,
    /// Invoices whose lease has ended, for `serve_freed_invoices`.
    freed: Vec<InvoiceId>,
    /// For `follow_shared_payments`: the new transfers, and the new payments of other programs.
    money_in: Vec<(InvoiceId, Reference)>,
    /// For `follow_shared_payments`: the invoices whose debt is new or corrected, or on which more
    /// is due than before.
    newly_due: Vec<InvoiceId>,
    /// For `follow_shared_payments`: the invoices whose shared payments a change concerns.
    sharing: BTreeSet<InvoiceId>,
    /// For `announce_changed`: the changed records that are more than a leased id.
    changed_debts: Vec<InvoiceId>,
    events: CommandEvents,
    archived: Vec<ArchivedInvoice>,
    archived_audit: Vec<ArchivedAudit>,
    /// Archived invoices that this log entry has put back into memory, with their record numbers.
    put_back: Vec<(InvoiceId, u64)>,
    scratch: Vec<u8>,
}

/// What the current [`Command::Act`] adds to the rule that it runs.
#[derive(Clone, Default)]
struct ActContext {
    confirmed: bool,
    /// The date of an entry that names none.
    at: Option<WallTime>,
    day: Option<Day>,
    even_if_paid: bool,
    /// The act names the version that its operator has seen, so it is no late copy.
    has_version: bool,
    /// The cancellation may be a late copy of one that a person has lifted.
    may_be_repeat: bool,
}

impl ApplyContext {
    fn new() -> Self {
        let ledger_actor = Actor::ledger();
        Self {
            actor: ledger_actor.clone(),
            ledger_actor,
            origin: Origin::Program,
            act: ActContext::default(),
            evidence: None,
            alarms: Vec::new(),
            invoices: Vec::new(),
            changing: Vec::new(),
            freed: Vec::new(),
            money_in: Vec::new(),
            newly_due: Vec::new(),
            sharing: BTreeSet::new(),
            changed_debts: Vec::new(),
            events: CommandEvents::default(),
            archived: Vec::new(),
            archived_audit: Vec::new(),
            put_back: Vec::new(),
            scratch: Vec::new(),
        }
    }
}

impl Ledger {
    /// Creates an empty ledger. It refuses every command but Tick and those of an upgrade until
    /// [`crate::Bootstrap`] is applied.
    #[must_use]
    pub fn new(config: Config) -> Self {
        Self {
            config,
            scalars: Scalars::default(),
            sessions: SessionTable::default(),
            invoices: InvoiceTable::default(),
            paused: BTreeMap::new(),
            charges_paused: None,
            release: 1,
            extension: LedgerExtension::default(),
            format: FORMAT_OLDEST,
            audit: AuditLog::default(),
            archive: Archive::default(),
            index: Index::default(),
            digests: 0,
            stale: Vec::new(),
            context: ApplyContext::new(),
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
        let time_before = self.scalars.now;
        self.scalars.applies += 1;
        self.scalars.wall = stamp.wall;
        self.scalars.wall_jumped_ms = stamp.wall_jumped_ms;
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
            self.advance(proposed);
        }
        for (nth, session) in kept {
            results[nth] = Some(billing_leases::keep_alive(self, session));
        }
        if !rule!(TimeAdvancesBeforeKeepAlives) {
            self.advance(proposed);
        }
        self.expire();
        self.announce_changed();
        self.note_untold_changes();
        let mut failed_self_checks = Vec::new();
        for (nth, (actor, command)) in batch.iter().enumerate() {
            if results[nth].is_none() {
                self.context.actor = actor.clone();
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
        self.context.actor = self.context.ledger_actor.clone();
        let results = results
            .into_iter()
            .map(|result| result.expect("one of the two loops sets each result"))
            .collect();
        self.list_changed();
        self.archive_settled();
        self.archive_excess_audit(time_before);
        self.pack_again(batch);
        self.finish(time_before);
        Applied {
            results,
            archived: std::mem::take(&mut self.context.archived),
            archived_audit: std::mem::take(&mut self.context.archived_audit),
            answers: self.sessions.finish_entry(),
            alarms: std::mem::take(&mut self.context.alarms),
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
        if self.release < JOURNAL {
            return self.run_as_released(command);
        }
        let had_one_sum = self.has(Addition::OneSum);
        let result = self.run_and_note(command);
        if !had_one_sum && self.has(Addition::OneSum) {
            self.convert_own_invoices();
        }
        self.context.origin = Origin::Program;
        self.context.act = ActContext::default();
        self.context.evidence = None;
        self.follow_versions();
        self.follow_shared_payments();
        result.map(|reply| self.add_next_call(command, reply))
    }

    /// Passes a command to today's rule for it.
    fn run_rule(&mut self, command: &Command) -> Result<Reply, Rejection> {
        match command {
            Command::Bootstrap(bootstrap) => self.bootstrap(bootstrap),
            Command::BootstrapWithin(within) => self.bootstrap_within(within),
            Command::BootstrapNamed(named) => self.bootstrap_named(named),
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
                self.on_invoice_or_new(&record.invoice, &**record, Self::record_entry)
            }
            Command::ReportRow(report) => {
                self.on_invoice_or_new(&report.submit.invoice, &**report, Self::report_row)
            }
            Command::ReportRise(rise) => {
                self.on_invoice(&rise.report.submit.invoice, &**rise, Self::report_rise)
            }
            Command::ReportReading(report) => self
                .with_invoice_or_new(&report.submit.invoice, |ledger, invoice| {
                    ledger.report_reading(invoice, report, &[])
                }),
            Command::ReportReadingWithLines(with) => self
                .with_invoice_or_new(&with.report.submit.invoice, |ledger, invoice| {
                    ledger.report_reading(invoice, &with.report, &with.lines)
                }),
            Command::ReportVoidRow(report) => self.report_void_row(report),
            Command::RecordMoney(money) => self.record_money(money),
            Command::RecordCustomerPayment(report) => self.record_customer_payment(report),
            Command::SplitPayment(split) => self.split_payment(split, false),
            Command::RegisterSource(register) => self.register_source(register, false),
            Command::RegisterSourceWithPayments(register) => self.register_source(register, true),
            Command::StateDebt(debt) => {
                self.on_invoice_or_new(&debt.submit.invoice, &**debt, Self::state_debt)
            }
            Command::StateOpenAmount(debt) => {
                self.on_invoice_or_new(&debt.submit.invoice, &**debt, Self::state_open_amount)
            }
            Command::ReportMissingMethod(submit) => {
                self.on_invoice_or_new(&submit.invoice, &**submit, Self::report_missing_method)
            }
            Command::SubmitInvoice(submit) => {
                self.on_invoice_or_new(&submit.invoice, submit, Self::submit)
            }
            Command::SubmitOrCorrect(submit) => {
                let debt = StateDebt::new(submit.clone(), Owner::Operator);
                self.on_invoice_or_new(&submit.invoice, &debt, Self::state_debt)
            }
            Command::CancelDebt(debt) => {
                self.on_invoice_or_new(&debt.cancel.invoice, debt, Self::cancel_debt)
            }
            Command::HoldInvoice(hold) => self.on_record(&hold.postpone.invoice, hold, Self::hold),
            Command::PostponeInvoice(postpone) => {
                self.on_invoice(&postpone.invoice, postpone, Self::postpone)
            }
            Command::RetryInvoice(retry) => self.on_invoice(&retry.invoice, retry, Self::retry),
            Command::RetryWithDefaultMethod(retry) => {
                self.on_invoice(&retry.invoice, retry, Self::retry_with_default_method)
            }
            Command::PauseCharges(pause) => Ok(self.pause_charges(pause)),
            Command::FinishUpgrade(finish) | Command::StartRelease(finish) => {
                Ok(self.finish_upgrade(finish))
            }
            Command::WithRecords(with) => self.with_records(with),
            Command::MarkInvoicePaid(mark) => self.on_invoice(&mark.invoice, mark, Self::mark_paid),
            Command::WithdrawInvoice(cancel) => {
                self.on_invoice(&cancel.invoice, &cancel.into(), Self::withdraw_invoice)
            }
            Command::StrikePayment(strike) => self.strike(strike),
            Command::Act(act) => self.act(act),
            Command::ReportDisputeStage(report) => {
                self.on_invoice(&report.invoice, &**report, Self::report_dispute_stage)
            }
            Command::LowerDispute(lower) => {
                self.on_invoice(&lower.invoice, &**lower, Self::lower_dispute)
            }
            Command::ReportOnPayment(report) => {
                self.on_invoice(&report.invoice, &**report, Self::report_on_payment)
            }
            Command::ReportLostChange(report) => {
                self.on_invoice_or_new(&report.invoice, &**report, Self::report_lost_change)
            }
            // `run_and_note` stores the cause.
            Command::ReportUnpaid(report) => self.run_rule(&report.step.command()),
            Command::RetryWithNewMethod(retry) => {
                self.on_invoice(&retry.invoice, retry, Self::retry_with_new_method)
            }
            Command::AnnounceNeeds(ids) => Ok(self.announce_needs(ids)),
            Command::ReportFinding(finding) => self.report_finding(finding),
            Command::EndFinding(end) => Ok(self.end_finding(end)),
            Command::ForgetObject(forget) => {
                self.on_invoice(&forget.invoice, forget, Self::forget_object)
            }
            Command::CancelInvoice(cancel) => {
                self.on_invoice(&cancel.invoice, &cancel.into(), Self::cancel)
            }
            Command::RequeueInvoice(requeue) => {
                self.on_invoice(&requeue.invoice, requeue, Self::requeue)
            }
            Command::BeginCharge(begin) => {
                self.on_record(&begin.invoice, begin, |ledger, invoice, begin| {
                    ledger.begin_attempt(invoice, begin, None)
                })
            }
            Command::BeginPayment(payment) => self.on_record(
                &payment.begin.invoice,
                payment,
                |ledger, invoice, payment| {
                    ledger.begin_attempt(invoice, &payment.begin, Some(payment.amount))
                },
            ),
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
                .with_invoice_or_new(&finish.key.invoice, |ledger, invoice| {
                    ledger.finish_own_charge(invoice, finish, false)
                }),
            Command::EndOwnFunction(finish) => self
                .with_invoice_or_new(&finish.key.invoice, |ledger, invoice| {
                    ledger.finish_own_charge(invoice, finish, true)
                }),
            Command::ReportPayment(news) => self
                .with_invoice_or_new(&news.invoice, |ledger, invoice| {
                    ledger.report_payment(invoice, news, None)
                }),
            Command::ReportPaymentOfDay(report) => self
                .with_invoice_or_new(&report.news.invoice, |ledger, invoice| {
                    ledger.report_payment(invoice, &report.news, Some(report.day))
                }),
            Command::AnswerLookUp(found) => {
                self.on_invoice_or_new(&found.key.invoice, &**found, Self::answer_look_up)
            }
            Command::GiveBack(back) => {
                self.on_invoice_or_new(&back.invoice, back, Self::take_permission_back)
            }
            Command::ResolveByExport(export) => {
                self.on_invoice_or_new(&export.key.invoice, &**export, Self::resolve_by_export)
            }
            Command::QuestionPayment(question) => {
                self.on_invoice(&question.invoice, &**question, Self::question_shared_id)
            }
            Command::PaymentsChecked(index) => Ok(self.note_payments_checked(*index)),
            Command::ChangeOwnInvoice(change) => self.change_own_invoice(change),
            Command::RequestCharge(request) => self
                .with_invoice_or_new(&request.submit.invoice, |ledger, invoice| {
                    ledger.request_charge(invoice, request, None)
                }),
            Command::RequestAmount(exact) => {
                self.with_invoice_or_new(&exact.request.submit.invoice, |ledger, invoice| {
                    ledger.request_charge(invoice, &exact.request, Some(exact.amount))
                })
            }
            Command::RequestLowerAmount(request) => self.on_invoice_or_new(
                &request.submit.invoice,
                &**request,
                Self::request_lower_amount,
            ),
            Command::ReportRepeat(report) => {
                self.on_invoice(&report.invoice, &**report, Self::report_repeat)
            }
            Command::OpenCustomerAttempt(open) => {
                self.on_invoice(&open.invoice, open, Self::open_customer_attempt)
            }
            Command::AttachProviderObject(attach) => {
                self.on_record(&attach.invoice, attach, Self::attach)
            }
            Command::SettleCharge(settle) => {
                self.on_invoice_or_new(&settle.invoice, &**settle, Self::settle)
            }
            Command::ResolveCharge(resolve) => {
                self.on_invoice_or_new(&resolve.invoice, &**resolve, Self::resolve)
            }
            Command::ForceRelease(force) => {
                self.on_record(&force.invoice, force, Self::force_release)
            }
            Command::PauseProvider(pause) => self.pause_provider(pause),
            Command::AllowCharges(allow) => Ok(self.allow_charges(allow)),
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
            self.context.freed.is_empty(),
            "serve_freed_invoices must run after a lease has ended"
        );
        debug_assert!(
            self.context.newly_due.is_empty(),
            "follow_shared_payments must run after money has become due"
        );
        self.rehash_if_many();
        if cfg!(debug_assertions) {
            let full = self.scalars.applies.is_multiple_of(FULL_CHECK_EVERY);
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
        self.context.changed_debts.clear();
        self.context.events.clear();
        self.context.invoices.clear();
    }

    /// Appends an audit record that is not about an invoice.
    fn append_ledger_audit(&mut self, what: AuditEvent) {
        self.append_audit(what, None, FencingToken::NONE, None);
    }

    /// Writes the record that [`crate::AuditRecord::decision`] reads. `words` are a clause in lower
    /// case.
    fn audit_decision(&mut self, id: &InvoiceId, words: &str) {
        let reason = Detail::stored(words);
        self.append_audit(
            AuditEvent::Postponed { reason },
            Some(id),
            FencingToken::NONE,
            None,
        );
    }

    /// Appends one audit record. Its actor is the sender of the current command.
    fn append_audit(
        &mut self,
        what: AuditEvent,
        invoice: Option<&InvoiceId>,
        token: FencingToken,
        number: Option<AttemptNumber>,
    ) {
        if !rule!(EveryGrantAudited) && matches!(what, AuditEvent::Acquired { .. }) {
            return;
        }
        if let Some(invoice) = invoice
            && !what.is_silent()
        {
            self.context.events.tell(invoice, what.entry());
        }
        let key = match (&self.scalars.ledger_id, number, invoice) {
            (Some(ledger), Some(number), Some(invoice)) => Some(IdempotencyKey {
                ledger: ledger.clone(),
                number,
                invoice: invoice.clone(),
            }),
            (None, _, _) | (_, None, _) | (_, _, None) => None,
        };
        let facts = RecordFields {
            at: self.scalars.now,
            wall: self.scalars.wall,
            actor: &self.context.actor,
            what: &what,
            invoice,
            token,
            key: key.as_ref(),
        };
        let dropped = self.audit.push(&facts, self.audit_bound());
        if self.has(Addition::Archive) {
            self.context.archived_audit.extend(dropped);
        }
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
                let ledger = self.scalars.ledger_id.as_ref();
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
