//! Charges one invoice: begins an attempt in the ledger, connects, checks the lease, sends the
//! charge, and reports the outcome. The gate sends no charge once the lease may be lost, or once
//! the attempt's send window (the time in which its idempotency key may be used) is over.
//!
//! The parts, in the order of a charge:
//!
//! - `objects.rs` charges through single-use payment objects, such as Stripe's PaymentIntents.
//!   `keys.rs` charges with idempotency keys alone. `unanswered.rs` ends an attempt whose
//!   confirmation has got a server error.
//! - `payment_search.rs` searches for earlier payments of the invoice, and `earlier.rs` acts on
//!   them. `invoice_matching.rs` decides which invoice such a payment is for, `instalments.rs`
//!   whether it may be the same money under another id, and `payer_match.rs` who has made it.
//! - `guards.rs` runs the last checks: `found_payments.rs`, `ceiling.rs` and `lost_disputes.rs`.
//! - `unnamed_payments.rs` asks about a payment of the amount due that names no invoice, and
//!   `doubtful_payments.rs` about one that names the invoice and may not count.
//! - `blocked_methods.rs` stops a payment method that one of those payments has condemned.
//! - `exchange.rs` sends every request.
//! - `settle.rs` reports the outcome to the ledger, and `unpaid.rs` the cause if it is no payment.
//!
//! Beside a charge:
//!
//! - `entries.rs` records payments, refunds and disputes, and `events.rs` handles webhook events.
//!   `findings.rs` lists an invoice for what no entry can show.
//! - `closing.rs` cancels payments that must no longer succeed.
//! - `orders.rs` carries out an application's charge requests, and `customer.rs` lets the customer
//!   pay in a form. `jobs.rs` serves an application that does its own retries.
//! - `transactions.rs` lists the account's charges, refunds and disputes.
//! - `key_change.rs` replaces the secret key.
//!
//! A *bill* is an invoice with the amount that is due. A *payer* is a customer's id at the
//! provider, with a payment method. The *profile* is the TOML table with the provider's guarantees
//! and limits. An attempt is *taken over* if another lease holder may have used its key.

mod account_list;
mod blocked_methods;
mod ceiling;
mod charge_objects;
mod closing;
mod customer;
mod doubtful_payments;
mod earlier;
mod entries;
pub(crate) mod events;
mod exchange;
mod findings;
mod found_payments;
mod guards;
mod instalments;
mod invoice_matching;
mod jobs;
mod key_change;
mod keys;
mod lists;
mod lost_disputes;
mod method_history;
mod new_methods;
mod objects;
mod orders;
mod payer_match;
mod payment_search;
mod payments_cache;
mod refusals;
mod returns;
mod settle;
mod shared_search;
mod transactions;
mod unanswered;
mod unnamed_payments;
mod unpaid;
mod waits;

use std::sync::Arc;
use std::time::Duration;

use billing_env::{BootTime, Env, doubled};
use billing_proto::Failure;
use billing_types::{
    Bill, Charged, CustomerId, Finality, InvoiceStatus, Money, ObjectId, Rejection, Terms,
    UnpaidCause, rule,
};
use http::header::HeaderMap;
use parking_lot::RwLock;
use prometheus_client::metrics::counter::Counter;
use tokio::sync::watch;

pub use self::closing::Closed;
pub use self::customer::{PaymentForm, is_customer_attempt};
pub use self::earlier::PayerPayments;
pub use self::instalments::InstalmentError;
pub use self::key_change::{AccountEvidence, KeyChangeError};
pub use self::orders::NoDefaultMethod;
pub use self::payer_match::{PayerMatch, StatedPayer};

use self::blocked_methods::ChosenMethod;
use self::unpaid::Postponement;
use self::waits::WAIT_MIN;
use crate::config::{GateConfig, GateError, LookSettings, terms};
use crate::http::Connections;
use crate::https_proxy::HttpsProxy;
use crate::metrics::GateMetrics;
use crate::obstacle::{Obstacle, ObstacleKind};
use crate::outcome::ChargeOutcome;
use crate::pace::{RequestPace, Slowed};
use crate::payers::{Payer, PayerChoice, Payers};
use crate::port::{Account, Attempt, BegunAttempt, HeldLease, LedgerPort};
use crate::profile::Api;
use crate::provider::{
    self, CallContext, ChargeDetails, ChargeParams, Provider, ProviderAnswer, Refusal, SafeCall,
};
use crate::secret::SecretKey;
use crate::webhooks::WebhookSender;

