//! Sends the requests of the experiments, and removes their objects at the provider. A `Probe`
//! charges without a lease, so it exists only for a provider in test mode.
//!
//! The *profile* is the TOML table that says what the provider guarantees. A `SafeCall` is a
//! request that cannot move money.

use std::collections::{BTreeMap, BTreeSet};

use billing_env::Env;
use billing_types::{
    AmountMinor, Bill, Charged, Currency, IdempotencyKey, ObjectId, OutOfBounds, Priority, WallTime,
};
use http::StatusCode;
use http::header::HeaderMap;
use parking_lot::Mutex;

use crate::config::{GateConfig, GateError};
use crate::http::{Connections, HttpRequest, HttpResponse, ReadyConnection};
use crate::https_proxy::HttpsProxy;
use crate::pace::{RequestPace, WINDOW};
use crate::payers::Payer;
use crate::profile::{Api, Profile};
use crate::provider::ProviderCall::{Money, Safe};
use crate::provider::test_mode::{self, Card};
use crate::provider::{
    self, CallContext, ChargeParams, MoneyCall, Provider, ProviderAnswer, ProviderCall,
    ResponseHints, SafeCall,
};
use crate::secret::KeyMode;
use crate::transactions::{PageQuery, TransactionsAnswer, TransactionsQuery};

/// Above Stripe's minimum in every common currency.
const AMOUNT_MINOR: u64 = 50_000;
/// Stands for the ledger in idempotency keys, and begins the id of each test invoice.
const LEDGER_ID: &str = "check-provider";
/// How often a request is repeated after a 429.
const REPEATS_MAX: u32 = 5;

/// The currency and the payment methods of a check's test payments.
#[derive(Clone, Debug)]
pub struct CheckOptions {
    pub currency: Currency,
    /// For `keyed_http`: a test payment method that is charged. Stripe has its own test cards.
    pub good_method: Option<String>,
    /// For `keyed_http`: a test payment method that is declined.
    pub declined_method: Option<String>,
    /// For `keyed_http`: the provider's customer who owns these methods.
    pub customer: Option<String>,
}

impl CheckOptions {
    pub fn new(currency: Currency) -> CheckOptions {
        CheckOptions {
            currency,
            good_method: None,
            declined_method: None,
            customer: None,
        }
    }
}

/// Why a check did not begin.
#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    #[error(
        "this check makes payments, so it takes only a test key and no --live: nothing was sent"
    )]
    Live,
    #[error(
        "--good-method, --declined-method and --customer are for profiles with api = \"keyed_http\": Stripe has its own test cards"
    )]
    MethodsForStripe,
    #[error("pass --good-method: a test payment method that this provider charges")]
    NoMethod,
    #[error("cannot begin the check: {0}")]
    Provider(String),
    #[error(transparent)]
    Gate(#[from] GateError),
}

/// Why an experiment did not confirm its assumption.
#[derive(Debug, thiserror::Error)]
pub enum NotConfirmed {
    /// The provider did the opposite.
    #[error("{0}")]
    Broken(String),
    /// The experiment did not get far enough to tell.
    #[error("{0}")]
    Unknown(String),
    /// The assumption does not apply to this provider.
    #[error("{0}")]
    Skipped(&'static str),
}

impl From<OutOfBounds> for NotConfirmed {
    fn from(error: OutOfBounds) -> NotConfirmed {
        NotConfirmed::Unknown(error.to_string())
    }
}

pub type ExperimentResult<T = ()> = Result<T, NotConfirmed>;

/// Skips the experiment with the reason `otherwise`, unless it `applies`.
pub fn needs(applies: bool, otherwise: &'static str) -> ExperimentResult {
    applies.ok_or(NotConfirmed::Skipped(otherwise))
}

/// A charge attempt for a test invoice.
#[derive(Clone)]
pub struct TestAttempt {
    pub bill: Bill,
    key: IdempotencyKey,
    pub params: ChargeParams,
    pub object: Option<ObjectId>,
}

impl TestAttempt {
    fn context(&self) -> CallContext<'_> {
        CallContext {
            charge: &self.params,
            key: Some(&self.key),
        }
    }

