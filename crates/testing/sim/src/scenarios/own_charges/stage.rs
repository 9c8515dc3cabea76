//! The steps of a scripted story: one invoice, its books at the provider, and the real client.

use std::time::Duration;

use anyhow::{Context, Result};
use billing_client::{ChargeOutcome, Client, LookUp, LookUpOutcome, PaymentNews, Permission};
use parking_lot::Mutex;

use super::books::{Books, Payment, Request, Status};
use super::setup::{Fallible, Setup, not_sent, outcome_of};

pub const AMOUNT: u64 = 80;

/// What happens to a request. The status is that of its payment, unless its key has a response.
#[derive(Clone, Copy)]
pub enum Fate {
    Answered(Status),
    ResponseLost(Status),
    RequestLost,
    /// The library retries, and raises only the error of its last connection.
    Hidden(Status),
}

pub struct Stage {
    pub client: Client,
    pub invoice: String,
    pub nodes: u64,
    pub books: Mutex<Books>,
}

impl Stage {
    /// Calls the block once. Its look-up, if it has one, does not lag.
    pub async fn call(&self, setup: Setup, fate: Fate) -> Result<()> {
        self.call_lagging(setup, fate, 0).await
    }

    /// Calls the block once, with a look-up that lags by so many seconds.
    pub async fn call_lagging(&self, setup: Setup, fate: Fate, lag_s: u64) -> Result<()> {
        let send = async |permission| self.send(setup.request(&permission), fate);
        let lag = Duration::from_secs(lag_s);
        let look_up = async |asked| Ok(setup.search(&self.books.lock(), &asked, lag));
        self.call_with(setup, send, look_up).await
    }

    /// Calls the block once, with these functions.
    pub async fn call_with(
        &self,
        setup: Setup,
        send: impl AsyncFnOnce(Permission) -> Fallible<ChargeOutcome>,
        look_up: impl AsyncFnOnce(LookUp) -> Fallible<LookUpOutcome>,
    ) -> Result<()> {
        let charge = setup.charge(&self.invoice, AMOUNT);
        let send = async move |permission| send(permission).await;
        let look_up = async move |asked| look_up(asked).await;
        let client = &self.client;
        if setup.look_up.is_some() {
            client
                .charge_once_with_look_up(&charge, "app", send, look_up)
                .await?;
        } else {
            client.charge_once(&charge, "app", send).await?;
        }
        Ok(())
    }

    /// Sends a request, and returns what the application's function would.
    pub fn send(&self, request: Request, fate: Fate) -> Fallible<ChargeOutcome> {
        match fate {
            Fate::Answered(status) => Ok(outcome_of(&self.execute(request, status))),
            Fate::ResponseLost(status) => {
                self.execute(request, status);
                Err("no response".into())
            }
            Fate::RequestLost => Err("no response".into()),
            Fate::Hidden(status) => {
                self.execute(request, status);
                Ok(not_sent("no connection"))
            }
        }
    }

    pub fn execute(&self, request: Request, status: Status) -> Payment {
        let mut books = self.books.lock();
        let stored = books.stored_response(&request);
        stored.unwrap_or_else(|| books.create(request, status))
    }

    /// The first payment, as it is now.
    pub fn first_payment(&self) -> Result<Payment> {
        let books = self.books.lock();
        books.payments().first().cloned().context("no payment")
    }

    /// Gives the first payment a new status with a later date, and returns it.
    pub async fn change(&self, status: Status) -> Result<Payment> {
        self.wait_ms(10).await;
        let id = self.first_payment()?.id;
        Ok(self.books.lock().change(&id, status))
    }

    pub async fn tell(&self, news: PaymentNews) -> Result<()> {
        self.client.report_payment(news).await?;
        Ok(())
    }

    pub async fn wait_ms(&self, ms: u64) {
        let clock = &self.client.env().clock;
        clock.sleep(Duration::from_millis(ms)).await;
    }
}
