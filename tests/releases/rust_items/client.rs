//! What `billing-client` exports, with the traits that a program implements for its own `Env`.

use std::{
    borrow::Cow,
    error::Error,
    fmt::{Debug, Display},
    hash::Hash,
    io,
    net::SocketAddr,
    ops::{Add, Deref},
    path::Path,
    str::FromStr,
    sync::Arc,
    time::Duration,
};

use billing_client::{types::*, *};
use billing_env::{BoxFuture, BoxIo, Clock, Listener, MonoTime, Net, PausePoints, RandomSource};
use billing_tls::{Accepted, Port};
use serde::{Serialize, de::DeserializeOwned};
use tonic::codegen::http::HeaderMap;

use super::any;

structs! {
    Charged { reference: Reference, amount: Option<AmountMinor>, currency: Option<Currency> }
    IdempotencyKey { ledger: LedgerId, number: AttemptNumber, invoice: InvoiceId }
    NotCharged { code: DeclineCode, reason: Option<Detail>, finality: Finality, retry: Retry }
    OutOfBounds { field: Cow<'static, str>, bound: Cow<'static, str> }
    WallTime { 0: u64 }
    BootTime { 0: u64 }
    Env {
        clock: Arc<dyn Clock>, net: Arc<dyn Net>, random: Arc<dyn RandomSource>,
        pauses: Arc<dyn PausePoints>,
    }
    FencingToken { 0: u64 }
    Terms {
        provider: ProviderId, account: AccountId, live: bool, fingerprint: Fingerprint,
        valid_for: ValidForMs, in_flight_max: InFlightMs, can_look_up: bool, sticky: bool,
    }
    Credentials { tls: Option<Tls>, token: Option<Token> }
    Begun { attempt: v1::ChargeAttempt, sent_at: BootTime }
    AcquireOptions { wait: Duration, ttl: Option<Duration> }
    Submitted {
        submitted: u64, unchanged: u64, refused: Vec<v1::submit_invoices_response::RefusedInvoice>,
    }
    Claimed { invoices: Vec<ClaimedInvoice>, next_due_in: Option<Duration> }
    ClaimedInvoice { guard: LeaseGuard, invoice: v1::Invoice }
    SessionOptions { holder: String, ttl: Duration }
}

