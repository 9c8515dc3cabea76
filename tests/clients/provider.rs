//! The payment provider of one case. It charges each request at once, unless the case holds it.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::SystemTime;

use anyhow::{Context, Result, ensure};
use billing_testkit::harness::own_charges::provider::{Action, Call, Charge, serve};
use billing_testkit::harness::own_charges::{PaymentStatus, ProviderBooks};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use crate::case::{Reply, Search};

/// Takes the status and the body of a response.
type Responder = oneshot::Sender<(u16, Value)>;

/// The provider's server, which ends when it is dropped.
pub struct Provider {
    /// `host:port`.
    pub address: String,
    state: Arc<Mutex<ProviderState>>,
    _tasks: JoinSet<()>,
}

#[derive(Default)]
pub struct ProviderState {
    pub books: ProviderBooks,
    /// The next request is held, and clears this.
    pub holds_next: bool,
    /// Each request gets status 503.
    pub is_down: bool,
    /// The requests to charge that have come.
    pub requests: usize,
    /// None: the provider responds at once. At most one for each charge of a burst.
    delayed: Option<Vec<(Responder, (u16, Value))>>,
    search: Search,
    is_search_hit: bool,
    has_keys: bool,
    held: Option<HeldRequest>,
}

struct HeldRequest {
    charge: Charge,
    answer: Option<Responder>,
    payment: Option<Payment>,
}

struct Payment {
    id: String,
    status: PaymentStatus,
    changed_at: SystemTime,
}

impl Provider {
    pub async fn start(has_keys: bool) -> Result<Provider> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?.to_string();
        let state = Arc::new(Mutex::new(ProviderState {
            has_keys,
            ..ProviderState::default()
        }));
        let (sender, mut calls) = mpsc::channel(1);
        let mut tasks = JoinSet::new();
        tasks.spawn(serve(listener, 0, sender));
        let shared = Arc::clone(&state);
        tasks.spawn(async move {
            while let Some(call) = calls.recv().await {
                shared.lock().expect("no panic").serve(call);
            }
        });
        Ok(Provider {
            address,
            state,
            _tasks: tasks,
        })
    }

    pub fn state(&self) -> MutexGuard<'_, ProviderState> {
        self.state.lock().expect("no panic")
    }
}

impl ProviderState {
    fn serve(&mut self, call: Call) {
        if matches!(call.action, Action::Charge(_)) {
            self.requests += 1;
        }
        let response = match call.action {
            Action::Charge(_) | Action::Search(_) if self.is_down => (503, json!({})),
            Action::Charge(charge) if self.holds_next => {
                self.holds_next = false;
                self.held = Some(HeldRequest {
                    charge,
                    answer: Some(call.answer),
                    payment: None,
                });
                return;
            }
            Action::Charge(charge) => {
                let id = self.books.charge(charge, self.has_keys);
                (200, json!({"id": id, "status": "succeeded"}))
            }
            Action::Search(reference) => {
                self.is_search_hit = true;
                match self.search {
                    Search::Works => (200, self.books.search(&reference)),
                    Search::Lags => (200, json!({"payments": []})),
                    Search::Fails => (500, json!({"payments": []})),
                }
            }
            Action::ListReturns => (404, json!({})),
        };
        match &mut self.delayed {
            Some(delayed) => delayed.push((call.answer, response)),
            // Here and below, the caller may have given up.
            None => drop(call.answer.send(response)),
        }
    }

    pub fn delay_responses(&mut self) {
        self.delayed = Some(Vec::new());
    }

    pub fn has_delayed_response(&self) -> bool {
        self.delayed.as_ref().is_some_and(|all| !all.is_empty())
    }

    /// Sends the delayed responses, and delays no further one.
    pub fn send_responses(&mut self) {
        for (responder, response) in self.delayed.take().unwrap_or_default() {
            let _ = responder.send(response);
        }
    }

    /// Changes the search, after [`Self::check_search_was_hit`].
    pub fn set_search(&mut self, search: Search) -> Result<()> {
        self.check_search_was_hit()?;
        self.search = search;
        self.is_search_hit = false;
        Ok(())
    }

    /// Fails if the search is faulty, and has had no look-up.
    pub fn check_search_was_hit(&self) -> Result<()> {
        ensure!(
            self.is_search_hit || matches!(self.search, Search::Works),
            "the search's fault has hit no look-up"
        );
        Ok(())
    }

    /// Makes a payment for the held request, or changes that payment's status.
    pub fn book(&mut self, status: PaymentStatus) -> Result<()> {
        let held = self.held.as_mut().context("no request is held")?;
        let id = match held.payment.take() {
            Some(payment) => payment.id,
            None => self.books.charge(held.charge.clone(), self.has_keys),
        };
        self.books.set_status(&id, status);
        held.payment = Some(Payment {
            id,
            status,
            changed_at: SystemTime::now(),
        });
        Ok(())
    }

    /// Ends the held request.
    pub fn respond(&mut self, reply: Reply) -> Result<()> {
        let held = self.held.as_mut().context("no request is held")?;
        let answer = held.answer.take().context("the request has ended")?;
        let response = match reply {
            Reply::Payment => {
                let payment = held.payment.as_ref().context("no payment is booked")?;
                (
                    200,
                    json!({"id": payment.id, "status": payment.status.as_str()}),
                )
            }
            Reply::Decline => match &held.payment {
                Some(payment) => (402, json!({"code": "no_funds", "payment_id": payment.id})),
                None => (402, json!({"code": "no_funds"})),
            },
            Reply::ServerError => (500, json!({})),
            Reply::HangUp => return Ok(()),
        };
        let _ = answer.send(response);
        Ok(())
    }

    /// Returns the adapter's command that reports the payment of the held request.
    pub fn news(&self) -> Result<String> {
        let held = self.held.as_ref().context("no request is held")?;
        let payment = held.payment.as_ref().context("no payment is booked")?;
        let Charge {
            invoice_id,
            amount_minor,
            reference,
        } = &held.charge;
        let id = &payment.id;
        let status = payment.status.as_str();
        let at_ms = payment
            .changed_at
            .duration_since(SystemTime::UNIX_EPOCH)?
            .as_millis();
        Ok(format!(
            "news {invoice_id} {status} {id} {reference} {amount_minor} {at_ms}"
        ))
    }
}
