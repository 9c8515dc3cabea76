//! One instance of the application. It submits every invoice, calls the client's block for each id
//! that `run` hands it, passes webhooks on, and leaves every decision to the ledger. Its webhook
//! handler and the jobs of some invoices call the block too, so that callers race.
//!
//! During the faults, its charge function also fails, panics, stalls, is cancelled or killed, and
//! leaves its request to a task. Its look-up then fails or is slow.

use std::panic::{AssertUnwindSafe, resume_unwind};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use billing_client::v1::{ChargeReason, ChargeState};
use billing_client::{
    AcquireOptions, ChargeOutcome, ChargeResult, Client, Failure, LeaseGuard, LookUp,
    LookUpOutcome, Permission, RunOptions,
};
use billing_env::{Clock, Env, within};
use futures::FutureExt;
use futures::future::try_join_all;

use super::answers;
use super::books::Request;
use super::company::{Company, Mishap, Phase, RunningFunction};
use super::debt::{Change, Debt, Job};
use super::events::Event;
use super::lost_replies::LossyNet;
use super::provider::Delivery;
use super::setup::{
    Fallible, PROVIDER, Search, Setup, TTL, UNSEARCHED_PROVIDER, failure, named_outcome_of,
    no_answer, not_sent, outcome_of,
};
use crate::machines::{DRIFT_DECLARED, Machine, endpoints};

/// With keys, the longest stall after which the function still sends. A stall until the provider
/// has forgotten the key can charge twice: see own-payments.md. Without keys, it may have any length.
const STALL_WITH_KEYS_MAX: Duration = Duration::from_secs(4);
/// Long enough for a person to say "not charged" meanwhile.
const CUT_OFF_FOR: Duration = Duration::from_secs(16);
const SCAN_EVERY: Duration = Duration::from_millis(100);
const SUBMISSION_CHECKED_EVERY: Duration = Duration::from_millis(500);
/// The chance of each of the faults that an instance brings on itself.
const FAULT_ONE_IN: u64 = 16;
/// The chance that a call of the block gets a time limit which it seldom keeps.
const CANCELLED_ONE_IN: u64 = 9;
/// The chance that a call lacks the fee, as if it had read a lagging replica.
const OLD_DATA_ONE_IN: u64 = 3;

/// The machine of one instance.
pub struct Instance {
    machine: Machine,
    /// Which of an invoice's setups is this instance's.
    position: usize,
    nodes: u64,
    company: Arc<Company>,
    processes_started: AtomicU64,
}

impl Instance {
    pub fn new(machine: Machine, position: usize, nodes: u64, company: Arc<Company>) -> Instance {
        Instance {
            machine,
            position,
            nodes,
            company,
            processes_started: AtomicU64::new(0),
        }
    }

    /// Runs one process, and fails if a `run` does. It remembers nothing of earlier processes.
    pub async fn run(self: Arc<Instance>) -> turmoil::Result {
        while self.company.is_stopped() {
            self.machine.clock.sleep(SCAN_EVERY).await;
        }
        let net = LossyNet::new(self.machine.clone(), self.company.clone());
        let env = Env {
            net: Arc::new(net.clone()),
            ..self.machine.env()
        };
        let client = Client::builder()
            .endpoints(endpoints(self.nodes))
            .env(env)
            .drift(DRIFT_DECLARED)
            .build()?;
        let number = self.processes_started.fetch_add(1, Ordering::Relaxed);
        let process = Rc::new(Process {
            holder: format!("{}/{number}", self.machine.name),
            machine: self.machine.clone(),
            position: self.position,
            company: self.company.clone(),
            client,
            net,
        });
        tokio::task::spawn_local(process.clone().start_tasks());
        let runs = ["", PROVIDER, UNSEARCHED_PROVIDER].map(|provider| {
            let options = RunOptions::default().provider(provider);
            process.client.run(|id| process.handle_due(id), options)
        });
        try_join_all(runs).await?;
        Err("run has returned without a stop".into())
    }
}

struct Process {
    holder: String,
    machine: Machine,
    /// Which of an invoice's setups is this instance's.
    position: usize,
    company: Arc<Company>,
    client: Client,
    net: LossyNet,
}

/// One call of the block.
struct Call<'a> {
    debt: &'a Debt,
    setup: Setup,
    /// The instance has read the invoice with its fee.
    has_fee: bool,
    /// Its true time.
    asked_at: Duration,
}