enums! {
    Bound {
        SessionsOpen, LeasesPerSession, WaitersPerInvoice, WaitersPerSession, ProvidersPaused,
        ChargesPerInvoice,
    }
    Finality { None, Sticky, SoleSend, Object, NoObject, }
    InvoiceStatus {
        Pending, Processing, Charging, InDoubt, Waiting, Paid, Failed, Review, Cancelled,
    }
    MembershipReason { IdUsed, NotAMember, WrongRole, Lags, EvenVoters, NoMajority, InProgress, }
    Retry {
        Never,
        After { 0: RetryWaits },
        Uncounted { 0: RetryInMs },
    }
    Outcome {
        Charged { 0: Charged },
        Declined { code: DeclineCode, retryable: bool, finality: Finality },
        LookedUp { 0: Option<Charged> },
        Cancelled { object: ObjectId },
        Pending { expected_by: WallTime },
        Unknown { detail: Option<Detail> },
        NotCharged { 0: Box<NotCharged> },
        Undecided { detail: Option<Detail> },
    }
    Rejection {
        InvalidArgument { field: Cow<'static, str>, bound: Cow<'static, str> },
        SeqReused { seq: Seq },
        SeqBelow { seq: Seq, done_below: u64 },
        NotBootstrapped,
        AlreadyBootstrapped { ledger_id: LedgerId },
        SessionNotFound { session: SessionId },
        SessionEnded { session: SessionId },
        HeldByOther { invoice: InvoiceId, holder: HolderId, expires_in_ms: u64 },
        StaleToken { presented: FencingToken, current: FencingToken },
        LeaseExpired { invoice: InvoiceId, token: FencingToken },
        LeaseEnded { invoice: InvoiceId, token: FencingToken },
        ClaimEnded { seq: Seq },
        NotLeasable { invoice: InvoiceId, status: InvoiceStatus },
        GrantsNotYet { in_ms: u64 },
        NotFound { invoice: InvoiceId },
        NotSubmitted { invoice: InvoiceId },
        SubmittedOtherwise {
            invoice: InvoiceId, field: Cow<'static, str>, recorded: Box<str>, presented: Box<str>,
        },
        WrongStatus { invoice: InvoiceId, status: InvoiceStatus, wanted: Cow<'static, str> },
        AlreadyPaid { invoice: InvoiceId, reference: Reference },
        ChargeRecorded { invoice: InvoiceId, reference: Reference },
        AttemptOpen { invoice: InvoiceId, number: AttemptNumber },
        NotDue { invoice: InvoiceId, due_in_ms: u64 },
        WrongTerms {
            invoice: InvoiceId, field: Cow<'static, str>, recorded: Box<str>, presented: Box<str>,
        },
        Closing { invoice: InvoiceId, number: AttemptNumber, look_up_in_ms: u64 },
        NoOpenAttempt { invoice: InvoiceId },
        WrongKey { invoice: InvoiceId, presented: IdempotencyKey },
        ForeignKey { presented: IdempotencyKey, ledger_id: LedgerId },
        OtherObject { invoice: InvoiceId, presented: ObjectId, recorded: Option<ObjectId> },
        AttemptsUsedUp { invoice: InvoiceId },
        TooEarly { invoice: InvoiceId, in_ms: u64 },
        ChargesNotAllowed,
        ClocksDisagree { apart_ms: u64 },
        ProviderPaused { provider: ProviderId, reason: Evidence },
        Overloaded { bound: Bound, max: u64 },
        IndexPurged { requested: u64, oldest: u64 },
        MembershipRefused { node: u64, reason: MembershipReason, detail: String },
    }
    Failure {
        Rejected { 0: Rejection },
        NotApplied { 0: Status },
        Unknown { 0: Status },
    }
    BuildError {
        NoEndpoints,
        Endpoint { endpoint: String },
        Tls { endpoint: String },
        Drift { drift: f64 },
        Connections { connections: usize },
    }
    Loss {
        Expired,
        Ended { 0: Rejection },
        GivenUp,
    }
    Watched {
        Event { 0: v1::LeaseEvent },
        Progress { next_index: u64 },
    }
}

functions! {
    AccountId, DeclineCode, Detail, Evidence, HolderId, InvoiceId, LedgerId, ObjectId, ProviderId,
    Reference: {
        fn new(text: &str) -> Result<This, OutOfBounds>;
        fn as_str(this: &This) -> &str;
    }
    AmountMinor, InFlightMs, RetryInMs, Seq, ValidForMs: {
        fn new(value: u64) -> Result<This, OutOfBounds>;
        fn get(this: This) -> u64;
    }
    AttemptNumber: {
        fn new(value: u64) -> Result<This, OutOfBounds>;
        fn get(this: This) -> u32;
    }
    Currency: {
        fn new(code: &str) -> Result<This, OutOfBounds>;
        fn as_str(this: &This) -> &str;
    }
    Fingerprint: {
        fn new(bytes: &[u8]) -> Result<This, OutOfBounds>;
        fn as_bytes(this: &This) -> &[u8];
    }
    IdempotencyKey: {
        fn parse(text: &str) -> Result<This, OutOfBounds>;
    }
    InvoiceStatus: {
        fn as_str(this: This) -> &'static str;
    }
    OutOfBounds: {
        fn new(field: &'static str, bound: &'static str) -> This;
    }
    RetryWaits: {
        fn new(waits: Vec<RetryInMs>) -> Result<This, OutOfBounds>;
        fn after(this: &This, failed_before: u32) -> Option<RetryInMs>;
    }
    WallTime: {
        fn plus(this: This, ms: u64) -> This;
        fn ms_until(this: This, later: This) -> u64;
    }
    BootTime: {
        fn since(this: This, earlier: BootTime) -> Duration;
    }
    Env: {
        fn real() -> Env;
    }
    ChargeAttempt<'static>: {
        fn idempotency_key(this: &This) -> &str;
        fn send_until(this: &This) -> BootTime;
        fn may_send(this: &This) -> bool;
        fn record(this: &This) -> &v1::ChargeAttempt;
        async fn attach_object(this: &This, object: &str) -> Result<String, Failure>;
        async fn settle(this: &This, outcome: Outcome) -> Result<v1::InvoiceStatus, Failure>;
    }
    Backup: {
        async fn next(this: &mut This) -> Result<Option<v1::BackupResponse>, Failure>;
    }
    Outcome: {
        fn needs_second_release(this: &This) -> bool;
        fn charged(reference: &str) -> Result<This, OutOfBounds>;
        fn in_first_release(this: This) -> Outcome;
    }
    Rejection: {
        fn reason(this: &This) -> &'static str;
    }
    SessionId: {
        fn new(bytes: [u8; 16]) -> This;
        fn from_slice(bytes: &[u8]) -> Result<This, OutOfBounds>;
        fn as_bytes(this: &This) -> &[u8; 16];
    }
    Terms: {
        fn manual() -> This;
    }
    Failure: {
        fn rejection(this: &This) -> Option<&Rejection>;
        fn of_read(this: This) -> Failure;
    }
    Credentials: {
        fn may_call(this: &This, address: &str) -> bool;
        fn connect(
            this: &This, env: &Env, address: &str, tls_timeout: Duration,
        ) -> BoxFuture<'static, io::Result<BoxIo>>;
    }
    Tls: {
        fn accept(this: &This, io: BoxIo, port: Port) -> BoxFuture<'static, io::Result<Accepted>>;
        fn connect(
            this: &This, env: &Env, address: &str, timeout: Duration,
        ) -> BoxFuture<'static, io::Result<BoxIo>>;
        fn new(cacert: impl AsRef<Path>) -> Result<Tls, CredentialsError>;
        fn mutual(
            cacert: impl AsRef<Path>, cert: impl AsRef<Path>, key: impl AsRef<Path>,
        ) -> Result<Tls, CredentialsError>;
        fn for_node(
            cacert: &Path, cert: &Path, key: &Path, addresses: Vec<String>,
        ) -> Result<Tls, CredentialsError>;
        fn certificate_expires_unix(this: &This) -> Option<i64>;
        fn authority_expires_unix(this: &This) -> i64;
    }
    Token: {
        fn new(token: &str) -> Result<Token, CredentialsError>;
        fn read(path: impl AsRef<Path>) -> Result<Token, CredentialsError>;
        fn authorize(this: &This, headers: &mut HeaderMap);
    }
    Client: {
        fn read_audit_log(
            this: &This, from_index: u64, limit: u64,
        ) -> impl Stream<Item = Result<v1::AuditRecord, Failure>> + Send + use<>;
        fn builder() -> ClientBuilder;
        fn endpoints(this: &This) -> Vec<String>;
        fn leader(this: &This) -> Option<String>;
        fn env(this: &This) -> &Env;
        fn tls(this: &This) -> Option<&Tls>;
        fn invoices(
            this: &This, request: v1::ListInvoicesRequest,
        ) -> impl Stream<Item = Result<v1::GetInvoiceResponse, Failure>> + Send + use<>;
        fn find_invoices(
            this: &This, reference: &str, provider: &str,
        ) -> impl Stream<Item = Result<v1::GetInvoiceResponse, Failure>> + Send + use<>;
        fn leases(
            this: &This, request: v1::ListLeasesRequest,
        ) -> impl Stream<Item = Result<v1::Lease, Failure>> + Send + use<>;
        fn watch_leases(
            this: &This, options: WatchOptions,
        ) -> impl Stream<Item = Result<Watched, Failure>> + Send + use<>;
        async fn backup(this: &This) -> Result<Backup, Failure>;
        async fn begin_charge(
            this: &This, invoice_id: &str, token: FencingToken, terms: Option<v1::ChargeTerms>,
        ) -> Result<Begun, Failure>;
        async fn attach_provider_object(
            this: &This, invoice_id: &str, token: FencingToken, object: &str,
        ) -> Result<String, Failure>;
        async fn settle_charge(
            this: &This, invoice_id: &str, token: FencingToken, idempotency_key: &str,
            outcome: &Outcome,
        ) -> Result<v1::InvoiceStatus, Failure>;
        async fn resolve_charge(
            this: &This, invoice_id: &str, idempotency_key: &str,
            charged: Option<v1::resolve_charge_request::Charged>, evidence: &str,
        ) -> Result<v1::InvoiceStatus, Failure>;
        async fn strike_payment(
            this: &This, invoice_id: &str, reference: &str, evidence: &str,
        ) -> Result<v1::InvoiceStatus, Failure>;
        async fn forget_provider_object(
            this: &This, invoice_id: &str, object: &str, evidence: &str,
        ) -> Result<v1::InvoiceStatus, Failure>;
        async fn connect(
            endpoints: impl IntoIterator<Item = impl Into<String>> + Send,
        ) -> Result<Client, Failure>;
        async fn status(this: &This) -> Result<v1::GetStatusResponse, Failure>;
        async fn identity(this: &This) -> Result<v1::GetIdentityResponse, Failure>;
        async fn status_of(this: &This, address: &str) -> Result<v1::GetStatusResponse, Failure>;
        async fn take_snapshot_of(
            this: &This, address: &str, patience: Duration,
        ) -> Result<v1::TakeSnapshotResponse, Failure>;
        async fn force_release(
            this: &This, invoice_id: &str, reason: &str,
        ) -> Result<v1::ForceReleaseResponse, Failure>;
        async fn pause_provider(
            this: &This, provider: &str, paused: bool, reason: &str,
        ) -> Result<(), Failure>;
        async fn pause_charges(this: &This, paused: bool, reason: &str) -> Result<(), Failure>;
        async fn allow_charges(this: &This, evidence: &str) -> Result<(), Failure>;
        async fn add_learner(
            this: &This, node_id: u64, client_address: &str, raft_address: &str,
        ) -> Result<u64, Failure>;
        async fn promote_member(
            this: &This, node_id: u64, replaces: Option<u64>, allow_even: bool,
        ) -> Result<Vec<v1::Member>, Failure>;
        async fn remove_member(
            this: &This, node_id: u64, allow_even: bool,
        ) -> Result<Vec<v1::Member>, Failure>;
        async fn transfer_leader(this: &This, node_id: Option<u64>) -> Result<u64, Failure>;
        async fn acquire(
            this: &This, invoice_id: &str, holder: &str, options: AcquireOptions,
        ) -> Result<LeaseGuard, Failure>;
        async fn given_back(this: &This, limit: Duration) -> bool;
        async fn submit_invoices(
            this: &This, invoices: impl IntoIterator<Item = v1::Invoice, IntoIter: Send> + Send,
            progress: impl FnMut(&Submitted) + Send,
        ) -> Result<Submitted, Failure>;
        async fn submit_or_correct_invoices(
            this: &This, invoices: impl IntoIterator<Item = v1::Invoice, IntoIter: Send> + Send,
        ) -> Result<v1::SubmitInvoicesResponse, Failure>;
        async fn get_invoice(
            this: &This, invoice_id: &str, stale_ok: bool,
        ) -> Result<v1::GetInvoiceResponse, Failure>;
        async fn list_invoices(
            this: &This, request: v1::ListInvoicesRequest,
        ) -> Result<v1::ListInvoicesResponse, Failure>;
        async fn get_invoice_history(
            this: &This, invoice_id: &str, stale_ok: bool,
        ) -> Result<Vec<v1::AuditRecord>, Failure>;
        async fn get_newest_invoice_history(
            this: &This, invoice_id: &str, count: u32, stale_ok: bool,
        ) -> Result<Vec<v1::AuditRecord>, Failure>;
        async fn cancel_invoice(
            this: &This, invoice_id: &str, reason: &str,
        ) -> Result<v1::InvoiceStatus, Failure>;
        async fn requeue_invoice(
            this: &This, invoice_id: &str, reason: &str,
        ) -> Result<v1::InvoiceStatus, Failure>;
        async fn retry_invoice(
            this: &This, invoice_id: &str, reason: &str,
        ) -> Result<v1::InvoiceStatus, Failure>;
        async fn retry_waiting_invoice(
            this: &This, invoice_id: &str, reason: &str,
        ) -> Result<v1::InvoiceStatus, Failure>;
        async fn mark_invoice_paid(
            this: &This, invoice_id: &str, reference: &str,
        ) -> Result<v1::InvoiceStatus, Failure>;
        async fn withdraw_invoice(
            this: &This, invoice_id: &str, reason: &str,
        ) -> Result<v1::InvoiceStatus, Failure>;
        async fn postpone_invoice(
            this: &This, invoice_id: &str, token: FencingToken, reason: &str, retry_in: Duration,
        ) -> Result<v1::InvoiceStatus, Failure>;
        async fn get_lease(
            this: &This, invoice_id: &str, stale_ok: bool,
        ) -> Result<Option<v1::Lease>, Failure>;
        async fn list_leases(
            this: &This, request: v1::ListLeasesRequest,
        ) -> Result<v1::ListLeasesResponse, Failure>;
        async fn release_lease(
            this: &This, invoice_id: &str, token: FencingToken,
        ) -> Result<bool, Failure>;
        async fn withdraw(this: &This, session: SessionId, seq: u64) -> Result<bool, Failure>;
        async fn acquire_leases(
            this: &This, items: Vec<v1::AcquireLeaseRequest>,
        ) -> Result<Vec<Result<v1::AcquireLeaseResponse, Failure>>, Failure>;
        async fn release_leases(
            this: &This, items: Vec<v1::ReleaseLeaseRequest>,
        ) -> Result<Vec<Result<bool, Failure>>, Failure>;
        async fn renew_leases(
            this: &This, items: Vec<v1::RenewLeaseRequest>,
        ) -> Result<Vec<Result<v1::Lease, Failure>>, Failure>;
        async fn renew_lease(
            this: &This, invoice_id: &str, token: FencingToken, ttl: Duration,
        ) -> Result<v1::Lease, Failure>;
        async fn close_session(this: &This, session: SessionId) -> Result<bool, Failure>;
        async fn session(this: &This, holder: &str) -> Result<WorkerSession, Failure>;
        async fn open_session(this: &This, options: SessionOptions) -> Result<Session, Failure>;
    }
    ClientBuilder: {
        fn endpoints(this: This, endpoints: impl IntoIterator<Item = impl Into<String>>) -> This;
        fn tls(this: This, tls: Tls) -> This;
        fn token(this: This, token: Token) -> This;
        fn credentials(this: This, credentials: Credentials) -> This;
        fn env(this: This, env: Env) -> This;
        fn drift(this: This, drift: f64) -> This;
        fn margin(this: This, margin: Duration) -> This;
        fn deadline(this: This, deadline: Duration) -> This;
        fn attempt(this: This, attempt: Duration) -> This;
        fn connect_timeout(this: This, connect: Duration) -> This;
        fn trace_parent(this: This, current: fn() -> Option<String>) -> This;
        fn unary_only(this: This, unary_only: bool) -> This;
        fn connections(this: This, connections: usize) -> This;
        fn build(this: This) -> Result<Client, BuildError>;
    }
    AcquireOptions: {
        fn wait(wait: Duration) -> AcquireOptions;
        fn ttl(this: This, ttl: Duration) -> AcquireOptions;
    }
    LeaseGuard: {
        fn invoice_id(this: &This) -> &str;
        fn token(this: &This) -> FencingToken;
        fn holder(this: &This) -> &str;
        fn session_id(this: &This) -> SessionId;
        fn open_attempt(this: &This) -> Option<&v1::ChargeAttempt>;
        fn valid_until(this: &This) -> BootTime;
        fn is_valid(this: &This) -> bool;
        fn remaining(this: &This) -> Duration;
        fn loss(this: &This) -> Option<Loss>;
        fn settled(this: This);
        async fn begin_charge(this: &This, terms: Terms) -> Result<ChargeAttempt<'_>, Failure>;
        async fn lost(this: &This) -> Loss;
        async fn renew(this: &This, ttl: Duration) -> Result<BootTime, Failure>;
        async fn release(this: This) -> Result<bool, Failure>;
    }
    Submitted: {
        fn acknowledged(this: &This) -> u64;
    }
    Session: {
        fn id(this: &This) -> SessionId;
        fn holder(this: &This) -> &str;
        fn client(this: &This) -> &Client;
        fn valid_until(this: &This) -> BootTime;
        fn is_valid(this: &This) -> bool;
        async fn lost(this: &This) -> Loss;
        async fn acquire(
            this: &This, invoice_id: &str, options: AcquireOptions,
        ) -> Result<LeaseGuard, Failure>;
        async fn acquire_each(
            this: &This, invoice_ids: &[impl AsRef<str> + Sync], options: AcquireOptions,
        ) -> Result<Vec<Result<LeaseGuard, Failure>>, Failure>;
        async fn try_acquire(this: &This, invoice_id: &str) -> Result<Option<LeaseGuard>, Failure>;
        async fn claim(this: &This, max: u32) -> Result<Claimed, Failure>;
        async fn close(this: &This) -> Result<bool, Failure>;
    }
    SessionOptions: {
        fn new(holder: impl Into<String>, ttl: Duration) -> SessionOptions;
    }
    WorkerSession: {
        async fn acquire(this: &This, invoice_id: &str) -> Result<LeaseGuard, Failure>;
        async fn acquire_with(
            this: &This, invoice_id: &str, options: AcquireOptions,
        ) -> Result<LeaseGuard, Failure>;
    }
    WatchOptions: {
        fn all() -> WatchOptions;
        fn invoice(invoice_id: impl Into<String>) -> WatchOptions;
        fn from(this: This, from_index: u64) -> WatchOptions;
    }
    Watched: {
        fn next_index(this: &This) -> u64;
    }
}

