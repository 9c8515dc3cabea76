//! The application and the provider of an [`OwnChargeLoad`](super::OwnChargeLoad).

use std::collections::BTreeSet;
use std::error::Error;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Result, bail};
use billing_client::v1::ChargeReason;
use billing_client::{
    ChargeError, ChargeOutcome, Client, Failure, LookUp, LookUpOutcome, OwnCharge, Permission,
    Rejection,
};
use tokio::sync::oneshot;

use super::books::{ProviderBooks, TOTAL_MINOR};
use super::provider::Charge;

type AnyError = Box<dyn Error + Send + Sync>;

/// Short, so that leases really expire during a fault. The ledger's `--ttl-max` must allow it.
const TTL: Duration = Duration::from_secs(2);
/// Short, because a look-up's "no payment" counts only after it.
const SEND_WINDOW: Duration = Duration::from_secs(2);
/// The provider shows a payment at once, so any time is true.
const IN_FLIGHT: Duration = Duration::from_millis(500);
/// How long a request takes to reach the provider.
const REQUEST_TAKES: Duration = Duration::from_millis(20);
/// The pause of an instance between two passes, which keeps the load low.
const PAUSE: Duration = Duration::from_millis(80);
/// An instance with so many unpaid invoices makes no new one.
const UNPAID_MAX: usize = 32;
/// Of so many invoices, one loses the reply to its payment. Both losses and those of a fault must
/// stay below a fifth of the requests, or the cluster pauses the provider.
const LOSE_REPLY_EVERY: usize = 17;
/// Of so many invoices, one loses its first request.
const LOSE_REQUEST_EVERY: usize = 23;

pub(super) fn invoice_id(number: usize) -> String {
    format!("own-{number}")
}

/// What the load's instances pass to `charge_once` for this invoice.
pub fn load_invoice(id: &str) -> OwnCharge {
    OwnCharge::new(id, TOTAL_MINOR, "EUR", "cus_42")
        .sends_reference()
        .send_window(SEND_WINDOW)
        .in_flight(IN_FLIGHT)
        .ttl(TTL)
}

/// Where the provider holds a charge.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Moment {
    BeforePayment,
    AfterPayment,
}

/// The test's order to hold the next charge.
pub(super) struct Hold {
    pub moment: Moment,
    /// Takes the id of the invoice.
    pub began: oneshot::Sender<String>,
    /// A message loses the connection. Without one, the charge goes on.
    pub released: oneshot::Receiver<()>,
}

/// What the instances share: the invoices and the provider. It does not say which invoices are
/// paid, so only the cluster keeps an instance from charging again.
#[derive(Default)]
pub(super) struct Shop {
    pub books: tokio::sync::Mutex<ProviderBooks>,
    /// The number of invoices so far.
    pub invoices: AtomicUsize,
    /// The number of charges whose report the cluster has taken.
    pub acknowledged: AtomicUsize,
    /// The number of instances so far. Each holder has a name of its own.
    started: AtomicUsize,
    state: Mutex<ShopState>,
}

#[derive(Default)]
pub(super) struct ShopState {
    pub hold: Option<Hold>,
    /// No new invoice is made.
    pub is_closed: bool,
    /// The invoices that have lost a request.
    lost_requests: BTreeSet<usize>,
    /// The first thing that must never happen.
    violation: Option<String>,
    /// The newest answer other than "paid".
    last_answer: String,
}

impl Shop {
    pub fn state(&self) -> MutexGuard<'_, ShopState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Fails if an invoice was charged twice, or the cluster has rejected a valid call.
    pub fn check(&self) -> Result<()> {
        match &self.state().violation {
            Some(violation) => bail!("{violation}"),
            None => Ok(()),
        }
    }

    /// Says why the load makes no progress, for an error message.
    pub fn last_answer(&self) -> String {
        format!("own charges, last answer: {}", self.state().last_answer)
    }

