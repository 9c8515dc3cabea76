//! Calls the application's handler for each invoice that is due, until the client is stopped.

use std::collections::BTreeMap;
use std::error::Error;
use std::panic::AssertUnwindSafe;
use std::time::Duration;

use billing_env::{BoxFuture, doubled, within};
use billing_proto::Failure;
use billing_types::{OutOfBounds, Rejection};
use futures::{FutureExt, StreamExt, future::OptionFuture, stream::FuturesUnordered};
use tonic::Code;

use super::due::DueOptions;
use super::types::ChargeError;
use crate::access::is_denied;
use crate::client::Client;

const MAX_HANDLERS_DEFAULT: usize = 16;
/// The most ids that a node returns at once.
const LIMIT_MAX: usize = 1_000;
/// The wait of one call. A frozen node holds the invoices up for about this long.
const WAIT: Duration = Duration::from_secs(10);
/// The pause after an answer without ids. Those after failures begin with it, and double.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// Which invoices [`Client::run`] handles, and how many at once.
#[derive(Clone, Debug)]
#[must_use]
pub struct RunOptions {
    due: DueOptions,
    max_handlers: usize,
}

impl Default for RunOptions {
    fn default() -> Self {
        Self {
            due: DueOptions::default().wait(WAIT),
            max_handlers: MAX_HANDLERS_DEFAULT,
        }
    }
}

impl RunOptions {
    /// Selects the invoices of this provider. Default: the client's
    /// [`crate::ClientBuilder::provider`].
    pub fn provider(mut self, name: &str) -> Self {
        self.due = self.due.provider(name);
        self
    }

    /// Selects the ids that begin with this text. Default: all.
    pub fn prefix(mut self, prefix: &str) -> Self {
        self.due = self.due.prefix(prefix);
        self
    }

    /// Sets how many handlers may run at once, at least 1. Default: 16.
    pub fn max_handlers(mut self, max_handlers: usize) -> Self {
        self.max_handlers = max_handlers;
        self
    }
}

impl Client {
    /// Calls `handler` with the id of each invoice that is due, until [`Client::stop`]. Returns once
    /// the running handlers have ended. Any number of processes may run this at once.
    ///
    /// The handler reads the invoice from your database, calls [`Client::charge_once`], and stores
    /// the result. One run never has two handlers for the same id. All handlers run in the task that
    /// awaits this, so they may borrow, must not block, and are cancelled with this future.
    ///
    /// After a handler's error or panic, the id comes again as [`Client::due_invoices`] says. The
    /// log does not get the text of your error, because it can contain a secret.
    ///
    /// The run outlasts a cluster that is down or too old. It fails only for invalid options,
    /// refused credentials, endpoints of another ledger, or a missing
    /// [`crate::ClientBuilder::ledger`].
    pub async fn run<Handled>(
        &self,
        handler: impl Fn(String) -> Handled,
        options: RunOptions,
    ) -> Result<(), Failure>
    where
        Handled: Future<Output = Result<(), Box<dyn Error + Send + Sync>>>,
    {
        if options.max_handlers == 0 {
            let invalid = OutOfBounds::new("max_handlers", "at least 1");
            return Err(Failure::Rejected(invalid.into()));
        }
        let sends = &self.inner.sends;
        let _running = sends.count_as_running();
        let mut handlers = FuturesUnordered::new();
        // The ids that have a handler, and whether each has become due again since that began.
        let mut is_due_again: BTreeMap<String, bool> = BTreeMap::new();
        let mut asking = None;
        let mut is_first_call = true;
        let ended = loop {
            let free = options.max_handlers.saturating_sub(handlers.len());
            if asking.is_none() && free > 0 {
                let due = options.due.clone().limit(free.min(LIMIT_MAX) as u32);
                asking = Some(self.next_due(due, is_first_call));
                is_first_call = false;
            }
            tokio::select! {
                biased;
                () = sends.until_stopped() => break Ok(()),
                Some(answer) = OptionFuture::from(asking.as_mut()) => {
                    asking = None;
                    let ids = match answer {
                        Ok(ids) => ids,
                        Err(failure) => break Err(failure),
                    };
                    for id in ids {
                        let has_handler = is_due_again.contains_key(&id);
                        is_due_again.insert(id.clone(), has_handler);
                        if !has_handler {
                            handlers.push(handle(self, &handler, id));
                        }
                    }
                }
                Some(id) = handlers.next() => {
                    if is_due_again.remove(&id) == Some(true) {
                        is_due_again.insert(id.clone(), false);
                        handlers.push(handle(self, &handler, id));
                    }
                }
            }
        };
        drop(asking);
        while handlers.next().await.is_some() {}
        ended
    }