// Since version 0.3.
functions! {
    Client: {
        fn balances(
            this: &This, request: v1::ListBalancesRequest,
        ) -> impl Stream<Item = Result<v1::InvoiceBalance, Failure>> + Send + use<>;
        fn objects_to_close(
            this: &This, account: Option<&v1::ProviderAccount>,
        ) -> impl Stream<Item = Result<v1::ObjectToClose, Failure>> + Send + use<>;
        async fn record_entry(
            this: &This, entry: v1::RecordEntryRequest,
        ) -> Result<v1::InvoiceStatus, Failure>;
        async fn report_rows(
            this: &This, source: &str, rows: Vec<v1::Row>,
        ) -> Result<v1::SubmitInvoicesResponse, Failure>;
        async fn begin_payment(
            this: &This, invoice_id: &str, token: FencingToken, terms: Option<v1::ChargeTerms>,
            amount_minor: u64,
        ) -> Result<Begun, Failure>;
        async fn request_charge(
            this: &This, request: v1::RequestChargeRequest,
        ) -> Result<bool, Failure>;
        async fn open_customer_attempt(
            this: &This, invoice_id: &str, terms: v1::ChargeTerms,
        ) -> Result<(), Failure>;
        async fn get_balance(
            this: &This, invoice_id: &str, stale_ok: bool,
        ) -> Result<v1::InvoiceBalance, Failure>;
        async fn get_balances(
            this: &This, invoice_ids: &[&str], stale_ok: bool,
        ) -> Result<Vec<Option<v1::InvoiceBalance>>, Failure>;
        async fn list_balances(
            this: &This, request: v1::ListBalancesRequest,
        ) -> Result<v1::ListBalancesResponse, Failure>;
        async fn ledger(this: &This, stale_ok: bool) -> Result<v1::GetLedgerResponse, Failure>;
        async fn damage_of(this: &This, address: &str) -> Result<v1::GetDamageResponse, Failure>;
        async fn report(
            this: &This, declined_max: u32, stale_ok: bool,
        ) -> Result<v1::GetReportResponse, Failure>;
        async fn list_group(
            this: &This, request: v1::ListGroupRequest,
        ) -> Result<v1::ListBalancesResponse, Failure>;
        async fn list_customers(
            this: &This, prefix: &str, max: u32, stale_ok: bool,
        ) -> Result<v1::ListCustomersResponse, Failure>;
    }
    LeaseGuard: {
        async fn begin_payment(
            this: &This, terms: Terms, amount_minor: u64,
        ) -> Result<ChargeAttempt<'_>, Failure>;
    }
    Session: {
        async fn claim_work(
            this: &This, max: u32, account: &v1::ProviderAccount, source: Option<&str>,
        ) -> Result<Claimed, Failure>;
    }
    Currency: {
        fn decimals(this: This) -> u32;
    }
    Outcome: {
        fn min_release(this: &This) -> u32;
    }
    Tls: {
        async fn node_certificate_expires_unix(
            this: &This, env: &Env, address: &str,
        ) -> io::Result<i64>;
    }
    v1::ProviderAccount: {
        fn new(provider: &str, account: &str, live: bool) -> This;
    }
    v1::RecordEntryRequest: {
        fn new(invoice_id: &str, entry_id: &str, kind: v1::EntryKind) -> This;
    }
    v1::RequestChargeResponse: {
        fn new(requested: bool) -> This;
    }
    v1::Row: {
        fn new(invoice: v1::Invoice) -> This;
    }
}