/// How often the gate sends a request with one idempotency key under one lease. After that the next
/// lease holder continues the attempt, once the ledger's back-off is over.
const SENDS_MAX: u32 = 3;
/// The pause before the second send. It doubles before the third.
const SEND_BACK_OFF: Duration = Duration::from_millis(100);
/// How often the gate tries a ledger command whose answer was lost. Each try includes the client's
/// own retries.
const LEDGER_TRIES_MAX: u32 = 3;
const LEDGER_BACK_OFF: Duration = Duration::from_millis(200);
const LEDGER_BACK_OFF_MAX: Duration = Duration::from_secs(5);

/// Charges invoices through one provider account.
pub struct Gate {
    env: Env,
    config: GateConfig,
    search_settings: LookSettings,
    provider: Box<dyn Provider>,
    connections: Connections,
    /// The key in use. `config` has only the first one.
    credential: RwLock<Arc<Credential>>,
    /// Set while the key's account is not proved. See [`Gate::hold_requests`].
    is_held: watch::Sender<bool>,
    pace: RequestPace,
    metrics: GateMetrics,
    /// Kept apart from `metrics`, because a new field would break the public `GateMetrics`.
    searches_refused: Counter,
    payers: RwLock<Payers>,
    /// One cache for each `PaymentKind`.
    payments: [payments_cache::PaymentsCache; 2],
    account_lists: account_list::AccountLists,
    charge_objects: charge_objects::ChargeObjects,
    searches: shared_search::SharedSearches,
    terms: Terms,
    refusals: refusals::RecentRefusals,
    /// None: the gate's worker retries no invoice with a new payment method.
    new_methods: Option<new_methods::NewMethods>,
}

/// A secret key, and the headers of every request with it.
struct Credential {
    key: SecretKey,
    headers: HeaderMap,
}

/// Why [`Gate::check_provider`] has failed.
#[derive(Debug, thiserror::Error)]
pub enum ProviderProblem {
    /// The request did not reach the provider. Another try may succeed.
    #[error("{0}")]
    NotReached(String),
    /// The provider refuses the secret key.
    #[error("{0}")]
    KeyRefused(String),
    /// Another program listens at the address.
    #[error("the server at {address} is not the provider: {why}")]
    OtherServer { address: String, why: String },
}

/// What the gate has found out about an attempt. `Gate::settle` reports it to the ledger.
#[derive(Debug)]
enum Finding {
    /// A request of this gate has moved the money a moment ago.
    JustCharged(Charged),
    /// The money has moved, perhaps long ago.
    Charged(Charged),
    /// The gate has found another payment of the invoice and cannot record it as an entry, because
    /// the ledger has struck (voided) it.
    ChargedEarlier(Charged),
    /// The gate has recorded another payment of the invoice, which ended the attempt. The invoice
    /// now has this status.
    Adopted(Charged, InvoiceStatus),
    /// The gate has recorded another payment, so the ledger has withdrawn the attempt. The inner
    /// finding says what became of the attempt's own payment.
    AfterOtherPayment(Charged, Box<Finding>),
    /// Several charges with one key: the provider did not honour the key, or forgot it too early.
    ChargedTwice {
        first: Charged,
        others: Vec<Charged>,
    },
    /// The provider moved no money. `Finality` says why no other request with this key can move
    /// any.
    Refused(Refusal, Finality),
    /// The provider did not carry the request out. `Finality` as above.
    NotHandled(Obstacle, Finality),
    /// The provider is processing the payment, which may still succeed.
    Processing,
    /// The attempt's object waits for 3-D Secure. It was created at this Unix second.
    AwaitsCustomer(ObjectId, u64),
    /// The attempt's object waits for a bank transfer of which nothing has arrived. It was created
    /// at this Unix second.
    AwaitsTransfer(ObjectId, u64),
    /// Nothing succeeded on the attempt's object, and it can be confirmed. Holds the decline of its
    /// last confirmation.
    Confirmable(Option<Refusal>),
    /// A look-up has found no charge, or the attempt has no object to look up.
    NothingFound,
    /// The attempt's object is cancelled and can never be paid.
    Cancelled(ObjectId),
    /// The same, and the inner finding ends the attempt: its decline, or the lack of an answer.
    AfterCancellation(ObjectId, Box<Finding>),
    /// The outcome is unknown for this reason, so the attempt stays in doubt.
    Unclear(String),
    /// The lease may be lost, so the gate reports nothing.
    LeaseLost,
}

