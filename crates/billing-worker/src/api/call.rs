//! What all calls share: their time limit, their locks, their leases and their reads.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use billing_client::v1::{self, InvoiceStatus};
use billing_client::{AcquireOptions, Client, Failure, LeaseGuard, Rejection};
use billing_core::{CustomerId, InvoiceId, MethodId};
use billing_env::{Clock, MonoTime, doubled, within};
use billing_gate::{Gate, NoDefaultMethod, Outcome, ProviderError};
use futures::FutureExt;
use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;

use super::error::{ApiError, Reason};
use super::next_step::{check_mode, status, submitted};
use super::turns::ChargeTurns;
use crate::charger::Charger;
use crate::run::RunOptions;
use crate::stop::StopSignal;
use crate::tally::Tally;

/// The pauses between two reads of an invoice that another worker has.
const POLL_FIRST: Duration = Duration::from_millis(10);
const POLL_MAX: Duration = Duration::from_millis(200);
/// After this time the caller gets [`Reason::Unresolved`]. Many proxies give up after 30 s.
const ANSWER_WITHIN: Duration = Duration::from_secs(25);
/// A call in a queue that moves keeps this much time, up to `QUEUED_ANSWER_WITHIN` in all.
const TIME_FOR_CHARGE: Duration = Duration::from_secs(15);
const QUEUED_ANSWER_WITHIN: Duration = Duration::from_secs(45);

/// The caller has its answer by then, so nothing new begins later.
pub struct Deadline {
    arrived: MonoTime,
    at: Mutex<MonoTime>,
}

impl Deadline {
    pub fn new(arrived: MonoTime) -> Deadline {
        let at = Mutex::new(arrived + ANSWER_WITHIN);
        Deadline { arrived, at }
    }

    pub fn left(&self, clock: &dyn Clock) -> Duration {
        self.at.lock().since(clock.monotonic())
    }

    fn extend_to(&self, wanted: MonoTime) {
        let mut at = self.at.lock();
        *at = wanted.clamp(*at, self.arrived + QUEUED_ANSWER_WITHIN);
    }
}

/// The worker's side of the API.
pub struct ApiWorker {
    pub charger: Charger,
    pub tally: Arc<Tally>,
    pub options: RunOptions,
    pub stop: StopSignal,
    pub turns: ChargeTurns,
    /// The invoices for which a call of this worker acts.
    pub invoice_locks: Mutex<BTreeMap<InvoiceId, Weak<tokio::sync::Mutex<()>>>>,
}

/// One call.
pub struct Call {
    pub worker: Arc<ApiWorker>,
    pub deadline: Arc<Deadline>,
    pub pauses: u32,
}

impl Call {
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

    /// Fails if the call's time is over, or the worker stops.
    pub fn check_time(&self) -> Result<(), ApiError> {
        match self.time_left().is_zero() || self.worker.stop.is_received() {
            true => Err(ApiError::unresolved()),
            false => Ok(()),
        }
    }

    pub async fn pause(&mut self) -> Result<(), ApiError> {
        self.clock()
            .sleep(doubled(POLL_FIRST, self.pauses, POLL_MAX))
            .await;
        self.pauses += 1;
        self.check_time()
    }

    /// Lets one call of this worker act for the invoice, so that a burst of repeats costs the provider
    /// and the cluster no more than one. No safety rests on it. Also returns whether it has waited.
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

    /// Waits until the gate has room for this call's charge, which counts until the result is dropped.
    /// Also returns whether it has waited.
    pub async fn wait_for_turn(&self) -> Result<(Arc<()>, bool), ApiError> {
        let ApiWorker { turns, charger, .. } = &*self.worker;
        let mut waiting = pin!(turns.wait(&charger.gate, self.clock()));
        if let Some(turn) = waiting.as_mut().now_or_never() {
            return Ok((turn, false));
        }
        loop {
            if let Some(turn) = within(self.clock(), POLL_MAX, &mut waiting).await {
                return Ok((turn, true));
            }
            self.check_time()?;
            if let Some(moved_at) = turns.moved_at() {
                self.deadline.extend_to(moved_at + TIME_FOR_CHARGE);
            }
        }
    }

    /// The provider's error in this attempt, if this worker has received it.
    pub fn provider_error(&self, id: &InvoiceId, attempt: u32) -> Option<Box<ProviderError>> {
        let last = self.gate().last_error(id);
        last.filter(|it| it.attempt == attempt).map(Box::new)
    }

    /// Empty for an id that the ledger does not know.
    pub async fn state(&self, id: &InvoiceId) -> Result<v1::InvoiceBalance, ApiError> {
        match self.client().get_balance(id.as_str(), false).await {
            Err(Failure::Rejected(Rejection::NotFound { .. })) => Ok(v1::InvoiceBalance::default()),
            read => Ok(read?),
        }
    }

    /// Fails for an id that is unknown, or was only leased.
    pub async fn invoice(&self, id: &InvoiceId) -> Result<v1::InvoiceBalance, ApiError> {
        let state = self.state(id).await?;
        let is_cancelled = status(&state) == InvoiceStatus::Cancelled;
        if submitted(&state).is_none() && !state.awaits_debt && !is_cancelled {
            let invoice = id.clone();
            return Err(Rejection::NotFound { invoice }.into());
        }
        check_mode(&state, &self.gate().provider_account())?;
        Ok(state)
    }

    /// `None`: another worker has the invoice, or has closed it.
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

    /// A refusal is the caller's matter. Counted, it would make the worker's exit code 1.
    pub fn count(&self, outcome: &Outcome) {
        if !matches!(outcome, Outcome::Refused(_)) {
            self.worker.tally.count(outcome);
        }
    }

    /// Renews the lease until `work` ends. The gate notices a lease that is lost.
    pub async fn holding<T>(&self, lease: &LeaseGuard, work: impl Future<Output = T>) -> T {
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

    /// The customer's default payment method. Fails if the provider does not know the customer.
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
            Err(other) => (Reason::Unavailable, format!("{other:?}")),
        };
        Err(ApiError::new(reason, why))
    }
}

/// The invoice with the amount that is due, as a claim would return it.
pub fn due_invoice(state: &v1::InvoiceBalance) -> Option<v1::Invoice> {
    let due_minor = state.balance.as_ref()?.due_minor;
    let invoice = submitted(state)?;
    Some(v1::Invoice {
        // A withdrawn attempt may leave nothing due. Its holder charges nothing.
        amount_minor: if due_minor > 0 {
            due_minor
        } else {
            invoice.amount_minor
        },
        ..invoice.clone()
    })
}