// Since version 0.4.
functions! {
    Client: {
        async fn state_debts(
            this: &This, request: v1::StateDebtsRequest,
        ) -> Result<v1::SubmitInvoicesResponse, Failure>;
        async fn state_debt(this: &This, statement: v1::DebtStatement) -> Result<(), Failure>;
        async fn cancel_debt(
            this: &This, request: v1::CancelDebtRequest,
        ) -> Result<v1::InvoiceStatus, Failure>;
        async fn hold_invoice(
            this: &This, request: v1::HoldInvoiceRequest,
        ) -> Result<v1::InvoiceStatus, Failure>;
        async fn split_payment(
            this: &This, request: v1::SplitPaymentRequest,
        ) -> Result<v1::InvoiceStatus, Failure>;
        async fn retry_with_default_method(
            this: &This, invoice_id: &str, reason: &str,
        ) -> Result<v1::InvoiceStatus, Failure>;
        async fn register_source(
            this: &This, request: v1::RegisterSourceRequest,
        ) -> Result<(), Failure>;
        async fn count_payment(
            this: &This, invoice_id: &str, entry_id: &str,
        ) -> Result<v1::InvoiceStatus, Failure>;
    }
    InvoiceId: {
        fn respell(text: &str) -> String;
        fn min_release(this: &This) -> u32;
    }
    v1::Awaited: {
        fn new(owner: v1::Owner, customer_id: &str) -> This;
    }
    v1::CancelDebtRequest: {
        fn new(invoice_id: &str, reason: &str, stop_reason: v1::StopReason) -> This;
    }
    v1::DebtStatement: {
        fn new(invoice: v1::Invoice, owner: v1::Owner) -> This;
    }
    v1::NextStep: {
        fn new(kind: v1::NextStepKind, entry_id: &str, amount_minor: i64) -> This;
    }
    v1::SplitPaymentRequest: {
        fn new(invoice_id: &str, entry_id: &str, to_invoice_id: &str, amount_minor: i64) -> This;
    }
}

