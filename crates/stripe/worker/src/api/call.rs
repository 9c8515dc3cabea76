//! What all calls share: their time limit, their locks, their leases and their reads.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use billing_client::{AcquireOptions, Client, Failure, LeaseGuard, Rejection, v1};
use billing_env::{Clock, MonoTime, doubled, within};
use billing_explain::facts::InvoiceFacts;
use billing_gate::{ChargeOutcome, Gate, NoDefaultMethod, ProviderError};
use billing_types::{CustomerId, InvoiceId, InvoiceStatus, MethodId};
use futures::FutureExt;
use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;

use super::charge_slots::{ChargeSlot, ChargeSlots};
use super::checks::check_mode;
use super::error::{ApiError, Reason};
use crate::charger::Charger;
use crate::run::RunOptions;
use crate::stop::StopSignal;
use crate::tally::Tally;

/// The first and the longest pause between two reads of an invoice that another worker has.
const POLL_FIRST: Duration = Duration::from_millis(10);
const POLL_MAX: Duration = Duration::from_millis(200);
/// After this time the caller gets [`Reason::Unresolved`]. Many proxies give up after 30 s.
const ANSWER_WITHIN: Duration = Duration::from_secs(25);
/// While calls ahead of it get slots, a waiting call keeps this much time for its own charge, up to
/// `QUEUED_ANSWER_WITHIN` after its arrival.
const TIME_FOR_CHARGE: Duration = Duration::from_secs(15);
const QUEUED_ANSWER_WITHIN: Duration = Duration::from_secs(45);

/// The time at which the caller gets an answer, whether or not the call has ended. After it the
/// call asks the ledger for no new attempt. It still makes an attempt that the ledger has just
/// granted.
pub struct Deadline {
    arrived: MonoTime,
    at: Mutex<MonoTime>,
}

impl Deadline {
    /// Returns the deadline of a call that has arrived at this time.
    pub fn new(arrived: MonoTime) -> Deadline {
        let at = Mutex::new(arrived + ANSWER_WITHIN);
        Deadline { arrived, at }
    }

    /// The time until the deadline. Zero once it has passed.
    pub fn left(&self, clock: &dyn Clock) -> Duration {
        self.at.lock().since(clock.monotonic())
    }

    /// Postpones the deadline to `wanted`, within `QUEUED_ANSWER_WITHIN`. Never brings it forward.
    fn extend_to(&self, wanted: MonoTime) {
        let mut at = self.at.lock();
        *at = wanted.clamp(*at, self.arrived + QUEUED_ANSWER_WITHIN);
    }
}

/// What all calls of one worker share.
pub struct ApiWorker {
    pub charger: Charger,
    pub tally: Arc<Tally>,
    pub options: RunOptions,
    pub stop: StopSignal,
    pub slots: ChargeSlots,
    /// A lock for each invoice on which a call of this worker acts.
    pub invoice_locks: Mutex<BTreeMap<InvoiceId, Weak<tokio::sync::Mutex<()>>>>,
}

/// One call of the API, while the worker runs it.
pub struct RunningCall {
    pub worker: Arc<ApiWorker>,
    pub deadline: Arc<Deadline>,
    /// How often the call has paused.
    pub pauses: u32,
}

impl RunningCall {
    pub fn client(&self) -> &Client {
        &self.worker.charger.client
    }

    pub fn gate(&self) -> &Gate {
        &self.worker.charger.gate
    }

    pub fn clock(&self) -> &dyn Clock {
        &*self.client().env().clock
    }

    pub fn time_left(&self) -> Duration {
        self.deadline.left(self.clock())
    }

    /// Fails if the call's time is over, or the worker is shutting down.
    pub fn check_time(&self) -> Result<(), ApiError> {
        if self.time_left().is_zero() || self.worker.stop.is_received() {
            return Err(ApiError::unresolved());
        }
        Ok(())
    }

    /// Sleeps, twice as long each time up to `POLL_MAX`. Then fails as [`Self::check_time`] does.
    pub async fn pause(&mut self) -> Result<(), ApiError> {
        self.clock()
            .sleep(doubled(POLL_FIRST, self.pauses, POLL_MAX))
            .await;
        self.pauses += 1;
        self.check_time()
    }

    /// Takes this worker's lock on the invoice. Returns the guard, and whether the call had to
    /// wait. Fails if the call's time ends first.
    ///
    /// With the lock, a burst of repeated calls costs the provider and the cluster no more than one
    /// call. Safety does not depend on it.
    pub async fn lock_invoice(
        &self,
        id: &InvoiceId,
    ) -> Result<(OwnedMutexGuard<()>, bool), ApiError> {
        let lock = {
            let mut invoice_locks = self.worker.invoice_locks.lock();
            invoice_locks.retain(|_, lock| lock.strong_count() > 0);
            let lock = invoice_locks
                .get(id)
                .and_then(Weak::upgrade)
                .unwrap_or_default();
            invoice_locks.insert(id.clone(), Arc::downgrade(&lock));
            lock
        };
        if let Ok(lock) = lock.clone().try_lock_owned() {
            return Ok((lock, false));
        }
        let lock = within(self.clock(), self.time_left(), lock.lock_owned()).await;
        Ok((lock.ok_or_else(ApiError::unresolved)?, true))
    }