    /// Returns the attempt's payment object. Skips the experiment if there is none.
    pub fn object(&self) -> ExperimentResult<&ObjectId> {
        let skipped = NotConfirmed::Skipped(NO_OBJECTS);
        self.object.as_ref().ok_or(skipped)
    }
}

pub const NO_OBJECTS: &str = "this check needs single-use objects";

/// A response, and what the gate concludes from it.
pub struct ProbeReply {
    pub answer: ProviderAnswer,
    pub hints: ResponseHints,
    pub response: HttpResponse,
}

impl ProbeReply {
    /// Returns the id of the payment or the object that the response describes.
    pub fn id(&self) -> Option<&str> {
        match &self.answer {
            ProviderAnswer::Charged(charged) => Some(charged.reference.as_str()),
            ProviderAnswer::Confirmable { object, .. }
            | ProviderAnswer::AwaitsCustomer { object, .. }
            | ProviderAnswer::Processing(object)
            | ProviderAnswer::Cancelled(object) => Some(object.as_str()),
            _ => None,
        }
    }

    /// Returns the error for a response to `request` that contradicts the assumption.
    pub fn broken(&self, request: &str) -> NotConfirmed {
        NotConfirmed::Broken(self.describe(request))
    }

    /// Returns the error for a response to `request` that keeps the experiment from going on.
    pub fn unknown(&self, request: &str) -> NotConfirmed {
        NotConfirmed::Unknown(self.describe(request))
    }

    fn describe(&self, request: &str) -> String {
        let id = self.id().unwrap_or_default();
        let answer = match &self.answer {
            ProviderAnswer::Charged(Charged {
                amount: Some(amount),
                currency: Some(currency),
                ..
            }) => format!(
                "{id} is paid with {}",
                billing_types::Money::new(amount.get(), *currency)
            ),
            ProviderAnswer::Confirmable { .. } => format!("{id} is unpaid"),
            ProviderAnswer::AwaitsCustomer { .. } => format!("{id} waits for the customer"),
            ProviderAnswer::Processing(_) => format!("{id} is processing"),
            ProviderAnswer::Cancelled(_) => format!("{id} is cancelled"),
            ProviderAnswer::Refused(refusal) => {
                let message = refusal.message.as_ref().map_or("", |text| text.as_str());
                let code = refusal.code.as_str();
                let retry = refusal.retry;
                format!("refused with {code} ({retry:?}) {message}")
            }
            ProviderAnswer::Unclear(why)
            | ProviderAnswer::Transactions(TransactionsAnswer::Rejected(why)) => why.clone(),
            ProviderAnswer::NothingFound => "nothing was found".to_owned(),
            ProviderAnswer::Payments(_) | ProviderAnswer::Transactions(_) => {
                "the payment is missing, or out of date".to_owned()
            }
            other => format!("{other:?}"),
        };
        // A provider's message must not reach the terminal as control characters.
        format!("{request}: {}", answer.trim_end()).replace(char::is_control, " ")
    }
}

/// What `clean_up` has to remove.
#[derive(Default)]
struct CreatedObjects {
    /// The objects that can still be paid.
    open: BTreeMap<ObjectId, TestAttempt>,
    paid: BTreeSet<String>,
}

/// A connection to a provider in test mode.
pub struct Probe {
    pub env: Env,
    config: GateConfig,
    options: CheckOptions,
    provider: Box<dyn Provider>,
    connections: Connections,
    headers: HeaderMap,
    pace: RequestPace,
    /// The check's own customer at Stripe. Only PaymentIntents take a test card with a customer.
    pub customer: Option<String>,
    created: Mutex<CreatedObjects>,
}

