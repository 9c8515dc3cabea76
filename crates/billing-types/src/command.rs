//! The commands of the ledger. Each field checks its bounds when it is created. The Raft log stores
//! commands, so a released one never changes: a new field needs a new command.

mod collection;
mod creates;
mod debts;
mod facts;
pub mod finding;
mod journal;
mod older_form;
mod orders;
mod own_charge;
mod own_invoice;
mod own_payment;
mod replacement;
mod rows;
mod table;

use serde::{Deserialize, Serialize};
use std::sync::{Arc, LazyLock};

use self::finding::{EndFinding, Finding};
use crate::currency::Currency;
use crate::entry::EntryKind;
use crate::ids::*;
#[cfg(doc)]
use crate::limits::ALL_PROVIDERS;
use crate::limits::RETRY_WAITS_MAX;

pub use collection::{ReportUnpaid, RetryWithNewMethod, UnpaidStep};
pub use debts::{CancelDebt, HoldInvoice, RecordMoney, RegisterSource, SplitPayment, StateDebt};
pub use facts::{NamesSessions, Sender, Work};
pub use journal::{
    Act, Action, CorrectEntry, LowerDispute, PaymentNews, RecordCustomerPayment,
    ReportDisputeStage, ReportLostChange, ReportOnPayment, UndoAction,
};
pub use orders::{
    CUSTOMER_FINGERPRINT, ORDER_FINGERPRINT_PREFIX, OpenCustomerAttempt, PaymentDetails,
    ReportRepeat, RequestAmount, RequestCharge, UNKNOWN_CUSTOMER,
};
pub use own_charge::{
    Admission, BeginAtProvider, BeginOwn, BeginOwnAttempt, BeginOwnCharge, FinishOwnCharge,
    OwnCaller, OwnLease, OwnOutcome, OwnPayment, OwnPending, OwnRetry, OwnTimes,
};
pub use own_invoice::{ChangeOwnInvoice, OwnChange, OwnEntry, OwnSubmission};
pub use own_payment::{
    AnswerLookUp, AnswerSearch, EntryAnswer, Found, GiveBack, LookUpAnswer, MoneyBack,
    NoteCrossedNews, PaymentFailure, PaymentStatus, QuestionPayment, RefundPurpose, ReportNews,
    ReportPayment, ReportPaymentOfDay, ResolveByExport, SearchAnswer,
};
pub use replacement::RestoredCluster;
pub use rows::{ReportReading, ReportReadingWithLines, ReportRise, ReportVoidRow};