// Since version 0.5.
functions! {
    Client: {
        async fn collection_report(
            this: &This, stale_ok: bool,
        ) -> Result<Option<v1::GetCollectionReportResponse>, Failure>;
        async fn list_collection(
            this: &This, request: v1::ListCollectionRequest,
        ) -> Result<v1::ListBalancesResponse, Failure>;
        async fn peek_work(
            this: &This, session: SessionId, account: &v1::ProviderAccount, source: Option<&str>,
        ) -> Result<Option<v1::PeekWorkResponse>, Failure>;
        async fn report_unpaid(
            this: &This, request: v1::ReportUnpaidRequest,
        ) -> Result<v1::InvoiceStatus, Failure>;
        async fn report_repeat(
            this: &This, request: v1::ReportRepeatRequest,
        ) -> Result<(), Failure>;
        async fn report_finding(
            this: &This, request: v1::ReportFindingRequest,
        ) -> Result<(), Failure>;
        async fn end_finding(this: &This, request: v1::EndFindingRequest) -> Result<(), Failure>;
        async fn retry_with_new_method(
            this: &This, invoice_id: &str, method: &str,
        ) -> Result<v1::InvoiceStatus, Failure>;
        async fn preview_change(
            this: &This, request: v1::PreviewChangeRequest,
        ) -> Result<v1::PreviewChangeResponse, Failure>;
        async fn act(this: &This, request: v1::ActRequest) -> Result<v1::InvoiceStatus, Failure>;
        async fn report_on_payment(
            this: &This, request: v1::ReportOnPaymentRequest,
        ) -> Result<v1::InvoiceStatus, Failure>;
        async fn report_lost_change(
            this: &This, request: v1::ReportLostChangeRequest,
        ) -> Result<v1::InvoiceStatus, Failure>;
        async fn list_movements(
            this: &This, request: v1::ListMovementsRequest,
        ) -> Result<v1::ListMovementsResponse, Failure>;
        async fn replication_of(
            this: &This, address: &str,
        ) -> Result<v1::GetReplicationResponse, Failure>;
        async fn access_of(this: &This, address: &str) -> Result<v1::GetAccessResponse, Failure>;
    }
    LeaseGuard: {
        async fn confirm(this: &This) -> Result<(), Loss>;
    }
    Session: {
        fn rest(this: &This);
    }
    Tls: {
        fn authorities(this: &This) -> Vec<Vec<u8>>;
    }
    WallTime: {
        fn second(this: This) -> u64;
    }
    v1::AcceptNewRulesAction, v1::AcceptRepeatsAction: {
        fn new(invoice_id: &str) -> This;
    }
    v1::AcceptRiseAction, v1::ConfirmDueAction: {
        fn new(invoice_id: &str, amount_minor: i64) -> This;
    }
    v1::ActRequest: {
        fn new(action: v1::act_request::Action) -> This;
    }
    v1::CancelAction: {
        fn new(invoice_id: &str, reason: &str) -> This;
    }
    v1::CorrectAction: {
        fn new(invoice_id: &str, entry_id: &str) -> This;
    }
    v1::DecideVoidRowAction: {
        fn new(invoice_id: &str, answer: v1::VoidRowAnswer) -> This;
    }
    v1::ExplainRefundAction: {
        fn new(invoice_id: &str, entry_id: &str, was_gift: bool) -> This;
    }
    v1::InvoiceBalance: {
        fn person_reason(this: &This) -> Option<v1::PersonReason>;
    }
    v1::OpenFinding: {
        fn new(open: &billing_core::finding::OpenFinding, on_invoice: bool) -> This;
    }
    v1::RecordAction: {
        fn new(entry: v1::RecordEntryRequest) -> This;
    }
    v1::ReportLostChangeRequest: {
        fn new(invoice_id: &str, change: &billing_core::LostChange) -> This;
    }
    v1::ReportOnPaymentRequest: {
        fn new(invoice_id: &str, payment_id: &str, news: v1::PaymentNews) -> This;
    }
    v1::ReportUnpaidRequest: {
        fn new(step: v1::report_unpaid_request::Step, cause: v1::UnpaidCause) -> This;
    }
    v1::SplitAction: {
        fn new(invoice_id: &str, entry_id: &str, to_invoice_id: &str, amount_minor: i64) -> This;
    }
    v1::UndoAction: {
        fn new(invoice_id: &str, action: &v1::UndoableAction, reason: &str) -> This;
    }
}

