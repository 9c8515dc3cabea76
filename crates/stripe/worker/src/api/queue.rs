//! Runs each call as a task of the worker, so that it goes on when its caller hangs up. Limits how
//! many calls run, and how long a caller waits.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use billing_client::v1;
use billing_env::{Clock, within};
use billing_explain::facts::InvoiceFacts;
use billing_gate::{PaymentForm, ProviderRead, ReadQuery, urgently};
use billing_types::InvoiceId;
use futures::future::BoxFuture;
use serde_json::Value;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::JoinSet;

use super::call::{ApiWorker, Deadline, RunningCall};
use super::charge_call::{ChargeCall, Charged, Debt};
use super::error::{ApiError, Reason};
use super::events::Events;
use super::job_reads::AnswerForm;
use crate::charger::Charger;
use crate::run::RunOptions;
use crate::stop::{StopSignal, Stopper};
use crate::tally::Tally;

/// The most calls of one kind that run or wait in a worker. One more gets [`Reason::Unavailable`]
/// at once.
pub const CALLS_MAX: usize = 256;

/// How long the last calls that need only the ledger may take to finish.
const LAST_ANSWERS_WITHIN: Duration = Duration::from_secs(1);

/// The kinds of call: calls that need the provider, cancellations, and calls that need only the
/// ledger. Each kind has its own limit, so that calls which wait for the provider keep no others
/// out.
#[derive(Clone, Copy)]
enum CallKind {
    Provider,
    Cancel,
    Ledger,
}

/// The label of each [`CallKind`] in the metrics.
const KIND_NAMES: [&str; 3] = ["provider", "cancel", "ledger"];

type CallTask = Box<dyn FnOnce(Arc<ApiWorker>) -> BoxFuture<'static, ()> + Send>;

/// Makes calls to a running worker, from any thread. Each is safe to repeat and to drop. Cheap to
/// clone.
#[derive(Clone)]
pub struct Api {
    pub(crate) clock: Arc<dyn Clock>,
    /// The queue of the calls that may reach the provider. It closes when a stop begins.
    provider_tasks: mpsc::Sender<CallTask>,
    /// The queue of [`CallKind::Ledger`]. It stays open until the worker ends.
    ledger_tasks: mpsc::Sender<CallTask>,
    /// One semaphore for each [`CallKind`].
    call_permits: [Arc<Semaphore>; 3],
}

/// The calls that wait for the worker.
pub struct CallQueue {
    provider_tasks: mpsc::Receiver<CallTask>,
    ledger_tasks: mpsc::Receiver<CallTask>,
}

impl Api {
    /// Returns the two ends of a worker's queue of calls.
    pub(crate) fn new(clock: Arc<dyn Clock>) -> (Api, CallQueue) {
        let (provider_tasks, provider_queue) = mpsc::channel(2 * CALLS_MAX);
        let (ledger_tasks, ledger_queue) = mpsc::channel(CALLS_MAX);
        let call_permits = KIND_NAMES.map(|_| Arc::new(Semaphore::new(CALLS_MAX)));
        (
            Api {
                clock,
                provider_tasks,
                ledger_tasks,
                call_permits,
            },
            CallQueue {
                provider_tasks: provider_queue,
                ledger_tasks: ledger_queue,
            },
        )
    }

    /// The worker's Unix time.
    pub fn now_ms(&self) -> u64 {
        self.clock.wall_ms()
    }

    /// How many calls of each kind run or wait.
    pub fn calls_waiting(&self) -> impl Iterator<Item = (&'static str, usize)> {
        let in_use = self
            .call_permits
            .iter()
            .map(|permits| CALLS_MAX - permits.available_permits());
        KIND_NAMES.into_iter().zip(in_use)
    }

    /// Charges the invoice once, however often and wherever it is called. States the debt if the
    /// ledger lacks it. Succeeds when the invoice is paid, now or before, or its bank debit is
    /// running. After [`Reason::Unresolved`] money may have moved, and the caller repeats the call.
    pub async fn charge(&self, charge: ChargeCall) -> Result<Charged, ApiError> {
        self.run(CallKind::Provider, |call| call.charge(charge))
            .await
    }