/// One change to the ledger. docs/internals/ledger.md has the rules. The log stores a variant by
/// its position, so a new one goes to the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    Bootstrap(Bootstrap),
    Restore(Restore),
    OpenSession(OpenSession),
    KeepAlive(KeepAlive),
    CloseSession(CloseSession),
    AcquireLease(AcquireLease),
    WithdrawWaiter(WithdrawWaiter),
    RenewLease(RenewLease),
    ReleaseLease(ReleaseLease),
    ClaimInvoices(ClaimInvoices),
    SubmitInvoice(SubmitInvoice),
    CancelInvoice(CancelInvoice),
    RequeueInvoice(RequeueInvoice),
    BeginCharge(BeginCharge),
    AttachProviderObject(AttachProviderObject),
    SettleCharge(Box<SettleCharge>),
    ResolveCharge(Box<ResolveCharge>),
    ForceRelease(ForceRelease),
    PauseProvider(PauseProvider),
    AllowCharges(AllowCharges),
    /// Only advances the time.
    Tick,
    /// Several requests in one command, run in order as if each were a command of its own. A
    /// refused one does not stop the next.
    AcquireLeases(Vec<AcquireLease>),
    RenewLeases(Vec<RenewLease>),
    ReleaseLeases(Vec<ReleaseLease>),
    BootstrapWithin(BootstrapWithin),
    /// Like [`Command::SubmitInvoice`], but also corrects an invoice that has no charge attempt
    /// yet.
    SubmitOrCorrect(SubmitInvoice),
    PostponeInvoice(PostponeInvoice),
    RetryInvoice(RetryInvoice),
    MarkInvoicePaid(MarkInvoicePaid),
    /// Like [`Command::CancelInvoice`], but also works while an attempt is open. A gate then
    /// cancels the payment at the provider first.
    WithdrawInvoice(CancelInvoice),
    StrikePayment(StrikePayment),
    ForgetObject(ForgetObject),
    /// Pauses charges at every provider. The provider's name is [`ALL_PROVIDERS`]. In
    /// [`Command::PauseProvider`], the first release takes that name for an ordinary provider.
    PauseCharges(PauseProvider),
    FinishUpgrade(FinishUpgrade),
    /// A command on invoices that were moved from memory to disk (archived), with their records.
    WithRecords(Box<WithRecords>),
    /// Like [`Command::FinishUpgrade`]. A node of release 2 stops at it, because it cannot read it.
    StartRelease(FinishUpgrade),
    RecordEntry(Box<RecordEntry>),
    ReportRow(Box<ReportRow>),
    ClaimWork(Box<ClaimWork>),
    BeginPayment(BeginPayment),
    RequestCharge(Box<RequestCharge>),
    OpenCustomerAttempt(OpenCustomerAttempt),
    StateDebt(Box<StateDebt>),
    RecordMoney(Box<RecordMoney>),
    CancelDebt(CancelDebt),
    HoldInvoice(HoldInvoice),
    SplitPayment(SplitPayment),
    RegisterSource(RegisterSource),
    /// Like [`Command::RetryInvoice`], and replaces the requested payment method by the customer's
    /// default.
    RetryWithDefaultMethod(RetryInvoice),
    RequestAmount(Box<RequestAmount>),
    Act(Box<Act>),
    ReportOnPayment(Box<ReportOnPayment>),
    ReportRise(Box<ReportRise>),
    ReportVoidRow(Box<ReportVoidRow>),
    ReportUnpaid(Box<ReportUnpaid>),
    RetryWithNewMethod(RetryWithNewMethod),
    /// Writes to the audit log which of these invoices have begun to need a person. The leader
    /// proposes it by itself.
    AnnounceNeeds(Vec<InvoiceId>),
    /// Like [`Command::RequestAmount`] for the submitted amount. First lowers the debt to that
    /// amount, if a job may. The sender has just searched for the invoice's payments.
    RequestLowerAmount(Box<RequestCharge>),
    ReportRepeat(Box<ReportRepeat>),
    RecordCustomerPayment(Box<RecordCustomerPayment>),
    /// Adds a finding, or replaces the finding with its key. Safe to repeat.
    ReportFinding(Box<Finding>),
    EndFinding(Box<EndFinding>),
    ReportLostChange(Box<ReportLostChange>),
    BeginOwnCharge(Box<BeginOwnCharge>),
    FinishOwnCharge(Box<FinishOwnCharge>),
    ReportReading(Box<ReportReading>),
    /// Like [`Command::ClaimWork`], by a worker that compares both books before a charge.
    ClaimRows(Box<ClaimWork>),
    /// Like [`Command::StateDebt`], with an amount from which payments may be deducted already.
    StateOpenAmount(Box<StateDebt>),
    /// An application's charge call for this debt has failed, because its customer has no payment
    /// method. Safe to repeat.
    ReportMissingMethod(Box<SubmitInvoice>),
    /// The bank has given a part of a lost dispute back.
    LowerDispute(Box<LowerDispute>),
    ReportDisputeStage(Box<ReportDisputeStage>),
    /// A node has found this cluster, and proposes the command by itself.
    StopAsReplaced(Box<RestoredCluster>),
    /// An operator ends that stop. Safe to repeat.
    LiftStop(Evidence),
    /// Like [`Command::BeginOwnCharge`], with what the caller sends and can look up.
    BeginOwnAttempt(Box<BeginOwnAttempt>),
    /// Like [`Command::FinishOwnCharge`], by a holder whose function has ended.
    EndOwnFunction(Box<FinishOwnCharge>),
    ReportPayment(Box<ReportPayment>),
    AnswerLookUp(Box<AnswerLookUp>),
    GiveBack(GiveBack),
    ResolveByExport(Box<ResolveByExport>),
    /// The leader proposes it by itself.
    QuestionPayment(Box<QuestionPayment>),
    /// The leader has looked for the ids of the own payments up to this audit record on other
    /// invoices. Safe to repeat.
    PaymentsChecked(u64),
    ChangeOwnInvoice(Box<ChangeOwnInvoice>),
    BootstrapNamed(Box<BootstrapNamed>),
    /// Like [`Command::RegisterSource`], for a source that has the query `payments`.
    RegisterSourceWithPayments(RegisterSource),
    ReportReadingWithLines(Box<ReportReadingWithLines>),
    // From here on: release 8.
    ReportPaymentOfDay(Box<ReportPaymentOfDay>),
    BeginAtProvider(Box<BeginAtProvider>),
    // From here on: release 9.
    IfUnchanged(Box<IfUnchanged>),
    ReportNews(Box<ReportNews>),
    NoteCrossedNews(Box<NoteCrossedNews>),
    AnswerSearch(Box<AnswerSearch>),
    BeginOwn(Box<BeginOwn>),
}

