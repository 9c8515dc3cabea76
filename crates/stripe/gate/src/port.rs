//! The gate's interface to the ledger and to the lease on an invoice. `client.rs` implements it
//! with `billing-client`. `local_ledger.rs` implements it for tests.

use billing_env::BootTime;
use billing_proto::{Failure, v1};
use billing_types::finding::Finding;
use billing_types::{
    AccountId, AmountMinor, AttemptOutcome, AttemptState, AuditRecord, ChargeAttempt, FencingToken,
    Fingerprint, IdempotencyKey, InvoiceId, InvoiceStatus, LowerDispute, ObjectId, ProviderId,
    RecordCustomerPayment, RecordEntry, RecordMoney, Rejection, ReportDisputeStage,
    ReportOnPayment, ReportUnpaid, Terms,
};

use crate::provider::ChargeKind;

/// The fields of a charge attempt that the gate needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attempt {
    pub key: IdempotencyKey,
    /// The provider has declined, but another request with the same key may still succeed. The gate
    /// may look the attempt up, but must not send it again.
    pub closing: bool,
    /// An operator has cancelled the invoice, or the amount due has changed. The gate cancels the
    /// payment at the provider and charges nothing.
    pub withdrawn: bool,
    /// The single-use payment object (PaymentIntent) that the ledger has recorded.
    pub object: Option<ObjectId>,
    /// Another gate may have sent requests with this key.
    pub taken_over: bool,
    /// The provider stores a decline under this key and repeats it. False for the first 60 days
    /// after a restored cluster may charge again: the lost log may have used the same key, and the
    /// provider may forget it between two requests.
    pub keeps_declines: bool,
    /// None: the ledger knows the attempt only from a report with its key, after a restore.
    pub account: Option<Account>,
}

/// A provider account, in live or in test mode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Account {
    pub provider: ProviderId,
    pub account: AccountId,
    pub live: bool,
    /// The attempt charges without a single-use object. A look-up by object would not find the
    /// payment.
    pub by_key: bool,
}

impl Account {
    /// Creates the account of an attempt from the fields of its terms. The prefix of the
    /// fingerprint (the hash of the charge's parameters) decides `by_key`.
    pub fn new(
        provider: ProviderId,
        account: AccountId,
        live: bool,
        fingerprint: &Fingerprint,
    ) -> Account {
        Account {
            provider,
            account,
            live,
            by_key: ChargeKind::of(fingerprint) == ChargeKind::ByKey,
        }
    }
}

/// A worker in test mode has met a live ledger, attempt or event, or the other way round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ModeConflict {
    /// A test worker has met real money. Its test payment of 80 must not pay a real debt of 80.
    TestOnLive,
    /// A live worker has met a test, which has moved no money.
    LiveOnTest,
}

impl ModeConflict {
    /// Returns the conflict between the worker's mode and the other one. None: both are the same.
    pub fn between(worker_live: bool, other_live: bool) -> Option<ModeConflict> {
        match (worker_live, other_live) {
            (false, true) => Some(ModeConflict::TestOnLive),
            (true, false) => Some(ModeConflict::LiveOnTest),
            (false, false) | (true, true) => None,
        }
    }
}

impl From<&Terms> for Account {
    fn from(terms: &Terms) -> Account {
        Account::new(
            terms.provider.clone(),
            terms.account.clone(),
            terms.live,
            &terms.fingerprint,
        )
    }
}

impl From<&ChargeAttempt> for Attempt {
    fn from(attempt: &ChargeAttempt) -> Attempt {
        Attempt {
            key: attempt.idempotency_key.clone(),
            closing: attempt.state == AttemptState::Closing,
            withdrawn: attempt.state == AttemptState::Withdrawn,
            object: attempt.provider_object.clone(),
            taken_over: attempt.taken_over,
            keeps_declines: attempt.terms.as_ref().is_some_and(|terms| terms.sticky),
            account: attempt.terms.as_deref().map(Account::from),
        }
    }
}

/// An open attempt with its send window, the time in which the gate may use its idempotency key.
#[derive(Clone, Debug)]
pub struct BegunAttempt {
    pub attempt: Attempt,
    /// The gate sends no charge with the attempt's key after this. Counted from before BeginCharge
    /// was sent.
    pub send_until: BootTime,
}

/// The ledger commands of a charge. A command may take effect even if its future is dropped.
pub trait LedgerPort: Send + Sync {
    /// Opens an attempt. If one is open already, marks it as taken over and returns it.
    fn begin(
        &self,
        invoice: &InvoiceId,
        token: FencingToken,
        terms: &Terms,
    ) -> impl Future<Output = Result<BegunAttempt, Failure>> + Send;