/// Everything that the steps of one charge share: the ledger, the lease, the invoice and its open
/// attempt.
struct ChargeJob<'a, L> {
    ledger: &'a L,
    lease: &'a dyn HeldLease,
    bill: &'a Bill,
    params: &'a ChargeParams,
    /// The provider's id of the customer, if the payer has one.
    customer: Option<&'a str>,
    /// None: the job sends no payment method.
    method: Option<ChosenMethod<'a>>,
    attempt: &'a Attempt,
    /// The end of the send window. The gate sends no charge from this time on.
    send_until: BootTime,
}

impl<'a, L> ChargeJob<'a, L> {
    /// Creates a job whose send window is closed, so that it cannot move money.
    fn without_sends(
        ledger: &'a L,
        lease: &'a dyn HeldLease,
        bill: &'a Bill,
        params: &'a ChargeParams,
        attempt: &'a Attempt,
    ) -> Self {
        ChargeJob {
            ledger,
            lease,
            bill,
            params,
            customer: None,
            method: None,
            attempt,
            send_until: BootTime::default(),
        }
    }

    fn context(&self) -> CallContext<'_> {
        CallContext {
            charge: self.params,
            key: Some(&self.attempt.key),
        }
    }
}

/// Whether a bill can be charged now.
enum Chargeable {
    Now(Payer, ChargeParams),
    /// The payment method or a setting is missing.
    NotYet(Postponement),
    /// The gate could not ask the provider for the customer's payment method. The `Obstacle` says
    /// why, such as a rate limit.
    Blocked(Obstacle),
    /// This provider can never charge the amount.
    Never(Refusal),
}

/// Why a gate must not send the charge of an open attempt.
#[derive(Clone, Copy)]
enum NoSend<'a> {
    /// The attempt began with another payment method, and its key must not be sent with other
    /// parameters.
    PayerChanged,
    Because(&'a str),
}

impl Gate {
    /// Checks the configuration and creates a gate, without connecting to the provider. Reads the
    /// environment variables `HTTPS_PROXY` and `NO_PROXY`.
    pub fn new(env: Env, config: GateConfig) -> Result<Gate, GateError> {
        Gate::with_looks(env, config, LookSettings::default())
    }

    /// Creates a gate as [`Gate::new`] does, with settings for the search for earlier payments of
    /// an invoice (the "looks"). All gates of an account need the same metadata keys.
    pub fn with_looks(
        env: Env,
        config: GateConfig,
        looks: LookSettings,
    ) -> Result<Gate, GateError> {
        if config.profile.api == Api::None {
            return Err(GateError::NoProvider(config.provider));
        }
        config.profile.check(&config.provider)?;
        config.check_mode()?;
        let terms = terms(&config).map_err(|source| GateError::Terms {
            profile: config.provider.clone(),
            source,
        })?;
        let provider = provider::for_profile(&config.provider, &config.profile, Some(&looks))?;
        let proxy = HttpsProxy::from_environment(&config.endpoint);
        Ok(Gate {
            connections: Connections::new(env.clone(), &config.endpoint, config.tls()?, proxy)?,
            credential: RwLock::new(Arc::new(Credential {
                key: config.key.clone(),
                headers: provider.headers(&config.key)?,
            })),
            is_held: watch::Sender::new(false),
            pace: RequestPace::new(env.clone(), config.rates()),
            metrics: GateMetrics::new(),
            searches_refused: Counter::default(),
            payers: RwLock::new(config.payers.clone()),
            payments: Default::default(),
            searches: shared_search::SharedSearches::default(),
            account_lists: account_list::AccountLists::default(),
            charge_objects: charge_objects::ChargeObjects::default(),
            refusals: refusals::RecentRefusals::default(),
            new_methods: None,
            search_settings: looks,
            env,
            config,
            provider,
            terms,
        })
    }

