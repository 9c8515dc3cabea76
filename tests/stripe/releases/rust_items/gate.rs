//! What `billing-gate` exports: `Gate`, and the types and traits that its callers need.

use std::{
    collections::{BTreeMap, BTreeSet},
    error::Error,
    fmt::{Debug, Display},
    io,
    ops::Range,
    path::{Path, PathBuf},
    str::FromStr,
    sync::Arc,
    time::Duration,
};

use billing_client::{Client, Failure, v1};
use billing_core::{
    AccountId, AmountMinor, AuditRecord, Bill, ChargeAttempt, Charged, Currency, CustomerId,
    DeclineCode, Detail, DisputeStage, Evidence, FencingToken, Fingerprint, IdempotencyKey,
    InvoiceId, InvoiceStatus, LowerDispute, MethodId, ObjectId, OutOfBounds, PayingCustomer,
    ProviderId, RecordCustomerPayment, RecordEntry, RecordMoney, Reference, Rejection,
    ReportDisputeStage, ReportOnPayment, ReportUnpaid, Terms,
};
use billing_env::{BootTime, BoxFuture, Env};
use billing_gate::*;
use serde::{Serialize, de::DeserializeOwned};
use tonic::codegen::http::{HeaderValue, StatusCode};

use super::any;

structs! {
    ProviderCharge {
        id: ObjectId, object: Option<ObjectId>, created: u64, invoice: Option<InvoiceId>,
        customer: Option<CustomerId>, idempotency_key: Option<Box<str>>, amount_minor: u64,
        refunded_minor: u64, currency: Currency, state: ChargeState,
    }
    GateConfig {
        provider: String, profile: Profile, endpoint: Endpoint, authority: Option<PathBuf>,
        account: String, key: SecretKey, live: bool, rate: Option<f64>,
        look_for_earlier_payments: bool, payers: Payers,
    }
    Endpoint { host: String, port: u16, tls: bool, base_path: String }
    EventRecorder {
        gate: Arc<Gate>, client: Client, secrets: WebhookSecrets, holder: String,
        lease_ttl: Duration,
    }
    Payer { provider_customer: Option<String>, payment_method: String }
    Account { provider: ProviderId, account: AccountId, live: bool, by_key: bool }
    Attempt {
        key: IdempotencyKey, closing: bool, withdrawn: bool, object: Option<ObjectId>,
        taken_over: bool, keeps_declines: bool, account: Option<Account>,
    }
    BegunAttempt { attempt: Attempt, send_until: BootTime }
}