impl Process {
    /// Starts the tasks of each new invoice and each webhook.
    async fn start_tasks(self: Rc<Process>) {
        let mut known = 0;
        loop {
            for debt in self.company.debts_after(known) {
                if let Some(Change::Cancellation(after)) = debt.change {
                    tokio::task::spawn_local(self.clone().cancel(debt.clone(), after));
                }
                if let Some(job) = debt.job {
                    tokio::task::spawn_local(self.clone().run_job(debt.clone(), job));
                }
                tokio::task::spawn_local(self.clone().keep_submitted(debt));
                known += 1;
            }
            for delivery in self.company.provider.deliver() {
                tokio::task::spawn_local(self.clone().handle_webhook(delivery));
            }
            self.machine.clock.sleep(SCAN_EVERY).await;
        }
    }

    /// Submits the invoice, and later its fee. It also repeats that as a daily job does, but only
    /// during the faults, so that no repeat can hide an invoice which the queue has lost.
    async fn keep_submitted(self: Rc<Process>, debt: Debt) {
        let Machine { clock, random, .. } = &self.machine;
        self.wait_for_early_payment(&debt).await;
        loop {
            clock.sleep(random.between_ms(0, 600)).await;
            let has_fee = self.reads_fee(&debt);
            let submission = debt.submission(&debt.setups[self.position], has_fee);
            match self.client.submit_own_invoice(submission).await {
                Ok(invoice) => self.note_fee(&debt, has_fee, &invoice.state.unwrap_or_default()),
                Err(failure) => {
                    let id = &debt.id;
                    self.company
                        .note(format_args!("a submission of {id} fails: {failure}"));
                    continue;
                }
            }
            let again_at = clock.boottime() + random.between_ms(8_000, 30_000);
            while self.company.has_fee(&debt) == has_fee {
                if self.company.phase() == Phase::Faults && clock.boottime() >= again_at {
                    self.count(Event::SubmittedAgain, &debt);
                    break;
                }
                clock.sleep(SUBMISSION_CHECKED_EVERY).await;
            }
        }
    }

    /// The handler of `run`.
    async fn handle_due(&self, id: String) -> Fallible<()> {
        self.company
            .note(format_args!("{} hears that {id} is due", self.holder));
        let debt = self.company.debt(&id).ok_or("no such invoice")?;
        self.wait_for_early_payment(&debt).await;
        let result = self.collect(&debt, self.reads_fee(&debt)).await;
        result.ok_or("the call has failed")?;
        Ok(())
    }

    async fn handle_webhook(self: Rc<Process>, delivery: Delivery) {
        let invoice = &delivery.invoice;
        match self.client.report_payment(delivery.news.clone()).await {
            Ok(state) => {
                let reason = state.reason();
                self.company
                    .note(format_args!("a webhook of {invoice} leaves {reason:?}"));
                self.company.provider.acknowledge(&delivery);
                if reason != ChargeReason::Paid {
                    self.company.note_change(invoice);
                }
                if let Some(debt) = self.company.debt(invoice).filter(|_| self.happens(3)) {
                    self.wait_for_early_payment(&debt).await;
                    self.collect(&debt, self.reads_fee(&debt)).await;
                }
            }
            Err(failure) => {
                self.company
                    .note(format_args!("a webhook of {invoice} fails: {failure}"));
            }
        }
    }

    /// Cancels the invoice once its time has come, and repeats that until the ledger answers. The
    /// instances go on calling the block, as they would with old data.
    async fn cancel(self: Rc<Process>, debt: Debt, after: Duration) {
        while self.company.phase() == Phase::Faults && self.company.told_at(&debt).is_none() {
            if self.company.is_older(&debt, after) {
                match self.client.cancel_own_invoice(&debt.id, "void").await {
                    Ok(invoice) => {
                        if invoice.total_minor == 0 {
                            self.count(Event::CancelledBeforeBegin, &debt);
                        } else if invoice.state.unwrap_or_default().reason()
                            != ChargeReason::Cancelled
                        {
                            self.count(Event::CancelledDuringCharge, &debt);
                        }
                        self.company.note_told(&debt);
                    }
                    Err(Failure::Rejected(_)) => return,
                    Err(Failure::NotApplied(_) | Failure::Unknown(_)) => {}
                }
            }
            self.machine.clock.sleep(SCAN_EVERY).await;
        }
    }

    /// Notes what the ledger has made of a call or a submission that may have the fee.
    fn note_fee(&self, debt: &Debt, has_fee: bool, state: &ChargeState) {
        if !has_fee || self.company.told_at(debt).is_some() {
            return;
        }
        self.company.note_told(debt);
        let calls = self.company.calls();
        let newest = calls.iter().rfind(|call| call.invoice == debt.id);
        if newest.is_none_or(|call| call.amount != debt.amount) {
            return;
        }
        match state.reason() {
            ChargeReason::Paid => self.count(Event::FeeCameAfterPayment, debt),
            ChargeReason::Held | ChargeReason::Pending | ChargeReason::OutcomeUnknown => {
                self.count(Event::FeeCameDuringAttempt, debt);
            }
            _ => {}
        }
    }