    /// Takes a slot among the worker's concurrent charges. Returns it, and whether the call had to
    /// wait. While the calls ahead get their slots, this call's deadline is extended. Fails if its
    /// time ends first, or the worker shuts down.
    pub async fn wait_for_slot(&self) -> Result<(ChargeSlot, bool), ApiError> {
        let ApiWorker { slots, charger, .. } = &*self.worker;
        let mut waiting = pin!(slots.acquire(&charger.gate, self.clock()));
        if let Some(slot) = waiting.as_mut().now_or_never() {
            return Ok((slot, false));
        }
        loop {
            if let Some(slot) = within(self.clock(), POLL_MAX, &mut waiting).await {
                return Ok((slot, true));
            }
            self.check_time()?;
            if let Some(granted_at) = slots.last_granted_at() {
                self.deadline.extend_to(granted_at + TIME_FOR_CHARGE);
            }
        }
    }

    /// Returns the provider's error in this attempt, if this worker has received it.
    pub fn provider_error(&self, id: &InvoiceId, attempt: u32) -> Option<Box<ProviderError>> {
        self.gate()
            .last_error(id)
            .filter(|error| error.attempt == attempt)
            .map(Box::new)
    }

    /// Reads the invoice from the ledger. An unknown id gives empty facts.
    pub async fn read(&self, id: &InvoiceId) -> Result<InvoiceFacts, ApiError> {
        match self.client().get_balance(id.as_str(), false).await {
            Ok(message) => Ok(message.into()),
            Err(Failure::Rejected(Rejection::NotFound { .. })) => Ok(InvoiceFacts::default()),
            Err(failure) => Err(failure.into()),
        }
    }

    /// Reads an invoice that the API may show. Fails for an id that is unknown or was only leased,
    /// and at a live worker for an invoice that was charged in test mode.
    pub async fn read_existing(&self, id: &InvoiceId) -> Result<InvoiceFacts, ApiError> {
        let invoice = self.read(id).await?;
        let is_cancelled = invoice.status == Some(InvoiceStatus::Cancelled);
        if invoice.bill.is_none() && !invoice.awaits_debt() && !is_cancelled {
            return Err(Rejection::NotFound {
                invoice: id.clone(),
            }
            .into());
        }
        check_mode(&invoice, &self.gate().provider_account())?;
        Ok(invoice)
    }

    /// Acquires the invoice's lease without waiting. Returns `None` if another worker has it, if
    /// the invoice cannot be leased now, or if the outcome is unknown.
    pub async fn lease(&self, id: &InvoiceId) -> Result<Option<LeaseGuard>, ApiError> {
        let options = &self.worker.options;
        let terms = AcquireOptions::default().ttl(options.session_ttl);
        let acquired = self.client().acquire(id.as_str(), &options.holder, terms);
        match acquired.await {
            Ok(lease) => Ok(Some(lease)),
            Err(Failure::Rejected(
                Rejection::HeldByOther { .. }
                | Rejection::NotLeasable { .. }
                | Rejection::AlreadyPaid { .. }
                | Rejection::LeaseEnded { .. },
            ))
            | Err(Failure::Unknown(_)) => Ok(None),
            Err(failure) => Err(failure.into()),
        }
    }

    /// Adds the outcome to the worker's totals, unless the ledger has refused the charge. A counted
    /// refusal would make the worker exit with code 1, although it concerns only this caller.
    pub fn count(&self, outcome: &ChargeOutcome) {
        if !matches!(outcome, ChargeOutcome::Refused(_)) {
            self.worker.tally.count(outcome);
        }
    }

    /// Runs `work`, and renews the lease until it ends. A failed renewal is only logged, because
    /// the gate notices a lost lease itself.
    pub async fn while_renewing<T>(&self, lease: &LeaseGuard, work: impl Future<Output = T>) -> T {
        let ttl = self.worker.options.session_ttl;
        let renew = async {
            loop {
                self.clock().sleep(ttl / 4).await;
                if let Err(failure) = lease.renew(ttl).await {
                    tracing::debug!(invoice = lease.invoice_id(), %failure, "lease not renewed");
                }
            }
        };
        let work = pin!(work);
        tokio::select! {
            biased;
            done = work => done,
            never = renew => never,
        }
    }

    /// Reads the customer's default payment method at the provider. Returns `None` if they have
    /// none. Fails if the provider does not know the customer, does not answer, or refuses the key.
    /// A refused key also marks the worker's account as refused.
    pub async fn default_method(
        &self,
        customer: &CustomerId,
    ) -> Result<Option<MethodId>, ApiError> {
        let (reason, why) = match self.gate().default_method_of(customer.as_str()).await {
            Ok(method) => return Ok(Some(MethodId::new(&method)?)),
            Err(NoDefaultMethod::Missing(_)) => return Ok(None),
            Err(NoDefaultMethod::UnknownCustomer(why)) => (Reason::NoPaymentMethod, why),
            Err(NoDefaultMethod::NoAnswer(why)) => (Reason::Unavailable, why),
            Err(NoDefaultMethod::KeyRefused(why)) => {
                self.worker.tally.account.note_error(&why);
                (Reason::Unavailable, why)
            }
        };
        Err(ApiError::new(reason, why))
    }
}

/// Returns the invoice as a claim would give it to the charger: with the amount that is still due,
/// or with its total if nothing is due. `None`: the invoice has no debt, or the node keeps no
/// balances.
pub fn due_invoice(invoice: &InvoiceFacts) -> Option<v1::Invoice> {
    let due = invoice.balance?.due;
    let mut claimed = v1::Invoice::from(invoice.bill.clone()?);
    // A withdrawn attempt may leave nothing due, and 0 is no valid amount. The total stays then,
    // and the holder of the lease charges nothing.
    if due > 0 {
        claimed.amount_minor = due.cast_signed();
    }
    Some(claimed)
}