/// The command of a form. The ledger refuses it if the invoice has another version than the form
/// has shown, and otherwise raises that version. So of two forms for one state, only one acts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IfUnchanged {
    pub seen: SeenInvoice,
    /// It names at most one other invoice.
    pub command: Command,
}

/// An invoice as a person has seen it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeenInvoice {
    pub invoice: InvoiceId,
    /// Its [`crate::JournalView::version`].
    pub version: u32,
}

/// A command that names archived invoices. Their records are put back into memory first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WithRecords {
    pub records: Vec<ArchivedRecord>,
    pub command: Command,
}

/// The record of an archived invoice, as `Applied::archived` had it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchivedRecord {
    pub number: u64,
    pub record: Vec<u8>,
}

/// The first command of a new log. Until it is applied, the ledger refuses everything but Tick.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bootstrap {
    pub ledger_id: LedgerId,
    /// The operator confirms that nothing was ever charged under this ledger id. Otherwise charges
    /// wait for AllowCharges, and leases for the longest TTL.
    pub no_prior_charges: bool,
}

/// A [`Bootstrap`] with a limit for all TTLs. The limit never changes, because a restored ledger
/// waits this long before it grants leases.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BootstrapWithin {
    pub bootstrap: Bootstrap,
    pub ttl_max: TtlMs,
}

/// A [`BootstrapWithin`] that tells the ledger from every other one with its id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BootstrapNamed {
    pub within: BootstrapWithin,
    /// Drawn at random. It becomes a part of the ledger's name.
    pub drawn: u64,
}

/// The first command after a restore from a backup. Ends every session, and continues with tokens
/// above every token that was granted after the backup. Leases then wait for the longest TTL, and
/// charges for [`AllowCharges`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restore {
    pub reason: Evidence,
}

/// Opens a session. A retry with the same id keeps the session alive. The same id with another
/// holder or TTL is refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenSession {
    pub session: SessionId,
    pub holder: HolderId,
    pub ttl: TtlMs,
}

/// Sets the session's deadline to the time of this batch plus the TTL. A session that was alive
/// before the batch can be kept alive, even if its deadline passes in this batch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeepAlive {
    pub session: SessionId,
}

/// Ends the session, its leases and its waiting requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CloseSession {
    pub session: SessionId,
}

/// Asks for the lease on an invoice, or on any other id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcquireLease {
    pub invoice: InvoiceId,
    pub requester: Requester,
    /// How long to wait in the invoice's queue while another holder has the lease. 0: answer at
    /// once.
    pub wait: WaitMs,
}

/// Who asks for a lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Requester {
    /// A client with an open session. `ttl`: a TTL for this lease alone, in addition to the
    /// session's.
    Session {
        session: SessionId,
        /// Numbers the session's requests. A retry has the same number.
        seq: Seq,
        /// The client needs no answer below this seq any more. 0 is the same as 1.
        done_below: u64,
        ttl: Option<TtlMs>,
    },
    /// A client without a session. The ledger creates an implicit session under the request's id
    /// when it grants the lease, and ends it with the lease. Its only seq is 1.
    Implicit {
        request: RequestId,
        holder: HolderId,
        ttl: TtlMs,
    },
}