impl Probe {
    /// Creates a probe, and with PaymentIntents also the check's customer at Stripe. Refuses live
    /// mode and a live key before it connects. Also refuses `options` that name a method or a
    /// customer for Stripe, or no good method for another provider.
    pub async fn open(
        env: Env,
        config: GateConfig,
        options: CheckOptions,
    ) -> Result<Probe, CheckError> {
        if config.live || config.key.named_mode() == Some(KeyMode::Live) {
            return Err(CheckError::Live);
        }
        let mut probe = Probe::new(env, config, options)?;
        let options = &probe.options;
        let named = [
            &options.good_method,
            &options.declined_method,
            &options.customer,
        ];
        if probe.is_stripe() && named.iter().any(|option| option.is_some()) {
            return Err(CheckError::MethodsForStripe);
        }
        if !probe.is_stripe() && options.good_method.is_none() {
            return Err(CheckError::NoMethod);
        }
        if probe.profile().api == Api::PaymentIntents {
            let created = probe.send_setup(test_mode::create_customer()).await;
            let not_created = |why| CheckError::Provider(format!("creating a customer: {why}"));
            probe.customer = Some(created.map_err(not_created)?);
        }
        Ok(probe)
    }

    fn new(env: Env, config: GateConfig, options: CheckOptions) -> Result<Probe, GateError> {
        if config.profile.api == Api::None {
            return Err(GateError::NoProvider(config.provider));
        }
        config.profile.check(&config.provider)?;
        // A key that names no mode needs the provider's test URL.
        config.check_mode()?;
        let provider = provider::for_profile(&config.provider, &config.profile, None)?;
        let proxy = HttpsProxy::from_environment(&config.endpoint);
        Ok(Probe {
            connections: Connections::new(env.clone(), &config.endpoint, config.tls()?, proxy)?,
            headers: provider.headers(&config.key)?,
            pace: RequestPace::new(env.clone(), config.rates()),
            customer: None,
            created: Mutex::default(),
            env,
            config,
            options,
            provider,
        })
    }

    pub fn profile(&self) -> &Profile {
        &self.config.profile
    }

    pub fn is_stripe(&self) -> bool {
        matches!(self.profile().api, Api::PaymentIntents | Api::Charges)
    }

    /// Builds the first attempt of a new test invoice. Sends nothing.
    pub fn begin(&self, card: Card) -> ExperimentResult<TestAttempt> {
        let id = format!("{LEDGER_ID}-{:016x}", self.env.random.next_u64());
        let bill = Bill {
            invoice: id.parse()?,
            customer: LEDGER_ID.parse()?,
            amount: AmountMinor::new(AMOUNT_MINOR)?,
            currency: self.options.currency,
            due_at: WallTime(0),
            priority: Priority::default(),
        };
        self.attempt(&bill, 1, card)
    }

    /// Builds a later attempt with another key, for the same invoice and object.
    pub fn again(
        &self,
        first: &TestAttempt,
        number: u32,
        card: Card,
    ) -> ExperimentResult<TestAttempt> {
        Ok(TestAttempt {
            object: first.object.clone(),
            ..self.attempt(&first.bill, number, card)?
        })
    }

    /// Builds the attempt `number` that charges the bill to the card. Sends nothing. Skips the
    /// experiment if it needs a declined method and the options name none.
    pub fn attempt(&self, bill: &Bill, number: u32, card: Card) -> ExperimentResult<TestAttempt> {
        let method = match card {
            _ if self.is_stripe() => Some(card.name(self.profile().api == Api::Charges)),
            Card::Good => self.options.good_method.clone(),
            Card::NoFunds | Card::Lost | Card::Challenged => self.options.declined_method.clone(),
        };
        let payer = Payer {
            provider_customer: self.customer.clone().or(self.options.customer.clone()),
            payment_method: method.ok_or(NotConfirmed::Skipped("pass --declined-method"))?,
        };
        if let Some(missing) = self.provider.missing_setting(bill) {
            return Err(NotConfirmed::Unknown(missing));
        }
        let params = self.provider.params(bill, &payer);
        Ok(TestAttempt {
            bill: bill.clone(),
            key: format!("{LEDGER_ID}.{number}.{}", bill.invoice).parse()?,
            params: params.map_err(|refusal| NotConfirmed::Unknown(refusal.code.to_string()))?,
            object: None,
        })
    }

    /// Returns a new attempt whose next request charges. Creates its object, if the provider has
    /// objects.
    pub async fn prepare(&self, card: Card) -> ExperimentResult<TestAttempt> {
        let mut attempt = self.begin(card)?;
        if self.profile().single_use_object {
            let created = self.send(&attempt).await?;
            let ProviderAnswer::Confirmable { object, .. } = &created.answer else {
                return Err(created.unknown("the creation of an object"));
            };
            attempt.object = Some(object.clone());
        }
        Ok(attempt)
    }