    /// Returns the settings of the search for earlier payments.
    pub fn looks(&self) -> &LookSettings {
        &self.search_settings
    }

    /// Whether the gate runs in live mode, in which real money moves.
    pub fn is_live(&self) -> bool {
        self.config.live
    }

    /// Whether the provider's API is Stripe's PaymentIntents or Stripe's Charges.
    pub fn is_stripe(&self) -> bool {
        matches!(self.config.profile.api, Api::PaymentIntents | Api::Charges)
    }

    /// Returns the provider's name and signature header, for a server that receives its webhooks.
    /// None: the gate reads no webhooks of this provider.
    pub fn webhook_sender(&self) -> Option<WebhookSender> {
        self.provider.webhooks().map(|format| format.sender())
    }

    /// Returns why requests to the provider are delayed at the moment. None: they are not.
    pub fn slowed(&self) -> Option<Slowed> {
        self.pace.slowed()
    }

    /// Returns the most requests per second that the gate sends. None: there is no limit.
    pub fn rate_limit(&self) -> Option<f64> {
        Some(self.config.rates().all).filter(|rate| rate.is_finite())
    }

    /// Returns the gate's counts of requests and webhook events since its start.
    pub fn metrics(&self) -> &GateMetrics {
        &self.metrics
    }

    /// Returns how many searches the provider has refused. Each has made a charge wait.
    pub fn searches_refused(&self) -> u64 {
        self.searches_refused.get()
    }

    /// Replaces the customers' payment methods. Attempts that have begun keep their payment method.
    pub fn set_payers(&self, payers: Payers) {
        *self.payers.write() = payers;
    }

    /// Whether the gate's [`Payers`] have a payer for this customer. Always true unless they are
    /// `Payers::Listed`. Does not ask the provider.
    pub fn knows_payer(&self, customer: &CustomerId) -> bool {
        self.payer(customer).is_some()
    }

    /// Returns the customer's entry in the gate's [`Payers`]. Does not ask the provider.
    pub fn payer(&self, customer: &CustomerId) -> Option<Payer> {
        self.payers.read().of(customer)
    }

    /// Checks with a harmless request that the provider answers and accepts the credential. A 429
    /// counts as success. Succeeds without a request if the provider has no harmless one.
    pub async fn check_provider(&self) -> Result<(), ProviderProblem> {
        if !self.provider_has(SafeCall::Ping) {
            return Ok(()); // This provider has no harmless request.
        }
        match self.send_about_key(SafeCall::Ping).await {
            Ok(reply) => match reply.answer {
                ProviderAnswer::Unclear(why) => Err(ProviderProblem::OtherServer {
                    address: self.config.endpoint.to_string(),
                    why,
                }),
                _ => Ok(()),
            },
            Err(obstacle) if obstacle.key_refused() => {
                Err(ProviderProblem::KeyRefused(obstacle.why))
            }
            // The provider is reached, and `pace` delays the next request.
            Err(obstacle) if obstacle.kind == ObstacleKind::RateLimited => Ok(()),
            Err(obstacle) => Err(ProviderProblem::NotReached(obstacle.why)),
        }
    }

    /// Charges the bill, or continues `open_attempt`, the attempt that came with the lease. First
    /// records other payments of the invoice, which may make the charge unnecessary. Reports the
    /// outcome to the ledger, and returns it.
    ///
    /// Postpones the invoice if the customer has no payment method. If the open attempt must not be
    /// sent again, only looks it up, or cancels its payment if the attempt is withdrawn.
    ///
    /// The bill's amount must be the amount due. If [`ChargeOutcome::ended_the_lease`] is false,
    /// the caller has to release the lease.
    pub async fn charge<L: LedgerPort, H: HeldLease>(
        &self,
        ledger: &L,
        lease: &H,
        bill: &Bill,
        open_attempt: Option<&Attempt>,
    ) -> ChargeOutcome {
        self.charge_payer(ledger, lease, bill, open_attempt, PayerChoice::Configured)
            .await
    }

