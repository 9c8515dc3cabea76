//! The steps of a scripted story: one invoice, its books at the provider, and the real client.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use billing_client::v1::act_request::Action;
use billing_client::v1::resolve_charge_request::{NotCharged, Word};
use billing_client::v1::{self, ChargeReason, InvoiceStatus, PersonReason};
use billing_client::{
    ChargeOutcome, Client, LookUp, LookUpOutcome, OwnCharge, PaymentNews, Permission,
};
use parking_lot::Mutex;
use tonic::transport::Channel;

use super::books::{Books, Keys, Payment, Request, Status};
use super::setup::{
    CURRENCY, Fallible, IN_FLIGHT_MIN, SEND_WINDOW, Search, Setup, TTL, dated_news_of, no_answer,
    not_sent, outcome_of,
};
use crate::record::RunRecord;
use crate::scenarios::raw;

pub const AMOUNT: u64 = 80;
pub const EVIDENCE: &str = "the provider's books";
/// A little more than the wait after a decline.
pub const RETRY_MS: u64 = 1_200;
pub const KEYS: Keys = Keys {
    kept_for: Duration::from_secs(10),
    store_declines: true,
};
/// An application without keys and without a look-up.
pub const PLAIN: Setup = Setup {
    provider: None,
    look_up: None,
    keys_honoured: None,
    sends_reference: false,
    in_flight: IN_FLIGHT_MIN,
};
/// An application that searches by the key.
pub const LOOKING_UP: Setup = Setup {
    look_up: Some(Search::ByAttempt),
    ..PLAIN
};
/// An application whose look-up returns a list.
pub const LISTING: Setup = Setup {
    look_up: Some(Search::List { date_step_ms: 1 }),
    ..PLAIN
};

/// What happens to a request. The status is that of its payment, unless its key has a response.
#[derive(Clone, Copy)]
pub enum Fate {
    Answered(Status),
    ResponseLost(Status),
    RequestLost,
    NotSent,
    /// The library retries, and raises only the error of its last connection.
    Hidden(Status),
}

pub struct Stage {
    pub client: Client,
    pub invoice: String,
    pub nodes: u64,
    pub books: Mutex<Books>,
    /// The key or reference of each request that [`Stage::send`] has had.
    permitted: Mutex<BTreeSet<String>>,
    record: RunRecord,
}

impl Stage {
    /// A stage with empty books.
    pub fn new(client: Client, invoice: &str, nodes: u64, record: RunRecord) -> Stage {
        Stage {
            client,
            invoice: invoice.to_owned(),
            nodes,
            books: Mutex::new(Books::new(invoice, KEYS, record.clone())),
            permitted: Mutex::default(),
            record,
        }
    }

    /// A stage for a second invoice of the story. Only the story's own steps judge it.
    pub fn for_another_invoice(&self) -> Stage {
        let invoice = format!("{}_other", self.invoice);
        Stage::new(
            self.client.clone(),
            &invoice,
            self.nodes,
            self.record.clone(),
        )
    }

    /// Calls the block once. Its look-up, if it has one, does not lag.
    pub async fn call(&self, setup: Setup, fate: Fate) -> Result<()> {
        self.call_lagging(setup, fate, 0).await
    }

    /// Calls the block once, with a look-up that lags by so many seconds.
    pub async fn call_lagging(&self, setup: Setup, fate: Fate, lag_s: u64) -> Result<()> {
        let send = async |permission| self.send(setup.request(&permission), fate);
        let lag = Duration::from_secs(lag_s);
        let look_up = async |asked: LookUp| {
            let found = setup.search(&self.books.lock(), &asked, lag);
            let name = asked.key().or(asked.reference()).unwrap_or_default();
            if setup.ignores_key(&found) && !self.permitted.lock().contains(name) {
                self.record.misanswered(name);
            }
            Ok(found)
        };
        self.call_with(setup, send, look_up).await
    }