    /// Asks until some invoices are due. Fails only if no repeat can help.
    fn next_due(
        &self,
        options: DueOptions,
        is_first_call: bool,
    ) -> BoxFuture<'_, Result<Vec<String>, Failure>> {
        Box::pin(async move {
            let env = &self.inner.env;
            let mut checks_ledger = is_first_call;
            let mut failures = 0;
            let mut logged_causes = Vec::new();
            loop {
                // A call takes a node of another ledger for one that is down, so it cannot tell.
                let answer = tokio::select! {
                    biased;
                    answer = self.due_invoices(&options) => answer,
                    Some(other) = self.other_ledger(), if checks_ledger => return Err(other),
                };
                checks_ledger = answer.is_err();
                match answer {
                    Ok(ids) if !ids.is_empty() => return Ok(ids),
                    Ok(_) => {
                        failures = 0;
                        logged_causes.clear();
                    }
                    Err(failure) if is_lasting(&failure) => return Err(failure),
                    Err(failure) => {
                        failures += 1;
                        let cause = tonic::Status::from(failure.clone()).code();
                        if !logged_causes.contains(&cause) {
                            logged_causes.push(cause);
                            log_failed_call(cause, &failure);
                        }
                    }
                }
                let pause = doubled(PAUSE_MIN, failures, PAUSE_MAX);
                let pause = pause / 2 + env.random.jitter(pause / 2);
                env.clock.sleep(pause).await;
            }
        })
    }

    /// Lets no further `send` start, in this client and its clones: [`Client::charge_once`] fails
    /// with [`ChargeError::Stopped`] from now on, and [`Client::run`] starts no further handler.
    /// Running charges, news and leases go on. Returns at once, so a handler may call it.
    pub fn stop(&self) {
        self.inner.sends.stop();
    }

    /// Whether [`Client::stop`] or [`Client::drain`] was called.
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        self.inner.sends.is_stopped()
    }

    /// Stops the client, and waits for its handlers, its running charges and their reports. False:
    /// some still run after `limit`.
    ///
    /// Their futures must be polled meanwhile. In a handler or in `send`, call [`Client::stop`]
    /// instead, because this would wait for its own caller.
    pub async fn drain(&self, limit: Duration) -> bool {
        self.stop();
        let drained = async {
            self.inner.sends.until_none_runs().await;
            self.inner.background.until_none_runs().await;
        };
        let clock = &*self.inner.env.clock;
        within(clock, limit, drained).await.is_some()
    }
}

/// Runs the handler unless the client is stopped, logs its failure, and returns the id.
async fn handle<Handled>(
    client: &Client,
    handler: &impl Fn(String) -> Handled,
    invoice_id: String,
) -> String
where
    Handled: Future<Output = Result<(), Box<dyn Error + Send + Sync>>>,
{
    if client.is_stopped() {
        return invoice_id;
    }
    let handling = AssertUnwindSafe(async { handler(invoice_id.clone()).await });
    match handling.catch_unwind().await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => log_failed_handler(&invoice_id, &*error),
        Err(_) => tracing::error!(invoice_id, "the handler has panicked"),
    }
    invoice_id
}

/// Logs only the cluster's own texts, because the application's can contain a secret.
fn log_failed_handler(invoice_id: &str, error: &(dyn Error + 'static)) {
    let why = match error.downcast_ref::<ChargeError>() {
        Some(ChargeError::Stopped) => return,
        Some(ChargeError::NotBegun(failure)) => format!("nothing was charged: {failure}"),
        Some(ChargeError::NotReported { key, failure, .. }) => {
            format!("the outcome of attempt {key} is not recorded: {failure}")
        }
        Some(ChargeError::LookUpFailed(_)) => "the look-up has returned an error".to_owned(),
        None => "it has returned an error".to_owned(),
    };
    tracing::warn!(invoice_id, "the handler has failed: {why}");
}

fn log_failed_call(cause: Code, failure: &Failure) {
    if cause == Code::Unimplemented {
        tracing::warn!("the cluster is too old to say what is due; the run waits for its upgrade");
    } else {
        tracing::warn!("the cluster has not said what is due, and the run asks again: {failure}");
    }
}

/// Whether a repeat would fail too, until a person changes the program or its credentials.
fn is_lasting(failure: &Failure) -> bool {
    is_denied(failure) || matches!(failure.rejection(), Some(Rejection::InvalidArgument { .. }))
}