impl Requester {
    /// Returns the session and the sequence number under which the ledger keeps the answer. For a
    /// client without a session, they are the request's id and 1. A waiter's answer carries them
    /// too.
    #[must_use]
    pub fn slot(&self) -> (SessionId, Seq) {
        match self {
            Self::Session { session, seq, .. } => (*session, *seq),
            Self::Implicit { request, .. } => (request.session(), Seq::FIRST),
        }
    }

    /// Returns the TTL of the lease alone, or of its implicit session.
    #[doc(hidden)]
    pub fn ttl(&self) -> Option<TtlMs> {
        match self {
            Self::Session { ttl, .. } => *ttl,
            Self::Implicit { ttl, .. } => Some(*ttl),
        }
    }
}

/// Removes a waiter from the queue after its call was cancelled. Never ends a lease that was
/// granted meanwhile.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WithdrawWaiter {
    pub session: SessionId,
    pub seq: Seq,
}

/// Extends the lease's own TTL, or that of its implicit session, to now + `ttl`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenewLease {
    pub invoice: InvoiceId,
    pub token: FencingToken,
    /// None: keeps the current TTL. A lease without a TTL of its own gets one if this is set.
    pub ttl: Option<TtlMs>,
}

/// Ends a lease. Safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReleaseLease {
    ByToken {
        invoice: InvoiceId,
        token: FencingToken,
    },
    /// For a request whose answer was lost: removes the waiter, or ends the lease (all leases of a
    /// claim). A copy of the request that arrives later is refused.
    BySeq { session: SessionId, seq: Seq },
}

impl ReleaseLease {
    fn min_release(&self) -> u32 {
        match self {
            Self::ByToken { invoice, .. } => invoice.min_release(),
            Self::BySeq { .. } => 1,
        }
    }

    fn token(&self) -> FencingToken {
        match self {
            Self::ByToken { token, .. } => *token,
            Self::BySeq { .. } => FencingToken::NONE,
        }
    }
}

/// Leases the next due invoices. Shares the session's sequence numbers with [`AcquireLease`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClaimInvoices {
    pub session: SessionId,
    pub seq: Seq,
    pub done_below: u64,
    pub max: ClaimMax,
}

/// Like [`ClaimInvoices`], with only the invoices that this worker can charge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClaimWork {
    pub claim: ClaimInvoices,
    /// The worker gets no unresolved attempt of another account.
    pub account: ProviderAccount,
    /// The worker gets the invoices of this table, and those of no table.
    pub source: Option<SourceId>,
}

/// An account at a payment provider, in live or in test mode.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProviderAccount {
    pub provider: ProviderId,
    pub account: AccountId,
    pub live: bool,
}

/// Submits the invoice of a table's row, or says what the row shows now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportRow {
    /// With the row's open amount.
    pub submit: SubmitInvoice,
    pub source: SourceId,
    /// The row owes nothing any more.
    pub closed: bool,
    /// With `closed`: the row is void or gone, and not paid.
    pub void: bool,
    /// The table subtracts payments from its amounts.
    pub remainder: bool,
    /// The payments and disputes that the table has already taken into account.
    pub counted: Vec<Reference>,
}

/// Records money that has moved, or a credit note. Safe to repeat with the same id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordEntry {
    pub invoice: InvoiceId,
    pub id: Reference,
    pub kind: EntryKind,
    /// None: the ledger takes the amount due, or for a refund or dispute the rest of the payment.
    pub amount: Option<AmountMinor>,
    /// None: the currency of the invoice.
    pub currency: Option<Currency>,
    /// When the money moved. None: the wall time of the log entry.
    pub at: Option<WallTime>,
    /// The provider was in test mode.
    pub test: bool,
    /// For a payment that this ledger started: the key of its attempt.
    pub key: Option<IdempotencyKey>,
    /// The token of the lease, if the sender has made that attempt and reports its outcome.
    pub token: FencingToken,
    /// For a payment: its dispute, if that is lost already. Both are recorded in one step, so no
    /// crash leaves the invoice PAID by money that has gone back.
    pub dispute: Option<LostDispute>,
}

