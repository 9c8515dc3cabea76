//! The payment provider of one case. It charges each request at once, unless the case holds it.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::SystemTime;

use anyhow::{Context, Result, ensure};
use billing_testkit::harness::own_charges::provider::{Action, Call, Charge, serve};
use billing_testkit::harness::own_charges::{PaymentStatus, ProviderBooks, TOTAL_MINOR};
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
    /// Each request to charge gets status 503.
    pub is_down: bool,
    /// The requests to charge that have come.
    pub requests: usize,
    /// None: the provider responds at once. At most one for each charge of a burst.
    delayed: Option<Vec<(Responder, (u16, Value))>>,
    search: Search,
    is_search_hit: bool,
    has_keys: bool,
    held: Option<HeldRequest>,
    /// The references of attempts that the ledger has lost.
    lost_references: Vec<String>,
    has_repeated_reference: bool,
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
        if let Action::Charge(charge) = &call.action {
            self.requests += 1;
            self.has_repeated_reference |= self.lost_references.contains(&charge.reference);
        }
        let response = match call.action {
            Action::Charge(_) if self.is_down => (503, json!({})),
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
            Action::Search(reference) => self.look_up(|books| books.search(&reference)),
            Action::SearchInvoice(id) => self.look_up(|books| books.search_invoice(&id)),
            Action::ListReturns => (404, json!({})),
        };
        match &mut self.delayed {
            Some(delayed) => delayed.push((call.answer, response)),
            // Here and below, the caller may have given up.
            None => drop(call.answer.send(response)),
        }
    }

    fn look_up(&mut self, search: impl FnOnce(&mut ProviderBooks) -> Value) -> (u16, Value) {
        self.is_search_hit = true;
        match self.search {
            Search::Works => (200, search(&mut self.books)),
            Search::Lags | Search::Blind => (200, json!({"payments": []})),
            Search::Fails => (500, json!({"payments": []})),
        }
    }

    pub fn delay_responses(&mut self) {
        self.delayed = Some(Vec::new());
    }

    pub fn delayed_responses(&self) -> usize {
        self.delayed.as_ref().map_or(0, Vec::len)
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

    /// Makes a second payment for the held request.
    pub fn book_again(&mut self) -> Result<()> {
        self.held.as_mut().context("no request is held")?.payment = None;
        self.book(PaymentStatus::Succeeded)
    }

    /// Makes a payment for which no request has come in this case. An empty `reference` is none.
    pub fn book_earlier(&mut self, invoice_id: &str, reference: String, status: PaymentStatus) {
        self.lost_references.push(reference.clone());
        let charge = Charge {
            invoice_id: invoice_id.to_owned(),
            amount_minor: TOTAL_MINOR,
            reference,
        };
        let id = self.books.charge(charge, false);
        self.books.set_status(&id, status);
    }

    /// Fails if a request has had the reference of a lost attempt.
    pub fn check_references(&self) -> Result<()> {
        ensure!(
            !self.has_repeated_reference,
            "one reference names two attempts"
        );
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
            Reply::Unexpected => (409, json!({})),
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