    /// Charges a new test invoice to a good card, and returns the attempt and its payment.
    pub async fn paid(&self) -> ExperimentResult<(TestAttempt, Charged)> {
        let attempt = self.prepare(Card::Good).await?;
        let reply = self.send(&attempt).await?;
        match &reply.answer {
            ProviderAnswer::Charged(charged) => Ok((attempt, charged.clone())),
            _ => Err(reply.unknown("a charge of a good card")),
        }
    }

    /// Sends the attempt's next request: it creates the object, confirms it, or charges by key.
    /// Repeats it after a 429, and notes what `clean_up` has to remove.
    pub async fn send(&self, attempt: &TestAttempt) -> ExperimentResult<ProbeReply> {
        self.call(attempt, self.next_call(attempt)).await
    }

    /// Sends a call that moves no money, such as a look-up.
    pub async fn send_safe(
        &self,
        attempt: &TestAttempt,
        call: SafeCall<'_>,
    ) -> ExperimentResult<ProbeReply> {
        self.call(attempt, Safe(call)).await
    }

    /// Asks the provider to cancel the attempt's object.
    pub async fn cancel(&self, attempt: &TestAttempt) -> ExperimentResult<ProbeReply> {
        self.send_safe(attempt, SafeCall::CancelObject(attempt.object()?))
            .await
    }

    /// Returns how many charges of the attempt's object have moved money or still may. It lists the
    /// ten newest charges of the check's customer, because the status of an object would not show a
    /// second one.
    pub async fn count_charges(&self, attempt: &TestAttempt) -> ExperimentResult<usize> {
        let query = TransactionsQuery::Page(PageQuery {
            // The newest ones, and more than an experiment makes.
            size: 10,
            ..PageQuery::FIRST
        });
        let reply = self
            .send_safe(attempt, SafeCall::ReadTransactions(&query))
            .await?;
        let ProviderAnswer::Transactions(TransactionsAnswer::Page(page)) = &reply.answer else {
            return Err(reply.unknown("the list of charges"));
        };
        Ok(page
            .charges
            .iter()
            .filter(|charge| charge.object == attempt.object)
            .count())
    }

    /// Sends a request that only the check needs, such as a refund. Returns the id in the response.
    pub async fn send_setup(&self, request: HttpRequest) -> ExperimentResult<String> {
        let response = self.exchange(request).await?;
        test_mode::id_in(&response).ok_or_else(|| self.failed(&response))
    }

    /// Cancels the open objects, refunds the payments and deletes the customer. Returns the items
    /// that it could not remove, each with the reason. Only Stripe's payments can be refunded.
    pub async fn clean_up(&self) -> Vec<String> {
        let mut left = Vec::new();
        let open = std::mem::take(&mut self.created.lock().open);
        for (id, attempt) in open {
            match self.cancel(&attempt).await {
                Ok(reply) if matches!(reply.answer, ProviderAnswer::Cancelled(_)) => {}
                Ok(reply) => left.push(reply.describe(id.as_str())),
                Err(why) => left.push(format!("{id}: {why}")),
            }
        }
        let paid = std::mem::take(&mut self.created.lock().paid);
        if !self.is_stripe() {
            let unrefunded = |id| format!("{id}: the profile describes no refund");
            return paid.iter().map(unrefunded).collect();
        }
        let refunds = paid.iter().map(|id| (id, test_mode::refund(id, None)));
        let customer = self.customer.iter();
        for (id, request) in refunds.chain(customer.map(|id| (id, test_mode::delete_customer(id))))
        {
            if let Err(why) = self.send_setup(request).await {
                left.push(format!("{id}: {why}"));
            }
        }
        left
    }

