//! One instance of the application. It calls `Client::charge_once` for every invoice until that is
//! paid, and leaves every decision to the block. During the faults, its charge function also fails,
//! panics, stalls, and is cancelled or killed.

use std::panic::{AssertUnwindSafe, resume_unwind};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use billing_client::v1::{ChargeReason, ChargeState};
use billing_client::{AcquireOptions, ChargeOutcome, Client, LeaseGuard, OwnCharge, Permission};
use billing_env::{Clock, Env, within};
use futures::FutureExt;

use super::answers;
use super::company::{Company, Debt, Event, IN_FLIGHT, Mishap, Phase, SEND_WINDOW};
use super::lost_replies::LossyNet;
use super::payment::{self, CURRENCY, PaymentResult, RETRY_IN};
use crate::machines::{DRIFT_DECLARED, Machine, endpoints};
use crate::profile::KEY_RETENTION;

const TTL: Duration = Duration::from_secs(3);
/// A little less than the provider's time, because the clocks drift.
const KEYS_HONOURED: Duration = KEY_RETENTION.saturating_sub(Duration::from_secs(2));
/// With keys, the longest stall after which the function still sends. A stall until the provider
/// has forgotten the key is a stated limit. Without keys, a stall may have any length.
const STALL_WITH_KEYS_MAX: Duration = Duration::from_secs(4);
const SCAN_EVERY: Duration = Duration::from_millis(200);
/// The chance of each of the faults that an instance brings on itself.
const FAULT_ONE_IN: u64 = 14;
/// The chance that a call of the block gets a time limit which it seldom keeps.
const CANCELLED_ONE_IN: u64 = 7;

/// The machine of one instance.
pub struct Instance {
    machine: Machine,
    nodes: u64,
    company: Arc<Company>,
    processes_started: AtomicU64,
}

impl Instance {
    pub fn new(machine: Machine, nodes: u64, company: Arc<Company>) -> Instance {
        Instance {
            machine,
            nodes,
            company,
            processes_started: AtomicU64::new(0),
        }
    }

    /// Runs one process, with a task for each invoice. It remembers nothing of earlier processes.
    pub async fn run(self: Arc<Instance>) -> turmoil::Result {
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
            company: self.company.clone(),
            client,
            net,
        });
        let mut known = 0;
        loop {
            for debt in self.company.debts().into_iter().skip(known) {
                tokio::task::spawn_local(process.clone().collect(debt));
                known += 1;
            }
            self.machine.clock.sleep(SCAN_EVERY).await;
        }
    }
}

struct Process {
    holder: String,
    machine: Machine,
    company: Arc<Company>,
    client: Client,
    net: LossyNet,
}

impl Process {
    async fn collect(self: Rc<Process>, debt: Debt) {
        let mut pause = self.machine.random.between_ms(0, 300);
        loop {
            self.machine.clock.sleep(pause).await;
            pause = self.machine.random.between_ms(500, 2_000);
            let Some(state) = self.call_block(&debt).await else {
                continue;
            };
            match state.reason() {
                ChargeReason::Paid => return,
                ChargeReason::OutcomeUnknown => {
                    answers::answer_as_application(&self.client, &self.company, &debt, &state)
                        .await;
                    pause *= 2;
                }
                ChargeReason::NeedsPerson => pause *= 5,
                _ => {}
            }
        }
    }