const _: fn(Outcome) -> AttemptOutcome = |outcome| outcome;

// Each of these types is also `Send` and `Sync`.
traits! {
    AccountId, DeclineCode, Detail, Evidence, HolderId, IdempotencyKey, InvoiceId, LedgerId,
        ObjectId, ProviderId, Reference: [Clone + Debug + DeserializeOwned + Display + FromStr +
        Hash + Ord + Serialize];
    AmountMinor, AttemptNumber, InFlightMs, RetryInMs, Seq, ValidForMs: [Copy + Debug +
        DeserializeOwned + Display + Hash + Ord + Serialize + TryFrom<u64>];
    Bound: [Copy + Debug + DeserializeOwned + Display + Eq + Serialize];
    Charged, NotCharged, Retry, RetryWaits, Outcome: [Clone + Debug + DeserializeOwned + Eq +
        Serialize];
    Currency: [Copy + Debug + DeserializeOwned + Display + Hash + Ord + Serialize +
        TryFrom<String>];
    Finality, MembershipReason: [Copy + Debug + DeserializeOwned + Ord + Serialize];
    Fingerprint: [Clone + Debug + DeserializeOwned + Display + Hash + Ord + Serialize +
        TryFrom<Vec<u8>>];
    InvoiceStatus, SessionId: [Copy + Debug + DeserializeOwned + Display + Hash + Ord + Serialize];
    OutOfBounds: [Clone + DeserializeOwned + Eq + Error + Serialize];
    WallTime: [Copy + Debug + Default + DeserializeOwned + Hash + Ord + Serialize];
    BootTime: [Add<Duration> + Copy + Debug + Default + Hash + Ord];
    Env, Tls, Token, Begun, Client, Session, SessionOptions: [Clone + Debug];
    ChargeAttempt<'static>, LeaseGuard, Claimed, ClaimedInvoice: [Debug];
    Backup: [Sized];
    FencingToken: [Copy + Debug + Default + DeserializeOwned + Display + Hash + Ord + Serialize];
    Rejection: [Clone + DeserializeOwned + Eq + Error + From<OutOfBounds> + Serialize];
    Terms: [Clone + Debug + Default + DeserializeOwned + Ord + Serialize];
    Failure: [Clone + Error + From<Status> + From<v1::ItemError>];
    Credentials, WatchOptions: [Clone + Debug + Default];
    CredentialsError, Loss: [Clone + Eq + Error];
    BuildError: [Error + PartialEq];
    ClientBuilder: [Debug + Default];
    AcquireOptions: [Copy + Debug + Default];
    Submitted: [Clone + Debug + Default + PartialEq];
    WorkerSession: [Clone + Debug + Deref<Target = Session>];
    Watched: [Clone + Debug + PartialEq];
}