    /// Calls for the invoice again and again, whatever the queue says.
    async fn run_job(self: Rc<Process>, debt: Debt, job: Job) {
        let clock = &self.machine.clock;
        self.wait_for_early_payment(&debt).await;
        let mut pause = self.machine.random.between_ms(0, 300);
        loop {
            clock.sleep(pause).await;
            pause = self.machine.random.between_ms(500, 2_000);
            let changes = self.company.changes(&debt);
            let has_fee = self.reads_fee(&debt);
            let Some(result) = self.collect(&debt, has_fee).await else {
                continue;
            };
            if job == Job::Polls && !result.is_paid() {
                pause *= match result.state.reason() {
                    ChargeReason::OutcomeUnknown | ChargeReason::Pending => 2,
                    ChargeReason::NeedsPerson | ChargeReason::Cancelled => 5,
                    _ => 1,
                };
                continue;
            }
            let changed = async {
                while self.company.changes(&debt) == changes
                    && self.company.has_fee(&debt) == has_fee
                {
                    clock.sleep(pause).await;
                }
            };
            match result.call_again_in() {
                Some(wait) => within(clock, wait, changed).await.unwrap_or_default(),
                None => changed.await,
            }
        }
    }

    /// Calls the block once, and acts on its result. None: the call has failed.
    async fn collect(&self, debt: &Debt, has_fee: bool) -> Option<ChargeResult> {
        let call = Call {
            debt,
            setup: debt.setups[self.position],
            has_fee,
            asked_at: self.machine.record.now(),
        };
        let result = self.call_block(&call).await?;
        if result.state.reason() == ChargeReason::Outdated {
            self.count(Event::OutdatedCallRefused, debt);
        }
        self.note_fee(debt, has_fee, &result.state);
        self.react(debt, &result.state).await;
        Some(result)
    }

    /// Whether a read of the invoice shows its fee.
    fn reads_fee(&self, debt: &Debt) -> bool {
        self.company.has_fee(debt) && !self.happens(OLD_DATA_ONE_IN)
    }

    async fn wait_for_early_payment(&self, debt: &Debt) {
        while debt.early_payment.is_some() && !self.shows_early_payment(debt) {
            self.machine.clock.sleep(SCAN_EVERY).await;
        }
    }

    /// Whether the ledger can know the payment from elsewhere: each look-up lists it, or the
    /// application has reported it.
    fn shows_early_payment(&self, debt: &Debt) -> bool {
        if debt.is_always_listed() {
            self.company.is_older(debt, debt.lag)
        } else {
            self.company.provider.is_announced(debt)
        }
    }

    /// Answers the ledger's question or retries the invoice, if this application does that.
    async fn react(&self, debt: &Debt, state: &ChargeState) {
        let retries = debt.change == Some(Change::Retry) && self.company.phase() == Phase::Faults;
        match state.reason() {
            ChargeReason::OutcomeUnknown => {
                answers::answer_as_application(&self.client, &self.company, debt, state).await;
            }
            ChargeReason::NeedsPerson | ChargeReason::Cancelled if retries => {
                // Even a call that fails may have retried the invoice.
                drop(self.client.retry_own_invoice(&debt.id, "new-card").await);
                self.company.note_change(&debt.id);
            }
            _ => {}
        }
    }

    /// Calls the block once. None: the call has failed, has panicked or was cancelled.
    async fn call_block(&self, call: &Call<'_>) -> Option<ChargeResult> {
        let debt = call.debt;
        let mut charge = self.company.charge_of(debt, &call.setup, call.has_fee);
        let lease = self.maybe_acquire(debt).await;
        if let Some(lease) = &lease {
            charge = charge.under_lease(lease.token());
        }
        let mut ended_token = None;
        let mut is_in_function = false;
        let send = async |permission: Permission| {
            if lease.is_some() {
                self.count(Event::PermissionUnderAcquiredLease, debt);
            }
            is_in_function = true;
            let returned = self.charge(call, &permission).await;
            is_in_function = false;
            ended_token = returned.is_ok().then(|| permission.token().0);
            returned
        };
        let block = async {
            let client = &self.client;
            if call.setup.look_up.is_some() {
                let look_up = |asked| self.look_up(call, asked);
                client
                    .charge_once_with_look_up(&charge, &self.holder, send, look_up)
                    .await
            } else {
                client.charge_once(&charge, &self.holder, send).await
            }
        };
        let block = AssertUnwindSafe(block).catch_unwind();
        let ended = if self.happens(CANCELLED_ONE_IN) {
            // This hits the Begin, the look-up, the function or the report.
            let limit = self.machine.random.between_ms(1, 80);
            within(&self.machine.clock, limit, block).await
        } else {
            Some(block.await)
        };
        if ended.is_none() && is_in_function {
            self.count(Event::FunctionCancelled, debt);
        }
        let result = ended?.ok()?.ok()?;
        if let Some(token) = ended_token {
            self.company.note_reported(token);
        }
        Some(result)
    }