    /// Calls for each invoice until the cluster says that it is paid. Makes a new invoice whenever
    /// no other instance has made one since the last pass.
    async fn run_instance(&self, client: &Client, holder: &str) {
        let mut unpaid = Vec::new();
        let mut seen = 0;
        loop {
            if unpaid.len() < UNPAID_MAX {
                self.ensure_invoices(seen + 1);
            }
            let count = self.invoices.load(Ordering::Relaxed);
            unpaid.extend(seen..count);
            seen = count;
            for number in std::mem::take(&mut unpaid) {
                if !self.charge(client, holder, number).await {
                    unpaid.push(number);
                }
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    fn ensure_invoices(&self, count: usize) {
        let state = self.state();
        if !state.is_closed {
            self.invoices.fetch_max(count, Ordering::Relaxed);
        }
    }

    /// Calls `charge_once` for one invoice. Returns whether it is paid.
    pub async fn charge(&self, client: &Client, holder: &str, number: usize) -> bool {
        let id = invoice_id(number);
        let invoice = load_invoice(&id);
        let send = |permission| self.send(number, permission);
        let look_up = |attempt| self.look_up(attempt);
        let called = client.charge_once_with_look_up(&invoice, holder, send, look_up);
        let answer = match called.await {
            Ok(result) if result.state.reason() == ChargeReason::Paid => {
                if result.outcome.is_some() {
                    self.acknowledged.fetch_add(1, Ordering::Relaxed);
                }
                return true;
            }
            Ok(result) => result.state.message,
            Err(error) => {
                if is_unexpected(&error) {
                    let violation = format!("REJECTED: {id}: {error}");
                    self.state().violation.get_or_insert(violation);
                }
                error.to_string()
            }
        };
        self.state().last_answer = format!("{id}: {answer}");
        false
    }

    /// The application's one request to the provider.
    async fn send(&self, number: usize, permission: Permission) -> Result<ChargeOutcome, AnyError> {
        let id = invoice_id(number);
        let charge = Charge {
            invoice_id: id.clone(),
            amount_minor: permission.amount_minor(),
            reference: permission.reference().to_owned(),
        };
        tokio::time::sleep(REQUEST_TAKES).await;
        if (number + 1).is_multiple_of(LOSE_REQUEST_EVERY)
            && self.state().lost_requests.insert(number)
        {
            return Ok(ChargeOutcome::no_answer("the request is lost"));
        }
        if self.is_lost_while_held(Moment::BeforePayment, &id).await {
            return Ok(ChargeOutcome::no_answer("the connection is lost"));
        }
        let mut books = self.books.lock().await;
        let payment_id = books.charge(charge, false);
        if books.amounts(&id).len() > 1 {
            let violation = format!("CHARGED TWICE: {id}, the second time with {permission:?}");
            self.state().violation.get_or_insert(violation);
        }
        drop(books);
        let is_lost = self.is_lost_while_held(Moment::AfterPayment, &id).await;
        if is_lost || (number + 1).is_multiple_of(LOSE_REPLY_EVERY) {
            return Ok(ChargeOutcome::no_answer("the reply is lost"));
        }
        Ok(ChargeOutcome::charged(&payment_id))
    }

    async fn is_lost_while_held(&self, moment: Moment, id: &str) -> bool {
        let hold = self.state().hold.take_if(|hold| hold.moment == moment);
        let Some(hold) = hold else {
            return false;
        };
        // Fails only if the test has given up, which releases the charge.
        let _ = hold.began.send(id.to_owned());
        hold.released.await.is_ok()
    }

    async fn look_up(&self, attempt: LookUp) -> Result<LookUpOutcome, AnyError> {
        let reference = attempt.reference().ok_or("sends_reference is not set")?;
        let found = self.books.lock().await.search(reference);
        Ok(match found["payments"][0]["id"].as_str() {
            Some(payment_id) => LookUpOutcome::charged(payment_id),
            None => LookUpOutcome::NoPayment,
        })
    }
}

/// Whether the cluster has rejected a call that no fault makes invalid. A stall may outlast a
/// lease.
fn is_unexpected(error: &ChargeError) -> bool {
    match error {
        ChargeError::NotBegun(Failure::Rejected(rejection))
        | ChargeError::NotReported {
            failure: Failure::Rejected(rejection),
            ..
        } => !matches!(rejection, Rejection::LeaseEnded { .. }),
        _ => false,
    }
}

/// One instance of the application. It is killed when it is dropped.
///
/// It has a runtime of its own, so that the client's background reports end with it, and so that it
/// goes on while the test blocks.
pub(super) struct Instance {
    running: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

impl Instance {
    pub fn start(client: Client, shop: Arc<Shop>) -> Result<Instance> {
        let number = shop.started.fetch_add(1, Ordering::Relaxed) + 1;
        let holder = format!("shop-{number}");
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let (kill, killed) = oneshot::channel();
        let thread = thread::Builder::new().name(holder.clone()).spawn(move || {
            runtime.block_on(async {
                tokio::select! {
                    biased;
                    _ = killed => {}
                    () = shop.run_instance(&client, &holder) => {}
                }
            });
        })?;
        Ok(Instance {
            running: Some((kill, thread)),
        })
    }
}

impl Drop for Instance {
    fn drop(&mut self) {
        if let Some((kill, thread)) = self.running.take() {
            drop(kill);
            let has_panicked = thread.join().is_err();
            assert!(
                !has_panicked || thread::panicking(),
                "an instance has panicked"
            );
        }
    }
}