    /// Charges as [`Gate::charge`] does, with the payment method that the caller chooses.
    pub async fn charge_payer<L: LedgerPort, H: HeldLease>(
        &self,
        ledger: &L,
        lease: &H,
        bill: &Bill,
        open_attempt: Option<&Attempt>,
        payer: PayerChoice,
    ) -> ChargeOutcome {
        let payer = self
            .chosen_payer(&bill.customer, payer)
            .map_err(|why| Postponement::new(UnpaidCause::NoMethod, why));
        self.charge_as(ledger, lease, bill, open_attempt, payer, None)
            .await
    }

    /// Runs one charge from the first check to the report. All public ways to charge end here.
    /// `order` has the details of the application's charge request, if the invoice has one.
    async fn charge_as<L: LedgerPort, H: HeldLease>(
        &self,
        ledger: &L,
        lease: &H,
        bill: &Bill,
        open_attempt: Option<&Attempt>,
        payer: Result<Payer, Postponement>,
        order: Option<&ChargeDetails>,
    ) -> ChargeOutcome {
        let terms_with = |fingerprint| Terms {
            fingerprint: match order {
                Some(_) => orders::order_fingerprint(&fingerprint),
                None => fingerprint,
            },
            ..self.terms.clone()
        };
        self.env.pauses.reach("before_begin").await;
        if !lease.is_valid() {
            return ChargeOutcome::LeaseLost;
        }
        let look_up =
            |attempt, why| self.look_up_only(ledger, lease, bill, attempt, NoSend::Because(why));
        if let Some(attempt) = open_attempt
            && (attempt.closing || (attempt.withdrawn && rule!(WithdrawnAttemptNeverSent)))
        {
            let why = if attempt.withdrawn {
                "the invoice was cancelled, or the amount due has changed"
            } else {
                "the provider declined it, and another request with its key may still succeed"
            };
            return look_up(attempt, why).await;
        }
        if let Some(attempt) = open_attempt
            && payer.as_ref().is_ok_and(Payer::uses_default_method)
            && let Some(outcome) = self.poll(ledger, lease, bill, attempt).await
        {
            return outcome;
        }
        let (payer, mut params) = match (self.chargeable(bill, payer).await, open_attempt) {
            (Chargeable::Now(payer, params), _) => (payer, params),
            // This gate cannot charge the bill, but the gate that opened the attempt could. Its
            // charge may have succeeded, so look it up.
            (Chargeable::NotYet(postponement), Some(attempt)) => {
                return look_up(attempt, &postponement.why).await;
            }
            (Chargeable::Never(refusal), Some(attempt)) => {
                return look_up(attempt, refusal.code.as_str()).await;
            }
            (Chargeable::Blocked(obstacle), Some(attempt)) => {
                return look_up(attempt, &obstacle.why).await;
            }
            (Chargeable::NotYet(postponement), None) => {
                return self.postpone(ledger, lease, bill, postponement).await;
            }
            (Chargeable::Blocked(obstacle), None) => {
                let key_refused = obstacle.key_refused();
                let mut postponement = Postponement::new(obstacle.kind.cause(), obstacle.why);
                if postponement.cause == UnpaidCause::Temporary {
                    postponement.wait = self.outage_wait(ledger, bill, WAIT_MIN).await;
                }
                return match self.postpone(ledger, lease, bill, postponement).await {
                    ChargeOutcome::Postponed { why } => {
                        ChargeOutcome::NotHandled { why, key_refused }
                    }
                    outcome => outcome,
                };
            }
            (Chargeable::Never(refusal), None) => {
                let terms = terms_with(self.terms.fingerprint.clone());
                return self
                    .refuse_unsent(ledger, lease, bill, &terms, refusal)
                    .await;
            }
        };
        self.add_details(bill, order, &mut params);
        let terms = terms_with(params.fingerprint());
        let begun = match (self.begin(ledger, lease, bill, &terms).await, open_attempt) {
            (Ok(begun), _) => begun,
            (Err(outcome), Some(attempt)) if outcome.parameters_changed() => {
                return self
                    .look_up_only(ledger, lease, bill, attempt, NoSend::PayerChanged)
                    .await;
            }
            (Err(outcome), _) => return outcome,
        };
        self.env.pauses.reach("after_begin").await;
        tracing::debug!(invoice = %bill.invoice, key = %begun.attempt.key, taken_over = begun.attempt.taken_over, "begun");
        let job = ChargeJob {
            ledger,
            lease,
            bill,
            params: &params,
            customer: payer.provider_customer.as_deref(),
            method: Some(ChosenMethod {
                payer: &payer,
                chosen_at: self.env.clock.boottime(),
            }),
            attempt: &begun.attempt,
            send_until: begun.send_until,
        };
        let finding = if self.config.profile.single_use_object {
            self.charge_by_object(&job).await
        } else {
            self.charge_by_key(&job).await
        };
        self.settle(&job, finding).await
    }