    /// Acquires the lease before some of the calls. Begin takes it in the others.
    async fn maybe_acquire(&self, debt: &Debt) -> Option<LeaseGuard> {
        if self.machine.random.below(8) > 0 {
            return None;
        }
        let options = AcquireOptions::default().ttl(TTL);
        let acquired = self.client.acquire(&debt.id, &self.holder, options).await;
        acquired.ok()
    }

    /// The application's look-up.
    async fn look_up(&self, call: &Call<'_>, asked: LookUp) -> Fallible<LookUpOutcome> {
        let debt = call.debt;
        if self.happens(8) {
            self.count(Event::LookUpRaised, debt);
            return Err("the provider's search is down".into());
        }
        let books = self.company.provider.books(debt);
        let found = call.setup.search(&books, &asked, debt.lag);
        if call.setup.look_up == Some(Search::Blind) && books.paid().is_some() {
            self.count(Event::LookUpWasBlind, debt);
        } else if found != call.setup.search(&books, &asked, Duration::ZERO) {
            self.count(Event::LookUpLagged, debt);
        }
        let holder = &self.holder;
        let name = asked.key().or(asked.reference()).unwrap_or_default();
        self.company
            .note(format_args!("{holder} finds for {name}: {found:?}"));
        if call.setup.ignores_key(&found) && !self.company.was_permitted(name) {
            self.machine.record.misanswered(name);
        }
        let takes = if self.happens(6) {
            self.count(Event::LookUpAnsweredLate, debt);
            self.machine.random.between_ms(1_000, 12_000)
        } else {
            self.machine.random.between_ms(1, 40)
        };
        self.machine.clock.sleep(takes).await;
        match &found {
            LookUpOutcome::Charged { .. } => self.count(Event::LookUpFoundCharge, debt),
            LookUpOutcome::Pending { .. } => self.count(Event::LookUpFoundPending, debt),
            LookUpOutcome::Returned { .. } => self.count(Event::LookUpFoundReturn, debt),
            LookUpOutcome::Refunded { .. } => self.count(Event::LookUpFoundRefund, debt),
            LookUpOutcome::Failed { failure: why, .. } if *why == failure().never() => {
                self.count(Event::LookUpFoundFinalFailure, debt);
            }
            LookUpOutcome::Failed { .. } => self.count(Event::LookUpFoundFailure, debt),
            LookUpOutcome::All(all) if all.len() > 1 => self.count(Event::LookUpListed, debt),
            _ => {}
        }
        Ok(found)
    }

    /// The application's charge function.
    async fn charge(&self, call: &Call<'_>, permission: &Permission) -> Fallible<ChargeOutcome> {
        let debt = call.debt;
        let key = permission.key();
        let request = call.setup.request(permission);
        let running = self
            .company
            .enter_function(debt, &call.setup, permission, call.asked_at);
        let holder = &self.holder;
        self.company.note(format_args!("{holder} may send {key}"));
        if debt.job.is_none() {
            self.count(Event::PermissionWithoutJob, debt);
        }
        if debt.states_limit {
            self.count(Event::PermissionWithLimit, debt);
        }
        if permission.is_continued() {
            self.count(Event::ContinuedWithKey, debt);
        } else if self.net.has_lost(key) {
            self.count(Event::PermissionFromRepeatedBegin, debt);
        }
        self.maybe_fail(debt)?;
        if self.happens(FAULT_ONE_IN) {
            self.send_late(call, request, running);
            return Err("the task has not answered in time".into());
        }
        let outcome = self.send(call, permission, request).await;
        self.company
            .note(format_args!("{holder} has for {key}: {outcome:?}"));
        self.maybe_fail(debt)?;
        if self.happens(FAULT_ONE_IN) {
            self.suffer(Mishap::Stopped).await;
        }
        match outcome {
            ChargeOutcome::Charged { .. } | ChargeOutcome::Pending { .. }
                if self.happens(FAULT_ONE_IN) =>
            {
                let event = if call.setup.keys_honoured.is_some() {
                    Event::KilledAfterChargeWithKeys
                } else {
                    Event::KilledAfterChargeWithoutKeys
                };
                self.count(event, debt);
                self.suffer(Mishap::Killed).await;
            }
            ChargeOutcome::Charged { .. } if !debt.learns_ids => {
                return Ok(ChargeOutcome::charged(""));
            }
            ChargeOutcome::Pending { .. } => self.count(Event::Pending, debt),
            ChargeOutcome::Declined { .. } => self.count(Event::Declined, debt),
            ChargeOutcome::PaymentFailed { .. } => self.count(Event::DeclineNamedPayment, debt),
            ChargeOutcome::NotSent { .. } => self.count(Event::NotSent, debt),
            ChargeOutcome::NoAnswer(_) => self.count(Event::NoAnswer, debt),
            _ => {}
        }
        Ok(outcome)
    }