/// The part of a payment that the bank has taken back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostDispute {
    pub id: Reference,
    pub amount: AmountMinor,
    /// As in [`RecordEntry`].
    pub at: Option<WallTime>,
}

impl RecordEntry {
    /// Creates the command with the defaults: all that is due or left of the payment, the invoice's
    /// currency, the present time, live mode, and no key, token or dispute.
    #[must_use]
    pub fn new(invoice: &InvoiceId, id: &Reference, kind: EntryKind) -> Self {
        Self {
            invoice: invoice.clone(),
            id: id.clone(),
            kind,
            amount: None,
            currency: None,
            at: None,
            test: false,
            key: None,
            token: FencingToken::NONE,
            dispute: None,
        }
    }
}

/// Creates an invoice. Safe to repeat with the same customer, amount and currency.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubmitInvoice {
    pub invoice: InvoiceId,
    pub customer: CustomerId,
    pub amount: AmountMinor,
    pub currency: Currency,
    /// None: the wall time of the log entry.
    pub due_at: Option<WallTime>,
    pub priority: Priority,
}

/// Cancels the unpaid rest of an invoice. Refused while an attempt is unresolved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CancelInvoice {
    pub invoice: InvoiceId,
    pub reason: Option<Evidence>,
}

/// Makes a FAILED, CANCELLED or REVIEW invoice PENDING again, with a fresh retry schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequeueInvoice {
    pub invoice: InvoiceId,
    pub reason: Option<Evidence>,
}

/// Ends the wait before the next attempt. A FAILED invoice is requeued.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetryInvoice {
    pub invoice: InvoiceId,
    pub reason: Option<Evidence>,
    /// Leaves a FAILED invoice as it is.
    pub only_waiting: bool,
}

/// Ends the lease of a holder that cannot charge the invoice yet, for example because the customer
/// has no payment method. Does not count as an attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PostponeInvoice {
    pub invoice: InvoiceId,
    pub token: FencingToken,
    pub reason: Detail,
    pub retry_in: RetryInMs,
}

/// Records that the customer paid another way, for example by bank transfer. The invoice becomes
/// PAID and is never charged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MarkInvoicePaid {
    pub invoice: InvoiceId,
    pub reference: Reference,
}

/// Voids a recorded payment, because it was refunded or entered by mistake.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StrikePayment {
    pub invoice: InvoiceId,
    pub reference: Reference,
    pub evidence: Evidence,
}

/// Records that the invoice's provider object does not exist any more. The next attempt creates a
/// new one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForgetObject {
    pub invoice: InvoiceId,
    pub object: ObjectId,
    pub evidence: Evidence,
}

/// Opens a charge attempt for the lease holder, or continues the open one. The holder must send it
/// before it calls the provider.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BeginCharge {
    pub invoice: InvoiceId,
    pub token: FencingToken,
    pub terms: Arc<Terms>,
}

/// Like [`BeginCharge`], with the amount to charge in place of the submitted one. Refused unless
/// exactly `amount` is due.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BeginPayment {
    pub begin: BeginCharge,
    pub amount: AmountMinor,
}

/// Where an attempt charges, and what the provider guarantees. The gate, the library that calls the
/// provider, names them. They stay the same for the whole attempt.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Terms {
    pub provider: ProviderId,
    pub account: AccountId,
    /// Live mode with real money, not the provider's test mode.
    pub live: bool,
    /// Identifies the parameters of the charge. A gate that continues the attempt must present the
    /// same value.
    pub fingerprint: Fingerprint,
    pub valid_for: ValidForMs,
    pub in_flight_max: InFlightMs,
    /// The provider can be asked whether an attempt has charged the customer.
    pub can_look_up: bool,
    /// The provider stores declines under the idempotency key and repeats them.
    pub sticky: bool,
}