    /// Calls the block once, with these functions.
    pub async fn call_with(
        &self,
        setup: Setup,
        send: impl AsyncFnOnce(Permission) -> Fallible<ChargeOutcome>,
        look_up: impl AsyncFnOnce(LookUp) -> Fallible<LookUpOutcome> + Clone,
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

    /// Calls the block once, with a look-up that fails. Fails unless the call does so too.
    pub async fn call_with_failing_look_up(&self, setup: Setup) -> Result<()> {
        let fate = Fate::Answered(Status::Succeeded);
        let send = async |permission| self.send(setup.request(&permission), fate);
        let look_up = async |_| Err("the search is down".into());
        expect_refusal(
            self.call_with(setup, send, look_up).await,
            "look-up has failed",
        )
    }

    /// Sends a request, and returns what the application's function would.
    pub fn send(&self, request: Request, fate: Fate) -> Fallible<ChargeOutcome> {
        self.permitted.lock().insert(request.text.clone());
        match fate {
            Fate::Answered(status) => Ok(outcome_of(&self.execute(request, status))),
            Fate::ResponseLost(status) => {
                self.execute(request, status);
                Ok(no_answer())
            }
            Fate::RequestLost => Ok(no_answer()),
            Fate::NotSent => Ok(not_sent("no connection")),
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

/// The steps of the stories in which the invoice changes. Each checks the ledger's answer.
impl Stage {
    /// The invoice with this total. It has a customer of its own, with the invoice's name.
    pub fn bill(&self, total: i64) -> OwnCharge {
        self.bill_to(&self.invoice, total)
    }

    pub fn bill_to(&self, customer: &str, total: i64) -> OwnCharge {
        OwnCharge::new(&self.invoice, total, CURRENCY, customer)
            .ttl(TTL)
            .send_window(SEND_WINDOW)
            .in_flight(IN_FLIGHT_MIN)
    }

    /// Calls the block once, and returns the invoice's state. Fails if it gets no permission.
    pub async fn ask(&self, charge: OwnCharge, fate: Fate) -> Result<v1::ChargeState> {
        let send = async |permission| self.send(PLAIN.request(&permission), fate);
        let result = self.client.charge_once(&charge, "app", send).await?;
        ensure!(result.outcome.is_some(), "{charge:?} gives {result:?}");
        Ok(result.state)
    }

    /// Charges a good card, which must pay the invoice.
    pub async fn pay(&self, charge: OwnCharge) -> Result<()> {
        let state = self.ask(charge, Fate::Answered(Status::Succeeded)).await?;
        ensure!(state.reason() == ChargeReason::Paid, "not paid: {state:?}");
        Ok(())
    }

    /// Charges a card that is declined, and waits until the next attempt may begin.
    pub async fn decline(&self, charge: OwnCharge) -> Result<()> {
        self.ask(charge, Fate::Answered(Status::Failed)).await?;
        self.wait_ms(RETRY_MS).await;
        Ok(())
    }

    /// Tries to charge a good card. Fails unless the ledger stops that for this reason.
    pub async fn is_stopped(&self, charge: OwnCharge, reason: ChargeReason) -> Result<()> {
        let fate = Fate::Answered(Status::Succeeded);
        let send = async |permission| self.send(PLAIN.request(&permission), fate);
        let result = self.client.charge_once(&charge, "app", send).await?;
        ensure!(
            result.outcome.is_none() && result.state.reason() == reason,
            "{charge:?} must be stopped as {reason:?}: {result:?}"
        );
        Ok(())
    }

    /// Gives the newest payment a new status, and reports the dated webhook.
    pub async fn announce(&self, status: Status) -> Result<()> {
        self.wait_ms(10).await;
        let newest = self.books.lock().payments().last().cloned();
        let id = newest.context("no payment")?.id;
        let changed = self.books.lock().change(&id, status);
        self.tell(dated_news_of(&changed)).await
    }

    /// Cancels the invoice as its application.
    pub async fn cancel(&self) -> Result<()> {
        self.client
            .cancel_own_invoice(&self.invoice, "void")
            .await?;
        Ok(())
    }

    /// Retries the invoice as its application.
    pub async fn retry(&self, cause: &str) -> Result<()> {
        self.client.retry_own_invoice(&self.invoice, cause).await?;
        Ok(())
    }

    /// Sends the action as an operator, with the operator's confirmation already set.
    pub async fn act(&self, action: Action) -> Result<()> {
        let mut request = v1::ActRequest::new(action);
        request.confirmed = true;
        self.client.act(request).await?;
        Ok(())
    }

    /// Says as an operator that the attempt has made no payment.
    pub async fn resolve_as_not_charged(&self, key: &str) -> Result<()> {
        self.resolve(key, Word::NotCharged(NotCharged {})).await
    }

    async fn resolve(&self, key: &str, word: Word) -> Result<()> {
        let request = v1::ResolveChargeRequest {
            invoice_id: self.invoice.clone(),
            idempotency_key: key.to_owned(),
            word: Some(word),
            evidence: EVIDENCE.to_owned(),
        };
        self.act(Action::Resolve(request)).await
    }

    /// Makes a call without the client, and returns the leader's response.
    pub async fn send_raw<T>(
        &self,
        send: impl AsyncFn(Channel) -> Result<tonic::Response<T>, tonic::Status>,
    ) -> Result<T> {
        let response = raw::insist(self.client.env(), self.nodes, 1, send).await?;
        Ok(response.into_inner())
    }

    /// Fails unless the invoice has this status, and needs a person for this reason or for none.
    pub async fn expect(&self, status: InvoiceStatus, listed: Option<PersonReason>) -> Result<()> {
        let known = self.client.get_balance(&self.invoice, false).await?;
        let found_status = known.invoice.as_ref().map(|invoice| invoice.status());
        let found = (found_status, known.person_reason());
        ensure!(
            found == (Some(status), listed),
            "{} must be {status:?} and listed as {listed:?}, but is {found:?}: {:?}",
            self.invoice,
            known.next_step
        );
        Ok(())
    }
}

/// Fails unless the step was refused with a message that has these words.
pub fn expect_refusal<T: std::fmt::Debug>(step: Result<T>, words: &str) -> Result<()> {
    match step {
        Err(error) if format!("{error:#}").contains(words) => Ok(()),
        other => bail!("expected a refusal with {words:?}: {other:?}"),
    }
}