    /// Checks the time, and sends. The process may stall between the two.
    async fn send(
        &self,
        call: &Call<'_>,
        permission: &Permission,
        request: Request,
    ) -> ChargeOutcome {
        let debt = call.debt;
        let provider = &self.company.provider;
        if self.happens(FAULT_ONE_IN) || !permission.may_send() {
            return not_sent("no connection in time");
        }
        if self.happens(FAULT_ONE_IN) {
            let checked_at = self.machine.clock.boottime();
            self.suffer(Mishap::Stopped).await;
            let stall = self.machine.clock.boottime().since(checked_at);
            if call.setup.keys_honoured.is_some() && stall > STALL_WITH_KEYS_MAX {
                return not_sent("stalled");
            }
            if !permission.may_send() {
                self.count(Event::SentAfterWindow, debt);
            }
        }
        let response = provider.send(debt, request).await;
        // A process that is stopped reads no response.
        let on_its_way = self.machine.random.between_ms(1, 40);
        self.machine.clock.sleep(on_its_way).await;
        if response.is_err() && debt.has_retrying_library {
            self.count(Event::LibraryHidRequest, debt);
            return not_sent("the last retry has found no connection");
        }
        self.machine.record.sent(&self.holder, permission.key());
        match response {
            Ok(payment) if debt.learns_ids => named_outcome_of(&payment),
            Ok(payment) => outcome_of(&payment),
            Err(_) => no_answer(),
        }
    }

    /// Starts a task that sends the request after the function has ended, unless the process dies
    /// first. Without keys, that may be long after the time in flight.
    fn send_late(&self, call: &Call<'_>, request: Request, running: RunningFunction) {
        let has_keys = call.setup.keys_honoured.is_some();
        let latest_ms = if has_keys { 3_000 } else { 25_000 };
        let delay = self.machine.random.between_ms(500, latest_ms);
        let debt = call.debt.clone();
        let company = self.company.clone();
        let clock = self.machine.clock.clone();
        let started_at = clock.boottime();
        tokio::task::spawn_local(async move {
            clock.sleep(delay).await;
            if !has_keys || clock.boottime().since(started_at) <= STALL_WITH_KEYS_MAX {
                company.count(Event::RequestLeftLate, &debt);
                drop(company.provider.send(&debt, request));
            }
            drop(running);
        });
    }

    /// Now and then returns an error or panics, as a bug in the application would.
    fn maybe_fail(&self, debt: &Debt) -> Result<(), &'static str> {
        if !self.happens(FAULT_ONE_IN) {
            return Ok(());
        }
        if self.machine.random.below(3) == 0 {
            self.count(Event::FunctionPanicked, debt);
            // Unlike `panic!`, this does not call the hook that reports a broken assertion.
            resume_unwind(Box::new("a bug in the application"));
        }
        self.count(Event::FunctionFailed, debt);
        if self.machine.random.below(2) == 0 {
            // The report of unknown may then come after a person's answer.
            self.net.cut_for(CUT_OFF_FOR);
        }
        Err("a bug in the application")
    }

    /// Lets the driver kill or stop this process here. Returns when a stop is over.
    async fn suffer(&self, mishap: Mishap) {
        self.company.ask_for(&self.machine.name, mishap);
        self.machine.clock.sleep(Duration::from_millis(3)).await;
    }

    /// Decides whether a fault with this chance happens now.
    fn happens(&self, one_in: u64) -> bool {
        self.company.phase() == Phase::Faults && self.machine.random.below(one_in) == 0
    }

    fn count(&self, event: Event, debt: &Debt) {
        self.company.count(event, debt);
    }
}