impl Terms {
    /// Returns the terms of a BeginCharge that names none. They are for a charge that a person or a
    /// script makes: provider and account `manual`, live mode, a key that is valid for an hour, and
    /// no look-up.
    #[must_use]
    pub fn manual() -> Self {
        // Each own attempt shares these texts.
        static MANUAL: LazyLock<Terms> = LazyLock::new(|| Terms {
            provider: ProviderId::new("manual").expect("a short word"),
            account: AccountId::new("manual").expect("a short word"),
            live: true,
            fingerprint: Fingerprint::new(b"manual").expect("a few bytes"),
            valid_for: ValidForMs::MANUAL,
            in_flight_max: InFlightMs::MANUAL,
            can_look_up: false,
            sticky: false,
        });
        MANUAL.clone()
    }
}

impl From<&Terms> for ProviderAccount {
    fn from(terms: &Terms) -> Self {
        Self {
            provider: terms.provider.clone(),
            account: terms.account.clone(),
            live: terms.live,
        }
    }
}

/// [`Terms::manual`].
impl Default for Terms {
    fn default() -> Self {
        Self::manual()
    }
}

/// Records the provider's single-use object, such as a PaymentIntent, before the gate confirms it.
/// The first one wins, and the reply names it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttachProviderObject {
    pub invoice: InvoiceId,
    pub token: FencingToken,
    pub object: ObjectId,
}

/// Reports the outcome of a charge attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettleCharge {
    pub invoice: InvoiceId,
    /// NONE for a webhook, which may report only charges and cancelled objects.
    pub token: FencingToken,
    pub key: IdempotencyKey,
    pub outcome: AttemptOutcome,
}

impl SettleCharge {
    fn token_needed(&self) -> FencingToken {
        match self.outcome {
            AttemptOutcome::Declined { .. }
            | AttemptOutcome::NotCharged(_)
            | AttemptOutcome::LookedUp(None)
            | AttemptOutcome::Undecided { .. }
            | AttemptOutcome::Pending { .. }
            | AttemptOutcome::Unknown { .. } => self.token,
            // The ledger records a payment from every client, also with a wrong token.
            AttemptOutcome::Charged(_)
            | AttemptOutcome::LookedUp(Some(_))
            | AttemptOutcome::Cancelled { .. } => FencingToken::NONE,
        }
    }
}

/// The outcome of a charge attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AttemptOutcome {
    /// The customer was charged.
    Charged(Charged),
    /// The provider declined.
    Declined {
        code: DeclineCode,
        retryable: bool,
        finality: Finality,
    },
    /// The payment that the provider shows. None: no payment succeeded, and none can still succeed.
    /// A payment that is processing, requires an action or requires a capture is not None.
    LookedUp(Option<Charged>),
    /// The provider cancelled the single-use object, so it can never succeed.
    Cancelled { object: ObjectId },
    /// The provider needs time, for a bank debit or until the customer acts. At most 30 days ahead.
    Pending { expected_by: WallTime },
    /// No usable answer: a time-out, a dropped connection, 409, another 4xx, 5xx, or a body that
    /// cannot be parsed.
    Unknown { detail: Option<Detail> },
    /// The customer was not charged. With the gate's reason, and the gate's schedule for the
    /// next attempt.
    NotCharged(Box<NotCharged>),
    /// A look-up found no payment, but the provider had an error of its own and may still carry out
    /// the charge. Where `LookedUp(None)` would end the attempt, the invoice goes to REVIEW.
    Undecided { detail: Option<Detail> },
}

impl AttemptOutcome {
    /// Returns the first release that can read this outcome.
    #[must_use]
    pub fn min_release(&self) -> u32 {
        match self {
            Self::NotCharged(_)
            | Self::Undecided { .. }
            | Self::Declined {
                finality: Finality::NoObject,
                ..
            } => 2,
            Self::Declined { .. }
            | Self::Charged(_)
            | Self::LookedUp(_)
            | Self::Cancelled { .. }
            | Self::Pending { .. }
            | Self::Unknown { .. } => 1,
        }
    }

    /// Creates the outcome that the customer paid the whole amount. `reference` is the provider's
    /// id of the payment.
    pub fn charged(reference: &str) -> Result<Self, OutOfBounds> {
        Ok(Self::Charged(Charged {
            reference: Reference::new(reference)?,
            amount: None,
            currency: None,
        }))
    }
}