const _: AttemptNumber = AttemptNumber::FIRST;
const _: [InvoiceStatus; 9] = InvoiceStatus::ALL;
const _: RetryInMs = RetryInMs::MINUTE;
const _: RetryInMs = RetryInMs::MAX;
const _: Seq = Seq::FIRST;
const _: FencingToken = FencingToken::NONE;
const _: fn(&Failure) -> bool = is_denied;
const _: fn(Timestamp) -> prost_types::Timestamp = |time| time;
const _: fn(Status) -> tonic::Status = |status| status;

struct Program;

impl Clock for Program {
    fn monotonic(&self) -> MonoTime {
        any()
    }
    fn boottime(&self) -> BootTime {
        any()
    }
    fn wall_ms(&self) -> u64 {
        any()
    }
    fn sleep(&self, _: Duration) -> BoxFuture<'static, ()> {
        any()
    }
}

impl Listener for Program {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        any()
    }
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(BoxIo, SocketAddr)>> {
        any()
    }
}

impl Net for Program {
    fn connect(&self, _: &str) -> BoxFuture<'static, io::Result<BoxIo>> {
        any()
    }
    fn listen(&self, _: &str) -> BoxFuture<'static, io::Result<Box<dyn Listener>>> {
        any()
    }
}

impl RandomSource for Program {
    fn fill(&self, _: &mut [u8]) {}
}