    /// Returns the call that [`Probe::send`] would send for the attempt.
    pub fn next_call<'a>(&self, attempt: &'a TestAttempt) -> ProviderCall<'a> {
        Money(match &attempt.object {
            Some(object) => MoneyCall::ConfirmObject(object),
            None if self.profile().single_use_object => MoneyCall::CreateObject,
            None => MoneyCall::ChargeByKey,
        })
    }

    async fn call(
        &self,
        attempt: &TestAttempt,
        call: ProviderCall<'_>,
    ) -> ExperimentResult<ProbeReply> {
        let response = self.exchange(self.request(attempt, call)?).await?;
        Ok(self.record(attempt, call, response))
    }

    /// Builds the HTTP request of a call. Narrows a list of transactions to the check's own
    /// customer.
    pub fn request(
        &self,
        attempt: &TestAttempt,
        call: ProviderCall<'_>,
    ) -> ExperimentResult<HttpRequest> {
        let mut request = self
            .provider
            .request(call, attempt.context())
            .ok_or(NotConfirmed::Skipped("the provider has no such request"))?;
        if let (Safe(SafeCall::ReadTransactions(TransactionsQuery::Page(_))), Some(id)) =
            (call, &self.customer)
        {
            request = test_mode::of_customer(request, id);
        }
        Ok(request)
    }

    /// Interprets a response, and notes what `clean_up` has to remove.
    pub fn record(
        &self,
        attempt: &TestAttempt,
        call: ProviderCall<'_>,
        response: HttpResponse,
    ) -> ProbeReply {
        let reply = ProbeReply {
            answer: self.provider.interpret(call, attempt.context(), &response),
            hints: self.provider.hints(&response),
            response,
        };
        let mut created = self.created.lock();
        match (call, &reply.answer) {
            (Money(MoneyCall::CreateObject), ProviderAnswer::Confirmable { object, .. }) => {
                let mut attempt = attempt.clone();
                attempt.object = Some(object.clone());
                created.open.insert(object.clone(), attempt);
            }
            (_, ProviderAnswer::Charged(Charged { reference, .. })) => {
                created
                    .open
                    .retain(|id, _| id.as_str() != reference.as_str());
                created.paid.insert(reference.to_string());
            }
            (_, ProviderAnswer::Cancelled(object)) => drop(created.open.remove(object)),
            _ => {}
        }
        reply
    }

    /// Waits for the rate limit, and returns an open connection.
    pub async fn connect(&self) -> ExperimentResult<ReadyConnection<'_>> {
        // All requests wait in one queue, at the rate of a single operation.
        self.pace.wait(0).await;
        let connection = self.connections.connect().await;
        connection.map_err(|error| NotConfirmed::Unknown(error.to_string()))
    }

    /// Sends the request, and repeats it after a 429. Fails for a response that says nothing about
    /// the request.
    async fn exchange(&self, request: HttpRequest) -> ExperimentResult<HttpResponse> {
        let mut repeats = 0;
        loop {
            let connection = self.connect().await?;
            let response = self.send_once(connection, request.clone()).await?;
            match response.status {
                StatusCode::TOO_MANY_REQUESTS if repeats < REPEATS_MAX => repeats += 1,
                StatusCode::TOO_MANY_REQUESTS => return Err(self.failed(&response)),
                _ => return Ok(response),
            }
            self.env.clock.sleep(WINDOW).await;
        }
    }

    /// Sends the request once on this connection, with the secret key. Hides that key in the
    /// response. Fails if the provider does not answer, refuses the key, or has an internal error.
    pub async fn send_once(
        &self,
        connection: ReadyConnection<'_>,
        mut request: HttpRequest,
    ) -> ExperimentResult<HttpResponse> {
        request.headers.extend(self.headers.clone());
        let sent = connection.send(request, self.profile().request_timeout);
        let mut response = sent
            .await
            .map_err(|error| NotConfirmed::Unknown(error.to_string()))?;
        response.body = self.config.key.hidden_in(response.body);
        match response.status {
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Err(self.failed(&response)),
            status if status.is_server_error() => Err(self.failed(&response)),
            _ => Ok(response),
        }
    }

    /// Turns the provider's error response into an `Unknown` result.
    pub fn failed(&self, response: &HttpResponse) -> NotConfirmed {
        let mut error = self.provider.error_text(response);
        error.extend(
            self.provider
                .hints(response)
                .message
                .map(|message| format!(": {message}")),
        );
        NotConfirmed::Unknown(error.replace(char::is_control, " "))
    }
}