    /// Returns how the customer pays, or why that is not known.
    fn chosen_payer(&self, customer: &CustomerId, choice: PayerChoice) -> Result<Payer, String> {
        match choice {
            PayerChoice::Configured => self.payer(customer).ok_or_else(|| {
                format!("customer {customer} has no payment method: add it to the payers file")
            }),
            PayerChoice::Given(payer) => Ok(payer),
            PayerChoice::Withheld(why) => Err(why),
        }
    }

    /// Looks the attempt's payment up, and reports it if it is processing or has succeeded. That
    /// saves the request for the customer's default payment method. None: the caller has to
    /// continue the attempt.
    async fn poll<L: LedgerPort, H: HeldLease>(
        &self,
        ledger: &L,
        lease: &H,
        bill: &Bill,
        attempt: &Attempt,
    ) -> Option<ChargeOutcome> {
        if attempt.account != Some(self.account()) {
            return None;
        }
        let params = ChargeParams::of_any_amount(bill);
        let job = ChargeJob::without_sends(ledger, lease, bill, &params, attempt);
        let finding = self.look_up_recorded(attempt, job.context()).await;
        if matches!(finding, Finding::Processing | Finding::Charged(_)) {
            Some(self.settle(&job, finding).await)
        } else {
            None
        }
    }

    /// Decides whether the bill can be charged now, and builds the parameters of the charge. Asks
    /// the provider for the default payment method if the payer names none.
    async fn chargeable(&self, bill: &Bill, payer: Result<Payer, Postponement>) -> Chargeable {
        if let Some(why) = self.provider.missing_setting(bill) {
            return Chargeable::NotYet(Postponement::new(UnpaidCause::Held, why));
        }
        let mut payer = match payer {
            Ok(payer) => payer,
            Err(postponement) => return Chargeable::NotYet(postponement),
        };
        // An attempt binds its invoice to the account's name, so none begins with an unproved key.
        if let Err(obstacle) = self.wait_while_held().await {
            return Chargeable::Blocked(obstacle);
        }
        if payer.uses_default_method() {
            match self.default_method(bill, &payer).await {
                Ok(method) => payer = payer.or_default_method(&method),
                Err(not_now) => return not_now,
            }
        }
        match self.provider.params(bill, &payer) {
            Ok(params) => match self.above_maximum(bill, &params) {
                Some(refusal) => Chargeable::Never(refusal),
                None => Chargeable::Now(payer, params),
            },
            Err(refusal) => Chargeable::Never(refusal),
        }
    }

    /// Returns a refusal if the amount exceeds the profile's `amount_max`.
    fn above_maximum(&self, bill: &Bill, params: &ChargeParams) -> Option<Refusal> {
        let max = self.config.profile.amount_max()?;
        let amount = Money::new(bill.amount.get(), bill.currency);
        (params.amount > max).then(|| Refusal::above_maximum(amount, max))
    }