// Since version 0.6.

growing_structs! {
    ChargeResult { outcome: Option<ChargeOutcome>, state: v1::ChargeState }
}

// The enums can get new variants, but these variants cannot get new fields.
growing_enums! {
    ChargeError {
        NotBegun { 0: Failure },
        NotReported { key: String, outcome: Box<ChargeOutcome>, failure: Failure },
    }
    ChargeOutcome {
        Charged { payment_id: String, amount_minor: Option<i64> },
        Declined { code: String, retry_in: Option<Duration> },
        DeclinedForGood { code: String },
        NotSent { detail: String, retry_in: Option<Duration> },
        Unknown { 0: String },
        Failed { 0: String },
    }
}

functions! {
    Client: {
        async fn report_charged(
            this: &This, key: &str, payment_id: &str,
        ) -> Result<v1::ChargeState, Failure>;
        async fn report_not_charged(
            this: &This, key: &str, stopped_holder: &str, evidence: &str,
        ) -> Result<v1::ChargeState, Failure>;
        async fn announce_worker(
            this: &This, request: v1::AnnounceWorkerRequest,
        ) -> Result<(), Failure>;
        async fn workers_of(
            this: &This, address: &str,
        ) -> Result<Vec<v1::AnnouncedWorker>, Failure>;
        async fn lease_ages(
            this: &This, invoice_ids: Vec<String>, stale_ok: bool,
        ) -> Result<Vec<v1::LeaseAge>, Failure>;
        async fn lift_stop(this: &This, evidence: &str) -> Result<(), Failure>;
    }
    ChargeOutcome: {
        fn charged(payment_id: &str) -> This;
        fn declined(code: &str) -> This;
        fn not_sent(detail: &str) -> This;
    }
    OwnCharge: {
        fn new(invoice_id: &str, total_minor: i64, currency: &str, customer_id: &str) -> This;
        fn amount_minor(this: This, amount_minor: i64) -> This;
        fn keys_honoured(this: This, honoured: Duration) -> This;
        fn ttl(this: This, ttl: Duration) -> This;
        fn send_window(this: This, window: Duration) -> This;
        fn in_flight(this: This, in_flight: Duration) -> This;
        fn under_lease(this: This, token: FencingToken) -> This;
        fn report_for(this: This, limit: Duration) -> This;
    }
    Permission: {
        fn key(this: &This) -> &str;
        fn amount_minor(this: &This) -> i64;
        fn token(this: &This) -> FencingToken;
        fn is_continued(this: &This) -> bool;
        fn time_left(this: &This) -> Duration;
        fn may_send(this: &This) -> bool;
    }
    RetryInMs: {
        fn nearest(ms: u64) -> This;
    }
    Session: {
        async fn claim_rows(
            this: &This, max: u32, account: &v1::ProviderAccount, source: &str,
        ) -> Result<Claimed, Failure>;
    }
    v1::CheckFailedRefundsAction: {
        fn new(invoice_id: &str) -> This;
    }
    v1::DeferAction: {
        fn new(invoice_id: &str, deferral: Option<v1::Deferral>) -> This;
    }
    v1::Deferral: {
        fn new(day: &str, until: Timestamp, note: &str) -> This;
    }
    v1::ListMovementsResponse: {
        fn add_other_money(this: &mut This, currency: &str, amount_minor: i64);
    }
    v1::StateTotalAction: {
        fn new(invoice_id: &str, total_minor: i64, other_minor: i64) -> This;
    }
}

/// The function may be an `FnOnce` that is neither `Send` nor `'static`.
async fn charge_once<Sent>(
    client: &Client,
    charge: &OwnCharge,
    send: impl FnOnce(Permission) -> Sent,
) -> Result<ChargeResult, ChargeError>
where
    Sent: Future<Output = Result<ChargeOutcome, Box<dyn Error + Send + Sync>>>,
{
    client.charge_once(charge, any::<&str>(), send).await
}

/// Its future is `Send` if the function is.
fn charge_once_in_a_task(client: &Client, charge: &OwnCharge) -> impl Future + Send {
    let send = |permission: Permission| async move { Ok(ChargeOutcome::charged(permission.key())) };
    client.charge_once(charge, any::<&str>(), send)
}

traits! {
    ChargeError: [Error];
    ChargeOutcome: [Clone + Debug + Eq];
    ChargeResult, OwnCharge: [Clone + Debug];
    Permission: [Debug];
}