    /// Calls the block once. None: the call has failed, has panicked or was cancelled.
    async fn call_block(&self, debt: &Debt) -> Option<ChargeState> {
        let total = debt.amount.cast_signed();
        let mut charge = OwnCharge::new(&debt.id, total, CURRENCY, debt.customer)
            .ttl(TTL)
            .send_window(SEND_WINDOW)
            .in_flight(IN_FLIGHT);
        if self.company.has_keys {
            charge = charge.keys_honoured(KEYS_HONOURED);
        }
        let lease = self.maybe_acquire(debt).await;
        if let Some(lease) = &lease {
            charge = charge.under_lease(lease.token());
        }
        let mut is_in_function = false;
        let block = self
            .client
            .charge_once(&charge, &self.holder, async |permission| {
                if lease.is_some() {
                    self.count(Event::PermissionUnderAcquiredLease, debt);
                }
                is_in_function = true;
                let returned = self.charge(debt, &permission).await;
                is_in_function = false;
                returned
            });
        let block = AssertUnwindSafe(block).catch_unwind();
        let is_cancelled = self.company.phase() == Phase::Faults
            && self.machine.random.below(CANCELLED_ONE_IN) == 0;
        let ended = if is_cancelled {
            // This hits the Begin, the function or the report.
            let limit = self.machine.random.between_ms(1, 80);
            within(&self.machine.clock, limit, block).await
        } else {
            Some(block.await)
        };
        if ended.is_none() && is_in_function {
            self.count(Event::FunctionCancelled, debt);
        }
        Some(ended?.ok()?.ok()?.state)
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

    /// The application's charge function.
    async fn charge(&self, debt: &Debt, permission: &Permission) -> PaymentResult {
        let key = permission.key();
        let _running = self.company.enter_function(debt, key, permission.token().0);
        let holder = &self.holder;
        let record = &self.machine.record;
        record.note(format_args!("{holder} may send {key}"));
        if permission.is_continued() {
            self.count(Event::ContinuedWithKey, debt);
        } else if self.net.has_lost(key) {
            self.count(Event::PermissionFromRepeatedBegin, debt);
        }
        self.maybe_fail(debt)?;
        let outcome = self.send(debt, permission).await?;
        record.note(format_args!("{holder} has for {key}: {outcome:?}"));
        self.maybe_fail(debt)?;
        if self.has_fault() {
            self.suffer(Mishap::Stopped).await;
        }
        match outcome {
            ChargeOutcome::Charged { .. } if self.has_fault() => {
                let event = if self.company.has_keys {
                    Event::KilledAfterChargeWithKeys
                } else {
                    Event::KilledAfterChargeWithoutKeys
                };
                self.count(event, debt);
                self.suffer(Mishap::Killed).await;
            }
            // Some applications learn no payment id.
            ChargeOutcome::Charged { .. } if self.machine.random.below(4) == 0 => {
                return Ok(ChargeOutcome::charged(""));
            }
            ChargeOutcome::Declined { .. } => self.count(Event::Declined, debt),
            ChargeOutcome::NotSent { .. } => self.count(Event::NotSent, debt),
            _ => {}
        }
        Ok(outcome)
    }

    /// Connects, checks the time, and sends. The process may stall between the last two.
    async fn send(&self, debt: &Debt, permission: &Permission) -> PaymentResult {
        let not_sent = |detail: &str| ChargeOutcome::NotSent {
            detail: detail.to_owned(),
            retry_in: RETRY_IN,
        };
        let connection = payment::connect(&self.machine).await;
        let Some(connection) = connection.filter(|_| permission.may_send()) else {
            return Ok(not_sent("no connection in time"));
        };
        if self.has_fault() {
            let checked_at = self.machine.clock.boottime();
            self.suffer(Mishap::Stopped).await;
            let stall = self.machine.clock.boottime().since(checked_at);
            if self.company.has_keys && stall > STALL_WITH_KEYS_MAX {
                return Ok(not_sent("stalled"));
            }
            if !permission.may_send() {
                self.count(Event::SentAfterWindow, debt);
            }
        }
        payment::send(&self.machine, connection, debt, permission).await
    }

    /// Now and then returns an error or panics, as a bug in the application would.
    fn maybe_fail(&self, debt: &Debt) -> Result<(), &'static str> {
        if !self.has_fault() {
            return Ok(());
        }
        if self.machine.random.below(3) == 0 {
            self.count(Event::FunctionPanicked, debt);
            // Unlike `panic!`, this does not call the hook that reports a broken assertion.
            resume_unwind(Box::new("a bug in the application"));
        }
        self.count(Event::FunctionFailed, debt);
        if self.machine.random.below(2) == 0 {
            // The report of unknown may then come after the result of a look-up.
            self.net.cut_for(2 * IN_FLIGHT);
        }
        Err("a bug in the application")
    }

    /// Lets the driver kill or stop this process here. Returns when a stop is over.
    async fn suffer(&self, mishap: Mishap) {
        self.company.ask_for(&self.machine.name, mishap);
        self.machine.clock.sleep(Duration::from_millis(3)).await;
    }

    fn has_fault(&self) -> bool {
        self.company.phase() == Phase::Faults && self.machine.random.below(FAULT_ONE_IN) == 0
    }

    fn count(&self, event: Event, debt: &Debt) {
        self.company.count(event, &debt.id);
    }
}