    /// States or corrects a debt, and charges nothing. A correction names the revision that it
    /// replaces; a first statement has 0.
    pub async fn state_debt(
        &self,
        debt: Debt,
        replaces_revision: u32,
    ) -> Result<v1::InvoiceBalance, ApiError> {
        self.run(CallKind::Provider, move |mut call| async move {
            call.state_debt(&debt, replaces_revision).await
        })
        .await
        .map(InvoiceFacts::into_message)
    }

    /// Returns a payment form for the invoice's own PaymentIntent, and the invoice. Scheduled
    /// retries wait while the customer can pay.
    pub async fn pay_now(
        &self,
        id: InvoiceId,
    ) -> Result<(PaymentForm, v1::InvoiceBalance), ApiError> {
        let (form, invoice) = self
            .run(CallKind::Provider, |call| call.pay_now(id))
            .await?;
        Ok((form, invoice.into_message()))
    }

    /// Cancels the invoice, and returns it. It is CANCELLED, unless its payment could not be
    /// stopped yet. With `even_if_unknown`, an unknown id becomes CANCELLED too, so that a late
    /// call charges nothing.
    pub async fn cancel(
        &self,
        id: InvoiceId,
        even_if_unknown: bool,
    ) -> Result<v1::InvoiceBalance, ApiError> {
        let cancel = move |call: RunningCall| call.cancel(id, even_if_unknown);
        self.run(CallKind::Cancel, cancel)
            .await
            .map(InvoiceFacts::into_message)
    }

    /// Keeps the invoice from being charged before a day, or with None lifts that. Returns the invoice.
    pub async fn defer(
        &self,
        id: InvoiceId,
        deferral: Option<v1::Deferral>,
    ) -> Result<v1::InvoiceBalance, ApiError> {
        self.run(CallKind::Ledger, |call| call.defer(id, deferral))
            .await
            .map(InvoiceFacts::into_message)
    }

    /// Records a transfer or a credit note, also before its debt is stated, and returns the
    /// invoice.
    pub async fn record(
        &self,
        entry: v1::RecordEntryRequest,
    ) -> Result<v1::InvoiceBalance, ApiError> {
        self.record_action(v1::RecordAction::new(entry)).await
    }

    /// As [`Api::record`], with the day that a person has typed, or for a credit note that is meant
    /// after the payment.
    pub async fn record_action(
        &self,
        action: v1::RecordAction,
    ) -> Result<v1::InvoiceBalance, ApiError> {
        self.run(CallKind::Ledger, |call| call.record(action))
            .await
            .map(InvoiceFacts::into_message)
    }

    /// Reads the invoice with its balance. Fails for an unknown id, and at a live worker for an
    /// invoice that was charged in test mode.
    pub async fn invoice(&self, id: InvoiceId) -> Result<v1::InvoiceBalance, ApiError> {
        self.run(CallKind::Ledger, async move |call| {
            call.read_existing(&id).await
        })
        .await
        .map(InvoiceFacts::into_message)
    }

    /// Returns at most `limit` events after the cursor `after`, or from the oldest event if `after`
    /// is empty.
    pub async fn events(&self, after: String, limit: usize) -> Result<Events, ApiError> {
        self.run(CallKind::Ledger, move |call| call.events(after, limit))
            .await
    }

    /// Forwards a read to the provider, within the worker's rate limit.
    pub async fn read_at_provider(&self, query: ReadQuery) -> Result<ProviderRead, ApiError> {
        let read = |call: RunningCall| async move { call.forward(&query).await };
        self.run(CallKind::Provider, read).await
    }

    /// Forwards a job's read, and answers in the job's form. Leaves out the expansions that Stripe
    /// refuses. If the answer shows that a running debit has failed, frees its invoice.
    pub async fn read_for_job(
        &self,
        query: ReadQuery,
        form: AnswerForm,
    ) -> Result<ProviderRead, ApiError> {
        let read = |call: RunningCall| async move { call.read_for_job(query, &form).await };
        self.run(CallKind::Provider, read).await
    }