    /// Opens an attempt as `begin` does. The ledger refuses it unless `amount` is the amount due.
    fn begin_payment(
        &self,
        invoice: &InvoiceId,
        token: FencingToken,
        terms: &Terms,
        amount: AmountMinor,
    ) -> impl Future<Output = Result<BegunAttempt, Failure>> + Send;

    /// Reads the invoice with its entries. Never answers from a stale copy.
    fn balance(
        &self,
        invoice: &InvoiceId,
    ) -> impl Future<Output = Result<v1::InvoiceBalance, Failure>> + Send;

    /// Reads several invoices as `balance` does, in the order of `invoices`. The balance of an
    /// unknown id is empty.
    fn balances(
        &self,
        invoices: &[InvoiceId],
    ) -> impl Future<Output = Result<Vec<v1::InvoiceBalance>, Failure>> + Send;

    /// Reads the invoice's audit records that the ledger still has, the oldest first.
    fn history(
        &self,
        invoice: &InvoiceId,
    ) -> impl Future<Output = Result<Vec<AuditRecord>, Failure>> + Send;

    /// Records a payment, a refund or a lost dispute. Returns the invoice's new status.
    fn record(
        &self,
        entry: RecordEntry,
    ) -> impl Future<Output = Result<InvoiceStatus, Failure>> + Send;

    /// Records an entry as `record` does, for a payment whose invoice is not submitted yet, or that
    /// lists other invoices.
    fn record_money(
        &self,
        money: RecordMoney,
    ) -> impl Future<Output = Result<InvoiceStatus, Failure>> + Send;

    /// Records another program's payment with its customer, whom the ledger compares with the
    /// invoice's payer.
    fn record_customer_payment(
        &self,
        report: RecordCustomerPayment,
    ) -> impl Future<Output = Result<InvoiceStatus, Failure>> + Send;

    /// Records what the provider shows about a recorded payment, other than an entry.
    fn report(&self, report: ReportOnPayment) -> impl Future<Output = Result<(), Failure>> + Send;

    /// Lowers a lost dispute to what the bank has kept.
    fn lower_dispute(
        &self,
        lower: LowerDispute,
    ) -> impl Future<Output = Result<(), Failure>> + Send;

    /// Says whether an undecided dispute has taken money.
    fn report_dispute_stage(
        &self,
        report: ReportDisputeStage,
    ) -> impl Future<Output = Result<(), Failure>> + Send;

    /// Records the attempt's payment object unless another one is recorded already. Returns the
    /// recorded one.
    fn attach(
        &self,
        invoice: &InvoiceId,
        token: FencingToken,
        object: &ObjectId,
    ) -> impl Future<Output = Result<ObjectId, Failure>> + Send;

    /// Records the outcome of the attempt.
    fn settle(
        &self,
        invoice: &InvoiceId,
        token: FencingToken,
        key: &IdempotencyKey,
        outcome: AttemptOutcome,
    ) -> impl Future<Output = Result<InvoiceStatus, Failure>> + Send;

    /// Whether the payment was struck (voided) from the invoice. False is the safe answer: the gate
    /// then reports the payment and charges nothing.
    fn is_struck(
        &self,
        _invoice: &InvoiceId,
        _payment: &ObjectId,
    ) -> impl Future<Output = Result<bool, Failure>> + Send {
        async { Ok(false) }
    }

    /// Whether any invoice counts this payment. False is the safe answer: the gate then asks a
    /// person about it.
    fn is_counted(
        &self,
        _payment: &ObjectId,
    ) -> impl Future<Output = Result<bool, Failure>> + Send {
        async { Ok(false) }
    }

    /// Stores a finding, so that its invoice needs a person.
    fn store_finding(&self, finding: Finding) -> impl Future<Output = Result<(), Failure>> + Send;

    /// Records an outcome without a payment, or a postponement, with its typed cause.
    fn report_unpaid(
        &self,
        report: ReportUnpaid,
    ) -> impl Future<Output = Result<InvoiceStatus, Failure>> + Send;
}

/// Reads the invoice's balance. Returns an empty one if the ledger lacks the invoice, as after a
/// restore.
pub(crate) async fn read_or_empty(
    ledger: &(impl LedgerPort + ?Sized),
    invoice: &InvoiceId,
) -> Result<v1::InvoiceBalance, Failure> {
    match ledger.balance(invoice).await {
        Err(Failure::Rejected(Rejection::NotFound { .. })) => Ok(v1::InvoiceBalance::default()),
        read => read,
    }
}

/// The lease on the invoice that is charged.
pub trait HeldLease: Send + Sync {
    /// Returns the lease's fencing token.
    fn token(&self) -> FencingToken;

    /// False once the lease may have expired. Reads the local clock only.
    fn is_valid(&self) -> bool;

    /// Whether the ledger granted the lease so late that no request of the open attempt can still
    /// reach the provider. False is the safe answer.
    fn nothing_in_flight(&self) -> bool {
        false
    }
}