enums! {
    BooksError {
        CannotList { 0: String },
        Rejected { 0: String },
        Unavailable { 0: String },
    }
    ChargeState { Succeeded, Pending, Refunded, DisputeOpen, Disputed, }
    GateError {
        NoProvider { 0: String },
        LiveKeyInPlain { 0: Endpoint },
        LiveKeyWithoutLive, TestKeyWithLive,
        Terms { profile: String, source: OutOfBounds },
        Profile { 0: ProfileError },
        Tls { 0: _ },
        Header { 0: _ },
    }
    BadUrl {
        Malformed { 0: String },
        CredentialOrQuery,
    }
    EventError {
        Signature { 0: BadSignature },
        Unusable { 0: String },
        TryLater { 0: String },
    }
    Receipt {
        Recorded,
        Ignored { 0: &'static str },
    }
    ProviderProblem {
        NotReached { 0: String },
        KeyRefused { 0: String },
        OtherServer { address: String, why: String },
    }
    Outcome {
        Charged { charged: Charged, status: InvoiceStatus, earlier: bool },
        Declined { code: DeclineCode, reason: Option<Detail>, status: InvoiceStatus },
        Postponed { why: String },
        NotHandled { why: String, key_refused: bool },
        Pending { status: InvoiceStatus },
        NothingFound { status: InvoiceStatus },
        ObjectCancelled { status: InvoiceStatus },
        InDoubt { why: String, settled: bool },
        LeaseLost,
        Refused { 0: Rejection },
        NotBegun { 0: Failure },
        ChargedUnsettled { charged: Charged, failure: Failure },
    }
    Slowed {
        Paused { left: Duration, why: String },
        ByRate,
    }
    PayerChoice {
        Configured,
        Given { 0: Payer },
        Withheld { 0: String },
    }
    Payers {
        Everyone { 0: Payer },
        Listed { 0: BTreeMap<CustomerId, Payer> },
        AtProvider,
    }
    Api { None, PaymentIntents, Charges, KeyedHttp, }
    ProfileError {
        Malformed { 0: _ },
        Unknown { name: String, known: String },
        Contradiction { name: String, what: String },
    }
    KeyMode { Live, Test, }
    SecretError {
        Unreadable { path: String, source: io::Error },
        Empty, Malformed, UnknownKind,
    }
    BadSignature {
        Malformed, NoMatch,
        OutOfTolerance { 0: u64 },
    }
}

functions! {
    ChargeState: {
        fn is_returned(this: This) -> bool;
    }
    ProviderCharge: {
        fn reference(this: &This) -> &str;
        fn has_certain_unit(this: &This) -> bool;
        fn has_reference(this: &This, reference: &str) -> bool;
    }
    Endpoint: {
        fn plain(address: &str) -> Result<Endpoint, BadUrl>;
        fn address(this: &This) -> String;
        fn host_header(this: &This) -> String;
    }
    EventRecorder: {
        async fn receive(this: &This, signature: &str, body: &[u8]) -> Result<Receipt, EventError>;
    }
    Gate: {
        fn account(this: &This) -> Account;
        fn check_lists_charges(this: &This) -> Result<(), BooksError>;
        fn is_payment_id(this: &This, reference: &str) -> bool;
        fn new(env: Env, config: GateConfig) -> Result<Gate, GateError>;
        fn is_live(this: &This) -> bool;
        fn is_stripe(this: &This) -> bool;
        fn slowed(this: &This) -> Option<Slowed>;
        fn rate_limit(this: &This) -> Option<f64>;
        fn metrics(this: &This) -> &GateMetrics;
        fn set_payers(this: &This, payers: Payers);
        fn knows_payer(this: &This, customer: &CustomerId) -> bool;
        async fn find_charge(
            this: &This, reference: &str,
        ) -> Result<Option<ProviderCharge>, BooksError>;
        async fn list_charges(
            this: &This, created: Range<u64>, found: impl FnMut(ProviderCharge) + Send,
        ) -> Result<(), BooksError>;
        async fn check_provider(this: &This) -> Result<(), ProviderProblem>;
        async fn charge(
            this: &This, ledger: &impl LedgerPort, lease: &impl HeldLease, bill: &Bill,
            open_attempt: Option<&Attempt>,
        ) -> Outcome;
        async fn charge_payer(
            this: &This, ledger: &impl LedgerPort, lease: &impl HeldLease, bill: &Bill,
            open_attempt: Option<&Attempt>, payer: PayerChoice,
        ) -> Outcome;
    }
    GateMetrics: {
        fn count_webhook(this: &This, received: &Result<Receipt, EventError>);
    }
    KindCounts: {
        fn iter(this: &This) -> impl Iterator<Item = (&'static str, u64)>;
    }
    Outcome: {
        fn name(this: &This) -> &'static str;
        fn ended_the_lease(this: &This) -> bool;
    }
    Payers: {
        fn of(this: &This, customer: &CustomerId) -> Option<Payer>;
    }
    Account: {
        fn new(
            provider: ProviderId, account: AccountId, live: bool, fingerprint: &Fingerprint,
        ) -> Account;
    }
    Profile: {
        fn named(name: &str, table: &str) -> Result<Profile, ProfileError>;
        fn keeps_keys(this: &This) -> bool;
        fn amount_max(this: &This) -> Option<u64>;
        fn nothing_found_proves(this: &This) -> bool;
    }
    SecretKey: {
        fn new(text: &str) -> Result<SecretKey, SecretError>;
        fn of_any_provider(text: &str) -> Result<SecretKey, SecretError>;
        fn read(path: &Path) -> Result<String, SecretError>;
        fn mode(this: &This) -> Option<KeyMode>;
    }
    WebhookSecrets: {
        fn new(text: &str) -> Result<WebhookSecrets, BadSecrets>;
        fn verify(this: &This, header: &str, body: &[u8], now_s: u64) -> Result<(), BadSignature>;
    }
}

// Each of these types is also `Send` and `Sync`.
traits! {
    BooksError, ProviderProblem, SecretError, BadSecrets: [Error];
    ChargeState, Receipt, KeyMode: [Copy + Debug + Eq];
    ProviderCharge, Slowed, Payer: [Clone + Debug + Eq];
    GateConfig, PayerChoice, Payers, BegunAttempt, SecretKey, WebhookSecrets: [Clone + Debug];
    GateError: [Error + From<ProfileError>];
    BadUrl: [Clone + Eq + Error];
    Endpoint: [Clone + Debug + Display + Eq + FromStr];
    EventError: [Error + From<BadSignature> + From<Failure>];
    EventRecorder, Gate: [Sized];
    GateMetrics, KindCounts, Outcome: [Debug];
    Account: [Clone + Debug + Eq + for<'a> From<&'a Terms>];
    Attempt: [Clone + Debug + Eq + for<'a> From<&'a ChargeAttempt> + for<'a> TryFrom<&'a
        v1::ChargeAttempt>];
    Api: [Copy + Debug + DeserializeOwned + Eq];
    Profile: [Clone + Debug + DeserializeOwned + Eq];
    ProfileError: [Error];
    BadSignature: [Eq + Error];
}

// A program cannot build this struct, but it can name all of its fields.
const _: fn(&GateMetrics) = |metrics| {
    let GateMetrics {
        answers: _answers,
        webhooks: _webhooks,
        request_seconds: _request_seconds,
        wait_seconds: _wait_seconds,
    } = metrics;
};
const _: usize = ANSWER_BYTES_MAX;
const _: usize = CONNECTIONS_MAX;
const _: &str = SHIPPED;
const _: fn(&v1::Invoice) -> Result<Bill, OutOfBounds> = bill_of;

struct Program;

impl HeldLease for Program {
    fn token(&self) -> FencingToken {
        any()
    }
    fn is_valid(&self) -> bool {
        any()
    }
}

impl LedgerPort for Program {
    async fn begin(
        &self,
        _: &InvoiceId,
        _: FencingToken,
        _: &Terms,
    ) -> Result<BegunAttempt, Failure> {
        any()
    }
    async fn attach(
        &self,
        _: &InvoiceId,
        _: FencingToken,
        _: &ObjectId,
    ) -> Result<ObjectId, Failure> {
        any()
    }
    async fn settle(
        &self,
        _: &InvoiceId,
        _: FencingToken,
        _: &IdempotencyKey,
        _: billing_core::Outcome,
    ) -> Result<InvoiceStatus, Failure> {
        any()
    }
    async fn is_struck(&self, _: &InvoiceId, _: &ObjectId) -> Result<bool, Failure> {
        any()
    }
    async fn postpone(
        &self,
        _: &InvoiceId,
        _: FencingToken,
        _: &Detail,
        _: Duration,
    ) -> Result<InvoiceStatus, Failure> {
        any()
    }
}

// Since version 0.3.

growing_structs! {
    BadDetail { name: String, why: String }
    CheckOptions {
        currency: Currency, good_method: Option<String>, declined_method: Option<String>,
        customer: Option<String>,
    }
    CheckReport {
        provider: String, url: String, assumptions: Vec<CheckRow>, left_behind: Vec<String>,
    }
    CheckRow {
        name: &'static str, statement: &'static str, verdict: Verdict, detail: Option<String>,
    }
    OpenObject { id: ObjectId, invoice: InvoiceId, key: Option<IdempotencyKey> }
    PaymentForm { object: ObjectId, client_secret: String }
    ProviderRead { status: StatusCode, body: _ }
    ProviderReturn {
        id: ObjectId, charge: ObjectId, kind: ReturnKind, created: u64, amount_minor: u64,
        state: ReturnState,
    }
    ReadQuery { path: String, version: Option<HeaderValue> }
    WebhookSender { name: &'static str, signature_header: &'static str }
}

growing_enums! {
    CheckError { Live, MethodsForStripe, NoMethod, Provider { 0: String }, Gate { 0: GateError }, }
    Closed { Cancelled, Paid, NotYet { 0: String }, }
    NoDefaultMethod {
        Missing { 0: String }, UnknownCustomer { 0: String }, NoAnswer { 0: String },
    }
    ReturnKind { Refund, Dispute, }
    ReturnState { Final, Open, Void, }
    Verdict { Ok, Fail, Unknown, Skipped, }
}

functions! {
    Gate: {
        fn webhook_sender(this: &This) -> Option<WebhookSender>;
        fn unseen_charge_possible_for(this: &This) -> Duration;
        fn provider_account(this: &This) -> v1::ProviderAccount;
        fn customer_terms(this: &This) -> Terms;
        fn provider_customer(
            this: &This, bill: &Bill, payer: PayerChoice,
        ) -> Result<Option<String>, String>;
        fn concurrency_wanted(this: &This) -> usize;
        fn takes_orders(this: &This) -> bool;
        async fn returns_of(
            this: &This, charge: &ProviderCharge,
        ) -> Result<Vec<ProviderReturn>, BooksError>;
        async fn find_open_object(
            this: &This, id: &ObjectId,
        ) -> Result<Option<OpenObject>, BooksError>;
        async fn cancel_stray_object(this: &This, id: &ObjectId) -> Result<bool, BooksError>;
        async fn list_returns(
            this: &This, kind: ReturnKind, created: Range<u64>,
            found: impl FnMut(ProviderReturn) + Send,
        ) -> Result<(), BooksError>;
        async fn list_open_objects(
            this: &This, created: Range<u64>, found: impl FnMut(OpenObject) + Send,
        ) -> Result<(), BooksError>;
        async fn close_object(
            this: &This, ledger: &impl LedgerPort, object: &v1::ObjectToClose,
        ) -> Result<Closed, Failure>;
        async fn offer_to_customer(
            this: &This, ledger: &impl LedgerPort, lease: &impl HeldLease, bill: &Bill,
            customer: Option<&str>, details: &str,
        ) -> Result<PaymentForm, Outcome>;
        async fn end_customer_attempt(
            this: &This, ledger: &impl LedgerPort, lease: &impl HeldLease, bill: &Bill,
            attempt: &Attempt,
        ) -> Outcome;
        async fn record_payment(
            this: &This, ledger: &impl LedgerPort, payment: &str,
        ) -> Result<Receipt, EventError>;
        async fn record_charge(
            this: &This, ledger: &impl LedgerPort, invoice: &InvoiceId, charge: &ProviderCharge,
            returns: &[ProviderReturn],
        ) -> Result<Receipt, EventError>;
        async fn charge_order(
            this: &This, ledger: &impl LedgerPort, lease: &impl HeldLease, bill: &Bill,
            open_attempt: Option<&Attempt>, order: &v1::Order,
        ) -> Outcome;
        async fn default_method_of(this: &This, customer: &str) -> Result<String, NoDefaultMethod>;
        async fn read(this: &This, query: &ReadQuery) -> Result<ProviderRead, String>;
    }
    // The provided methods of `HeldLease` and `LedgerPort`.
    Program: {
        fn nothing_in_flight(this: &This) -> bool;
        async fn begin_payment(
            this: &This, invoice: &InvoiceId, token: FencingToken, terms: &Terms,
            amount: AmountMinor,
        ) -> Result<BegunAttempt, Failure>;
        async fn balance(this: &This, invoice: &InvoiceId) -> Result<v1::InvoiceBalance, Failure>;
        async fn record(this: &This, entry: RecordEntry) -> Result<InvoiceStatus, Failure>;
        async fn strike(
            this: &This, invoice: &InvoiceId, entry: &Reference, evidence: &Evidence,
        ) -> Result<InvoiceStatus, Failure>;
    }
    ChargeDetails: {
        fn set(this: &mut This, name: &str, value: &str) -> Result<(), BadDetail>;
        fn encode(this: &This) -> String;
    }
    CheckOptions: {
        fn new(currency: Currency) -> This;
    }
    CheckReport: {
        fn count(this: &This, verdict: Verdict) -> usize;
    }
    Payer: {
        fn with_mandate(this: This, mandate: &str) -> This;
    }
    ProviderCharge: {
        fn own_returns(this: &This, returns: Vec<ProviderReturn>) -> Vec<ProviderReturn>;
    }
    ProviderReturn: {
        fn is_final(this: &This, kind: ReturnKind) -> bool;
    }
    ReadQuery: {
        fn new(path: String) -> This;
        fn payment_intent(id: &str) -> This;
    }
}

traits! {
    Closed, NoDefaultMethod, OpenObject, ProviderRead, ProviderReturn, ReadQuery: [Clone + Debug +
        Eq];
    ReturnKind, ReturnState, WebhookSender: [Copy + Debug + Eq];
    BadDetail: [Clone + Eq + Error];
    ChargeDetails: [Clone + Default + Eq];
    CheckError: [Error + From<GateError>];
    CheckOptions, PaymentForm: [Clone + Debug];
    CheckReport: [Debug + Display + Serialize];
    CheckRow: [Debug + Serialize];
    Verdict: [Copy + Debug + Eq + Serialize];
}

const _: fn(u64, &str) -> Option<u64> = amount_from_stripe;
const _: fn(&v1::ChargeAttempt) -> bool = is_customer_attempt;
const _: fn(&str) -> bool = is_obstacle;

async fn check(config: GateConfig, options: CheckOptions) -> Result<CheckReport, CheckError> {
    urgently(check_assumptions(Env::real(), config, options, || false)).await
}

// Since version 0.4.

growing_structs! {
    LookSettings { invoice_key: Option<MetadataKey>, skip_search: bool, skip_charges_api: bool }
    NamedCharge { charge: ProviderCharge, paid_by: PaidBy }
    ProviderError {
        attempt: u32, param: Option<String>, message: Option<String>, request_id: Option<String>,
    }
}

growing_enums! {
    ModeConflict { TestOnLive, LiveOnTest, }
    PayerPayments { Nothing, Recorded, Running { 0: ObjectId }, }
    RefusalKind { Bank, Request, Account, Obstacle, }
}

functions! {
    Gate: {
        fn with_looks(env: Env, config: GateConfig, looks: LookSettings) -> Result<Gate, GateError>;
        fn looks(this: &This) -> &LookSettings;
        fn searches_refused(this: &This) -> u64;
        fn last_error(this: &This, invoice: &InvoiceId) -> Option<ProviderError>;
        fn payer_ids(this: &This, recorded: &v1::InvoiceBalance) -> Vec<String>;
        fn id_at_provider(this: &This, customer: &str) -> Option<String>;
        async fn invoice_of(
            this: &This, ledger: &impl LedgerPort, charge: &ProviderCharge,
        ) -> Result<Option<InvoiceId>, Failure>;
        async fn find_named_charge(
            this: &This, reference: &str,
        ) -> Result<Option<NamedCharge>, BooksError>;
        async fn list_named_charges(
            this: &This, created: Range<u64>, found: impl FnMut(NamedCharge) + Send,
        ) -> Result<(), BooksError>;
        async fn replace_object(
            this: &This, ledger: &impl LedgerPort, object: &v1::ObjectToClose,
        ) -> Result<Closed, Failure>;
        async fn record_payments_of(
            this: &This, ledger: &impl LedgerPort, bill: &Bill, customer: &str,
        ) -> Result<PayerPayments, EventError>;
    }
    // The provided methods of `LedgerPort`.
    Program: {
        async fn balances(
            this: &This, invoices: &[InvoiceId],
        ) -> Result<Vec<v1::InvoiceBalance>, Failure>;
        async fn history(this: &This, invoice: &InvoiceId) -> Result<Vec<AuditRecord>, Failure>;
        async fn record_money(this: &This, money: RecordMoney) -> Result<InvoiceStatus, Failure>;
    }
    ChargeDetails: {
        fn metadata(this: &'static This, key: &MetadataKey) -> Option<&'static str>;
    }
    EventRecorder: {
        async fn receive_with(
            this: &This, signature: &str, body: &[u8], rows: Option<&dyn RowPayers>,
        ) -> Result<Receipt, EventError>;
    }
    MetadataKey: {
        fn as_str(this: &This) -> &str;
    }
    ModeConflict: {
        fn between(worker_live: bool, other_live: bool) -> Option<This>;
    }
    NamedCharge: {
        async fn choose_invoice(this: &mut This, ledger: &impl LedgerPort) -> Result<(), Failure>;
    }
    Outcome: {
        fn amount_changed(this: &This) -> bool;
    }
    PaidBy: {
        fn new(in_metadata: Option<&str>, at_provider: Option<&str>) -> This;
        fn is_among(this: &This, payer_ids: &[impl AsRef<str>]) -> bool;
        fn at_provider(this: &This) -> Option<&str>;
    }
}

traits! {
    LookSettings, PaidBy, ProviderError: [Clone + Debug + Default + Eq];
    MetadataKey: [Clone + Debug + Eq + FromStr<Err = String>];
    ModeConflict, RefusalKind: [Copy + Debug + Eq];
    NamedCharge, PayerPayments: [Clone + Debug + Eq];
}

const _: &str = UNKNOWN_CUSTOMER;
const _: fn(&str) -> Vec<InvoiceId> = listed_ids;
const _: fn(&str, bool) -> RefusalKind = refusal_kind;
// A program cannot name the type of the rates, but it can read their fields.
const _: fn(&Profile, bool) -> [f64; 2] = |profile, live| {
    let rates = profile.rates(live);
    [rates.all, rates.each_operation]
};

impl RowPayers for Program {
    fn provider_customer<'a>(
        &'a self,
        _: &'a str,
        _: &'a v1::Invoice,
    ) -> BoxFuture<'a, Result<Option<String>, String>> {
        any()
    }
}

// Since version 0.5.

const _: fn(&'static str) -> StatedPayer<'static> = |customer| StatedPayer {
    customer,
    provider_id: any::<Option<&str>>(),
};

growing_structs! {
    LookSettings { instalment_keys: BTreeSet<MetadataKey> }
    MetadataKeys { invoice: Option<MetadataKey>, instalment: BTreeSet<MetadataKey> }
    NamedCharge { is_debit: bool }
    ProviderAttempt {
        id: ObjectId, is_object: bool, key: IdempotencyKey, created: u64,
        customer: Option<CustomerId>, amount_minor: u64, currency: Currency, result: AttemptResult,
    }
}

growing_enums! {
    AttemptResult { Charged, Unpaid, Cancelled { at: Option<u64> }, }
    InstalmentError {
        Invalid { 0: String }, Unassigned { 0: String }, Ledger { 0: Failure },
        Provider { 0: BooksError },
    }
    KeyChangeError {
        Unusable { 0: GateError }, Refused { 0: String }, OtherAccount { 0: String },
        Unchecked { 0: String }, Unsupported,
    }
    PayerMatch {
        NotCompared, Payer { 0: PayingCustomer }, OtherCustomer { 0: PayingCustomer },
        PayerUnknown { 0: PayingCustomer }, NamesOtherCustomer,
    }
    ReturnState { Inquiry, }
}

functions! {
    Gate: {
        fn payer(this: &This, customer: &CustomerId) -> Option<Payer>;
        fn has_key(this: &This, key: &SecretKey) -> bool;
        fn hold_requests(this: &This, is_held: bool);
        fn retrying_new_methods(this: This) -> Gate;
        fn take_updated_customers(this: &This) -> BTreeSet<String>;
        fn checks_earlier_payments(this: &This) -> bool;
        async fn record_compared_charge(
            this: &This, ledger: &impl LedgerPort, invoice: &InvoiceId, charge: &ProviderCharge,
            returns: &[ProviderReturn], payer: PayerMatch,
        ) -> Result<Receipt, EventError>;
        async fn invoice_of_call(
            this: &This, ledger: &impl LedgerPort, invoice: &InvoiceId, details: &mut ChargeDetails,
        ) -> Result<InvoiceId, InstalmentError>;
        async fn refresh_payments(
            this: &This, ledger: &impl LedgerPort, invoice: &InvoiceId,
            recorded: &v1::InvoiceBalance,
        ) -> Result<(), String>;
        async fn end_debit(
            this: &This, ledger: &impl LedgerPort, lease: &impl HeldLease, bill: &Bill,
            attempt: &Attempt,
        ) -> Option<ChargeOutcome>;
        async fn account_evidence(this: &This) -> Result<AccountEvidence, KeyChangeError>;
        async fn change_key(
            this: &This, key: SecretKey, earlier: &AccountEvidence,
            recorded_payment: impl Future<Output = Result<Option<ObjectId>, String>> + Send,
        ) -> Result<AccountEvidence, KeyChangeError>;
        async fn check_sees_any(this: &This, payments: &[ObjectId]) -> Result<(), KeyChangeError>;
        async fn compare_payer(
            this: &This, charge: &ProviderCharge, paid_by: &PaidBy, recorded: &v1::InvoiceBalance,
            stated: Option<StatedPayer<'_>>,
        ) -> Result<PayerMatch, BooksError>;
        async fn record_failures(
            this: &This, ledger: &impl LedgerPort, invoice: &InvoiceId,
            recorded: &v1::InvoiceBalance,
        ) -> Result<Receipt, EventError>;
        async fn has_failed(this: &This, reference: &str) -> Result<bool, BooksError>;
        async fn returns_of_named(
            this: &This, named: &NamedCharge,
        ) -> Result<Vec<ProviderReturn>, BooksError>;
        async fn list_charges_and_failures(
            this: &This, created: Range<u64>, found: impl FnMut(NamedCharge) + Send,
            failed: impl FnMut(InvoiceId) + Send, attempted: impl FnMut(ProviderAttempt) + Send,
        ) -> Result<(), BooksError>;
        async fn list_objects(
            this: &This, created: Range<u64>, found: impl FnMut(OpenObject) + Send,
            attempted: impl FnMut(ProviderAttempt) + Send,
        ) -> Result<(), BooksError>;
    }
    // The provided methods of `RowPayers` and `LedgerPort`.
    Program: {
        fn reads(this: &This, source: &str) -> bool;
        async fn record_customer_payment(
            this: &This, report: RecordCustomerPayment,
        ) -> Result<InvoiceStatus, Failure>;
        async fn report(this: &This, report: ReportOnPayment) -> Result<(), Failure>;
        async fn report_unpaid(this: &This, report: ReportUnpaid) -> Result<InvoiceStatus, Failure>;
    }
    ChargeDetails: {
        fn metadata_digest(this: &This, payment: &str) -> u64;
    }
    PaidBy: {
        fn may_be_other_than(this: &This, payer_ids: &[impl AsRef<str>]) -> bool;
    }
    Payer: {
        fn uses_default_method(this: &This) -> bool;
        fn or_default_method(this: This, default: &str) -> Payer;
        fn untried_method(this: &This, tried: &[String]) -> Option<MethodId>;
    }
    PayerMatch: {
        fn news(
            this: &'static This, recorded: &v1::InvoiceBalance, charge: &ProviderCharge,
        ) -> Option<&'static PayingCustomer>;
        fn is_in_doubt(this: &This) -> bool;
    }
    ProviderReturn: {
        fn is_open_dispute(this: &This) -> bool;
    }
    ReadQuery: {
        fn in_version(this: This, version: Option<HeaderValue>) -> This;
        fn expanding(this: This, paths: &[impl AsRef<str>]) -> This;
    }
    WebhookSecrets: {
        fn replace(this: &This, new: &WebhookSecrets);
    }
}

traits! {
    AccountEvidence: [Clone + Debug + Default];
    AttemptResult: [Copy + Debug + Eq];
    InstalmentError: [Error + From<BooksError> + From<Failure>];
    KeyChangeError: [Error + From<GateError>];
    MetadataKey: [Ord];
    MetadataKeys: [Clone + Debug + Eq + FromStr<Err = String>];
    PayerMatch: [Clone + Debug + Default + Eq];
    ProviderAttempt: [Clone + Debug + Eq];
    StatedPayer<'static>: [Copy + Debug];
}

const _: [&str; 2] = ATTEMPT_METADATA_KEYS;
const _: &str = METHOD_BLOCKED;
const _: fn(Outcome) -> ChargeOutcome = |outcome| outcome;
const _: fn(Verdict) -> AssumptionVerdict = |verdict| verdict;
const _: for<'a> fn(&'a v1::InvoiceBalance, &ProviderCharge) -> Option<&'a str> = struck_id;
// The payment is a `serde_json::Value`, which this crate does not depend on.
const _: fn(&ChargeDetails) -> BTreeSet<String> = |details| details.differing_metadata(any());
const _: fn(toml_released::de::Error) -> ProfileError = ProfileError::Malformed;

// Since version 0.6.

growing_structs! {
    LookSettings { read_newest_payments: bool }
}

functions! {
    Gate: {
        async fn object_of_charge(
            this: &This, reference: &str,
        ) -> Result<Option<ObjectId>, BooksError>;
        async fn record_payment_with(
            this: &This, ledger: &impl LedgerPort, payment: &str, rows: Option<&dyn RowPayers>,
        ) -> Result<Receipt, EventError>;
    }
    // The provided methods of `LedgerPort`.
    Program: {
        async fn lower_dispute(this: &This, lower: LowerDispute) -> Result<(), Failure>;
        async fn report_dispute_stage(
            this: &This, report: ReportDisputeStage,
        ) -> Result<(), Failure>;
    }
    ChargeDetails: {
        fn description(this: &This) -> Option<&str>;
    }
    ProviderReturn: {
        fn stage(this: &This) -> Option<DisputeStage>;
        fn is_beyond(this: &This, recorded: v1::DisputeStage) -> bool;
    }
}

// Since version 0.7.

functions! {
    PaidBy: {
        fn customer(this: &This) -> Option<&str>;
    }
    ProviderReturn: {
        fn loss_above(this: &This, charge: &ProviderCharge) -> Option<String>;
    }
}