/// Why an attempt did not charge the customer, and when the next one follows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotCharged {
    pub code: DeclineCode,
    /// Why nothing was charged, for people.
    pub reason: Option<Detail>,
    pub finality: Finality,
    pub retry: Retry,
}

/// When the invoice is tried again after an attempt that did not charge the customer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Retry {
    /// Never: the invoice becomes FAILED.
    Never,
    /// The waits after the first, second, third ... failed attempt. After one more failure than
    /// there are waits, the invoice becomes FAILED.
    After(RetryWaits),
    /// The provider did not process the request, because of a rate limit or a refused API key. The
    /// attempt does not count.
    Uncounted(RetryInMs),
}

/// At most [`RETRY_WAITS_MAX`] waits, the first one first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct RetryWaits(Vec<RetryInMs>);

impl RetryWaits {
    /// Refuses more than [`RETRY_WAITS_MAX`] waits. An empty list means no retry.
    pub fn new(waits: Vec<RetryInMs>) -> Result<Self, OutOfBounds> {
        if waits.len() > RETRY_WAITS_MAX {
            return Err(OutOfBounds::new("retry_in_ms", "at most 15 waits"));
        }
        Ok(Self(waits))
    }

    /// Returns the wait after a failed attempt, if `failed_before` attempts failed before it.
    /// Returns None if no attempt follows.
    #[must_use]
    pub fn after(&self, failed_before: u32) -> Option<RetryInMs> {
        self.0.get(usize::try_from(failed_before).ok()?).copied()
    }

    #[doc(hidden)]
    pub fn last(&self) -> Option<RetryInMs> {
        self.0.last().copied()
    }
}

impl From<RetryWaits> for Vec<RetryInMs> {
    fn from(waits: RetryWaits) -> Self {
        waits.0
    }
}

/// A payment that an attempt has made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Charged {
    pub reference: Reference,
    /// None: the amount of the invoice.
    pub amount: Option<AmountMinor>,
    /// None: the currency of the invoice.
    pub currency: Option<Currency>,
}

/// Why a decline is final: no request with the same key has succeeded or still can. The ledger
/// checks the gate's reason, and treats a wrong one as `None`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Finality {
    /// The decline is not final: another request with the same key may have succeeded, or still
    /// may.
    None,
    /// The provider repeats a decline for every request with the same key. The terms must say so.
    Sticky,
    /// The gate sent one request with this key. Its token must have opened the attempt, and no
    /// second BeginCharge may have continued it.
    SoleSend,
    /// A single-use object is recorded, and the next attempt confirms the same one.
    Object,
    /// The provider charges only through a recorded object, and none is recorded.
    NoObject,
}

/// An operator's decision on an attempt without a known outcome.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResolveCharge {
    pub invoice: InvoiceId,
    pub key: IdempotencyKey,
    pub verdict: Resolution,
    pub evidence: Evidence,
}

/// What an operator has found at the provider about an attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Resolution {
    Charged(Charged),
    NotCharged,
}

/// Ends an invoice's lease for an operator, whichever client holds it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForceRelease {
    pub invoice: InvoiceId,
    pub reason: Evidence,
}

/// Pauses or resumes a provider. While a provider is paused, no charge attempt begins or continues
/// there. Outcomes are still recorded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PauseProvider {
    pub provider: ProviderId,
    pub paused: bool,
    pub reason: Evidence,
}

/// Starts to use the commands, rules and snapshot format of a release. The leader proposes it by
/// itself once every node understands that release. From release 2 on, the ledger archives old
/// invoices.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinishUpgrade {
    pub release: u32,
    /// How many PAID and CANCELLED invoices stay in memory. Older ones are archived.
    pub settled_kept: u32,
    /// How many audit records stay in memory, at most as many as before.
    pub audit_kept: u32,
}

/// Allows charges after a bootstrap or restore. The operator sends it after comparing the ledger
/// with the provider's records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AllowCharges {
    pub evidence: Evidence,
}