    /// Returns the PaymentIntent that answers a job's `charge`, whose result was `charged`. Fails
    /// unless Stripe shows it as succeeded or running, for the call's customer and amount. If it
    /// has other metadata than the call, the invoice needs a person from then on.
    pub async fn payment_for_job(
        &self,
        charge: ChargeCall,
        charged: Charged,
        form: AnswerForm,
    ) -> Result<Value, ApiError> {
        let read =
            |call: RunningCall| async move { call.payment_for_job(&charge, charged, &form).await };
        self.run(CallKind::Provider, read).await
    }

    /// Runs `work` as a task of the worker, and waits for its result until the deadline. After that
    /// the caller gets [`Reason::Unresolved`], and the task continues.
    async fn run<T: Send + 'static, F: Future<Output = Result<T, ApiError>> + Send + 'static>(
        &self,
        kind: CallKind,
        work: impl FnOnce(RunningCall) -> F + Send + 'static,
    ) -> Result<T, ApiError> {
        let unavailable = |why| ApiError::new(Reason::Unavailable, why);
        let permit = self.call_permits[kind as usize]
            .clone()
            .try_acquire_owned()
            .map_err(|_| unavailable("this worker has too many calls"))?;
        let clock = &*self.clock;
        let deadline = Arc::new(Deadline::new(clock.monotonic()));
        let answer_by = deadline.clone();
        let (answer, mut answered) = oneshot::channel();
        let task: CallTask = Box::new(move |worker| {
            Box::pin(async move {
                let call = RunningCall {
                    worker,
                    deadline,
                    pauses: 0,
                };
                let result = urgently(work(call)).await;
                drop(permit);
                let _ = answer.send(result); // The caller may have hung up.
            })
        });
        let queue = match kind {
            CallKind::Provider | CallKind::Cancel => &self.provider_tasks,
            CallKind::Ledger => &self.ledger_tasks,
        };
        queue
            .try_send(task)
            .map_err(|_| unavailable("this worker is shutting down"))?;
        // The call may extend its deadline.
        while !answer_by.left(clock).is_zero() {
            if let Some(result) = within(clock, answer_by.left(clock), &mut answered).await {
                return result.unwrap_or_else(|_| Err(ApiError::unresolved()));
            }
        }
        Err(ApiError::unresolved())
    }
}

impl CallQueue {
    /// Runs each queued call as a task. After `shutdown` or `run_ended` it refuses the calls that
    /// may reach the provider, tells the running ones to stop waiting, and gives them
    /// `options.grace` to finish. It answers the other calls until that is over and the run has
    /// ended.
    pub async fn serve(
        self,
        charger: Charger,
        tally: Arc<Tally>,
        options: RunOptions,
        mut shutdown: StopSignal,
        mut run_ended: StopSignal,
    ) {
        let clock = charger.client.env().clock.clone();
        let grace = options.grace;
        let (stopper, stop) = Stopper::new();
        let worker = Arc::new(ApiWorker {
            charger,
            tally,
            options,
            stop,
            slots: Default::default(),
            invoice_locks: Default::default(),
        });
        let provider_calls = async {
            let ending = async {
                tokio::select! {
                    biased;
                    () = shutdown.received() => {}
                    () = run_ended.received() => {}
                }
            };
            let running = spawn_until(ending, self.provider_tasks, &worker).await;
            stopper.stop();
            within(&*clock, grace, finish(running)).await;
            run_ended.received().await;
        };
        let running = spawn_until(provider_calls, self.ledger_tasks, &worker).await;
        within(&*clock, LAST_ANSWERS_WITHIN, finish(running)).await;
    }
}

/// Spawns a task for each call in the queue until `until` ends. Then closes the queue, and returns
/// the calls that still run.
async fn spawn_until(
    until: impl Future<Output = ()>,
    mut queue: mpsc::Receiver<CallTask>,
    worker: &Arc<ApiWorker>,
) -> JoinSet<()> {
    let mut until = pin!(until);
    let mut calls = JoinSet::new();
    loop {
        tokio::select! {
            biased;
            () = &mut until => return calls,
            Some(ended) = calls.join_next() => {
                if let Err(error) = ended {
                    tracing::error!(%error, "a call panicked");
                }
            }
            Some(task) = queue.recv() => drop(calls.spawn(task(worker.clone()))),
        }
    }
}

async fn finish(mut calls: JoinSet<()>) {
    while calls.join_next().await.is_some() {}
}