    /// Reads the customer's default payment method from the provider.
    #[expect(
        clippy::result_large_err,
        reason = "the caller returns this `Chargeable` as it is"
    )]
    async fn default_method(&self, bill: &Bill, payer: &Payer) -> Result<String, Chargeable> {
        let Some(customer) = &payer.provider_customer else {
            let why = format!(
                "customer {} has neither a payment method nor an id at the provider",
                bill.customer
            );
            return Err(Chargeable::NotYet(Postponement::new(
                UnpaidCause::NoMethod,
                why,
            )));
        };
        let call = SafeCall::DefaultMethod(customer);
        let reply = self.send_without_lease(call, CallContext::NO_CHARGE).await;
        let (cause, why) = match reply.map_err(Chargeable::Blocked)?.answer {
            ProviderAnswer::DefaultMethod(Some(method)) => return Ok(method),
            ProviderAnswer::DefaultMethod(None) => {
                let why =
                    format!("customer {customer} has no default payment method at the provider");
                (UnpaidCause::NoMethod, why)
            }
            ProviderAnswer::Refused(refusal) => {
                let why = refusal
                    .message
                    .map_or(refusal.code.to_string(), |message| message.to_string());
                (refusal.cause, why)
            }
            ProviderAnswer::Unclear(why) => {
                let why = format!("cannot read the default payment method: {why}");
                let obstacle = Obstacle::brief(ObstacleKind::CheckFailed, &why);
                return Err(Chargeable::Blocked(obstacle));
            }
            other => {
                let why =
                    format!("unexpected answer to the request for a payment method: {other:?}");
                (UnpaidCause::Temporary, why)
            }
        };
        let wait = self.default_method_wait(bill);
        Err(Chargeable::NotYet(Postponement { cause, why, wait }))
    }

    /// Opens an attempt, or continues the open one. Repeats the command if its answer is lost; the
    /// ledger then marks the attempt as taken over.
    async fn begin<L: LedgerPort, H: HeldLease>(
        &self,
        ledger: &L,
        lease: &H,
        bill: &Bill,
        terms: &Terms,
    ) -> Result<BegunAttempt, ChargeOutcome> {
        let mut tries = 0;
        loop {
            let begun = ledger.begin_payment(&bill.invoice, lease.token(), terms, bill.amount);
            let failure = match begun.await {
                Ok(begun) => return Ok(begun),
                // The lease ended while this process was suspended. Another worker has charged the
                // invoice or does so now.
                Err(Failure::Rejected(
                    Rejection::StaleToken { .. }
                    | Rejection::LeaseExpired { .. }
                    | Rejection::AlreadyPaid { .. },
                )) => return Err(ChargeOutcome::LeaseLost),
                Err(Failure::Rejected(rejection)) => return Err(ChargeOutcome::Refused(rejection)),
                Err(failure @ (Failure::NotApplied(_) | Failure::Unknown(_))) => failure,
            };
            tries += 1;
            if tries >= LEDGER_TRIES_MAX {
                return Err(ChargeOutcome::NotBegun(failure));
            }
            self.env.clock.sleep(ledger_back_off(tries)).await;
            if !lease.is_valid() {
                return Err(ChargeOutcome::LeaseLost);
            }
        }
    }

    /// Returns the proof that the attempt has charged nothing, for a job that has sent no charge.
    /// `Finality::None`: another gate may have sent one.
    fn finality_unsent<L>(&self, job: &ChargeJob<'_, L>) -> Finality {
        let has_objects = self.config.profile.single_use_object;
        if has_objects && job.attempt.object.is_none() {
            Finality::NoObject
        } else if has_objects {
            Finality::Object
        } else if !job.attempt.taken_over {
            Finality::SoleSend
        } else {
            Finality::None
        }
    }

    /// Returns the strongest proof that a decline is final, after this gate has sent `sends`
    /// requests with the attempt's key. The ledger checks the proof.
    fn finality<L>(&self, job: &ChargeJob<'_, L>, sends: u32) -> Finality {
        if self.config.profile.single_use_object {
            // The next attempt confirms the same object, and at most one charge succeeds on it.
            Finality::Object
        } else if self.keeps_declines(job.attempt) {
            Finality::Sticky
        } else if !job.attempt.taken_over && (sends == 1 || !rule!(SendsCountedForSoleSend)) {
            Finality::SoleSend
        } else {
            Finality::None
        }
    }

    /// Whether the provider repeats a decline for the same key. The profile and the attempt's terms
    /// must both say so. They differ after a restore, or when an operator has corrected the
    /// profile.
    fn keeps_declines(&self, attempt: &Attempt) -> bool {
        self.config.profile.sticky_declines
            && (attempt.keeps_declines || !rule!(StickyNeedsLedgerTerms))
    }

    /// Looks up the payment of an attempt for which this gate must not send a charge, and reports
    /// the result. Cancels the payment instead if the ledger has withdrawn the attempt.
    async fn look_up_only<L: LedgerPort, H: HeldLease>(
        &self,
        ledger: &L,
        lease: &H,
        bill: &Bill,
        attempt: &Attempt,
        no_send: NoSend<'_>,
    ) -> ChargeOutcome {
        let (why, decline_counts) = match no_send {
            // The decline says nothing about the new payment method.
            NoSend::PayerChanged => ("it was begun with another payment method", false),
            // The decline may belong to an earlier attempt, while a confirmation of this one is
            // still on its way.
            NoSend::Because(why) => (why, lease.nothing_in_flight()),
        };
        if attempt.account.as_ref() != Some(&Account::from(&self.terms)) {
            // Our credential shows no payments of another account, so finding none proves nothing.
            return ChargeOutcome::InDoubt {
                why: format!("the attempt belongs to another provider account ({why})"),
                settled: false,
            };
        }
        let objects = self.config.profile.single_use_object;
        let params = match self.provider.params(bill, &Payer::NONE) {
            _ if objects || attempt.withdrawn => ChargeParams::of_any_amount(bill),
            Ok(params) => params,
            Err(refusal) => {
                let why = refusal.code.to_string();
                return ChargeOutcome::InDoubt {
                    why,
                    settled: false,
                };
            }
        };
        let job = ChargeJob::without_sends(ledger, lease, bill, &params, attempt);
        let finding = match (objects, attempt.withdrawn) {
            (_, true) => self.continue_withdrawn(&job).await,
            (true, false) => match self.look_up_recorded(attempt, job.context()).await {
                Finding::Confirmable(_) if !decline_counts => Finding::NothingFound,
                Finding::Cancelled(object) if !attempt.closing => {
                    let confirmed = unanswered::Confirmed::Unknown;
                    self.end_cancelled(&job, object, &confirmed, why).await
                }
                finding => finding,
            },
            (false, false) => self.look_up_key(attempt, job.context()).await,
        };
        self.settle(&job, finding).await
    }

    /// Opens an attempt and reports it as refused, without a request to the provider. For a bill
    /// that this provider can never charge.
    async fn refuse_unsent<L: LedgerPort, H: HeldLease>(
        &self,
        ledger: &L,
        lease: &H,
        bill: &Bill,
        terms: &Terms,
        refusal: Refusal,
    ) -> ChargeOutcome {
        let begun = match self.begin(ledger, lease, bill, terms).await {
            Ok(begun) => begun,
            Err(outcome) => return outcome,
        };
        let params = ChargeParams::NONE;
        let job = ChargeJob::without_sends(ledger, lease, bill, &params, &begun.attempt);
        let finality = self.finality_unsent(&job);
        self.settle(&job, Finding::Refused(refusal, finality)).await
    }

    async fn pause_between_sends(&self, sends: u32) {
        if sends > 0 {
            let pause = SEND_BACK_OFF * sends;
            self.env
                .clock
                .sleep(pause / 2 + self.env.random.jitter(pause / 2))
                .await;
        }
    }
}

fn ledger_back_off(tries: u32) -> Duration {
    doubled(LEDGER_BACK_OFF, tries, LEDGER_BACK_OFF_MAX)
}
